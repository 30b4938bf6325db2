/**
 * How a replica leaves its shard: it is fenced durably, and never takes part again until its data is removed. A replica
 * that learns of its removal from another member is fenced immediately. A replica that has applied its own removal is
 * fenced only after a grace period: it answers its peers for some election timeouts, because they may need it to elect
 * a leader and to learn that the removal is committed.
 */
import type { TimerHandle } from "../../../shared/env/env.js";
import type { ErrorCode } from "../../../shared/errors.js";
import type { FenceReason, ReplicaKey } from "../../logdb/port.js";
import type { ReplicaDeps } from "../ports/ports.js";

const LINGER_ELECTION_TIMEOUTS = 10;

/** Error codes for requests to a fenced replica, and for attempts to start it again. */
export const FENCE_CODES: Readonly<Record<FenceReason, ErrorCode>> = {
  removed: "DL_ERR_REPLICA_REMOVED",
  superseded: "DL_ERR_REPLICA_SUPERSEDED",
};

/** Fences a replica that leaves its shard, after a grace period if it has applied its own removal. */
export class RemovalGrace {
  readonly #key: ReplicaKey;
  readonly #deps: Pick<ReplicaDeps, "wal" | "env">;
  #lingerEnd: TimerHandle | undefined;

  constructor(key: ReplicaKey, deps: Pick<ReplicaDeps, "wal" | "env">) {
    this.#key = key;
    this.#deps = deps;
  }

  /** True while the removed replica still answers its peers. */
  get lingering(): boolean {
    return this.#lingerEnd !== undefined;
  }

  linger(electionTimeoutMs: number): void {
    this.#lingerEnd = this.#deps.env.timers.after(LINGER_ELECTION_TIMEOUTS * electionTimeoutMs, () => {
      this.#lingerEnd = undefined;
      this.fence("removed");
    });
  }

  fence(reason: FenceReason): void {
    const { shardId, replicaId } = this.#key;
    this.#deps.wal.add({ shardId, replicaId, fence: reason }, () => {});
    this.#deps.wal.start();
  }

  /**
   * Cancels the grace period because the replica stops. A stopped replica answers nothing and writes nothing, so the
   * timer must not fence it later.
   */
  end(): void {
    this.#lingerEnd?.cancel();
    this.#lingerEnd = undefined;
  }
}
