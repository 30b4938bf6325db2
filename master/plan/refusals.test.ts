/** The masters show the answer of a shard's leader, and guess only for hosts that report none. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { WriteRefusal } from "../../shared/types/capacity.js";
import { World } from "../../test/sim/planner/planner-world.js";

const DISK: WriteRefusal = { accepts: "nothing", cause: "disk", peerId: "", takesEntries: true };

/** One shard on three hosts. The leader's host comes first. */
function threeHosts() {
  const world = World.ready(3, [{}]);
  world.balanceUntilMs = 0;
  const { membership, leader } = world.shards.get(1) ?? assert.fail();
  const members = [...membership.voters].sort(([a], [b]) => Number(b === leader) - Number(a === leader));
  const hosts = members.map(([, hostId]) => world.hosts.get(hostId) ?? assert.fail());
  const shown = (...refusals: (WriteRefusal | undefined)[]): string => {
    for (const [i, host] of hosts.entries())
      Object.assign([...world.replicasOn(host)][0] ?? {}, { refusal: refusals[i] });
    world.run(2_000);
    return world.lastPlan?.shards.find(({ shardId }) => shardId === 1)?.refusal ?? "";
  };
  return { hosts, ids: hosts.map(({ hostId }) => hostId), shown };
}

test("each cause is named with its host, until it ends", () => {
  const { ids, shown } = threeHosts();
  const [leader, peerId = ""] = ids;
  assert.equal(shown({ ...DISK, cause: "log" }), `the log of its leader's host ${leader} is full`);
  assert.equal(shown(DISK), `the disk of its leader's host ${leader} is full`);
  assert.equal(shown({ ...DISK, cause: "heap" }), `the heap of host ${leader} is full`);
  assert.equal(shown({ ...DISK, cause: "heap", peerId }), `the heap of host ${peerId} is full`);
  const memory = { ...DISK, cause: "memory" } as const;
  assert.equal(shown({ ...DISK, cause: "heap", peerId }, memory), `the memory of host ${peerId} is full`);
  assert.equal(shown(), "");
});

test("followers count only if those that store entries are no quorum", () => {
  const { ids, shown } = threeHosts();
  const full = { ...DISK, takesEntries: false };
  assert.equal(shown(undefined, DISK, DISK), "");
  assert.equal(shown(undefined, full), "");
  assert.match(
    shown(undefined, full, full),
    new RegExp(`^its quorum needs the full disk of host (${ids[1]}|${ids[2]})$`),
  );
});

test("a shard that writes on the reserve of a disk does not count", () => {
  const { hosts, shown } = threeHosts();
  for (const host of hosts) host.disk.diskFull = true;
  assert.equal(shown(), "");
});
