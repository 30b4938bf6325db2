/** The change feed on one shard, against a plain mirror. test/sim/hosts/feed-readers.ts adds faults and splits. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate } from "node:timers/promises";
import { FEED_PAGE_LIMITS } from "../../../nodehost/objects/feed/feed-page-builder.js";
import { decodeFeedPosition } from "../../../nodehost/objects/feed/feed-position.js";
import { type ChangeBatch, collection, defineObject } from "../../../nodehost/objects.js";
import { seededRandom } from "../../../nodehost/testkit/seeded-random.js";
import { TestObjects } from "../../../nodehost/testkit/test-objects.js";
import { Mirror } from "../../../test/kit/mirror.js";
import { Shelf, shelfRecord } from "../../../test/kit/shelves.js";
import { volume } from "../../../test/kit/volume.js";
import { OpError } from "../../errors.js";
import { encodeValue } from "../../objects/value.js";
import { decodeFeedCursor, encodeFeedCursor } from "./feed-cursor.js";
import { FeedReader } from "./feed-reader.js";

const Note = defineObject("note", {
  initial: () => ({ text: "" }),
  collections: { tags: collection<string>() },
  commands: {
    write({ state }, text: string) {
      state.text = text;
    },
    tag: ({ collections }, key: string, value: string) => void collections.tags.set(key, value),
    untag: ({ collections }, key: string) => void collections.tags.delete(key),
    drop: ({ remove }) => remove(),
  },
});

const EXPIRED = { code: "DL_ERR_CURSOR_EXPIRED" };
const INVALID = { code: "DL_ERR_INVALID_ARGUMENT" };

async function cursorOf(objects: TestObjects, types?: string[]): Promise<string> {
  return (await new Mirror().catchUp(objects.changes(types && { types }))).at(-1) ?? "";
}

test("the feed begins with a cursor, lists what exists, and then waits for changes", async () => {
  const objects = new TestObjects([Note, Shelf]);
  const note = objects.object(Note, "a");
  await Promise.all([note.tag("x", "old"), objects.object(Shelf, "other").step(0)]);
  const feed = objects.changes({ types: [Note] });
  const next = async () => {
    const { changes, caughtUp }: ChangeBatch = (await feed.next()).value ?? assert.fail("the feed has ended");
    return [caughtUp, ...changes.map(({ revision: _, ...change }) => change)];
  };
  const changed = (text: string, tags?: object) => {
    const collections = tags === undefined ? {} : { tags: { cleared: false, set: [], deleted: [], ...tags } };
    return [true, { type: "note", key: "a", removed: false, version: 1, state: { text }, collections }];
  };
  assert.deepEqual(await next(), [false]);
  assert.deepEqual(await next(), changed("", { cleared: true, set: [{ key: "x", value: "old", version: 1 }] }));
  const waiting = next();
  await objects.advance(1_000);
  await note.write("one");
  assert.deepEqual(await waiting, changed("one"));
  await note.untag("x");
  assert.deepEqual(await next(), changed("one", { deleted: ["x"] }));
  await note.drop();
  await note.write("again");
  assert.deepEqual(await next(), changed("again", { cleared: true }));
  await note.drop();
  assert.deepEqual(await next(), [true, { type: "note", key: "a", removed: true }]);
});

test("caughtUp comes without a change, and a signal, return or close ends a feed that waits", async () => {
  const objects = new TestObjects([Note]);
  const [after, controller] = [await cursorOf(objects), new AbortController()];
  for (const way of ["signal", "return", "close"]) {
    const feed = objects.changes({ after, signal: way === "signal" ? controller.signal : undefined });
    assert.deepEqual((await feed.next()).value, { changes: [], cursor: after, caughtUp: true });
    const waiting = feed.next();
    await objects.advance(1);
    if (way === "signal") controller.abort();
    else if (way === "return") await feed.return();
    else objects.close();
    assert.equal((await waiting).done, true, way);
  }
  await assert.rejects(objects.changes().next(), { code: "DL_ERR_CLOSED" });
});

test("a mirror equals the export after random steps, whatever cursor it goes back to", async (t) => {
  const page = { ...FEED_PAGE_LIMITS };
  t.after(() => Object.assign(FEED_PAGE_LIMITS, page));
  for (let seed = 1; seed <= volume(4, 200); seed++) {
    const [random, asRecords] = [seededRandom(seed), seed % 2 === 0];
    Object.assign(FEED_PAGE_LIMITS, { objects: 1 + random.int(4), keys: 1 + random.int(40) });
    const [objects, mirror, cursors] = [new TestObjects([Shelf]), new Mirror(asRecords), [] as string[]];
    const step = () => objects.object(Shelf, `${random.int(6)}`).step(random.int(1e6));
    const read = () => objects[asRecords ? "recordChanges" : "changes"]({ after: cursors.at(-1) });
    for (let steps = 0; steps < 30; steps++) await step();
    for (let round = 1; round <= 60; round++) {
      await Promise.all([step(), step(), objects.advance(random.int(200))]);
      if (random.int(10) === 0)
        await objects.import([shelfRecord(`${random.int(6)}`, random.int(9))], { keepWork: false, dropRows: true });
      if (random.int(10) === 0) await objects.remove({ type: "shelf", key: `${random.int(6)}` });
      if (random.int(4) === 0) cursors.splice(Math.max(1, cursors.length - random.int(8)));
      for await (const { changes, cursor, caughtUp } of read()) {
        mirror.apply(changes);
        cursors.push(cursor);
        if (caughtUp) await mirror.checkEquals(objects.export());
        if (caughtUp || (round % 20 > 0 && random.int(3) === 0)) break;
      }
    }
  }
});

test("many objects, rows and timers come in several pages, from the log and from a listing", async () => {
  const objects = new TestObjects([Shelf]);
  const after = await cursorOf(objects);
  const timers = Array.from({ length: 2_500 }, (_, at) => ({ name: `${at}`, time: 2e12, command: "ring", args: [] }));
  const small = Array.from({ length: 2 * FEED_PAGE_LIMITS.objects }, (_, at) => shelfRecord(`${at}`, 0));
  await objects.import([...small, { ...shelfRecord("large", 9_000), timers }]);
  for (const options of [{ after }, {}]) {
    const mirror = new Mirror(true);
    assert.ok((await mirror.catchUp(objects.recordChanges(options))).length >= 7);
    await mirror.checkEquals(objects.export());
  }
});

test("a cursor expires when the log was trimmed or off, in another keyspace, and with more types", async () => {
  const objects = new TestObjects([Note, Shelf]);
  const [after, narrow] = [await cursorOf(objects), await cursorOf(objects, ["note"])];
  await assert.rejects(new TestObjects([Note]).changes({ after }).next(), { ...EXPIRED, message: /another keyspace/ });
  await assert.rejects(objects.changes({ after: narrow }).next(), { ...EXPIRED, message: /only note/ });
  await assert.rejects(objects.changes({ after: narrow, types: [Note, Shelf] }).next(), EXPIRED);
  await objects.setChangeLog(1024);
  const log = async () => (await objects.status())[0]?.changeLog ?? assert.fail("the log is off");
  const write = async (n: number) => {
    await objects.object(Note, "a").write(`${n}`);
    await objects.advance(1_000);
  };
  for (let n = 0; (await log()).bytes < 1024; n++) await write(n);
  await new Mirror().catchUp(objects.changes({ after, types: [Note] }));
  for (let n = 0; n < 200; n++) await write(n);
  await assert.rejects(objects.changes({ after }).next(), { ...EXPIRED, message: /older than the change log/ });
  const { bytes, sinceMs } = await log();
  assert.ok(bytes >= 1024 && bytes < 1200, `${bytes} bytes`);
  assert.ok(Math.abs((objects.now - sinceMs) / 1_000 - bytes / 13) < 3, "each second has added 13 bytes");
  const beforeOff = await cursorOf(objects);
  await objects.setChangeLog(0);
  await assert.rejects(objects.changes({ after: beforeOff }).next(), { ...EXPIRED, message: /turned off/ });
});

test("wrong options are refused, and so is every damaged cursor", async () => {
  const objects = new TestObjects([Note]);
  const cursor = await cursorOf(objects);
  for (const options of [{ cursor }, { types: [] }, { types: Note }, { types: [7] }, { signal: 1 }, cursor]) {
    assert.throws(() => objects.changes(options as never), INVALID);
  }
  await assert.rejects(objects.changes({ types: ["Note"] }).next(), { ...INVALID, message: /"Note", expected note/ });
  for (const after of ["", "undefined", 7]) await assert.rejects(objects.changes(Object({ after })).next(), INVALID);
  for (const after of [null, `\ufeff${cursor}\r\n`]) await new Mirror().catchUp(objects.changes(Object({ after })));
  const [random, bytes] = [seededRandom(1), Buffer.from(cursor, "base64url")];
  for (let run = 0; run < 500; run++) {
    const at = random.int(bytes.length);
    const damaged =
      run % 2 === 0 ? bytes.subarray(0, at) : bytes.map((b, i) => (i === at ? b + 1 + random.int(255) : b));
    assert.throws(() => decodeFeedCursor(Buffer.from(damaged).toString("base64url"), undefined), INVALID);
  }
});

test("the format of a cursor does not change", () => {
  const position = Uint8Array.of(1, 2, 3, 4, 5, 6, 7, 0, 1, 1, 97, 1, 98, 1, 1, 99, 0);
  assert.equal(encodeFeedCursor(new Map([[0, position]]), ["a"]), "AQEBYQEAEQECAwQFBgcAAQFhAWIBAWMAm4TSYQ");
  const listing = { type: "a", key: "b", part: "c", afterKey: undefined };
  const numbers = { logId: 1, shardId: 2, lineage: 3, slots: 4, offset: 5, seen: 11, checksum: 7 };
  assert.deepEqual(decodeFeedPosition(position), { ...numbers, afterKey: undefined, listing });
  for (const at of position.keys()) assert.throws(() => decodeFeedPosition(position.subarray(0, at)), INVALID);
  const formats = [{ type: "a", checksum: 9, isListed: true }];
  assert.deepEqual(decodeFeedPosition(Uint8Array.of(...position, 1, 1, 97, 9, 1)).formats, formats);
});

test("an idle feed yields a mark every `idleMs`, even if its watches keep waking it in vain", async () => {
  let nowMs = 0;
  const page = { value: encodeValue({ changes: [], position: Uint8Array.of(1), isAtEnd: true }, "page"), index: 1 };
  const port = {
    route: {
      async call() {
        assert.ok(nowMs < 60_000, "the feed yields no mark");
        return page;
      },
      async *watch() {
        yield { value: Uint8Array.of(1), index: 1 };
      },
    },
    successors: () => assert.fail(),
    closed: new AbortController().signal,
    shards: async () => [{ shardId: 1, firstSlot: 0, lastSlot: 1 }],
    now: () => nowMs,
    async sleep(ms: number, signal: AbortSignal) {
      await setImmediate();
      if (!signal.aborted) nowMs += ms;
    },
  };
  const times: unknown[] = [];
  for await (const { mark } of new FeedReader(port, { idleMs: 2_000 }, true).batches()) {
    if (times.push(mark?.toMs) === 3) break;
  }
  assert.deepEqual(times, [0, 2_050, 4_100]);
});

test("with many shards, a watched change comes before the next poll, and an unwatched one with it", async () => {
  let nowMs = 0;
  const changedAtMs = new Map([
    [7, 20],
    [9, 30],
  ]);
  const fired = Promise.withResolvers<void>();
  const asked: number[] = [];
  const port = {
    route: {
      async call({ shardId }: { shardId: number }) {
        asked.push(shardId);
        const isChanged = nowMs >= (changedAtMs.get(shardId) ?? Infinity) && changedAtMs.delete(shardId);
        const changes = isChanged ? [{ type: "note", key: `${shardId}`, removed: true }] : [];
        const position = Uint8Array.of(changedAtMs.has(shardId) ? 1 : 2);
        return { value: encodeValue({ changes, position, isAtEnd: true }, "page"), index: 1 };
      },
      // The watch of shard 9 lags.
      async *watch(shardId: number) {
        await (shardId === 7 && changedAtMs.has(7) ? fired.promise : new Promise(() => {}));
        yield { value: Uint8Array.of(1), index: 1 };
      },
    },
    successors: () => assert.fail(),
    closed: new AbortController().signal,
    shards: async () => Array.from({ length: 100 }, (_, at) => ({ shardId: at + 1, firstSlot: at, lastSlot: at })),
    now: () => nowMs,
    async sleep(ms: number) {
      nowMs += ms;
      assert.ok(nowMs < 60_000, "the feed yields too few batches");
      fired.resolve();
      await setImmediate();
    },
  };
  const seen: unknown[] = [];
  for await (const { changes, caughtUp } of new FeedReader(port, {}, false).batches()) {
    if (seen.push([nowMs, asked.splice(0).length, caughtUp, ...changes.map(({ key }) => key)]) === 3) break;
  }
  assert.deepEqual(seen, [
    [0, 100, true],
    [50, 1, false, "7"],
    [200, 100, true, "9"],
  ]);
});

for (const code of ["DL_ERR_SHARD_NOT_FOUND", "DL_ERR_DEPLOYMENT_MISMATCH"] as const) {
  test(`after ${code}, as in a restore, the reader gets an error after which it tries again`, async () => {
    const gone = new OpError(code, "shard 1");
    const port = {
      route: { call: () => Promise.reject(gone), watch: () => assert.fail() },
      successors: () => Promise.reject(gone),
      closed: new AbortController().signal,
      shards: async () => [{ shardId: 1, firstSlot: 0, lastSlot: 1 }],
      now: () => 0,
    };
    await assert.rejects(new FeedReader(port, {}, false).batches().next(), { retryable: true, cause: gone });
  });
}
