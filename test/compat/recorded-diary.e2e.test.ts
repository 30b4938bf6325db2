/**
 * Checks that a keyspace that a release has split keeps working in the current build, with its Dates and with the
 * versions of its indexes, rows and waiting work, and that its export and backup restore it.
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
import { DIARY, type Diary, type DiaryVersion } from "./diary-app.js";
import { GATE_RECORDING, readRecording, recordings } from "./pack.js";
import { apiOf, HOSTS, MASTERS, NEEDS_PLACES } from "./places.js";
import { dayOf, diariesOf } from "./record-diary.js";
import type { RecordedDiary } from "./recording.js";
import { DIRECTORIES, open, withoutDeleted } from "./reopened.js";

const TWO_HOURS_MS = 2 * 3_600_000;
const KEYS = [...new Set([...diariesOf(1), ...diariesOf(2)])].sort();

/** The versions that have written this diary. The first one has left the waiting work. */
function versionsOf(key: string): DiaryVersion[] {
  return ([1, 2] as const).filter((version) => diariesOf(version).includes(key));
}

/** The order of an export depends on the shards. */
function sorted(records: readonly ObjectRecord[]): ObjectRecord[] {
  const nameOf = ({ key, collection = "" }: ObjectRecord): string => `${key} ${collection}`;
  return records.map(withoutDeleted).toSorted((a, b) => nameOf(a).localeCompare(nameOf(b)));
}

async function checkData(drumline: ObjectClient, { records, replaced }: RecordedDiary): Promise<void> {
  const recorded = decodeValue(Buffer.from(records, "base64")) as ObjectRecord[];
  assert.deepEqual(sorted(await all(drumline.export(undefined, { force: true }))), sorted(recorded));
  const valuesOf = async (index: "last" | "total") =>
    new Map((await all(drumline.find<Diary>(DIARY, index))).map(({ key, value }) => [key, value]));
  const [last, total] = [await valuesOf("last"), await valuesOf("total")];
  const count = KEYS.length + (replaced === undefined ? 0 : 1);
  assert.deepEqual([last.size, total.size], [count, count]);
  for (const key of KEYS) {
    const expenses = versionsOf(key).map((version) => ({ on: dayOf(version), amount: 100 * version }));
    assert.deepEqual(await drumline.object<Diary>(DIARY, key).expenses(), expenses);
    assert.equal(Number(last.get(key)), expenses.at(-1)?.on.getTime());
    assert.equal(
      total.get(key),
      expenses.reduce((sum, { amount }) => sum + amount, 0),
    );
  }
}

/** Each piece of work runs once, with the version that stored it, and each effect with its id. */
async function checkWorkEnds(drumline: ObjectClient, { effectIds, replaced }: RecordedDiary): Promise<void> {
  await eventually("nothing is open", async () => {
    const shards = await drumline.status();
    return shards.every(({ alarms, messages, timers = 0, effects = 0 }) => alarms + messages + timers + effects === 0);
  });
  for (const key of KEYS) {
    const [from = 1] = versionsOf(key);
    const what = `of ${from}, ${dayOf(from).toISOString()}`;
    const expected = [`alarm of ${from}`, "canceled", `effect ${effectIds[key]} ${what}`, `timer ${what}`];
    assert.deepEqual((await drumline.object<Diary>(DIARY, key).events()).sort(), expected);
    assert.equal((await drumline.inspect(DIARY, key)).givenUpCount, 1);
  }
  if (replaced === undefined) return;
  assert.equal((await drumline.inspect(DIARY, replaced.key)).givenUpCount, replaced.givenUpCount);
  assert.deepEqual(await drumline.object<Diary>(DIARY, replaced.key).events(), []);
}

for (const release of volume([GATE_RECORDING], recordings())) {
  const { diaries } = readRecording(release);
  if (diaries === undefined) continue;

  test(
    `${release}: split keyspaces continue with their Dates and versions, and grow further`,
    NEEDS_PLACES,
    async (t) => {
      const { recording, top, reopened } = await open(t, release, [...DIRECTORIES, DIARY, "backup"]);
      const client = (keyspace: string) => reopened.keep(connect(HOSTS.map(apiOf), { keyspace, timeoutMs: HANG_MS }));
      const build = await Build.open(ROOT, top);
      const command = (...words: string[]) => build.command(...words, "--master", MASTERS.map(apiOf).join(","));
      await reopened.all(top);
      for (const recorded of diaries) {
        const drumline = await client(recorded.keyspace);
        assert.deepEqual(
          (await drumline.status()).map(({ shardId }) => shardId),
          recorded.shardIds,
        );
        await checkData(drumline, recorded);
      }

      // The recording ends with a paused scheduler.
      await command("scheduler", "resume");
      const [inMemory = assert.fail(), onDisk = assert.fail()] = diaries;
      await command("keyspace", "create", "imported", "--app", DIARY, "--shards", "1", "--voters", "1");
      await command("object", "import", "imported", join(top, onDisk.exported), "--timeout", "10m");
      await checkData(await client("imported"), onDisk);
      const backup = join(top, recording.exports[0]?.directory ?? "", "..");
      await command("restore", "--from", backup, "--keyspace", inMemory.keyspace, "--as", "restored", "--voters", "1");
      await checkData(await client("restored"), inMemory);
      await command("keyspace", "resume", "restored", "--yes");
      await command("keyspace", "change", onDisk.keyspace, "--shards", "4", "--allow-pause", "--wait");
      await checkData(await client(onDisk.keyspace), onDisk);

      await reopened.close();
      reopened.skip(TWO_HOURS_MS);
      reopened.line.isUp = true;
      await reopened.all(top);
      for (const recorded of [...diaries, { ...inMemory, keyspace: "restored" }]) {
        await checkWorkEnds(await client(recorded.keyspace), recorded);
      }
    },
  );
}
