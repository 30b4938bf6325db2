/** Backups of a keyspace whose shards are split. */
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { MASTER_SERVICE } from "../../../shared/wire/index.js";
import { account, BackedUp, objectsOf, untilDelivered } from "../../../test/kit/backups.js";
import { growTo, rangesOf } from "../../../test/kit/splits.js";
import { eventually } from "../../../test/kit/wait.js";

const KEYS = Array.from({ length: 40 }, (_, i) => `key ${i}`);

async function filled(b: BackedUp): Promise<Map<string, unknown>> {
  const main = await b.connect();
  await Promise.all(KEYS.map((key, i) => account(main, key).credit(i)));
  return await objectsOf(main);
}

/** Calls each object, which finds it only if the ranges are right. */
async function assertBalances(b: BackedUp, keyspace: string): Promise<void> {
  const client = await b.connect(keyspace);
  const balances = await Promise.all(KEYS.map(async (key) => (await account(client, key).state()).balance));
  assert.deepEqual(balances, [...KEYS.keys()]);
}

test("a backup waits for a running split, and keyspaces restored from it keep the unequal ranges", async (t) => {
  const b = await BackedUp.open(t, { shards: 1 });
  const expected = await filled(b);
  await growTo(b, 2);
  await b.ok("keyspace", "change", "main", "--shards", "auto");
  const [first] = await rangesOf(b);
  await b.ok("shard", "split", String(first?.shardId));
  const from = await b.download();
  assert.deepEqual(JSON.parse(readFileSync(join(from, "backup.json"), "utf8")).retired, [1, first?.shardId]);
  assert.doesNotMatch(await b.ok("backup", "verify", from), /warning/);
  const exported = await b.ok("object", "export", "main", "--from", from);
  assert.equal(exported.split("\n").filter((line) => line.includes('"account"')).length, KEYS.length);
  assert.match((await b.run("restore", "--from", from, "--shard", "1", "--as", "one")).err, /was split.*name \d+ or/);

  const other = await BackedUp.open(t, {});
  assert.match(await other.ok("restore", "--from", from, "--everything", "--yes"), /^keyspace main is restored/m);
  const firstSlots = async () => (await rangesOf(other)).map(({ firstSlot }) => firstSlot);
  assert.deepEqual(await firstSlots(), [0, 4096, 8192]);
  assert.equal((await other.d.allShards()).length, 3, "no retired shard is copied");
  assert.equal((await other.d.call(MASTER_SERVICE.listKeyspaces, { name: "main" })).keyspaces[0]?.autoShards, true);
  await assertBalances(other, "main");
  assert.deepEqual(await objectsOf(await other.connect()), expected);

  const shardIds = (await rangesOf(other)).map(({ shardId }) => String(shardId));
  await other.d.call(MASTER_SERVICE.deleteKeyspace, { name: "main", deleteShards: false });
  const create = ["keyspace", "create", "again", "--app", "accounts", "--existing"];
  assert.match((await other.run(...create, ...shardIds.toReversed())).err, /other slots/);
  await other.ok(...create, ...shardIds);
  await assertBalances(other, "again");

  const copies: string[] = [];
  for (const { shardId } of await rangesOf(b)) {
    const name = `copy-${shardId}`;
    await b.ok("restore", "--from", from, "--shard", String(shardId), "--as", name);
    copies.push(String((await rangesOf(b, name))[0]?.shardId));
    await b.d.call(MASTER_SERVICE.deleteKeyspace, { name, deleteShards: false });
  }
  assert.match((await b.run(...create, ...copies)).err, /would get slots \d+ to \d+, but has an object in slot/);
});

test("lost shards can be restored from a backup made after their split, but not from an earlier one", async (t) => {
  const b = await BackedUp.open(t, { shards: 1 });
  const expected = await filled(b);
  const before = await b.download("before");
  await growTo(b, 2);
  const after = await b.download("after");
  b.closeClients();
  await b.d.closeHost(0);
  await b.openHost(1);
  await eventually("the shards are lost", async () => {
    const { shards } = await b.d.call(MASTER_SERVICE.listShards, {});
    return shards.every(({ state }) => state === "unavailable");
  });
  const tooOld = /before the split of shard 1, so shard \d cannot return to it.*--as/;
  for (const form of [["1"], ["2"], ["--everything"]])
    assert.match((await b.run("restore", "--from", before, ...form, "--yes")).err, tooOld);
  await assert.rejects(b.d.call(MASTER_SERVICE.restoreShards, { directory: before, shardIds: [1] }), tooOld);

  assert.match(await b.ok("restore", "--from", after, "--everything", "--yes"), /3 shards are restored/);
  const main = await b.connect();
  assert.deepEqual(await objectsOf(main), expected);
  await Promise.all(KEYS.map((key, i) => account(main, key).pay(KEYS[(i + 1) % KEYS.length] ?? "", 1)));
  await untilDelivered(main);
  await assertBalances(b, "main");
});

test("the shards of a deleted keyspace are restored without a keyspace, and can be joined again", async (t) => {
  const b = await BackedUp.open(t, { shards: 2 });
  await filled(b);
  await b.ok("keyspace", "delete", "main", "--yes");
  const from = await b.download();
  const other = await BackedUp.open(t, {});
  await other.ok("restore", "--from", from, "--everything", "--yes");
  assert.deepEqual((await other.d.call(MASTER_SERVICE.listKeyspaces, {})).keyspaces, []);
  const shardIds = (await other.d.allShards()).map(({ shardId }) => String(shardId));
  const create = ["keyspace", "create", "main", "--app", "accounts", "--existing"];
  assert.match((await other.run(...create, ...shardIds.toReversed())).err, /but has an object in slot/);
  await other.ok(...create, ...shardIds);
  await assertBalances(other, "main");
});
