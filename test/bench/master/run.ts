/**
 * Measures masters with a broker, simulated hosts and real master processes on 127.0.0.1, through the failures that a
 * master must handle quickly.
 */
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { DrumlineProcess } from "../../../deploy/cli/local/drumline-process.js";
import { freePortTriples } from "../../../deploy/cli/local/ports.js";
import { findNatsServer, startNatsServer } from "../../kit/bus/nats-server.js";
import { eventually } from "../../kit/wait.js";
import { Feeders } from "./feeders.js";
import { DEPLOYMENT, type Size } from "./layout.js";
import { type PreparedMaster, prepareMasters } from "./prepare.js";
import type { Figures } from "./watch.js";

export interface MasterBench {
  readonly size: Size;
  readonly directory: string;
  readonly downAfterMs: number;
  /** Length of each of the two phases without events. */
  readonly steadyMs: number;
  /** RTT setting of the masters; their election timeout is ten times as long. */
  readonly rttMs: number;
  /** Number of processes that simulate hosts. */
  readonly feeders: number;
  readonly embedded: boolean;
  readonly profile: string | undefined;
  readonly note: (text: string) => void;
}

export interface MasterFigures {
  readonly coldStartSeconds: number;
  /** CPU time of the leading master, as a fraction of one core. */
  readonly steadyCpu: number;
  /** Live heap after a garbage collection. */
  readonly heapBytes: number;
  readonly rssBytes: number;
  readonly taskMaxMs: number;
  readonly delayP99Ms: number;
  readonly gcCpu: number;
  readonly gcMaxMs: number;
  readonly failoverSeconds: number;
  /**
   * From the moment when a silent host counts as down until the first request for its replicas (`planSeconds`), and
   * until the last of the first 64 requests (`planAllSeconds`).
   */
  readonly planSeconds: number;
  readonly planAllSeconds: number;
}

const CLI = fileURLToPath(new URL("../../../deploy/cli/main.js", import.meta.url));
const WATCH = new URL("./watch.js", import.meta.url).href;
const LIMIT_MS = 600_000;
const SETTLE_MS = 3_000;
/** Long, because every poll costs the master time that is included in its figures. */
const POLL_MS = 500;
const CALL_MS = 5_000;

interface RunningMaster {
  readonly process: DrumlineProcess;
  readonly metricsUrl: string;
  readonly figures: Figures[];
}

export async function measure(bench: MasterBench): Promise<MasterFigures> {
  const { size, directory, downAfterMs, steadyMs, note } = bench;
  const ends: (() => Promise<unknown>)[] = [];
  try {
    const ports = await freePortTriples(3);
    note(`writing the state of ${size.shards} shards`);
    const prepared = await prepareMasters(directory, ports, size);
    const nats = await startBroker(bench, ends);
    const feeders = new Feeders({ size, of: bench.feeders, nats, downAfterMs });
    ends.push(async () => feeders.stop());
    note(`starting ${size.hosts} simulated hosts`);
    await feeders.ready();

    note("cold start: all masters begin, all hosts report");
    const startMs = performance.now();
    const servers = { nats, masters: prepared.map((master) => master.raftAddress).join(",") };
    const masters = prepared.map((master) => startMaster(bench, master, servers));
    ends.push(() => Promise.all(masters.map(({ process }) => process.kill())));
    await Promise.all(masters.map(({ process }) => process.ready()));
    await eventually("all is warm", () => planning(masters, size), LIMIT_MS);
    const coldStartSeconds = (performance.now() - startMs) / 1_000;

    await pause(SETTLE_MS);
    note(`steady: ${steadyMs / 1_000} s with tasks timed, ${steadyMs / 1_000} s without`);
    const { leader, timed, steady } = await eventually("one leads all the time", () => quiet(bench, masters), LIMIT_MS);

    note("failover: the leading master is killed");
    const killedMs = performance.now();
    await leader.process.kill();
    const rest = masters.filter((master) => master !== leader);
    await eventually("another one plans", () => planning(rest, size), LIMIT_MS);
    const failoverSeconds = (performance.now() - killedMs) / 1_000;

    note(`a host dies; it counts as Down after ${downAfterMs / 1_000} s`);
    const [planSeconds, planAllSeconds] = await feeders.loseHost();
    return {
      coldStartSeconds,
      steadyCpu: steady.cpuSeconds / steady.seconds,
      heapBytes: steady.heapBytes,
      rssBytes: steady.rssBytes,
      taskMaxMs: timed.taskMaxMs ?? 0,
      delayP99Ms: steady.delayP99Ms,
      gcCpu: steady.gcSeconds / steady.seconds,
      gcMaxMs: steady.gcMaxMs,
      failoverSeconds,
      planSeconds,
      planAllSeconds,
    };
  } finally {
    for (const end of ends.reverse()) await end();
  }
}

function pause(ms: number): Promise<void> {
  return new Promise((resolve) => setTimeout(resolve, ms));
}

async function startBroker({ embedded, directory }: MasterBench, ends: (() => Promise<unknown>)[]): Promise<string> {
  if (!embedded && findNatsServer() !== undefined) {
    const server = await startNatsServer();
    ends.push(() => server.stop());
    return `nats://127.0.0.1:${server.port}`;
  }
  const args = [CLI, "broker", "--port", "0", "--json"];
  const broker = new DrumlineProcess({ name: "broker", args, logPath: `${directory}/broker.log` });
  ends.push(() => broker.kill());
  return (await broker.ready()).url;
}

function startMaster(
  { directory, downAfterMs, rttMs, profile }: MasterBench,
  { dataDir, replicaId, ports }: PreparedMaster,
  servers: { readonly nats: string; readonly masters: string },
): RunningMaster {
  const figures: Figures[] = [];
  const flags = {
    "deployment-id": DEPLOYMENT,
    masters: servers.masters,
    nats: servers.nats,
    data: dataDir,
    ports,
    "rtt-ms": rttMs,
    "down-after": `${downAfterMs}ms`,
  };
  const named = Object.entries(flags).flatMap(([name, value]) => [`--${name}`, `${value}`]);
  const process = new DrumlineProcess({
    name: `master-${replicaId}`,
    logPath: join(directory, `master-${replicaId}.log`),
    readyLimitMs: LIMIT_MS,
    args: ["--expose-gc", "--import", WATCH, CLI, "master", ...named, "--json"],
    ...(profile === undefined ? {} : { env: { BENCH_PROFILE: profile } }),
    onLine: (line) => {
      if (line.startsWith('{"event":"figures"')) figures.push(JSON.parse(line) as Figures);
    },
  });
  return { process, metricsUrl: `http://127.0.0.1:${ports + 2}/metrics`, figures };
}

/**
 * Measures two phases without events; returns undefined if another master leads at the end, as can happen on a busy
 * machine.
 */
async function quiet({ size, steadyMs }: MasterBench, masters: readonly RunningMaster[]) {
  const leader = await eventually("all is well", () => planning(masters, size), LIMIT_MS);
  await figuresOf(leader);
  await pause(steadyMs);
  const timed = await figuresOf(leader);
  await pause(steadyMs);
  const steady = await figuresOf(leader);
  const last = await eventually("all is well", () => planning(masters, size), LIMIT_MS);
  return last === leader ? { leader, timed, steady } : undefined;
}

/** The master's figures since the last call. */
async function figuresOf({ process, figures }: RunningMaster): Promise<Figures> {
  const before = figures.length;
  process.signal("SIGUSR2");
  return await eventually("a master tells its figures", () => figures[before], LIMIT_MS);
}

/** The master that leads, may repair, and sees every shard with all its voters. */
async function planning(masters: readonly RunningMaster[], { shards }: Size): Promise<RunningMaster | undefined> {
  for (const master of masters) {
    const text = await metricsOf(master);
    const healthy = Number(/^drumline_master_shards_healthy (\d+)/m.exec(text)?.[1] ?? 0);
    if (text.includes("\ndrumline_master_planning 1") && healthy === shards) return master;
  }
  await pause(POLL_MS);
  return undefined;
}

async function metricsOf({ metricsUrl }: RunningMaster): Promise<string> {
  try {
    const answer = await fetch(metricsUrl, { signal: AbortSignal.timeout(CALL_MS) });
    return await answer.text();
  } catch {
    return ""; // the master is starting or busy
  }
}
