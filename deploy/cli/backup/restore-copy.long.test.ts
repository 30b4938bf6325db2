/** Tests downloads, and restores from them into the running deployment, through the commands. */
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { existsSync, readdirSync } from "node:fs";
import { test } from "node:test";
import { kvDiskApp } from "../../../nodehost/apps/index.js";
import { OpError } from "../../../nodehost/index.js";
import { type ObjectClient, type ObjectRecord, valueFromJson } from "../../../nodehost/objects.js";
import { hashKeyToSlot, KEYSPACE_SLOT_COUNT } from "../../../shared/codec/slots.js";
import { MASTER_SERVICE } from "../../../shared/wire/index.js";
import { account, BackedUp, messagesOf, objectsOf, runCaptured, untilDelivered } from "../../../test/kit/backups.js";
import { eventually } from "../../../test/kit/wait.js";

const LATER_MS = 4e12;

/** Keys of one shard in a keyspace of two. */
function keysOfShard(at: number): string[] {
  return Array.from({ length: 40 }, (_, i) => `key ${i}`).filter(
    (key) => Math.floor((2 * hashKeyToSlot(key)) / KEYSPACE_SLOT_COUNT) === at,
  );
}

async function sumOf(client: ObjectClient): Promise<number> {
  return [...(await objectsOf(client)).values()].reduce<number>((sum, r) => sum + Object(r).state.balance, 0);
}

const REPEATED_IDS = /warning: timers of objects give new effects the ids of those since the backup/;

test("a keyspace that was backed up under load, corrupted and deleted is restored exactly", async (t) => {
  const b = await BackedUp.open(t, { hosts: 3, shards: 3 });
  const main = await b.connect();
  const note = { big: 2n ** 70n, set: new Set(["ä 😀"]), bytes: new Uint8Array(randomBytes(60_000)) };
  await Promise.all(Array.from({ length: 10 }, (_, i) => account(main, `still ${i}`).keep(note)));
  await account(main, "still 0").remind(LATER_MS);
  const still = await objectsOf(main);
  const paid = new Array<number>(6).fill(0);
  let isLoaded = true;
  const load = paid.map(async (_, i) => {
    for (let n = 0; isLoaded; paid[i] = ++n) await account(main, `payer ${i}`).pay(`payee ${(i + n) % 7}`, 1);
  });
  await eventually("the load runs", () => paid.every((n) => n > 3));
  const before = [...paid];
  const from = await b.download("a backup ü").finally(() => (isLoaded = false));
  await Promise.all(load);
  assert.match(await b.ok("backup", "verify", from), /keyspace main: app accounts, shards 1 2 3, at one moment/);
  await account(main, "still 0").keep("spoiled");
  await b.ok("keyspace", "delete", "main", "--shards", "--yes");

  const nothing = await b.run("restore", "--from", from, "--yes");
  assert.deepEqual([nothing.code, /nothing was restored.*--as/.test(nothing.err)], [1, true]);
  assert.match(await b.ok("restore", "--from", from, "--keyspace", "main", "--as", "yesterday"), REPEATED_IDS);
  const copy = await b.connect("yesterday");
  const restored = await objectsOf(copy);
  for (const [name, record] of still) assert.deepEqual(restored.get(name), record);
  for (const [i, least] of before.entries()) {
    const count = -(await account(copy, `payer ${i}`).state()).balance;
    assert.ok(count >= least && count <= (paid[i] ?? 0), `payer ${i} has paid ${count}`);
  }
  const { out } = await runCaptured("object", "export", "main", "--from", from, "--force");
  const lines = out
    .trimEnd()
    .split("\n")
    .map((line) => valueFromJson(line, "line") as ObjectRecord);
  assert.deepEqual(new Map(lines.map((record) => [`${record.type} ${record.key}`, record])), restored);
  const { shards } = await b.d.call(MASTER_SERVICE.listShards, { name: "yesterday-1" });
  assert.equal(shards[0]?.replicas?.length, 3);
  const again = await b.run("restore", "--from", from, "--keyspace", "main", "--as", "yesterday");
  assert.deepEqual([again.code, /DL_ERR_KEYSPACE_EXISTS/.test(again.err)], [1, true]);

  assert.match(await b.ok("keyspace", "promote", "yesterday", "--as", "main", "--yes"), REPEATED_IDS);
  await untilDelivered(copy);
  assert.equal(await sumOf(copy), 0, "each payment has arrived once");
  await eventually(
    "the client from before follows",
    async () => (await account(main, "still 0").state()).note !== "spoiled",
  );
  const next = await b.connect();
  await account(next, "payer 0").pay("newcomer", 5);
  await eventually("messages continue", async () => (await account(next, "newcomer").state()).balance === 5);
  for (const i of [0, 1, 2]) assert.deepEqual(readdirSync(b.d.pathOf(`h${i}`)).flatMap(uploadsIn(b, i)), []);
});

function uploadsIn(b: BackedUp, i: number): (name: string) => string[] {
  return (name) => (name === "uploads" ? readdirSync(b.d.pathOf(`h${i}/uploads`)) : []);
}

test("a restored keyspace is paused, and a message that was delivered but is still in its outbox runs once", async (t) => {
  const b = await BackedUp.open(t, { shards: 2 });
  const main = await b.connect();
  const [[payer = "", other = ""], [payee = "", waiter = ""]] = [keysOfShard(0), keysOfShard(1)];
  const objects = b.hosts[0]?.objects ?? assert.fail();
  const call = objects.call.bind(objects);
  const lossy = t.mock.method(objects, "call", async (...[request, options]: Parameters<typeof call>) => {
    const isDelivery = request.name === "deliver";
    // Shard 2 takes its messages, but its receipts are lost. Shard 1 gets none.
    const answer = isDelivery && request.shardId === 1 ? undefined : await call(request, options);
    if (answer === undefined || isDelivery) throw new OpError("DL_ERR_TIMEOUT");
    return answer;
  });
  await account(main, payer).pay(payee, 7);
  await account(main, waiter).pay(other, 9);
  await eventually("one has arrived", async () => (await account(main, payee).state()).credits === 1);
  assert.equal(await messagesOf(main), 2);
  const from = await b.download();
  lossy.mock.restore();
  assert.match((await runCaptured("object", "export", "main", "--from", from)).err, /DL_ERR_UNSAFE.* 2 messages/);

  await b.ok("restore", "--from", from, "--keyspace", "main", "--as", "copy");
  const copy = await b.connect("copy");
  for (const client of [copy, await b.connect()]) await account(client, payer).remind(0);
  await eventually("a client that names no keyspace gets the original, whose alarm runs", async () => {
    return (await account(main, payer).state()).rings === 1 && (await messagesOf(main)) === 0;
  });
  assert.deepEqual([await messagesOf(copy), (await account(copy, payer).state()).rings], [2, 0]);
  assert.match(await b.ok("object", "status", "copy"), /paused in this copy/);

  b.closeClients();
  await b.d.closeHost(0);
  await b.openHost(0);
  await b.d.allHealthy();
  const reopened = await b.connect("copy");
  assert.deepEqual(
    (await reopened.status()).map(({ isPaused }) => isPaused),
    [true, true],
  );
  assert.equal((await b.run("keyspace", "resume", "copy")).code, 1, "it needs --yes");
  assert.match((await b.run("keyspace", "promote", "copy", "--as", "main", "--yes")).err, /delete it first/);
  await b.ok("keyspace", "resume", "copy", "--yes");
  await untilDelivered(reopened);
  await eventually("its alarm runs", async () => (await account(reopened, payer).state()).rings === 1);
  const balances = await Promise.all([payee, other].map(async (key) => (await account(reopened, key).state()).balance));
  assert.deepEqual(balances, [7, 9]);

  await b.ok("restore", "--from", from, "--shard", "2", "--as", "half");
  assert.deepEqual(
    [...(await objectsOf(await b.connect("half"))).keys()].sort(),
    [payee, waiter].map((k) => `account ${k}`).sort(),
  );
});

test("an interrupted restore continues, and begins again if a host is lost meanwhile", async (t) => {
  const b = await BackedUp.open(t, { hosts: 2, shards: 4, voters: 1 });
  const main = await b.connect();
  for (let i = 0; i < 20; i++) await account(main, `key ${i}`).credit(i);
  const expected = await objectsOf(main);
  const from = await b.download();
  const uploaded: number[] = [];
  let allowed = 2;
  for (const { uploads } of b.hosts) {
    const write = uploads.write.bind(uploads);
    t.mock.method(uploads, "write", async (piece: Parameters<typeof write>[0]) => {
      if (uploaded.length >= allowed) throw new OpError("DL_ERR_DISK_FULL");
      uploaded.push(piece.shardId);
      await write(piece);
    });
  }
  const restore = (name: string, ...more: string[]) => b.run("restore", "--from", from, "--as", name, ...more);
  const shardsOf = async (name: string) =>
    (await b.d.call(MASTER_SERVICE.listKeyspaces, { name })).keyspaces[0]?.shards ?? [];
  const broken = await restore("copy", "--keyspace", "main");
  assert.deepEqual([broken.code, /DISK_FULL.*shard 7.*the same command continues/.test(broken.err)], [1, true]);
  await eventually(
    "two shards run",
    async () => (await shardsOf("copy")).filter((s) => s.state === "healthy").length === 2,
  );
  assert.match(await b.ok("keyspace", "list"), /copy .*drumline restore/);
  assert.match((await b.run("keyspace", "resume", "copy", "--yes")).err, /not finished/);
  assert.match((await restore("copy", "--shard", "1")).err, /unfinished copy of another restore/);
  assert.match(
    await b.ok("backup", "create", "--download", b.d.pathOf("meanwhile")),
    /4 shards of unfinished restores/,
  );
  allowed = 5;
  assert.equal((await restore("copy", "--keyspace", "main")).code, 0);
  assert.deepEqual(uploaded, [5, 6, 7, 8]);
  assert.deepEqual(await objectsOf(await b.connect("copy")), expected);

  await b.openHost(2);
  await eventually("a third host", async () => (await b.d.call(MASTER_SERVICE.listHosts, {})).hosts.length === 3);
  allowed = 0;
  const full = t.mock.method(b.hosts[2]?.uploads ?? assert.fail(), "write", () =>
    Promise.reject(new OpError("DL_ERR_DISK_FULL")),
  );
  assert.equal((await restore("second", "--keyspace", "main")).code, 1);
  const { replicas } = await b.d.call(MASTER_SERVICE.getShard, { shardId: 9 });
  const [lost = 0] = [...b.d.hosts].find(([, host]) => host.hostId === replicas[0]?.hostId) ?? assert.fail();
  await b.d.closeHost(lost);
  await eventually("it is missed", async () =>
    (await b.d.call(MASTER_SERVICE.listHosts, {})).hosts.some((h) => h.state !== "up" && h.state !== "stopping"),
  );
  allowed = Number.POSITIVE_INFINITY;
  full.mock.restore();
  assert.equal((await restore("second", "--keyspace", "main")).code, 0);
  assert.deepEqual(
    (await shardsOf("second")).map(({ shardId }) => shardId),
    [13, 14, 15, 16],
  );
  assert.deepEqual(await objectsOf(await b.connect("second")), expected);
});

test("a deleted shard on disk comes back, from a backup that is read through the masters", async (t) => {
  const b = await BackedUp.open(t, { app: kvDiskApp() });
  await b.d.call(MASTER_SERVICE.createShard, { app: "kv-disk", voters: 1, key: "k", name: "orders" });
  await b.d.allHealthy();
  await b.d.put(1, "key", "value");
  // Several pieces of a file.
  const large = randomBytes(100_000).toString("hex");
  for (let i = 0; i < 12; i++) await b.d.put(1, `large ${i}`, large);
  assert.match((await b.run("backup", "create")).err, /no backupDir/);
  const { id, running } = JSON.parse(await b.ok("backup", "create", "--to", b.d.pathOf("b"), "--no-wait", "--json"));
  assert.equal(running, true);
  assert.match(await b.ok("backup", "wait", id), /2 of 2 shards are in/);
  assert.match(await b.ok("backup", "list"), new RegExp(`${id} +complete +2 of 2`));
  assert.match((await b.run("backup", "wait", "yesterday")).err, /DL_ERR_OPERATION_NOT_FOUND/);
  await b.ok("backup", "verify", await b.download());
  await b.ok("shard", "delete", "orders", "--yes");
  assert.equal(existsSync(id), false);
  assert.match((await b.run("restore", "--from", id, "--shard", "9", "--as", "x")).err, /has no shard "9"/);
  assert.match((await b.run("restore", "--from", id, "--shard", "1", "--as", "a b")).err, /name is "a b"/);
  assert.match(
    (await b.run("restore", "--from", id, "--shard", "1", "--as", "x", "--voters", "3")).err,
    /NOT_PLACEABLE/,
  );
  await b.ok("restore", "--from", id, "--shard", "orders", "--as", "x", "--dry-run");
  assert.match(await b.ok("restore", "--from", id, "--shard", "orders", "--as", "orders"), /its id is 2/);
  assert.equal(await b.d.get(2, "key"), "value");
  assert.equal(await b.d.get(2, "large 11"), large);
  await b.d.put(2, "key", "next");
});
