/** A shard that fills the log of its host refuses commands without running them. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { OpError } from "../../../shared/errors.js";
import { ObjectShards } from "../../../test/kit/object-shards.js";
import { defineObject } from "../../objects.js";

test("commands are refused before they run, and run again once the log has room", async () => {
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
