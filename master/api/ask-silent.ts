/**
 * Probes silent hosts, that is, asks them on their API port which replicas they run. A recovery or restore of shards
 * gives up the replicas on silent hosts. But a host that sends no reports may still be running, so the hosts are probed
 * before every such admin request.
 */
import { OpError } from "../../shared/errors.js";
import type { ShardId } from "../../shared/types/ids.js";
import { findSilentHostsOfLeaderlessShard, type PlanView } from "../plan/index.js";
import type { AdminContext } from "./host-admin.js";

/**
 * Probes the silent hosts that have members of these shards. Shards that have a leader are skipped. Resolves to a new
 * view that includes the results. Rejects with DL_ERR_NOT_LEADER.
 */
export async function probeSilentMemberHosts(
  { master, view }: AdminContext,
  shardIds: readonly ShardId[],
): Promise<PlanView> {
  await master.silentHosts.askNow(
    view,
    shardIds.flatMap((shardId) => findSilentHostsOfLeaderlessShard(view, shardId)),
  );
  const current = master.loop.view();
  if (current !== undefined) return current;
  throw new OpError("DL_ERR_NOT_LEADER", "this master lost its leadership while it asked the silent hosts");
}
