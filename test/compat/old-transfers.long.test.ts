/** Exports, imports and cursors between earlier releases and the current source, in both directions. */
import assert from "node:assert/strict";
import { test } from "node:test";
import * as server from "../../deploy/server/index.js";
import * as objects from "../../nodehost/objects.js";
import { all } from "../kit/data-model.js";
import { tempDir } from "../kit/temp.js";
import { volume } from "../kit/volume.js";
import { HANG_MS } from "../kit/wait.js";
import { oldBuild, PEERS } from "./old-build.js";

const LONG_TIMEOUT = { timeoutMs: HANG_MS };
const ROWS = 4_100;

function defineRoom({ defineObject, collection }: typeof objects) {
  return defineObject("room", {
    initial: () => ({}),
    collections: { messages: collection<number>({ follow: true }) },
    commands: {
      fill({ collections }, count: number) {
        for (let i = 0; i < count; i++) collections.messages.append(i);
      },
    },
    queries: { size: ({ collections }) => collections.messages.size },
  });
}

test("clients of 0.3 and of this build read each other's exports", async (t) => {
  const old = await oldBuild("ef507d80");
  const Room = defineRoom(objects);
  const host = await server.open({ objects: [Room], data: await tempDir(), shards: 1, ...LONG_TIMEOUT });
  t.after(() => host.close());
  const then = await (await old.objects()).connect(host.addresses.api, LONG_TIMEOUT);
  const now = await objects.connect(host.addresses.api, LONG_TIMEOUT);
  t.after(() => [then, now].map((client) => client.close()));
  const room = now.object(Room, "a");
  await room.fill(ROWS);
  const warnings: string[] = [];
  const options = { replace: true, onWarning: (text: string) => void warnings.push(text) };
  await then.import(await all(now.export()), { replace: true });
  await now.import(await all(then.export()), options);
  assert.deepEqual([await room.size(), warnings], [ROWS, []]);

  const first = async (rows: objects.ObjectWatch<objects.CursorRow>): Promise<objects.CursorRow> => {
    for await (const row of rows) return row;
    return assert.fail("the loop has ended");
  };
  const { cursor } = await first(now.follow(Room, "a", "messages", { after: ROWS - 2 }));
  assert.equal((await first(now.follow(Room, "a", "messages", { after: cursor }))).key, ROWS);
  const last = await first(now.follow(Room, "a", "messages", { last: 1 }));
  assert.equal(last.key, ROWS);

  await now.import([{ type: "room", key: "a", state: {}, collections: { retired: { last: 1 } } }], options);
  assert.match(warnings.join("\n"), /^record 1: replacing room "a" deletes its 4100 rows of messages[^\n]*$/);
  assert.deepEqual(await all(now.follow(Room, "a", "messages", { after: cursor, untilRemoved: true })), []);
});

/** Enough objects for several pages in each shard, and one collection of many pages whose last row is the largest. */
function manyRecords(): objects.ObjectRecord[] {
  const rooms = Array.from({ length: 2_000 }, (_, i) => ({ type: "room", key: `${i}`, state: { i } }));
  const rows = Array.from({ length: 200 }, (_, i) => ({ key: i + 1, value: "x".repeat(i < 199 ? 40_000 : 1e6) }));
  return [...rooms, { type: "room", key: "large", state: {}, collections: { messages: { rows } } }];
}

// The gate has the two ends of the upgrade window.
const TRIED = PEERS.filter((_, at) => volume(at === 0 || at === PEERS.length - 1, true));

for (const [release, hosts] of TRIED.flatMap(({ release }) => [
  [release, release],
  [release, "today"],
])) {
  test(`on hosts of ${hosts}, clients of ${release} and this build read the same records, keys and rows in the same order`, async (t) => {
    const old = await oldBuild(release);
    const [{ open }, library] = hosts === "today" ? [server, objects] : [await old.server(), await old.objects()];
    const host = await open({ objects: [defineRoom(library)], data: await tempDir(), shards: 5, ...LONG_TIMEOUT });
    t.after(() => host.close());
    const then = await (await old.objects()).connect(host.addresses.api, LONG_TIMEOUT);
    const now = await objects.connect(host.addresses.api, LONG_TIMEOUT);
    t.after(() => [then, now].map((client) => client.close()));
    const readAll = async (client: objects.ObjectClient) => {
      const rows: unknown[] = [];
      for await (const row of client.follow("room", "large", "messages")) if (rows.push({ ...row }) === 200) break;
      return { rows, keys: await all(client.keys("room")), records: await all(client.export()) };
    };
    assert.deepEqual(await now.import(manyRecords()), { imported: 2_001, skipped: 0 });
    const read = await readAll(then);
    assert.equal(read.keys.length, 2_001);
    assert.deepEqual(await readAll(now), read);
    assert.deepEqual(await then.import(read.records, { replace: true }), { imported: 2_001, skipped: 0 });
    assert.deepEqual(await readAll(now), read);
  });
}
