/**
 * Applies the commands that create, change and delete keyspaces (defined in keyspaces.ts).
 *
 * Invariants: a shard belongs to at most one slot range of one keyspace. A range is assigned its shard only once, by
 * the same command that creates the shard, so that two masters never create two shards for one range.
 */

import { roundedShareOfLimits } from "../../shared/codec/limit-shares.js";
import { KEYSPACE_SLOT_COUNT } from "../../shared/codec/slots.js";
import type { ShardId } from "../../shared/types/ids.js";
import { applyLimitChanges } from "../../shared/types/shard-limits.js";
import { type MasterCommandResult, okResult, refusedResult } from "./result.js";
import { whyShardSpecIsInvalid } from "./state/check.js";
import { recordSoleKeyspaceAsDefault } from "./state/default-keyspace.js";
import {
  divideSlotsEvenly,
  KEYSPACE_SHARDS_MAX,
  type KeyspaceCommand,
  type KeyspaceRecord,
  keyspaceGrowthOf,
  type SlotRange,
  slotRangesOfKeyspace,
} from "./state/keyspaces.js";
import { limitsOfKeyspaceShards, withLimits } from "./state/shard-limits.js";
import { pruneSplits } from "./state/split-outcome.js";
import { findSplitThatRetiredShard, retiredShardsOf } from "./state/splits.js";
import type { MasterState, MasterStateView } from "./state/state.js";
import { isFeatureEnabled } from "./state/supports.js";
import { moveOperationToHistory } from "./update-operations.js";
import { createShard, isSameShardSpec, tombstoneShard, updateSpec } from "./update-shards.js";

type Of<K extends KeyspaceCommand["kind"]> = Extract<KeyspaceCommand, { readonly kind: K }>;

export function applyKeyspaceCommand(state: MasterState, c: KeyspaceCommand): MasterCommandResult {
  switch (c.kind) {
    case "createKeyspace":
      return createKeyspace(state, c);
    case "createKeyspaceShard":
      return createKeyspaceShard(state, c);
    case "changeKeyspace":
      return changeKeyspace(state, c);
    case "limitKeyspace":
      return limitKeyspace(state, c);
    case "deleteKeyspace":
      return deleteKeyspace(state, c);
  }
}

function createKeyspace(state: MasterState, c: Of<"createKeyspace">): MasterCommandResult {
  const { spec, shardIds, atMs } = c;
  const { name } = spec;
  const known = state.keyspaces.get(name);
  if (known !== undefined) {
    return isAsWanted(state, known, c) ? okResult() : refusedResult("DL_ERR_KEYSPACE_EXISTS", name);
  }
  const problem = name === "" ? "the keyspace needs a name" : whyShardSpecIsInvalid(spec);
  if (problem !== undefined) return refusedResult("DL_ERR_INVALID_ARGUMENT", problem);
  if (shardIds.length < 1 || shardIds.length > KEYSPACE_SHARDS_MAX) {
    return refusedResult("DL_ERR_INVALID_ARGUMENT", `${shardIds.length} shards, expected 1 to ${KEYSPACE_SHARDS_MAX}`);
  }
  const refusal = givenShardsProblem(state, spec.app, shardIds);
  if (refusal !== undefined) return refusal;
  const ranges = rangesOf(state, shardIds);
  if (ranges === undefined) {
    const what =
      "the shards would get other slots than in their deleted keyspace: name all of its shards and no others, in the order of their slots";
    return refusedResult("DL_ERR_INVALID_ARGUMENT", what);
  }
  recordSoleKeyspaceAsDefault(state);
  const record: KeyspaceRecord = { name, spec, ranges, createdAtMs: atMs };
  const growth = {
    ...keyspaceGrowthOf(record),
    wasCreatedAuto: c.isAuto === true,
    wanted: c.isAuto ? "auto" : 0,
  } as const;
  // Setting `growth` keeps earlier versions of Drumline from restoring this record from a backup of shard 0: they
  // cannot read the field, so they refuse the backup. Otherwise they would assume slot ranges of equal size, which may
  // be wrong for this keyspace.
  const needsGrowth = c.isAuto || shardIds.some((shardId) => state.formerSlots.has(shardId));
  state.keyspaces.set(name, needsGrowth ? { ...record, growth } : record);
  for (const shardId of shardIds) state.formerSlots.delete(shardId);
  takeAncestors(state, name, shardIds);
  return okResult();
}

/**
 * True if the shard was the only one of its deleted keyspace. Restoring a single shard of objects makes such a keyspace,
 * so the shard's keys may lie in a narrower range. The API checks those keys.
 */
export function hadAllSlots(db: MasterState | MasterStateView, shardId: ShardId): boolean {
  const { firstSlot, lastSlot } = db.formerSlots.get(shardId) ?? {};
  return firstSlot === 0 && lastSlot === KEYSPACE_SLOT_COUNT - 1 && isFeatureEnabled(db, "commandsOf12");
}

/**
 * Returns the slot ranges for a new keyspace. They have equal sizes, unless a shard would then lose its former slots. In
 * that case all shards keep their former slots, and the result is undefined if those do not cover every slot exactly
 * once, in order.
 */
function rangesOf(state: MasterState, shardIds: readonly ShardId[]): SlotRange[] | undefined {
  const { formerSlots } = state;
  const equal = divideSlotsEvenly(shardIds);
  const fits = ({ shardId, firstSlot }: SlotRange, at: number): boolean => {
    const former = formerSlots.get(shardId);
    if (former === undefined || hadAllSlots(state, shardId)) return true;
    const endSlot = equal[at + 1]?.firstSlot ?? KEYSPACE_SLOT_COUNT;
    return isFeatureEnabled(state, "commandsOf12") && former.firstSlot === firstSlot && former.lastSlot + 1 === endSlot;
  };
  if (equal.every(fits)) return equal;
  const ranges: SlotRange[] = [];
  let firstSlot = 0;
  for (const shardId of shardIds) {
    const former = formerSlots.get(shardId);
    if (former?.firstSlot !== firstSlot) return undefined;
    ranges.push({ firstSlot, shardId });
    firstSlot = former.lastSlot + 1;
  }
  return firstSlot === KEYSPACE_SLOT_COUNT ? ranges : undefined;
}

/**
 * Assigns the ancestors of these shards to the same keyspace. The ancestors are the retired shards from which these
 * shards were split, directly or indirectly.
 */
function takeAncestors(state: MasterState, keyspace: string, shardIds: readonly ShardId[]): void {
  const family = new Set(shardIds);
  for (const split of [...state.splits.values()].sort((a, b) => b.splitId - a.splitId)) {
    if (!split.children.some(({ shardId }) => family.has(shardId))) continue;
    family.add(split.shardId);
    state.splits.set(split.shardId, { ...split, keyspace });
  }
}

/**
 * Checks a `createKeyspace` command for a keyspace that exists already. Returns true if the command should succeed
 * without changing anything: it repeats the original creation, or it asks for the number of shards that the keyspace is
 * set to grow to (`wanted`).
 */
function isAsWanted(
  state: MasterState,
  known: KeyspaceRecord,
  { spec, shardIds, isAuto }: Of<"createKeyspace">,
): boolean {
  const { createdShards, wasCreatedAuto, wanted } = keyspaceGrowthOf(known);
  const isOwn = (shardId: ShardId, i: number): boolean =>
    shardId === 0 ||
    (known.ranges.length === createdShards
      ? shardId === known.ranges[i]?.shardId
      : known.ranges.some((range) => range.shardId === shardId) ||
        findSplitThatRetiredShard(state, shardId)?.keyspace === known.name);
  const isCount = isAuto
    ? wasCreatedAuto || wanted === "auto"
    : shardIds.length === createdShards || shardIds.length === wanted;
  return isSameShardSpec(known.spec, spec) && isCount && shardIds.every(isOwn);
}

function givenShardsProblem(
  state: MasterState,
  app: string,
  shardIds: readonly ShardId[],
): MasterCommandResult | undefined {
  const given = shardIds.filter((shardId) => shardId !== 0);
  if (given.length === 0) return undefined;
  if (given.length !== new Set(given).size) return refusedResult("DL_ERR_INVALID_ARGUMENT", "a shard is given twice");
  for (const shardId of given) {
    const shard = state.shards.get(shardId);
    if (shard === undefined || shard.tombstone) return refusedResult("DL_ERR_SHARD_NOT_FOUND", `shard ${shardId}`);
    if (findSplitThatRetiredShard(state, shardId))
      return refusedResult("DL_ERR_INVALID_ARGUMENT", `shard ${shardId} is retired`);
    if (shard.spec.limits !== undefined) {
      const what = `shard ${shardId} has limits of its own: remove them first, and give the keyspace limits instead`;
      return refusedResult("DL_ERR_INVALID_ARGUMENT", what);
    }
    if (shard.spec.app !== app) {
      return refusedResult(
        "DL_ERR_INVALID_ARGUMENT",
        `shard ${shardId} has app ${shard.spec.app}, the keyspace ${app}`,
      );
    }
  }
  const wanted = new Set(given);
  for (const { name, ranges } of state.keyspaces.values()) {
    const taken = ranges.find(({ shardId }) => wanted.has(shardId));
    if (taken === undefined) continue;
    return refusedResult("DL_ERR_INVALID_ARGUMENT", `shard ${taken.shardId} belongs to keyspace ${name}`);
  }
  return undefined;
}

function createKeyspaceShard(state: MasterState, c: Of<"createKeyspaceShard">): MasterCommandResult {
  const keyspace = state.keyspaces.get(c.keyspace);
  if (keyspace === undefined) return refusedResult("DL_ERR_KEYSPACE_NOT_FOUND", c.keyspace);
  const at = keyspace.ranges.findIndex(({ firstSlot }) => firstSlot === c.firstSlot);
  const range = keyspace.ranges[at];
  if (range === undefined)
    return refusedResult("DL_ERR_REJECTED", `no range of ${c.keyspace} begins at slot ${c.firstSlot}`);
  if (range.shardId !== 0) return okResult(range.shardId);
  const ownName = `${c.keyspace}-${at + 1}`;
  // If the name is taken, the shard stays unnamed. The keyspace refers to its shards by id, so it needs no name.
  const spec = { ...withLimits(keyspace.spec, undefined), name: state.names.has(ownName) ? "" : ownName };
  const made = createShard(state, { kind: "createShard", clientKey: "", spec, places: c.places, atMs: c.atMs });
  if (made.code !== "ok") return made;
  const ranges = keyspace.ranges.with(at, { ...range, shardId: made.id });
  state.keyspaces.set(c.keyspace, { ...keyspace, ranges } satisfies KeyspaceRecord);
  return made;
}

function changeKeyspace(state: MasterState, c: Of<"changeKeyspace">): MasterCommandResult {
  const keyspace = state.keyspaces.get(c.keyspace);
  if (keyspace === undefined) return refusedResult("DL_ERR_KEYSPACE_NOT_FOUND", c.keyspace);
  const shards = shardIdsOf(state, keyspace).flatMap((shardId) => state.shards.get(shardId) ?? []);
  for (const { spec } of [keyspace, ...shards]) {
    const problem = whyShardSpecIsInvalid({ ...spec, ...c.members });
    if (problem !== undefined) return refusedResult("DL_ERR_INVALID_ARGUMENT", `${spec.name}: ${problem}`);
  }
  state.keyspaces.set(c.keyspace, { ...keyspace, spec: { ...keyspace.spec, ...c.members } });
  for (const { shardId, spec } of shards) updateSpec(state, shardId, { ...spec, ...c.members });
  return okResult();
}

function limitKeyspace(state: MasterState, c: Of<"limitKeyspace">): MasterCommandResult {
  const keyspace = state.keyspaces.get(c.keyspace);
  if (keyspace === undefined) return refusedResult("DL_ERR_KEYSPACE_NOT_FOUND", c.keyspace);
  const spec = withLimits(keyspace.spec, applyLimitChanges(keyspace.spec.limits, c.changes));
  state.keyspaces.set(c.keyspace, { ...keyspace, spec });
  return okResult();
}

function deleteKeyspace(state: MasterState, c: Of<"deleteKeyspace">): MasterCommandResult {
  const keyspace = state.keyspaces.get(c.keyspace);
  if (keyspace === undefined) return refusedResult("DL_ERR_KEYSPACE_NOT_FOUND", c.keyspace);
  state.keyspaces.delete(c.keyspace);
  // Each shard keeps its share as its own limits. Otherwise the deletion would open shards that were closed.
  for (const assigned of limitsOfKeyspaceShards(keyspace)) {
    const spec = state.shards.get(assigned.shardId)?.spec;
    if (spec !== undefined) updateSpec(state, assigned.shardId, withLimits(spec, roundedShareOfLimits(assigned)));
  }
  if (!c.deletesShards) return releaseShards(state, keyspace, c.atMs);
  for (const shardId of shardIdsOf(state, keyspace)) {
    tombstoneShard(state, { kind: "tombstoneShard", shardId, reason: c.reason, atMs: c.atMs });
  }
  pruneSplits(state);
  return okResult();
}

/** Returns the ids of all shards of the keyspace, including those that a split has retired. */
function shardIdsOf(state: MasterState, { name, ranges }: KeyspaceRecord): ShardId[] {
  return [...ranges.map(({ shardId }) => shardId), ...retiredShardsOf(state, name)];
}

/** Turns the shards of a deleted keyspace into ordinary shards, and remembers their slots. */
function releaseShards(state: MasterState, keyspace: KeyspaceRecord, atMs: number): MasterCommandResult {
  for (const split of [...state.splits.values()]) {
    if (split.keyspace !== keyspace.name) continue;
    state.splits.set(split.shardId, { ...split, keyspace: "" });
    const [shard, operation] = [state.shards.get(split.shardId), state.operations.get(split.splitId)];
    if (split.stage !== "preparing" || shard === undefined || operation === undefined) continue;
    moveOperationToHistory(state, operation, { state: "canceled", note: "the keyspace is deleted", atMs });
    state.putShard({ ...shard, operationId: 0 });
  }
  const equal = divideSlotsEvenly(keyspace.ranges.map(({ shardId }) => shardId));
  const areEqual = keyspace.ranges.every(({ firstSlot }, at) => firstSlot === equal[at]?.firstSlot);
  if (areEqual && !isFeatureEnabled(state, "commandsOf12")) return okResult();
  for (const [shardId, { firstSlot, lastSlot }] of slotRangesOfKeyspace(keyspace)) {
    if (shardId !== 0) state.formerSlots.set(shardId, { firstSlot, lastSlot });
  }
  return okResult();
}
