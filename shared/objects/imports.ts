/** The data that clients and shards exchange during an import, from feature level 8 on (docs/internals/imports.md). */

/** The result of importing one record. These numbers are persisted, so they must not change. */
export const RecordResult = {
  Written: 0,
  Skipped: 1,
  /**
   * The record was written, and replaced an existing object. That object's unfinished effects, or the replies that it
   * awaited, were dropped.
   */
  DroppedWork: 2,
} as const;

/**
 * The result of importing a page: one `RecordResult` per record if the page had an `ImportMode`, and otherwise the
 * number of objects that were written.
 */
export type ImportPageResult = Uint8Array | number;

/**
 * Options for an import page. With a mode, the shard may suspend the timers of the imported objects, so a client that
 * sends a mode must later resume the suspended objects (the operation `releaseObjects`).
 */
export interface ImportMode {
  /**
   * If true, all timers, alarms and expiries are suspended. Otherwise they are suspended only for objects that have an
   * overdue timer or alarm, or whose timers arrive in several pages.
   */
  readonly holdsAll: boolean;
  /**
   * If true, an object keeps its unfinished effects and awaited replies when it is replaced by a record that has
   * `ifRevision` (a conditional write).
   */
  readonly keepWork: boolean;
}

/** Identifies an import by its first object. That object's shard stores the import's progress. */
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
