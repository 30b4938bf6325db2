/**
 * Applies the commands that end a recovery of the masters (recovery-commands.ts).
 *
 * Invariants: if any host reports a shard id, that id is never assigned to another shard. A name belongs to at most one
 * existing shard. The confirmed lineage never decreases.
 */

import type { MasterRecoveryCommand } from "./recovery-commands.js";
import { type MasterCommandResult, okResult, refusedResult } from "./result.js";
import { isReplicaId, whyShardSpecIsInvalid } from "./state/check.js";
import type { MasterState } from "./state/state.js";
import type { ShardRecord } from "./state/types.js";
import { highestReplicaId } from "./update-shards.js";

type AdoptShards = Extract<MasterRecoveryCommand, { readonly kind: "adoptShards" }>;

export function applyMasterRecoveryCommand(state: MasterState, c: MasterRecoveryCommand): MasterCommandResult {
  if (c.kind === "adoptShards") return adoptShards(state, c);
  if (c.lineage < state.confirmedLineage) {
    return refusedResult("DL_ERR_REJECTED", `lineage ${state.confirmedLineage} is confirmed, ${c.lineage} is older`);
  }
  state.confirmedLineage = c.lineage;
  return okResult(c.lineage);
}

/** Records the reported shards, skipping known and invalid ones. The result's `id` is the number of adopted shards. */
function adoptShards(
  state: MasterState,
  { entries, highestShardId, atMs: createdAtMs }: AdoptShards,
): MasterCommandResult {
  let adopted = 0;
  if (isReplicaId(highestShardId)) state.nextShardId = Math.max(state.nextShardId, highestShardId + 1);
  for (const { shardId, spec, membership } of entries) {
    const highest = highestReplicaId(membership);
    // Skip entries with huge ids. `nextShardId` is raised above every adopted id, so one wrong report could otherwise
    // use up all shard ids. Shard ids have the same limit as replica ids, so `isReplicaId` works for both.
    if (!isReplicaId(shardId) || !isReplicaId(highest) || whyShardSpecIsInvalid(spec) !== undefined) continue;
    if (state.shards.get(shardId) !== undefined) continue;
    state.nextShardId = Math.max(state.nextShardId, shardId + 1);
    state.nextReplicaId = Math.max(state.nextReplicaId, highest + 1);
    const shard: ShardRecord = {
      shardId,
      clientKey: "",
      // If the name is taken, adopt the shard without a name.
      spec: state.names.has(spec.name) ? { ...spec, name: "" } : spec,
      specRevision: state.revision,
      bootstrap: [],
      confirmed: membership,
      dataSets: new Map(),
      tombstone: false,
      failure: undefined,
      operationId: 0,
      createdAtMs,
      holdUntilMs: 0,
      holdReason: "",
    };
    state.putShard(shard);
    adopted += 1;
  }
  return okResult(adopted);
}
