/** `drumline shard export`: asks a host of the shard to write a snapshot to a directory on its machine. */
import { HostClient } from "../../../shared/client/index.js";
import { OpError } from "../../../shared/errors.js";
import type { Call } from "../common/call.js";
import { routeOf } from "../common/route.js";

export interface ExportFlags {
  readonly to: string;
  readonly api?: string;
}

export async function exportShard(
  { output, admin, access, timeoutMs }: Call,
  shard: string,
  flags: ExportFlags,
): Promise<void> {
  const shardId = flags.api === undefined ? await admin.shardId(shard) : Number(shard);
  if (!Number.isSafeInteger(shardId) || shardId < 0) {
    throw new OpError("DL_ERR_INVALID_ARGUMENT", `shard is ${shard}, expected its id: only masters know names`);
  }
  const api = flags.api ?? (await routeOf(admin)(shardId))[0];
  if (api === undefined) throw new OpError("DL_ERR_SHARD_NOT_FOUND", `no host with an API runs shard ${shardId}`);
  const client = new HostClient(api, access);
  try {
    const index = await client.requestSnapshot(shardId, { exportPath: flags.to }, { timeoutMs });
    if (output.json) output.object({ shardId, index, host: api, directory: flags.to });
    else output.line(`shard ${shardId} up to index ${index} is in ${flags.to} on the host at ${api}`);
  } finally {
    client.close();
  }
}
