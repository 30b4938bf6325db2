/** Tests the defaults of new shards, and repeated creations, through the client with real masters. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { MasterClient } from "../../shared/client/index.js";
import { Deployment } from "../../test/kit/deployment.js";
import { eventually, HANG_MS } from "../../test/kit/wait.js";

const TIMEOUT = { timeoutMs: HANG_MS };
const KV = { app: "kv", ...TIMEOUT };
const INITIAL = { voters: 3, nonVoters: 0, witnesses: 0, place: [] };

test("defaults of new shards", async (t) => {
  const d = await Deployment.open(t, 3);
  const masters = new MasterClient(d.members.map(({ apiAddress }) => apiAddress));
  t.after(() => masters.close());
  await eventually("all masters know defaults", async () => (await masters.status(TIMEOUT)).featureLevel >= 2);
  const specOf = async (shardId: number) => {
    const { voters, nonVotings: nonVoters, witnesses, placement: place } = await masters.shard(shardId, TIMEOUT);
    return { voters, nonVoters, witnesses, place };
  };
  const events = async (kind: string) => (await masters.events(TIMEOUT)).filter((event) => event.kind === kind);
  const old = await masters.createShards(2, { ...KV, key: "old" });
  const changed = { ...INITIAL, voters: 2, witnesses: 1, place: ["vary=machine"] };

  await t.test("they change field by field, and not by a dry run or by wrong values", async () => {
    assert.equal((await masters.setShardDefaults({ voters: 5 }, { dryRun: true, ...TIMEOUT })).voters, 5);
    for (const wrong of [{ voters: 0 }, { witnesses: 3 }, { place: ["x"] }, { place: Array(33).fill("cover=a") }]) {
      await assert.rejects(masters.setShardDefaults(wrong, TIMEOUT), { code: "DL_ERR_INVALID_ARGUMENT" });
    }
    assert.deepEqual(await masters.shardDefaults(TIMEOUT), INITIAL);
    await masters.setShardDefaults({ voters: 2, witnesses: 1 }, TIMEOUT);
    assert.deepEqual(await masters.setShardDefaults({ place: changed.place }, { by: "ann", ...TIMEOUT }), changed);
    const last = (await events("shard.defaults")).at(-1);
    assert.equal(last?.text, "2 voters, 0 non-voters, 1 witness, vary=machine: by ann");
  });

  await t.test("a repeated key returns its shards although the defaults differ, and records no event", async () => {
    const before = await events("shard.created");
    assert.deepEqual(await masters.createShards(2, { ...KV, key: "old" }), old);
    assert.deepEqual(await events("shard.created"), before);
    assert.deepEqual(await specOf(1), INITIAL);
    await assert.rejects(masters.createShards(2, { ...KV, key: "old", voters: 1 }), /voters 3, not voters 1/);
    await masters.deleteShard(2, TIMEOUT);
    await assert.rejects(masters.createShards(2, { ...KV, key: "old" }), /which is deleted/);
  });

  await t.test(
    "a new shard gets the defaults that its creator does not override; zero and no rules count as given",
    async () => {
      assert.deepEqual(await specOf(await masters.createShard(KV)), changed);
      const bare = await masters.createShard({ ...KV, witnesses: 0, place: [] });
      assert.deepEqual(await specOf(bare), { ...INITIAL, voters: 2 });
      await assert.rejects(masters.createShard({ ...KV, voters: 1 }), /witnesses is 1.*drumline shard defaults/);
    },
  );

  await t.test("a keyspace that is created twice is recorded once", async () => {
    await masters.createKeyspace("accounts", { ...KV, shards: 1 });
    await masters.createKeyspace("accounts", { ...KV, shards: 1 });
    assert.equal((await events("keyspace.created")).length, 1);
  });

  await t.test("the next leading master has them, and a reset ends them", async () => {
    await d.closeMaster(await d.leaderId());
    assert.deepEqual(await masters.shardDefaults(TIMEOUT), changed);
    assert.deepEqual(await masters.setShardDefaults({}, { reset: true, ...TIMEOUT }), INITIAL);
  });
});
