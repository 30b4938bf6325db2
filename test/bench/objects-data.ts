/**
 * Measures objects on disk, collections and indexes, with one voter and the client in one process:
 * `npm run bench -- --rows objects-data`. Arguments: the two numbers of objects (default 500000 5000000).
 */
import assert from "node:assert/strict";
import { mkdtemp } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as pause } from "node:timers/promises";
import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";
import { type OpenDeployment, open } from "../../deploy/server/index.js";
import { collection, defineObject, type ObjectRecord, type ObjectStorage } from "../../nodehost/objects.js";
import { removeUnlessCrashed } from "./crashes.js";

const HOT = 1_000;
const CLIENTS = 256;
const ROUNDS = 3;
const ROUND_MS = 2_000;
const TEXT = "x".repeat(180);
const [SMALL = 500_000, LARGE = 5_000_000] = process.argv.slice(2).map(Number);

const Note = defineObject("note", {
  initial: () => ({ text: "", writes: 0 }),
  collections: { lines: collection<string>() },
  commands: {
    write({ state }, text: string) {
      state.text = text;
      state.writes += 1;
    },
    append({ collections }, count: number) {
      for (let i = 0; i < count; i++) collections.lines.append("a line of forty characters, more or less");
    },
  },
  queries: { writes: ({ state }) => state.writes },
});

/** One object in ten has this type. */
const Order = defineObject("order", {
  initial: () => ({ text: "", at: 0 }),
  indexes: { at: (state) => state.at },
  commands: { place: ({ state }, at: number) => void Object.assign(state, { at }) },
});

setFlagsFromString("--expose-gc");
const collectGarbage: () => void = runInNewContext("gc");
const median = (values: readonly number[]): number => values.toSorted((a, b) => a - b)[values.length >> 1] ?? 0;
const note = (drumline: OpenDeployment, key: string | number) => drumline.object<typeof Note>("note", `${key}`);
const start = (data: string, storage: ObjectStorage) =>
  open({ objects: [Note, Order], data, storage, timeoutMs: 120_000 });

/** Resolves to the time of each call. */
async function load(call: (n: number) => Promise<unknown>, clients = CLIENTS, forMs = ROUND_MS): Promise<number[]> {
  const endMs = performance.now() + forMs;
  const times: number[] = [];
  let count = 0;
  const client = async (): Promise<void> => {
    for (let nowMs = performance.now(); nowMs < endMs; nowMs = performance.now()) {
      await call(count++);
      times.push(performance.now() - nowMs);
    }
  };
  await Promise.all(Array.from({ length: clients }, client));
  return times;
}

/** The two loads take turns. Calls are counted by CPU time, too, which other programs disturb less. */
async function compare(what: string, loads: readonly ((n: number) => Promise<unknown>)[]): Promise<void> {
  const rows = loads.map((call) => ({ call, rates: [] as number[], costs: [] as number[] }));
  for (let round = -1; round < ROUNDS; round++) {
    for (const { call, rates, costs } of rows) {
      const before = process.cpuUsage();
      const { length } = await load(call);
      const { user, system } = process.cpuUsage(before);
      if (round < 0) continue;
      rates.push(Math.round((1000 * length) / ROUND_MS));
      costs.push(Math.round((user + system) / length));
    }
  }
  const [a = 0, b = 1] = rows.map(({ rates }) => median(rates));
  const costs = rows.map((row) => median(row.costs)).join(" and ");
  console.log(`${what}: ${(a / b).toFixed(2)} (${a}/s and ${b}/s; ${costs} µs of processor each) [goal: 0.8]`);
}

function* records(from: number, to: number): Generator<ObjectRecord> {
  for (let i = from; i < to; i++) {
    if (i % 10 === 0) yield { type: "order", key: `${i}`, state: { text: TEXT, at: i } };
    else yield { type: "note", key: `${i}`, state: { text: TEXT, writes: 0 } };
  }
}

async function atSize(drumline: OpenDeployment, size: number): Promise<void> {
  const placing = load((n) => drumline.object<typeof Order>("order", `new ${size} ${n}`).place(n), 1, 2 * ROUND_MS);
  const keys = await load(() => drumline.keys("order").next(), 1);
  const found = await load((n) => drumline.find(Order, "at", { from: (n * 7_919) % size, limit: 50 }).next(), 1);
  await placing;
  console.log(
    `  a page while objects are created: keys ${median(keys).toFixed(1)} ms, find ${median(found).toFixed(1)} ms`,
  );
  const p99 = async (): Promise<string> => {
    const times = await load((n) => note(drumline, `hot ${n % HOT}`).write(TEXT), 16, 2 * ROUND_MS);
    return `${times.sort((a, b) => a - b)[Math.floor(0.99 * times.length)]?.toFixed(1)} ms`;
  };
  await p99();
  const usual = await p99();
  const [disturbed] = await Promise.all([
    p99(),
    load((n) => note(drumline, (n * 104_729) % size).writes(), 4, 2 * ROUND_MS),
  ]);
  console.log(`  p99 of hot objects: ${usual}; while cold ones are read: ${disturbed} [goal: at most twice]`);
}

const directory = await mkdtemp(join(tmpdir(), "drumline-objects-data-"));
let disk = await start(join(directory, "disk"), "disk");
try {
  const memory = await start(join(directory, "memory"), "memory");
  const writes = [disk, memory].map((drumline) => (n: number) => note(drumline, `hot ${n % HOT}`).write(`${n}${TEXT}`));
  await compare("1,000 hot objects, disk to memory", writes).finally(() => memory.close());
  for (let rows = 0; rows < 1_000_000; rows += 10_000) await note(disk, "long").append(10_000);
  await note(disk, "short").append(1_000);
  await compare(
    "append to 1 million rows, to 1,000",
    ["long", "short"].map((key) => () => note(disk, key).append(1)),
  );
  for (const [from, size] of [
    [0, SMALL],
    [SMALL, LARGE],
  ] as const) {
    let startMs = performance.now();
    assert.equal((await disk.import(records(from, size))).imported, size - from);
    const importSeconds = ((performance.now() - startMs) / 1000).toFixed(0);
    await pause(1_000);
    collectGarbage();
    const heap = Math.round(process.memoryUsage().heapUsed / 2 ** 20);
    console.log(`${size} objects on disk, imported in ${importSeconds} s: heap ${heap} MiB [goal: at most 256]`);
    await disk.close();
    startMs = performance.now();
    disk = await start(join(directory, "disk"), "disk");
    console.log(
      `  clean restart until every shard answers: ${((performance.now() - startMs) / 1000).toFixed(1)} s [goal: 3]`,
    );
    await atSize(disk, size);
  }
} finally {
  await disk.close();
  removeUnlessCrashed(directory);
}
