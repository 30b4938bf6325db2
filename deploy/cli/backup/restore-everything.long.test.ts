/** Tests `restore --everything` after the loss of all masters and hosts. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { MASTER_SERVICE } from "../../../shared/wire/index.js";
import { account, BackedUp, objectsOf, runCaptured, untilDelivered } from "../../../test/kit/backups.js";
import { eventually } from "../../../test/kit/wait.js";
import { freePortTriples } from "../local/ports.js";

async function filled(b: BackedUp) {
  const main = await b.connect();
  for (let i = 0; i < 10; i++) await account(main, `key ${i}`).credit(i);
  const result = { expected: await objectsOf(main), from: await b.download("a backup") };
  b.closeClients();
  return result;
}

test("rebuilt masters and new hosts with the old names get everything back, without the long warm-up", async (t) => {
  const b = await BackedUp.open(t, { hosts: 2, shards: 2 });
  const { expected, from } = await filled(b);
  assert.match((await b.run("restore", "--from", from, "--everything", "--yes")).err, /main already exists/);
  for (const id of [1, 2, 3]) await b.d.closeMaster(id);
  for (const i of [0, 1]) await b.d.closeHost(i);
  const [port = 0] = await freePortTriples(1);
  const settings = [
    "--data",
    b.d.pathOf("rebuilt"),
    "--ports",
    String(port),
    "--deployment-id",
    "77",
    "--masters",
    String(port),
  ];
  const rebuilt = await runCaptured("master", "recover", "--from", from, ...settings, "--yes");
  assert.equal(rebuilt.code, 0, rebuilt.err);
  const { options } = await b.d.openMasterAt("rebuilt", `127.0.0.1:${port}`);
  // Without the end of the warm-up the command would wait for ever.
  const { warmUpCapMs } = options.timing;
  t.after(() => Object.assign(options.timing, { warmUpCapMs }));
  Object.assign(options.timing, { warmUpCapMs: Number.POSITIVE_INFINITY });
  for (const i of [0, 1]) await b.openHost(i + 2, { labels: { machine: `new${i}`, name: `host-${i}` } });
  await eventually("the old hosts are silent, and the new ones known", async () => {
    const { hosts } = await b.d.call(MASTER_SERVICE.listHosts, {});
    return hosts.length === 4 && hosts.filter(({ state }) => state === "down" || state === "disconnected").length === 2;
  });
  await b.ok("host", "acknowledge", "host-0");
  assert.equal((await b.run("restore", "--from", from, "--everything")).code, 1, "it needs --yes");
  const { code, out, err } = await b.run("restore", "--from", from, "--everything", "--yes");
  assert.deepEqual([code, /2 shards are restored/.test(out), /waiting for/.test(err)], [0, true, true], out + err);
  assert.match(out, /warning: timers of objects give new effects the ids of those since the backup/);
  assert.deepEqual(await objectsOf(await b.connect()), expected);
  assert.match((await b.run("restore", "--from", from, "--everything", "--yes")).err, /nothing is lost/);

  // The lineage stays raised, as after growth. A keyspace that is deleted afterwards must still be restored.
  await b.d.call(MASTER_SERVICE.deleteKeyspace, { name: "main", deleteShards: true });
  assert.match(await b.ok("restore", "--from", from, "--everything", "--yes"), /keyspace main is restored as main/);
  await eventually("clients find it", async () => (await (await b.connect("main", 1_000)).status()).length === 2);
  assert.deepEqual(await objectsOf(await b.connect()), expected);
});

test("a backup is restored into a new single-host deployment, and replaces its empty keyspace", async (t) => {
  const { expected, from } = await filled(await BackedUp.open(t, { hosts: 2, shards: 3 }));
  const b = await BackedUp.open(t, { shards: 2 });
  const everything = ["restore", "--from", from, "--everything"];
  assert.match((await b.run(...everything, "--dry-run")).err, /DL_ERR_NOT_PLACEABLE/);
  assert.match(await b.ok(...everything, "--voters", "1", "--yes"), /in place of the empty one/);
  // Until the host has heard of the new shards, a call asks for the deleted ones, and retries until it times out.
  await eventually("clients find it", async () => (await (await b.connect("main", 1_000)).status()).length === 3);
  const main = await b.connect();
  const shardIds = (await main.status()).map(({ shardId }) => shardId);
  assert.deepEqual(shardIds, [10_004, 10_005, 10_006], "no id that clients of the old deployment may still have");
  assert.deepEqual(await objectsOf(main), expected);
  await account(main, "key 1").pay("key 2", 1);
  await untilDelivered(main);
});
