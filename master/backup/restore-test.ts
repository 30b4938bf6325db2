/**
 * Tests an export by restoring it into a temporary directory, in the same way as `drumline master recover` and
 * `drumline data import`. The restore reads and checks every block. For shard 0, the test also starts a master on the
 * restored data, to decode the state.
 */
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import * as path from "node:path";
import { exportedIds, importSnapshot, NodeHost } from "../../nodehost/index.js";
import type { Env } from "../../shared/env/env.js";
import { OpError } from "../../shared/errors.js";
import { MASTER_SHARD_ID, type ShardId } from "../../shared/types/ids.js";
import { MasterDb } from "../db/index.js";

const READY_MS = 60_000;

/**
 * Tests an export by restoring it into a temporary directory. Resolves to the log index of the export. Rejects with the
 * reason if the export cannot be restored.
 */
export async function verifyExportByRestoring(env: Env, from: string, shardId: ShardId): Promise<number> {
  // Fall back to the backup's directory, because a container may have no writable temporary directory. The backup's
  // directory is not the first choice, because it may be on a network file system that has no locks.
  const scratch = await scratchIn(tmpdir()).catch(() => scratchIn(path.dirname(from)));
  try {
    const dataDir = path.join(scratch, "data");
    const replicaId = Math.max(0, ...(await exportedIds(from))) + 1;
    const hostId = uuidOf(env);
    const { index } = await importSnapshot({ from, dataDir, replicaId, members: new Map([[replicaId, hostId]]) });
    if (shardId === MASTER_SHARD_ID) await startMaster(dataDir, replicaId, index);
    return index;
  } finally {
    await rm(scratch, { recursive: true, force: true });
  }
}

function scratchIn(directory: string): Promise<string> {
  return mkdtemp(path.join(directory, "drumline-restore-"));
}

/** Starts the restored replica of shard 0 on a local port. It is the only member, so it elects itself. */
async function startMaster(dataDir: string, replicaId: number, index: number): Promise<void> {
  const db = new MasterDb();
  const host = await NodeHost.open({ raftAddress: "127.0.0.1:0", dataDir });
  try {
    await host.startConcurrentReplica(new Map(), false, () => db, { shardId: MASTER_SHARD_ID, replicaId });
    await host.waitReady(MASTER_SHARD_ID, { timeoutMs: READY_MS });
    const { applied } = host.getShardInfo(MASTER_SHARD_ID);
    if (db.view().deploymentId === 0 || applied < index) {
      throw new OpError("DL_ERR_LOGDB_CORRUPT", `restored up to index ${applied}, expected ${index} and a deployment`);
    }
  } finally {
    await host.close();
  }
}

function uuidOf(env: Env): string {
  const hex = env.random.hex(16);
  const parts = [
    hex.slice(0, 8),
    hex.slice(8, 12),
    `4${hex.slice(13, 16)}`,
    `8${hex.slice(17, 20)}`,
    hex.slice(20, 32),
  ];
  return parts.join("-");
}
