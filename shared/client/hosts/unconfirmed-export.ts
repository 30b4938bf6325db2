/** An export begins with a linearizable read, which proves that the replica has all acknowledged writes. */
import { errorText, isOpError, OpError } from "../../errors.js";
import type { ShardId } from "../../types/ids.js";

/** Timeout of the linearizable read before a backup exports a replica. It lets a lagging replica catch up. */
export const EXPORT_READ_MS = 10_000;
const NO_QUORUM: readonly string[] = ["DL_ERR_SHARD_NOT_READY", "DL_ERR_NOT_LEADER", "DL_ERR_TIMEOUT"];

/** Explains why the linearizable read before an export has failed. Errors with other causes are returned unchanged. */
export function unconfirmedExportError(shardId: ShardId, error: unknown): unknown {
  if (!isOpError(error) || !NO_QUORUM.includes(error.code)) return error;
  const what = `shard ${shardId} is not exported, because no quorum confirms that the replica has all acknowledged writes`;
  const advice = "repeat when the shard has a leader, or rescue what the replica has with the option stale (--stale)";
  return new OpError("DL_ERR_SHARD_NOT_READY", `${what} (${errorText(error)}); ${advice}`, { outcome: "rejected" });
}
