/** When a host counts as silent, in virtual time. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { VirtualWorld } from "../../../test/kit/virtual-world.js";
import { pause, silentLogger } from "../../env/env.js";
import { HostLivenessMonitor } from "./liveness-monitor.js";

/** Returns when a host falls silent that answers no call, and pings after `pingMs`. */
async function silentAfterMs(pingMs: number, replacedMs: number | undefined): Promise<number | undefined> {
  const world = new VirtualWorld(1);
  const { env } = world.hostEnv(silentLogger);
  let silentMs: number | undefined;
  const monitor = new HostLivenessMonitor(
    { ...env, wallClockMs: env.now },
    {
      ping: () => pause(env.timers, pingMs).then(() => true),
      hadTraffic: () => false,
      onSilent: () => {
        silentMs ??= world.nowMs;
      },
    },
  );
  monitor.leaderNews = { onQuiet: () => {}, onOverdue: () => {} };
  monitor.add({ isWaiting: () => true, onSilent: () => {} });
  if (replacedMs !== undefined) env.timers.after(replacedMs, () => monitor.onLeaderReplaced());
  await world.run(5_000);
  return silentMs === undefined ? undefined : Math.round(silentMs / 50) * 50;
}

test("a host that answers no ping is silent after 2 s, or as soon as one of its leaders is replaced", async () => {
  assert.equal(await silentAfterMs(60_000, undefined), 2_000);
  assert.equal(await silentAfterMs(60_000, 700), 750);
  assert.equal(await silentAfterMs(60_000, 100), 650);
});

test("a slow host is not silent, nor is a host whose leader moves while it answers pings", async () => {
  assert.equal(await silentAfterMs(1_200, undefined), undefined);
  for (let replacedMs = 0; replacedMs < 1_500; replacedMs += 100)
    assert.equal(await silentAfterMs(120, replacedMs), undefined);
});
