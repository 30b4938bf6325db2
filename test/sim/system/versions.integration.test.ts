/** Feature levels with real masters and hosts on virtual time. Some hosts imitate an older version. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { createShards } from "../../../master/api/create-shards.js";
import type { MasterCommand } from "../../../master/db/index.js";
import { deriveDetectorTiming } from "../../../master/detect/index.js";
import { Master } from "../../../master/loop/index.js";
import { featureLevelNoteLines, type PlanView } from "../../../master/plan/index.js";
import { buildHostListReply } from "../../../master/views/views.js";
import { encodeKvCommand, encodeKvText } from "../../../nodehost/apps/index.js";
import { type NodeHostOptions, noOpSession, readIdentity } from "../../../nodehost/index.js";
import { SimBroker } from "../../../nodehost/testkit/bus/sim-broker.js";
import type { Bus } from "../../../shared/bus/port.js";
import { silentLogger } from "../../../shared/env/env.js";
import { FEATURE_LEVEL_MAX, PEER_FEATURE_LEVEL_MIN, versionOfLevel } from "../../../shared/types/features.js";
import { messages } from "../../../shared/wire/index.js";
import { seedsOf } from "../../kit/volume.js";
import { KV, SHARD, SimCluster } from "../hosts/sim-cluster.js";
import { olderMasterClient, olderTransport } from "./older-host.js";

const DEPLOYMENT = 7;
const TIMING = deriveDetectorTiming(5_000);
const SETTINGS = { electionTicks: 10, heartbeatTicks: 1, snapshotEntries: 0, compactionOverhead: 5 };
const HOSTS = [0, 1, 2];
const SPARE = 3;
const MASTER = 4;
/** Longer than a master's warm-up, and than the time after which a host is down. */
const QUIET_MS = 2 * TIMING.downMs;
const PUT = encodeKvCommand({ op: "put", key: encodeKvText("a"), value: encodeKvText("b") });

type Version = keyof typeof OLDER | "today";

const OLDER = {
  "0.10": { version: "0.10.0", featureLevel: 10 },
  "0.11": { version: "0.11.0", featureLevel: 11 },
} as const;
const INSTALL = `install version ${versionOfLevel(FEATURE_LEVEL_MAX)} or later`;

class Deployment {
  readonly cluster: SimCluster;
  readonly warnings: string[] = [];
  readonly #broker: SimBroker;
  readonly #ids = new Map<number, string>();
  readonly #buses = new Map<number, Bus>();
  #master: Master | undefined;
  #starts = 0;

  constructor(seed = 1) {
    const warn = (fields: object, text: string) => void this.warnings.push(`${text} ${JSON.stringify(fields)}`);
    this.cluster = new SimCluster({ seed, hosts: MASTER + 1, logger: () => ({ ...silentLogger, warn }) });
    this.#broker = new SimBroker({ env: this.cluster.env });
  }

  /** Starts the hosts with these versions, a master, and a shard on three hosts. */
  static async begin(versions: readonly Version[], seed = 1): Promise<Deployment> {
    const deployment = new Deployment(seed);
    for (const [number, version] of versions.entries()) await deployment.start(number, version);
    await deployment.startMaster();
    await deployment.run();
    await deployment.createShard(3);
    await deployment.run();
    return deployment;
  }

  get master(): Master {
    return this.#master ?? assert.fail("no master runs");
  }

  get level(): number {
    return this.master.store.view().featureLevel;
  }

  get view(): PlanView {
    return this.master.loop.view() ?? assert.fail("the master does not lead");
  }

  hostId(number: number): string {
    return this.#ids.get(number) ?? "";
  }

  run(forMs = QUIET_MS): Promise<void> {
    return this.cluster.world.run(forMs);
  }

  commit(command: MasterCommand): Promise<number> {
    return this.cluster.world.until(this.master.store.commit(command));
  }

  createShard(voters: number) {
    const { master } = this;
    const context = { env: master.options.env, master, settings: SETTINGS, signal: new AbortController().signal };
    const members = { voters, nonVotings: 0, witnesses: 0, placement: [] };
    const request = { key: `of-${voters}`, app: "kv", name: "", count: 1, dryRun: false, shardId: 0, ...members };
    return this.cluster.world.until(createShards(context, messages.CreateShardRequest.fromObject(request)));
  }

  async startMaster(): Promise<void> {
    this.stop(MASTER);
    const { env, dataDir, rttMs, files, factories, raftAddress } = this.cluster.newProcess(
      this.cluster.machine(MASTER),
    );
    const members = [{ replicaId: 1, raftAddress, apiAddress: "master.sim:7501" }];
    const place = { raftAddress, members, dataDir, rttMs, host: { files, factories } };
    const opening = Master.open({ env, bus: this.#bus(MASTER), deploymentId: DEPLOYMENT, timing: TIMING, ...place });
    this.#master = await this.cluster.world.until(opening);
  }

  stop(number: number): void {
    this.cluster.crash(number);
    void this.#buses.get(number)?.close();
  }

  /** Replaces the process of a host. */
  async start(number: number, version: Version): Promise<void> {
    this.stop(number);
    const process = this.cluster.newProcess(this.cluster.machine(number));
    const nats = this.#bus(number);
    const { reportIntervalMs, peerEvidenceMs: peerSilenceMs } = TIMING;
    const older = version === "today" ? "0.11" : version;
    const client = olderMasterClient(OLDER[older], {
      bus: nats,
      env: process.env,
      deploymentId: DEPLOYMENT,
      reportIntervalMs,
    });
    const master = { nats, reportIntervalMs, peerSilenceMs };
    const factories = { ...process.factories, transport: olderTransport(OLDER[older], process.factories.transport) };
    const own: Partial<NodeHostOptions> =
      version === "today" ? { master } : { factories, master: { ...master, client } };
    const opening = this.cluster.openHost(number, { ...process, deploymentId: DEPLOYMENT, apps: [KV], ...own });
    this.#ids.set(number, (await this.cluster.world.until(opening)).hostId);
  }

  #bus(number: number): Bus {
    this.#starts += 1;
    const bus = this.#broker.createBus(`process-${this.#starts}`);
    this.#buses.set(number, bus);
    return bus;
  }

  levelsOfHosts(): (number | undefined)[] {
    return HOSTS.map((number) => this.cluster.machine(number).host?.featureLevelOf(SHARD));
  }

  /** Writes through the first host, and returns how far each host has applied afterwards. */
  async write(): Promise<number[]> {
    await this.cluster.world.until(this.cluster.host(0).syncPropose(noOpSession(SHARD), PUT));
    await this.run(1_000);
    return HOSTS.map((number) => this.cluster.host(number).appliedIndex(SHARD));
  }

  /** The level that a version must know to open the directory of a host; 0 if any version can. */
  async storedLevel(number: number): Promise<number> {
    return (
      (await this.cluster.world.until(readIdentity(this.cluster.machine(number).disk, "/data")))?.featureLevel ?? 0
    );
  }
}

test("the level rises with the last host, and hosts keep it without their masters", async () => {
  const deployment = await Deployment.begin(["today", "today", "0.11"]);
  assert.equal(deployment.level, 11);
  assert.deepEqual(deployment.levelsOfHosts().slice(0, 2), [11, 11]);
  assert.equal(await deployment.storedLevel(0), 11, "0.11 can still open the directory");
  const note = `holds back feature level ${FEATURE_LEVEL_MAX}: ${INSTALL}`;
  assert.deepEqual(featureLevelNoteLines(deployment.view), [`host-2.sim:7500: ${note}`]);
  assert.deepEqual(
    buildHostListReply(deployment.view).hosts.map(({ reason }) => reason),
    ["", "", note],
  );
  assert.equal(deployment.warnings.filter((line) => line.includes(note)).length, 1);

  deployment.stop(2);
  await deployment.startMaster();
  await deployment.run();
  assert.equal(deployment.level, 11, "a silent host with members may return as it was");
  await deployment.start(2, "today");
  await deployment.run(3 * TIMING.reportIntervalMs);
  assert.deepEqual([deployment.level, ...deployment.levelsOfHosts()], Array(4).fill(FEATURE_LEVEL_MAX));
  assert.deepEqual(featureLevelNoteLines(deployment.view), []);
  assert.equal(await deployment.storedLevel(0), FEATURE_LEVEL_MAX);

  deployment.stop(MASTER);
  await deployment.start(0, "today");
  assert.equal(deployment.levelsOfHosts()[0], FEATURE_LEVEL_MAX);
});

test("a host outside the upgrade window gets no replicas, keeps the level at the floor, and is reported with instructions for upgrading", async () => {
  const deployment = await Deployment.begin(["today", "today", "today", "0.10"]);
  assert.deepEqual([deployment.level, await deployment.storedLevel(0)], [11, 11]);
  await assert.rejects(deployment.createShard(4), /with a version that is too old/);
  assert.match(
    featureLevelNoteLines(deployment.view).join("\n"),
    /^host-3\.sim:7500: refused by other hosts: it runs version 0\.10\.0, .* install version 0\.11 or later$/,
  );
  assert.equal(new Set(await deployment.write()).size, 1, "the other hosts work");
  await deployment.start(SPARE, "0.11");
  await deployment.run();
  assert.equal(deployment.level, PEER_FEATURE_LEVEL_MIN);
  await deployment.start(SPARE, "today");
  await deployment.run();
  assert.deepEqual([deployment.level, ...deployment.levelsOfHosts()], Array(4).fill(FEATURE_LEVEL_MAX));
});

test("a paused scheduler keeps the level; a removed host, or a dead one without members, does not", async () => {
  const deployment = await Deployment.begin(["0.11", "today", "today"]);
  await deployment.start(SPARE, "0.11");
  deployment.stop(0);
  await deployment.run();
  assert.equal(deployment.view.db.placedCounts.get(deployment.hostId(0)) ?? 0, 0, "its member was replaced");
  assert.equal(deployment.level, 11, "the spare host is old");
  const scheduler = { kind: "setScheduler", reason: "", atMs: 0 } as const;
  await deployment.commit({ ...scheduler, paused: true });
  await deployment.start(SPARE, "today");
  await deployment.run();
  assert.equal(deployment.level, 11);
  await deployment.commit({ ...scheduler, paused: false });
  await deployment.run(TIMING.reportIntervalMs);
  assert.equal(deployment.level, FEATURE_LEVEL_MAX);

  const other = await Deployment.begin(["0.11", "today", "today"]);
  other.stop(0);
  await other.commit({ kind: "removeHost", hostId: other.hostId(0), reason: "", atMs: 0 });
  await other.run();
  assert.equal(other.level, FEATURE_LEVEL_MAX, "although nothing can replace its member");
});

test("new masters wait for a host before they raise the level, so old hosts can follow", async () => {
  const deployment = new Deployment();
  await deployment.startMaster();
  await deployment.run();
  assert.equal(deployment.level, PEER_FEATURE_LEVEL_MIN);
  await deployment.start(0, "today");
  await deployment.cluster.world.when("it is registered", () => deployment.view.db.hosts.size === 1);
  assert.equal(deployment.level, FEATURE_LEVEL_MAX);
  await deployment.run(TIMING.reportIntervalMs / 2);
  await deployment.cluster.world.when("the masters plan", () => deployment.view.detector.mayPlan);
  await deployment.createShard(1);
  await deployment.cluster.world.when("the replica runs", () => deployment.cluster.host(0).engineStats().replicas > 0);
  assert.equal(deployment.levelsOfHosts()[0], FEATURE_LEVEL_MAX);
});

test("after the level has risen, an old host gets no replicas", async () => {
  const deployment = await Deployment.begin(["today", "today", "today"]);
  await deployment.start(SPARE, "0.11");
  await deployment.run();
  await assert.rejects(deployment.createShard(4), /with a version that is too old/);
  deployment.stop(2);
  await deployment.run();
  assert.equal(deployment.cluster.host(SPARE).engineStats().replicas, 0);
  assert.deepEqual(featureLevelNoteLines(deployment.view), [
    `host-3.sim:7500: refused by other hosts: it runs version 0.11.0, feature level ${FEATURE_LEVEL_MAX} is in force; ${INSTALL}`,
  ]);
  await deployment.start(SPARE, "today");
  await deployment.run();
  assert.equal(deployment.cluster.host(SPARE).engineStats().replicas, 1);
});

test("an old host that is connected when the level rises gets no further entry, until it is upgraded", async () => {
  const deployment = await Deployment.begin(["today", "today", "0.11"]);
  await deployment.commit({ kind: "setFeatureLevel", level: FEATURE_LEVEL_MAX });
  await deployment.run();
  const [first = 0, second, old = 0] = await deployment.write();
  assert.ok(first === second && old < first, `applied ${first}, ${second} and ${old}`);
  await deployment.start(2, "0.11");
  await deployment.run();
  assert.ok(deployment.cluster.host(2).appliedIndex(SHARD) <= old);
  assert.match(deployment.warnings.join("\n"), new RegExp(`a peer refuses this host.*DL_ERR_VERSION.*${INSTALL}`));
  await deployment.start(2, "today");
  await deployment.run();
  assert.equal(new Set(await deployment.write()).size, 1);
});

test("whatever the order of upgrades, returns and crashes: no host is at the new level while an old member runs", async () => {
  for (const seed of seedsOf(1, 30)) {
    const deployment = await Deployment.begin(["0.11", "0.11", "0.11"], seed);
    const { world } = deployment.cluster;
    /** The version that is installed on each machine, also while its host is down. */
    const installed: Version[] = ["0.11", "0.11", "0.11"];
    while (deployment.level < FEATURE_LEVEL_MAX) {
      const number = world.random.int(HOSTS.length);
      const dice = world.random.int(10);
      if (dice === 0) await deployment.startMaster();
      else if (dice < 3) deployment.stop(number);
      else {
        // Operators go back only while another host keeps the way open.
        const mayReturn = installed.some((version, other) => other !== number && version === "0.11");
        installed[number] = dice === 3 && mayReturn ? "0.11" : "today";
        await deployment.start(number, installed[number]);
      }
      await deployment.run(world.random.int(2 * TIMING.downMs));
      const highest = Math.max(deployment.level, ...deployment.levelsOfHosts().map((level) => level ?? 0));
      assert.ok(
        highest < FEATURE_LEVEL_MAX || !installed.includes("0.11"),
        `seed ${seed}: the new level with ${installed}`,
      );
    }
  }
});

test("without masters a shard has the lowest level of its members' hosts, and the release before is not refused", async () => {
  const cluster = new SimCluster({ hosts: 3 });
  const { world } = cluster;
  const levels = () => HOSTS.map((number) => cluster.machine(number).host?.featureLevelOf(SHARD));
  for (const number of [0, 1]) await world.until(cluster.openHost(number));
  const process = cluster.newProcess(cluster.machine(2));
  const factories = { ...process.factories, transport: olderTransport(OLDER["0.11"], process.factories.transport) };
  await world.until(cluster.openHost(2, { ...process, factories }));
  assert.deepEqual(levels(), [11, 11, 11], "no replica runs");
  await cluster.startKv(3);
  await world.run(2_000);
  assert.deepEqual(levels().slice(0, 2), [11, 11]);

  await world.until(cluster.host(0).level.keep(FEATURE_LEVEL_MAX));
  assert.equal((await world.until(readIdentity(cluster.machine(0).disk, "/data")))?.featureLevel, FEATURE_LEVEL_MAX);
  await world.until(cluster.host(0).syncPropose(noOpSession(SHARD), PUT));
  await world.run(1_000);
  assert.equal(cluster.host(2).appliedIndex(SHARD), cluster.host(0).appliedIndex(SHARD));

  cluster.crash(2);
  await world.until(cluster.openHost(2, { apps: [KV] }));
  await world.run(2_000);
  const leaderId = cluster.host(0).getLeaderId(SHARD)?.leaderId ?? 0;
  assert.equal(levels()[leaderId - 1], FEATURE_LEVEL_MAX);

  const alone = await SimCluster.open({ hosts: 1 }, 1);
  await alone.world.run(1_000);
  assert.equal(alone.host(0).featureLevelOf(SHARD), FEATURE_LEVEL_MAX);
});
