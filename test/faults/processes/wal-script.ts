/**
 * The process that the crash sweep kills. It opens a log on the real disk and makes the appends that its seed
 * determines: entries, truncations, snapshots, compactions and removals, with small segments so that these are created,
 * recycled and removed. It prints "ack N" after each acknowledged append.
 *
 *   node wal-script.js <directory> <seed> <appends>
 */
import { writeSync } from "node:fs";
import { createLmdbCheckpointFactory } from "../../../nodehost/logdb/lmdb-checkpoint.js";
import type { LogUpdate } from "../../../nodehost/logdb/port.js";
import type { WalLogDb } from "../../../nodehost/logdb/wal-logdb.js";
import { openWalLogDb } from "../../../nodehost/logdb/wal-open.js";
import { LogModel, LogUpdateGenerator, seededRandomFunction } from "../../../nodehost/testkit/logdb/support.js";
import { createRealEnv } from "../../../shared/env/real-env.js";
import { createRealFiles } from "../../../shared/files/real-files.js";

const COMMAND_BYTES_MAX = 3000;
/** After this many appends the log is idle long enough to seal its last frame. */
const IDLE_EVERY = 16;
const IDLE_MS = 25;

/** Opens the log with the same options in the script and in the test. */
export function openScriptLog(directory: string): Promise<WalLogDb> {
  const env = createRealEnv();
  return openWalLogDb({
    files: createRealFiles(),
    walDir: `${directory}/wal`,
    dataDir: `${directory}/data`,
    dataSetId: "crash-sweep",
    env,
    checkpointStore: createLmdbCheckpointFactory(env.crc32, { walk: false }),
    onFatal: (error) => {
      throw error;
    },
    // The first segments are too small to be recycled, so they are removed.
    segmentSizes: { firstBytes: 32 * 1024, maxBytes: 128 * 1024 },
  });
}

/** The appends of a seed, and a model of the expected log after the appends made so far. */
export function scriptOf(seed: number): { readonly model: LogModel; next(): readonly LogUpdate[] } {
  const model = new LogModel();
  const workload = new LogUpdateGenerator(seededRandomFunction(seed), model, COMMAND_BYTES_MAX);
  return {
    model,
    next: () => {
      const updates = workload.next();
      model.apply(updates);
      return updates;
    },
  };
}

async function main(directory: string, seed: number, appends: number): Promise<void> {
  const db = await openScriptLog(directory);
  const script = scriptOf(seed);
  for (let step = 1; step <= appends; step++) {
    await db.append(script.next());
    writeSync(1, `ack ${step}\n`);
    if (step % IDLE_EVERY === 0) await new Promise((resolve) => setTimeout(resolve, IDLE_MS));
  }
  await db.close();
}

// The test imports the functions above; with arguments this file is a program.
const [directory, seed, appends] = process.argv.slice(2);
if (directory !== undefined && process.argv[1]?.endsWith("wal-script.js") === true) {
  await main(directory, Number(seed), Number(appends));
}
