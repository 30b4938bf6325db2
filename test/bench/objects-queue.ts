/**
 * Measures the CPU time of taking the first row of a collection, on disk and in memory, with one voter and the
 * client in one process: `npm run bench -- --rows objects-queue`.
 */
import { mkdtemp } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { type OpenDeployment, open } from "../../deploy/server/index.js";
import { collection, defineObject, type ObjectStorage } from "../../nodehost/objects.js";
import { removeUnlessCrashed } from "./crashes.js";

const ROUNDS = 3;
const FILL_ROWS = 5_000;
const ROWS = 120_000;
/** Rows that a round takes, rows in one command, and calls in flight. */
const LOADS = {
  "one call at a time": { rows: 1_000, each: 1, callers: 1 },
  "64 calls at a time": { rows: 10_000, each: 1, callers: 64 },
  "5,000 rows in a command": { rows: 15_000, each: 5_000, callers: 1 },
};

const Queue = defineObject("queue", {
  initial: () => ({}),
  collections: { jobs: collection<string>() },
  commands: {
    fill({ collections }) {
      for (let i = 0; i < FILL_ROWS; i++) collections.jobs.append("a job of forty characters, more or less");
    },
    take({ collections: { jobs } }, count: number) {
      for (let i = 0; i < count; i++) for (const { key } of jobs.list({ limit: 1 })) jobs.delete(key);
    },
  },
});

const median = (values: readonly number[]): number => values.toSorted((a, b) => a - b)[values.length >> 1] ?? 0;

/** Opened again, so that the rows are in the file and not in the cache. */
async function filled(data: string, storage: ObjectStorage): Promise<OpenDeployment> {
  const options = { objects: [Queue], data, storage, shards: 1, timeoutMs: 120_000 };
  const first = await open(options);
  for (let rows = 0; rows < ROWS; rows += FILL_ROWS) await first.object(Queue, "q").fill();
  await first.close();
  return await open(options);
}

/** Resolves to the microseconds of CPU time for each row. */
async function costOf(drumline: OpenDeployment, load: (typeof LOADS)[keyof typeof LOADS]): Promise<number> {
  const queue = drumline.object<typeof Queue>("queue", "q");
  const before = process.cpuUsage();
  let left = load.rows;
  const caller = async (): Promise<void> => {
    while (left > 0) {
      left -= load.each;
      await queue.take(load.each);
    }
  };
  await Promise.all(Array.from({ length: load.callers }, caller));
  const { user, system } = process.cpuUsage(before);
  return (user + system) / load.rows;
}

const directory = await mkdtemp(join(tmpdir(), "drumline-objects-queue-"));
const deployments: OpenDeployment[] = [];
try {
  for (const storage of ["disk", "memory"] as const) deployments.push(await filled(join(directory, storage), storage));
  for (const [name, load] of Object.entries(LOADS)) {
    const costs = deployments.map((): number[] => []);
    // The first round warms up.
    for (let round = 0; round <= ROUNDS; round++) {
      for (const [at, drumline] of deployments.entries()) costs[at]?.push(await costOf(drumline, load));
    }
    const [disk = 0, memory = 1] = costs.map((rounds) => median(rounds.slice(1)));
    const figures = `${disk.toFixed(1)} and ${memory.toFixed(1)} µs of processor a row`;
    console.log(`the first row, ${name}, disk to memory: ${(disk / memory).toFixed(2)} (${figures}) [goal: at most 2]`);
  }
} finally {
  for (const drumline of deployments) await drumline.close();
  removeUnlessCrashed(directory);
}
