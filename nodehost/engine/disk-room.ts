/**
 * Tells the shards that can delete when they must do nothing else: while the host lives on the reserve of its disk, or
 * a replica lacks room for another reason. Other shards write until the log is full.
 */
import { isOpError, OpError } from "../../shared/errors.js";
import type { DiskState, ReserveState } from "../../shared/types/disk-state.js";
import type { ShardId, TimeMs } from "../../shared/types/ids.js";
import type { ReplicaKey } from "../logdb/port.js";
import { LogShrinker } from "./disk/log-shrinker.js";
import type { Replica, TurnPorts } from "./replica.js";

/**
 * Election timeouts between two attempts to hand over leadership. A leader takes no entry during an attempt, so
 * without a pause nothing could be deleted when all disks are full.
 */
const HANDOVER_PAUSE = 5;

export class DiskRoom {
  readonly #ports: Pick<TurnPorts, "env" | "logDb" | "handovers">;
  readonly #replicas: ReadonlyMap<ShardId, Replica>;
  readonly #shrinker: LogShrinker;
  #reserve: ReserveState = "whole";
  /** The replicas that have refused a write since the disk is full, and the time of their next handover. */
  readonly #refusing = new Map<Replica, TimeMs>();
  /** The last refusal is reused, because every waiting task asks again and again. */
  #refusal: { readonly shardId: ShardId; readonly error: OpError } | undefined;

  constructor(ports: Pick<TurnPorts, "env" | "logDb" | "handovers">, replicas: ReadonlyMap<ShardId, Replica>) {
    this.#ports = ports;
    this.#replicas = replicas;
    this.#shrinker = new LogShrinker({ ...ports, relieve: (key) => this.#relieve(key) });
  }

  get isOnReserve(): boolean {
    return this.#reserve !== "whole";
  }

  /** Called after each look at the disk. */
  setState(state: DiskState): void {
    this.#reserve = state.reserve;
    for (const replica of this.#refusing.keys()) {
      if (!this.isOnReserve) replica.isOnReserve = false;
      if (!replica.working || !replica.lacksRoom) this.#refusing.delete(replica);
    }
    this.#shrinker.check(state);
  }

  /** True if the shard may only delete. `hasFreePages` says whether its file takes writes without growing. */
  lacksRoom(shardId: ShardId, hasFreePages: () => boolean): boolean {
    if (this.#reserve === "low" || (this.#reserve === "inUse" && !hasFreePages())) return true;
    const replica = this.#replicas.get(shardId);
    if (replica !== undefined) replica.isOnReserve = false;
    return replica?.lacksRoom === true;
  }

  /** Returns the error for a write that does more than delete. A leader looks for a voter with room. */
  refuse(shardId: ShardId): OpError {
    const replica = this.#replicas.get(shardId);
    if (replica !== undefined) this.#handOver(replica);
    if (this.#refusal?.shardId !== shardId) {
      const what = `shard ${shardId} takes only commands that delete rows or remove objects, and add nothing`;
      this.#refusal = { shardId, error: new OpError("DL_ERR_DISK_FULL", what) };
    }
    return this.#refusal.error;
  }

  /** The error for all proposals of a shard that fills the log, until a snapshot has freed it. */
  logRefusal(shardId: ShardId): OpError | undefined {
    return this.#replicas.get(shardId)?.snapshotter.burden?.refusal;
  }

  /** Lets the log give back what it holds beyond a short segment. */
  shrinkLog(): void {
    this.#shrinker.request();
  }

  #handOver(replica: Replica): void {
    const { env, handovers } = this.#ports;
    replica.isOnReserve = this.isOnReserve;
    if (env.now() < (this.#refusing.get(replica) ?? 0)) return;
    this.#refusing.set(replica, env.now() + HANDOVER_PAUSE * replica.electionTimeoutMs);
    handovers.begin(replica);
  }

  #relieve({ shardId, replicaId }: ReplicaKey): Promise<void> | undefined {
    const replica = this.#replicas.get(shardId);
    if (replica?.working !== true || replica.replicaId !== replicaId) return undefined;
    replica.snapshotter.unpin("the disk of this host needs the room");
    return replica.snapshotter.relieve(this.isOnReserve).catch((error: unknown) => {
      // Another snapshot is being saved, or nothing was applied yet. The next round finds what is left.
      if (!isOpError(error) || (error.code !== "DL_ERR_SYSTEM_BUSY" && error.code !== "DL_ERR_NO_SNAPSHOT"))
        throw error;
    });
  }
}
