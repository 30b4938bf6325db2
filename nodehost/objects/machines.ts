/** The state machines of an `objectApp`. */
import { LIMITS } from "../../shared/limits.js";
import type { ObjectDefinition } from "../../shared/objects/define.js";
import type { ConcurrentStateMachine, OnDiskStateMachine } from "../rsm/state-machine.js";
import { ObjectMachine } from "./state/machine.js";
import { TableCache } from "./table/table-cache.js";

/**
 * Creates the state machines of one app. This interface hides their classes. Exposing the classes would make the
 * package's type declarations depend on lmdb's declarations, which do not compile.
 */
export interface StateMachineFactories {
  inMemory(replicaId: number): ConcurrentStateMachine;
  onDisk(replicaId: number, directory: string): Promise<OnDiskStateMachine>;
}

/** Returns the functions that create the state machines of an object app, in memory or on disk. */
export function createStateMachineFactories(
  definitions: ReadonlyMap<string, ObjectDefinition>,
  cacheBytes: number,
): StateMachineFactories {
  const cache = new TableCache(cacheBytes, cacheBytes);
  const decoded = new TableCache(LIMITS.objectCacheBytes);
  // Rewrite one file at a time, because concurrent rewrites would need disk space for all their copies.
  const inTurn = createFileRewriteQueue();
  return {
    inMemory: (replicaId) => new ObjectMachine(replicaId, definitions, { cache: decoded }),
    async onDisk(replicaId, directory) {
      // Import lazily, because only shards on disk need this module.
      const { DiskObjectMachine } = await import("./state/disk-machine.js");
      return new DiskObjectMachine(replicaId, definitions, { cache, inTurn, directory });
    },
  };
}

/**
 * Returns an `LmdbRewriteQueue`, which runs file rewrites one after the other. The type is spelled out, because
 * importing `LmdbRewriteQueue` would also pull in lmdb's types.
 */
export function createFileRewriteQueue(): <T>(rewrite: () => Promise<T>, signal?: AbortSignal) => Promise<T> {
  let last: Promise<unknown> = Promise.resolve();
  return (rewrite, signal) => {
    const before = last;
    const result = new Promise<void>((resolve) => {
      const begin = (): void => {
        signal?.removeEventListener("abort", begin);
        resolve();
      };
      signal?.addEventListener("abort", begin);
      if (signal?.aborted) begin();
      void before.then(begin);
    }).then(rewrite);
    last = result.then(
      () => before,
      () => before,
    );
    return result;
  };
}
