/** Export and import of the objects of a keyspace, page by page. */
import type { ShardId } from "../../../shared/types/ids.js";
import { checkKey, checkState } from "../define.js";
import { type EncodedRecord, type ObjectRecord, type Operations, PAGE } from "../shard-operations.js";
import { decodeValue, encodeValue } from "../value.js";

export type Operate = <Name extends keyof Operations>(
  shardId: ShardId,
  name: Name,
  argument: Operations[Name][0],
) => Promise<Operations[Name][1]>;

/** The result of an import. */
export interface ImportCounts {
  readonly imported: number;
  /** Objects that existed already, or that a command changed while they were replaced. */
  readonly skipped: number;
}

export async function* exportShard(
  operate: Operate,
  shardId: ShardId,
  only: string | undefined,
): AsyncGenerator<ObjectRecord> {
  const types = only === undefined ? Object.keys((await operate(shardId, "status", undefined)).objects) : [only];
  for (const type of types.sort()) {
    let after: string | undefined;
    do {
      const page: readonly EncodedRecord[] = await operate(shardId, "export", { type, after });
      for (const record of page) yield { ...record, state: decodeValue(record.state) };
      after = page.at(-1)?.key;
    } while (after !== undefined);
  }
}

export async function importRecords(
  records: AsyncIterable<ObjectRecord> | Iterable<ObjectRecord>,
  shardOf: (key: string) => Promise<ShardId>,
  write: (shardId: ShardId, page: readonly EncodedRecord[]) => Promise<number>,
): Promise<ImportCounts> {
  const pages = new Map<ShardId, { readonly records: EncodedRecord[]; bytes: number }>();
  let total = 0;
  let imported = 0;
  for await (const record of records) {
    checkKey(record.key);
    const what = `the state of ${record.type} ${JSON.stringify(record.key)}`;
    const state = encodeValue(checkState(record.state, what), what);
    const shardId = await shardOf(record.key);
    const page = pages.get(shardId) ?? { records: [], bytes: 0 };
    pages.set(shardId, page);
    page.records.push({ ...record, state });
    page.bytes += state.length + record.key.length;
    total += 1;
    if (page.records.length < PAGE.records && page.bytes < PAGE.bytes) continue;
    pages.delete(shardId);
    imported += await write(shardId, page.records);
  }
  for (const [shardId, page] of pages) imported += await write(shardId, page.records);
  return { imported, skipped: total - imported };
}
