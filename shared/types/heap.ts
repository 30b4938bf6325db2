/**
 * Thresholds for how full a host's heap may get. Hosts and masters both compare two figures with these thresholds: the
 * heap in use after a full garbage collection, and the part of that heap that the host's shards use.
 */

/** Thresholds of heap use, as fractions of the heap limit. */
export const HEAP_USE_THRESHOLDS = {
  /** From this level on, operators are warned, and balancing adds no more replicas to the host. */
  nearlyFull: 0.7,
  /** From this level on, the masters move replicas away from the host. */
  relieved: 0.75,
  /**
   * From this level on, repairs add no replicas. The gap to `full` is left for clients' writes and estimation errors.
   */
  planned: 0.8,
  /** From this level on, in-memory shards accept only deletions. */
  full: 0.85,
  /**
   * The heap counts as exhausted at this level. The level is below 1 because V8 aborts the process before the heap is
   * used up, as soon as garbage collections free only little memory.
   */
  exhausted: 0.9,
  /**
   * Unlike the other thresholds, this one applies to the heap that the shards use. If they use less than this fraction,
   * something else is filling the heap. The host then does not refuse their writes, because that would not save the
   * process.
   */
  data: 0.2,
} as const;

/**
 * Sizes in V8's old generation. `bytes` is the usable size of a page. `objectBytes` is the size of the largest object
 * that shares a page with other objects.
 */
const PAGE = { bytes: 257_500, objectBytes: 128 * 1024 };
/** Objects up to this size waste less than 2 % of a V8 page, which is ignored. */
const GAPLESS_BYTES = 4 * 1024;

/** The memory that some data takes: in the heap, in gaps of heap pages, and outside the heap. */
export interface MemoryUse {
  readonly heapBytes: number;
  /**
   * Space in V8's heap pages that is unusable because no further object fits. It matters because V8's heap limit
   * applies to whole pages, not to the bytes that are used in them.
   */
  readonly gapBytes: number;
  /** Memory outside the heap: the content of Uint8Arrays. It counts only towards the total memory of the process. */
  readonly outsideBytes: number;
}

/** A cache of decoded objects, which can be evicted. The state machines of one app share it. */
export interface DecodedObjectCache {
  readonly bytes: number;
  bytesMax: number;
  /** An upper bound for `bytesMax` that the application has configured. Default: none. */
  readonly boundBytes?: number;
  /** Does periodic maintenance, such as evicting objects above the limit. It must be called ten times a second. */
  tidy(): void;
}

/** The memory that a state machine's data needs, excluding its cache. */
export interface StateMachineMemory extends MemoryUse {
  readonly cache?: DecodedObjectCache;
}

/**
 * Returns the space wasted per string or array of this size, if a V8 page is filled with such values. For example, only
 * two values of 100,000 bytes fit into a page. They leave 57,500 bytes unused, which is 28,750 per value.
 */
export function heapPageGapBytesPerValue(bytes: number): number {
  if (bytes <= GAPLESS_BYTES || bytes > PAGE.objectBytes) return 0;
  return Math.floor(PAGE.bytes / Math.floor(PAGE.bytes / bytes)) - bytes;
}

/**
 * The key of a method that the built-in in-memory state machines have. The method estimates the memory use of their
 * data, and must be cheap.
 */
export const MEMORY_USE = Symbol.for("drumline.memoryUse");

/** The optional members through which a host learns a state machine's memory use. Custom state machines lack them. */
export interface MemoryReportingStateMachine {
  [MEMORY_USE]?(): StateMachineMemory;
  readonly [DISK_SHARD_OBJECT_CACHE]?: DecodedObjectCache;
}

/** The property in which an on-disk object state machine keeps its cache. */
export const DISK_SHARD_OBJECT_CACHE = Symbol.for("drumline.diskCache");

/** Returns the cache of an object shard's state machine, whether it keeps its objects in memory or on disk. */
export function objectCacheOf(machine: MemoryReportingStateMachine | undefined): DecodedObjectCache | undefined {
  return machine?.[DISK_SHARD_OBJECT_CACHE] ?? machine?.[MEMORY_USE]?.().cache;
}

/** Formats heap use and limit, for example "109 of 128 MiB", in the unit of `--max-old-space-size`. */
export function heapUseText(liveBytes: number, limitBytes: number): string {
  return `${Math.round(liveBytes / 2 ** 20)} of ${Math.round(limitBytes / 2 ** 20)} MiB`;
}
