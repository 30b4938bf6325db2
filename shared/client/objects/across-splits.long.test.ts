/** Each test begins some work of a client, lets real masters split the shard under it, and then ends the work. */
import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { collection, defineObject, type ObjectRecord, objectApp, serveObjects } from "../../../nodehost/objects.js";
import { BackedUp } from "../../../test/kit/backups.js";
import { all } from "../../../test/kit/data-model.js";
import { collect, pageOf, userOf, webServer } from "../../../test/kit/pages.js";
import { growTo } from "../../../test/kit/splits.js";
import { eventually, HANG_MS } from "../../../test/kit/wait.js";

const Box = defineObject("box", {
  initial: () => ({ size: 0 }),
  collections: { notes: collection<string>({ follow: true }) },
  indexes: { bySize: (state) => state.size },
  args: { note: [String] },
  authorize: () => true,
  commands: {
    note({ state, collections }, text: string) {
      state.size += 1;
      return collections.notes.append(text);
    },
  },
  queries: { size: ({ state }) => state.size },
});
const Tag = defineObject("tag", { initial: () => ({}), commands: {}, queries: {} });

/** More than a page of each listing. */
const KEYS = Array.from({ length: 1_100 }, (_, i) => `key ${i}`).sort();
const BOXES = KEYS.map((key, i) => ({ type: "box", key, state: { size: i % 7 } }));

async function opened(t: TestContext) {
  const b = await BackedUp.open(t, { shards: 1, app: objectApp("boxes", [Box, Tag]) });
  return { b, client: await b.connect() };
}

async function begun<T>(items: AsyncGenerator<T>): Promise<() => Promise<T[]>> {
  const { value } = await items.next();
  return async () => [value, ...(await all(items))];
}

/** The rows of a large collection come before their object, in several records. */
function rowRecords(key: string, from: number): ObjectRecord[] {
  const rows = Array.from({ length: 30 }, (_, i) => ({ key: from + i, value: "x".repeat(40_000) }));
  return [{ type: "box", key, collection: "notes", rows } as ObjectRecord];
}

test("listings, find, exports and imports continue across splits", async (t) => {
  const { b, client } = await opened(t);
  await client.import([...BOXES, { type: "tag", key: "last", state: {} }]);
  const [hits, records] = [await all(client.find(Box, "bySize")), await all(client.export())];
  const ends = {
    keys: await begun(client.keys(Box)),
    stored: await begun(client.storedKeys("box")),
    find: await begun(client.find(Box, "bySize")),
    reverse: await begun(client.find(Box, "bySize", { reverse: true })),
    export: await begun(client.export()),
  };
  const large = ["large 1", "large 2", "large 3", "large 4"];
  async function* imported(): AsyncGenerator<ObjectRecord> {
    for (const key of large) yield* rowRecords(key, 1);
    for (let i = 0; i < 20; i++) yield { type: "tag", key: `tag ${i}`, state: {} };
    await growTo(b, 3);
    for (const [name, end] of Object.entries(ends)) found.set(name, await end());
    for (const key of large) yield* rowRecords(key, 31);
    for (const key of large)
      yield { type: "box", key, state: { size: 60 }, collections: { notes: { last: 60, rows: [] } } };
  }
  const found = new Map<string, unknown[]>();
  assert.deepEqual(await client.import(imported(), { replace: true }), { imported: 24, skipped: 0 });

  assert.deepEqual([found.get("keys")?.sort(), found.get("stored")?.sort()], [KEYS, KEYS]);
  assert.deepEqual([found.get("find"), found.get("reverse")], [hits, hits.toReversed()]);
  const texts = (list: readonly unknown[] = []) => list.map((record) => JSON.stringify(record)).sort();
  assert.deepEqual(texts(found.get("export")), texts(records));
  assert.deepEqual(await all(client.find(Box, "bySize", { after: hits[499], to: 6 })), hits.slice(500));
  for (const key of large) assert.equal((await client.inspect("box", key)).collections?.["notes"]?.size, 60);
  for (let i = 0; i < 20; i++) assert.equal(await client.exists(Tag, `tag ${i}`), true);
  assert.equal((await client.status()).length, 3);
  assert.deepEqual(await client.remove({ type: "tag", all: true }), { tasks: 0, objects: 21 });
});

test("browser clients and HTTP clients call, watch, follow and find across splits", async (t) => {
  const { b, client } = await opened(t);
  const web = await webServer(t);
  client.attach(web.server, { path: "/objects", types: [Box], authenticate: userOf, heartbeatMs: HANG_MS });
  const page = pageOf(t, web.url, "ann");
  const http = await serveObjects(b.hosts[0] ?? assert.fail(), { address: "127.0.0.1:0", timeoutMs: HANG_MS });
  t.after(() => http.close());
  const url = (path: string): string => `http://${http.address}/main/box/${path}`;
  const streamOf = async (path: string): Promise<() => unknown[]> => {
    const left = new AbortController();
    t.after(() => left.abort());
    const { body } = await fetch(url(path), { headers: { accept: "text/event-stream" }, signal: left.signal });
    const chunks = collect(body ?? assert.fail());
    return () =>
      [
        ...Buffer.concat(chunks.all)
          .toString()
          .matchAll(/^data: (.*)\n/gm),
      ].map(([, json]) => JSON.parse(json ?? ""));
  };
  const box = page.object<typeof Box>("box", "a");
  await box.note("0");
  const [rows, sizes] = [collect(page.follow<typeof Box, "notes">("box", "a", "notes")), collect(box.watch("size"))];
  const [streamedRows, streamedSizes] = [await streamOf("a/notes/follow"), await streamOf("a/size")];

  let [count, isGrown] = [1, false];
  const growing = growTo(b, 4).finally(() => {
    isGrown = true;
  });
  for (let more = 2; more > 0; more -= Number(isGrown)) {
    assert.equal(await box.note(String(count)), ++count);
    const posted = await fetch(url("a/note"), {
      method: "POST",
      headers: { "content-type": "application/json" },
      body: `["${count}"]`,
    });
    assert.equal(await posted.json(), ++count);
    const hits = await fetch(url(`indexes/bySize/find?args=${encodeURIComponent('[{"limit":9}]')}`));
    assert.deepEqual(await hits.json(), [{ key: "a", value: count }]);
    assert.equal(await client.exists(Box, "a"), true);
  }
  await growing;
  const expected = Array.from({ length: count }, (_, i) => ({ key: i + 1, value: String(i) }));
  await eventually("all readers have the last change", () => {
    assert.deepEqual([rows.all, streamedRows()], [expected, expected]);
    return sizes.all.at(-1) === count && streamedSizes().at(-1) === count;
  });
  for (const seen of [sizes.all, streamedSizes().map(Number)])
    assert.deepEqual(
      seen,
      seen.toSorted((x, y) => x - y),
    );
});
