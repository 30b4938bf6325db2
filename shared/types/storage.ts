/**
 * Where the replicas of a keyspace keep their objects. A host offers each object app under two names: the plain name
 * for shards in memory, and the name with the suffix ":disk" for shards on disk.
 *
 * To the masters, the ":disk" name is just another app, so they place, back up and repair its shards as usual. A host
 * whose version does not support storage on disk does not offer that name, so the masters never put an on-disk shard on
 * that host.
 */
import { OpError } from "../errors.js";

/** `memory` keeps all objects in the heap. `disk` keeps them in LMDB, with a cache. */
export type ObjectStorage = "memory" | "disk";

const DISK_SUFFIX = ":disk";

/** The property in which an app keeps the factory of its on-disk state machines. */
export const CREATE_DISK_STATE_MACHINE = Symbol.for("drumline.createOnDisk");

/** The key of a method that estimates the size of a state machine's data. Object shards and `kv-disk` have it. */
export const ESTIMATE_STATE_BYTES = Symbol.for("drumline.estimateBytes");

/**
 * The key of a method of object shards. It returns the part of the estimated size that no command can delete, such as
 * remembered idempotency keys. `maxBytes` does not count that part.
 */
export const BOOKKEEPING_BYTES = Symbol.for("drumline.bookkeepingBytes");

/**
 * The key of a method that the built-in state machines have. The method returns the cost of replaying all commands
 * applied so far. The cost is in bytes: a cost of N means that the replay takes as long as loading a snapshot of N
 * bytes.
 */
export const REPLAY_COST_BYTES = Symbol.for("drumline.replayBytes");

/** The key of a method of the built-in on-disk state machines that verifies the checksums of all their records. */
export const VERIFY_CHECKSUMS = Symbol.for("drumline.checkData");

/** The optional methods with which a state machine estimates the size of its data and the cost of replaying its log. */
export interface SizedStateMachine {
  [ESTIMATE_STATE_BYTES]?(): number;
  [BOOKKEEPING_BYTES]?(): number;
  [REPLAY_COST_BYTES]?(): number;
}

/** Tells from an app's name where its shards keep their objects: on disk if the name ends with ":disk". */
export function storageOfApp(app: string): ObjectStorage {
  return app.endsWith(DISK_SUFFIX) ? "disk" : "memory";
}

/** Validates the option `storage`, which may be undefined. Throws DL_ERR_INVALID_ARGUMENT. */
export function checkStorageOption(storage: unknown): ObjectStorage | undefined {
  if (storage === undefined || storage === "memory" || storage === "disk") return storage;
  throw new OpError("DL_ERR_INVALID_ARGUMENT", `storage is ${JSON.stringify(storage)}, expected disk or memory`);
}

/**
 * Returns the app name for the given storage, by adding or removing the suffix ":disk". If `storage` is undefined, the
 * name is unchanged. Throws DL_ERR_INVALID_ARGUMENT.
 */
export function appNameForStorage(app: string, storage: unknown): string {
  if (checkStorageOption(storage) === undefined) return app;
  if (storage === storageOfApp(app)) return app;
  return storage === "disk" ? app + DISK_SUFFIX : app.slice(0, -DISK_SUFFIX.length);
}

/**
 * Holds the resources that all on-disk stores of one host share. The host's engine does not depend on LMDB, so it
 * provides only this empty holder, and the first store creates the resources.
 */
export interface SharedStoreResources {
  resources?: object;
}
