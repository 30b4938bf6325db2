/**
 * Real processes in three zones, each with a master and two hosts. While clients write, a zone is killed at random
 * moments of drains and of balancing. Every shard must accept writes before the zone returns, also if the masters cannot
 * act, and the history must be linearizable. The test prints how long the slowest shard took.
 */
import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { HostInfoFetcher, votersIfFullyReplicated } from "../../deploy/cli/demo/demo-verify.js";
import type { Deadline } from "../../deploy/cli/local/deadline.js";
import { CREATE_SHARDS_TIMEOUT_MS, LocalCluster, type LocalClusterNode } from "../../deploy/cli/local/local-cluster.js";
import { KvClient } from "../../nodehost/apps/index.js";
import { seededRandom } from "../../nodehost/testkit/seeded-random.js";
import { ShardClient, ShardRegistry } from "../../shared/client/index.js";
import type { Random } from "../../shared/env/env.js";
import { sleep } from "../../shared/env/real-env.js";
import type { Membership } from "../../shared/types/membership.js";
import { Writers } from "../compat/writers.js";
import { limitOf, MAIN, tempDir } from "../kit/end-to-end.js";
import { seedsOf } from "../kit/volume.js";

const ZONES = 3;
const SHARDS = 16;
const KILLS = 10;
const DOWN_AFTER_MS = 4_000;
/** Ends the wait for a shard that has lost its quorum. */
const STUCK_MS = 60_000;
/** Their number is odd, so each one meets both kinds of move. */
const CIRCUMSTANCES = ["NATS is down", "the leading master dies", "the scheduler is paused", "", ""] as const;
type Circumstance = (typeof CIRCUMSTANCES)[number];

class ThreeZones {
  readonly cluster: LocalCluster;
  readonly views = new HostInfoFetcher();
  readonly limit: Deadline;
  shardIds: readonly number[] = [];

  constructor(directory: string, limit: Deadline) {
    const hostFlags = (host: number) => ["--label", `zone=z${(host - 1) % ZONES}`, "--label", `machine=m${host}`];
    const options = { directory, downAfterMs: DOWN_AFTER_MS, program: MAIN, fixedHostPorts: true, hostFlags };
    this.cluster = new LocalCluster(options);
    this.limit = limit;
  }

  async start(): Promise<void> {
    const { cluster, limit } = this;
    await cluster.startBroker();
    await cluster.startMasters(ZONES);
    await cluster.startHosts(2 * ZONES);
    await this.awaitSpread();
    const request = { key: "zones", app: "kv", timeoutMs: CREATE_SHARDS_TIMEOUT_MS };
    this.shardIds = await limit.until("the shards are created", () => cluster.control.createShards(SHARDS, request));
    await this.awaitSpread();
  }

  hostsIn(zone: number): LocalClusterNode[] {
    return this.cluster.hosts.filter((_, at) => at % ZONES === zone);
  }

  infos() {
    return this.views.infos(this.cluster.liveHosts.map(({ apiAddress }) => apiAddress));
  }

  /** The newest membership of each shard that a running host has applied. */
  async memberships(): Promise<Membership[]> {
    const newest = new Map<number, Membership>();
    for (const { shardId, membership } of (await this.infos()).flatMap(({ clusterInfo }) => clusterInfo)) {
      if (membership && membership.configChangeIndex > (newest.get(shardId)?.configChangeIndex ?? 0))
        newest.set(shardId, membership);
    }
    return [...newest.values()];
  }

  /** Waits until no move is in flight, and every shard has three running voters, in all the zones that run. */
  async awaitSpread(): Promise<void> {
    const { control, hosts, liveHosts } = this.cluster;
    const zonesOf = (ids: readonly { readonly hostId: string }[]) =>
      new Set(ids.map(({ hostId }) => hosts.findIndex((host) => host.hostId === hostId) % ZONES)).size;
    const isSpread = async () => {
      const { mode, hosts: states, operationsOpen } = await control.status();
      assert.deepEqual([mode, states["up"], operationsOpen], ["running", liveHosts.length, 0], JSON.stringify(states));
      const infos = await this.infos();
      return this.shardIds.every((shardId) => {
        const voters = votersIfFullyReplicated(shardId, 3, infos);
        return typeof voters === "string" ? assert.fail(voters) : zonesOf(voters) === zonesOf(liveHosts);
      });
    };
    await this.limit.until("all shards are spread", isSpread, { everyMs: 200 });
  }

  /** Runs `begin`, and returns at a random moment of the moves to the host. Most moments are close to a promotion. */
  async awaitMoves({ hostId }: LocalClusterNode, random: Random, begin: () => Promise<unknown>): Promise<void> {
    const isEarly = random.int(5) === 0;
    const count = async () =>
      (await this.memberships())
        .flatMap(({ voters, nonVotings }) => [...voters.values(), ...(isEarly ? nonVotings.values() : [])])
        .filter((target) => target === hostId).length;
    const wanted = (await this.limit.until("the hosts answer", count)) + 1 + random.int(3);
    await this.limit.until("the masters accept the request", begin);
    await this.limit.until("replicas move", async () => (await count()) >= wanted, { everyMs: 20 });
    await sleep(random.int(isEarly ? 500 : 50));
  }

  /** Kills the hosts of the zone and a master. Resolves to a function that undoes all faults. */
  async kill(zone: number, master: LocalClusterNode, circumstance: Circumstance): Promise<() => Promise<void>> {
    const { cluster, limit } = this;
    const isPaused = circumstance === "the scheduler is paused";
    if (isPaused) await limit.until("a pause", () => cluster.control.pauseScheduler().then(() => true));
    if (circumstance === "NATS is down") await cluster.killBroker();
    await Promise.all([master, ...this.hostsIn(zone)].map(({ process }) => process.kill()));
    return async () => {
      if (circumstance === "NATS is down") await cluster.startBroker();
      await Promise.all([cluster.restartMaster(master), ...this.hostsIn(zone).map((one) => cluster.restartHost(one))]);
      if (isPaused) await limit.until("the pause ends", () => cluster.control.resumeScheduler().then(() => true));
    };
  }
}

for (const seed of seedsOf(1, 2)) {
  test(`seed ${seed}: every shard survives the loss of a zone at ${KILLS} moments of moves`, (t) => run(t, seed));
}

async function run(t: TestContext, seed: number): Promise<void> {
  const [limit, random, writers] = [limitOf(t), seededRandom(seed), new Writers()];
  const closers: (() => unknown)[] = [];
  // Hooks run in order, so the processes end before their directory is removed.
  t.after(() => Promise.allSettled(closers.map((close) => close())));
  const zones = new ThreeZones(await tempDir(), limit);
  const { cluster } = zones;
  closers.push(
    () => cluster.stop(),
    () => zones.views.close(),
  );
  await zones.start();
  const registry = await ShardRegistry.open(cluster.hosts.map(({ apiAddress }) => apiAddress));
  const client = new ShardClient(registry);
  closers.push(
    () => writers.stop(),
    () => client.close(),
    () => registry.close(),
  );
  await Promise.all(zones.shardIds.map((shardId) => writers.start(client, shardId)));
  const probe = (shardId: number) => new KvClient(client, shardId).put("probe", "", { timeoutMs: 1_000 });
  const awaitWrite = (shardId: number) =>
    limit.until(`shard ${shardId} accepts a write`, () => probe(shardId).then(() => true), { limitMs: STUCK_MS });

  let killsInPairs = 0;
  for (let kill = 0; kill < KILLS; kill++) {
    writers.phase = `kill ${kill}`;
    // A host is drained onto the other host of its zone. In the next round, balancing moves half of the replicas back.
    const [isDrain, moving] = [kill % 2 === 0, Math.floor(kill / 2) % ZONES];
    const [first = assert.fail(), second = assert.fail()] = zones.hostsIn(moving);
    const [drained, other] = kill < 2 * ZONES ? [first, second] : [second, first];
    const circumstance = CIRCUMSTANCES[kill % CIRCUMSTANCES.length] ?? "";
    const zone = random.int(5) === 0 ? (moving + 1) % ZONES : moving;
    // Masters have no labels, so any one of them can count as the master of the zone.
    const leaderId = await limit.until(
      "a master leads",
      async () => (await cluster.control.status()).leaderId || undefined,
    );
    const master = cluster.masters[(circumstance === "the leading master dies" ? leaderId - 1 : leaderId) % ZONES];
    const begin = () => cluster.control[isDrain ? "drainHosts" : "useHosts"]([drained.hostId]);
    await zones.awaitMoves(isDrain ? other : drained, random, begin);
    const undo = await zones.kill(zone, master ?? assert.fail(), circumstance);
    const killedMs = performance.now();
    const [memberships] = await Promise.all([zones.memberships(), ...zones.shardIds.map(awaitWrite)]);
    const pairs = memberships.filter(({ joint }) => joint !== undefined).length;
    if (pairs > 0) killsInPairs += 1;
    const what = `${isDrain ? "drain" : "balancing"} in zone ${moving}, zone ${zone} dies, ${circumstance || "nothing else"}`;
    const tookMs = Math.round(performance.now() - killedMs);
    t.diagnostic(`${what}: ${pairs} joint configurations, all shards serve after ${tookMs} ms`);
    // The last zone never returns, so the masters must end the moves and repair the shards without it.
    if (kill < KILLS - 1) await undo();
    if (isDrain)
      await limit.until("the drain ends", () => cluster.control.waitForDrain([drained.hostId]).then(() => true));
    await zones.awaitSpread();
  }
  assert.ok(killsInPairs > 0, "no kill met a joint configuration");
  await writers.stopAndCheck(client);
  t.diagnostic(`${killsInPairs} kills met joint configurations; ${writers.history.length} operations`);
}
