/** An `authorize` that uses the state, on a leader that was replaced and does not know it. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { defined } from "../../../shared/assert.js";
import { isOpError } from "../../../shared/errors.js";
import { defineObject } from "../../../shared/objects/define.js";
import { unwrapAnswer } from "../../../shared/objects/handle.js";
import { encodeValue } from "../../../shared/objects/value.js";
import { SimObjects, shardOf } from "../../../test/sim/hosts/sim-objects.js";

const KEY = "a";
const SHARD = shardOf(KEY);
const Room = defineObject("room", {
  initial: () => ({ members: ["ann"], said: [] as string[] }),
  authorize: (caller, _key, _name, { state }) => caller === undefined || state.members.includes(caller),
  commands: {
    leaveTo: ({ state }, name: string) => void state.members.splice(0, 1, name),
    say: ({ state, caller = "" }) => void state.said.push(caller),
  },
  queries: { said: ({ state }) => state.said },
});

test("a deposed leader neither refuses a new member nor serves a removed one", async () => {
  const objects = await SimObjects.open(1, Room);
  const { cluster } = objects;
  const { world } = cluster;
  let number = 0;
  const attempt = (host: number, caller: string, name: string): Promise<string> => {
    const id = { client: caller, number: ++number, latestMs: world.wallClockMs + 60_000, confirmed: 0 };
    const call = { shardId: SHARD, type: "room", key: KEY, name, args: encodeValue([], "arguments"), id, caller };
    return defined(cluster.host(host).objects, "the objects of a host")
      .call(call, { timeoutMs: 20_000 })
      .then(
        () => "ok",
        (error) => (isOpError(error) ? error.code : String(error)),
      );
  };
  const old = await cluster.leader(SHARD);
  assert.equal(await world.until(attempt(old, "ann", "say")), "ok");

  objects.isolate(old);
  const stale = ["ann", "bob"].flatMap((caller) => ["say", "said"].map((name) => attempt(old, caller, name)));
  await world.when("another leader", () => ![old, -1].includes(cluster.leaderNow(SHARD)));
  const next = cluster.leaderNow(SHARD);
  await world.until(objects.call(KEY, "leaveTo", ["bob"], next));
  for (const end of await world.until(Promise.all(stale))) assert.match(end, /^DL_ERR_(?!NOT_AUTHORIZED)/);

  cluster.network.heal();
  assert.equal(await world.until(attempt(next, "ann", "say")), "DL_ERR_NOT_AUTHORIZED");
  assert.equal(await world.until(attempt(next, "bob", "say")), "ok");
  assert.deepEqual(unwrapAnswer(await world.until(objects.call(KEY, "said"))), ["ann", "bob"]);
  await objects.settle();
  await cluster.close();
});
