/** Opening, verifying and committing to LMDB environments, also on a full disk. */
export { type LmdbBatch, type LmdbChange, writeLmdbBatch } from "./batch.js";
export { commitLmdb, LmdbWriter } from "./commit.js";
export { LmdbKeyPrefetcher } from "./key-prefetcher.js";
export { LmdbKeyVerifier } from "./key-verifier.js";
export type { RecordChecker } from "./live-reader.js";
export { isOperatingSystemError, openLmdb, POOLED_VALUE_ENCODING } from "./open.js";
export { type CheckedLmdb, type LmdbRewriteQueue, type OpenOptions, openCheckedLmdb } from "./open-checked.js";
export { buildLmdbOpenOptions } from "./options.js";
export { withReadAhead } from "./read-ahead.js";
export { hasMostlyFreePages, type LmdbRewriteResult, lmdbPageUsageOf, lmdbUsedBytesOf } from "./rewrite.js";
export { verifyLmdbInChildProcess } from "./walk.js";
export { runLmdbCheckProgram } from "./walk-reader.js";
