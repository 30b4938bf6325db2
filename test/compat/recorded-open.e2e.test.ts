/** The current build opens the directories that `open` of a release wrote, and restores their backups and exports. */
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { open } from "../../deploy/server/index.js";
import * as objects from "../../nodehost/objects.js";
import { FEATURE_LEVEL_MAX } from "../../shared/types/features.js";
import { runCaptured } from "../kit/backups.js";
import { all } from "../kit/data-model.js";
import { tempDir } from "../kit/temp.js";
import { volume } from "../kit/volume.js";
import { eventually, HANG_MS } from "../kit/wait.js";
import { STORAGES } from "./feed-recording.js";
import { defineOffice } from "./office-app.js";
import { defineRoom, FILLED_ROWS, RECORDED_DATE } from "./open-recording.js";
import { releasesWith, unpackPart } from "./pack.js";

const LONG_TIMEOUT = { timeoutMs: HANG_MS };
const { Desk, Registry } = defineOffice(objects, { isUp: true });
const Room = defineRoom(objects);
const CASES = releasesWith("open").flatMap((release) => STORAGES.map((storage) => ({ release, storage })));

/** The states and rows of the records, whichever way the rows are divided into records. */
function contentOf(records: readonly objects.ObjectRecord[]): Map<string, unknown> {
  const content = new Map<string, unknown>();
  for (const record of records.filter(({ key }) => key !== "caller")) {
    const { type, key, state, collection, collections = {} } = record;
    if (state !== undefined) content.set(`${type} ${key}`, state);
    const parts = collection === undefined ? collections : { [collection]: record };
    for (const [name, { rows = [] }] of Object.entries(parts)) {
      for (const row of rows) content.set(`${type} ${key} ${name} ${row.key}`, row.value);
    }
  }
  return content;
}

async function checkAndWrite(drumline: objects.ObjectClient, expected: Map<string, unknown>): Promise<void> {
  assert.deepEqual(contentOf(await all(drumline.export(undefined, { force: true }))), expected);
  const desk = drumline.object(Desk, "kept");
  assert.equal(await desk.note("after"), 2);
  await desk.file("new date", RECORDED_DATE);
  const hits = await eventually("the index is ready", () => all(drumline.find(Desk, "rank", { from: 1 })));
  assert.deepEqual(hits, [{ key: "kept", value: 2 }]);
  await drumline.object(Room, "filled").fill(1);
  assert.equal(await drumline.object(Room, "filled").size(), FILLED_ROWS + 1);
}

for (const { release, storage } of volume(CASES.slice(0, 1), CASES)) {
  test(`${release}, ${storage}: the directory of open, its backup and its export are whole, and take writes`, async (t) => {
    // Hooks run in order, so the process is closed before its directory is removed.
    t.after(() => drumline.close());
    const top = await tempDir();
    unpackPart(release, `open/${storage}`, top);
    const drumline = await open({ objects: [Desk, Registry, Room], data: join(top, "data"), ...LONG_TIMEOUT });
    const command = async (...words: string[]): Promise<string> => {
      const { code, out, err } = await runCaptured(...words, "--master", drumline.addresses.admin, "--timeout", "10m");
      assert.equal(code, 0, out + err);
      return out;
    };
    const lines = readFileSync(join(top, "export.jsonl"), "utf8").trimEnd().split("\n");
    const expected = contentOf(lines.map((line) => objects.valueFromJson(line, "line") as objects.ObjectRecord));
    assert.ok(expected.size > FILLED_ROWS);

    assert.equal(JSON.parse(await command("status", "--json")).featureLevel, FEATURE_LEVEL_MAX);
    await checkAndWrite(drumline, expected);
    await eventually("the effect ends", async () => (await drumline.object(Desk, "caller").events()).length > 0);
    assert.deepEqual(await drumline.object(Desk, "caller").events(), ["effect hanging"]);
    assert.equal(await drumline.object(Registry, "caller").effects(), 1, "the effect has kept its id");

    await command("restore", "--from", join(top, "backup"), "--keyspace", "main", "--as", "restored", "--voters", "1");
    await command("keyspace", "resume", "restored", "--yes");
    await command("keyspace", "create", "imported", "--app", "main", "--shards", "1", "--voters", "1");
    await command("object", "import", "imported", join(top, "export.jsonl"));
    for (const keyspace of ["restored", "imported"]) {
      const client = await objects.connect(drumline.addresses.api, { keyspace, ...LONG_TIMEOUT });
      await checkAndWrite(client, expected).finally(() => client.close());
    }
  });
}
