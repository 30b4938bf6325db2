/** Tests keyspaces through the client of the masters, with real masters and hosts. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { defineObject, objectApp } from "../../nodehost/objects.js";
import { MasterClient, ShardRegistry } from "../../shared/client/index.js";
import { KEYSPACE_SLOT_COUNT } from "../../shared/codec/slots.js";
import { MASTER_SERVICE } from "../../shared/wire/index.js";
import { codeIs, Deployment } from "../../test/kit/deployment.js";
import { Tenants } from "../../test/kit/tenants.js";
import { eventually, HANG_MS } from "../../test/kit/wait.js";

const TIMEOUT = { timeoutMs: HANG_MS };

test("a keyspace gets its shards, clients learn its slots from any host, and it is deleted with them", async (t) => {
  const deployment = await Deployment.open(t, 3);
  const masters = new MasterClient(deployment.members.map(({ apiAddress }) => apiAddress));
  t.after(() => masters.close());
  const request = { app: "kv", shards: 4, ...TIMEOUT };
  await eventually("all masters know keyspaces", async () => {
    return (await masters.status(TIMEOUT)).featureLevel >= 2 && (await masters.createKeyspace("accounts", request));
  });
  const { shards } = await masters.waitForKeyspace("accounts", TIMEOUT);
  assert.deepEqual(
    shards.map(({ firstSlot, lastSlot }) => [firstSlot, lastSlot]),
    [0, 1, 2, 3].map((i) => [(i * KEYSPACE_SLOT_COUNT) / 4, ((i + 1) * KEYSPACE_SLOT_COUNT) / 4 - 1]),
  );
  assert.deepEqual((await masters.createKeyspace("accounts", request)).shards.length, 4, "a repeated call is no error");
  await assert.rejects(masters.createKeyspace("accounts", { ...request, shards: 5 }), codeIs("DL_ERR_KEYSPACE_EXISTS"));
  await assert.rejects(masters.createKeyspace("b", { ...request, app: "x" }), codeIs("DL_ERR_APP_UNKNOWN"));
  await assert.rejects(masters.createKeyspace("", request), codeIs("DL_ERR_INVALID_ARGUMENT", /name is ""/));
  await assert.rejects(masters.keyspace("b", TIMEOUT), codeIs("DL_ERR_KEYSPACE_NOT_FOUND", /"b"/));

  const registry = await ShardRegistry.open([deployment.hosts.get(1)?.apiAddress ?? ""], {}, TIMEOUT);
  t.after(() => registry.close());
  await eventually("the registry has the slots", () => {
    const known = [...registry.shards.values()].flatMap(({ shardId, slots }) => (slots ? [[shardId, slots]] : []));
    return known.length === 4 && known;
  });
  const slotsOf = (shardId: number) => registry.shards.get(shardId)?.slots;
  for (const { shardId, firstSlot, lastSlot } of shards) {
    assert.deepEqual(slotsOf(shardId), { keyspace: "accounts", firstSlot, lastSlot });
  }

  const wanted = async () => (await masters.shards(TIMEOUT)).map(({ voters, placement }) => [voters, placement]);
  const change = (options: object) => masters.changeKeyspace("accounts", { ...options, ...TIMEOUT });
  await eventually("all hosts know the change", async () => (await masters.status(TIMEOUT)).featureLevel >= 3);
  await assert.rejects(change({ voters: 5 }), codeIs("DL_ERR_UNSAFE", /nothing was changed: shard 1: .*; and 1 more/));
  await assert.rejects(change({}), codeIs("DL_ERR_INVALID_ARGUMENT", /no change was specified/));
  await assert.rejects(change({ place: ["far"] }), codeIs("DL_ERR_INVALID_ARGUMENT", /rule "far"/));
  await assert.rejects(masters.changeKeyspace("b", { voters: 1, ...TIMEOUT }), codeIs("DL_ERR_KEYSPACE_NOT_FOUND"));
  const shrinking = (await change({ voters: 1, place: ["vary=zoen"], dryRun: true })).join("\n");
  assert.match(shrinking, /shard 4: 2 of 3 members of role voter leave\nwarning: .* 2\+1\+1.*\nwarning: .*vary=zoen/);
  assert.deepEqual(await wanted(), new Array(4).fill([3, []]));
  await change({ place: ["vary=zone"] });
  assert.deepEqual(await wanted(), new Array(4).fill([3, ["vary=zone"]]));
  assert.deepEqual((await masters.keyspace("accounts", TIMEOUT)).placement, ["vary=zone"]);

  const [first = 0] = shards.map(({ shardId }) => shardId);
  await assert.rejects(masters.deleteShard(first, TIMEOUT), codeIs("DL_ERR_REJECTED", /keyspace accounts/));
  const existing = { app: request.app, existingShards: [first], nonVoters: 1, ...TIMEOUT };
  await assert.rejects(masters.createKeyspace("b", existing), /nonVotings is 1, but shard \d+ has 0/);
  assert.equal(await masters.deleteKeyspace("accounts", { deleteShards: true, dryRun: true, ...TIMEOUT }), false);
  assert.equal(await masters.deleteKeyspace("accounts", { deleteShards: true, ...TIMEOUT }), true);
  assert.deepEqual(await masters.keyspaces(TIMEOUT), []);
  assert.equal((await masters.shard(first, TIMEOUT)).state, "tombstoned");
});

test("shards whose objects cannot be checked against their new slots form no keyspace", async (t) => {
  const app = objectApp("counters", [defineObject("counter", { initial: () => ({ n: 0 }), commands: {} })]);
  const deployment = await Deployment.open(t, 1, () => app);
  const shards = { app: app.name, voters: 1 };
  const { shardIds } = await eventually("two shards", () =>
    deployment.call(MASTER_SERVICE.createShard, { ...shards, count: 2, key: "k" }),
  );
  await deployment.allHealthy();
  const leaderId = await deployment.leaderId();
  await deployment.hosts.get(0)?.close();
  await assert.rejects(
    deployment.callAt(leaderId, MASTER_SERVICE.createKeyspace, { ...shards, name: "main", shardIds }),
    codeIs("DL_ERR_SHARD_NOT_READY", /cannot check that the objects of shard \d+ lie in its range/),
  );
});

test("the shards of a deleted keyspace start no task, also after a restart, until they form a keyspace again", async (t) => {
  const tenants = await Tenants.open(t, 1);
  const { b, masters, paid } = tenants;
  const countOf = (name: string): number => paid.filter((text) => text === name).length;
  const pays = (name: string, before = countOf(name)) => eventually(`${name} pays`, () => countOf(name) > before + 5);
  for (const name of ["acme", "globex"]) {
    const note = (await tenants.keyspace(name, 1))("plan");
    await note.set(name);
    await note.start();
    await pays(name);
  }
  const existingShards = (await masters.keyspace("acme")).shards.map(({ shardId }) => shardId);
  await masters.deleteKeyspace("acme");
  // The host learns of the deletion with the reply to its next report. Globex serves as the clock.
  let stoppedAt = 0;
  for (let round = 0; countOf("acme") !== stoppedAt; round++) {
    assert.ok(round < 40, "acme keeps paying");
    stoppedAt = countOf("acme");
    await pays("globex");
  }
  await b.d.closeHost(0);
  await tenants.openHost(0);
  await eventually("its leader", () => b.hosts[0]?.getLeaderId(existingShards[0] ?? 0));
  await pays("globex");
  assert.equal(countOf("acme"), stoppedAt);

  await masters.createKeyspace("acme", { app: "notes", existingShards });
  await pays("acme");
});
