/**
 * Kills a process (kill -9) at every kind of system call that writes the log to a real disk, at points spread over the
 * run. The recovered state must be that after some prefix of the appends, with every acknowledged one, and the log must
 * accept new appends. Needs strace. For power loss, which also loses the page cache, see test/faults/disk/power-sweep.ts.
 *
 *   npm run chaos -- crash-sweep [--points 200] [--seed 1] [--appends 200] [--json]
 */
import assert from "node:assert/strict";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { SingleBar } from "cli-progress";
import type { WalLogDb } from "../../../nodehost/logdb/wal-logdb.js";
import { dumpLogDb } from "../../../nodehost/testkit/logdb/support.js";
import { errorText } from "../../../shared/errors.js";
import { command, isProgram, positive, read, USAGE_CODE } from "../../command.js";
import { missing } from "../../kit/needs.js";
import { countCalls, runTraced } from "./strace.js";
import { openScriptLog, scriptOf } from "./wal-script.js";

const SCRIPT = fileURLToPath(new URL("./wal-script.js", import.meta.url));
/** Minimum number of points for each kind of call, if it occurs that often. */
const POINTS_PER_CALL = 2;
/**
 * Kill points lie in this leading fraction of the calls. The number of seals varies with idle times, so the last calls
 * may not occur in every run.
 */
const REACHED_SURELY = 0.85;

export interface SweepOptions {
  readonly points: number;
  readonly seed: number;
  readonly appends: number;
  /** Called after each point. */
  readonly progress?: (done: number, of: number) => void;
}

export interface SweptPoint {
  /** The process was killed at the `nth` execution of this system call. */
  readonly call: string;
  readonly nth: number;
  /** Number of appends acknowledged before the kill. */
  readonly acknowledged: number;
  /** Undefined if the recovered log passed all checks. */
  readonly problem: string | undefined;
}

export interface Sweep {
  /** Number of times that a whole run makes each call. */
  readonly counts: ReadonlyMap<string, number>;
  readonly points: readonly SweptPoint[];
}

export async function sweep(options: SweepOptions): Promise<Sweep> {
  const directory = await mkdtemp(join(tmpdir(), "drumline-sweep-"));
  try {
    const texts = expectedTexts(options);
    const counts = await countRun(join(directory, "count"), options);
    const chosen = choosePoints(counts, options.points);
    const points: SweptPoint[] = [];
    for (const point of chosen) {
      const at = join(directory, `point-${points.length}`);
      points.push(await crashAt({ directory: at, point, texts }, options));
      await rm(at, { recursive: true, force: true });
      options.progress?.(points.length, chosen.length);
    }
    return { counts, points };
  } finally {
    await rm(directory, { recursive: true, force: true });
  }
}

type Point = Pick<SweptPoint, "call" | "nth">;

/** Spreads the points evenly over the calls of each kind; frequent calls get more points. */
function choosePoints(counts: ReadonlyMap<string, number>, wanted: number): Point[] {
  const total = [...counts.values()].reduce((a, b) => a + b, 0);
  return [...counts].flatMap(([call, count]) => {
    const reached = Math.max(1, Math.floor(count * REACHED_SURELY));
    const points = Math.min(reached, Math.max(POINTS_PER_CALL, Math.round((wanted * count) / total)));
    return Array.from({ length: points }, (_, i) => ({ call, nth: 1 + Math.floor(((i + 0.5) * reached) / points) }));
  });
}

/** texts[i] is the expected content of the log after i appends. */
function expectedTexts({ seed, appends }: SweepOptions): string[] {
  const script = scriptOf(seed);
  const texts = [script.model.text()];
  for (let i = 0; i < appends; i++) {
    script.next();
    texts.push(script.model.text());
  }
  return texts;
}

async function countRun(directory: string, { seed, appends }: SweepOptions): Promise<Map<string, number>> {
  const log = `${directory}-strace`;
  const run = await runTraced([SCRIPT, directory, `${seed}`, `${appends}`], { log });
  assert.equal(run.code, 0, run.stderr);
  assert.ok(run.stdout.endsWith(`ack ${appends}\n`));
  return countCalls(log);
}

interface Crash {
  readonly directory: string;
  readonly point: Point;
  readonly texts: readonly string[];
}

/** Runs until the point, then opens the log that is left and checks it. */
async function crashAt({ directory, point, texts }: Crash, { seed, appends }: SweepOptions): Promise<SweptPoint> {
  const { call, nth } = point;
  const inject = `${call}:signal=SIGKILL:when=${nth}`;
  const traced = { log: `${directory}-strace`, inject };
  const { stdout, stderr, signal } = await runTraced([SCRIPT, directory, `${seed}`, `${appends}`], traced);
  const acknowledged = Number(/ack (\d+)\n$/.exec(stdout)?.[1] ?? 0);
  if (signal !== "SIGKILL") return { call, nth, acknowledged, problem: `the process was not killed: ${stderr}` };
  try {
    await check(directory, texts, acknowledged);
    return { call, nth, acknowledged, problem: undefined };
  } catch (error) {
    return { call, nth, acknowledged, problem: errorText(error) };
  }
}

async function check(directory: string, texts: readonly string[], acknowledged: number): Promise<void> {
  const db = await openScriptLog(directory);
  try {
    const found = texts.indexOf(await dumpLogDb(db), acknowledged);
    // At most one append is in flight.
    assert.ok(found === acknowledged || found === acknowledged + 1, `found the state after ${found}`);
    assert.equal(db.recovery().incomplete, undefined);
    await checkWritable(db, directory);
  } finally {
    await db.close();
  }
}

/** The recovered log must accept appends and keep them. */
async function checkWritable(db: WalLogDb, directory: string): Promise<void> {
  const { present } = db.list();
  await db.append(
    present.map((key) => ({ ...key, hardState: { term: 2 ** 32, vote: 1, commit: db.state(key)?.last ?? 0 } })),
  );
  const text = await dumpLogDb(db);
  await db.close();
  const again = await openScriptLog(directory);
  try {
    assert.equal(await dumpLogDb(again), text);
  } finally {
    await again.close();
  }
}

async function main(): Promise<number> {
  const { points, seed, appends, json } = read<Pick<SweepOptions, "points" | "seed" | "appends"> & { json: boolean }>(
    command(
      "chaos -- crash-sweep",
      "Kills a process that writes at its n-th system call; code 1 if what it left is wrong",
    )
      .option("--points <n>", "how often", positive, 200)
      .option("--seed <n>", "seed of what is written", positive, 1)
      .option("--appends <n>", "appends that the process makes if it lives", positive, 200)
      .option("--json", "counts and failures as a line of JSON, too", false),
  );
  const lacks = missing("strace");
  if (lacks !== false) {
    process.stderr.write(`${lacks}\n`);
    return USAGE_CODE;
  }
  const bar = process.stderr.isTTY
    ? new SingleBar({ format: "{bar} {value}/{total} points", stream: process.stderr })
    : undefined;
  const progress = (done: number, of: number): void => {
    if (done === 1) bar?.start(of, 0);
    bar?.update(done);
  };
  const swept = await sweep({ points, seed, appends, progress });
  bar?.stop();
  const bad = swept.points.filter((point) => point.problem !== undefined);
  if (json) process.stdout.write(`${JSON.stringify({ counts: Object.fromEntries(swept.counts), failed: bad })}\n`);
  for (const { call, nth, problem } of bad) process.stdout.write(`killed at ${call} ${nth}: ${problem}\n`);
  const calls = [...swept.counts].map(([call, count]) => `${call} of ${count}`).join(", ");
  process.stdout.write(`${swept.points.length} points: ${calls}\n`);
  process.stdout.write(`${swept.points.length - bad.length} passed, ${bad.length} failed\n`);
  return bad.length === 0 ? 0 : 1;
}

// The root test imports `sweep` from this file.
if (isProgram(import.meta.url)) process.exitCode = await main();
