/**
 * Measures effects that return immediately beside commands, and a million timers, with one voter and the client in one
 * process.
 */
import { mkdtemp } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as pause } from "node:timers/promises";
import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";
import { type OpenDeployment, open } from "../../deploy/server/index.js";
import { defineObject } from "../../nodehost/objects.js";
import { removeUnlessCrashed } from "./crashes.js";

const HOT = 1_000;
const CLIENTS = 256;
const ROUND_MS = 3_000;
const IDLE_MS = 5_000;
const DAY_MS = 86_400_000;

const Job = defineObject("job", {
  initial: () => ({ count: 0 }),
  commands: {
    add: ({ state }) => ++state.count,
    go({ start }) {
      start("work");
    },
    plan({ schedule, now }, timers: number) {
      for (let i = 0; i < timers; i++) schedule(`timer ${i}`, now + DAY_MS + i, "add");
    },
  },
  effects: {
    work: {
      run: () => 1,
      done({ state }, result) {
        state.count += result;
      },
    },
  },
});

setFlagsFromString("--expose-gc");
const collectGarbage: () => void = runInNewContext("gc");

/** Calls per second, until their effects have finished too. */
async function rate(drumline: OpenDeployment, command: "add" | "go"): Promise<number> {
  const startMs = performance.now();
  let count = 0;
  const client = async (): Promise<void> => {
    while (performance.now() < startMs + ROUND_MS) await drumline.object(Job, `${count++ % HOT}`)[command]();
  };
  await Promise.all(Array.from({ length: CLIENTS }, client));
  while ((await drumline.status()).some(({ effects }) => effects !== undefined)) await pause(10);
  return Math.round((1_000 * count) / (performance.now() - startMs));
}

async function idle(): Promise<{ heapMiB: number; cpuPercent: number }> {
  await pause(IDLE_MS);
  collectGarbage();
  await pause(1_000);
  const before = process.cpuUsage();
  await pause(IDLE_MS);
  const { user, system } = process.cpuUsage(before);
  return {
    heapMiB: Math.round(process.memoryUsage().heapUsed / 2 ** 20),
    cpuPercent: (user + system) / (10 * IDLE_MS),
  };
}

for (const storage of ["memory", "disk"] as const) {
  const data = await mkdtemp(join(tmpdir(), "drumline-bench-"));
  const drumline = await open({ objects: [Job], data, storage, timeoutMs: 120_000 });
  try {
    await rate(drumline, "add");
    const commands = await rate(drumline, "add");
    await rate(drumline, "go");
    const effects = await rate(drumline, "go");
    const withoutTimers = await idle();
    for (let i = 0; i < HOT; i++) await drumline.object(Job, `${i}`).plan(1_000);
    process.stdout.write(
      `${JSON.stringify({ storage, commands, effects, withoutTimers, withTimers: await idle() })}\n`,
    );
  } finally {
    await drumline.close();
    removeUnlessCrashed(data);
  }
}
