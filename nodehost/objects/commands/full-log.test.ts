/** A command does not run while its host would not take the outcome. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { OpError } from "../../../shared/errors.js";
import { SMALL_WRITE_BYTES_MAX, UNLIMITED_WRITE_ADMISSION } from "../../../shared/types/capacity.js";
import { FEATURE_LEVEL_MAX } from "../../../shared/types/features.js";
import { ObjectShards } from "../../../test/kit/object-shards.js";
import { defineObject } from "../../objects.js";
import { commitEntry, type ReplicaPort } from "../ports/replica-port.js";

test("commands are refused before they run, and run again once the log has free space", async () => {
  let runs = 0;
  const Counter = defineObject("counter", {
    initial: () => ({ count: 0 }),
    commands: {
      add({ state }) {
        runs += 1;
        return ++state.count;
      },
    },
  });
  const shards = new ObjectShards([Counter]);
  assert.equal(await shards.call("a", "add", []), 1);
  shards.logRefusal = new OpError("DL_ERR_SYSTEM_BUSY", "shard 1 fills the log of this host");
  await assert.rejects(shards.call("a", "add", []), { code: "DL_ERR_SYSTEM_BUSY", outcome: "rejected" });
  assert.equal(runs, 1);
  shards.logRefusal = undefined;
  assert.equal(await shards.call("a", "add", []), 2);
});

test("commands wait for capacity among the writes in flight, in their order and within their timeout", async () => {
  const List = defineObject("list", {
    initial: () => ({ items: [] as number[] }),
    commands: { add: ({ state }, item: number) => state.items.push(item) },
  });
  const shards = new ObjectShards([List]);
  shards.hasRoom = false;
  const late = assert.rejects(shards.send("a", "add", [0]), { code: "DL_ERR_TIMEOUT", outcome: "rejected" });
  await shards.world.run(9_000);
  const lengths = Promise.all([1, 2].map((item) => shards.send("a", "add", [item])));
  await shards.world.until(late);
  shards.hasRoom = true;
  assert.equal(shards.resume?.(), true);
  assert.deepEqual(await shards.world.until(lengths), [1, 2]);
  assert.equal(shards.resume?.(), false);
});

test("a large entry of another kind is refused while there is no capacity, and a small one passes", async () => {
  const propose: ReplicaPort["propose"] = (_entry, _timeoutMs, settled) =>
    settled({ code: "completed", index: 1, result: { value: 0 } });
  const replica = {
    capacity: { ...UNLIMITED_WRITE_ADMISSION, hasRoom: () => false },
    machine: { level: FEATURE_LEVEL_MAX },
    propose,
  } as unknown as ReplicaPort;
  await commitEntry(replica, new Uint8Array(SMALL_WRITE_BYTES_MAX));
  const busy = { code: "DL_ERR_SYSTEM_BUSY", outcome: "rejected" };
  await assert.rejects(commitEntry(replica, new Uint8Array(SMALL_WRITE_BYTES_MAX + 1)), busy);
});
