/** Formats counts for display. */

/**
 * `counted(1, "shard")` is "1 shard", and `counted(2, "shard")` is "2 shards". Pass `many` for an irregular plural, or to
 * include a verb: `counted(n, "shard is", "shards are")`.
 */
export function counted(count: number, one: string, many = `${one}s`): string {
  return `${count} ${count === 1 ? one : many}`;
}
