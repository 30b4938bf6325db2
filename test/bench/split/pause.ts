/**
 * Splits one large shard on three hosts. Meanwhile one caller writes to that shard, and one to each of two others, which
 * have the same hosts. The pause is the longest call of the first.
 */
import assert from "node:assert/strict";
import { mkdtemp, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { LocalCluster } from "../../../deploy/cli/local/local-cluster.js";
import { connect, type ObjectClient } from "../../../nodehost/objects.js";
import { hashKeyToSlot } from "../../../shared/codec/slots.js";
import { appNameForStorage, type ObjectStorage } from "../../../shared/types/storage.js";
import { eventually, HANG_MS } from "../../kit/wait.js";
import { exportOf } from "../accounts/drumline-driver.js";
import { aligned, shown } from "../accounts/report.js";
import { removeUnlessCrashed } from "../crashes.js";

export interface PauseOptions {
  readonly storage: ObjectStorage;
  readonly bytes: number;
  readonly objectBytes: number;
  readonly under: string;
  /** The folder of the package or built checkout whose servers run. */
  readonly home: string;
}

export interface Pause {
  readonly storage: ObjectStorage;
  /** The size that the shard reported, and the pause that the masters expected from it. */
  readonly reportedBytes: number;
  readonly expectedMs: number;
  readonly pauseMs: number;
  /** Sorted times of the calls to the other shards, before the split and during it. */
  readonly before: readonly number[];
  readonly during: readonly number[];
}

interface Page {
  write(bytes: number): Promise<void>;
  count(): Promise<number>;
}

const applicationOf = (home: string): string => `import { defineObject } from "${exportOf(home, "drumline/objects")}";

export const Page = defineObject("page", {
  initial: () => ({ text: "", count: 0 }),
  commands: {
    write({ state }, bytes) {
      state.text = "x".repeat(bytes);
    },
    count: ({ state }) => ++state.count,
  },
});
`;
const LONG_TIMEOUT = { timeoutMs: HANG_MS };
const DEFAULT_DOWN_AFTER_MS = 300_000;
const FILLERS = 256;
/** Longer than two windows in which hosts measure sizes. */
const SETTLE_MS = 12_000;
const BEFORE_MS = 3_000;
const AFTER_MS = 1_000;
/** The callers leave the cores to the split. */
const THINK_MS = 5;

export async function measurePause(options: PauseOptions): Promise<Pause> {
  const directory = await mkdtemp(join(options.under, "drumline-split-"));
  const module = join(directory, "pages.mjs");
  const cluster = new LocalCluster({
    directory,
    downAfterMs: DEFAULT_DOWN_AFTER_MS,
    program: join(options.home, "deploy", "drumline.cjs"),
    hostFlags: () => ["--app-module", module],
  });
  let client: ObjectClient | undefined;
  try {
    await writeFile(module, applicationOf(options.home));
    await cluster.startBroker();
    await cluster.startMasters(1);
    await cluster.startHosts(3);
    const app = appNameForStorage("pages", options.storage);
    await eventually("the keyspace", () => cluster.control.createKeyspace("main", { app, shards: 3 }));
    await cluster.control.waitForKeyspace("main", LONG_TIMEOUT);
    const addresses = cluster.hosts.map(({ apiAddress }) => apiAddress);
    client = await connect(addresses, LONG_TIMEOUT);
    return await splitUnderCalls(cluster, client, options);
  } finally {
    client?.close();
    await cluster.stop();
    removeUnlessCrashed(directory);
  }
}

async function splitUnderCalls({ control }: LocalCluster, client: ObjectClient, options: PauseOptions): Promise<Pause> {
  const { storage, bytes, objectBytes } = options;
  const page = (key: string): Page => client.object("page", key) as unknown as Page;
  const [large = assert.fail(), ...others] = (await control.keyspace("main")).shards;
  const keys = keysIn(large);
  let left = Math.ceil(bytes / objectBytes);
  const fill = async (): Promise<void> => {
    while (left-- > 0) await page(keys.next().value).write(objectBytes);
  };
  await Promise.all(Array.from({ length: FILLERS }, fill));

  const stop = new AbortController();
  const callers = [large, ...others].map((range) => callUntil(page(keysIn(range).next().value), stop.signal));
  const split = async () => {
    await sleep(SETTLE_MS);
    const { sizeBytes } = await control.shard(large.shardId);
    const startMs = performance.now();
    const { operationId, expectedPauseMs } = await control.splitShard(large.shardId, { allowPause: true });
    const { state, detail } = await control.waitForOperation(operationId, LONG_TIMEOUT);
    assert.equal(state, "done", detail);
    await sleep(AFTER_MS);
    return { startMs, reportedBytes: sizeBytes, expectedMs: expectedPauseMs };
  };
  const [{ startMs, ...told }, paused = [], ...rest] = await Promise.all([
    split().finally(() => stop.abort()),
    ...callers,
  ]);
  const within = (calls: readonly Call[], fromMs: number, toMs = Number.POSITIVE_INFINITY): number[] =>
    calls.flatMap(({ endMs, tookMs }) => (endMs >= fromMs && endMs < toMs ? [tookMs] : [])).sort((a, b) => a - b);
  return {
    storage,
    ...told,
    pauseMs: within(paused, startMs).at(-1) ?? 0,
    before: within(rest.flat(), startMs - BEFORE_MS, startMs),
    during: within(rest.flat(), startMs),
  };
}

function* keysIn(range: { readonly firstSlot: number; readonly lastSlot: number }): Generator<string, never> {
  for (let number = 0; ; number++) {
    const slot = hashKeyToSlot(`p${number}`);
    if (slot >= range.firstSlot && slot <= range.lastSlot) yield `p${number}`;
  }
}

interface Call {
  readonly endMs: number;
  readonly tookMs: number;
}

/** Rejects if a call fails, is lost, or counts twice. */
async function callUntil(page: Page, signal: AbortSignal): Promise<Call[]> {
  const calls: Call[] = [];
  while (!signal.aborted) {
    const startMs = performance.now();
    assert.equal(await page.count(), calls.length + 1);
    const endMs = performance.now();
    calls.push({ endMs, tookMs: endMs - startMs });
    await sleep(THINK_MS);
  }
  return calls;
}

export function pauseTable(pauses: readonly Pause[]): string {
  const spread = (times: readonly number[]): string =>
    [0.5, 0.99, 1].map((part) => shown(times[Math.ceil(part * times.length) - 1] ?? 0)).join(" / ");
  return aligned([
    ["storage", "reported MB", "expected", "pause", "others before: median / p99 / max", "during"],
    ...pauses.map(({ storage, reportedBytes, expectedMs, pauseMs, before, during }) => {
      return [storage, ...[reportedBytes / 1e6, expectedMs, pauseMs].map(shown), spread(before), spread(during)];
    }),
  ]);
}
