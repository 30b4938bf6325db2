/** Measures the heap of this process, for budgets that must refuse work before V8 crashes the process. */
import { readFileSync } from "node:fs";
import { freemem, totalmem } from "node:os";
import { getHeapSpaceStatistics, getHeapStatistics } from "node:v8";
import { measureMemory } from "node:vm";
import { resourceLimits } from "node:worker_threads";
import { threadBlockPool } from "./block-pool.js";
import type { Heap, Logger } from "./env.js";

const MIB = 1024 * 1024;
/** If no V8 flag sets the heap sizes, the old generation gets at least this fraction of the whole heap limit. */
const OLD_SHARE = 0.9;
/**
 * The fraction of the memory that the old generations of all hosts may use together. The processes need the rest
 * outside their heaps.
 */
const HEAPS_SHARE = 0.75;
/**
 * V8's young generation consists of three semi-spaces. Without `--max-semi-space-size`, V8 chooses the size of each
 * semi-space, up to `SEMI_SPACE_MIB_MAX`.
 */
const SEMI_SPACES = 3;
const SEMI_SPACE_MIB_MAX = 32;

/**
 * Derives the limit of the old generation from `wholeBytes`, the limit of both generations together. V8 reports only
 * that combined limit. `flags` are the command-line flags of the process, including NODE_OPTIONS.
 */
export function oldGenerationLimitBytes(wholeBytes: number, flags: string): number {
  const flag = (name: string): number =>
    Number([...flags.replaceAll("_", "-").matchAll(new RegExp(`--${name}[= ]([\\d.]+)`, "g"))].at(-1)?.[1] ?? 0);
  // Node ignores --max-old-space-size if the percentage is given too, in any order.
  const hasPercentage = flag("max-old-space-size-percentage") > 0;
  const oldBytes = hasPercentage
    ? 0
    : MIB * (flag("max-old-space-size") || (resourceLimits.maxOldGenerationSizeMb ?? 0));
  // The program may have changed NODE_OPTIONS for its children, so a flag in that variable might not apply to this
  // process. A flag therefore counts only if the size that it sets is below the actual limit, `wholeBytes`.
  if (oldBytes > 0 && oldBytes < wholeBytes) return oldBytes;
  // V8 may round the size of a semi-space up to a power of two.
  const youngBytes = SEMI_SPACES * MIB * 2 ** Math.ceil(Math.log2(flag("max-semi-space-size")));
  if (youngBytes > 0 && youngBytes < wholeBytes) return wholeBytes - youngBytes;
  const leastBytes = wholeBytes - SEMI_SPACES * MIB * SEMI_SPACE_MIB_MAX;
  return hasPercentage && leastBytes > 0 ? leastBytes : Math.max(leastBytes, OLD_SHARE * wholeBytes);
}

/** The size of the old generation, together with the blocks that extend it (block-pool.ts). */
function oldSpacesBytes(field: "space_used_size" | "space_size"): number {
  const old = getHeapSpaceStatistics().filter(({ space_name: name }) => !name.startsWith("new_"));
  return old.reduce((sum, space) => sum + space[field], threadBlockPool.bytes);
}

const usedBytes = (): number => oldSpacesBytes("space_used_size");

/** The memory of this container, or else of the machine. */
export function containerOrMachineMemoryBytes(): number {
  // If there is no container limit, `constrainedMemory` returns 0 or a huge number.
  return Math.min(totalmem(), process.constrainedMemory() || Number.POSITIVE_INFINITY);
}

/** The resident memory without mapped files. Only Linux reports it. */
function anonymousBytes(): number | undefined {
  try {
    const kib = /^RssAnon:\s*(\d+)/m.exec(readFileSync("/proc/self/status", "latin1"))?.[1];
    return kib === undefined ? undefined : 1024 * Number(kib);
  } catch {
    return undefined;
  }
}

/**
 * The environment variable in which a supervisor process tells its child processes (instances) how many of them run on
 * the machine. It is not a user setting, so its name does not begin with `DRUMLINE_`.
 */
export const INSTANCE_COUNT_ENV_VAR = "_DRUMLINE_INSTANCE_COUNT";

/**
 * Returns the memory that is available for this host's page cache. The machine's free memory and the container's limit
 * are divided equally among the instances that a supervisor runs.
 */
export function availableMemoryBytes(): number {
  const count = Number(process.env[INSTANCE_COUNT_ENV_VAR]) || 1;
  // On Linux, `freemem` includes the page cache that can be reclaimed.
  return Math.min(freemem() / count, containerOrMachineMemoryBytes() / count - (anonymousBytes() ?? 0));
}

/**
 * Returns the functions that measure the process's memory. The limit is cached, because reading it takes several system
 * calls.
 */
function processMemory(): NonNullable<Heap["process"]> {
  let known: number | undefined;
  const limitBytes = (): number => (known ??= containerOrMachineMemoryBytes());
  return {
    limitBytes,
    residentBytes() {
      try {
        const bytes = process.memoryUsage.rss();
        return bytes < limitBytes() / 2 ? bytes : (anonymousBytes() ?? bytes);
      } catch {
        // The process has no file descriptor left.
        return 0;
      }
    },
  };
}

/** The `Heap` that measures the V8 heap of this process. */
export const realHeap: Heap = {
  limitBytes: () =>
    oldGenerationLimitBytes(
      getHeapStatistics().heap_size_limit,
      [process.env.NODE_OPTIONS ?? "", ...process.execArgv].join(" "),
    ),

  usedBytes,

  pageBytes: () => oldSpacesBytes("space_size"),

  blocks: threadBlockPool,

  process: processMemory(),

  /**
   * Starts a garbage collection through `measureMemory`, the only public API that does so without a V8 flag. The
   * collection marks objects incrementally, so it does not stall the process.
   */
  collect() {
    measureMemory({ execution: "eager" }).catch(() => {});
  },

  /**
   * Detects full collections with a FinalizationRegistry, because only a full collection finalizes an object. An
   * observer of "gc" events would also be called after each minor collection.
   */
  onCollected(call) {
    let registry: FinalizationRegistry<undefined> | undefined = new FinalizationRegistry(() => {
      if (registry === undefined) return;
      registry.register({}, undefined);
      call(usedBytes());
    });
    registry.register({}, undefined);
    return {
      cancel() {
        registry = undefined;
      },
    };
  },
};

/**
 * Warns if the heap limits of `count` host processes together exceed the fraction `HEAPS_SHARE` of the memory. A single
 * host process never causes the warning.
 *
 * V8 sizes each heap as if its process had the machine to itself. So several hosts can fill the memory before any heap
 * is full enough for its host to reject writes, and the kernel then kills one of the hosts.
 *
 * The host processes inherit the flags of this process, so this process's heap limit is used as the limit of each host.
 */
export function warnIfHeapsExceedMemory(count: number, logger: Pick<Logger, "warn">, heap = realHeap): void {
  const heapMib = heap.limitBytes() / MIB;
  const memoryMib = (heap.process?.limitBytes() ?? Number.POSITIVE_INFINITY) / MIB;
  if (count < 2 || count * heapMib <= HEAPS_SHARE * memoryMib) return;
  const fitting = Math.floor((HEAPS_SHARE * memoryMib) / count);
  logger.warn(
    { hosts: count, heapMib: Math.round(heapMib), memoryMib: Math.round(memoryMib) },
    `the heaps of the hosts add up to more than the memory can hold: set NODE_OPTIONS=--max-old-space-size=${fitting}`,
  );
}
