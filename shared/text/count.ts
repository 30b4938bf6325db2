/** Formats counts for display. */

/**
 * `pluralize(1, "shard")` is "1 shard", and `pluralize(2, "shard")` is "2 shards". Pass `many` for an irregular plural,
 * or to include a verb: `pluralize(n, "shard is", "shards are")`.
 */
export function pluralize(count: number, one: string, many = `${one}s`): string {
  return `${count} ${count === 1 ? one : many}`;
}
