/**
 * Tests a second failure during a repair: every host fails in every way, at each time at which the planner acts. No
 * action is unsafe (M1, M2, M4), and when all hosts are back, the shard is complete and stays so (V1, V2, V4).
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { isChosen } from "../../test/kit/volume.js";
import { World } from "../../test/sim/planner/planner-world.js";
import { HEAL_MS, SHARD, Watch } from "../../test/sim/planner/small-world.js";

type Blow = "down" | "wiped";
const BLOWS: readonly Blow[] = ["down", "wiped"];

function strike(world: World, blow: Blow, host: number): void {
  world.kill(host);
  if (blow === "wiped") world.start(host, true);
}

/** A world in which the first member has failed, and its repair has progressed until `atMs`. */
function repairing(first: Blow, atMs: number): Watch {
  const world = World.ready(4, [{ voters: 3 }]);
  const watch = new Watch(world);
  strike(world, first, watch.hosts[0] ?? 1);
  while (world.nowMs < atMs) watch.step();
  return watch;
}

for (const first of BLOWS) {
  test(`M1, M2, M4, V1, V2: a member is ${first}; then each host meets each fate at each moment of its repair`, () => {
    const alone = repairing(first, 0);
    alone.busyMs.length = 0;
    assert.ok(alone.until(() => alone.busyMs.length > 0 && alone.world.whole, HEAL_MS));
    const moments = [...new Set(alone.busyMs)];
    assert.ok(moments.length >= 6, `${moments.length} moments`);
    for (const [i, atMs] of moments.entries()) {
      if (!isChosen(i, 4)) continue;
      for (const blow of BLOWS) {
        for (let host = 1; host <= 4; host++) {
          const watch = repairing(first, atMs);
          const { world } = watch;
          if (!world.host(host).up) continue;
          strike(world, blow, host);
          watch.run(15_000);
          const name = `${first}, then ${blow} of host ${host} at ${atMs}`;
          watch.allBack();
          // A voter that is removed is of no use when its host returns, just like one that was wiped.
          const isFirstGone = first === "wiped" || watch.membership.voters.size < 3;
          const lost = isFirstGone && blow === "wiped" && !hasData(watch);
          if (lost) watch.run(20_000);
          else watch.assertHealed(name);
          watch.assertSafe(name);
        }
      }
    }
  });
}

/** True if a quorum of the members still has its data. */
function hasData({ world, membership }: Watch): boolean {
  const held = [...membership.voters].filter(
    ([id, hostId]) => world.hosts.get(hostId)?.replica(SHARD, id) !== undefined,
  );
  return held.length > membership.voters.size / 2;
}
