/**
 * Applies commands to shard records: create, change the spec, delete, confirm the membership.
 *
 * Invariants: the initial members are written once, by the command that creates the shard, so that two masters can
 * never start a shard with different members. The confirmed membership is never replaced by an older one (M6 in
 * test/sim/system/invariants). Memberships are ordered by lineage and then by config change index. Replica ids come
 * from one counter, which is always above every id ever reported, so no id is used twice (M3).
 */
import { ByteWriter } from "../../shared/codec/bytes.js";
import type { ReplicaId, ShardId } from "../../shared/types/ids.js";
import type { Membership } from "../../shared/types/membership.js";
import { MASTER_COMMAND_VERSION, type MasterCommand, type MembershipToConfirm } from "./commands.js";
import { type MasterCommandResult, okResult, refusedResult } from "./result.js";
import { hasValidIdLength, isReplicaId, whyShardSpecIsInvalid } from "./state/check.js";
import { updateSplitOfDeletedShard } from "./state/split-outcome.js";
import type { MasterState } from "./state/state.js";
import { type ReplicaLocation, type ShardRecord, ShardSpec } from "./state/types.js";
import { moveOperationToHistory, newOperation } from "./update-operations.js";

type CreateShard = Extract<MasterCommand, { readonly kind: "createShard" }>;
type TombstoneShard = Extract<MasterCommand, { readonly kind: "tombstoneShard" }>;

export function createShard(state: MasterState, c: CreateShard): MasterCommandResult {
  const existing = existingShard(state, c);
  if (existing !== undefined) return existing;
  const problem = whyShardSpecIsInvalid(c.spec);
  if (problem !== undefined) return refusedResult("DL_ERR_INVALID_ARGUMENT", problem);
  if (c.clientKey !== "" && !hasValidIdLength(c.clientKey))
    return refusedResult("DL_ERR_INVALID_ARGUMENT", "client key is too long");
  const refusal = placesProblem(state, c);
  if (refusal !== undefined) return refusal;

  const shardId = state.nextShardId;
  const first = state.nextReplicaId;
  const operationId = state.nextOperationId;
  state.nextShardId += 1;
  state.nextReplicaId += c.places.length;
  state.nextOperationId += 1;
  const bootstrap: ReplicaLocation[] = c.places.map((p, i) => ({ ...p, replicaId: first + i }));
  const steps = [{ kind: "create", targets: bootstrap, expectedLineage: 0, expectedCci: 0 }] as const;
  const operation = newOperation({ operationId, kind: "create", shardId, reason: "new shard", steps }, c.atMs);
  const shard: ShardRecord = {
    shardId,
    clientKey: c.clientKey,
    spec: c.spec,
    specRevision: state.revision,
    bootstrap,
    confirmed: undefined,
    dataSets: new Map(bootstrap.map((p) => [p.replicaId, p.dataSetId])),
    tombstone: false,
    failure: undefined,
    operationId,
    createdAtMs: c.atMs,
    holdUntilMs: 0,
    holdReason: "",
  };
  state.putShard(shard, operation);
  return okResult(shardId);
}

/**
 * Checks whether the command's client key (an idempotency key) or shard name is already in use. If so, returns the
 * result that the command must give. Returns undefined if neither is in use.
 */
function existingShard(state: MasterState, c: CreateShard): MasterCommandResult | undefined {
  const byKey = c.clientKey === "" ? undefined : state.shards.get(state.clientKeys.get(c.clientKey) ?? 0);
  if (byKey !== undefined) {
    if (byKey.tombstone) {
      return refusedResult("DL_ERR_SHARD_EXISTS", `key ${c.clientKey} made shard ${byKey.shardId}, which is deleted`);
    }
    if (isSameShardSpec(byKey.spec, c.spec)) return okResult(byKey.shardId);
    return refusedResult(
      "DL_ERR_SHARD_EXISTS",
      `key ${c.clientKey} made shard ${byKey.shardId} with another spec`,
      byKey.shardId,
    );
  }
  const spent = c.clientKey === "" ? undefined : state.clientKeys.get(c.clientKey);
  if (spent !== undefined) {
    return refusedResult("DL_ERR_SHARD_EXISTS", `key ${c.clientKey} made shard ${spent}, which is deleted`);
  }
  const byName = c.spec.name === "" ? undefined : state.names.get(c.spec.name);
  if (byName === undefined) return undefined;
  return refusedResult("DL_ERR_SHARD_EXISTS", `shard ${byName} has the name ${c.spec.name}`, byName);
}

function placesProblem(state: MasterState, c: CreateShard): MasterCommandResult | undefined {
  if (c.places.length !== c.spec.voters) {
    return refusedResult("DL_ERR_INVALID_ARGUMENT", `${c.places.length} places for ${c.spec.voters} voters`);
  }
  if (new Set(c.places.map((p) => p.hostId)).size !== c.places.length) {
    return refusedResult("DL_ERR_INVALID_ARGUMENT", "two initial members on one host");
  }
  for (const place of c.places) {
    const host = state.hosts.get(place.hostId);
    if (host === undefined) return refusedResult("DL_ERR_HOST_NOT_FOUND", place.hostId);
    if (host.removed) return refusedResult("DL_ERR_HOST_REMOVED", place.hostId);
    if (!host.admitted) return refusedResult("DL_ERR_NOT_PLACEABLE", `${place.hostId} is not admitted`);
    if (!host.apps.includes(c.spec.app)) return refusedResult("DL_ERR_APP_UNKNOWN", `${c.spec.app} on ${place.hostId}`);
    if (host.dataSetId !== place.dataSetId)
      return refusedResult("DL_ERR_FENCED", `${place.hostId} has another data set`);
  }
  return undefined;
}

export function isSameShardSpec(a: ShardSpec, b: ShardSpec): boolean {
  const bytesOf = (spec: ShardSpec): Uint8Array => {
    const w = new ByteWriter(128);
    ShardSpec.write(w, spec, MASTER_COMMAND_VERSION);
    return w.finish();
  };
  const left = bytesOf(a);
  const right = bytesOf(b);
  return left.length === right.length && left.every((byte, i) => byte === right[i]);
}

export function updateSpec(state: MasterState, shardId: ShardId, spec: ShardSpec): MasterCommandResult {
  const shard = state.shards.get(shardId);
  if (shard === undefined || shard.tombstone) return refusedResult("DL_ERR_SHARD_NOT_FOUND", `shard ${shardId}`);
  const problem = whyShardSpecIsInvalid(spec);
  if (problem !== undefined) return refusedResult("DL_ERR_INVALID_ARGUMENT", problem);
  if (spec.app !== shard.spec.app) return refusedResult("DL_ERR_INVALID_ARGUMENT", "the app of a shard never changes");
  const holder = spec.name === "" ? undefined : state.names.get(spec.name);
  if (holder !== undefined && holder !== shardId) {
    return refusedResult("DL_ERR_SHARD_EXISTS", `shard ${holder} has the name ${spec.name}`, holder);
  }
  state.putShard({ ...shard, spec, specRevision: state.revision });
  return okResult(shardId);
}

/** Marks a shard as deleted, and cancels its open operation. The record stays until `forgetShards` removes it. */
export function tombstoneShard(state: MasterState, c: TombstoneShard): MasterCommandResult {
  const shard = state.shards.get(c.shardId);
  if (shard === undefined) return refusedResult("DL_ERR_SHARD_NOT_FOUND", `shard ${c.shardId}`);
  if (shard.tombstone) return okResult(c.shardId);
  const operation = state.operations.get(shard.operationId);
  if (operation !== undefined) {
    moveOperationToHistory(state, operation, { state: "canceled", note: "the shard is deleted", atMs: c.atMs });
  }
  updateSplitOfDeletedShard(state, c.shardId);
  state.formerSlots.delete(c.shardId);
  state.putShard({ ...shard, tombstone: true, operationId: 0, failure: undefined });
  return okResult(c.shardId);
}

/**
 * Records the given memberships as confirmed, skipping outdated, unknown and invalid entries. The result's `id` is the
 * number of shards that were updated.
 */
export function confirmMembership(state: MasterState, entries: readonly MembershipToConfirm[]): MasterCommandResult {
  let advanced = 0;
  for (const { shardId, membership } of entries) {
    const shard = state.shards.get(shardId);
    if (shard === undefined || membership.voters.size === 0) continue;
    if (shard.confirmed !== undefined && compareMembershipVersions(membership, shard.confirmed) <= 0) continue;
    const highest = highestReplicaId(membership);
    if (!isReplicaId(highest)) continue;
    state.nextReplicaId = Math.max(state.nextReplicaId, highest + 1);
    const dataSets = new Map([...shard.dataSets].filter(([id]) => !membership.removed.has(id)));
    state.putShard({ ...shard, confirmed: membership, dataSets });
    advanced += 1;
  }
  return okResult(advanced);
}

/** Orders two memberships of one shard by lineage, then by config change index. */
export function compareMembershipVersions(
  a: Pick<Membership, "lineage" | "configChangeIndex">,
  b: Pick<Membership, "lineage" | "configChangeIndex">,
): number {
  return a.lineage - b.lineage || a.configChangeIndex - b.configChangeIndex;
}

/** Returns the highest replica id in the membership, including the ids of removed members. */
export function highestReplicaId(m: Membership): ReplicaId {
  let highest = 0;
  for (const group of [m.voters.keys(), m.nonVotings.keys(), m.witnesses.keys(), m.removed]) {
    for (const id of group) highest = Math.max(highest, id);
  }
  return highest;
}
