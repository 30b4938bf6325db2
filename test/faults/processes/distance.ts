/** Deployments whose machines are far apart, for distance.root.test.ts, distance.manual.test.ts and the benchmark. */
import assert from "node:assert/strict";
import type { TestContext } from "node:test";
import { setTimeout as pause } from "node:timers/promises";
import { HostClient, type ManagedShard } from "../../../shared/client/index.js";
import { Callers, until } from "../../kit/callers.js";
import { MACHINE_TEST, type Machines, withMachines } from "../../kit/machines.js";
import { missing } from "../../kit/needs.js";
import type { Machine } from "../../kit/network/machines.js";

export const DISTANCE_TEST = { ...MACHINE_TEST, skip: missing("ip", "nats-server", "python3") };
export const LONG_TIMEOUT = { timeoutMs: 120_000 };

export interface Run {
  readonly settings: string;
  readonly shards: number;
  /**
   * A deployment has settled when nothing has moved for this long. Balancing can wait four times `downAfter`: half of that
   * for a new host to warm up, and half for the difference to last.
   */
  readonly settleMs: number;
  readonly watchMs: number;
}

export async function startCallers(t: TestContext, world: Machines): Promise<Callers> {
  const callers = new Callers();
  t.after(() => callers.stop());
  await callers.start(() => world.connect());
  await callers.awaitProgress("at first");
  return callers;
}

/** The state of each shard, and the machines of its leader and voters. */
export async function placesOf({ admin, all }: Machines) {
  const [hosts, shards] = await Promise.all([admin.hosts(LONG_TIMEOUT), admin.shards(LONG_TIMEOUT)]);
  const machinesOf = (replicas: ManagedShard["replicas"]): number[] =>
    replicas.map(({ hostId }) => {
      const host = hosts.find((one) => one.hostId === hostId);
      return all.findIndex(({ address }) => host?.raftAddress.startsWith(`${address}:`));
    });
  return shards.map(({ shardId, state, leaderTerm, replicas }) => ({
    ...{ shardId, state, leaderTerm },
    leader: machinesOf(replicas.filter(({ isLeader }) => isLeader))[0],
    voters: machinesOf(replicas.filter(({ role }) => role === "voter")),
  }));
}

type Place = Awaited<ReturnType<typeof placesOf>>[number];

/** Waits until all shards are healthy and pass the test. */
export async function untilAll(world: Machines, what: string, test: (place: Place) => boolean): Promise<void> {
  await until(what, async () => {
    await pause(200);
    const others = (await placesOf(world)).filter((place) => place.state !== "healthy" || !test(place));
    assert.deepEqual(others, []);
    return true;
  });
}

/** What stays the same while no leader changes and no replica moves. Throws unless all is healthy. */
async function layoutOf(world: Machines) {
  const { admin } = world;
  const [status, hosts, places] = await Promise.all([
    admin.detailed.status(LONG_TIMEOUT),
    admin.hosts(LONG_TIMEOUT),
    placesOf(world),
  ]);
  const { mode, shardsDegraded, shardsUnavailable, operationsOpen, stalledReplicas, networkNotes } = status;
  assert.deepEqual([mode, shardsDegraded, shardsUnavailable, operationsOpen], ["running", 0, 0, 0]);
  assert.deepEqual([status.hosts, stalledReplicas, networkNotes], [{ up: world.all.length }, [], []]);
  for (const { reason } of hosts) assert.doesNotMatch(reason, /slow/);
  return { term: status.term, places };
}

export async function staysStill(world: Machines, forMs: number): Promise<true> {
  const before = await layoutOf(world);
  for (const endMs = performance.now() + forMs; performance.now() < endMs;) {
    await pause(500);
    assert.deepEqual(await layoutOf(world), before);
  }
  return true;
}

export function settle(world: Machines, { settleMs }: Pick<Run, "settleMs">): Promise<true> {
  return until("the deployment settles", () => pause(200).then(() => staysStill(world, settleMs)));
}

/** Compacts the log of a shard, so that a new replica needs a snapshot. Returns a move of its fullest follower. */
export async function prepareCopy(world: Machines, shardId: number) {
  const places = await placesOf(world);
  const { leader = 0, voters = [] } = places.find((place) => place.shardId === shardId) ?? {};
  const host = new HostClient(`${world.machine(leader).address}:7501`, { tls: world.tls });
  await host.requestSnapshot(shardId, { compactionOverhead: 1 }, LONG_TIMEOUT).finally(() => host.close());
  const countOf = (at: number): number => places.filter((place) => place.voters.includes(at)).length;
  const [fullest = -1] = voters.filter((at) => at !== leader).sort((a, b) => countOf(b) - countOf(a));
  const source = world.machine(fullest);
  const target = world.all.find(({ at }) => !voters.includes(at)) ?? assert.fail();
  const move = async (onBegun?: () => void): Promise<void> => {
    const request = { from: `${source.address}:7500`, to: `${target.address}:7500`, ...LONG_TIMEOUT };
    // A host keeps the data of a former replica for up to a minute.
    const { operationId } = await until("the move is accepted", () =>
      pause(1_000).then(() => world.admin.moveReplica(shardId, request)),
    );
    onBegun?.();
    await world.admin.waitForOperation(operationId, LONG_TIMEOUT);
  };
  return { target, move };
}

/** Four machines 80 ms apart with 1 % loss, of which one is lost at the end. */
export function lossyRegions(t: TestContext, run: Run): Promise<void> {
  return withMachines(t, { tls: true, zones: ["a", "b", "c", "d"], settings: run.settings }, async (world) => {
    await world.setLinks(() => ({ roundTripMs: 80, lossPercent: 1 }));
    await world.found(run.shards);
    world.machine(3).serve();
    const callers = await startCallers(t, world);
    await settle(world, run);
    await staysStill(world, run.watchMs);
    assert.deepEqual(callers.failures.map(String), []);
    await world.c.lose();
    await untilAll(world, "the replicas are repaired", ({ voters }) => voters.sort().join() === "0,1,3");
    await callers.awaitProgress("after the repair");
    await callers.verify(() => world.connect());
  });
}

/** Two machines and the client are 2 ms apart, and 80 ms from the third. `more` runs when they have settled. */
export function farThird(t: TestContext, run: Run, more?: (world: Machines) => Promise<void>): Promise<void> {
  return withMachines(t, { tls: true, zones: ["near", "near", "far"], settings: run.settings }, async (world) => {
    const far: Machine = world.c;
    await world.setLinks((...ends) => ({ roundTripMs: ends.includes(far) ? 80 : 2 }));
    await world.found(run.shards);
    await world.admin.changeKeyspace("main", { place: ["leader=zone=near"], ...LONG_TIMEOUT });
    const callers = await startCallers(t, world);
    await untilAll(world, "the leaders are near", ({ leader }) => leader !== far.at);
    await settle(world, run);
    await staysStill(world, run.watchMs);
    await more?.(world);
    // A command that waited for the far machine would now fail.
    for (const end of [world.a, world.b, "client"] as const) world.cut(end, far);
    await callers.awaitProgress("without the far machine");
    assert.deepEqual(callers.failures.map(String), []);
    await callers.verify(() => world.connect());
  });
}
