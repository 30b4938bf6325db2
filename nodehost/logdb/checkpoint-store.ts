/**
 * A change to one row of the `CheckpointStore`. That small key-value store is kept beside the WAL, and lists the
 * segments and the removed replicas.
 *
 * A commit of such changes is atomic, and durable when it resolves. If a commit fails or does not settle in time, the
 * log stops, as after a failed write of the WAL. The exception is a full disk (DL_ERR_DISK_FULL): nothing has changed,
 * and the commit may be retried.
 */
export interface CheckpointChange {
  /** ASCII, at most 200 characters. */
  readonly key: string;
  /** The row's new value, or undefined to remove the row. */
  readonly value: Uint8Array | undefined;
}

/** A small, durable key-value store beside the write-ahead log. It lists the log's segments and removed replicas. */
export interface CheckpointStore {
  /** Returns all rows. Rejects with DL_ERR_LOGDB_CORRUPT if a checksum does not match. */
  load(): Promise<ReadonlyMap<string, Uint8Array>>;
  /**
   * Applies all changes atomically, and resolves when they are durable. Calls must not overlap. Rejects with
   * DL_ERR_DISK_FULL if the disk is full.
   */
  commit(changes: readonly CheckpointChange[]): Promise<void>;
  /** Disk space used, in bytes. */
  diskBytes(): number;
  close(): Promise<void>;
}

/** Opens the store in a directory, and creates it if it does not exist. */
export type CheckpointStoreFactory = (directory: string) => Promise<CheckpointStore>;
