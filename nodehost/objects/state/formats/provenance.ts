/**
 * The provenance of stored work, such as a task, a timer or a sent message: the type version under which the work was
 * stored, and a seed for ids. Provenance exists from feature level 4 on.
 *
 *   provenance  varint version, text seed
 *
 * In a stored task, the provenance follows the task's kind, which then has the bit `HAS_PROVENANCE_BIT`. So a task
 * without provenance is encoded exactly as in version 0.3.
 */
import type { ValueReader, ValueWriter } from "../../../../shared/objects/value.js";

/**
 * Where a stored task comes from: the version that its object type had when the task was stored, and the seed from
 * which the task derives ids for the work that it creates, such as effects.
 */
export interface TaskProvenance {
  /** The version that the receiving object type had when the task was stored. 0 if that is not known. */
  readonly version: number;
  /**
   * The seed for the work that this task creates (tasks/task-ids.ts). It determines the ids of the task's effects, and
   * the seeds of its timers, alarms and messages. If the seed is "", those ids and seeds are random.
   *
   * A task that runs an effect's `done` or `failed` handler ignores this field, and uses the effect's id as its seed.
   */
  readonly seed: string;
}

/** This bit is set in a task's stored kind if a provenance follows the kind. */
export const HAS_PROVENANCE_BIT = 0x80;

/** Derives a seed for a timer or alarm that was stored without a seed. */
export function legacyTimerSeed(name: string, timeMs: number): string {
  return `${timeMs} ${name}`;
}

/** Encodes a task's `TaskProvenance`: the type version under which the task was stored, and its seed for ids. */
export function writeProvenance(w: ValueWriter, { version, seed }: TaskProvenance): ValueWriter {
  return w.varint(version).text(seed);
}

export function readProvenance(r: ValueReader): TaskProvenance {
  return { version: r.varint(), seed: r.text() };
}

/** Writes a task's kind, followed by its provenance if it has one. */
export function writeKindAndProvenance(
  w: ValueWriter,
  kind: number,
  provenance: TaskProvenance | undefined,
): ValueWriter {
  return provenance === undefined ? w.u8(kind) : writeProvenance(w.u8(kind | HAS_PROVENANCE_BIT), provenance);
}
