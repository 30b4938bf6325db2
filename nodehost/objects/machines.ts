/** The state machines of an `objectApp`. */
import { LIMITS } from "../../shared/limits.js";
import type { ObjectDefinition } from "../../shared/objects/define.js";
import type { ConcurrentStateMachine, OnDiskStateMachine } from "../rsm/state-machine.js";
import { ObjectMachine } from "./state/machine.js";
import { SlotCache } from "./table/slot-cache.js";

/** Makes the state machines of one app. Their classes would lead the package's types to those of lmdb, which do not compile. */
export interface Machines {
  inMemory(replicaId: number): ConcurrentStateMachine;
  onDisk(replicaId: number, directory: string): Promise<OnDiskStateMachine>;
}

export function machinesOf(definitions: ReadonlyMap<string, ObjectDefinition>, cacheBytes: number): Machines {
  const cache = new SlotCache(cacheBytes, cacheBytes);
  const decoded = new SlotCache(LIMITS.objectCacheBytes);
  // Files that were copied at the same time would need room for all their copies.
  const inTurn = oneAtATime();
  return {
    inMemory: (replicaId) => new ObjectMachine(replicaId, definitions, { cache: decoded }),
    async onDisk(replicaId, directory) {
      // Loaded here because only shards on disk need it.
      const { DiskObjectMachine } = await import("./state/disk-machine.js");
      return new DiskObjectMachine(replicaId, definitions, { cache, inTurn, directory });
    },
  };
}

/** A `RewriteQueue`, whose name would lead the types to lmdb as well. */
export function oneAtATime(): <T>(rewrite: () => Promise<T>, signal?: AbortSignal) => Promise<T> {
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
