/**
 * Applies the commands of keyspaces (keyspaces.ts).
 *
 * Invariants: a shard belongs to at most one range of one keyspace. A range gets a shard once, in the command that
 * creates the shard, so that two masters never create two shards for one range.
 */
import type { ShardId } from "../../shared/types/ids.js";
import { specProblem } from "./check.js";
import { rememberOnlyKeyspace } from "./default-keyspace.js";
import { equalRanges, type KeyspaceCommand, type KeyspaceRecord } from "./keyspaces.js";
import { type CommandResult, ok, refused } from "./result.js";
import type { MasterState } from "./state.js";
import type { ShardSpec } from "./types.js";
import { createShard, sameSpec, tombstoneShard, updateSpec } from "./update-shards.js";

const SHARDS_MAX = 1_024;

type Of<K extends KeyspaceCommand["kind"]> = Extract<KeyspaceCommand, { readonly kind: K }>;

export function applyKeyspaceCommand(state: MasterState, c: KeyspaceCommand): CommandResult {
  switch (c.kind) {
    case "createKeyspace":
      return createKeyspace(state, c);
    case "createKeyspaceShard":
      return createKeyspaceShard(state, c);
    case "changeKeyspace":
      return changeKeyspace(state, c);
    case "deleteKeyspace":
      return deleteKeyspace(state, c);
  }
}

function createKeyspace(state: MasterState, { spec, shardIds, atMs }: Of<"createKeyspace">): CommandResult {
  const { name } = spec;
  const known = state.keyspaces.get(name);
  if (known !== undefined) {
    return isAsWanted(known, spec, shardIds) ? ok() : refused("DL_ERR_KEYSPACE_EXISTS", name);
  }
  const problem = name === "" ? "the keyspace needs a name" : specProblem(spec);
  if (problem !== undefined) return refused("DL_ERR_INVALID_ARGUMENT", problem);
  if (shardIds.length < 1 || shardIds.length > SHARDS_MAX) {
    return refused("DL_ERR_INVALID_ARGUMENT", `${shardIds.length} shards, expected 1 to ${SHARDS_MAX}`);
  }
  const refusal = givenShardsProblem(state, spec.app, shardIds);
  if (refusal !== undefined) return refusal;
  rememberOnlyKeyspace(state);
  state.keyspaces.set(name, { name, spec, ranges: equalRanges(shardIds), createdAtMs: atMs });
  return ok();
}

/** True if the command only repeats the one that created the keyspace. */
function isAsWanted({ spec, ranges }: KeyspaceRecord, wanted: ShardSpec, shardIds: readonly ShardId[]): boolean {
  const isRange = (shardId: ShardId, i: number): boolean => shardId === 0 || shardId === ranges[i]?.shardId;
  return sameSpec(spec, wanted) && ranges.length === shardIds.length && shardIds.every(isRange);
}

function givenShardsProblem(state: MasterState, app: string, shardIds: readonly ShardId[]): CommandResult | undefined {
  const given = shardIds.filter((shardId) => shardId !== 0);
  if (given.length === 0) return undefined;
  if (given.length !== new Set(given).size) return refused("DL_ERR_INVALID_ARGUMENT", "a shard is given twice");
  for (const shardId of given) {
    const shard = state.shards.get(shardId);
    if (shard === undefined || shard.tombstone) return refused("DL_ERR_SHARD_NOT_FOUND", `shard ${shardId}`);
    if (shard.spec.app !== app) {
      return refused("DL_ERR_INVALID_ARGUMENT", `shard ${shardId} has app ${shard.spec.app}, the keyspace ${app}`);
    }
  }
  const wanted = new Set(given);
  for (const { name, ranges } of state.keyspaces.values()) {
    const taken = ranges.find(({ shardId }) => wanted.has(shardId));
    if (taken === undefined) continue;
    return refused("DL_ERR_INVALID_ARGUMENT", `shard ${taken.shardId} belongs to keyspace ${name}`);
  }
  return undefined;
}

function createKeyspaceShard(state: MasterState, c: Of<"createKeyspaceShard">): CommandResult {
  const keyspace = state.keyspaces.get(c.keyspace);
  if (keyspace === undefined) return refused("DL_ERR_KEYSPACE_NOT_FOUND", c.keyspace);
  const at = keyspace.ranges.findIndex(({ firstSlot }) => firstSlot === c.firstSlot);
  const range = keyspace.ranges[at];
  if (range === undefined) return refused("DL_ERR_REJECTED", `no range of ${c.keyspace} begins at slot ${c.firstSlot}`);
  if (range.shardId !== 0) return ok(range.shardId);
  const ownName = `${c.keyspace}-${at + 1}`;
  // If the name is taken, the shard gets none: the keyspace finds it by its id.
  const spec = { ...keyspace.spec, name: state.names.has(ownName) ? "" : ownName };
  const made = createShard(state, { kind: "createShard", clientKey: "", spec, places: c.places, atMs: c.atMs });
  if (made.code !== "ok") return made;
  const ranges = keyspace.ranges.with(at, { ...range, shardId: made.id });
  state.keyspaces.set(c.keyspace, { ...keyspace, ranges } satisfies KeyspaceRecord);
  return made;
}

function changeKeyspace(state: MasterState, c: Of<"changeKeyspace">): CommandResult {
  const keyspace = state.keyspaces.get(c.keyspace);
  if (keyspace === undefined) return refused("DL_ERR_KEYSPACE_NOT_FOUND", c.keyspace);
  const shards = keyspace.ranges.flatMap(({ shardId }) => state.shards.get(shardId) ?? []);
  for (const { spec } of [keyspace, ...shards]) {
    const problem = specProblem({ ...spec, ...c.members });
    if (problem !== undefined) return refused("DL_ERR_INVALID_ARGUMENT", `${spec.name}: ${problem}`);
  }
  state.keyspaces.set(c.keyspace, { ...keyspace, spec: { ...keyspace.spec, ...c.members } });
  for (const { shardId, spec } of shards) updateSpec(state, shardId, { ...spec, ...c.members });
  return ok();
}

function deleteKeyspace(state: MasterState, c: Of<"deleteKeyspace">): CommandResult {
  const keyspace = state.keyspaces.get(c.keyspace);
  if (keyspace === undefined) return refused("DL_ERR_KEYSPACE_NOT_FOUND", c.keyspace);
  state.keyspaces.delete(c.keyspace);
  if (!c.deletesShards) return ok();
  for (const { shardId } of keyspace.ranges) {
    tombstoneShard(state, { kind: "tombstoneShard", shardId, reason: c.reason, atMs: c.atMs });
  }
  return ok();
}
