/**
 * Removes deleted shards from shard 0, which would otherwise grow forever. A shard is removed only when every host that
 * may return with its data reports, lists its data and has had none of the shard for `forgetMs`, so that no old request
 * can still arrive. If it were removed too early, a returning host would keep data that nothing deletes.
 */

import { counted } from "../../shared/text/count.js";
import type { HostId, ShardId } from "../../shared/types/ids.js";
import { membersOfShard, type ShardRecord } from "../db/index.js";
import type { PlanContext } from "./context.js";
import { commit } from "./repair/host-requests.js";
import { findReplacementHosts } from "./replacement-hosts.js";
import type { PlannedAction } from "./types.js";

const AT_ONCE = 256;

export class TombstoneCollector {
  readonly #ctx: PlanContext;
  readonly #shardIds: ShardId[] = [];
  #hosts: AbsentHosts | undefined;

  constructor(ctx: PlanContext) {
    this.#ctx = ctx;
  }

  /** Must be called for every deleted shard that is checked. */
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
      commit(0, { kind: "forgetShards", shardIds }, `no data is left of ${counted(shardIds.length, "deleted shard")}`),
    ];
  }
}

interface AbsentHosts {
  /** These hosts were removed or replaced by another host, so their data never returns. */
  readonly gone: ReadonlySet<HostId>;
  /** These hosts have been silent for a long time. They only delay the shards that they are known to hold. */
  readonly lost: ReadonlySet<HostId>;
  /** Some other host has not listed its data. */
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
