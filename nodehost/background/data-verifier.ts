/**
 * Verifies the checksums of a replica's newest snapshot, and lets an on-disk state machine verify its own files. The
 * background check (periodic-data-check.ts) and scrubs use this module.
 *
 * Invariant: a host reads one replica at a time.
 */
import { type Counter, type Env, pause } from "../../shared/env/env.js";
import { errorDetailOf, errorText, OpError } from "../../shared/errors.js";
import { LIMITS } from "../../shared/limits.js";
import type { TimeSlicer } from "../../shared/scheduling/time-slicer.js";
import type { Index } from "../../shared/types/ids.js";
import { VERIFY_CHECKSUMS } from "../../shared/types/storage.js";
import type { Replica } from "../engine/index.js";
import { isCorruptionError, type SnapshotStore } from "../rsm/index.js";

/** The result of checking a replica's stored data against its checksums. */
export interface DataCheckResult {
  /** "unread" means that the check could not finish, so the data may be intact. */
  readonly kind: "reading" | "sound" | "damaged" | "unread";
  /** Describes the problem. Empty unless `kind` is "damaged" or "unread". */
  readonly problem: string;
}

interface CheckedMachine {
  /**
   * Verifies the stored data. Rejects with DL_ERR_LOGDB_CORRUPT for damage. Other errors say nothing about the data.
   */
  [VERIFY_CHECKSUMS]?(signal: AbortSignal): Promise<void>;
  /** The method of a custom state machine. It has a time limit, because the host cannot see whether it makes progress. */
  readonly verifyData?: unknown;
}

const HEALTHY: DataCheckResult = { kind: "sound", problem: "" };
const READING: DataCheckResult = { kind: "reading", problem: "" };
const NO_METHOD: DataCheckResult = { kind: "unread", problem: "its state machine has no method verifyData" };

/** Checks the stored data of replicas against its checksums, one replica at a time. */
export class DataVerifier {
  readonly #env: Env;
  readonly #snapshots: SnapshotStore;
  readonly #slicer: TimeSlicer;
  readonly #damagedSnapshots: Counter;
  readonly #failures: Counter;
  readonly #closed = new AbortController();
  /** For each replica, the last check that a scrub requested, with the index of the scrub's log entry (`markState`). */
  readonly #scrubs = new WeakMap<Replica, { readonly index: Index; verdict: DataCheckResult }>();
  #queue: Promise<unknown> = Promise.resolve();

  constructor(env: Env, snapshots: SnapshotStore, slicer: TimeSlicer) {
    this.#env = env;
    this.#snapshots = snapshots;
    this.#slicer = slicer;
    const { metrics } = env;
    this.#damagedSnapshots = metrics.counter(
      "drumline_snapshots_damaged_total",
      "Snapshots that a check found damaged",
    );
    this.#failures = metrics.counter("drumline_data_check_failures_total", "Checks of replicas that could not finish");
  }

  /**
   * Queues a check of the replica's data. Never rejects. Damage is also reported to the replica, which gets repaired.
   */
  read(replica: Replica): Promise<DataCheckResult> {
    const verdict = this.#queue.then(() => this.#read(replica));
    this.#queue = verdict;
    return verdict;
  }

  /**
   * Returns the current verdict to a scrub, and starts the check at the first poll. A scrub first appends a log entry
   * with `markState`, and `index` is the index of that entry. No data is read without such an entry, and the data is
   * read only once per entry, however often the scrub polls. So polling alone cannot load the disk: that takes a caller
   * that is allowed to call `markState`.
   */
  poll(replica: Replica, index: Index): DataCheckResult {
    const { rsm } = replica;
    if (rsm.damage !== undefined) return { kind: "damaged", problem: rsm.damage.what };
    const known = this.#scrubs.get(replica);
    if (known !== undefined && known.index >= index) return known.verdict;
    const { state } = rsm.stateAt(index);
    if (state === "pending" || state === "passed") return { kind: "unread", problem: `it has no mark at ${index}` };
    const scrub = { index, verdict: READING };
    this.#scrubs.set(replica, scrub);
    void this.read(replica).then((verdict) => {
      // Only the operator is told of files that were not read. The background check would retry them forever.
      const machine: CheckedMachine = rsm.machine ?? {};
      const hasUnreadFiles = rsm.onDisk && (machine[VERIFY_CHECKSUMS] ?? machine.verifyData) === undefined;
      scrub.verdict = verdict === HEALTHY && hasUnreadFiles ? NO_METHOD : verdict;
    });
    return READING;
  }

  /** Cancels all checks. Resolves when no file is being read any more. */
  async close(): Promise<void> {
    this.#closed.abort();
    await this.#queue;
  }

  async #read(replica: Replica): Promise<DataCheckResult> {
    const { shardId, replicaId } = replica;
    try {
      const ofStore = await this.#readStore(replica);
      return ofStore ?? (await this.#readSnapshot(replica)) ?? HEALTHY;
    } catch (error) {
      if (!replica.working || this.#closed.signal.aborted) return { kind: "unread", problem: "it was stopped" };
      this.#failures.add(1);
      this.#env.logger.warn({ shardId, replicaId, error: errorText(error) }, "the data of a replica was not checked");
      return { kind: "unread", problem: errorText(error) };
    }
  }

  async #readStore({ rsm, working }: Replica): Promise<DataCheckResult | undefined> {
    const machine: CheckedMachine = rsm.machine ?? {};
    try {
      if (!working) throw new Error("the replica is stopped");
      if (rsm.damage === undefined) await machine[VERIFY_CHECKSUMS]?.(this.#closed.signal);
      if (rsm.damage === undefined && rsm.onDisk && machine.verifyData !== undefined) await this.#readCustomStore(rsm);
    } catch (error) {
      if (!isCorruptionError(error)) throw error;
      rsm.noteDamage?.(error);
    }
    return rsm.damage && { kind: "damaged", problem: rsm.damage.what };
  }

  /** Stops waiting at the time limit, even if the method ignores its signal, so that other replicas are still checked. */
  async #readCustomStore(rsm: Replica["rsm"]): Promise<void> {
    const ended = new AbortController();
    const signal = AbortSignal.any([ended.signal, this.#closed.signal]);
    const expire = async (): Promise<never> => {
      await pause(this.#env.timers, LIMITS.verifyDataMs, signal);
      throw new OpError("DL_ERR_TIMEOUT", `verifyData has not ended within ${LIMITS.verifyDataMs} ms`);
    };
    await Promise.race([rsm.verifyData?.(signal), expire()]).finally(() => ended.abort());
  }

  async #readSnapshot({ snapshotter, config }: Replica): Promise<DataCheckResult | undefined> {
    const meta = snapshotter.newest;
    // A witness has no files.
    if (meta === undefined || config.isWitness) return undefined;
    const { signal } = this.#closed;
    try {
      for await (const chunk of this.#snapshots.readFile(meta)) {
        await pause(this.#env.timers, (1_000 * chunk.length) / LIMITS.dataCheckBytesPerSecond, signal);
        await this.#slicer.nextStep("background");
        signal.throwIfAborted();
      }
      return undefined;
    } catch (error) {
      // Ignore the error if a newer snapshot has replaced this one in the meantime, because its file may be gone.
      if (meta !== snapshotter.newest) return undefined;
      if (!isCorruptionError(error)) throw error;
      this.#damagedSnapshots.add(1);
      snapshotter.replace(meta, errorText(error));
      return { kind: "damaged", problem: `${errorDetailOf(error)}; the snapshot is saved again` };
    }
  }
}
