/**
 * Sets up real processes: masters, hosts with data, and clients. Measures the repair after the host that leads the most
 * shards is killed.
 */

import type { Histogram } from "hdr-histogram-js";
import { HostInfoFetcher, type RunningVoter, votersIfFullyReplicated } from "../../../deploy/cli/demo/demo-verify.js";
import { Deadline } from "../../../deploy/cli/local/deadline.js";
import { CREATE_SHARDS_TIMEOUT_MS, LocalCluster } from "../../../deploy/cli/local/local-cluster.js";
import { ShardRegistry } from "../../../shared/client/index.js";
import { sleep } from "../../../shared/env/real-env.js";
import type { NodeHostInfo } from "../../../shared/types/host-report.js";
import { Clients } from "./clients.js";
import { type Filled, fill } from "./fill.js";

export interface RepairBench {
  readonly hosts: number;
  readonly shards: number;
  readonly bytesPerShard: number;
  readonly downAfterMs: number;
  /** Rate of all clients together. */
  readonly writesPerSecond: number;
  /** Time that clients write before the kill, and again after the repair. */
  readonly quietMs: number;
  readonly directory: string;
  readonly note: (text: string) => void;
}

export interface RepairFigures {
  /** Number of replicas on the killed host, and of shards it led. */
  readonly lostReplicas: number;
  readonly lostLeaders: number;
  /** From the kill until the masters notice it. */
  readonly detectedMs: number;
  /** From the kill until every shard has three running voters with all committed data. */
  readonly repairedMs: number;
  readonly p99BeforeMs: number;
  /** From the detection by the masters until the end of the repair. */
  readonly p99RepairMs: number;
  /** From the kill until the detection, while shards without a leader elect one. */
  readonly p99FailoverMs: number;
  /** Longest duration of a write after the kill: for shards that the host led, and for all others. */
  readonly stallLedMs: number;
  readonly stallOthersMs: number;
  /** Number of writes that were never acknowledged. */
  readonly failed: number;
  /** Number of replicas that masters requested for the repair; at least `lostReplicas`. */
  readonly replaced: number;
  /** Number of operations that began in the quiet time after the repair. */
  readonly operationsAfter: number;
}

const MASTERS = 3;
const VOTERS = 3;
const LIMIT_MS = 600_000;
/** The interval is long, because every poll costs the hosts time. */
const POLL_MS = 200;

/** Disturbs a deployment whose clients have not started yet, and measures the effect. */
export type Disturbance<Figures> = (bench: RepairBench, deployment: Deployment, clients: Clients) => Promise<Figures>;

export async function measure<Figures>(bench: RepairBench, disturb: Disturbance<Figures>): Promise<Figures> {
  const { directory, downAfterMs } = bench;
  const cluster = new LocalCluster({ directory, downAfterMs, fixedHostPorts: true });
  const views = new HostInfoFetcher();
  try {
    const infos = (): Promise<NodeHostInfo[]> => views.infos(cluster.liveHosts.map((host) => host.apiAddress));
    const deployment = { cluster, infos };
    const shards = await startShards(bench, deployment);
    bench.note(`filling them with ${(bench.bytesPerShard / 1e6).toFixed(1)} MB each`);
    await fill(shards, views, bench.bytesPerShard);
    const registry = await ShardRegistry.open(cluster.liveHosts.map((host) => host.apiAddress));
    const clients = new Clients(
      registry,
      shards.map(({ shardId }) => shardId),
      bench.writesPerSecond,
    );
    try {
      return await disturb(bench, deployment, clients);
    } finally {
      await clients.stop();
      registry.close();
    }
  } finally {
    views.close();
    await cluster.stop();
  }
}

export interface Deployment {
  readonly cluster: LocalCluster;
  /** Reports of all running hosts. */
  infos(): Promise<NodeHostInfo[]>;
}

async function startShards(bench: RepairBench, { cluster, infos }: Deployment): Promise<Filled[]> {
  const { hosts, shards: count, note } = bench;
  note(`starting a broker, ${MASTERS} masters, ${hosts} hosts and ${count} shards`);
  await cluster.startBroker();
  await cluster.startMasters(MASTERS);
  await cluster.startHosts(hosts);
  const { control } = cluster;
  await until("all hosts are up", async () => {
    return (await control.hosts()).filter((row) => row.state === "up").length === hosts;
  });
  const request = { key: "bench", app: "kv", voters: VOTERS, timeoutMs: CREATE_SHARDS_TIMEOUT_MS };
  const shardIds = await until("shards are created", () => control.createShards(count, request));
  const placed = await until("all fully replicated", async () => fullyReplicated(shardIds, await infos()));
  return placed.map((voters, i) => ({ shardId: shardIds[i] ?? 0, addresses: leaderFirst(voters) }));
}

export async function killOne(
  { note, quietMs, writesPerSecond }: RepairBench,
  { cluster, infos }: Deployment,
  clients: Clients,
): Promise<RepairFigures> {
  const { control } = cluster;
  note(`clients write ${writesPerSecond} times a second`);
  clients.start();
  await sleep(quietMs);
  clients.takeLatency();
  await sleep(quietMs);
  const before = clients.takeLatency();

  const [most] = (await infos()).sort((a, b) => b.load.leaders - a.load.leaders);
  const victim = cluster.host(most?.hostId ?? "");
  if (most === undefined || victim === undefined) throw new Error("no host leads a shard");
  const led = new Set(most.clusterInfo.filter((replica) => replica.isLeader).map((replica) => replica.shardId));
  const earlier = new Set((await control.operations({ finished: true })).map((row) => row.operationId));
  note(`killing ${victim.name} with ${most.clusterInfo.length} replicas, which leads ${led.size} shards`);
  clients.watchStalls();
  const killedMs = performance.now();
  await victim.process.kill();
  const isDown = async (): Promise<boolean> =>
    (await control.hosts()).some((row) => row.hostId === victim.hostId && row.state === "down");
  await until("masters know", isDown);
  const detectedMs = performance.now() - killedMs;
  const failover = clients.takeLatency();
  note(`masters know after ${(detectedMs / 1_000).toFixed(1)} s`);
  await caughtUp(clients.shardIds, infos);
  const repairedMs = performance.now() - killedMs;
  note(`repaired after ${(repairedMs / 1_000).toFixed(1)} s`);
  const during = clients.takeLatency();
  const stalls = [...clients.stalls()];
  const begun = (await control.operations({ finished: true })).filter((row) => !earlier.has(row.operationId));
  await sleep(quietMs);
  const operationsAfter = (await control.operations({ finished: true })).length - begun.length - earlier.size;

  failover.add(during);
  const p99 = (latency: Histogram): number => latency.getValueAtPercentile(99) / 1_000;
  const longest = (isLed: boolean): number =>
    Math.max(0, ...stalls.filter(([shardId]) => led.has(shardId) === isLed).map(([, stallMs]) => stallMs));
  return {
    lostReplicas: most.clusterInfo.length,
    lostLeaders: led.size,
    detectedMs,
    repairedMs,
    p99BeforeMs: p99(before),
    p99RepairMs: p99(during),
    p99FailoverMs: p99(failover),
    stallLedMs: longest(true),
    stallOthersMs: longest(false),
    failed: clients.failed,
    replaced: begun.filter((row) => row.kind === "replace").length,
    operationsAfter,
  };
}

/** The voters of each shard; undefined while a shard lacks one. */
function fullyReplicated(shardIds: readonly number[], infos: readonly NodeHostInfo[]): RunningVoter[][] | undefined {
  const all: RunningVoter[][] = [];
  for (const shardId of shardIds) {
    const voters = votersIfFullyReplicated(shardId, VOTERS, infos);
    if (typeof voters === "string") return undefined;
    all.push(voters);
  }
  return all;
}

/** Resolves when every voter has applied at least what was committed when all shards had their voters again. */
export async function caughtUp(shardIds: readonly number[], infos: () => Promise<NodeHostInfo[]>): Promise<void> {
  const again = await until("all fully replicated again", async () => fullyReplicated(shardIds, await infos()));
  const goals = again.map((voters) => Math.max(...voters.map(({ replica }) => replica.commit)));
  await until("all have the data", async () => {
    const now = fullyReplicated(shardIds, await infos());
    return now?.every((voters, i) => voters.every(({ replica }) => replica.applied >= (goals[i] ?? 0)));
  });
}

function leaderFirst(voters: readonly RunningVoter[]): string[] {
  const order = [...voters].sort((a, b) => Number(b.replica.isLeader) - Number(a.replica.isLeader));
  return order.map((one) => one.address);
}

function until<T>(what: string, probe: () => Promise<T | undefined>): Promise<T> {
  return new Deadline(LIMIT_MS, new AbortController().signal).until(what, probe, { everyMs: POLL_MS });
}
