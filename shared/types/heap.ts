/**
 * How full the heap of a host may get. Hosts and masters use the same figures: the heap that is live after a full
 * garbage collection, and the part of it that the host's shards take.
 */

/** Shares of the heap's limit. */
export const HEAP_SHARES = {
  /** Operators are warned, and balancing adds no more replicas. */
  nearlyFull: 0.7,
  /** The masters move replicas away. */
  relieved: 0.75,
  /** Repairs add no more replicas. The gap to `full` is left for clients' writes, and for estimation errors. */
  planned: 0.8,
  /** Shards in memory accept only deletions. */
  full: 0.85,
  /** V8 aborts the process when collections free little memory, which happens before the heap is used up. */
  exhausted: 0.9,
  /**
   * If the shards take less than this, they are not what fills the heap, so refusing their writes would not save the
   * process.
   */
  data: 0.2,
} as const;

/** The part of a page of V8's old generation that holds objects, and the largest object that shares a page. */
const PAGE = { bytes: 257_500, objectBytes: 128 * 1024 };
/** Smaller objects leave gaps of less than 2 % of a page. */
const GAPLESS_BYTES = 4 * 1024;

export interface MemoryUse {
  readonly heapBytes: number;
  /** Space in V8's pages that its objects leave unusable. V8 limits its pages, not the bytes that are used in them. */
  readonly gapBytes: number;
  /** The content of Uint8Arrays, which counts only for the memory of the process. */
  readonly outsideBytes: number;
}

/** A cache of decoded objects, which can be evicted. The state machines of one app share it. */
export interface DecodedCache {
  readonly bytes: number;
  bytesMax: number;
  /** The application's limit for `bytesMax`. Default: none. */
  readonly boundBytes?: number;
  /** To be called ten times a second. */
  tidy(): void;
}

/** The memory that a state machine's data needs, excluding its cache. */
export interface MachineMemory extends MemoryUse {
  readonly cache?: DecodedCache;
}

/** The space wasted per string or array of this size, if a V8 page is filled with such objects. */
export function pageGapOf(bytes: number): number {
  if (bytes <= GAPLESS_BYTES || bytes > PAGE.objectBytes) return 0;
  return Math.floor(PAGE.bytes / Math.floor(PAGE.bytes / bytes)) - bytes;
}

/** A method of Drumline's own state machines that estimates the memory of their data. It must be cheap. */
export const MEMORY_USE = Symbol.for("drumline.memoryUse");

/** The engine's view of an in-memory state machine. Custom state machines lack these members. */
export interface HeapUser {
  [MEMORY_USE]?(): MachineMemory;
  readonly [DISK_CACHE]?: DecodedCache;
}

/** The property in which an on-disk object state machine keeps its cache. */
export const DISK_CACHE = Symbol.for("drumline.diskCache");

/** The cache of a machine of objects, with either storage. */
export function cacheOf(machine: HeapUser | undefined): DecodedCache | undefined {
  return machine?.[DISK_CACHE] ?? machine?.[MEMORY_USE]?.().cache;
}

/** For example "109 of 128 MiB", in the unit of `--max-old-space-size`. */
export function heapText(liveBytes: number, limitBytes: number): string {
  return `${Math.round(liveBytes / 2 ** 20)} of ${Math.round(limitBytes / 2 ** 20)} MiB`;
}
