/**
 * Tests operator commands in all small worlds: 4 hosts, a shard of 3 members, and every host up, down or lagging. No
 * action is unsafe (M1), and every goal that can be reached is (V1, V2).
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { isChosen } from "../../test/kit/volume.js";
import { specOf, TIMING, World } from "../../test/sim/planner/planner-world.js";
import { explainShard } from "./index.js";

function explain(world: World): string {
  return explainShard(world.view(), 0, 1).join("\n");
}

/** Host numbers of the shard's voters. */
function memberHosts(world: World): number[] {
  return [...(world.shards.get(1)?.membership.voters.values() ?? [])].map((h) => Number(h.slice(1)));
}

type State = "up" | "down" | "lagging";
const STATES: readonly State[] = ["up", "down", "lagging"];

/** Stops the hosts that must be down, and makes lagging replicas lose nearly all entries. */
function bring(world: World, states: readonly State[]): void {
  const shard = world.shards.get(1);
  if (shard === undefined) return;
  shard.commit += 3_000;
  let leads = 0;
  for (const [id, hostId] of [...shard.membership.voters, ...shard.membership.witnesses]) {
    const state = states[Number(hostId.slice(1)) - 1];
    const replica = world.hosts.get(hostId)?.replica(1, id);
    if (replica === undefined) continue;
    replica.match = state === "lagging" ? 1 : shard.commit;
    if (state === "up" && leads === 0 && shard.membership.voters.has(id)) leads = id;
  }
  if (leads !== 0) shard.leader = leads;
  states.forEach((state, i) => {
    if (state === "down") world.kill(i + 1);
  });
}

interface AdminCase {
  readonly name: string;
  readonly spec: { readonly voters: number; readonly witnesses?: number };
  /** Gives the operator's command. It drains the first `drained` hosts, which then cannot hold replicas. */
  readonly give: (world: World) => void;
  readonly drained: number;
  readonly members: number;
}

const drainOne = (world: World): void => {
  world.commit({ kind: "drainHosts", hostIds: ["h1"], draining: true, reason: "", atMs: 1 });
};
const request = (spec: Parameters<typeof specOf>[0]) => (world: World) => {
  world.commit({ kind: "updateSpec", shardId: 1, spec: specOf(spec), atMs: 1 });
};
const CASES: readonly AdminCase[] = [
  { name: "drain h1", spec: { voters: 3 }, give: drainOne, drained: 1, members: 3 },
  { name: "down to one voter", spec: { voters: 3 }, give: request({ voters: 1 }), drained: 0, members: 1 },
  {
    name: "a pair and a witness",
    spec: { voters: 3 },
    give: request({ voters: 2, witnesses: 1 }),
    drained: 0,
    members: 3,
  },
  { name: "drain h1 of a pair", spec: { voters: 2, witnesses: 1 }, give: drainOne, drained: 1, members: 3 },
];

for (const adminCase of CASES) {
  test(`M1, V1, V2: the ${STATES.length ** 4} states of 4 hosts, then: ${adminCase.name}`, () => {
    for (let code = 0; code < STATES.length ** 4; code++) {
      if (!isChosen(code, 5)) continue;
      const states = [0, 1, 2, 3].map((i) => STATES[Math.floor(code / STATES.length ** i) % STATES.length] ?? "up");
      const world = World.ready(4, [adminCase.spec]);
      world.run(3_000);
      const members = [
        ...(world.shards.get(1)?.membership.voters.values() ?? []),
        ...(world.shards.get(1)?.membership.witnesses.values() ?? []),
      ].map((h) => Number(h.slice(1)));
      bring(world, states);
      // A command given at the time of a failure may be executed before the failure is noticed.
      world.run(TIMING.suspectMs + 500);
      adminCase.give(world);
      const living = members.filter((i) => states[i - 1] !== "down").length;
      const down = states.filter((s) => s === "down").length;
      const places = states.filter((s, i) => s !== "down" && i >= adminCase.drained).length;
      const name = `${adminCase.name}: ${states.join(" ")} (members ${members.join(" ")})`;
      // Without an up-to-date replica there can be no leader, which the small world does not check.
      const informed = members.some((i) => states[i - 1] === "up" && memberHosts(world).includes(i));
      if (!informed) continue;
      if (living >= 2 && down < 2 && places >= adminCase.members) {
        const gone = (): boolean => adminCase.drained === 0 || !memberHosts(world).includes(1);
        assert.ok(
          world.runUntil(() => world.whole && gone(), 120_000),
          `${name}\n${explain(world)}`,
        );
        world.run(TIMING.zombieHoldMs + 10_000);
        for (let i = 0; i < 10; i++) assert.deepEqual(world.step().actions, [], name);
      } else world.run(20_000);
      assert.deepEqual(world.violations, [], name);
    }
  });
}
