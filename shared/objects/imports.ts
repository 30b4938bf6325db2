/** What clients and shards exchange about an import from feature level 8 on (docs/internals/imports.md). */

/** The result for one record of a page. These numbers are stored. */
export const RecordResult = {
  Written: 0,
  Skipped: 1,
  /** The record was written, and its object has lost unfinished effects or awaited replies. */
  DroppedWork: 2,
} as const;

/** A `RecordResult` for each record of a page with a mode. For other pages, the number of written objects. */
export type PageResult = Uint8Array | number;

/** How an import holds timers. A client that sends a mode promises to release whatever the page holds. */
export interface ImportMode {
  /** Holds all timers, alarms and expiries. Otherwise an object is held only if it has an overdue timer or alarm. */
  readonly holdsAll: boolean;
  /** A record with `ifRevision` keeps the unfinished effects and awaited replies of its object. */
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
  /** What an earlier run of the same import has recorded. Empty if there was none, or if it has finished. */
  readonly progress: string;
}
