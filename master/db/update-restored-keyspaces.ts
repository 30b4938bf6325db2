/** Applies the commands that restore a backup into a new keyspace or shard (see restored-keyspaces.ts). */

import { type MasterCommandResult, okResult, refusedResult } from "./result.js";
import { hasValidIdLength, whyShardSpecIsInvalid } from "./state/check.js";
import { recordSoleKeyspaceAsDefault } from "./state/default-keyspace.js";
import { areValidRangeStarts, divideSlotsEvenly, KEYSPACE_SHARDS_MAX, keyspaceGrowthOf } from "./state/keyspaces.js";
import {
  buildRestoreMarkerKey,
  isShardOfUnfinishedRestore,
  keyspaceRestoreStateOf,
  type RestoredKeyspaceCommand,
} from "./state/restored-keyspaces.js";
import { withLimits } from "./state/shard-limits.js";
import type { MasterState } from "./state/state.js";

type Of<K extends RestoredKeyspaceCommand["kind"]> = Extract<RestoredKeyspaceCommand, { readonly kind: K }>;

export function applyRestoredKeyspaceCommand(state: MasterState, c: RestoredKeyspaceCommand): MasterCommandResult {
  if (c.kind === "createCopy") return createCopy(state, c);
  return c.kind === "finishCopy" ? finishCopy(state, c) : promoteCopy(state, c);
}

/** Creates the shards into which a backup is restored. The result's `id` is the id of the first shard. */
function createCopy(state: MasterState, c: Of<"createCopy">): MasterCommandResult {
  const { spec, places, isKeyspace, source, atMs } = c;
  const refusal = createProblem(state, c);
  if (refusal !== undefined) return refusal;
  const shardSpec = isKeyspace ? withLimits(spec, undefined) : spec;
  const shardIds = places.map((place, at) => {
    const shardId = state.nextShardId++;
    const replicaId = state.nextReplicaId++;
    state.putShard({
      shardId,
      clientKey: buildRestoreMarkerKey(source, shardId),
      spec: { ...shardSpec, name: freeName(state, places.length === 1 ? spec.name : `${spec.name}-${at + 1}`) },
      specRevision: state.revision,
      bootstrap: [{ ...place, replicaId }],
      confirmed: undefined,
      dataSets: new Map([[replicaId, place.dataSetId]]),
      tombstone: false,
      failure: undefined,
      operationId: 0,
      createdAtMs: atMs,
      holdUntilMs: 0,
      holdReason: "",
    });
    return shardId;
  });
  const { name } = spec;
  const ranges = divideSlotsEvenly(shardIds).map((range, at) => ({
    ...range,
    firstSlot: c.firstSlots?.[at] ?? range.firstSlot,
  }));
  const record = { name, spec, ranges, createdAtMs: atMs, isCopy: true } as const;
  // Setting `growth` keeps earlier versions of Drumline from restoring this record from a backup of shard 0: they
  // cannot read the field, so they refuse the backup. Otherwise they would assume slot ranges of equal size, which may
  // be wrong for this keyspace.
  if (isKeyspace)
    state.keyspaces.set(name, c.firstSlots === undefined ? record : { ...record, growth: keyspaceGrowthOf(record) });
  return okResult(shardIds[0]);
}

function createProblem(state: MasterState, c: Of<"createCopy">): MasterCommandResult | undefined {
  const { spec, places, isKeyspace, source } = c;
  const { name } = spec;
  if (isKeyspace && state.keyspaces.has(name)) return refusedResult("DL_ERR_KEYSPACE_EXISTS", name);
  if (!isKeyspace && state.names.has(name)) return refusedResult("DL_ERR_SHARD_EXISTS", `a shard has the name ${name}`);
  const problem =
    name === "" || !hasValidIdLength(source) ? "the copy needs a name and a source" : whyShardSpecIsInvalid(spec);
  if (problem !== undefined) return refusedResult("DL_ERR_INVALID_ARGUMENT", problem);
  const most = isKeyspace ? KEYSPACE_SHARDS_MAX : 1;
  if (places.length < 1 || places.length > most) {
    return refusedResult("DL_ERR_INVALID_ARGUMENT", `${places.length} shards, expected 1 to ${most}`);
  }
  if (c.firstSlots !== undefined && (c.firstSlots.length !== places.length || !areValidRangeStarts(c.firstSlots))) {
    return refusedResult("DL_ERR_INVALID_ARGUMENT", "each shard needs a first slot, and they must rise from 0");
  }
  const unfit = places.find(({ hostId, dataSetId }) => {
    const host = state.hosts.get(hostId);
    return host?.dataSetId !== dataSetId || !host.admitted || !host.apps.includes(spec.app);
  });
  return unfit && refusedResult("DL_ERR_NOT_PLACEABLE", `${unfit.hostId} cannot take a replica of app ${spec.app}`);
}

/** Returns `name`, or "" if another shard has it. A keyspace refers to its shards by id, so they need no name. */
function freeName(state: MasterState, name: string): string {
  return state.names.has(name) ? "" : name;
}

/** Marks a restore as complete. The result's `id` is the number of shards that were still being restored. */
function finishCopy(state: MasterState, { shardId }: Of<"finishCopy">): MasterCommandResult {
  const keyspace = [...state.keyspaces.values()].find(({ ranges }) => ranges[0]?.shardId === shardId);
  const shards = (keyspace?.ranges ?? [{ shardId }]).flatMap((range) => state.shards.get(range.shardId) ?? []);
  if (shards.length === 0 || shards.some(({ tombstone, confirmed }) => tombstone || confirmed === undefined)) {
    return refusedResult("DL_ERR_REJECTED", `the copy with shard ${shardId} is deleted, or lacks data`);
  }
  const restoring = shards.filter(isShardOfUnfinishedRestore);
  for (const shard of restoring) state.putShard({ ...shard, clientKey: "" });
  // The keyspace is now visible to clients, so the registry (master/loop/registry-source.ts) must publish it. The
  // registry detects changed records by object identity, so store a new object with the same content.
  if (keyspace !== undefined) state.keyspaces.set(keyspace.name, { ...keyspace });
  return okResult(restoring.length);
}

function promoteCopy(state: MasterState, { keyspace: old, name }: Of<"promoteCopy">): MasterCommandResult {
  const record = state.keyspaces.get(old);
  if (record === undefined) return refusedResult("DL_ERR_KEYSPACE_NOT_FOUND", old);
  if (keyspaceRestoreStateOf(record, state.shards) !== "restored")
    return refusedResult("DL_ERR_REJECTED", `${old} is no complete copy`);
  if (!hasValidIdLength(name)) return refusedResult("DL_ERR_INVALID_ARGUMENT", "the keyspace needs a name");
  if (name !== old && state.keyspaces.has(name)) return refusedResult("DL_ERR_KEYSPACE_EXISTS", name);
  const { isCopy: _, ...ordinary } = record;
  // A restored keyspace that takes over the default keyspace's name (`lastOnlyKeyspace`) must become the default. For
  // example, the default `a` is deleted, which leaves only `b`, and then a restored keyspace is promoted as `a`.
  // `recordSoleKeyspaceAsDefault` would make `b` the default, so it is skipped in that case.
  if (name !== state.lastOnlyKeyspace) recordSoleKeyspaceAsDefault(state);
  state.keyspaces.delete(old);
  state.keyspaces.set(name, { ...ordinary, name, spec: { ...record.spec, name } });
  for (const [at, { shardId }] of name === old ? [] : record.ranges.entries()) {
    const shard = state.shards.get(shardId);
    if (shard === undefined || ![old, `${old}-${at + 1}`].includes(shard.spec.name)) continue;
    const spec = { ...shard.spec, name: freeName(state, `${name}-${at + 1}`) };
    state.putShard({ ...shard, spec, specRevision: state.revision });
  }
  return okResult();
}
