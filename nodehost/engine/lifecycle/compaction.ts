/**
 * Compacts the log of a stopped replica on request, as far as its newest snapshot and the `compactionOverhead` in its
 * recorded configuration allow. `Snapshotter` compacts the logs of running replicas.
 */
import { OpError } from "../../../shared/errors.js";
import type { Index } from "../../../shared/types/ids.js";
import type { ReplicaConfig } from "../../../shared/types/replica-config.js";
import type { ReplicaKey } from "../../logdb/port.js";
import { releaseUnusedLogSpace } from "../disk/return-disk.js";
import { completeReplicaConfig } from "../ports/config.js";
import type { ReplicaDeps } from "../ports/ports.js";
import { appendDurably } from "./start.js";

/**
 * Compacts the log of a stopped replica, and resolves to the last removed index when the change is durable. Rejects
 * with DL_ERR_SHARD_NOT_FOUND, DL_ERR_LOGDB_CORRUPT or DL_ERR_REJECTED.
 */
export async function compactStoppedReplica(deps: ReplicaDeps, key: ReplicaKey): Promise<Index> {
  const { shardId, replicaId } = key;
  const found = deps.logDb.state(key);
  if (found === undefined) throw new OpError("DL_ERR_SHARD_NOT_FOUND", `shard ${shardId} replica ${replicaId}`);
  const { damage, bootstrap, snapshot, first } = found;
  if (damage !== undefined) throw new OpError("DL_ERR_LOGDB_CORRUPT", `shard ${shardId}: ${damage}`);
  const recorded: ReplicaConfig = { ...JSON.parse(bootstrap.config), shardId, replicaId };
  const index = (snapshot?.index ?? 0) - completeReplicaConfig(recorded).compactionOverhead;
  if (index < first) return releaseUnusedLogSpace(deps, { ...key, first });
  await appendDurably(deps, { ...key, compactTo: index });
  deps.events({ type: "logCompacted", shardId, replicaId, index });
  await deps.logDb.returnDisk();
  deps.events({ type: "logDbCompacted", shardId, replicaId, index });
  return index;
}
