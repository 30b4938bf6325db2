/**
 * Helpers for lists that take no memory while they are empty, because all empty lists share one array.
 *
 * If each of thousands of replicas had its own empty array, that would have two costs:
 * - Checking whether a replica's list is empty would be a cache miss.
 * - Each newly allocated empty array would live long enough for the garbage collector to copy it.
 */

/** The empty list. Not frozen, because loops that see both frozen and ordinary arrays are slower. */
export const EMPTY_LIST: readonly never[] = [];

/** Returns the list with `item` at its end. A non-empty `list` is changed in place, so it must not be shared. */
export function pushOrCreate<T>(list: readonly T[], item: T): readonly T[] {
  if (list.length === 0) return [item];
  (list as T[]).push(item);
  return list;
}

/**
 * Returns a copy of the list with `item` at its end. Use it for short, long-lived lists, for which `push` would reserve
 * sixteen unused slots.
 */
export function copyAndAppend<T>(list: readonly T[], item: T): T[] {
  if (list.length === 0) return [item];
  return list.length === 1 ? [list[0] as T, item] : list.concat([item]);
}
