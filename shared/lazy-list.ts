/**
 * Lists that take no memory while they are empty. With thousands of replicas, checking each replica's own empty array
 * is a cache miss. A newly allocated array also lives long enough for the garbage collector to copy it.
 */

/** The empty list. Not frozen, because loops that see both frozen and ordinary arrays are slower. */
export const NONE: readonly never[] = [];

/** Returns the list with `item` at its end. Changes `list` unless it is empty, so the caller must own it. */
export function pushed<T>(list: readonly T[], item: T): readonly T[] {
  if (list.length === 0) return [item];
  (list as T[]).push(item);
  return list;
}

/** Returns a copy with `item` at its end. For short lists that live long: `push` would reserve sixteen more slots. */
export function appended<T>(list: readonly T[], item: T): T[] {
  if (list.length === 0) return [item];
  return list.length === 1 ? [list[0] as T, item] : list.concat([item]);
}
