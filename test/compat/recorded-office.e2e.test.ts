/**
 * Checks that the rows, indexes, timers, effects and replies that a release stored keep working in the current build,
 * in memory and on disk, and that its exports and backups restore them. The clock continues at the end of the
 * recording.
 */
import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import { connect, decodeValue, type ObjectClient, type ObjectRecord } from "../../nodehost/objects.js";
import { all } from "../kit/data-model.js";
import { volume } from "../kit/volume.js";
import { eventually, HANG_MS } from "../kit/wait.js";
import { ROOT } from "../repo/scan.js";
import { Build } from "./build.js";
import { OFFICE, type Office } from "./office-app.js";
import { GATE_RECORDING, readRecording, recordings } from "./pack.js";
import { apiOf, HOSTS, MASTERS, NEEDS_PLACES } from "./places.js";
import type { RecordedOffice, RecordedOffices } from "./recording.js";
import { asExportedBy, DIRECTORIES, open } from "./reopened.js";

type Desk = Office["Desk"];

const TWO_HOURS_MS = 2 * 3_600_000;
const BEFORE = ["effect plain", "reply stamped", "timer soon"];
const AFTER = [...BEFORE, "effect failing", "effect hanging", "reply stamped", "timer later"].sort();

function byName(records: readonly ObjectRecord[]): Map<string, ObjectRecord> {
  return new Map(records.map((record) => [`${record.type} ${record.key}`, record]));
}

async function checkRecords(
  drumline: ObjectClient,
  { records }: { readonly records: string },
  release: string,
): Promise<void> {
  const recorded = decodeValue(Buffer.from(records, "base64")) as ObjectRecord[];
  assert.deepEqual(
    byName((await all(drumline.export(undefined, { force: true }))).map(asExportedBy(release))),
    byName(recorded),
  );
}

async function checkData(drumline: ObjectClient, recorded: RecordedOffice, release: string): Promise<void> {
  await checkRecords(drumline, recorded, release);
  const hits = await eventually("the index is ready", () => all(drumline.find<Desk, "byParity">("desk", "byParity")));
  assert.deepEqual(hits, recorded.hits);
  const notes = drumline.follow<Desk, "notes">("desk", "imported-1", "notes");
  assert.deepEqual((await notes.next()).value, { key: 7, value: "imported" });
  await notes.return();
}

/** What was open has ended, each once, and every effect has kept its id. */
async function checkWorkEnds(drumline: ObjectClient, { desks }: RecordedOffices): Promise<void> {
  await eventually("nothing is open", async () => {
    const shards = await drumline.status();
    return shards.every(({ messages, timers = 0, effects = 0 }) => messages + timers + effects === 0);
  });
  for (const key of desks) {
    assert.deepEqual((await drumline.object<Desk>("desk", key).events()).sort(), AFTER);
    assert.equal(await drumline.object<Office["Registry"]>("registry", key).effects(), 3);
  }
  const keys = await all(drumline.keys("desk"));
  assert.deepEqual(
    keys.filter((key) => key.startsWith("expiring")),
    [],
  );
  assert.equal(await drumline.object<Desk>("desk", "imported-1").note("new"), 10);
  const [highest] = await all(drumline.find<Desk, "rank">("desk", "rank", { from: 102, limit: 1 }));
  assert.deepEqual(highest, { key: "imported-1", value: 102 });
}

for (const release of volume([GATE_RECORDING], recordings())) {
  const { offices } = readRecording(release);
  if (offices === undefined) continue;

  test(`${release}: rows, indexes, timers, effects and replies continue in both storages`, NEEDS_PLACES, async (t) => {
    const { recording, top, reopened } = await open(t, release, [...DIRECTORIES, OFFICE, "backup", offices.download]);
    const client = (keyspace: string) => reopened.keep(connect(HOSTS.map(apiOf), { keyspace, timeoutMs: HANG_MS }));
    const build = await Build.open(ROOT, top);
    const command = (...words: string[]) => build.command(...words, "--master", MASTERS.map(apiOf).join(","));
    await reopened.all(top);
    for (const recorded of offices.keyspaces) {
      const drumline = await client(recorded.keyspace);
      await checkData(drumline, recorded, release);
      for (const key of offices.desks)
        assert.deepEqual((await drumline.object<Desk>("desk", key).events()).sort(), BEFORE);
    }
    await checkRecords(await client(offices.copy.keyspace), offices.copy, release);

    // The recording ends with a paused scheduler.
    await command("scheduler", "resume");
    const [inMemory = assert.fail(), onDisk = assert.fail()] = offices.keyspaces;
    const backup = join(top, recording.exports[0]?.directory ?? "", "..");
    const restore = (from: string, keyspace: string, ...more: string[]) =>
      command("restore", "--from", from, "--keyspace", keyspace, "--voters", "1", ...more);
    await command("keyspace", "create", "imported", "--app", OFFICE, "--shards", "1", "--voters", "1");
    await command("object", "import", "imported", join(top, onDisk.exported), "--timeout", "10m");
    await checkData(await client("imported"), onDisk, release);
    await restore(backup, inMemory.keyspace, "--as", "restored", "--storage", "disk");
    await checkData(await client("restored"), inMemory, release);
    await restore(join(top, offices.download), offices.copy.of, "--as", "downloaded");
    await checkRecords(await client("downloaded"), offices.copy, release);

    await command("keyspace", "resume", "restored", "--yes");
    const running = [...offices.keyspaces.map(({ keyspace }) => keyspace), "restored"];
    for (const keyspace of running) {
      await (await client(keyspace)).object<Office["Registry"]>("registry", offices.closedRegistry).setClosed(false);
    }
    await reopened.close();
    reopened.skip(TWO_HOURS_MS);
    reopened.line.isUp = true;
    await reopened.all(top);
    for (const keyspace of running) await checkWorkEnds(await client(keyspace), offices);
    // A copy that is not resumed runs nothing by itself.
    await checkRecords(await client(offices.copy.keyspace), offices.copy, release);
  });
}
