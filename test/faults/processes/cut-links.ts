/**
 * Cuts single links between three machines and their client, under calls. No call may fail, no shard may be reported
 * unavailable unless it elects a leader, and `recover` may offer nothing.
 */
import assert from "node:assert/strict";
import type { TestContext } from "node:test";
import { setTimeout as pause } from "node:timers/promises";
import { type ManagedShard, MasterClient } from "../../../shared/client/index.js";
import { Callers, until } from "../../kit/callers.js";
import { type LinkEnd, type Machines, withMachines } from "../../kit/machines.js";

export interface Cut {
  readonly from: LinkEnd;
  readonly to: LinkEnd;
  readonly isOneWay: boolean;
}

const DOWN_AFTER_MS = 6_000;
/** Long enough for a silent host to count as disconnected, and so for `recover` to take it for lost. */
const CUT_MS = 0.8 * DOWN_AFTER_MS;
const POLL_MS = 200;
/** A call waits for an unreachable master, and for the answers of silent hosts. */
const LONG_TIMEOUT = { timeoutMs: 30_000 };

/** All six links. */
export function linksOf({ a, b, c }: Machines): [LinkEnd, LinkEnd][] {
  return [
    [a, b],
    [b, c],
    [c, a],
    ["client", a],
    ["client", b],
    ["client", c],
  ];
}

export function cutInTurn(t: TestContext, tls: boolean, cutsOf: (world: Machines) => readonly Cut[]): Promise<void> {
  return withMachines(t, { tls, settings: `downAfter: ${DOWN_AFTER_MS}ms\nrttMs: 100\n` }, async (world) => {
    await world.found(6);
    const callers = new Callers();
    t.after(() => callers.stop());
    await callers.start(() => world.connect());
    await callers.awaitProgress("before the first cut");
    for (const cut of cutsOf(world)) {
      const name = [cut.from, cut.to]
        .map((end) => (end === "client" ? end : end.address))
        .join(cut.isOneWay ? " > " : " - ");
      const before = await termsOf(world);
      if (cut.isOneWay) world.cutOneWay(cut.from, cut.to);
      else world.cut(cut.from, cut.to);
      const unavailable = await watch(world, cut, name);
      await callers.awaitProgress(`with the cut ${name}`);
      assert.deepEqual(callers.failures.map(String), [], name);
      world.heal();
      await until(
        `all is well after the cut ${name}`,
        async () => (await world.admin.shards({ unhealthy: true })).length === 0,
      );
      // A report can fall into an election, and the masters are then right to miss a leader.
      const after = await termsOf(world);
      const wronged = unavailable.filter(({ shardId }) => after.get(shardId) === before.get(shardId));
      assert.deepEqual(wronged, [], name);
    }
    assert.deepEqual(callers.failures.map(String), []);
    await callers.verify(() => world.connect());
    const events = await world.admin.events(LONG_TIMEOUT);
    assert.deepEqual(
      events.filter(({ kind }) => kind === "shard.unavailable"),
      [],
    );
  });
}

async function termsOf({ admin }: Machines): Promise<Map<number, number>> {
  return await until("all shards have leaders", async () => {
    const terms = new Map((await admin.shards()).map(({ shardId, leaderTerm }) => [shardId, leaderTerm]));
    return [...terms.values()].includes(0) ? undefined : terms;
  });
}

/**
 * Asks a master that the client reaches, until the cut has lasted long enough and the masters hear all hosts again.
 * Resolves to the shards that were reported unavailable.
 */
async function watch(world: Machines, { from, to }: Cut, name: string): Promise<ManagedShard[]> {
  const { address } = world.all.find((machine) => machine !== from && machine !== to) ?? assert.fail();
  const admin = new MasterClient([`${address}:7401`], { tls: world.tls }, LONG_TIMEOUT);
  const endMs = performance.now() + CUT_MS;
  const unavailable: ManagedShard[] = [];
  const offered: unknown[] = [];
  try {
    await until(`the masters hear all hosts with the cut ${name}`, async () => {
      const [shards, plan, hosts] = await Promise.all([
        admin.shards(),
        admin.recoverShards({ dryRun: true }),
        admin.hosts(),
      ]);
      unavailable.push(...shards.filter(({ state }) => state === "unavailable"));
      offered.push(...plan.shards);
      await pause(POLL_MS);
      const areHeard = hosts.every(({ state }) => state !== "disconnected" && state !== "down");
      return offered.length > 0 || (areHeard && performance.now() > endMs);
    });
  } finally {
    admin.close();
  }
  assert.deepEqual(offered, [], name);
  return unavailable;
}
