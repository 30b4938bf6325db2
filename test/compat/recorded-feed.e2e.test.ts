/** The current build continues the change logs, cursors, revisions and archives that a release wrote. */
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { Readable } from "node:stream";
import { type TestContext, test } from "node:test";
import { open } from "../../deploy/server/index.js";
import * as objects from "../../nodehost/objects.js";
import { all } from "../kit/data-model.js";
import { Mirror } from "../kit/mirror.js";
import { tempDir } from "../kit/temp.js";
import { HANG_MS } from "../kit/wait.js";
import { ROOT } from "../repo/scan.js";
import { defineCart, type FeedAnswers, FeedCommands, feedFolder, STORAGES } from "./feed-recording.js";
import { formsBelow } from "./forms.js";
import { releasesWith } from "./pack.js";
import { withoutDeleted } from "./reopened.js";

const Cart = defineCart(objects);
const RECORDED = releasesWith("feed");

const byKey = (records: readonly objects.ObjectRecord[]) =>
  records.map(withoutDeleted).toSorted((a, b) => a.key.localeCompare(b.key));

async function unpackFeed(release: string, storage: string): Promise<string> {
  const top = await tempDir();
  execFileSync("tar", ["-xzf", join(feedFolder(release), `${storage}.tar.gz`), "-C", top]);
  return join(top, storage);
}

async function checkReaders(drumline: objects.FeedClient, { readers, records }: FeedAnswers): Promise<void> {
  for (const [name, batches] of Object.entries(readers)) {
    const mirror = new Mirror();
    for (const { changes } of batches) mirror.apply(changes);
    await mirror.catchUp(drumline.changes({ after: batches.at(-1)?.cursor, types: ["cart"] }));
    await mirror.checkEquals(Readable.from(records));
    const deliveredMax = name === "caughtUp" ? 0 : records.length - 1;
    assert.ok(mirror.revisions.size <= deliveredMax, `the reader "${name}" continues instead of starting again`);
  }
}

async function checkRevisions(drumline: objects.FeedClient, { records, outdated }: FeedAnswers): Promise<void> {
  const unchanged = records.filter(({ key }) => ["c4", "c404", "c1001"].includes(key));
  const corrections = [...unchanged, outdated].map((record) => ({
    ...record,
    state: { added: 99 },
    ifRevision: record.revision ?? assert.fail(),
  }));
  const { imported, conflicts } = await drumline.import(corrections);
  assert.deepEqual({ imported, conflicts }, { imported: 3, conflicts: [{ type: "cart", key: outdated.key }] });
}

async function continueRecording(t: TestContext, directory: string): Promise<void> {
  const answers: FeedAnswers = JSON.parse(readFileSync(join(directory, "answers.json"), "utf8"));
  const commands = new FeedCommands(ROOT, directory);
  const drumline = await open({ objects: [Cart], data: join(directory, "data"), ports: 0, timeoutMs: HANG_MS });
  t.after(() => drumline.close());

  await t.test("objects, revisions and the size of the change log are unchanged", async () => {
    assert.deepEqual(byKey(await all(drumline.export(undefined, { revisions: true }))), byKey(answers.records));
    for (const { changeLog } of await drumline.status()) assert.equal(changeLog?.bytesMax, answers.changeLogBytesMax);
  });
  await t.test("readers continue from their cursors", () => checkReaders(drumline, answers));
  await t.test("an import accepts current revisions and rejects an outdated one", () =>
    checkRevisions(drumline, answers),
  );
  await t.test("the archive gives the same exports", async () => {
    for (const { flags, records } of answers.archiveExports)
      assert.deepEqual(await commands.exportArchive(flags), records);
  });
  await t.test("the archiver continues its base", async () => {
    const listBases = () => readdirSync(join(directory, "archive")).filter((name) => name.startsWith("base-"));
    const bases = listBases();
    await commands.archive(drumline.addresses.admin, "SIGTERM");
    assert.deepEqual(listBases(), bases);
    assert.deepEqual(
      byKey(await commands.exportArchive()),
      byKey(await all(drumline.export(undefined, { force: true }))),
    );
  });
}

for (const release of RECORDED) {
  for (const storage of STORAGES) {
    test(`${release}, ${storage}: the recording has a change log entry, snapshots and an unfinished archive file`, async () => {
      const directory = await unpackFeed(release, storage);
      const forms = await formsBelow(join(directory, "data", "host"), [2, 3, 4]);
      assert.ok(forms.includes("entry of objects 1, change log"), forms.join("\n"));
      assert.ok(forms.some((form) => form.startsWith("snapshot file")));
      assert.equal(forms.includes("table of objects 1"), storage === "disk");
      const names = readdirSync(join(directory, "archive"), { recursive: true, encoding: "utf8" });
      assert.ok(names.some((name) => name.endsWith(".jsonl.open")));
    });

    test(`${release}, ${storage}: the current build continues the change feed`, async (t) =>
      continueRecording(t, await unpackFeed(release, storage)));
  }
}
