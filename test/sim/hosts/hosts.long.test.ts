/**
 * Whole clusters with seeded faults: real engine, Raft, state machines, WAL and snapshots on simulated disks and a
 * simulated network. Client histories must be possible, all members must end with the same state, and a seed must
 * repeat exactly. More seeds: npm run sim -- hosts --first-seed N --seeds N --sessions N. A failure repeats only with
 * the options of its test, because clients with sessions and the chosen faults change what a seed does.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { volume } from "../../kit/volume.js";
import { FAULTS, type Fault } from "./nemesis.js";
import { seededRun } from "./seeded-run.js";
import { STORAGE_FAULTS } from "./storage-faults.js";
import { drawShape } from "./witness.js";

const SESSION_SEEDS = volume(2, 12);
const WITNESS_SEEDS = volume(3, 10);
const STORAGE_SEEDS = volume(1, 6);

test("with sessions every proposal is applied once, and no watching reader sees an older value (P36, P37, P38)", async () => {
  let acknowledged = 0;
  let retries = 0;
  let watched = 0;
  for (let seed = 1001; seed <= 1_000 + SESSION_SEEDS; seed++) {
    const result = await seededRun({ seed, sessionClients: 6 });
    assert.deepEqual(result.problems, [], `seed ${seed}\n${result.log.join("\n")}`);
    acknowledged += result.acknowledged;
    retries += result.retries;
    watched += result.watched;
  }
  assert.ok(watched > 20 * SESSION_SEEDS, `${watched} changes for readers that watch`);
  assert.ok(
    acknowledged > 80 * SESSION_SEEDS && retries > 8 * SESSION_SEEDS,
    `${acknowledged} appends, ${retries} retries`,
  );
});

test("with a witness every invariant holds; it never leads and has no data of clients (P23, P31)", async () => {
  const seeds = Array.from({ length: 40 }, (_, i) => 10_001 + i).filter((seed) => drawShape(seed).witness);
  let [commits, onDisk, inMemory] = [0, 0, 0];
  for (const [i, seed] of seeds.slice(0, WITNESS_SEEDS).entries()) {
    // In every second run crashes are the only fault, so that one voter after the other is missing.
    const faults: Fault[] = ["crash"];
    const result = await seededRun({ seed, sessionClients: 2, ...(i % 2 === 0 ? {} : { faults }) });
    assert.deepEqual(result.problems, [], `seed ${seed}\n${result.log.join("\n")}`);
    commits += result.commitsBesideIt;
    if (result.updatesOnDisk > 0) onDisk += 1;
    else inMemory += 1;
  }
  assert.ok(
    commits > 2 * WITNESS_SEEDS && onDisk > 0 && inMemory > 0,
    `${commits} commits with one voter, ${onDisk} on disk`,
  );
});

test("every kind of fault alone is survived", async () => {
  for (const fault of FAULTS) {
    const result = await seededRun({ seed: 77, faults: [fault], forMs: 3_000 });
    assert.deepEqual(result.problems, [], `${fault}\n${result.log.join("\n")}`);
    assert.ok(result.acknowledged >= 10, `${fault}: ${result.acknowledged} appends`);
  }
});

for (const fault of STORAGE_FAULTS) {
  test(`${fault}: the directory is refused each time, and no invariant is violated (P49, P50)`, async () => {
    let refused = 0;
    for (let seed = 300; seed < 300 + STORAGE_SEEDS; seed++) {
      const faults: Fault[] = [fault, "crash", "isolate", "snapshot", "replaceMember"];
      const result = await seededRun({ seed, faults, forMs: 12_000 });
      assert.deepEqual(result.problems, [], `seed ${seed}\n${result.log.join("\n")}`);
      refused += result.refused.length;
    }
    assert.ok(refused >= STORAGE_SEEDS, `${refused} times`);
  });
}

/** The bug: the record of an own snapshot was written after a newer snapshot from the leader had replaced the log. */
test("a seed that found a bug stays fixed", async () => {
  const { problems } = await seededRun({ seed: 121, faults: ["isolate", "slowDisk", "snapshot", "split", "crash"] });
  assert.deepEqual(problems, []);
});

test("the same seed gives the same history", async () => {
  const { trace } = await seededRun({ seed: 4 });
  assert.equal((await seededRun({ seed: 4 })).trace, trace);
  assert.notEqual((await seededRun({ seed: 5 })).trace, trace);
});
