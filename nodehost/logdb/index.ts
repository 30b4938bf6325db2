/** Opens and inspects the log on disk. Other code uses the interface in port.ts. */
export type { CheckpointStoreFactory } from "./checkpoint-store.js";
export { createLmdbCheckpointFactory } from "./lmdb-checkpoint.js";
export { type InspectedLog, inspectWal } from "./wal-inspect.js";
export type { WalLogDb } from "./wal-logdb.js";
export { openWalLogDb } from "./wal-open.js";
