/**
 * What stored work remembers of its origin, from feature level 4 on.
 *
 *   stamp  varint version, text seed
 *
 * The stamp of a task follows its kind, which then has the bit `STAMPED`. So work without one keeps the bytes of 0.3.
 */
import type { ValueReader, ValueWriter } from "../../../shared/objects/value.js";

export interface Stamp {
  /** Version of the type that runs the work, when the work was stored. 0 if that is not known. */
  readonly version: number;
  /** The ids of the work that it creates derive from this (run/work-ids.ts). With "" they are random. */
  readonly seed: string;
}

export const STAMPED = 0x80;

/** The seed of a timer or alarm that was stored without one. */
export function seedOfOldTimer(name: string, timeMs: number): string {
  return `${timeMs} ${name}`;
}

export function writeStamp(w: ValueWriter, { version, seed }: Stamp): ValueWriter {
  return w.varint(version).text(seed);
}

export function readStamp(r: ValueReader): Stamp {
  return { version: r.varint(), seed: r.text() };
}

export function writeKind(w: ValueWriter, kind: number, stamp: Stamp | undefined): ValueWriter {
  return stamp === undefined ? w.u8(kind) : writeStamp(w.u8(kind | STAMPED), stamp);
}
