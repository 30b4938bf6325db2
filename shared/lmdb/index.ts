/** Opening, verifying and committing to LMDB environments, also on a full disk. */
export { commitLmdb } from "./commit.js";
export { isSystemFailure, openLmdb } from "./open.js";
export { type CheckedLmdb, openCheckedLmdb } from "./open-checked.js";
export { lmdbOptions } from "./options.js";
export { walkLmdb } from "./walk.js";
