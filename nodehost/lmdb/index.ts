/** Opening, verifying and committing to LMDB environments, also on a full disk. */
export { commitLmdb, LmdbWriter } from "./commit.js";
export { type RecordChecker, runCheckChildProcess } from "./live-reader.js";
export { isSystemFailure, openLmdb, POOLED_VALUE_ENCODING } from "./open.js";
export { type CheckedLmdb, type OpenOptions, openCheckedLmdb, type RewriteQueue } from "./open-checked.js";
export { lmdbOptions } from "./options.js";
export { Prefetcher } from "./prefetch.js";
export { withReadAhead } from "./read-ahead.js";
export { hasMostlyFreePages, type LmdbRewriteResult, lmdbPageUsage, lmdbUsedBytesOf } from "./rewrite.js";
export { verifyLmdbInChildProcess } from "./walk.js";
