/** Applies the commands with which a restored shard or keyspace replaces a live one (see replacements.ts). */
import { pick } from "../../shared/pick.js";
import type { ShardId } from "../../shared/types/ids.js";
import { type MasterCommandResult, okResult, refusedResult } from "./result.js";
import { hasValidIdLength } from "./state/check.js";
import { type KeyspaceRecord, keyspaceGrowthOf, slotsByShard } from "./state/keyspaces.js";
import {
  canMoveName,
  copyShardIdOf,
  describeTenant,
  findTenant,
  lastReplacementOf,
  nameAfterReplacement,
  nameOfShards,
  type Replacement,
  type ReplacementCommand,
} from "./state/replacements.js";
import { isShardOfUnfinishedRestore } from "./state/restored-keyspaces.js";
import { listOpenSplits } from "./state/splits.js";
import type { MasterState } from "./state/state.js";
import type { ShardRecord } from "./state/types.js";

export function applyReplacementCommand(state: MasterState, c: ReplacementCommand): MasterCommandResult {
  if (c.kind === "beginReplacement") return begin(state, c.replacement);
  const { copyShardId, to } = c;
  const replacement = state.replacements.get(copyShardId);
  if (to === "sealing" || replacement?.stage !== (to === "done" ? "activating" : "sealing")) {
    return refusedResult("DL_ERR_FENCED", `the replacement by shard ${copyShardId} is ${replacement?.stage ?? "gone"}`);
  }
  if (to === "activating" && !canMoveName(state, replacement)) return changedMeanwhile(replacement);
  if (to === "activating") (replacement.isKeyspace ? moveKeyspaceName : moveShardName)(state, replacement);
  if (to === "abandoned") state.replacements.delete(copyShardId);
  else state.replacements.set(copyShardId, { ...replacement, stage: to });
  return okResult();
}

function begin(state: MasterState, replacement: Omit<Replacement, "stage">): MasterCommandResult {
  const { name, isKeyspace, source, oldShardIds, newShardIds } = replacement;
  const tenant = describeTenant(replacement);
  if (!hasValidIdLength(source)) return refusedResult("DL_ERR_INVALID_ARGUMENT", "the replacement needs a source");
  if (!canMoveName(state, replacement)) return changedMeanwhile(replacement);
  if ((lastReplacementOf(state, replacement)?.stage ?? "done") !== "done") {
    return refusedResult("DL_ERR_OPERATION_OPEN", `${tenant} is being replaced`);
  }
  const split = isKeyspace ? listOpenSplits(state).find(({ keyspace }) => keyspace === name) : undefined;
  if (split !== undefined) {
    return refusedResult("DL_ERR_OPERATION_OPEN", `operation ${split.splitId} splits shard ${split.shardId}`);
  }
  const app = findTenant(state, replacement)?.spec.app;
  const isRestored = (shard: ShardRecord | undefined): boolean =>
    isShardOfUnfinishedRestore(shard) && shard?.confirmed !== undefined && shard.spec.app === app;
  if (!newShardIds.every((shardId) => isRestored(state.shards.get(shardId)))) {
    return refusedResult("DL_ERR_REJECTED", `the copy for ${tenant} lacks data, is in use, or has another app`);
  }
  const slots = isKeyspace ? undefined : slotsByShard(state.keyspaces);
  if ([...oldShardIds, ...newShardIds].some((shardId) => slots?.has(shardId))) {
    return refusedResult("DL_ERR_REJECTED", `${tenant} or its copy belongs to a keyspace`);
  }
  state.replacements.set(copyShardIdOf(replacement), { ...replacement, stage: "sealing" });
  return okResult();
}

function changedMeanwhile(replacement: Omit<Replacement, "stage">): MasterCommandResult {
  const what = `${describeTenant(replacement)} or its restored copy was deleted, renamed or split`;
  return refusedResult("DL_ERR_CHANGED_MEANWHILE", what);
}

/** The new shard gets the old shard's whole spec with its limits, and the key with which the old shard was created. */
function moveShardName(state: MasterState, replacement: Replacement): void {
  const old = state.shards.get(replacement.oldShardIds[0] ?? 0);
  if (old === undefined) return;
  const name = nameAfterReplacement(state, replacement);
  changeShard(state, old.shardId, (shard) => ({ ...shard, spec: { ...shard.spec, name }, clientKey: "" }));
  changeShard(state, copyShardIdOf(replacement), (shard) => ({ ...shard, spec: old.spec, clientKey: old.clientKey }));
}

/**
 * The keyspace keeps its record, with its spec, limits and settings for growth, and only gets the copy's shards. The
 * old shards become a keyspace that clients use only if they name it.
 */
function moveKeyspaceName(state: MasterState, replacement: Replacement): void {
  const { name, oldShardIds, newShardIds } = replacement;
  const [live, copy] = [state.keyspaces.get(name), state.keyspaces.get(nameOfShards(state, true, newShardIds) ?? "")];
  if (live === undefined || copy === undefined) return;
  const oldName = nameAfterReplacement(state, replacement);
  const old: KeyspaceRecord = { ...live, name: oldName, spec: { ...live.spec, name: oldName }, isCopy: true };
  state.keyspaces.delete(copy.name);
  state.keyspaces.set(oldName, old);
  state.keyspaces.set(name, { ...live, ranges: copy.ranges, growth: keyspaceGrowthOf(live) });
  for (const split of [...state.splits.values()]) {
    if (split.keyspace === name) state.splits.set(split.shardId, { ...split, keyspace: oldName });
  }
  for (const [at, shardId] of oldShardIds.entries()) {
    changeShard(state, shardId, (shard) => ({ ...shard, spec: { ...shard.spec, name: `${oldName}-${at + 1}` } }));
  }
  const members = pick(live.spec, "voters", "nonVotings", "witnesses", "placement");
  for (const [at, shardId] of newShardIds.entries()) {
    const changes = { ...members, name: `${name}-${at + 1}` };
    changeShard(state, shardId, (shard) => ({ ...shard, spec: { ...shard.spec, ...changes }, clientKey: "" }));
  }
}

/** Stores a changed shard record. If another shard has the new name, the shard stays unnamed. */
function changeShard(state: MasterState, shardId: ShardId, change: (shard: ShardRecord) => ShardRecord): void {
  const before = state.shards.get(shardId);
  if (before === undefined) return;
  const { spec, ...shard } = change(before);
  const name = (state.names.get(spec.name) ?? shardId) === shardId ? spec.name : "";
  state.putShard({ ...shard, spec: { ...spec, name }, specRevision: state.revision });
}

/** Removes the records of the finished replacements whose old shards are all gone. */
export function pruneReplacements(state: MasterState): void {
  for (const one of [...state.replacements.values()]) {
    if (one.stage === "done" && !one.oldShardIds.some((shardId) => state.shards.has(shardId))) {
      state.replacements.delete(copyShardIdOf(one));
    }
  }
}
