/**
 * A host in a separate process. It either fills a directory and is killed, or starts on it: opens, restarts every
 * replica in the directory, and waits until each one leads and has applied its whole log.
 */
import { type App, NodeHost, noOpSession } from "../../../nodehost/index.js";
import { serveTask } from "./child.js";
import { CountingMachine } from "./machine.js";
import { heapBytes } from "./report.js";

export interface RestartTask {
  readonly mode: "fill" | "start";
  /** Port 0 when filling; afterwards the address from that result. */
  readonly raftAddress: string;
  readonly directory: string;
  readonly replicas: number;
  readonly entriesPerReplica: number;
}

export interface RestartResult {
  readonly raftAddress: string;
  readonly openSeconds: number;
  /** Time until every replica was created. */
  readonly startedSeconds: number;
  /** Time until every shard answered a linearizable read that shows all its entries. */
  readonly readySeconds: number;
  /** Live heap per replica, without that of a process without a host. */
  readonly heapBytesPerReplica: number;
  readonly rssBytes: number;
}

const COMMAND = new Uint8Array(16).fill(7);
const BATCH = 100;
/** Long enough that a slow machine does not cause timeouts. */
const TIMEOUT_MS = 600_000;
/**
 * No snapshot removes entries, so every proposal stays in the log. Shards become quiescent early, to shorten the wait.
 */
const KEEP_ALL = { snapshotEntries: 0, quiesceTicks: 20 };

const APP: App = { name: "bench", kind: "concurrent", create: () => new CountingMachine() };

async function run(task: RestartTask, progress: (done: number) => void): Promise<RestartResult> {
  return task.mode === "fill" ? fill(task, progress) : start(task);
}

async function fill(task: RestartTask, progress: (done: number) => void): Promise<RestartResult> {
  const { directory, raftAddress, replicas, entriesPerReplica } = task;
  const host = await NodeHost.open({ raftAddress, dataDir: directory });
  const members = new Map([[1, host.raftAddress]]);
  await eachOf(replicas, async (shardId) => {
    await host.startApp(members, false, APP, { shardId, replicaId: 1, ...KEEP_ALL });
  });
  let full = 0;
  await eachOf(replicas, async (shardId) => {
    await led(host, shardId);
    for (let done = 0; done < entriesPerReplica; done += BATCH) {
      const commands = Array.from({ length: Math.min(BATCH, entriesPerReplica - done) }, () => COMMAND);
      const { code, error } = await host.proposeBatch(noOpSession(shardId), commands, { timeoutMs: TIMEOUT_MS })
        .completed;
      if (code !== "completed") throw error ?? new Error(`a proposal ended as ${code}`);
    }
    full += 1;
    if (full % 100 === 0) progress(full / replicas);
  });
  // Not closed, so that the next start finds it as after a crash.
  const nothing = { openSeconds: 0, startedSeconds: 0, readySeconds: 0, heapBytesPerReplica: 0, rssBytes: 0 };
  return { raftAddress: host.raftAddress, ...nothing };
}

async function start(task: RestartTask): Promise<RestartResult> {
  const { directory, raftAddress, replicas, entriesPerReplica } = task;
  const heapBefore = heapBytes();
  const startMs = performance.now();
  const seconds = (): number => (performance.now() - startMs) / 1000;
  const host = await NodeHost.open({ raftAddress, dataDir: directory });
  const openSeconds = seconds();
  const apps = new Map([[APP.name, APP]]);
  const { logInfo: present } = host.getNodeHostInfo();
  if (present.length !== replicas) throw new Error(`${present.length} replicas are there, expected ${replicas}`);
  await Promise.all(present.map(({ shardId, replicaId }) => host.restartReplica(shardId, replicaId, apps)));
  const startedSeconds = seconds();
  await Promise.all(
    present.map(async ({ shardId }) => {
      await led(host, shardId);
      const count = await host.syncRead(shardId, undefined, { timeoutMs: TIMEOUT_MS });
      if (count !== entriesPerReplica) throw new Error(`shard ${shardId} has ${String(count)} of ${entriesPerReplica}`);
    }),
  );
  const readySeconds = seconds();
  await awaitQuiescence(host, replicas);
  const heapBytesPerReplica = (heapBytes() - heapBefore) / replicas;
  const { rss } = process.memoryUsage();
  await host.close();
  return { raftAddress, openSeconds, startedSeconds, readySeconds, heapBytesPerReplica, rssBytes: rss };
}

async function led(host: NodeHost, shardId: number): Promise<void> {
  for await (const { leaderId } of host.leaderUpdates(shardId)) if (leaderId !== 0) return;
}

/** Waits until every replica is quiescent, so that no work of the start remains. */
async function awaitQuiescence(host: NodeHost, replicas: number): Promise<void> {
  while (host.engineStats().resting < replicas) await new Promise((resolve) => setTimeout(resolve, 50));
}

/** Limits the number of open requests; 10,000 at once would distort the measurement. */
async function eachOf(count: number, work: (shardId: number) => Promise<void>): Promise<void> {
  let next = 1;
  const worker = async (): Promise<void> => {
    while (next <= count) {
      const shardId = next;
      next += 1;
      await work(shardId);
    }
  };
  await Promise.all(Array.from({ length: 256 }, worker));
}

await serveTask(run);
