/**
 * Sends the requests of an import. If a shard is split during the import, the requests go to its successors, which are
 * the child shards of the split.
 *
 * Invariant: a page of records is written once. After a split, its records go to the successors under the page's
 * original call id, and the successors have inherited the stored answers of their parent.
 */
import { isOpError } from "../../errors.js";
import type { ImportPageResult } from "../../objects/imports.js";
import {
  type CallShardOperation,
  encodeShardOperationCall,
  type ImportPage,
  type ShardOperationSignatures,
} from "../../objects/operations.js";
import type { ObjectAnswer, ObjectCall } from "../../objects/port.js";
import { decodeValue } from "../../objects/value.js";
import type { ShardId } from "../../types/ids.js";
import { errorWithOutcome } from "../../wire/grpc-status.js";
import type { SplitSuccessorFinder } from "./successors.js";

/** Finds the shards of one keyspace: the shard that has a key, and the children of a shard that was split. */
export interface KeyspaceShardLookup {
  readonly successors: SplitSuccessorFinder;
  shardOf(key: string): Promise<ShardId>;
}

/**
 * A function that sends a call. All calls through one such function have the same call id, by which shards recognize a
 * retry.
 */
export type FixedCallIdSender = (call: ObjectCall) => Promise<ObjectAnswer>;

/**
 * Writes one page of imported records to a shard. If the shard was split, the records are divided among its children.
 */
export async function writeImportPage(
  shards: KeyspaceShardLookup,
  send: FixedCallIdSender,
  shardId: ShardId,
  page: ImportPage,
): Promise<ImportPageResult> {
  const write = async (to: ShardId) =>
    decodeValue((await send(encodeShardOperationCall(to, "import", page))).value) as ImportPageResult;
  let isUnsure = false;
  try {
    return await write(shardId);
  } catch (error) {
    await shards.successors(shardId, error);
    isUnsure = isOpError(error) && error.outcome === "unknown";
  }
  const results = new Uint8Array(page.records.length);
  for (const [child, records] of await byShard(shards, page.records)) {
    try {
      const part = await writeImportPage(shards, send, child, { ...page, records });
      for (const [at, record] of records.entries()) results[page.records.indexOf(record)] = part[at] ?? 0;
      isUnsure = true;
    } catch (error) {
      if (!isOpError(error)) throw error;
      // The parent shard wrote the whole page before the split, but its answer was lost. The child has inherited that
      // answer. It rejects this request, which has the same call id but only some of the records. So send the whole
      // page again to get the stored answer. A shard that has the answer writes nothing.
      if (error.code === "DL_ERR_CALL_ID_REUSED") return await storedAnswer(shards, child, write);
      throw isUnsure ? errorWithOutcome(error, "unknown") : error;
    }
  }
  return results;
}

async function storedAnswer(
  shards: KeyspaceShardLookup,
  shardId: ShardId,
  ask: (shardId: ShardId) => Promise<ImportPageResult>,
): Promise<ImportPageResult> {
  try {
    return await ask(shardId);
  } catch (error) {
    const [first = shardId] = await shards.successors(shardId, error);
    return await storedAnswer(shards, first, ask);
  }
}

/**
 * Wraps `operate` so that it retries on a child shard if the shard was split. An operation with keys goes to the
 * children that have those keys. An operation without keys only checks something against the object definitions, so any
 * child can run it. An import uses this wrapper for all operations, with two exceptions: page writes, and operations
 * that go through `ImportKeyspaceAccess`.
 */
export function withRetryAfterSplit(shards: KeyspaceShardLookup, operate: CallShardOperation): CallShardOperation {
  const across: CallShardOperation = async (shardId, name, argument) => {
    try {
      return await operate(shardId, name, argument);
    } catch (error) {
      const [first = shardId] = await shards.successors(shardId, error);
      const { key, objects, withTimers } = Object(argument);
      if (name === "sizes") return (await sizesOf({ objects, withTimers })) as ShardOperationSignatures[typeof name][1];
      return await across(typeof key === "string" ? await shards.shardOf(key) : first, name, argument);
    }
  };
  const sizesOf = async ({
    objects,
    withTimers,
  }: ShardOperationSignatures["sizes"][0]): Promise<ShardOperationSignatures["sizes"][1]> => {
    const found = new Map<unknown, ShardOperationSignatures["sizes"][1][number] | undefined>();
    for (const [shardId, own] of await byShard(shards, objects)) {
      const sizes = await across(shardId, "sizes", { objects: own, withTimers });
      for (const [at, object] of own.entries()) found.set(object, sizes[at]);
    }
    return objects.map((object) => found.get(object) ?? []);
  };
  return across;
}

async function byShard<Item extends { readonly key: string }>(
  { shardOf }: KeyspaceShardLookup,
  items: readonly Item[],
): Promise<Map<ShardId, Item[]>> {
  // All keys are looked up at the same moment. Otherwise, during a split, both a shard and its child could get some of
  // the items.
  const shardIds = await Promise.all(items.map(({ key }) => shardOf(key)));
  return Map.groupBy(items, (_, at) => shardIds[at] ?? 0);
}
