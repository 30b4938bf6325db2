/**
 * Where the replicas of a keyspace keep their objects. A host offers each app of objects a second time, under a name
 * with a suffix, for shards on disk. So masters place, back up and repair such shards like those of any other app, and
 * never choose a host whose version lacks the storage.
 */
import { OpError } from "../errors.js";

/** `memory` keeps all objects in the heap. `disk` keeps them in LMDB, with a cache. */
export type ObjectStorage = "memory" | "disk";

const DISK_SUFFIX = ":disk";

/** The property of an app that has the factory of its machines on disk. */
export const CREATE_ON_DISK = Symbol.for("drumline.createOnDisk");

/** The method of an object shard, and of `kv-disk`, that estimates the size of its data. */
export const ESTIMATE_BYTES = Symbol.for("drumline.estimateBytes");

/**
 * The method of a state machine of Drumline that adds up the commands which it has applied. It gives their cost in a
 * replay, as the size of a snapshot that takes as long to load.
 */
export const REPLAY_BYTES = Symbol.for("drumline.replayBytes");

/** The method of an on-disk machine of Drumline that reads all its records against their checksums. */
export const CHECK_DATA = Symbol.for("drumline.checkData");

export interface SizedMachine {
  [ESTIMATE_BYTES]?(): number;
  [REPLAY_BYTES]?(): number;
}

export function storageOf(app: string): ObjectStorage {
  return app.endsWith(DISK_SUFFIX) ? "disk" : "memory";
}

/** Undefined stays undefined. Throws DL_ERR_INVALID_ARGUMENT. */
export function checkStorage(storage: unknown): ObjectStorage | undefined {
  if (storage === undefined || storage === "memory" || storage === "disk") return storage;
  throw new OpError("DL_ERR_INVALID_ARGUMENT", `storage is ${JSON.stringify(storage)}, expected disk or memory`);
}

/** The name of the app for this storage; without one, the name as it is. Throws DL_ERR_INVALID_ARGUMENT. */
export function appWith(app: string, storage: unknown): string {
  if (checkStorage(storage) === undefined) return app;
  if (storage === storageOf(app)) return app;
  return storage === "disk" ? app + DISK_SUFFIX : app.slice(0, -DISK_SUFFIX.length);
}

/** Holds what the stores on disk of one host share. The first store fills it, because the engine does not know LMDB. */
export interface SharedByStores {
  resources?: object;
}
