/** Sums over collections. Code that runs for every call keeps its own loop, which V8 optimizes for that one use. */

/** Adds up the number that `read` returns for each item. To add up numbers, pass `Number`. */
export function sumOf<T>(items: Iterable<T>, read: (item: T) => number): number {
  let sum = 0;
  for (const item of items) sum += read(item);
  return sum;
}
