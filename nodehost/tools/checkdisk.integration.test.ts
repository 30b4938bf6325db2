/** The verdict for given measurements, and a short run on a real directory, whose timings are not checked. */
import assert from "node:assert/strict";
import { readdirSync } from "node:fs";
import { test } from "node:test";
import { tempDir } from "../../test/kit/temp.js";
import { assessDiskLatency, checkDisk, type DiskMeasurement } from "./checkdisk.js";

function measured(p50Ms: number, p99Ms: number): DiskMeasurement {
  return { writeBytes: 8192, writes: 100, p50Ms, p99Ms, maxMs: p99Ms, writesPerSecond: 1, bytesPerSecond: 1 };
}

test("the verdict depends on the slowest writes, and flags implausible measurements", () => {
  const verdict = (p50Ms: number, p99Ms: number) =>
    assessDiskLatency([measured(0.3, 1), measured(p50Ms, p99Ms)]).verdict;
  assert.equal(verdict(0.5, 2), "good");
  assert.equal(verdict(4, 20), "usable");
  assert.equal(verdict(10, 60), "slow");
  assert.equal(verdict(10, 500), "unsuitable");
  assert.equal(verdict(0.003, 0.01), "implausible");
  assert.match(assessDiskLatency([measured(10, 60)]).advice, /rttMs to 250/);
});

test("a run measures both sizes, shows its progress and leaves no files", async () => {
  const directory = await tempDir();
  const parts: number[] = [];
  const report = await checkDisk({ directory, forMs: 200, progress: (part) => parts.push(part) });
  assert.deepEqual(
    report.measurements.map((m) => m.writeBytes),
    [8192, 65_536],
  );
  for (const m of report.measurements) assert.ok(m.writes > 0 && m.maxMs >= m.p50Ms && m.bytesPerSecond > 0);
  assert.deepEqual(
    [...parts].sort((a, b) => a - b),
    parts,
  );
  assert.deepEqual(readdirSync(directory), []);
});

test("a directory that cannot be checked is refused", async () => {
  const directory = await tempDir();
  await assert.rejects(checkDisk({ directory: `${directory}/none` }), { code: "DL_ERR_INVALID_ARGUMENT" });
  await assert.rejects(checkDisk({ directory, forMs: 1 }), { code: "DL_ERR_INVALID_ARGUMENT" });
});
