/** Formats counts for display. */

/**
 * `pluralize(1, "shard")` is "1 shard", and `pluralize(2, "shard")` is "2 shards". Pass `many` for an irregular plural,
 * or to include a verb: `pluralize(n, "shard is", "shards are")`.
 */
export function pluralize(count: number, one: string, many = `${one}s`): string {
  return `${count} ${count === 1 ? one : many}`;
}

/**
 * Keeps the first `max` items, and replaces the others with one item such as "and 3 more". `suffix` is appended to
 * that item.
 */
export function abridge(items: readonly string[], max: number, suffix = ""): string[] {
  return items.length <= max ? [...items] : [...items.slice(0, max), `and ${items.length - max} more${suffix}`];
}

/** Lists the first `max` names, and counts the others: `listNames(["a", "b", "c"], 2)` is "a, b and 1 more". */
export function listNames(names: readonly string[], max: number): string {
  const more = names.length > max ? ` and ${names.length - max} more` : "";
  return `${names.slice(0, max).join(", ")}${more}`;
}
