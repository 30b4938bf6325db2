/**
 * Collections and indexes on disk, on real processes: a host is replaced, and then all are killed at once. The same
 * deployment then shows their limits.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { eventually } from "../kit/wait.js";
import { LONG_TIMEOUT, Rooms } from "./kit-rooms.js";
import { checkLimits } from "./kit-rooms-limits.js";

test("follow has no gap or repeat, find agrees with a scan, and the replicas are equal", async (t) => {
  const rooms = await Rooms.open(t);
  const { cluster } = rooms;
  await cluster.startHosts(4);
  await rooms.start();
  await rooms.progress();
  await rooms.compactLogs();
  const held = await rooms.replicas();
  const victim = cluster.liveHosts[held.findIndex((count) => count > 0)] ?? assert.fail();
  await victim.process.kill();
  await rooms.progress();
  const isReplaced = async () => (await rooms.replicas()).reduce((sum, count) => sum + count) === 9;
  await eventually("the host is replaced", isReplaced, LONG_TIMEOUT.timeoutMs);
  await rooms.healthy();
  const hosts = cluster.liveHosts;
  await Promise.all(hosts.map((host) => host.process.kill()));
  await Promise.all(hosts.map((host) => cluster.restartHost(host)));
  await rooms.progress();
  await rooms.check();
  await t.test(
    "limits are reached at their value and refused above it, over gRPC and HTTP, on both storages",
    async () => {
      await rooms.create("memory", "memory", 1);
      for (const keyspace of ["main", "memory"]) await checkLimits(rooms, keyspace);
      await rooms.healthy();
      await rooms.healthy("memory");
      const { equal, findings } = await cluster.control.scrub(LONG_TIMEOUT);
      assert.deepEqual([equal, findings], [4, []]);
    },
  );
});
