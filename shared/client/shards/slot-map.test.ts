import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate } from "node:timers/promises";
import { HANG_MS } from "../../../test/kit/wait.js";
import { KEYSPACE_SLOT_COUNT } from "../../codec/slots.js";
import { RegistryTable } from "../../registry/index.js";
import type { ShardRegistry } from "../index.js";
import { SlotMap } from "./slot-map.js";

const LAST = KEYSPACE_SLOT_COUNT - 1;

test("while a restored keyspace takes the name of a deleted keyspace, no message crosses between the two", async (t) => {
  const table = new RegistryTable();
  t.after(() => table.close());
  const map = new SlotMap(table as unknown as ShardRegistry, undefined);
  /** Odd shards have the first half of the slots. */
  const publish = async (shardId: number, keyspace?: string, field = "slots"): Promise<void> => {
    const half =
      shardId % 2 === 1
        ? { firstSlot: 0, lastSlot: KEYSPACE_SLOT_COUNT / 2 - 1 }
        : { firstSlot: KEYSPACE_SLOT_COUNT / 2, lastSlot: LAST };
    const rest = { name: "", app: "a", configChangeIndex: 0, leaderReplicaId: 0, leaderTerm: 0, replicas: [] };
    const shards = [{ shardId, ...rest, ...(keyspace !== undefined && { [field]: { keyspace, ...half } }) }];
    table.apply({
      revision: 1,
      hosts: [],
      removedHostIds: [],
      shards,
      removedShardIds: [],
      isCurrent: true,
      isComplete: true,
    });
    await setImmediate();
  };
  for (const shardId of [3, 4]) await publish(shardId, "copy", "copySlots");
  await assert.rejects(map.shards(AbortSignal.abort()), /only copies from a backup/);
  for (const shardId of [1, 2]) await publish(shardId, "main");
  assert.deepEqual([map.known(0), map.beside(1, LAST), map.beside(3, LAST)], [1, 2, 4]);
  for (const shardId of [1, 2]) await publish(shardId);
  assert.deepEqual([map.known(0), map.beside(1, LAST)], [1, 2], "the shards of a deleted keyspace continue");
  await publish(3, "main");
  assert.deepEqual([map.beside(3, LAST), map.beside(2, 0)], [undefined, undefined]);
  await publish(4, "main");
  assert.deepEqual([map.known(0), map.beside(3, LAST), map.beside(1, LAST)], [3, 4, undefined]);
});

test("a promotion is reported whichever of its stages the registry skips, and a split is not", async (t) => {
  const rest = { name: "", app: "a", configChangeIndex: 0, leaderReplicaId: 0, leaderTerm: 0, replicas: [] };
  const shard = (shardId: number, fields = {}) => ({ shardId, ...rest, ...fields });
  const range = (keyspace: string, firstSlot = 0, lastSlot = LAST) => ({ keyspace, firstSlot, lastSlot });
  const promotionsAfter = async (...batches: ReturnType<typeof shard>[][]): Promise<number> => {
    const table = new RegistryTable();
    t.after(() => table.close());
    let promotions = 0;
    new SlotMap(table as unknown as ShardRegistry, "main").onPromotion = () => promotions++;
    const change = { revision: 1, hosts: [], removedHostIds: [], removedShardIds: [], isCurrent: true };
    for (const shards of [[shard(1, { slots: range("main") })], ...batches]) {
      table.apply({ ...change, shards, isComplete: true });
      await setImmediate();
    }
    return promotions;
  };
  const [restoring, copy] = [shard(2), shard(2, { copySlots: range("copy") })];
  const [deleted, promoted] = [shard(1), shard(2, { slots: range("main") })];
  for (const before of [[], [[restoring]], [[copy]], [[restoring], [copy]]]) {
    assert.equal(await promotionsAfter(...before, [deleted], [promoted], [promoted]), 1);
    assert.equal(await promotionsAfter(...before, [deleted, promoted]), 1);
    assert.equal(await promotionsAfter(...before, [promoted, deleted]), 1);
    assert.equal(await promotionsAfter(...before, [promoted], [deleted]), 1);
  }
  const parent = shard(1, { retiredSlots: range("main") });
  const [left, right] = [shard(2, { slots: range("main", 0, 9) }), shard(3, { slots: range("main", 10) })];
  assert.equal(await promotionsAfter([left, right, parent]), 0);
  assert.equal(await promotionsAfter([parent], [left], [right]), 0);
});

test("a lookup waits for a keyspace that is being created, and fails for an unknown name", async (t) => {
  const table = new RegistryTable();
  t.after(() => table.close());
  const map = new SlotMap(table as unknown as ShardRegistry, "main");
  const change = { revision: 1, hosts: [], removedHostIds: [], removedShardIds: [], isCurrent: true, isComplete: true };
  await setImmediate();
  table.apply({ ...change, shards: [], creatingKeyspaces: ["main"] });
  await setImmediate();
  await assert.rejects(map.within("other", 0, HANG_MS), { code: "DL_ERR_KEYSPACE_NOT_FOUND" });
  const inCreation = { code: "DL_ERR_SHARD_NOT_READY", retryable: true, message: /"main" is still being created/ };
  await assert.rejects(map.shards(AbortSignal.abort()), inCreation);
  const waiting = Promise.all([map.within("main", LAST, HANG_MS), map.allWithin("main", HANG_MS)]);
  const rest = { name: "", app: "a", configChangeIndex: 0, leaderReplicaId: 0, leaderTerm: 0, replicas: [] };
  table.apply({
    ...change,
    shards: [{ shardId: 5, ...rest, slots: { keyspace: "main", firstSlot: 0, lastSlot: LAST } }],
  });
  assert.deepEqual(await waiting, [5, [5]]);
});

test("among several keyspaces a client that names none takes the masters' default, and keeps it", async (t) => {
  const table = new RegistryTable();
  t.after(() => table.close());
  const rest = { name: "", app: "a", configChangeIndex: 0, leaderReplicaId: 0, leaderTerm: 0, replicas: [] };
  const shards = ["audit", "main"].map((keyspace, at) => {
    return { shardId: at + 1, ...rest, slots: { keyspace, firstSlot: 0, lastSlot: LAST } };
  });
  const change = { revision: 1, hosts: [], removedHostIds: [], removedShardIds: [], isCurrent: true, isComplete: true };
  table.apply({ ...change, shards });
  const [map, named] = [undefined, "audit"].map((name) => new SlotMap(table as unknown as ShardRegistry, name));
  await setImmediate();
  await assert.rejects(async () => map?.shards(AbortSignal.abort()), /there are several keyspaces/);
  for (const defaultKeyspace of ["main", "audit"]) {
    table.apply({ ...change, shards: [], defaultKeyspace });
    await setImmediate();
    assert.deepEqual([map?.known(0), named?.known(0)], [2, 1]);
  }
});
