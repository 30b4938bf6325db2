/**
 * Runs three host processes with one shard, clients, and seeded faults. The client history must be linearizable, no
 * host may end by itself, and all replicas must have the same state in the end.
 */
import { setTimeout as pause } from "node:timers/promises";
import { freePortTriples } from "../../../deploy/cli/local/ports.js";
import { Cleanup } from "../../kit/cleanup.js";
import { kvModel } from "../../kit/linearizability/models.js";
import { smallestViolation } from "../../kit/linearizability/smallest.js";
import { type FaultLine, Faults } from "./faults.js";
import { ChaosHosts } from "./hosts.js";
import { Links } from "./links.js";
import { type KvVerdict, ShardLoad } from "./shard-load.js";

const HOSTS = 3;
/** Gives an election timeout of 400 to 800 ms. */
const RTT_MS = 40;
/** Time without operations on a key before its last reads. */
const REST_MS = 20_000;
const POLL_MS = 200;
/** A violation is reported with the faults from this long before the first operation of its key. */
const FAULTS_BEFORE_MS = 10_000;

export interface RunOptions {
  readonly minutes: number;
  readonly seed: number;
  /** Directory for the data of the hosts; the caller removes it. */
  readonly dir: string;
  readonly after: (step: () => void) => void;
  readonly onFault: (line: string) => void;
  /** Makes the clients read stale values, to test that a violation is found. Default false. */
  readonly staleReads?: boolean;
}

export interface RunReport {
  readonly operations: number;
  /** Number of operations with unknown outcome. */
  readonly unknown: number;
  /** Number of keys checked; each key is checked on its own. */
  readonly keys: number;
  readonly faults: ReadonlyMap<string, number>;
  readonly errors: ReadonlyMap<string, number>;
}

/**
 * If the client history is not linearizable, rejects with the seed, the faults and the smallest history that shows it.
 */
export async function runLinear(options: RunOptions): Promise<RunReport> {
  const { minutes, seed, dir, after, onFault, staleReads = false } = options;
  const cleanup = new Cleanup({ after });
  const ports = await freePortTriples(HOSTS);
  const links = await Links.open(cleanup, ports);
  const hosts = new ChaosHosts(cleanup, {
    count: HOSTS,
    dir,
    rttMs: RTT_MS,
    raftAddress: (i) => links.address(i),
    listenAddress: (i) => `127.0.0.1:${ports[i]}`,
    apiAddress: (i) => `127.0.0.1:${(ports[i] ?? 0) + 1}`,
  });
  await hosts.start();
  await hosts.leader();
  const addresses = ports.map((port) => `127.0.0.1:${port + 1}`);
  const load = new ShardLoad(cleanup, { addresses, seed, staleReads, restMs: staleReads ? 0 : REST_MS });
  const startMs = performance.now();
  const lines: FaultLine[] = [];
  const faults = new Faults({
    hosts,
    links,
    seed,
    onFault: (line) => {
      lines.push(line);
      onFault(lineText(line, startMs));
    },
  });
  load.start();
  faults.start();
  const work = async (): Promise<void> => {
    const endMs = startMs + minutes * 60_000;
    while (performance.now() < endMs && load.wrong === undefined) {
      await load.checkRested();
      await pause(POLL_MS);
    }
    await faults.stop();
    await load.stop();
    if (load.wrong === undefined) await hosts.converged();
  };
  try {
    await Promise.race([work(), faults.failed]);
  } catch (error) {
    throw new Error(`seed ${seed}: ${error instanceof Error ? error.message : error}\n${faultText(lines, startMs)}`);
  }
  if (load.wrong !== undefined) throw new Error(`seed ${seed}: ${violationText(load.wrong, lines, startMs)}`);
  const { operations, unknown, keys, errors } = load;
  return { operations, unknown, keys, errors, faults: faults.counts };
}

/** The smallest history that shows the violation, and the faults around it. */
function violationText(found: KvVerdict, lines: readonly FaultLine[], startMs: number): string {
  const { key, verdict, operations } = found;
  const what = verdict === "violation" ? "is not linearizable" : "could not be decided";
  const history = verdict === "violation" ? smallestViolation(operations) : operations;
  const shown = history.map(({ process, input, output, callMs, returnMs }) => {
    const end = output === undefined ? "?" : seconds(returnMs - startMs);
    return `  ${seconds(callMs - startMs)} to ${end}  client ${process}: ${kvModel.describe(input, output)}`;
  });
  const firstMs = Math.min(...operations.map((op) => op.callMs)) - FAULTS_BEFORE_MS;
  const lastMs = Math.max(...operations.map((op) => op.callMs));
  const near = lines.filter(({ atMs }) => atMs >= firstMs && atMs <= lastMs);
  return `${key} ${what}\n${shown.join("\n")}\n${faultText(near, startMs)}`;
}

function faultText(lines: readonly FaultLine[], startMs: number): string {
  return ["faults:", ...lines.map((line) => `  ${lineText(line, startMs)}`)].join("\n");
}

function lineText({ atMs, text }: FaultLine, startMs: number): string {
  return `${seconds(atMs - startMs)}  ${text}`;
}

function seconds(ms: number): string {
  return `${(ms / 1000).toFixed(3)} s`;
}

/** The report in one line. */
export function reportText({ operations, unknown, keys, faults, errors }: RunReport): string {
  const counted = (counts: ReadonlyMap<string, number>): string =>
    [...counts].map(([name, count]) => `${count} × ${name}`).join(", ");
  const done = `${operations} operations on ${keys} keys, ${unknown} with unknown outcome`;
  return `${done}; ${counted(faults)}; ${counted(errors)}`;
}
