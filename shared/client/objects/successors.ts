/**
 * Lets work on a whole shard go on when that shard is split. A split shard refuses such work, and the shards that have
 * its slots take it over. They have its keys, rows and task ids, so a position in the parent is one in each of them.
 */
import { hasReason } from "../../errors.js";
import type { ShardId } from "../../types/ids.js";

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

/** Asks all these shards at once, and the successors in place of a shard that was split. */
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
