/**
 * Stores the made-up values that a read has met (releases/unstored-values.ts). It does so with a built-in command that
 * reads the object and those rows, because every command stores what is made up.
 *
 * Invariants:
 * - Only the runner stores, so no object gets a version that an older runner would refuse. Other replicas refuse the
 *   read, and the client asks the runner.
 * - Storing creates no object, and changes no timer or expiry.
 */
import { copyError, errorDetailOf, isOpError, OpError } from "../../../shared/errors.js";
import { encodeValue } from "../../../shared/objects/value.js";
import { shardSupports } from "../../../shared/types/features.js";
import type { CallOptions } from "../../api/options/call-options.js";
import { jobDeadlineOf, type ReplicaPort } from "../ports/replica-port.js";
import type { RunnerElection } from "../releases/runner-election.js";
import { type UnstoredValue, UnstoredValuesError, unstoredReason } from "../releases/unstored-values.js";
import { objectIdOf } from "../state/stores/task-store.js";
import type { CommandExecutor } from "./command-executor.js";

/** One command stores rows up to about this size, which fits into an outcome. The repeated read finds the others. */
const ROWS_BYTES = 512 * 1024;
/** An upper bound for what a row needs in an outcome besides its value and its key. */
const ROW_BYTES = 32;

/** Stores made-up values for the reads of one replica. */
export class MadeUpStore {
  readonly #replica: ReplicaPort;
  readonly #election: RunnerElection;
  readonly #executor: CommandExecutor;

  constructor(replica: ReplicaPort, election: RunnerElection, executor: CommandExecutor) {
    this.#replica = replica;
    this.#election = election;
    this.#executor = executor;
  }

  /** Runs `read` until it meets no made-up value. */
  async reading<T>(read: () => Promise<T>, options: CallOptions): Promise<T> {
    const { env } = this.#replica;
    for (const { deadlineMs } = jobDeadlineOf(options, env.now()); ;) {
      try {
        return await read();
      } catch (error) {
        if (!(error instanceof UnstoredValuesError) || env.now() >= deadlineMs) throw error;
        await this.store(error.values, { ...options, timeoutMs: Math.ceil(deadlineMs - env.now()) });
      }
    }
  }

  /** Resolves when the values are stored. Rejects with the error for the reader, which names an object. */
  async store(values: readonly UnstoredValue[], options: CallOptions): Promise<void> {
    try {
      if (!shardSupports(this.#replica.machine.level, "storingReads"))
        throw new OpError("DL_ERR_SHARD_NOT_READY", "that needs feature level 12, or any command of the object");
      const refusal = this.#replica.limiter?.()?.checkAccess(true);
      if (refusal !== undefined) throw refusal;
      if (!this.#election.check()) await this.#election.catchUp(options);
    } catch (error) {
      throw explained(error, values);
    }
    const objects = [...Map.groupBy(values, objectIdOf).values()];
    const results = await Promise.allSettled(objects.map((ofObject) => this.#storeObject(ofObject, options)));
    const errors = results.flatMap((result) => (result.status === "rejected" ? [result.reason] : []));
    // DL_ERR_COMMAND_FAILED tells the caller that all objects were tried, and that trying again is of no use.
    if (errors.length > 0) throw errors.find((error) => Object(error).code !== "DL_ERR_COMMAND_FAILED") ?? errors[0];
  }

  async #storeObject(values: readonly UnstoredValue[], options: CallOptions): Promise<void> {
    const { type = "", key = "" } = values[0] ?? {};
    let bytes = 0;
    const rows = values.flatMap(({ row }) => {
      if (row === undefined || bytes >= ROWS_BYTES) return [];
      bytes += ROW_BYTES + row.bytes + 3 * String(row.key).length;
      return [[row.collection, row.key]];
    });
    try {
      await this.#executor.store({ type, key, args: encodeValue(rows, "rows") }, options);
    } catch (error) {
      throw explained(error, values);
    }
  }
}

/** The outcome is "rejected" even if the values may be stored, because the read itself has had no effect. */
function explained(error: unknown, values: readonly UnstoredValue[]): unknown {
  if (!isOpError(error)) return error;
  const detail = [unstoredReason(values), errorDetailOf(error)].filter(Boolean).join(": ");
  if (error.code === "DL_ERR_NOT_LEADER") return new OpError("DL_ERR_SHARD_NOT_READY", detail);
  return copyError(error, { detail, outcome: "rejected" });
}
