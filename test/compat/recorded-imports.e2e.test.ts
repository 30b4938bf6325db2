/** The current build finishes an import that a release began, and the work that its corrections kept. */
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { open } from "../../deploy/server/index.js";
import type { ObjectRecord } from "../../nodehost/objects.js";
import { all } from "../kit/data-model.js";
import { definePurse, type PurseState } from "../kit/purses.js";
import { tempDir } from "../kit/temp.js";
import { eventually, HANG_MS } from "../kit/wait.js";
import { STORAGES } from "./feed-recording.js";
import { formsBelow } from "./forms.js";
import {
  CORRECTED_KEYS,
  countUnfinishedWork,
  type ImportAnswers,
  importsFolder,
  RING,
  RING_INPUT,
  RING_KEYS,
} from "./import-recording.js";
import { releasesWith } from "./pack.js";
import { withoutDeleted } from "./reopened.js";

const RECORDED = releasesWith("imports");

async function unpackImports(release: string, storage: string): Promise<string> {
  const top = await tempDir();
  execFileSync("tar", ["-xzf", join(importsFolder(release), `${storage}.tar.gz`), "-C", top]);
  return join(top, storage);
}

function ringOf(records: readonly ObjectRecord[]): Map<string, ObjectRecord> {
  return new Map(
    records.filter(({ key }) => key.startsWith("ring-")).map((record) => [record.key, withoutDeleted(record)]),
  );
}

async function finishRecording(t: TestContext, directory: string): Promise<void> {
  const answers: ImportAnswers = JSON.parse(readFileSync(join(directory, "answers.json"), "utf8"));
  const Purse = definePurse(async () => {});
  const drumline = await open({ objects: [Purse], data: join(directory, "data"), ports: 0, timeoutMs: HANG_MS });
  t.after(() => drumline.close());
  const readPurse = (key: string): Promise<PurseState> => drumline.object(Purse, key).read();
  const expectFinished = async (key: string): Promise<void> => {
    await eventually(`the work of ${key}`, async () => (await readPurse(key)).finished > 0);
    const { started, finished, corrections } = await readPurse(key);
    assert.deepEqual({ started, finished, corrections }, { started: 1, finished: 1, corrections: 1 });
  };

  await t.test("effects that a correction kept finish, while overdue timers stay held", async () => {
    for (const [payer] of Object.values(CORRECTED_KEYS)) await expectFinished(payer);
    assert.deepEqual(await countUnfinishedWork(drumline), answers.work);
    assert.deepEqual(ringOf(await all(drumline.export(undefined, { revisions: true }))), ringOf(answers.records));
  });
  await t.test("the repeated import runs every overdue timer, alarm and expiry once", async () => {
    const skipped = answers.work.heldObjects;
    const counts = await drumline.import(RING_INPUT, { onWarning() {}, onSkipped() {} });
    assert.deepEqual(counts, { imported: RING_KEYS.length - skipped, skipped });
    await eventually("the balances", async () => {
      const ring = ringOf(await all(drumline.export(undefined, { force: true })));
      const balances = RING_KEYS.map((key) => Object(ring.get(key)?.state).balance);
      assert.deepEqual(balances, RING.balances);
      return true;
    });
  });
  await t.test("replies that a correction kept arrive", async () => {
    for (const [, asker] of Object.values(CORRECTED_KEYS)) await expectFinished(asker);
    assert.deepEqual(await countUnfinishedWork(drumline), { heldObjects: 0, awaitingReplies: 0 });
  });
}

for (const release of RECORDED) {
  for (const storage of STORAGES) {
    test(`${release}, ${storage}: the recording has snapshots, and the log entries of imports`, async () => {
      const forms = await formsBelow(join(await unpackImports(release, storage), "data", "host"), [1, 2]);
      for (const entry of ["import", "release"]) assert.ok(forms.includes(`entry of objects 1, ${entry}`), `${forms}`);
      assert.ok(forms.some((form) => form.startsWith("snapshot file")));
      assert.equal(forms.includes("table of objects 1"), storage === "disk");
    });

    test(`${release}, ${storage}: the current build finishes the import`, async (t) =>
      finishRecording(t, await unpackImports(release, storage)));
  }
}
