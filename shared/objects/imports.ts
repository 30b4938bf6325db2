/** The data that clients and shards exchange during an import (docs/internals/imports.md). */

/** The result of importing one record. These numbers are persisted, so they must not change. */
export const ImportRecordResult = {
  Written: 0,
  Skipped: 1,
  /**
   * The record was written, and replaced an existing object. The replaced object had unfinished effects or was awaiting
   * replies, and these were dropped.
   */
  DroppedWork: 2,
} as const;

/** The result of importing a page: one `ImportRecordResult` per record. */
export type ImportPageResult = Uint8Array;

/**
 * Options for an import page. The shard may suspend the timers of the imported objects, so the client must later resume
 * the suspended objects with the operation `releaseObjects`.
 */
export interface ImportPageOptions {
  /**
   * If true, all timers, alarms and expiries are suspended. If false, they are suspended only for an object that has an
   * overdue timer or alarm, or whose timers arrive in several pages.
   */
  readonly holdsAll: boolean;
  /** If true, a replaced object keeps its unfinished effects and awaited replies. */
  readonly keepWork: boolean;
}

/** Identifies an import by its first object. That object's shard stores the import's progress. */
export interface ImportId {
  readonly key: string;
  readonly checksum: number;
}

/** A shard's answer at the start of an import. */
export interface ShardStateAtImportStart {
  readonly isEmpty: boolean;
  readonly heldObjects: number;
  /**
   * The progress that was recorded by an earlier run of the same import. Empty if there was no earlier run, or if that
   * run finished.
   */
  readonly progress: string;
}
