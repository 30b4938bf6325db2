/**
 * Tests of the simulator: the same seed gives the same hash, also in another process; many seeds pass on two workers;
 * and the runs really contain the faults and work that they are meant to.
 */
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { Raft } from "../../../nodehost/raft/raft.js";
import { FIRST_SEED, GATE_SEEDS, volume } from "../../kit/volume.js";
import { runSeeds } from "./jobs.js";
import { explain } from "./report.js";
import { addCoverage, coverageOf, type RunRequest, type RunResult, runSeed } from "./simulate.js";

const SEEDS = volume(GATE_SEEDS.core, 1000);
const STEPS = 5000;
const WORKERS = 2;
const PROCESS_SEEDS = [3, 11, 42];

const request = (seed: number): RunRequest => ({ seed, steps: STEPS, createCore: (deps) => new Raft(deps) });
const run = (seed: number): Promise<RunResult> => runSeed(request(seed));

test("the same seed gives the same trace hash twice, other seeds give others", async () => {
  const hashes = new Set<string>();
  for (let seed = 1; seed <= 5; seed++) {
    const first = await run(seed);
    assert.equal((await run(seed)).hash, first.hash, `seed ${seed}`);
    hashes.add(first.hash);
  }
  assert.equal(hashes.size, 5);
});

test("another process gets the same trace hash", async () => {
  const program = fileURLToPath(new URL("./main.js", import.meta.url));
  for (const seed of PROCESS_SEEDS) {
    const args = [program, "--seed", String(seed), "--steps", String(STEPS)];
    const { stdout } = await promisify(execFile)(process.execPath, args);
    assert.match(stdout, new RegExp(`trace hash ${(await run(seed)).hash}\n`), `seed ${seed}`);
  }
});

test(`${SEEDS} seeds of ${STEPS} steps hold every invariant and recover`, async () => {
  let totals = coverageOf(undefined);
  let done = 0;
  const failed: RunResult[] = [];
  await runSeeds({ firstSeed: FIRST_SEED, seeds: SEEDS, steps: STEPS, workers: WORKERS }, (result) => {
    done += 1;
    if (!result.ok) failed.push(result);
    totals = addCoverage(totals, result.coverage);
  });
  failed.sort((a, b) => a.seed - b.seed);
  const [first] = failed;
  if (first !== undefined) assert.fail(`${failed.length} seeds failed\n${await explain(request(first.seed), first)}`);
  assert.equal(done, SEEDS);
  // A simulator in which nothing happens would pass as well (P70).
  const { stranded, faults, joint, ...happened } = totals;
  // A small number of seeds varies more around the average and may miss the rarest faults.
  const spread = volume(2, 1);
  for (const [name, value] of Object.entries(happened)) {
    // With new seeds, a snapshot for a witness may come only once in thirteen.
    const least = SEEDS / 12 / (name === "witnessInstalls" ? 2 : spread);
    assert.ok(value >= least, `too few ${name}: ${value}`);
  }
  const missing = [...faults].flatMap(([name, value]) => (value === 0 ? [name] : []));
  assert.ok(missing.length <= volume(faults.size / 10, 0), `never happened: ${missing.join(", ")}`);
  assert.ok((faults.get("standstills") ?? 0) <= (SEEDS / 20) * spread, "too many runs ended standing still");
  assert.ok(stranded <= (SEEDS / 50) * spread, `too many runs ended stranded: ${stranded}`);
  // The first seeds replace no member. In the gate, the seeds that planted bugs name do.
  for (const [name, value] of volume([], [...joint])) assert.ok(value > 0, `never happened: ${name}`);
});
