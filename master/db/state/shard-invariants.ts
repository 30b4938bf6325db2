/**
 * Asserts the invariants of a shard's record before a command changes it. A failed assertion stops all masters at the
 * same entry. So each assertion must hold for every sequence of commands, also for those that no planner would propose
 * (random.test.ts). For that reason only what the command changes is checked, and not what a snapshot has brought.
 */
import { assert } from "../../../shared/assert.js";
import { membersOf } from "../../../shared/types/membership.js";
import type { ReadonlyTable } from "./table.js";
import type { Operation, ShardRecord } from "./types.js";

/** The parts of `MasterState` that the assertions read. */
interface State {
  readonly shards: ReadonlyTable<number, ShardRecord>;
  readonly operations: ReadonlyTable<number, Operation>;
  readonly names: ReadonlyTable<string, number>;
  readonly nextShardId: number;
  readonly nextReplicaId: number;
}

/** `record` and `operation` are the arguments of `MasterState.putShard`, which has not stored them yet. */
export function assertShardChange(state: State, record: ShardRecord, operation: Operation | undefined): void {
  const before = state.shards.get(record.shardId);
  const isNewOperation = operation !== undefined && !state.operations.has(operation.operationId);
  assertOperationChange(before?.operationId ?? 0, record, isNewOperation ? operation : undefined);
  if (before === undefined) assert(record.shardId < state.nextShardId, "a shard id is below the next free one");
  // An aborted split records its children as deleted, whatever the masters have learned about them meanwhile.
  if (record.tombstone) return;
  assert(before?.tombstone !== true, "a deleted shard stays deleted");
  assertMemberChange(state, before, record);
  const { name } = record.spec;
  if (name !== before?.spec.name) assert(!state.names.has(name), "a name belongs to one shard");
}

/** A snapshot cannot be restored if it has an operation without its shard, or a shard without its operation. */
function assertOperationChange(openId: number, record: ShardRecord, opened: Operation | undefined): void {
  const { shardId, operationId } = record;
  const isStored =
    opened === undefined
      ? operationId === 0 || operationId === openId
      : operationId === opened.operationId && shardId === opened.shardId;
  assert(isStored, "a shard is stored together with its open operation");
  assert(openId === 0 || operationId === 0 || operationId === openId, "a shard has one open operation");
}

function assertMemberChange(state: State, before: ShardRecord | undefined, record: ShardRecord): void {
  const { bootstrap, confirmed } = record;
  if (before === undefined) for (const { replicaId } of bootstrap) assertIsTaken(state, replicaId);
  else assert(bootstrap === before.bootstrap, "the initial members of a shard never change");
  const old = before?.confirmed;
  if (confirmed === old) return;
  assert(confirmed !== undefined, "a confirmed membership is never dropped");
  const isNewer =
    old === undefined ||
    confirmed.lineage > old.lineage ||
    (confirmed.lineage === old.lineage && confirmed.configChangeIndex > old.configChangeIndex);
  assert(isNewer, "a confirmed membership is replaced only by a newer one");
  for (const [replicaId] of membersOf(confirmed)) assertIsTaken(state, replicaId);
}

/** Otherwise a later replica would get the same id, and could vote a second time in a term. */
function assertIsTaken(state: State, replicaId: number): void {
  assert(replicaId < state.nextReplicaId, "a replica id is below the next free one");
}
