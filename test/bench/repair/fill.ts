/** Fills each shard with data in values of 4 KiB, then takes a snapshot on every replica and compacts the log. */

import type { HostInfoFetcher } from "../../../deploy/cli/demo/demo-verify.js";
import { encodeKvCommand, encodeKvText } from "../../../nodehost/apps/index.js";
import type { HostClient } from "../../../shared/client/index.js";
import { isOpError } from "../../../shared/errors.js";
import { insist } from "../../kit/wait.js";

const VALUE_BYTES = 4_096;
const BATCH = 64;
/** Number of shards filled at the same time. */
const CONCURRENCY = 8;
const SNAPSHOT_MS = 60_000;
/** So low that a new replica gets the data by a snapshot, not from the log. */
const COMPACTION_OVERHEAD = 1;

export interface Filled {
  readonly shardId: number;
  /** API addresses of its replicas' hosts; the leader's comes first. */
  readonly addresses: readonly string[];
}

export async function fill(shards: readonly Filled[], views: HostInfoFetcher, bytes: number): Promise<void> {
  const next = shards.values();
  const worker = async (): Promise<void> => {
    for (const { shardId, addresses } of next) {
      const hosts = addresses.map((address) => views.client(address));
      const [leader] = hosts;
      if (leader === undefined) throw new Error(`shard ${shardId} runs nowhere`);
      await put(leader, shardId, Math.ceil(bytes / VALUE_BYTES));
      const snapshot = { compactionOverhead: COMPACTION_OVERHEAD };
      for (const host of hosts) {
        const save = (): Promise<unknown> => host.requestSnapshot(shardId, snapshot, { timeoutMs: SNAPSHOT_MS });
        await insist(() => save().catch(unlessThere));
      }
    }
  };
  await Promise.all(Array.from({ length: CONCURRENCY }, worker));
}

async function put(host: HostClient, shardId: number, count: number): Promise<void> {
  for (let first = 0; first < count; first += BATCH) {
    const commands = Array.from({ length: Math.min(BATCH, count - first) }, (_, i) => {
      const value = new Uint8Array(VALUE_BYTES).fill((first + i) % 251);
      return encodeKvCommand({ op: "put", key: encodeKvText(`data ${first + i}`), value });
    });
    await insist(() => host.proposeBatch(shardId, commands));
  }
}

/** Ignores the error of a replica that has just taken a snapshot on its own. */
function unlessThere(error: unknown): void {
  if (!isOpError(error) || error.code !== "DL_ERR_NO_SNAPSHOT") throw error;
}
