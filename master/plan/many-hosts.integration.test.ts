/** Tests placement with hundreds of hosts, of which only a random sample is checked if it contains an ideal one. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { longTest } from "../../test/kit/volume.js";
import { World } from "../../test/sim/planner/planner-world.js";

const HOSTS = 300;

longTest("new shards are spread evenly; the only host that can take one is found", () => {
  const world = World.ready(HOSTS);
  world.host(200).apps = ["rare"];
  world.run(2_000);
  for (let n = 0; n < HOSTS; n++) world.createShard();
  const counts = [...world.state.view().placedCounts.values()].filter((count) => count > 0);
  assert.ok(counts.length > HOSTS - 10, `${counts.length} hosts are used`);
  assert.ok(Math.max(...counts) <= 5, `3 each, and up to ${Math.max(...counts)}`);
  world.createShard({ app: "rare", voters: 1 });
  const { shards } = world.state.view();
  assert.deepEqual(
    [...shards.values()].filter(({ spec }) => spec.app === "rare").map(({ bootstrap }) => bootstrap[0]?.hostId),
    ["h200"],
  );
});

test("a small zone is used by every shard that has no voter there", () => {
  const world = World.ready(HOSTS, [], (i) => ({ zone: i <= 4 ? "small" : `z${i % 2}` }));
  for (let n = 0; n < 50; n++) world.createShard();
  const { shards, hosts } = world.state.view();
  for (const { bootstrap } of shards.values()) {
    assert.equal(new Set(bootstrap.map(({ hostId }) => hosts.get(hostId)?.labels["zone"])).size, 3);
  }
});
