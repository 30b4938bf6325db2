/** Splits in a deployment that runs in the test's process. */
import type { ShardId } from "../../shared/types/ids.js";
import { MASTER_SERVICE } from "../../shared/wire/index.js";
import type { BackedUp } from "./backups.js";

/** The shards of a keyspace, in the order of their slots. */
export async function rangesOf(b: BackedUp, name = "main") {
  const { keyspaces } = await b.d.call(MASTER_SERVICE.listKeyspaces, { name });
  const ranges = keyspaces[0]?.shards ?? [];
  return ranges.map(({ shardId, firstSlot }) => ({ shardId: (shardId ?? 0) as ShardId, firstSlot: firstSlot ?? 0 }));
}

/** Resolves when the masters have split the keyspace "main" into the given number of shards. */
export async function growTo(b: BackedUp, shards: number): Promise<void> {
  await b.ok("keyspace", "change", "main", "--shards", String(shards), "--wait");
}
