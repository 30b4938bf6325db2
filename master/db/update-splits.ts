/**
 * Applies the commands that split a parent shard into two children (see splits.ts). A split is the parent's open
 * operation, so the parent's members cannot change meanwhile. If that operation ends for any reason before
 * `publishSplit` has given the slots to the children, `moveOperationToHistory` in update-operations.ts aborts the
 * split.
 */
import type { HostId, ReplicaId } from "../../shared/types/ids.js";
import { type Membership, membersOf } from "../../shared/types/membership.js";
import { type MasterCommandResult, okResult, refusedResult } from "./result.js";
import { truncateCommandText } from "./state/check.js";
import { KEYSPACE_SHARDS_MAX, keyspaceGrowthOf, slotsByShard } from "./state/keyspaces.js";
import { lastReplacementOf } from "./state/replacements.js";
import { publishSplit } from "./state/split-outcome.js";
import {
  findSplitThatRetiredShard,
  isSplitOpen,
  listOpenSplits,
  type SlotBounds,
  type SplitChild,
  type SplitCommand,
  type SplitRecord,
} from "./state/splits.js";
import type { MasterState } from "./state/state.js";
import type { ShardRecord } from "./state/types.js";
import { moveOperationToHistory, newOperation } from "./update-operations.js";

type Of<K extends SplitCommand["kind"]> = Extract<SplitCommand, { readonly kind: K }>;

const STEPS = ["freeze", "createChildren", "handOver"] as const;
const PREPARED_STEPS = ["createChildren", "freeze", "handOver"] as const;
/**
 * Split ids above this limit are refused. A split id is also an operation id, so a split id that a shard reports raises
 * `nextOperationId` above it. Without the limit, one wrong report with a huge id could use up all operation ids.
 */
const SPLIT_ID_MAX = 2 ** 48;

export function applySplitCommand(state: MasterState, c: SplitCommand): MasterCommandResult {
  if (c.kind === "beginSplit") return beginSplit(state, c);
  if (c.kind === "setWantedShards") return setWantedShards(state, c);
  if (c.kind === "adoptSplit") return adoptSplit(state, c);
  const split = state.splits.get(c.shardId);
  if (split?.splitId !== c.splitId) return refusedResult("DL_ERR_OPERATION_NOT_FOUND", `split ${c.splitId}`);
  if (c.kind === "publishSplit" && split.stage === "preparing") return publish(state, split, c.atMs);
  if (c.kind === "endSplit" && (split.stage === "published" || split.stage === "aborted")) {
    return end(state, split, c.atMs);
  }
  return refusedResult("DL_ERR_FENCED", `split ${c.splitId} is ${split.stage}`);
}

/** Opens the operation that splits a shard. The result's `id` is the id of the split. */
function beginSplit(state: MasterState, c: Of<"beginSplit">): MasterCommandResult {
  const { shardId, atSlot, atMs } = c;
  const shard = state.shards.get(shardId);
  const slots = slotsByShard(state.keyspaces).get(shardId);
  if (shard === undefined || shard.tombstone || slots === undefined) {
    return refusedResult("DL_ERR_SHARD_NOT_FOUND", `shard ${shardId} has no slots of a keyspace`);
  }
  const m = shard.confirmed;
  if (m === undefined || m.lineage !== c.lineage || m.configChangeIndex !== c.cci) {
    return refusedResult("DL_ERR_FENCED", `shard ${shardId} is not at lineage ${c.lineage}, membership ${c.cci}`);
  }
  const { keyspace, firstSlot, lastSlot } = slots;
  if (atSlot <= firstSlot || atSlot > lastSlot || c.afterSplitId > SPLIT_ID_MAX) {
    return refusedResult("DL_ERR_INVALID_ARGUMENT", `slots ${firstSlot} to ${lastSlot} cannot be split at ${atSlot}`);
  }
  const refusal = beginProblem(state, shard, keyspace);
  if (refusal !== undefined) return refusal;
  const splitId = Math.max(state.nextOperationId, c.afterSplitId + 1);
  state.nextOperationId = splitId + 1;
  const children = [
    newChild(state, shard, m, { firstSlot, lastSlot: atSlot - 1 }),
    newChild(state, shard, m, { firstSlot: atSlot, lastSlot }),
  ];
  const times = { pauseMaxMs: c.pauseMaxMs, begunAtMs: atMs, changedAtMs: atMs };
  state.splits.set(shardId, { shardId, splitId, keyspace, stage: "preparing", children, ...times });
  const what = {
    operationId: splitId,
    kind: "split",
    shardId,
    reason: truncateCommandText(c.reason),
    steps: (c.isPrepared ? PREPARED_STEPS : STEPS).map((kind) => ({
      kind,
      targets: [],
      expectedLineage: 0,
      expectedCci: 0,
    })),
  } as const;
  state.putShard({ ...shard, operationId: splitId }, newOperation(what, atMs));
  return okResult(splitId);
}

function beginProblem(state: MasterState, shard: ShardRecord, name: string): MasterCommandResult | undefined {
  const { shardId, operationId, confirmed } = shard;
  if (operationId !== 0) {
    return refusedResult("DL_ERR_OPERATION_OPEN", `operation ${operationId} of shard ${shardId}`, operationId);
  }
  // The children would get both members of the pair as ordinary members, and with them a larger quorum.
  if (confirmed?.joint !== undefined) {
    return refusedResult("DL_ERR_REJECTED", `shard ${shardId} is in a joint configuration: split it after the move`);
  }
  const open = listOpenSplits(state).find((split) => split.keyspace === name || split.shardId === shardId);
  if (open !== undefined) {
    return refusedResult(
      "DL_ERR_OPERATION_OPEN",
      `operation ${open.splitId} splits shard ${open.shardId}`,
      open.splitId,
    );
  }
  const keyspace = state.keyspaces.get(name);
  if (keyspace?.isCopy === true) return refusedResult("DL_ERR_REJECTED", `keyspace ${name} is a copy from a backup`);
  if ((lastReplacementOf(state, { name, isKeyspace: true })?.stage ?? "done") !== "done") {
    return refusedResult("DL_ERR_REJECTED", `keyspace ${name} is being replaced from a backup`);
  }
  if ((keyspace?.ranges.length ?? 0) >= KEYSPACE_SHARDS_MAX) {
    return refusedResult("DL_ERR_REJECTED", `keyspace ${name} has ${KEYSPACE_SHARDS_MAX} shards`);
  }
  const unknown = [...(confirmed === undefined ? [] : membersOf(confirmed))].find(([, id]) => !state.hosts.has(id));
  return unknown && refusedResult("DL_ERR_HOST_NOT_FOUND", unknown[1]);
}

function newChild(state: MasterState, parent: ShardRecord, m: Membership, bounds: SlotBounds): SplitChild {
  const places: SplitChild["places"][number][] = [];
  const renumbered = (group: ReadonlyMap<ReplicaId, HostId>): Map<ReplicaId, HostId> => {
    const members = new Map<ReplicaId, HostId>();
    for (const [old, hostId] of [...group].sort(([a], [b]) => a - b)) {
      const replicaId = state.nextReplicaId++;
      const dataSetId = parent.dataSets.get(old) ?? state.hosts.get(hostId)?.dataSetId ?? "";
      members.set(replicaId, hostId);
      places.push({ replicaId, hostId, dataSetId });
    }
    return members;
  };
  const groups = {
    voters: renumbered(m.voters),
    nonVotings: renumbered(m.nonVotings),
    witnesses: renumbered(m.witnesses),
  };
  const membership = { lineage: 0, configChangeIndex: 1, ...groups, removed: new Set<ReplicaId>() };
  return { shardId: state.nextShardId++, ...bounds, membership, places };
}

function publish(state: MasterState, split: SplitRecord, atMs: number): MasterCommandResult {
  const shard = state.shards.get(split.shardId);
  const operation = state.operations.get(split.splitId);
  if (shard === undefined || operation === undefined)
    return refusedResult("DL_ERR_OPERATION_NOT_FOUND", `${split.splitId}`);
  publishSplit(state, split, atMs);
  const note = "the children have the slots";
  const history = [...operation.history, { atMs, text: note }];
  state.putShard(shard, { ...operation, step: STEPS.length - 1, attempt: 1, note, updatedAtMs: atMs, history });
  return okResult(split.splitId);
}

/**
 * Marks a published split as done, or an aborted split as undone. Also finishes the split's operation if it is still
 * open. The operation may have ended already, in two cases:
 * - The split was aborted. Its operation has always ended by then.
 * - The split was published, and its operation was ended early so that the parent could be repaired. A shard can have
 *   only one open operation.
 */
function end(state: MasterState, split: SplitRecord, atMs: number): MasterCommandResult {
  const { shardId, splitId, stage, children } = split;
  state.splits.set(shardId, { ...split, stage: stage === "published" ? "done" : "undone", changedAtMs: atMs });
  const shard = state.shards.get(shardId);
  const operation = state.operations.get(splitId);
  if (shard === undefined || operation === undefined) return okResult(splitId);
  const note = `shards ${children.map((child) => child.shardId).join(" and ")} have its objects`;
  moveOperationToHistory(state, operation, { state: "done", note, atMs });
  state.putShard({ ...shard, operationId: 0 });
  return okResult(splitId);
}

function adoptSplit(state: MasterState, c: Of<"adoptSplit">): MasterCommandResult {
  const { shardId, splitId, atMs } = c;
  const owners = slotsByShard(state.keyspaces);
  const slots = owners.get(shardId);
  const known = state.splits.get(shardId);
  if (slots === undefined || !state.shards.has(shardId) || (known !== undefined && isSplitOpen(known))) {
    return refusedResult("DL_ERR_REJECTED", `shard ${shardId} has no slots, or is in another split`);
  }
  const children = c.children.flatMap((child, at): SplitChild[] => {
    const { confirmed: membership, tombstone } = state.shards.get(child.shardId) ?? {};
    const lastSlot = (c.children[at + 1]?.firstSlot ?? slots.lastSlot + 1) - 1;
    const isFree =
      membership !== undefined &&
      !tombstone &&
      !owners.has(child.shardId) &&
      !findSplitThatRetiredShard(state, child.shardId);
    return isFree && child.firstSlot <= lastSlot ? [{ ...child, lastSlot, membership, places: [] }] : [];
  });
  const [low, high] = children;
  const isPair = c.children.length === 2 && high !== undefined && low?.shardId !== high.shardId;
  if (!isPair || low?.firstSlot !== slots.firstSlot || splitId > SPLIT_ID_MAX) {
    return refusedResult(
      "DL_ERR_INVALID_ARGUMENT",
      `the children of shard ${shardId} are not two free shards with its slots`,
    );
  }
  state.nextOperationId = Math.max(state.nextOperationId, splitId + 1);
  const times = { pauseMaxMs: 0, begunAtMs: atMs, changedAtMs: atMs };
  const split = { shardId, splitId, keyspace: slots.keyspace, stage: "done", children, ...times } as const;
  publishSplit(state, split, atMs);
  state.splits.set(shardId, split);
  return okResult(splitId);
}

/** Sets the number of shards that the keyspace should grow to. This also ends the backoff after failed splits. */
function setWantedShards(state: MasterState, c: Of<"setWantedShards">): MasterCommandResult {
  const { wanted, allowsPause } = c;
  const keyspace = state.keyspaces.get(c.keyspace);
  if (keyspace === undefined) return refusedResult("DL_ERR_KEYSPACE_NOT_FOUND", c.keyspace);
  if (wanted !== "auto" && wanted > KEYSPACE_SHARDS_MAX) {
    return refusedResult("DL_ERR_INVALID_ARGUMENT", `${wanted} shards, expected at most ${KEYSPACE_SHARDS_MAX}`);
  }
  const growth = { ...keyspaceGrowthOf(keyspace), wanted, allowsPause, failures: 0, failedAtMs: 0 };
  state.keyspaces.set(c.keyspace, { ...keyspace, growth });
  return okResult();
}
