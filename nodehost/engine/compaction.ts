/**
 * Compacts the log of a stopped replica on request, as far as its newest snapshot and the `compactionOverhead` in its
 * recorded configuration allow. `Snapshotter` compacts the logs of running replicas.
 */
import { OpError } from "../../shared/errors.js";
import type { Index } from "../../shared/types/ids.js";
import type { ReplicaConfig } from "../../shared/types/replica-config.js";
import type { ReplicaKey } from "../logdb/port.js";
import { completeReplicaConfig } from "./common/config.js";
import type { ReplicaDeps } from "./common/ports.js";
import { releaseUnusedLogSpace } from "./disk/return-disk.js";
import { appendDurably } from "./start.js";

/**
 * Compacts the log of a stopped replica, and resolves to the last removed index when the change is durable. Rejects
 * with DL_ERR_SHARD_NOT_FOUND, DL_ERR_LOGDB_CORRUPT or DL_ERR_REJECTED.
 */
export async function compactStoppedReplica(ports: ReplicaDeps, key: ReplicaKey): Promise<Index> {
  const { shardId, replicaId } = key;
  const found = ports.logDb.state(key);
  if (found === undefined) throw new OpError("DL_ERR_SHARD_NOT_FOUND", `shard ${shardId} replica ${replicaId}`);
  const { damage, bootstrap, snapshot, first } = found;
  if (damage !== undefined) throw new OpError("DL_ERR_LOGDB_CORRUPT", `shard ${shardId}: ${damage}`);
  const recorded: ReplicaConfig = { ...JSON.parse(bootstrap.config), shardId, replicaId };
  const index = (snapshot?.index ?? 0) - completeReplicaConfig(recorded).compactionOverhead;
  if (index < first) return releaseUnusedLogSpace(ports, { ...key, first });
  await appendDurably(ports, { ...key, compactTo: index });
  ports.events({ type: "logCompacted", shardId, replicaId, index });
  await ports.logDb.returnDisk();
  ports.events({ type: "logDbCompacted", shardId, replicaId, index });
  return index;
}
