/**
 * Removes deleted shards from shard 0, which would otherwise grow forever. A shard is removed only when every host that
 * is not removed reports, lists its data and has had none of the shard for `forgetMs`, so that no old request can still
 * arrive. If it were removed too early, a returning host would keep data that nothing deletes.
 */
import type { ShardId } from "../../shared/types/ids.js";
import type { ShardRecord } from "../db/index.js";
import type { PlanContext } from "./context.js";
import { commit } from "./repair/host-requests.js";
import type { PlannedAction } from "./types.js";

const AT_ONCE = 256;

export class TombstoneCollector {
  readonly #ctx: PlanContext;
  readonly #shardIds: ShardId[] = [];
  #allNotified: boolean | undefined;

  constructor(ctx: PlanContext) {
    this.#ctx = ctx;
  }

  /** Must be called for every deleted shard that is checked. */
  see({ shardId, tombstone }: ShardRecord): void {
    const ctx = this.#ctx;
    if (!tombstone || !ctx.mayPlan || isSomewhere(ctx, shardId)) return;
    this.#allNotified ??= allNotified(ctx);
    if (this.#allNotified && ctx.held(`forget.${shardId}`, ctx.view.config.forgetMs)) this.#shardIds.push(shardId);
  }

  actions(): PlannedAction[] {
    const shardIds = this.#shardIds.slice(0, AT_ONCE);
    if (shardIds.length === 0) return [];
    return [commit(0, { kind: "forgetShards", shardIds }, `no data is left of ${shardIds.length} deleted shards`)];
  }
}

function isSomewhere({ view }: PlanContext, shardId: ShardId): boolean {
  return view.image.replicasOf(shardId).some(({ hostId }) => view.db.hosts.get(hostId)?.removed !== true);
}

/** True if all hosts have listed their data. Removed hosts never return; any other host may return with its data. */
function allNotified(ctx: PlanContext): boolean {
  for (const { hostId, removed } of ctx.view.db.hosts.values()) {
    if (!removed && (!ctx.current.has(hostId) || ctx.view.image.dataOn(hostId, 0) === undefined)) return false;
  }
  return true;
}
