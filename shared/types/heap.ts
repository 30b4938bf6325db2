/**
 * How full the heap of a host may get. Hosts and masters judge by the same figures: the heap that is live after a full
 * garbage collection, and the part of it that the host's shards take.
 */

/** Shares of the heap's limit. */
export const HEAP_SHARES = {
  /** Operators are warned, and balancing brings no more replicas. */
  nearlyFull: 0.7,
  /** The masters move replicas away. */
  relieved: 0.75,
  /** Repairs bring no more replicas. The distance to `full` is left for clients, and for errors of estimates. */
  planned: 0.8,
  /** Shards in memory take only deletions. */
  full: 0.85,
  /** V8 ends the process when collections free little, which is before the heap is used up. */
  exhausted: 0.9,
  /** Shards that take less are not what fills the heap, so refusing their writes would not save the process. */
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

/** Decoded objects, which their machines can give up. The machines of one app share it. */
export interface DecodedCache {
  readonly bytes: number;
  bytesMax: number;
  /** The application's limit for `bytesMax`. Default: none. */
  readonly boundBytes?: number;
  /** To be called ten times a second. */
  tidy(): void;
}

/** What the data of a state machine needs. Its cache comes on top of that. */
export interface MachineMemory extends MemoryUse {
  readonly cache?: DecodedCache;
}

/** The share of a string or array of this size in the rest of a page that is filled with such objects. */
export function pageGapOf(bytes: number): number {
  if (bytes <= GAPLESS_BYTES || bytes > PAGE.objectBytes) return 0;
  return Math.floor(PAGE.bytes / Math.floor(PAGE.bytes / bytes)) - bytes;
}

/** The method of a state machine of Drumline that estimates the memory of its data. It must be cheap. */
export const MEMORY_USE = Symbol.for("drumline.memoryUse");

/** What the engine may ask a state machine in memory. The machines of applications lack the method. */
export interface HeapUser {
  [MEMORY_USE]?(): MachineMemory;
  readonly [DISK_CACHE]?: DecodedCache;
}

/** The property of a machine of objects on disk that has its cache. */
export const DISK_CACHE = Symbol.for("drumline.diskCache");

/** The cache of a machine of objects, with either storage. */
export function cacheOf(machine: HeapUser | undefined): DecodedCache | undefined {
  return machine?.[DISK_CACHE] ?? machine?.[MEMORY_USE]?.().cache;
}

/** For example "109 of 128 MiB", in the unit of `--max-old-space-size`. */
export function heapText(liveBytes: number, limitBytes: number): string {
  return `${Math.round(liveBytes / 2 ** 20)} of ${Math.round(limitBytes / 2 ** 20)} MiB`;
}
