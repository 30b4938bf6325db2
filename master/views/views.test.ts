/** Tests what operators are shown about hosts and operations. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { World } from "../../test/sim/planner/planner-world.js";
import { explainShard } from "../plan/index.js";
import { toDetailedShardMessage } from "./shard-views.js";
import { buildHostListReply } from "./views.js";

test("the host list does not count the leader of a retired shard", () => {
  const world = World.ready(3, [{}, {}, {}]);
  world.run(10_000);
  const sum = (what: "leaders" | "replicas"): number =>
    buildHostListReply(world.view()).hosts.reduce((total, { load }) => total + (load?.[what] ?? 0), 0);
  assert.deepEqual([sum("leaders"), sum("replicas")], [3, 9]);
  const times = { pauseMaxMs: 1, begunAtMs: 0, changedAtMs: 0 };
  world.state.splits.set(1, { shardId: 1, splitId: 1, keyspace: "", stage: "done", children: [], ...times });
  assert.deepEqual([sum("leaders"), sum("replicas")], [2, 9]);
});

test("a count of one is followed by the singular", () => {
  const world = World.ready(3, [{ voters: 1 }, { voters: 3 }]);
  world.run(10_000);
  const explained = (shardId: number): string => explainShard(world.view(), world.nowMs, shardId).join("\n");
  assert.match(explained(1), /wanted 1 voter,/);
  assert.match(explained(2), /wanted 3 voters,/);
});

test("a host's used disk is that of its file system, not the size of its log", () => {
  const world = World.ready(1);
  Object.assign(world.host(1).disk, { diskUsedBytes: 1, diskFreeBytes: 79, diskSizeBytes: 100 });
  world.step();
  assert.equal(buildHostListReply(world.view()).hosts[0]?.load?.diskUsedBytes, 21);
});

test("the applied index of a replica on a silent host is marked with its age", () => {
  const world = World.ready(3, [{}]);
  world.host(1).linked = false;
  world.run(10_000);
  const { replicas } = toDetailedShardMessage(world.view(), world.step(), 1);
  const marked = replicas.filter(({ appliedAgeMs }) => appliedAgeMs !== undefined);
  assert.deepEqual(
    marked.map(({ hostId, appliedAgeMs = 0 }) => [hostId, appliedAgeMs >= 10_000]),
    [["h1", true]],
  );
});
