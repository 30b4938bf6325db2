/**
 * How full the heap of a host may get. Hosts and masters judge by the same figures: the heap that is live after a full
 * garbage collection, and the part of it that the host's shards take.
 */

/** Shares of the heap's limit. */
export const HEAP_SHARES = {
  /** Operators are warned, and balancing brings no more replicas. */
  nearlyFull: 0.7,
  /** Repairs bring no more replicas. The distance to `full` is left for clients, and for errors of estimates. */
  planned: 0.8,
  /** Shards in memory take only deletions. */
  full: 0.85,
  /** V8 ends the process when collections free little, which is before the heap is used up. */
  exhausted: 0.9,
  /** Shards that take less are not what fills the heap, so refusing their writes would not save the process. */
  data: 0.2,
} as const;

/** The method of a state machine of Drumline that estimates the heap that its data takes. It must be cheap. */
export const HEAP_BYTES = Symbol.for("drumline.heapBytes");

/** The method of a state machine of Drumline that tells whether a command may be proposed while a heap is full. */
export const ONLY_DELETES = Symbol.for("drumline.onlyDeletes");

/** What the engine may ask a state machine in memory. The machines of applications have neither method. */
export interface HeapUser {
  [HEAP_BYTES]?(): number;
  [ONLY_DELETES]?(command: Uint8Array): boolean;
}

/** For example "109 of 128 MiB", in the unit of `--max-old-space-size`. */
export function heapText(liveBytes: number, limitBytes: number): string {
  return `${Math.round(liveBytes / 2 ** 20)} of ${Math.round(limitBytes / 2 ** 20)} MiB`;
}
