/**
 * One seeded run of a whole cluster: clients and faults for a while, then a phase without faults, then the checks. The
 * client history must be possible (history.ts), all members must hold the same state, and nothing may have failed that
 * no fault explains (nemesis.ts).
 */
import type { ClusterInfo } from "../../../nodehost/index.js";
import { seededRandom } from "../../../nodehost/testkit/seeded-random.js";
import { Clients, KEYS } from "./clients.js";
import { type DiskKv, diskKvApp } from "./disk-kv.js";
import { FAULTS, type Fault, Nemesis, UNHEALTHY_HOST } from "./nemesis.js";
import { KV, SHARD, SimCluster } from "./sim-cluster.js";
import { SlowRestores } from "./slow-restores.js";
import { STORAGE_FAULTS, type StorageFault } from "./storage-faults.js";
import { drawShape, MARK, WitnessWatch } from "./witness.js";

export interface SeededRunOptions {
  readonly seed: number;
  /** Virtual time with faults; default 6,000. */
  readonly forMs?: number;
  /** Drawn from the seed by default. */
  readonly faults?: readonly Fault[];
  /** Uses on-disk state machines; drawn from the seed by default. */
  readonly onDisk?: boolean;
  /** Number of clients with sessions, and of readers that watch a key, in addition to other clients; default 0. */
  readonly sessionClients?: number;
}

export interface SeededRunResult {
  readonly problems: readonly string[];
  /** Hash of everything that happened. */
  readonly trace: string;
  readonly acknowledged: number;
  readonly reads: number;
  /** Number of repeated attempts by clients with sessions. */
  readonly retries: number;
  /** Number of changes that watching readers received. */
  readonly watched: number;
  /** Data directories that were lost, outdated or copied, and that a host refused to use. */
  readonly refused: readonly StorageFault[];
  /** Whether the shard had a witness, and how many entries it committed with the witness and only one voter. */
  readonly witness: boolean;
  readonly commitsBesideIt: number;
  /** Number of entries given to on-disk machines. */
  readonly updatesOnDisk: number;
  /** The kinds of faults that the run could meet. */
  readonly faults: readonly Fault[];
  readonly log: readonly string[];
}

const ON_DISK_STREAM = 6_000_000;
const CONVERGE_MS = 30_000;

export async function seededRun(options: SeededRunOptions): Promise<SeededRunResult> {
  const { seed } = options;
  // From a random stream of its own: a draw from the world's stream would shift everything after it.
  const onDisk = options.onDisk ?? seededRandom(seed + ON_DISK_STREAM).next() < 0.4;
  const shape = drawShape(seed);
  const machines: DiskKv[] = [];
  const late: { nemesis: Nemesis | undefined } = { nemesis: undefined };
  const restores = new SlowRestores({ seed, lastFixedSeed: 0, electionMs: 200 }, (text) =>
    late.nemesis?.problems.push(text),
  );
  const cluster: SimCluster = new SimCluster({
    seed,
    hosts: shape.hosts,
    diskLatencyMs: (number, { kind }) => {
      const slow = (late.nemesis?.slowUntilMs[number] ?? 0) > cluster.world.nowMs;
      const writes = kind === "write" || kind === "sync";
      return slow && writes ? cluster.world.random.next() * 300 : 0.05 + cluster.world.random.next() * 0.5;
    },
    hostOptions: (machine) => {
      machine.app ??= machine.appFaults.wrap(onDisk ? diskKvApp(machine.disk, (made) => machines.push(made)) : KV);
      return {
        apps: [machine.app],
        onFatal: (error) => late.nemesis?.hostFailed(machine, error),
        listeners: {
          ...restores.listenersOf(machine),
          replicaFaulted: ({ fault }) => late.nemesis?.replicaFaulted(machine, fault),
        },
      };
    },
  });
  const { world } = cluster;
  const drawn: Fault[] = FAULTS.filter(() => world.random.next() < 0.4);
  // Storage faults have their own random stream, so that regression seeds keep reproducing the same runs.
  const disks = seededRandom(seed ^ 0x5d15c);
  const some = STORAGE_FAULTS.filter(() => disks.next() < 0.15);
  // With two voters either one may be the only replica with acknowledged data, so no disk may be lost.
  if (shape.voters > 2) drawn.push(...some);
  if (disks.next() < 0.3) drawn.push(UNHEALTHY_HOST);
  for (const { number } of cluster.machines) await world.until(cluster.openHost(number));
  // In every third run the shard becomes quiescent whenever its clients pause.
  const quiesceTicks = seed % 3 === 0 ? 2 : 100;
  await cluster.startKv(shape.voters, { snapshotEntries: 40, compactionOverhead: 5, quiesceTicks });
  const clients = new Clients(cluster, shape.witness ? MARK : "", seed);
  const faults = options.faults ?? (drawn.length === 0 ? ["crash"] : drawn);
  const nemesis = new Nemesis(cluster, clients, faults, shape.voters);
  late.nemesis = nemesis;
  const watch = shape.witness ? new WitnessWatch(cluster, shape) : undefined;
  await watch?.start();
  clients.start(4);
  clients.sessions.start(options.sessionClients ?? 0);
  clients.watchers.start(options.sessionClients ?? 0, KEYS);
  nemesis.start(seed);
  await world.run(options.forMs ?? 6_000);
  clients.stop();
  restores.isOn = false;
  await nemesis.stop();
  const problems = [...(await finish(cluster, clients, watch)), ...nemesis.problems, ...clients.sessions.problems];
  problems.push(...clients.watchers.problems);
  watch?.finish();
  problems.push(...(watch?.problems ?? []));
  for (const { repeated } of machines) {
    if (repeated.length > 0) problems.push(`a machine on disk was given entries again: ${repeated.join(" ")}`);
  }
  const { operations } = clients.history;
  return {
    problems,
    trace: world.trace,
    acknowledged: operations.filter((o) => o.kind === "append" && o.outcome === "ok").length,
    reads: operations.filter((o) => o.kind === "read" && o.outcome === "ok").length,
    retries: clients.sessions.retries,
    watched: clients.watchers.changes,
    refused: nemesis.storage.refused,
    witness: shape.witness,
    commitsBesideIt: watch?.commitsBesideIt ?? 0,
    updatesOnDisk: machines.reduce((sum, { updates }) => sum + updates.length, 0),
    faults,
    log: nemesis.log,
  };
}

/** Waits until the cluster has recovered, then checks it. */
async function finish(cluster: SimCluster, clients: Clients, watch: WitnessWatch | undefined): Promise<string[]> {
  const { world } = cluster;
  try {
    await world.when("all requests settled", () => clients.openCount === 0, CONVERGE_MS);
    await world.when("all members hold the same", () => converged(cluster, watch), CONVERGE_MS);
    const final = new Map<string, string>();
    for (const key of KEYS) final.set(key, await finalContent(cluster, clients, key));
    await world.when("all watching readers are up to date", () => clients.watchers.isCurrent(final), CONVERGE_MS);
    clients.watchers.stop();
    const problems = clients.history.problems(final);
    await cluster.close();
    return problems;
  } catch (error) {
    return [error instanceof Error ? error.message : String(error), ...describe(cluster)];
  }
}

async function finalContent(cluster: SimCluster, clients: Clients, key: string): Promise<string> {
  const { world } = cluster;
  for (let attempt = 0; attempt < 20; attempt++) {
    const host = cluster.host(await cluster.leader());
    const content = await world.until(clients.content(host, key));
    if (content !== undefined) return content;
    await world.run(100);
  }
  throw new Error("no linearizable read at the end");
}

function infoOf(cluster: SimCluster, number: number): ClusterInfo | undefined {
  return cluster
    .machine(number)
    .host?.getNodeHostInfo()
    .clusterInfo.find((info) => info.shardId === SHARD);
}

/** True if every member of the leader's membership runs, with the same index and state. */
function converged(cluster: SimCluster, watch: WitnessWatch | undefined): boolean {
  const at = cluster.leaderNow();
  const leader = at === -1 ? undefined : infoOf(cluster, at);
  if (leader?.membership === undefined || leader.stateHash === "") return false;
  for (const [replicaId, target] of leader.membership.voters) {
    const number = cluster.machines.findIndex((machine) => machine.address === target);
    const info = infoOf(cluster, number);
    if (info?.replicaId !== replicaId || info.stateHash !== leader.stateHash || info.fault !== "") return false;
  }
  return watch?.keepsUpWith(leader) ?? true;
}

function describe(cluster: SimCluster): string[] {
  return cluster.machines.map(({ number, host, opening }) => {
    const info = host === undefined ? undefined : infoOf(cluster, number);
    const what = host === undefined ? (opening === undefined ? "closed" : "opening") : "open";
    if (info === undefined) return `host ${number}: ${what}, no replica`;
    const { replicaId, role, isLeader, leaderId, term, applied, commit, stateHash, fault, configChangeIndex } = info;
    const status = { replicaId, role, isLeader, leaderId, term, applied, commit, stateHash, fault, configChangeIndex };
    return `host ${number}: ${what} ${JSON.stringify(status)}`;
  });
}
