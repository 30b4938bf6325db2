/**
 * Removes the records of deleted shards from shard 0, which would otherwise grow forever. Before a record is removed,
 * every host that could still have the shard's data must meet three conditions: the host is reporting, it has listed
 * its stored replicas, and it has had no replica of this shard for `forgetMs`. That delay ensures that no old request
 * can still arrive. If the record were removed too early, a returning host would keep data that nothing ever deletes.
 */

import { pluralize } from "../../../shared/text/count.js";
import type { HostId, ShardId } from "../../../shared/types/ids.js";
import { membersOfShard, type ShardRecord } from "../../db/index.js";
import { findReplacementHosts } from "../facts/replacement-hosts.js";
import type { PlanContext } from "../pass/plan-context.js";
import type { PlannedAction } from "../pass/types.js";
import { buildMasterCommandAction } from "../repair/host-requests.js";

const AT_ONCE = 256;

/** Collects the deleted shards whose records (tombstones) can be removed from shard 0 in this pass. */
export class TombstoneCollector {
  readonly #ctx: PlanContext;
  readonly #shardIds: ShardId[] = [];
  #hosts: AbsentHosts | undefined;

  constructor(ctx: PlanContext) {
    this.#ctx = ctx;
  }

  /** Collects the shard if its record can be removed. Must be called for every deleted shard that the pass checks. */
  see(shard: ShardRecord): void {
    const ctx = this.#ctx;
    const { shardId, tombstone } = shard;
    if (!tombstone || !ctx.mayPlan) return;
    this.#hosts ??= absentHosts(ctx);
    const { gone, lost, isAnyAwaited } = this.#hosts;
    if (isAnyAwaited || ctx.view.reports.replicasOf(shardId).some(({ hostId }) => !gone.has(hostId))) return;
    if ([...membersOfShard(shard)].some(([, hostId]) => lost.has(hostId))) return;
    if (ctx.memory.shard(shardId).hasLasted("withoutData", ctx.view.config.forgetMs)) this.#shardIds.push(shardId);
  }

  actions(): PlannedAction[] {
    const shardIds = this.#shardIds.slice(0, AT_ONCE);
    if (shardIds.length === 0) return [];
    return [
      buildMasterCommandAction(
        0,
        { kind: "forgetShards", shardIds },
        `no data is left of ${pluralize(shardIds.length, "deleted shard")}`,
      ),
    ];
  }
}

interface AbsentHosts {
  /** These hosts were removed or replaced by another host, so their data never returns. */
  readonly gone: ReadonlySet<HostId>;
  /**
   * These hosts have been silent for a long time. Such a host delays the removal of a shard's record only if it is
   * known to have that shard.
   */
  readonly lost: ReadonlySet<HostId>;
  /** True if some host outside `gone` and `lost` has yet to list its stored replicas. No record is removed then. */
  readonly isAnyAwaited: boolean;
}

function absentHosts({ view, current }: PlanContext): AbsentHosts {
  const gone = new Set(findReplacementHosts(view).keys());
  const lost = new Set<HostId>();
  let isAnyAwaited = false;
  for (const { hostId, removed } of view.db.hosts.values()) {
    if (removed) gone.add(hostId);
    if (gone.has(hostId) || (current.has(hostId) && view.reports.dataOn(hostId, 0) !== undefined)) continue;
    if (view.detector.hosts.get(hostId)?.longSilent === true) lost.add(hostId);
    else isAnyAwaited = true;
  }
  return { gone, lost, isAnyAwaited };
}
