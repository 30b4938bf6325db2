/**
 * Tests all small worlds: one to four hosts, a shard of one to three voters, and every host up, down or with a lagging
 * replica. No step costs the shard its quorum (M1) or breaks a rule of Watch (M2, M4). Everything that can be repaired
 * is, immediately or when the hosts are back, and everything else is left alone (V8). Then ten rounds of planning do
 * nothing (V1, V2, V4).
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { isChosen } from "../../test/kit/volume.js";
import { World } from "../../test/sim/planner/planner-world.js";
import { SHARD, Watch } from "../../test/sim/planner/small-world.js";

type State = "up" | "down" | "lagging";
const STATES: readonly State[] = ["up", "down", "lagging"];

interface Small {
  readonly hosts: number;
  readonly voters: number;
}

function shapes(): Small[] {
  const all: Small[] = [];
  for (let hosts = 1; hosts <= 4; hosts++) {
    for (let voters = 1; voters <= Math.min(hosts, 3); voters++) all.push({ hosts, voters });
  }
  return all;
}

/** Every combination of states, except for lagging hosts without a replica, which are equivalent to others. */
function* statesOf({ hosts }: Small, members: readonly number[]): Generator<readonly State[]> {
  for (let code = 0; code < STATES.length ** hosts; code++) {
    const states = Array.from({ length: hosts }, (_, i) => STATES[Math.floor(code / STATES.length ** i) % 3] ?? "up");
    if (states.every((state, i) => state !== "lagging" || members.includes(i + 1))) yield states;
  }
}

/** Commits entries that lagging replicas do not have. Then the hosts that must be down fail. */
function bring(watch: Watch, states: readonly State[]): void {
  const { world } = watch;
  const shard = world.shards.get(SHARD);
  assert.ok(shard !== undefined);
  shard.commit += 3_000;
  for (const [id, hostId] of shard.membership.voters) {
    const replica = world.hosts.get(hostId)?.replica(SHARD, id);
    if (replica !== undefined) replica.match = states[Number(hostId.slice(1)) - 1] === "lagging" ? 1 : shard.commit;
  }
  // The leader must have all entries, so a lagging leader is replaced.
  const full = [...shard.membership.voters].find(([, h]) => states[Number(h.slice(1)) - 1] === "up");
  if (full !== undefined) shard.leader = full[0];
  states.forEach((state, i) => {
    if (state === "down") world.kill(i + 1);
  });
}

for (const small of shapes()) {
  const { hosts, voters } = small;
  test(`M1, M2, M4, V1, V2, V8: all states of ${hosts} hosts with a shard of ${voters}`, () => {
    const members = new Watch(World.ready(hosts, [{ voters }])).hosts;
    const quorum = Math.floor(voters / 2) + 1;
    for (const [i, states] of [...statesOf(small, members)].entries()) {
      if (!isChosen(i, 5)) continue;
      const at = (state: State): number => members.filter((i) => states[i - 1] === state).length;
      // Committed entries must be on a quorum.
      if (at("lagging") > voters - quorum) continue;
      const watch = new Watch(World.ready(hosts, [{ voters }]));
      const name = `${states.join(" ")} (voters on ${members.join(" ")})`;
      assert.deepEqual(watch.hosts, members, name);
      const before = watch.membership;
      bring(watch, states);
      const down = states.filter((state) => state === "down").length;
      const outage = 2 * down >= hosts;
      if (at("down") <= voters - quorum && !outage && hosts - down >= voters) watch.assertHealed(name);
      else {
        watch.run(20_000);
        if (at("down") > voters - quorum || outage || hosts - down < voters) {
          assert.equal(watch.membership, before, `${name}: nothing can be repaired, and something was changed`);
        }
        watch.allBack();
        watch.assertHealed(`${name}, then all are back`);
        assert.equal(watch.membership, before, `${name}: all are back, and something was moved`);
      }
      watch.assertSafe(name);
    }
  });
}
