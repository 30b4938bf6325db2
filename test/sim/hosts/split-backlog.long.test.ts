/** Tests the request to freeze a shard that has undelivered messages. */

import assert from "node:assert/strict";
import { test } from "node:test";
import { runSplitPhaseRequest, type SplitRequestContext } from "../../../nodehost/agent/split-requests.js";
import { defineObject } from "../../../nodehost/objects.js";
import type { ObjectCall } from "../../../shared/objects/port.js";
import { ELSEWHERE, SplitShards } from "../../kit/split-shards.js";

const Box = defineObject("box", {
  initial: () => ({}),
  commands: {
    take(_, _text: string) {},
    tell({ send }, key: string, bytes: number) {
      send(Box, key, "take", "x".repeat(bytes));
    },
  },
});

function freeze(shards: SplitShards): Promise<void> {
  const { env, world, splits } = shards;
  const objects = { splits, call: (call: ObjectCall) => shards.replica().calls.call(call, {}) };
  const on = { env, host: { objects, splitOf: () => splits.splitOf(1) } } as unknown as SplitRequestContext;
  return world.until(runSplitPhaseRequest(on, 1, { kind: "freeze", replicaId: 1, splitId: 1 }));
}

test("a shard stays open while another shard does not accept its messages, and is sealed once it does", async () => {
  const shards = new SplitShards([Box]);
  shards.away.add(ELSEWHERE.shardId);
  await shards.call("a", "tell", [ELSEWHERE.key, 1]);
  await shards.world.run(100);
  await assert.rejects(freeze(shards), /not frozen, because its messages wait for shard 99/);
  assert.equal(shards.machine().isFrozen, false);
  shards.away.clear();
  await freeze(shards);
  assert.ok(shards.machine().split.sealedIndex > 0);
});

test("slow deliveries keep a shard open too, unless they go to the shard itself", async () => {
  for (const target of [ELSEWHERE.key, "b"]) {
    const shards = new SplitShards([Box]);
    await shards.call("a", "tell", [target, 1]);
    shards.commitMs = 500;
    await shards.world.until(
      Promise.all(Array.from({ length: 48 }, (_, at) => shards.send(`k${at}`, "tell", [target, 60_000]))),
    );
    await shards.world.run(1_000);
    await assert.rejects(freeze(shards), { code: "DL_ERR_SHARD_NOT_READY" });
    assert.equal(shards.machine().isFrozen, target === "b");
  }
});
