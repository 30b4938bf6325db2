/** Collections and indexes on disk, on real processes, while the disk of one host is full. Needs root. */
import { join } from "node:path";
import { test } from "node:test";
import { noSmallDisk, SmallDisk } from "../kit/small-disk.js";
import { Rooms } from "./kit-rooms.js";

test("a host whose disk was full catches up, also if it is killed then", { skip: noSmallDisk }, async (t) => {
  const rooms = await Rooms.open(t);
  const disk = await SmallDisk.mount(t, "tmpfs", 400);
  await rooms.cluster.startHosts(2);
  const host = await rooms.cluster.startHostOn(join(disk.path, "host"));
  await rooms.start();
  // Large enough that the tables are written again and again.
  rooms.chars = 50_000;
  for (const isKilled of [false, true]) {
    await rooms.progress();
    disk.fill();
    await rooms.progress(30);
    if (isKilled) await host.process.kill();
    disk.free();
    if (isKilled || !host.process.running) await rooms.cluster.restartHost(host);
  }
  rooms.chars = 100;
  await rooms.progress();
  await rooms.check();
});
