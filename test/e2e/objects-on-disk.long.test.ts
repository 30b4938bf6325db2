/** Collections and indexes on disk, on real processes: a host is replaced, and then all are killed at once. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { eventually } from "../kit/wait.js";
import { PATIENT, Rooms } from "./kit-rooms.js";

test("follow has no gap or repeat, find agrees with a scan, and the replicas are equal", async (t) => {
  const rooms = await Rooms.open(t);
  const { cluster } = rooms;
  await cluster.startHosts(4);
  await rooms.start();
  await rooms.progress();
  await rooms.compactLogs();
  const members = async () =>
    (await cluster.control.shards()).flatMap((shard) => shard.replicas.map(({ hostId }) => hostId));
  const victim = cluster.host((await members())[0] ?? "") ?? assert.fail();
  await victim.process.kill();
  await rooms.progress();
  const isReplaced = async () => (await members()).every((hostId) => cluster.host(hostId) !== victim);
  await eventually("the host is replaced", isReplaced, PATIENT.timeoutMs);
  await rooms.healthy();
  const hosts = cluster.liveHosts;
  await Promise.all(hosts.map((host) => host.process.kill()));
  await Promise.all(hosts.map((host) => cluster.restartHost(host)));
  await rooms.progress();
  await rooms.check();
});
