/**
 * Lets work on a whole shard continue when that shard is split. A split shard rejects such work, and the shards that
 * have its slots take it over. They have its keys, rows and task ids, so a position in the parent is valid in each of
 * them.
 */
import { hasReason } from "../../errors.js";
import type { ShardId } from "../../types/ids.js";
import type { PageWindow } from "./page-window.js";

/**
 * Takes the error of a request to a shard. If the shard was split, resolves to those that have its slots now, in the
 * order of the slots. Otherwise rejects with that error.
 */
export type Successors = (shardId: ShardId, error: unknown) => Promise<readonly ShardId[]>;

/** For shards that no master splits. */
export const NO_SUCCESSORS: Successors = (_, error) => Promise.reject(error);

export function wasSplit(error: unknown): boolean {
  return hasReason(error, "wasSplit");
}

/** Asks all these shards concurrently, and the successors instead of a shard that was split. */
export async function askEach<T>(
  successors: Successors,
  shardIds: readonly ShardId[],
  ask: (shardId: ShardId) => Promise<T>,
): Promise<T[]> {
  const askOne = (shardId: ShardId): Promise<T[]> =>
    ask(shardId).then(
      (answer) => [answer],
      async (error: unknown) => await askEach(successors, await successors(shardId, error), ask),
    );
  return (await Promise.all(shardIds.map(askOne))).flat();
}

export interface Paged<Page, Position> {
  readonly page: Page;
  /** Undefined after the last page. */
  readonly next: Position | undefined;
}

/** Yields the pages of one shard after the other, each from `first` on. */
export async function* pagesOfEach<Page, Position>(
  successors: Successors,
  shardIds: readonly ShardId[],
  read: (shardId: ShardId, from: Position | undefined) => Promise<Paged<Page, Position>>,
  first?: Position,
): AsyncGenerator<Page> {
  for (const shardId of shardIds) {
    let from = first;
    do {
      let paged: Paged<Page, Position>;
      try {
        paged = await read(shardId, from);
      } catch (error) {
        yield* pagesOfEach(successors, await successors(shardId, error), read, from);
        break;
      }
      yield paged.page;
      from = paged.next;
    } while (from !== undefined);
  }
}

/**
 * The number of shards that are read concurrently, and of the answers that each may buffer. Most shards end with an
 * empty answer.
 */
export const SHARDS_AHEAD = 4;
const ANSWERS_AHEAD = 2;

/**
 * Yields the same pages as `pagesOfEach`, in the same order, but asks for the next ones early: in this shard, and in
 * the following ones. With a window of one page it reads nothing ahead. An error is thrown when its page is due.
 */
export async function* pagesReadAhead<Page, Position>(
  successors: Successors,
  shardIds: readonly ShardId[],
  read: (shardId: ShardId, from: Position | undefined) => Promise<Paged<Page, Position>>,
  window: PageWindow,
): AsyncGenerator<Page> {
  const shards = shardIds.map((shardId) => ({
    pages: pagesOfEach(successors, [shardId], read),
    asked: [] as Promise<IteratorResult<Page>>[],
  }));
  while (shards.length > 0) {
    for (const { pages, asked } of shards.slice(0, Math.min(SHARDS_AHEAD, window.size))) {
      // A generator queues the calls of `next`, so a shard has one request at a time.
      while (asked.length < Math.min(ANSWERS_AHEAD, window.size)) asked.push(pages.next());
      for (const answer of asked) answer.catch(() => {});
    }
    const answer = await shards[0]?.asked.shift();
    if (answer?.done === false) yield answer.value;
    else shards.shift();
  }
}
