/**
 * Lists that take no memory while they are empty. With thousands of replicas, each one's own empty array is a cache
 * miss when it is checked, and a fresh one lives long enough to be copied by the garbage collector.
 */

/** The empty list. Not frozen, because loops that meet frozen and ordinary arrays are slower. */
export const NONE: readonly never[] = [];

/** Returns the list with `item` at its end. Changes `list` unless it is empty, so the caller must own it. */
export function pushed<T>(list: readonly T[], item: T): readonly T[] {
  if (list.length === 0) return [item];
  (list as T[]).push(item);
  return list;
}
