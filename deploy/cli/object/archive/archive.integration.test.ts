/**
 * The feed of real objects goes through the writer, and each mark must give the same export as the objects did at that
 * time.
 */
import assert from "node:assert/strict";
import * as fs from "node:fs";
import { dirname, join } from "node:path";
import { type TestContext, test } from "node:test";
import { collection, defineObject, type ObjectRecord } from "../../../../nodehost/objects.js";
import { seededRandom } from "../../../../nodehost/testkit/seeded-random.js";
import { TestObjects } from "../../../../nodehost/testkit/test-objects.js";
import { exportOf, joined, marksOf, readerOf } from "../../../../test/kit/archives.js";
import { all } from "../../../../test/kit/data-model.js";
import { tempDir } from "../../../../test/kit/temp.js";
import { seedsOf } from "../../../../test/kit/volume.js";
import { formatIsoTime } from "../../common/time.js";
import { DELETED_BASES_FILE, LAST_MARK_FILE, OPEN_FILE_SUFFIX } from "./format.js";
import { findMark } from "./mark-search.js";
import { ArchiveReader, listBaseDirectories } from "./reader.js";
import { ArchiveWriter } from "./writer.js";

const DAY_MS = 86_400_000;
const DAMAGED = { code: "DL_ERR_ARCHIVE_DAMAGED" };
const KEYS = ["a", "a b", 'q"\t\n', "ü😀", "__proto__"];
const ROW_KEYS = [-1.5, 2, 10, "", "\t", " ", "a", "a\n", "😀", "\uffff"];
const VALUES = [-0, 7n, new Map([[1, [-0, undefined]]]), new Date(5), { $set: 1 }, "\u2028\t", Uint8Array.of(1), null];

const Box = defineObject("box", {
  initial: () => ({ value: null as unknown, touched: 0 }),
  collections: { rows: collection(), log: collection() },
  alarm() {},
  commands: {
    act({ state, collections: { rows, log }, schedule, unschedule, wakeAt, expireAt, now }, action: number, n: number) {
      const [key = 0, value] = [ROW_KEYS[n % ROW_KEYS.length], VALUES[n % VALUES.length]];
      state.touched += 1;
      if (action === 0) state.value = value;
      else if (action <= 3) rows.set(key, value);
      else if (action === 4) rows.delete(key);
      else if (action === 5) (n % 2 === 0 ? rows : log).clear();
      else if (action === 6) log.append(value);
      else if (action === 7) schedule(`t${n % 2}`, now + DAY_MS, "note", value);
      else if (action === 8) unschedule(`t${n % 2}`);
      else (action === 9 ? wakeAt : expireAt)(n % 2 === 0 ? now + DAY_MS : undefined);
    },
    fill({ collections, schedule, now }, count: number) {
      for (let n = 0; n < count; n++)
        schedule(`t${collections.log.append("x".repeat(900))}`, now + DAY_MS, "note", "y".repeat(900));
    },
    note(_, _value: unknown) {},
    cancel: ({ unschedule }) => void unschedule("t0"),
    end: ({ remove }) => remove(),
  },
});

/** An archiver on a clock of its own. */
async function open(t: TestContext, keepMs = Number.POSITIVE_INFINITY) {
  const [directory, objects] = [await tempDir(), new TestObjects([Box])];
  const notes: string[] = [];
  let nowMs = Date.UTC(2020, 0);
  const options = { keyspace: "main", keepMs, now: () => nowMs, note: (text: string) => notes.push(text) };
  let writer = new ArchiveWriter(readerOf(directory), options);
  t.after(() => writer.close());
  const marks = new Map<string, Map<string, ObjectRecord>>();
  return {
    ...{ directory, objects, notes, marks },
    writer: () => writer,
    files: () =>
      listBaseDirectories(directory).flatMap((base) =>
        fs.readdirSync(join(directory, base)).map((name) => join(directory, base, name)),
      ),
    restart() {
      writer.close();
      writer = new ArchiveWriter(readerOf(directory), options);
    },
    async mark(afterMs = 25_000, isLost = false): Promise<string> {
      nowMs += afterMs;
      writer.finishOldFile();
      for await (const { mark, ...batch } of objects.recordChanges({ after: writer.beginFeed() })) {
        writer.add({ ...batch, ...(mark && !isLost && { mark: { fromMs: nowMs, toMs: nowMs } }) });
        if (mark) break;
      }
      if (!isLost) marks.set(formatIsoTime(nowMs), joined(await all(objects.export())));
      return formatIsoTime(nowMs);
    },
  };
}

/** Two bases of three files each. The last file is open. */
async function filled(t: TestContext) {
  const archive = await open(t);
  for (let n = 0; n < 10; n++) {
    if (n === 5) archive.writer().endBase();
    await archive.objects.object(Box, `k${n}`).act(1, n);
    await archive.mark();
  }
  assert.equal(archive.files().length, 6);
  return archive;
}

test("an archiver that crashed before the first checkpoint of a base continues the base before", async (t) => {
  const { directory, writer, mark, restart } = await filled(t);
  const [bases, cursor] = [listBaseDirectories(directory), writer().beginFeed()];
  writer().endBase();
  await mark(1, true);
  assert.equal(listBaseDirectories(directory).length, bases.length + 1);
  restart();
  assert.deepEqual([listBaseDirectories(directory), writer().beginFeed()], [bases, cursor]);
});

test("every mark exports the objects of its time, and knows which changed later, across crashes and bases", async (t) => {
  for (const seed of seedsOf(3, 100)) {
    const random = seededRandom(seed);
    const below = (limit: number): number => Math.floor(random.next() * limit);
    const { directory, objects, marks, mark, restart, writer, files } = await open(t);
    const finished = new Map<string, string>();
    const revisions: Map<string, string | undefined>[] = [];
    for (let round = 0; round < 25; round++) {
      for (let left = below(8); left > 0; left--) {
        const box = objects.object(Box, KEYS[below(KEYS.length)] ?? "");
        await (below(12) === 0 ? box.end() : box.act(below(11), below(40)));
      }
      if (below(8) === 0) writer().endBase();
      if (below(4) === 0) {
        await mark(1, true);
        if (below(2) === 0) writer().finishFile();
        for (const file of files())
          if (file.endsWith(OPEN_FILE_SUFFIX)) fs.appendFileSync(file, '{"cursor":"\0\n{"ty'.slice(below(16)));
        restart();
      }
      await mark();
      revisions.push(
        new Map((await all(objects.export("box", { revisions: true }))).map(({ key, revision }) => [key, revision])),
      );
      for (const file of files())
        if (!file.endsWith(OPEN_FILE_SUFFIX) && !finished.has(file)) finished.set(file, fs.readFileSync(file, "utf8"));
    }
    for (const [file, text] of finished) assert.equal(fs.readFileSync(file, "utf8"), text);
    for (const [round, [at, expected]] of [...marks].entries()) {
      const what = `seed ${seed}, round ${round}`;
      assert.deepEqual(
        exportOf(directory, { at: formatIsoTime(Date.parse(at) + below(25_000)) }, 1_000).objects,
        expected,
        what,
      );
      const changed = KEYS.filter((key) => new Set(revisions.slice(round).map((byKey) => byKey.get(key))).size > 1);
      const { objects: found, absent } = exportOf(directory, { at, changedAfter: at });
      assert.deepEqual(found, new Map([...expected].filter(([key]) => changed.includes(key))), what);
      assert.deepEqual(absent.sort(), changed.filter((key) => !expected.has(key)).sort(), what);
    }
  }
});

test("an object has changed if only its timer was cancelled", async (t) => {
  const { directory, objects, mark } = await open(t);
  for (const key of ["before", "after", "never"]) await objects.object(Box, key).act(7, 0);
  await mark();
  await objects.object(Box, "before").cancel();
  const at = await mark();
  await objects.object(Box, "after").cancel();
  await mark();
  assert.deepEqual([...exportOf(directory, { at, changedAfter: at }).objects.keys()], ["after"]);
});

test("many rows and timers come before their object, and an import takes them", async (t) => {
  const { directory, objects, marks, mark } = await open(t);
  for (let n = 0; n < 4; n++) {
    await objects.object(Box, "a").fill(200);
    if (n > 0) await mark();
  }
  const { records, mark: last } = exportOf(directory, {}, 50_000);
  assert.deepEqual([records.at(-1)?.separateRows, records.at(-1)?.separateTimers], [{ log: 800 }, 800]);
  const copy = new TestObjects([Box]);
  await copy.import(records);
  assert.deepEqual(joined(await all(copy.export())), marks.get(last.to));
});

test("a file that is missing, cut off or changed gives an error, and never another export", async (t) => {
  const { directory, marks, files } = await filled(t);
  const random = seededRandom(1);
  for (const file of files()) {
    const whole = fs.readFileSync(file);
    const places = Array.from({ length: 5 }, () => Math.floor(random.next() * whole.length));
    const lines = whole.toString().split(/(?<=\n)/);
    for (const content of [
      undefined,
      fs.readFileSync(files().find((other) => other !== file) ?? ""),
      `\ufeff${whole}`,
      whole.toString().replaceAll("\n", "\r\n"),
      ...lines.flatMap((_, at) => [lines.slice(0, at).join(""), lines.toSpliced(at, 1).join("")]),
      ...places.flatMap((at) => [whole.subarray(0, at), whole.map((byte, place) => (place === at ? byte ^ 1 : byte))]),
    ]) {
      if (content === undefined) fs.rmSync(file);
      else fs.writeFileSync(file, content);
      let errors = 0;
      for (const [at, expected] of marks) {
        try {
          assert.deepEqual(exportOf(directory, { at: formatIsoTime(Date.parse(at) + 1) }).objects, expected);
        } catch (error) {
          assert.equal(Object(error).code, DAMAGED.code, `${error}`);
          const [, valid] = /--at (\S+)$/.exec(`${error}`) ?? [];
          if (errors++ === 0 && valid) assert.deepEqual(exportOf(directory, { at: valid }).objects, marks.get(valid));
        }
      }
      assert.ok(errors > 0, `${file}: ${content}`);
    }
    fs.writeFileSync(file, whole);
  }
  fs.rmSync(join(directory, listBaseDirectories(directory)[1] ?? ""), { recursive: true });
  assert.throws(() => exportOf(directory, {}), DAMAGED);
});

test("a copy of the finished files exports its last mark, and says how old that is", async (t) => {
  const { directory, marks, files } = await filled(t);
  for (const file of [files()[5] ?? "", join(directory, LAST_MARK_FILE)]) fs.rmSync(file);
  const [before = "", at] = [...marks.keys()].slice(-2);
  const { objects, notes } = exportOf(directory, { at });
  assert.deepEqual(objects, marks.get(before));
  assert.match(notes.join(), /warning: .* 25 s before --at/);
  assert.throws(() => exportOf(directory, { at: "2019-01-01 10:00" }), /first mark is at 2020-01-01T00:00:25/);
  assert.match(exportOf(directory, { at: before, changedAfter: before }).notes.join(), /warning: .* are missing/);
  assert.match(exportOf(directory, { at: "2999-01-01 10:00" }).notes.join(), /warning: --at is in the future/);
  assert.throws(
    () => exportOf(join(directory, listBaseDirectories(directory)[0] ?? ""), {}),
    /expected the directory above/,
  );
  assert.throws(() => exportOf(directory, { type: "bag" }), /has box/);
  assert.throws(() => findMark(new ArchiveReader(directory, "other", () => {}), Date.now()), /of keyspace main/);
});

test("an archiver that finds its base damaged begins a new one", async (t) => {
  const { directory, marks, files, restart, mark, notes } = await filled(t);
  fs.rmSync(files()[4] ?? "");
  restart();
  const at = await mark();
  assert.match(notes.join(), /warning: .*000002.jsonl is missing/);
  assert.deepEqual(exportOf(directory, {}).objects, marks.get(at));
  assert.throws(() => exportOf(directory, { changedAfter: [...marks.keys()][0] }), DAMAGED);
});

test("a running archiver that loses a file records no further mark until it has a new base", async (t) => {
  for (const [at, damage] of [
    [3, fs.unlinkSync],
    [5, fs.unlinkSync],
    [3, (file: string) => fs.rmSync(dirname(file), { recursive: true })],
  ] as const) {
    const { directory, marks, files, mark, notes, writer } = await filled(t);
    const recorded = writer().usableMark;
    damage(files()[at] ?? "");
    await mark(1_000);
    assert.deepEqual([readerOf(directory).recordedMark(), writer().usableMark], [recorded, undefined]);
    assert.match(notes.join(), /needs a new base, because .* is missing/);
    const next = await mark();
    assert.equal(writer().usableMark?.to, next);
    assert.deepEqual(exportOf(directory, {}).objects, marks.get(next));
  }
});

test("damage that is found between two batches restarts the feed, so that the new base has all objects", async (t) => {
  const { directory, marks, files, mark, writer } = await filled(t);
  fs.truncateSync(files()[3] ?? "", 10);
  writer().finishFile();
  assert.equal(writer().add({ changes: [], cursor: "of the old base", caughtUp: false }), false);
  const at = await mark();
  assert.deepEqual(exportOf(directory, {}).objects, marks.get(at));
});

test("every mark is found by its time, however the clock was corrected", async (t) => {
  for (const seed of seedsOf(4, 100)) {
    const random = seededRandom(seed);
    const { directory, objects, marks, mark, restart, writer, notes } = await open(t);
    for (let n = 0; n < 16; n++) {
      await objects.object(Box, "a").act(6, n);
      const stepMs = [-400 * DAY_MS, -3_600_000, -40_000, 3_600_000, 400 * DAY_MS][random.int(16)] ?? 5_000;
      const at = await mark(stepMs + 1);
      assert.equal(exportOf(directory, {}).mark.to, at);
      if (random.int(6) === 0) writer().endBase();
      if (random.int(6) === 0) restart();
    }
    for (const [at, expected] of marks) assert.deepEqual(exportOf(directory, { at }).objects, expected, `seed ${seed}`);
    assert.doesNotMatch(notes.join(), /warning/);
  }
});

test("a mark is found if the clock was set back within the last file of its base", async (t) => {
  const { directory, mark, writer } = await open(t);
  await mark(5_000);
  const wanted = await mark(3_600_000);
  await mark(-30_000);
  writer().endBase();
  await mark(1_000);
  assert.equal(exportOf(directory, { at: wanted }).mark.to, wanted);
});

test("a time that the clock showed twice means the later mark, and the loss of that mark is noticed", async (t) => {
  const { directory, mark, files, writer } = await open(t);
  const first = await mark();
  await mark(8_000);
  writer().finishFile();
  const second = await mark(-7_000);
  const { mark: found, notes } = exportOf(directory, { at: formatIsoTime(Date.parse(second) + 500) });
  assert.equal(found.to, second);
  assert.match(notes.join(), new RegExp(`clock was set back.* --at ${first}`));
  fs.rmSync(files().at(-1) ?? "");
  assert.throws(() => exportOf(directory, {}), DAMAGED);
});

test("keep still deletes old bases after a clock that was far ahead has been corrected", async (t) => {
  const { directory, marks, mark } = await open(t, 2 * DAY_MS);
  await mark(400 * DAY_MS);
  await mark(-400 * DAY_MS);
  for (let n = 0; n < 20; n++) await mark(DAY_MS / 2);
  for (const at of [...marks.keys()].slice(-5)) assert.equal(exportOf(directory, { at }).mark.to, at);
  assert.ok(marksOf(directory).length <= 9);
});

test("keep deletes only bases that no time within it needs, and never the last one with a mark", async (t) => {
  const { directory, objects, marks, mark, writer, restart } = await open(t, 2 * DAY_MS);
  for (let n = 0; n < 20; n++) {
    await objects.object(Box, "a").act(6, n);
    await mark(DAY_MS / 2);
    for (const [at, expected] of [...marks].slice(-5)) assert.deepEqual(exportOf(directory, { at }).objects, expected);
    assert.ok(marksOf(directory).length <= 9);
  }
  for (let n = 0; n < 6; n++) {
    if (n % 2 === 0) writer().endBase("the listing was too slow");
    await mark(3 * DAY_MS, true);
    writer().finishFile();
    restart();
    assert.deepEqual(exportOf(directory, {}).objects, [...marks.values()].at(-1));
  }
  assert.equal(listBaseDirectories(directory).length, 2);
});

test("keep spares the bases of an earlier keyspace with the same name, and still deletes those of the new one", async (t) => {
  const { directory, objects, mark, writer, restart } = await open(t, DAY_MS);
  await objects.object(Box, "ann").act(0, 1);
  const at = await mark();
  const earlier = listBaseDirectories(directory);
  writer().endBase("the keyspace is new");
  const namesake = new TestObjects([Box]);
  t.mock.method(objects, "recordChanges", namesake.recordChanges.bind(namesake));
  for (let n = 0; n < 12; n++) {
    await mark(DAY_MS / 2);
    if (n % 5 === 0) restart();
  }
  assert.deepEqual([...exportOf(directory, { at }).objects.keys()], ["ann"]);
  const [first, ...own] = listBaseDirectories(directory);
  assert.deepEqual([[first], own.length <= 3], [earlier, true]);
  const deleted = fs.readFileSync(join(directory, DELETED_BASES_FILE), "utf8");
  assert.match(deleted, /^(base-\S+\/\*\*\n)+$/);
  assert.ok(!deleted.includes(`${first}`));
});

const FORMAT_1 = `{"archive":1,"keyspace":"main","base":"base-2020-01-01T00-00-00.000Z","file":1,"crc":"9ac983ea"}
{"type":"box","key":"ü","revision":9,"removed":false,"version":2,"state":{"n":{"$bigint":"1"}},"reset":true,"collections":{"log":{"last":2,"cleared":false,"set":[{"key":1,"value":"a","version":1},{"key":2,"value":"b","version":2}],"deleted":[]}}}
{"cursor":"c","mark":{"from":"2020-01-01T00:00:01.000Z","to":"2020-01-01T00:00:02.000Z"},"crc":"f514ace3"}
{"end":true,"crc":"6ac72288"}
`;

test("golden bytes of format 1 are read, and only a row of another version names it", async () => {
  const directory = await tempDir();
  const base = join(directory, "base-2020-01-01T00-00-00.000Z");
  fs.mkdirSync(base);
  fs.writeFileSync(join(base, "000001.jsonl"), FORMAT_1);
  const rows = [
    { key: 1, value: "a", version: 1 },
    { key: 2, value: "b" },
  ];
  assert.deepEqual(exportOf(directory, {}).records, [
    { type: "box", key: "ü", version: 2, state: { n: 1n }, collections: { log: { last: 2, rows } } },
  ]);
});
