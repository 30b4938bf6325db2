/**
 * Writes changes to LMDB as one transaction. The lmdb package commits a batch even if its callback throws. So callers
 * encode all keys and values first, and the callback only hands them over.
 */
import type { RootDatabase } from "lmdb";

/** One encoded record to write, or to delete if it has no value. */
export interface LmdbChange {
  readonly key: Buffer;
  readonly value: Buffer | undefined;
  /** True if the key is higher than all stored keys, so that the record can be appended. */
  readonly isAppended?: boolean;
}

/** The content of one transaction. */
export interface LmdbBatch {
  /** If true, all stored records are deleted first. */
  readonly clears?: boolean;
  readonly changes?: readonly LmdbChange[];
  /** The record that describes all others, such as their count and the applied index. */
  readonly summary?: LmdbChange;
}

const APPEND = { append: true };

/** Starts the transaction. Pass the result to `LmdbWriter.commit`. */
export function writeLmdbBatch(db: RootDatabase<Buffer, Buffer>, batch: LmdbBatch): Promise<unknown> {
  const { clears = false, changes = [], summary } = batch;
  // The writes within a batch have no promises of their own.
  const write = ({ key, value, isAppended }: LmdbChange): void => {
    if (value === undefined) void db.remove(key);
    else if (isAppended !== true) void db.put(key, value);
    // `put` accepts the same options as `putSync`, although its type does not say so. When given options, it returns a
    // separate promise, which rejects if the commit fails. Ignore that, because the batch reports the same failure.
    else Promise.resolve(Reflect.apply(db.put, db, [key, value, APPEND])).catch(() => {});
  };
  return db.batch(() => {
    // lmdb itself can still run out of memory halfway. The summary is deleted first and written last, so the next start
    // then finds it missing, and reports damage instead of using a part of the changes.
    if (clears) void db.clearAsync();
    else if (summary !== undefined) void db.remove(summary.key);
    for (const change of changes) write(change);
    if (summary !== undefined) write(summary);
  });
}
