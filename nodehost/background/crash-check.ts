/**
 * After a crash, an on-disk replica may start without a check of its data (see nodehost/lmdb/in-use-marker.ts).
 * `CrashCheck` makes up for the skipped check while the replica runs. The skipped check is not optional, so
 * `CrashCheck` runs even if the periodic check (periodic-data-check.ts) is off.
 */
import type { Env, TimerHandle } from "../../shared/env/env.js";
import type { Replica } from "../engine/index.js";
import type { DataVerifier } from "./data-verifier.js";

/** Delay before retrying a check that could not run. */
const RETRY_MS = 60_000;

/** Verifies, one at a time, the data of running on-disk replicas that were started unchecked after a crash. */
export class CrashCheck {
  readonly #env: Pick<Env, "logger" | "timers">;
  readonly #reader: Pick<DataVerifier, "read">;
  readonly #due = new Set<Replica>();
  readonly #retries = new Set<TimerHandle>();
  #isClosed = false;

  constructor(env: Pick<Env, "logger" | "timers">, reader: Pick<DataVerifier, "read">) {
    this.#env = env;
    this.#reader = reader;
  }

  started(replica: Replica): void {
    if (this.#needsCheck(replica) && this.#due.add(replica).size === 1) void this.#run();
  }

  /** Starts no further checks. A check in progress ends early only if the `DataVerifier` is closed, too. */
  close(): void {
    this.#isClosed = true;
    for (const retry of this.#retries) retry.cancel();
  }

  #needsCheck({ working, rsm }: Replica): boolean {
    return !this.#isClosed && working && rsm.isUnchecked === true;
  }

  async #run(): Promise<void> {
    for (let replica = this.#next(); replica !== undefined; replica = this.#next()) {
      if (this.#needsCheck(replica)) await this.#check(replica);
      this.#due.delete(replica);
    }
  }

  /**
   * Picks the next replica to check. Leaders come first, for two reasons. First, calls are answered from the leader's
   * data. Second, an unchecked leader tries to hand over its leadership, and passing the check makes that handover
   * unnecessary.
   */
  #next(): Replica | undefined {
    const due = [...this.#due];
    return due.find((replica) => replica.working && replica.raft.role === "leader") ?? due[0];
  }

  async #check(replica: Replica): Promise<void> {
    const { shardId, replicaId } = replica;
    this.#env.logger.info({ shardId, replicaId }, "checking the data of the replica after a crash");
    const { kind } = await this.#reader.read(replica);
    if (kind === "sound")
      this.#env.logger.info({ shardId, replicaId }, "the replica's data passed its check after the crash");
    if (!this.#needsCheck(replica)) return;
    const retry = this.#env.timers.after(RETRY_MS, () => {
      this.#retries.delete(retry);
      this.started(replica);
    });
    this.#retries.add(retry);
  }
}
