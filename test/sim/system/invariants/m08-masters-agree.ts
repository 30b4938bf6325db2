/** M8: two masters that have applied the same commands hold the same state. */
import { hashMasterState } from "../../../../master/db/index.js";
import type { Invariant, Sight } from "./invariant.js";

const KEPT_MAX = 512;

export function m8({ system, fail }: Sight): Invariant {
  const hashes = new Map<number, string>();
  let samples = 0;
  return {
    sample: () => {
      samples += 1;
      // Only every fourth sample, because hashing the whole of shard 0 is expensive.
      if (samples % 4 !== 0) return;
      for (const [number, { store }] of system.masters) {
        const { applied } = store.info();
        if (applied === 0) continue;
        const hash = hashMasterState(store.view());
        const other = hashes.get(applied) ?? hash;
        if (other !== hash) fail(`M8: master ${number} has ${hash} at ${applied}, another had ${other}`);
        hashes.set(applied, hash);
      }
      for (const index of hashes.keys()) {
        if (hashes.size <= KEPT_MAX) break;
        hashes.delete(index);
      }
    },
  };
}
