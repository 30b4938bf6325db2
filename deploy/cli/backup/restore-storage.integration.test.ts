/** Collections and indexes in backups: `object export --from`, and `restore --as` from memory to disk and back. */
import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { test } from "node:test";
import { collection, defineObject, type ObjectClient, objectApp } from "../../../nodehost/objects.js";
import { BackedUp, runCaptured } from "../../../test/kit/backups.js";
import { all } from "../../../test/kit/data-model.js";
import { eventually } from "../../../test/kit/wait.js";

const Room = defineObject("room", {
  initial: () => ({ said: 0 }),
  collections: { lines: collection<string>() },
  indexes: { said: (state) => state.said },
  commands: {
    say({ state, collections, wakeAt }, count: number) {
      for (let i = 0; i < count; i++) collections.lines.append(`line ${++state.said}`.padEnd(200));
      collections.lines.delete(state.said);
      wakeAt(4e12);
    },
  },
  alarm() {},
});

async function contentOf(client: ObjectClient): Promise<unknown> {
  return [await all(client.export()), await all(client.find(Room, "said"))];
}

test("a keyspace with rows and indexes moves to disk and back through backups, and through their exports", async (t) => {
  const b = await BackedUp.open(t, { hosts: 2, shards: 2, app: objectApp("rooms", [Room]) });
  const main = await b.connect();
  for (const [key, count] of Object.entries({ a: 1, b: 5, d: 6_000, e: 3 })) {
    await eventually("the shard is at level 3", () =>
      main
        .object<typeof Room>("room", key)
        .say(count)
        .then(() => true),
    );
  }
  const content = await contentOf(main);
  const first = await b.download("first");
  await b.ok("restore", "--from", first, "--keyspace", "main", "--as", "big", "--storage", "disk");
  const big = await b.connect("big");
  assert.deepEqual(await contentOf(big), content);
  assert.match(await b.ok("keyspace", "list"), /big +rooms:disk/);
  assert.match(await b.ok("object", "status", "big"), /collections have 6005 rows\nindexes of room \(said\): ready/);
  assert.match(await b.ok("object", "get", "big", "room", "b"), /rows +lines: 4\nindex +said: 5\n/);

  await big.object<typeof Room>("room", "b").say(2);
  const changed = await contentOf(big);
  const second = await b.download("second");
  await b.ok("restore", "--from", second, "--keyspace", "big", "--as", "small", "--storage", "memory");
  assert.deepEqual(await contentOf(await b.connect("small")), changed);

  const file = b.d.pathOf("big.jsonl");
  writeFileSync(file, (await runCaptured("object", "export", "big", "--from", second)).out);
  await b.ok("keyspace", "create", "imported", "--app", "rooms", "--storage", "disk", "--shards", "2", "--voters", "1");
  const imported = await b.connect("imported");
  assert.match(await b.ok("object", "import", "imported", file), /imported 4 objects/);
  assert.deepEqual(await contentOf(imported), changed);
  const { err } = await b.run("keyspace", "create", "other", "--app", "rooms", "--storage", "tape");
  assert.match(err, /storage is "tape", expected disk or memory/);
});
