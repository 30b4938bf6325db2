/** Measures the heap of this process, for budgets that must refuse work before V8 ends the process. */
import { getHeapSpaceStatistics, getHeapStatistics } from "node:v8";
import { resourceLimits } from "node:worker_threads";
import type { Heap } from "./env.js";

const MIB = 1024 * 1024;
/** V8 reports only the limit of both generations together. Without flags, the old one has about this part of it. */
const OLD_SHARE = 0.9;

export const realHeap: Heap = {
  limitBytes() {
    const flags = [process.env.NODE_OPTIONS ?? "", ...process.execArgv].join(" ");
    const given = [...flags.matchAll(/--max[-_]old[-_]space[-_]size[= ](\d+)/g)].at(-1)?.[1];
    const { heap_size_limit: wholeBytes } = getHeapStatistics();
    const oldBytes = MIB * (Number(given) || (resourceLimits.maxOldGenerationSizeMb ?? 0));
    // The program may have changed NODE_OPTIONS for its children.
    return oldBytes > 0 && oldBytes < wholeBytes ? oldBytes : OLD_SHARE * wholeBytes;
  },

  /** Only a full collection finalizes an object. An observer of "gc" would also be called after each minor one. */
  onCollected(call) {
    let registry: FinalizationRegistry<undefined> | undefined = new FinalizationRegistry(() => {
      if (registry === undefined) return;
      registry.register({}, undefined);
      const old = getHeapSpaceStatistics().filter(({ space_name: name }) => !name.startsWith("new_"));
      call(old.reduce((sum, space) => sum + space.space_used_size, 0));
    });
    registry.register({}, undefined);
    return {
      cancel() {
        registry = undefined;
      },
    };
  },
};
