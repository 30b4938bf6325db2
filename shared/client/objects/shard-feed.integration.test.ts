/** What a reader of the change feed receives when it is several pages behind. */
import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { FEED_PAGE_LIMITS } from "../../../nodehost/objects/feed/feed-page-builder.js";
import { collection, defineObject } from "../../../nodehost/objects.js";
import { seededRandom } from "../../../nodehost/testkit/seeded-random.js";
import { TestObjects } from "../../../nodehost/testkit/test-objects.js";
import { Mirror } from "../../../test/kit/mirror.js";
import { Shelf, shelfRecord } from "../../../test/kit/shelves.js";
import { seedsOf } from "../../../test/kit/volume.js";
import { parseFeedBacklogRequestFields } from "../../objects/feed-backlog.js";
import { ShardChangeLogReader, type SizedChangesPage } from "./shard-feed.js";

const Doc = defineObject("doc", {
  initial: () => ({ text: "", views: 0 }),
  collections: { history: collection<number>() },
  commands: {
    write({ state }, chars: number) {
      state.text = "x".repeat(chars);
    },
    view: ({ state }) => ++state.views,
    append: ({ collections }) => collections.history.append(1),
    overwrite: ({ state, collections }) => void collections.history.set(state.views++ % 5, state.views),
    remind: ({ state, schedule, now }) => void schedule("reminder", now + 1e9 + state.views++, "view"),
  },
});

/** Documents, and a mirror that has caught up with them. */
async function open(count: number, chars: number) {
  const [objects, mirror] = [new TestObjects([Doc]), new Mirror(true)];
  const docs = Array.from({ length: count }, (_, n) => objects.object(Doc, `${n}`));
  await Promise.all(docs.map((doc) => doc.write(chars)));
  const after = (await mirror.catchUp(objects.recordChanges())).at(-1);
  const editAll = (command: "view" | "append" | "overwrite" | "remind") =>
    Promise.all(docs.map((doc) => doc[command]()));
  return { objects, mirror, after, editAll };
}

function restorePageLimits(t: TestContext): void {
  const limits = { ...FEED_PAGE_LIMITS };
  t.after(() => Object.assign(FEED_PAGE_LIMITS, limits));
}

for (const command of ["view", "append", "overwrite", "remind"] as const) {
  test(`catching up on many calls of ${command} delivers at most two states per object`, async () => {
    const { objects, mirror, after, editAll } = await open(30, 58_000);
    for (let round = 0; round < 12; round++) await editAll(command);
    const cursors = new Set<string>();
    let states = 0;
    for await (const { changes, cursor, mark } of objects.recordChanges({ after })) {
      mirror.apply(changes);
      states += changes.length;
      assert.ok(!cursors.has(cursor), "each batch advances the cursor");
      cursors.add(cursor);
      if (mark) break;
    }
    assert.ok(states <= 2 * 30, `${states} states`);
    await mirror.checkEquals(objects.export());
  });
}

test("a reader reaches exact marks although several pages of objects change before each batch", async () => {
  const { objects, mirror, after, editAll } = await open(40, 58_000);
  for (const options of [{ after }, {}]) {
    let [batches, marks] = [0, 0];
    for await (const { changes, mark } of objects.recordChanges(options)) {
      mirror.apply(changes);
      if (mark) await mirror.checkEquals(objects.export());
      if (mark && ++marks === 3) break;
      assert.ok(++batches < 30, `${marks} marks`);
      await editAll("append");
    }
  }
});

test("objects that change constantly are delivered to a reader that never catches up", async (t) => {
  const { objects, after, editAll } = await open(12, 1);
  restorePageLimits(t);
  Object.assign(FEED_PAGE_LIMITS, { objects: 3 });
  await editAll("view");
  const keys: string[] = [];
  for await (const { changes } of objects.changes({ after })) {
    if (keys.push(...changes.map(({ key }) => key)) >= 60) break;
    await editAll("view");
  }
  assert.equal(new Set(keys.slice(-24)).size, 12);
});

test("a reader may restart at any batch of a backlog, while the objects keep changing", async (t) => {
  restorePageLimits(t);
  for (const seed of seedsOf(8, 300)) {
    const [random, objects, mirror] = [seededRandom(seed), new TestObjects([Shelf]), new Mirror(true)];
    Object.assign(FEED_PAGE_LIMITS, { objects: 1 + random.int(4), keys: 5 + random.int(40) });
    const step = () => objects.object(Shelf, `${random.int(8)}`).step(random.int(1e6));
    let after = (await mirror.catchUp(objects.recordChanges())).at(-1);
    await objects.import([shelfRecord("0", 100)]);
    for (let steps = 0; steps < 80; steps++) await step();
    for (let isDone = false; !isDone;) {
      for await (const { changes, cursor, caughtUp } of objects.recordChanges({ after })) {
        mirror.apply(changes);
        [after, isDone] = [cursor, caughtUp];
        if (isDone || random.int(6) === 0) break;
        if (random.int(4) === 0) await step();
      }
    }
    await mirror.checkEquals(objects.export());
  }
});

const ITEM = { offset: 0, kind: 1, type: "doc", key: "a", name: "", keys: [] };

test("a backlog stops growing at its bound, and is dropped when a host answers with an ordinary page", async () => {
  const page = { changes: [], position: Uint8Array.of(1), isAtEnd: false, bytes: 1 };
  const behind = { ...page, unread: { from: 0, to: 100 } };
  const answers: SizedChangesPage[] = [
    behind,
    page,
    behind,
    { ...page, scanned: { items: [ITEM], end: 10 } },
    page,
    page,
  ];
  const requests: string[] = [];
  const feed = new ShardChangeLogReader(async ({ scanFrom, backlog }) => {
    requests.push(scanFrom !== undefined ? "scan" : backlog ? `backlog to ${backlog.end}` : "page");
    return answers.shift() ?? assert.fail("too many requests");
  });
  while (answers.length > 0) await feed.read(page.position, 1);
  assert.deepEqual(requests, ["page", "scan", "page", "scan", "backlog to 10", "page"]);
});

test("a malformed backlog is rejected", () => {
  const backlog = { items: [ITEM], restOffset: 1, end: 1 };
  assert.deepEqual(parseFeedBacklogRequestFields({ backlog, scale: 1_000 }), {
    scanFrom: undefined,
    backlog,
    scale: 6,
  });
  for (const wrong of [null, -1, 0.5, {}, [7]]) {
    const requests = [
      ...["scanFrom", "backlog", "scale"].map((name) => ({ [name]: wrong })),
      ...Object.keys(backlog).map((name) => ({ backlog: { ...backlog, [name]: wrong } })),
      ...Object.keys(ITEM).map((name) => ({ backlog: { ...backlog, items: [{ ...ITEM, [name]: wrong }] } })),
    ];
    for (const request of requests)
      assert.throws(() => parseFeedBacklogRequestFields(request), { code: "DL_ERR_INVALID_ARGUMENT" });
  }
});
