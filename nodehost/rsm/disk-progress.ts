/**
 * Tracks which entries an on-disk state machine contains and which of them are durable, and checks the index that
 * `open` returns against the log and the newest snapshot record.
 *
 * Invariants:
 * - An entry that the state machine contains is never given to it again (P31 in docs/internals/pitfalls.md).
 * - A snapshot at index S is recorded only when the state machine has durably stored every entry up to S that it
 *   received. So after any crash the state machine is not behind S.
 * - A state machine that is ahead of its log or behind its snapshot does not run.
 */
import { OpError } from "../../shared/errors.js";
import type { Index } from "../../shared/types/ids.js";
import type { OnDiskSnapshotInfo } from "./snapshot-format.js";

/** The log and the newest recorded snapshot at the time the state machine is opened. */
export interface LogAtStateMachineOpen {
  /** Last entry in the log, 0 if the log never had one. */
  readonly last: Index;
  readonly snapshot: (OnDiskSnapshotInfo & { readonly index: Index }) | undefined;
}

/** Tracks the last entry that an on-disk state machine contains, and the last entry that it has synced. */
export class DiskProgress {
  #held: Index = 0;
  #given: Index = 0;
  #synced: Index = 0;

  /** Last entry that the state machine contains. */
  get machineIndex(): Index {
    return this.#given;
  }

  /** Last entry that the state machine contained when it was opened or recovered. */
  get held(): Index {
    return this.#held;
  }

  /** Last entry that the state machine has stored durably. */
  get durableIndex(): Index {
    return this.#synced;
  }

  /** Records that the state machine was opened, or recovered and synced, at this index. */
  opened(index: Index): void {
    this.#held = index;
    this.#given = index;
    this.#synced = index;
  }

  /** True if the state machine already contains this entry, so that applying it would double its effect. */
  holds(index: Index): boolean {
    return index <= this.#held;
  }

  gave(index: Index): void {
    this.#given = index;
  }

  /** Records the end of a sync that began when the state machine was at `index`. */
  synced(index: Index): void {
    if (index > this.#synced) this.#synced = index;
  }

  /** True if everything that the state machine received up to `index` is durable. */
  isDurable(index: Index): boolean {
    return Math.min(index, this.#given) <= this.#synced;
  }

  /**
   * Returns the `machineIndex` to record in a snapshot at index `applied`: the last entry that the state machine
   * contains, but at most `applied`. The limit matters while the log is replayed after a start. For example, the state
   * machine may already contain entry 100 when the replay has only reached `applied` = 80.
   */
  checkpointIndex(applied: Index): Index {
    return Math.min(this.#given, applied);
  }
}

/**
 * Checks the index that a state machine's `open` returned. DL_ERR_MACHINE_AHEAD and DL_ERR_MACHINE_BEHIND mean that the
 * state machine and the log do not belong together, so neither can be trusted. If the state machine is behind a
 * snapshot that has a payload, the check passes, because the state machine is then recovered from that snapshot.
 */
export function checkStateMachineOpenIndex(index: Index, found: LogAtStateMachineOpen): void {
  const { last, snapshot } = found;
  if (!Number.isSafeInteger(index) || index < 0) {
    throw new OpError("DL_ERR_MACHINE_AHEAD", `open returned ${String(index)}, expected a log index`);
  }
  if (index > last)
    throw new OpError("DL_ERR_MACHINE_AHEAD", `the state machine is at index ${index}, but the log ends at ${last}`);
  if (snapshot === undefined) return;
  const { machineIndex, shrunk } = snapshot;
  if (index < machineIndex && shrunk) {
    const what = `it is at ${index}, the log begins after ${snapshot.index}, where it had been at ${machineIndex}`;
    throw new OpError("DL_ERR_MACHINE_BEHIND", what);
  }
  if (index > machineIndex && index <= snapshot.index) {
    const what = `it is at ${index}, but was given nothing from ${machineIndex} to ${snapshot.index}`;
    throw new OpError("DL_ERR_MACHINE_AHEAD", what);
  }
}
