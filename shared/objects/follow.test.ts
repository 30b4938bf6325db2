/** Cursors, `last`, `untilRemoved` and `signal` of `follow`, alike in each client. */
import assert from "node:assert/strict";
import { after, type TestContext, test } from "node:test";
import { open } from "../../deploy/server/index.js";
import {
  collection,
  defineObject,
  type ObjectHandle,
  type ObjectRecord,
  type ObjectWatch,
} from "../../nodehost/objects.js";
import { TestObjects } from "../../nodehost/testkit/test-objects.js";
import { all } from "../../test/kit/data-model.js";
import { pageOf, userOf, webServer } from "../../test/kit/pages.js";
import { tempDir } from "../../test/kit/temp.js";
import { eventually, HANG_MS } from "../../test/kit/wait.js";
import type { CursorRow, FollowOptions } from "./follow.js";

const Room = defineObject("room", {
  initial: () => ({ isOpen: false }),
  collections: { messages: collection<string>({ follow: true }) },
  commands: {
    open: ({ state }) => void Object.assign(state, { isOpen: true }),
    say: ({ collections }, ...texts: string[]) => texts.map((text) => collections.messages.append(text)),
    close: ({ remove }) => remove(),
  },
  authorize: () => true,
});

type Collections = NonNullable<ObjectRecord["collections"]>;

function recordsOf(key: string, collections: Collections): ObjectRecord[] {
  return [{ type: "room", key, state: { isOpen: false }, collections }];
}

interface Client {
  load(key: string, collections: Collections): Promise<unknown>;
  room(key: string): ObjectHandle<typeof Room>;
  follow(key: string, options?: FollowOptions<number | string>): ObjectWatch<CursorRow<string>>;
}

const drumline = await open({ objects: [Room], data: await tempDir(), shards: 1, timeoutMs: HANG_MS });
after(() => drumline.close());

async function openPage(t: TestContext) {
  const { server, url } = await webServer(t);
  const attachment = drumline.attach(server, { path: "/objects", types: [Room], authenticate: userOf });
  t.after(() => attachment.close());
  return { page: pageOf(t, url, "ann"), stats: attachment.stats };
}

const CLIENTS: Record<string, (t: TestContext) => Promise<Client>> = {
  async TestObjects() {
    const objects = new TestObjects([Room]);
    return {
      load: (key, rows) => objects.import(recordsOf(key, rows)),
      room: (key) => objects.object(Room, key),
      follow: (key, o) => objects.follow(Room, key, "messages", o),
    };
  },
  async Node() {
    return {
      load: (key, rows) => drumline.import(recordsOf(key, rows)),
      room: (key) => drumline.object(Room, key),
      follow: (key, o) => drumline.follow(Room, key, "messages", o),
    };
  },
  async page(t) {
    const { page } = await openPage(t);
    return {
      load: (key, rows) => drumline.import(recordsOf(`page ${key}`, rows)),
      room: (key) => drumline.object(Room, `page ${key}`),
      follow: (key, o) => page.follow(Room, `page ${key}`, "messages", o),
    };
  },
};

async function first(rows: ObjectWatch<CursorRow<string>>): Promise<CursorRow<string>> {
  for await (const row of rows) return row;
  return assert.fail("the loop has ended");
}

async function cursors({ room, follow }: Client): Promise<void> {
  await room("a").say("one", "two");
  const row = await first(follow("a"));
  assert.deepEqual([row, JSON.stringify(row)], [{ key: 1, value: "one" }, '{"key":1,"value":"one"}']);
  for (const after of [row.cursor, row.key]) assert.equal((await first(follow("a", { after }))).value, "two");
  // The shard has returned to a backup.
  await assert.rejects(first(follow("a", { after: `${row.cursor}0` })), /ends at row 2, before 10/);
  await room("a").close();
  assert.deepEqual(await all(follow("a", { after: row.cursor, untilRemoved: true })), []);
  await room("a").say("new 1", "new 2");
  await assert.rejects(first(follow("a", { after: row.cursor })), { code: "DL_ERR_OBJECT_REPLACED" });
  assert.deepEqual(await all(follow("a", { after: row.cursor, untilRemoved: true })), []);
}

async function lastRows({ room, follow, load }: Client): Promise<void> {
  // Only an import, or a definition without `follow`, can store rows under such keys.
  const rows = [-1, 1, 2, 3, 5, 5.5, "text"].map((key) => ({ key, value: "row" }));
  await load("b", { messages: { last: 5, rows } });
  const keys = [1, 2, 4, 5, 10_000].map(async (last) => (await first(follow("b", { last }))).key);
  assert.deepEqual(await Promise.all(keys), [5, 3, 1, 1, 1]);
  let row: CursorRow | undefined;
  void first(follow("b", { last: 0 })).then((found) => (row = found));
  // Only a row tells that the reader has begun.
  const { key } = await eventually("a new row comes", () =>
    room("b")
      .say("new")
      .then(() => row),
  );
  assert.ok(key > 5);
}

async function ends({ room, follow }: Client): Promise<void> {
  await room("c").say("one", "two");
  const stop = new AbortController();
  const [early, waiting] = [follow("c", { signal: stop.signal }), follow("c", { after: 1, signal: stop.signal })];
  const untilRemoved = follow("c", { last: 1, untilRemoved: true });
  await Promise.all([early.next(), waiting.next(), untilRemoved.next()]);
  const rests = [all(waiting), all(untilRemoved)];
  stop.abort();
  assert.deepEqual([await rests[0], await all(early), await all(follow("c", { signal: stop.signal }))], [[], [], []]);
  await room("c").close();
  assert.deepEqual(await rests[1], []);
  const before = first(follow("c", { untilRemoved: true }));
  await room("c").say("again");
  assert.equal((await before).value, "again");
}

for (const [name, clientOf] of Object.entries(CLIENTS)) {
  test(`follow in ${name}`, async (t) => {
    const client = await clientOf(t);
    await t.test("a cursor continues after its row, and only in the same incarnation", () => cursors(client));
    await t.test("last counts the rows that are delivered", () => lastRows(client));
    await t.test("a signal ends the loop, and with untilRemoved a removal does", () => ends(client));
    const afters = ["5", "", "1-", "1-2-3", "1-9007199254740992", null, 1.5].map((value) => ({ after: value }));
    const lasts = [-1, 10_001, "5", null].map((last) => ({ last }));
    for (const options of [...afters, ...lasts, { after: 0, last: 1 }, { untilRemoved: 1 }, { signal: {} }]) {
      assert.throws(() => client.follow("a", options as never), { code: "DL_ERR_INVALID_ARGUMENT" });
    }
  });
}

test("browser clients learn of the removal of an object that never had a row", async (t) => {
  const { page, stats } = await openPage(t);
  await drumline.object(Room, "empty").open();
  const rows = all(page.follow(Room, "empty", "messages", { untilRemoved: true }));
  await eventually("the page has joined the feed", () => stats().upstreams === 1);
  await drumline.object(Room, "empty").close();
  assert.deepEqual(await rows, []);
  await eventually("the server has let go", () => stats().watches + stats().upstreams === 0);
});
