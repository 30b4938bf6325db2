/** The log keeps disk space for reuse. The last step of a requested compaction returns it to the file system. */
import { OpError } from "../../../shared/errors.js";
import type { Index } from "../../../shared/types/ids.js";
import type { ReplicaKey } from "../../logdb/port.js";
import type { ReplicaDeps } from "../ports/ports.js";

/** The replica for which a log compaction was requested. */
export interface CompactionRequest extends ReplicaKey {
  /** Index of the first entry in the log. */
  readonly first: Index;
}

/**
 * Returns unused log space to the file system for a replica that has no entries to compact. Earlier compactions may
 * have left such space. Resolves to the last index that those compactions removed. Rejects with DL_ERR_REJECTED if
 * there was no unused space either.
 */
export async function releaseUnusedLogSpace({ logDb }: ReplicaDeps, request: CompactionRequest): Promise<Index> {
  const { shardId, replicaId, first } = request;
  const before = logDb.metrics().diskBytes;
  await logDb.returnDisk();
  if (logDb.metrics().diskBytes < before) return first - 1;
  const what = `shard ${shardId} replica ${replicaId}: no entries behind the newest snapshot can be removed`;
  throw new OpError("DL_ERR_REJECTED", what);
}
