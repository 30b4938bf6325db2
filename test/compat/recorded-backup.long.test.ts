/** Checks that the backup of a release can be verified, exported, and restored as a second keyspace. */
import assert from "node:assert/strict";
import { readdirSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import * as objects from "../../nodehost/objects.js";
import { BackedUp, messagesOf, objectsOf, runCaptured } from "../kit/backups.js";
import { tempDir } from "../kit/temp.js";
import { eventually } from "../kit/wait.js";
import { BANK, type Bank, defineBank } from "./bank-app.js";
import { readRecording, recordings, unpack } from "./pack.js";
import { asExportedBy } from "./reopened.js";

for (const release of recordings()) {
  const { objects: recorded, offices } = readRecording(release);
  if (recorded === undefined) continue;

  test(`${release}: its backup is verified, exported and restored as a second keyspace`, async (t) => {
    const b = await BackedUp.open(t, { shards: 1, app: objects.objectApp(BANK, Object.values(defineBank(objects))) });
    const top = await tempDir();
    unpack(release, top, ["backup"]);
    const below = (directory: string): string => join(directory, readdirSync(directory)[0] ?? "");
    const from = below(below(join(top, "backup")));
    const records = objects.decodeValue(Buffer.from(recorded.records, "base64")) as objects.ObjectRecord[];
    const byName = (all: readonly objects.ObjectRecord[]) =>
      new Map(all.map(asExportedBy(release)).map((r) => [`${r.type} ${r.key}`, r]));
    await b.ok("backup", "verify", from);
    const { out } = await runCaptured("object", "export", recorded.keyspace, "--from", from, "--force");
    const lines = out.trimEnd().split("\n");
    assert.deepEqual(
      byName(lines.map((line) => objects.valueFromJson(line, "line") as objects.ObjectRecord)),
      byName(records),
    );

    const said = await b.ok("restore", "--from", from, "--keyspace", recorded.keyspace, "--as", "old", "--voters", "1");
    // Backups hold the messages between shards from 0.3 on.
    assert.equal(/not saved at the same point in time/.test(said), offices === undefined, said);
    const copy = await b.connect("old");
    assert.deepEqual(byName([...(await objectsOf(copy)).values()] as objects.ObjectRecord[]), byName(records));
    await b.ok("keyspace", "resume", "old", "--yes");
    const till = copy.object<Bank["Till"]>("till", recorded.waiting[0]?.till ?? "a till");
    const { total } = await till.takings();
    await copy.object<Bank["Wallet"]>("wallet", recorded.payer).pay(recorded.waiting[0]?.till ?? "a till", 5);
    await eventually("messages continue", async () => (await till.takings()).total > total);
    await eventually("only failing ones are left", async () => (await messagesOf(copy)) <= recorded.failing.length);
  });
}
