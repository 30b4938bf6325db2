/** The data that clients and shards exchange during an import, from feature level 8 on (docs/internals/imports.md). */

/** The result of importing one record. These numbers are persisted, so they must not change. */
export const RecordResult = {
  Written: 0,
  Skipped: 1,
  /**
   * The record was written, and the object that it replaced has lost its unfinished effects or the replies it awaited.
   */
  DroppedWork: 2,
} as const;

/**
 * The result of importing a page: one `RecordResult` per record if the page had an `ImportMode`, and otherwise the
 * number of objects that were written.
 */
export type ImportPageResult = Uint8Array | number;

/**
 * Options for an import that suspends the timers of the imported objects. A client that sends a mode must later resume
 * the suspended objects (the operation `releaseObjects`).
 */
export interface ImportMode {
  /**
   * If true, all timers, alarms and expiries are suspended. Otherwise they are suspended only for objects that have an
   * overdue timer or alarm.
   */
  readonly holdsAll: boolean;
  /**
   * If true, a record with `ifRevision` keeps the unfinished effects and awaited replies of the object that it
   * replaces.
   */
  readonly keepWork: boolean;
}

/** An import is identified by its first object, whose shard stores its progress. */
export interface ImportId {
  readonly key: string;
  readonly checksum: number;
}

/** A shard's answer at the start of an import. */
export interface ImportState {
  readonly isEmpty: boolean;
  readonly heldObjects: number;
  /**
   * The progress that an earlier run of the same import has recorded. Empty if there was no such run, or if it
   * finished.
   */
  readonly progress: string;
}
