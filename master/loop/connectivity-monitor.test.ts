/** Tests that a master reports its own observations. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { Bus } from "../../shared/bus/port.js";
import { silentLogger } from "../../shared/env/env.js";
import { VirtualWorld } from "../../test/kit/virtual-world.js";
import { ConnectivityMonitor } from "./connectivity-monitor.js";

test("a host that becomes Down is reported at the next tick, and once", async () => {
  const world = new VirtualWorld(1);
  const { env } = world.hostEnv(silentLogger);
  const bus: Pick<Bus, "publish" | "subscribe" | "status" | "onStatus"> = {
    publish: () => {},
    subscribe: () => ({ close: () => {} }),
    status: () => ({ connected: true, connects: 1, lost: 0 }),
    onStatus: () => () => {},
  };
  const detector = {
    downs: 0,
    onProbe: () => {},
    onLink: () => {},
    onStall: () => {},
    tick: () => {},
    aloneMs: () => 0,
    reportIntervalMs: 1_000,
  };
  const reportedMs: number[] = [];
  const times = { tickMs: 250, loopLagMs: 1_000 };
  const onDown = () => reportedMs.push(world.nowMs);
  const watch = new ConnectivityMonitor({ env, bus, detector, deploymentId: 1, masterId: "1", ...times, onDown });
  watch.start();
  await world.run(1_100);
  assert.deepEqual(reportedMs, []);
  detector.downs = 2;
  await world.run(5_000);
  assert.deepEqual(reportedMs, [1_250]);
  watch.stop();
});
