/** On real hosts, a read that reaches a replica which cannot store a made-up value continues on the runner. */
import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { test } from "node:test";
import { ShardClient } from "../../../shared/client/index.js";
import { unwrapAnswer } from "../../../shared/objects/handle.js";
import { decodeWatchAnswer, encodeWatchQuery } from "../../../shared/objects/watch-codec.js";
import { ObjectHosts, shardOf } from "../../../test/kit/object-hosts.js";
import { defineObject, encodeValue } from "../../objects.js";

function userOf(added: () => object) {
  return defineObject("user", {
    initial: () => ({ visits: 0, ...added() }),
    commands: { visit: ({ state }) => ++state.visits },
    queries: { get: ({ state }) => state },
  });
}

test("queries and watches get the stored id, whichever host they ask first", async (t) => {
  const objects = await ObjectHosts.open(t, userOf(Object), "disk");
  const keys = Array.from({ length: 24 }, (_, at) => `k${at}`);
  await Promise.all(keys.map((key) => objects.call(key, "visit")));
  objects.definition = userOf(() => ({ id: randomUUID() }));
  for (const host of [0, 1, 2]) await objects.restart(host);
  const read = async (key: string, at: number): Promise<unknown> => {
    if (at % 2 === 0) return await objects.call(key, "get");
    // A new client does not know the leader.
    const addresses = [0, 1, 2].map((host) => objects.hosts.host((at + host) % 3).apiAddress);
    const client = new ShardClient(async () => addresses);
    t.after(() => client.close());
    const query = encodeWatchQuery({ type: "user", key, name: "get", args: encodeValue([], "arguments") });
    for await (const { value } of client.watch(shardOf(key), query, { timeoutMs: 200_000 }))
      return unwrapAnswer(decodeWatchAnswer(value, 0));
    return assert.fail("the watch has ended");
  };
  const answers = await Promise.all(keys.map(read));
  await objects.settle();
  assert.deepEqual(
    answers,
    keys.map((key) => objects.machines([shardOf(key)])[0]?.find("user", key)?.state),
  );
  assert.equal(new Set(answers.map((state) => Object(state).id)).size, keys.length);
});
