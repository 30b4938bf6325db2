/** Tests which runs of a backup directory are removed. */
import assert from "node:assert/strict";
import { mkdir, mkdtemp, readdir, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { createRealEnv } from "../../shared/env/real-env.js";
import { createRealFiles } from "../../shared/files/real-files.js";
import { fc } from "../../test/kit/fast-check.js";
import {
  backupNameAt,
  listStoredBackups,
  parseManifest,
  pruneIncompleteBackups,
  pruneOldBackups,
  writeBackupStartedFile,
} from "./backup-runs.js";
import { createDirectoryTarget } from "./backup-targets.js";

const manifest = (shardIds: number[], more: object): string =>
  JSON.stringify({ version: 1, failed: 0, entries: shardIds.map((shardId) => ({ shardId })), ...more });

/** The exports and the manifest of each kind of run. */
const RUNS = {
  full: [[0, 1], manifest([0, 1], { mastersOnly: false })],
  masters: [[0], manifest([0], { mastersOnly: true })],
  noShards: [[0], manifest([0], { mastersOnly: false })],
  fullOf02: [[0, 1], manifest([0, 1], {})],
  mastersOf02: [[0], manifest([0], {})],
  failed: [[0, 1], manifest([0, 1, 2], { failed: 1 })],
  without1: [[0, 2], manifest([0, 2], { failed: 1 })],
  inconsistent: [
    [0, 1],
    JSON.stringify({ failed: 1, entries: [{ shardId: 0 }, { shardId: 1, error: "not at the same time" }] }),
  ],
  halfRemoved: [[0], manifest([0, 1], {})],
  interrupted: [[0, 1], undefined],
  truncated: [[0, 1], '{ "failed": 0'],
} as const;
type Kind = keyof typeof RUNS;

/** Makes the runs, oldest first, and returns those that are left after the one at `at` has pruned. */
async function left(t: TestContext, kinds: readonly Kind[], keep: number, at = kinds.length - 1): Promise<string[]> {
  const base = await mkdtemp(join(tmpdir(), "drumline-runs-"));
  t.after(() => rm(base, { recursive: true }));
  for (const [i, kind] of kinds.entries()) {
    const [shardIds, text] = RUNS[kind];
    for (const shardId of shardIds) await mkdir(join(base, backupNameAt(i), `shard-${shardId}`), { recursive: true });
    if (text !== undefined) await writeFile(join(base, backupNameAt(i), "backup.json"), text);
  }
  const pruned = await (["full", "masters", "noShards"].includes(kinds[at] ?? "")
    ? pruneOldBackups
    : pruneIncompleteBackups)(createRealFiles(), base, {
    name: backupNameAt(at),
    mastersOnly: kinds[at] === "masters",
    keep,
  });
  const names = await readdir(base);
  assert.equal(pruned.length + names.length, kinds.length);
  return kinds.flatMap((kind, i) => (names.includes(backupNameAt(i)) ? [`${i} ${kind}`] : []));
}

test("a backup of shard 0 alone removes only others like it", async (t) => {
  const kinds: Kind[] = ["fullOf02", "mastersOf02", "full", "failed", "interrupted", "masters", "masters", "masters"];
  const expected = ["0 fullOf02", "2 full", "3 failed", "4 interrupted", "6 masters", "7 masters"];
  assert.deepEqual(await left(t, kinds, 2), expected);
});

test("only a complete full backup replaces a full one", async (t) => {
  for (const kind of ["masters", "mastersOf02", "failed", "halfRemoved", "interrupted", "truncated"] as const) {
    const kinds: Kind[] = [kind, "full", "fullOf02", kind, kind, "full"];
    assert.deepEqual(await left(t, kinds, 2), ["2 fullOf02", `3 ${kind}`, `4 ${kind}`, "5 full"]);
  }
});

test("backups of a deployment without shards are removed like other full ones", async (t) => {
  assert.deepEqual(await left(t, ["noShards", "noShards", "noShards"], 2), ["1 noShards", "2 noShards"]);
});

test("the new backup stays although the clock was set back", async (t) => {
  assert.deepEqual(await left(t, ["full", "full", "full"], 2, 0), ["0 full", "2 full"]);
});

test("a failed backup removes incomplete ones beyond the number to keep, but no last export of a shard", async (t) => {
  const kinds: Kind[] = ["full", "masters", "failed", "interrupted", "failed", "failed"];
  assert.deepEqual(await left(t, kinds, 2), ["0 full", "1 masters", "4 failed", "5 failed"]);
  assert.equal((await left(t, kinds, Number.POSITIVE_INFINITY)).length, kinds.length);
  for (const worse of ["without1", "inconsistent"] as const) {
    assert.deepEqual(await left(t, ["failed", "failed", worse, worse], 1), ["1 failed", `3 ${worse}`]);
  }
});

test("a failed backup beyond the number to keep retains only its exports of shards that were deleted since", async (t) => {
  const base = await mkdtemp(join(tmpdir(), "drumline-runs-"));
  t.after(() => rm(base, { recursive: true }));
  const runs = [
    [0, 1, 2],
    [0, 1],
  ];
  for (const [i, shardIds] of runs.entries()) {
    for (const shardId of shardIds) await mkdir(join(base, backupNameAt(i), `shard-${shardId}`), { recursive: true });
    await writeFile(join(base, backupNameAt(i), "backup.json"), manifest([...shardIds, 9], { failed: 1 }));
  }
  await pruneIncompleteBackups(createRealFiles(), base, { name: backupNameAt(1), mastersOnly: false, keep: 1 });
  assert.deepEqual(await readdir(join(base, backupNameAt(0))), ["backup.json", "shard-0", "shard-2"]);
});

test("a new backup removes surplus interrupted ones before it exports anything", async (t) => {
  const base = await mkdtemp(join(tmpdir(), "drumline-runs-"));
  t.after(() => rm(base, { recursive: true }));
  for (const i of [0, 1, 2]) await mkdir(join(base, backupNameAt(i), "shard-1"), { recursive: true });
  const target = createDirectoryTarget(createRealEnv(), base, { id: backupNameAt(3), keep: 1 });
  await target.begin({ shards: 2, mastersOnly: false });
  assert.deepEqual(await readdir(base), [backupNameAt(2), backupNameAt(3)]);
});

test("an interrupted backup says how many shards it should have, if it knows", async (t) => {
  const base = await mkdtemp(join(tmpdir(), "drumline-runs-"));
  t.after(() => rm(base, { recursive: true }));
  const files = createRealFiles();
  for (const i of [0, 1, 2]) await mkdir(join(base, backupNameAt(i), "shard-0"), { recursive: true });
  await writeBackupStartedFile(files, join(base, backupNameAt(0)), { shards: 13, mastersOnly: false });
  await writeFile(join(base, backupNameAt(1), "started.json"), "null");
  const listed = (await listStoredBackups(files, base)).map(
    ({ state, saved, shards }) => `${state} ${saved} ${shards}`,
  );
  assert.deepEqual(listed, ["interrupted 1 13", "interrupted 1 0", "interrupted 1 0"]);
});

test("an unfinished backup of some shards is listed under its id, and retention leaves it alone", async (t) => {
  const base = await mkdtemp(join(tmpdir(), "drumline-runs-"));
  t.after(() => rm(base, { recursive: true }));
  const files = createRealFiles();
  await mkdir(join(base, `${backupNameAt(0)}-partial`, "shard-0"), { recursive: true });
  assert.deepEqual(await pruneOldBackups(files, base, { name: backupNameAt(1), mastersOnly: false, keep: 1 }), []);
  assert.deepEqual(
    (await listStoredBackups(files, base)).map(({ id }) => id),
    [backupNameAt(0)],
  );
});

test("any JSON gives a manifest with typed fields, or none", async () => {
  const any = fc.jsonValue({ maxDepth: 2 });
  const entry = fc.oneof(any, fc.record({ shardId: fc.nat(), index: any, error: any }));
  const manifest = fc.oneof(any, fc.record({ entries: fc.array(entry), consistent: any, id: any, failed: any }));
  const property = fc.property(manifest, (value) => {
    const { entries = [], consistent = [], id = "" } = parseManifest(JSON.stringify(value)) ?? {};
    assert.ok([id, ...consistent, ...entries.map(({ error }) => error)].every((text) => typeof text === "string"));
    assert.ok(entries.every(({ shardId, index }) => Number.isSafeInteger(shardId) && Number.isSafeInteger(index)));
  });
  await fc.assert(property, { seed: 1, numRuns: 200 });
});
