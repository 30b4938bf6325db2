/** A process with default settings and a small heap recovers from a full disk by deleting its own data. Needs root. */
import assert from "node:assert/strict";
import { statfsSync } from "node:fs";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { fileURLToPath } from "node:url";
import type { ObjectStorage } from "../../nodehost/objects.js";
import { runProgram } from "../kit/child.js";
import { noSmallDisk, SmallDisk } from "../kit/small-disk.js";
import { HANG_MS } from "../kit/wait.js";

const PROGRAM = fileURLToPath(new URL("./full-disk-program.js", import.meta.url));
const DISK_MIB = 48;
const RESERVED_FREE_BYTES = (DISK_MIB / 16) * 1024 * 1024;
const OPTIONS = { skip: noSmallDisk };

async function deploymentOf(t: TestContext, storage: ObjectStorage, diskMiB = DISK_MIB) {
  const disk = await SmallDisk.mount(t, "tmpfs", diskMiB);
  /** Starts the process, and resolves to the results of its steps. */
  const live = async (...steps: string[]): Promise<unknown[]> => {
    const args = ["--max-old-space-size=256", PROGRAM, join(disk.path, "data"), storage, ...steps];
    const { code, lines, errors } = await runProgram(args, { cwd: ".", stallMs: HANG_MS, signal: t.signal });
    assert.equal(code, steps.includes("kill") ? "SIGKILL" : 0, errors);
    printed.push(errors);
    return lines.map((line) => JSON.parse(line));
  };
  const printed: string[] = [];
  const freeShare = (): number => statfsSync(disk.path).bavail / statfsSync(disk.path).blocks;
  return { disk, live, printed, freeShare };
}

test(
  "a process fills its disk, is killed, deletes rows, and has the space back after another restart",
  OPTIONS,
  async (t) => {
    const { disk, live, printed, freeShare } = await deploymentOf(t, "disk");
    const [filled] = await live("fill", "kill");
    const { code, rows } = filled as { code: string; rows: number };
    assert.equal(code, "DL_ERR_DISK_FULL");
    assert.ok(freeShare() < 0.2 && rows > 10_000, `${rows} rows, ${freeShare()} of the disk is free`);
    // Writes resume 4 MiB above the reserve. The fill can end just below that, and a start gives back another segment.
    disk.fill(RESERVED_FREE_BYTES);
    assert.deepEqual(await live("rows", "add", "delete", "rows"), [rows, "DL_ERR_DISK_FULL", "deleted", 20]);
    disk.free();
    assert.ok(freeShare() < 0.3);
    assert.deepEqual(await live("rows", "add"), [20, "added"]);
    assert.ok(freeShare() > 0.7, `${freeShare()} of the disk is free`);
    assert.doesNotMatch(printed.join(""), /No space left|\bat .*lmdb/);
  },
);

test(
  "a provider that hangs gets `start` refused, and that process also recovers from a full disk",
  OPTIONS,
  async (t) => {
    const { live, freeShare } = await deploymentOf(t, "disk", 2 * DISK_MIB);
    const [flooded, filled] = await live("flood", "fill", "kill");
    const { refusal, effects } = flooded as { refusal: string; effects: number };
    assert.match(refusal, /start: too many effects .* for the heap of this host/);
    assert.ok(effects > 100_000, `${effects} effects`);
    const { code, rows } = filled as { code: string; rows: number };
    assert.equal(code, "DL_ERR_DISK_FULL");
    assert.ok(freeShare() < 0.2 && rows > 10_000, `${rows} rows, ${freeShare()} of the disk is free`);
    assert.deepEqual(await live("effects", "rows", "delete", "effects", "rows"), [effects, rows, "deleted", 0, 20]);
    assert.deepEqual(await live("rows", "add"), [20, "added"]);
    assert.ok(freeShare() > 0.7, `${freeShare()} of the disk is free`);
  },
);

test("a process starts, reads and deletes although another program has taken every free byte", OPTIONS, async (t) => {
  const { disk, live } = await deploymentOf(t, "memory");
  assert.deepEqual(await live("add", "add", "kill"), ["added", "added"]);
  disk.fill();
  assert.deepEqual(await live("rows", "addOnceThereIsRoom"), [400, "added"], "the logs have given their space back");
  // One log was enough for that. While the other one has space to give back, a refusal does not last.
  disk.fill();
  await live("shortLogs");
  disk.fill();
  assert.deepEqual(await live("rows", "add", "trim", "rows"), [600, "DL_ERR_DISK_FULL", "trimmed", 10]);
});
