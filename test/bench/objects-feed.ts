/**
 * Measures the change log on three host processes: `npm run bench -- --rows objects-feed`. A keyspace takes writes with
 * its log off and on in turns. Then it gets calls at a fixed rate, and a reader measures how late their changes come.
 */
import { mkdtemp } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as pause } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { LocalCluster } from "../../deploy/cli/local/local-cluster.js";
import { connect, type FeedClient } from "../../nodehost/objects.js";
import { appNameForStorage } from "../../shared/types/storage.js";
import { eventually } from "../kit/wait.js";
import { removeUnlessCrashed } from "./crashes.js";
import { Note } from "./objects-note.js";

const SHARDS = 16;
const KEYS = 10_000;
const CLIENTS = 256;
const TEXT_CHARS = 128;
const PAIRS = 9;
const ROUND_MS = 2_000;
const WARMUP_MS = 5_000;
/** Small enough that each round also trims. */
const LOG_BYTES = 32 * 1024;
const DELAY = { callsPerSecond: 1_000, seconds: 10 };

function percentile(values: readonly number[], share: number): number {
  return values.toSorted((a, b) => a - b)[Math.floor(share * (values.length - 1))] ?? Number.NaN;
}

function write(drumline: FeedClient, n: number): Promise<number> {
  return drumline.object(Note, `note ${n % KEYS}`).write(`${performance.now()}`.padEnd(TEXT_CHARS));
}

async function perSecond(drumline: FeedClient, logBytes: number, forMs: number): Promise<number> {
  await drumline.setChangeLog(logBytes);
  const startMs = performance.now();
  let count = 0;
  const client = async (): Promise<void> => {
    while (performance.now() < startMs + forMs) await write(drumline, count++);
  };
  await Promise.all(Array.from({ length: CLIENTS }, client));
  return (1000 * count) / (performance.now() - startMs);
}

async function compareWrites(drumline: FeedClient): Promise<string> {
  const [off, on] = [[] as number[], [] as number[]];
  for (const bytes of [LOG_BYTES, 0]) await perSecond(drumline, bytes, WARMUP_MS);
  for (let pair = 0; pair < PAIRS; pair++) {
    for (const rates of pair % 2 === 0 ? [on, off] : [off, on])
      rates.push(await perSecond(drumline, rates === on ? LOG_BYTES : 0, ROUND_MS));
  }
  const ratios = on.map((rate, at) => rate / (off[at] ?? 0));
  const [least, median, most] = [0, 0.5, 1].map((share) => percentile(ratios, share).toFixed(2));
  const rates = [on, off].map((all) => Math.round(percentile(all, 0.5))).join(" and ");
  return `writes with the log to those without: ${median} (${least} to ${most}; ${rates}/s) [goal: at least 0.9]`;
}

/** From the sending of a call to the arrival of its change. Each call has its own object, so none is left out. */
async function measureDelay(drumline: FeedClient): Promise<string> {
  const total = DELAY.callsPerSecond * DELAY.seconds;
  const load = async (): Promise<void> => {
    const calls: Promise<number>[] = [];
    for (const startMs = performance.now(); calls.length < total; await pause(1)) {
      const due = Math.min(total, ((performance.now() - startMs) * DELAY.callsPerSecond) / 1000);
      while (calls.length < due) calls.push(write(drumline, calls.length));
    }
    await Promise.all(calls);
  };
  await drumline.setChangeLog(true);
  const delays: number[] = [];
  let loading: Promise<void> | undefined;
  for await (const { changes, caughtUp } of drumline.changes({ types: [Note] })) {
    for (const change of loading === undefined ? [] : changes)
      if (!change.removed) delays.push(performance.now() - Number(change.state.text));
    if (caughtUp) loading ??= load();
    if (delays.length >= total) break;
  }
  await loading;
  const [median, high] = [0.5, 0.99].map((share) => Math.round(percentile(delays, share)));
  return `delay at ${DELAY.callsPerSecond} calls/s: median ${median} ms, 99th percentile ${high} ms [goal: at most 250]`;
}

const directory = await mkdtemp(join(tmpdir(), "drumline-objects-feed-"));
const hostFlags = (): string[] => ["--app-module", fileURLToPath(new URL("objects-note.js", import.meta.url))];
const cluster = new LocalCluster({ directory, downAfterMs: 30_000, hostFlags });
try {
  await cluster.startBroker();
  await cluster.startMasters(1);
  await cluster.startHosts(3);
  const addresses = cluster.hosts.map(({ apiAddress }) => apiAddress);
  for (const storage of ["memory", "disk"]) {
    const app = appNameForStorage("objects-note", storage);
    await eventually("the keyspace is accepted", () =>
      cluster.control.createKeyspace(storage, { app, shards: SHARDS }),
    );
    const drumline = await connect(addresses, { keyspace: storage, timeoutMs: 120_000 });
    try {
      await eventually("the feature level", () => drumline.setChangeLog(true));
      for (const measure of [compareWrites, measureDelay]) console.log(`${storage}: ${await measure(drumline)}`);
    } finally {
      drumline.close();
    }
  }
} finally {
  await cluster.stop();
  removeUnlessCrashed(directory);
}
