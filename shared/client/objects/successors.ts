/**
 * Lets a request that addresses a whole shard, such as a listing or an export, continue when that shard is split. The
 * split shard rejects the request, and its successors, the child shards that now have its slots, take over. They
 * inherit its keys, rows and task ids, so a paging position in the parent is valid in each successor.
 */
import type { ShardId } from "../../types/ids.js";
import type { InFlightPageWindow } from "./page-window.js";

/**
 * A function that takes the error of a request to a shard. If the shard was split, the function resolves to the shard's
 * successors, in the order of their slots. The successors are the shards that now have the split shard's slots (its
 * range of key hashes). If the shard was not split, the function rejects with the given error.
 */
export type SplitSuccessorFinder = (shardId: ShardId, error: unknown) => Promise<readonly ShardId[]>;

/** The `SplitSuccessorFinder` function for shards that are never split. It always rethrows the error. */
export const NEVER_SPLIT_SUCCESSOR_FINDER: SplitSuccessorFinder = (_, error) => Promise.reject(error);

/**
 * Calls `ask` for all these shards concurrently. If a shard turns out to be split, its child shards are asked instead.
 */
export async function askEachShard<T>(
  successors: SplitSuccessorFinder,
  shardIds: readonly ShardId[],
  ask: (shardId: ShardId) => Promise<T>,
): Promise<T[]> {
  const askOne = (shardId: ShardId): Promise<T[]> =>
    ask(shardId).then(
      (answer) => [answer],
      async (error: unknown) => await askEachShard(successors, await successors(shardId, error), ask),
    );
  return (await Promise.all(shardIds.map(askOne))).flat();
}

/** One page of a shard's results, and the position at which the next page starts. */
export interface PageWithNextPosition<Page, Position> {
  readonly page: Page;
  /** Undefined after the last page. */
  readonly next: Position | undefined;
}

/**
 * Yields all pages of each shard, one shard after the other, starting at the position `first` in each shard. If a shard
 * is split, reading continues with that shard's successors.
 */
export async function* readShardPages<Page, Position>(
  successors: SplitSuccessorFinder,
  shardIds: readonly ShardId[],
  read: (shardId: ShardId, from: Position | undefined) => Promise<PageWithNextPosition<Page, Position>>,
  first?: Position,
): AsyncGenerator<Page> {
  for (const shardId of shardIds) {
    let from = first;
    do {
      let paged: PageWithNextPosition<Page, Position>;
      try {
        paged = await read(shardId, from);
      } catch (error) {
        yield* readShardPages(successors, await successors(shardId, error), read, from);
        break;
      }
      yield paged.page;
      from = paged.next;
    } while (from !== undefined);
  }
}

/** The maximum number of shards that `readShardPagesWithPrefetch` reads concurrently. */
export const PREFETCHED_SHARDS_MAX = 4;
/**
 * The maximum number of answers that are prefetched for each shard. Even a small shard needs two, because the last
 * answer of most shards is empty, and only shows that there are no more pages.
 */
const ANSWERS_AHEAD = 2;

/**
 * Yields the same pages as `readShardPages`, in the same order, but prefetches the next pages of the current shard and
 * of the following shards. With a window of one page it prefetches nothing. The error of a prefetched page is thrown
 * only when the reader reaches that page.
 */
export async function* readShardPagesWithPrefetch<Page, Position>(
  successors: SplitSuccessorFinder,
  shardIds: readonly ShardId[],
  read: (shardId: ShardId, from: Position | undefined) => Promise<PageWithNextPosition<Page, Position>>,
  window: InFlightPageWindow,
): AsyncGenerator<Page> {
  const shards = shardIds.map((shardId) => ({
    pages: readShardPages(successors, [shardId], read),
    asked: [] as Promise<IteratorResult<Page>>[],
  }));
  while (shards.length > 0) {
    for (const { pages, asked } of shards.slice(0, Math.min(PREFETCHED_SHARDS_MAX, window.size))) {
      // These calls of `next` do not run concurrently: a generator queues them, so each shard has only one request in
      // flight.
      while (asked.length < Math.min(ANSWERS_AHEAD, window.size)) asked.push(pages.next());
      for (const answer of asked) answer.catch(() => {});
    }
    const answer = await shards[0]?.asked.shift();
    if (answer?.done === false) yield answer.value;
    else shards.shift();
  }
}
