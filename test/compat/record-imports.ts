/**
 * Records an interrupted import with held timers, and corrections with `keepWork`, all written by the package of a release:
 *
 *   node dist/test/compat/record-imports.js RELEASE
 */
import assert from "node:assert/strict";
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { ObjectClient, ObjectRecord } from "../../nodehost/objects.js";
import type { ObjectStorage } from "../../shared/types/storage.js";
import { all } from "../kit/data-model.js";
import { corrected, definePurse, EMPTY_PURSE } from "../kit/purses.js";
import { eventually, HANG_MS } from "../kit/wait.js";
import { STORAGES } from "./feed-recording.js";
import {
  CORRECTED_KEYS,
  countUnfinishedWork,
  type ImportAnswers,
  importsFolder,
  RING_INPUT,
} from "./import-recording.js";
import { oldBuild } from "./old-build.js";
import { blankReserves, packDirectory } from "./pack.js";

const LONG_TIMEOUT = { timeoutMs: HANG_MS };

const release = process.argv[2] ?? assert.fail("usage: record-imports.js RELEASE");
const old = await oldBuild(release);
const Purse = definePurse(() => Promise.reject(new Error("the bank is closed while the release is recorded")));

function* interruptedAfter(count: number): Generator<ObjectRecord> {
  yield* RING_INPUT.slice(0, count);
  throw new Error("the input was cut off");
}

/** The ask stays open, because its target has expired and is held. */
async function correctWithOpenWork(drumline: ObjectClient, keys: readonly [string, string]): Promise<void> {
  await drumline.object(Purse, keys[0]).payOut();
  await drumline.object(Purse, keys[1]).askOther(RING_INPUT[0]?.key ?? assert.fail());
  const records = (await all(drumline.export(undefined, { revisions: true }))).filter(({ key }) => keys.includes(key));
  assert.deepEqual(await drumline.import(records.map(corrected), { keepWork: true }), { imported: 2, skipped: 0 });
}

async function record(directory: string, storage: ObjectStorage): Promise<ImportAnswers> {
  const options = { data: join(directory, "data"), storage, shards: 2, ports: 0, ...LONG_TIMEOUT };
  const drumline = await (await old.server()).open({ objects: [Purse], ...options });
  await assert.rejects(drumline.import(interruptedAfter(700), { onWarning() {} }), /cut off/);
  await correctWithOpenWork(drumline, CORRECTED_KEYS.inSnapshot);
  const inSnapshot = await countUnfinishedWork(drumline);
  const host = new (await old.client()).HostClient(drumline.addresses.api);
  for (const { shardId } of await drumline.status()) {
    await eventually("a snapshot", () => host.requestSnapshot(shardId, { compactionOverhead: 1 }, LONG_TIMEOUT));
  }
  host.close();

  // These entries follow the snapshots, so they stay in the Raft log. The small import finishes, and so releases its object.
  await assert.rejects(drumline.import(interruptedAfter(1_300), { onWarning() {}, onSkipped() {} }), /cut off/);
  await correctWithOpenWork(drumline, CORRECTED_KEYS.inLog);
  const timers = [{ name: "far", time: Date.UTC(2200, 0), command: "pay", args: ["nobody"] }];
  await drumline.import([{ type: "purse", key: "released", state: EMPTY_PURSE, timers }], { onWarning() {} });
  const work = await countUnfinishedWork(drumline);
  assert.ok(inSnapshot.heldObjects > 0 && work.heldObjects > inSnapshot.heldObjects);
  assert.deepEqual([inSnapshot.awaitingReplies, work.awaitingReplies], [1, 2]);
  const records = await all(drumline.export(undefined, { revisions: true }));
  await drumline.close();
  return { records, work };
}

// This fails if the folder exists, because a recording is never replaced.
mkdirSync(importsFolder(release));
const top = mkdtempSync(join(tmpdir(), "drumline-record-"));
process.once("exit", () => rmSync(top, { recursive: true, force: true }));
for (const storage of STORAGES) {
  const directory = join(top, storage);
  mkdirSync(directory);
  writeFileSync(join(directory, "answers.json"), JSON.stringify(await record(directory, storage)));
  blankReserves(join(directory, "data"));
  packDirectory(top, { name: storage, folder: importsFolder(release) });
}
