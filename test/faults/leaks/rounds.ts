/**
 * Starts and stops thousands of shards on three real hosts in one process, in rounds. After each round it measures what
 * must not grow: the heap after a garbage collection, and the handles and timers of the process. Every round has new
 * shards; each one elects a leader, answers a write, is stopped, and loses its data.
 */
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import * as path from "node:path";
import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";
import { kvApp } from "../../../nodehost/apps/index.js";
import { NodeHost, noOpSession } from "../../../nodehost/index.js";
import { kvPut } from "../../kit/hosts.js";
import { eventually } from "../../kit/wait.js";

export interface RoundsOptions {
  readonly rounds: number;
  readonly shardsPerRound: number;
  readonly onRound?: (round: Round) => void;
}

/** Measurements after all shards of a round are gone. */
export interface Round {
  readonly number: number;
  readonly heapBytes: number;
  /** Number of handles, requests and timers that keep the process alive, by kind. */
  readonly resources: ReadonlyMap<string, number>;
}

export interface RoundsReport {
  /** Measured with the hosts open, before the first shard. */
  readonly before: Round;
  readonly rounds: readonly Round[];
  /** `initial`: before the hosts were opened; `closed`: after they were closed. */
  readonly initial: ReadonlyMap<string, number>;
  readonly closed: ReadonlyMap<string, number>;
  /** Growth of the heap per started replica, without the first two rounds. */
  readonly bytesPerReplica: number;
}

/**
 * A removed replica leaves only its id, in the log and in the memory of peers. A leaked replica is tens of kilobytes.
 */
export const BYTES_PER_REPLICA_MAX = 8 * 1024;
const HOSTS = 3;
const KV = kvApp();
/** Number of starts, writes and stops that run at the same time, so that they share log appends. */
const CONCURRENCY = 250;
const WARM_UP_ROUNDS = 2;
/** Handles for the standard streams of the process, which open at the first output. */
const STANDARD_STREAMS = ["PipeWrap", "TTYWrap"];
const LONG_TIMEOUT = { timeoutMs: 120_000 };
/** A write whose leader is deposed before the commit stays open until its deadline, so the deadline is short. */
const TRY = { timeoutMs: 5_000 };

export async function startAndStop({ rounds, shardsPerRound, onRound }: RoundsOptions): Promise<RoundsReport> {
  const directory = await mkdtemp(path.join(tmpdir(), "drumline-leaks-"));
  const initial = resources();
  const hosts: NodeHost[] = [];
  try {
    for (let i = 0; i < HOSTS; i++) hosts.push(await openHost(path.join(directory, `host-${i}`)));
    // One shard runs the whole time, so that connections are opened only once.
    await startShards(hosts, [1]);
    const before = measureRound(0);
    const seen: Round[] = [];
    for (let number = 1; number <= rounds; number++) {
      const first = 2 + (number - 1) * shardsPerRound;
      const shards = Array.from({ length: shardsPerRound }, (_, i) => first + i);
      await startShards(hosts, shards);
      await stopShards(hosts, shards);
      const round = await quiet(before, number);
      onRound?.(round);
      seen.push(round);
    }
    const measured = seen.slice(WARM_UP_ROUNDS).map(({ heapBytes }) => heapBytes);
    const bytesPerReplica = slope(measured) / (shardsPerRound * HOSTS);
    await Promise.all(hosts.map((host) => host.close()));
    const closed = await closedResources(initial);
    return { before, rounds: seen, initial, closed, bytesPerReplica };
  } finally {
    await Promise.all(hosts.map((host) => host.close()));
    await rm(directory, { recursive: true, force: true, maxRetries: 20 });
  }
}

function openHost(dataDir: string): Promise<NodeHost> {
  return NodeHost.open({ raftAddress: "127.0.0.1:0", dataDir, rttMs: 50 });
}

/** Starts each shard on all hosts; resolves when each shard has answered a write. */
async function startShards(hosts: readonly NodeHost[], shards: readonly number[]): Promise<void> {
  const members = new Map(hosts.map((host, i) => [i + 1, host.raftAddress] as const));
  await inParallel(shards, async (shardId) => {
    const start = (host: NodeHost, i: number): Promise<void> =>
      host.startApp(members, false, KV, { shardId, replicaId: i + 1 });
    await Promise.all(hosts.map(start));
    const [host] = hosts;
    if (host === undefined) return;
    await host.waitReady(shardId, LONG_TIMEOUT);
    const write = async (): Promise<true | undefined> => {
      const { code } = await host.propose(noOpSession(shardId), kvPut("a", "1"), TRY).completed;
      return code === "completed" || undefined;
    };
    await eventually(`a write on shard ${shardId}`, write, LONG_TIMEOUT.timeoutMs);
  });
}

async function stopShards(hosts: readonly NodeHost[], shards: readonly number[]): Promise<void> {
  await inParallel(shards, async (shardId) => {
    await Promise.all(
      hosts.map(async (host, i) => {
        await host.stopShard(shardId);
        await host.removeData(shardId, i + 1);
      }),
    );
  });
}

async function inParallel(shards: readonly number[], work: (shardId: number) => Promise<void>): Promise<void> {
  const queue = [...shards];
  const worker = async (): Promise<void> => {
    for (let shardId = queue.pop(); shardId !== undefined; shardId = queue.pop()) await work(shardId);
  };
  await Promise.all(Array.from({ length: Math.min(CONCURRENCY, shards.length) }, worker));
}

/**
 * Waits until handles and timers are back to their earlier number, then measures. If that never happens, the result
 * shows the surplus.
 */
async function quiet(before: Round, number: number): Promise<Round> {
  const still = (): boolean | undefined => grown(before.resources, resources()).length === 0 || undefined;
  await eventually("handles and timers as before", still).catch(() => {});
  return measureRound(number);
}

async function closedResources(initial: ReadonlyMap<string, number>): Promise<ReadonlyMap<string, number>> {
  const ended = (): boolean | undefined => grown(initial, resources()).length === 0 || undefined;
  await eventually("handles and timers of the hosts gone", ended).catch(() => {});
  return resources();
}

function measureRound(number: number): Round {
  collectGarbage();
  return { number, heapBytes: process.memoryUsage().heapUsed, resources: resources() };
}

function resources(): Map<string, number> {
  const counts = new Map<string, number>();
  for (const kind of process.getActiveResourcesInfo()) {
    if (!STANDARD_STREAMS.includes(kind)) counts.set(kind, (counts.get(kind) ?? 0) + 1);
  }
  return counts;
}

/** Kinds that have grown. One extra timer is allowed, because the polling code itself has one. */
export function grown(before: ReadonlyMap<string, number>, after: ReadonlyMap<string, number>): string[] {
  const more: string[] = [];
  for (const [kind, count] of after) {
    const spare = kind === "Timeout" || kind === "Immediate" ? 1 : 0;
    if (count > (before.get(kind) ?? 0) + spare) more.push(`${kind}: ${before.get(kind) ?? 0} before, ${count} after`);
  }
  return more;
}

function collectGarbage(): void {
  setFlagsFromString("--expose-gc");
  const collect: unknown = runInNewContext("gc");
  if (typeof collect === "function") for (let i = 0; i < 4; i++) collect();
}

/** Slope of the least-squares line, per step. */
export function slope(values: readonly number[]): number {
  const middle = (values.length - 1) / 2;
  const mean = values.reduce((sum, value) => sum + value, 0) / values.length;
  let above = 0;
  let below = 0;
  for (const [i, value] of values.entries()) {
    above += (i - middle) * (value - mean);
    below += (i - middle) ** 2;
  }
  return below === 0 ? 0 : above / below;
}
