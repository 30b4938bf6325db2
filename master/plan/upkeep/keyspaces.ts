/**
 * Creates the shards that keyspaces lack. Keys are hashed to slots, and each shard of a keyspace owns one range of
 * slots. The command that creates a shard names that range, so repeating the command creates no duplicate. A keyspace
 * therefore becomes complete even if its creation is interrupted.
 */
import type { SteppedComputation } from "../../../shared/scheduling/sliced.js";
import type { PlanContext } from "../pass/plan-context.js";
import type { PlannedAction } from "../pass/types.js";
import type { WaitReason } from "../pass/waits.js";
import { chooseInitialVoterHosts } from "../placement/placement.js";
import { buildMasterCommandAction } from "../repair/host-requests.js";

/** The maximum number of shards that one planning pass creates. The next pass follows immediately. */
const AT_ONCE = 64;

interface Missing {
  readonly actions: readonly PlannedAction[];
  readonly waits: readonly WaitReason[];
}

/** Plans the creation of the shards that keyspaces still lack: one for each range of slots that has no shard yet. */
export function* planMissingKeyspaceShards(ctx: PlanContext): SteppedComputation<Missing> {
  const actions: PlannedAction[] = [];
  const waits: WaitReason[] = [];
  if (!ctx.mayPlan) return { actions, waits };
  for (const { name, spec, ranges } of ctx.view.db.keyspaces.values()) {
    for (const { firstSlot, shardId } of ranges) {
      if (shardId !== 0) continue;
      if (actions.length === AT_ONCE) return { actions, waits };
      const placement = chooseInitialVoterHosts(ctx, spec);
      if ("reason" in placement) {
        waits.push({ kind: "missingShards", text: `keyspace ${name} lacks shards: ${placement.reason}` });
        break;
      }
      const { places } = placement;
      const atMs = ctx.view.wallClockMs;
      const command = { kind: "createKeyspaceShard", keyspace: name, firstSlot, places, atMs } as const;
      actions.push(
        buildMasterCommandAction(0, command, `keyspace ${name} has no shard for the slots from ${firstSlot} on`),
      );
      yield;
    }
  }
  return { actions, waits };
}
