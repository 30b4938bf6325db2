/** Rows and states that an older version wrote meet new code: in commands, `follow`, exports, imports and backups. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { exportShards } from "../../../shared/client/objects/transfer.js";
import type { CallShardOperation } from "../../../shared/objects/operations.js";
import { all } from "../../../test/kit/data-model.js";
import { ObjectShards } from "../../../test/kit/object-shards.js";
import { collection, decodeValue, defineObject, type ObjectRecord } from "../../objects.js";
import { TestObjects } from "../../testkit/test-objects.js";
import { readSnapshotInventory, readSnapshotObjects } from "../transfers/backup.js";

type Migrate = (value: unknown, from: number, key: string | number) => unknown;
const noted: Migrate = (value, from, key) => `${value} from ${from} at ${key}`;

function userOf(version: number, migrate: Migrate = noted) {
  return defineObject("user", {
    version,
    initial: () => ({ note: "" }),
    ...(version > 1 && {
      migrate: (_: unknown, from: number, { key }: { key: string }) => ({ note: `${key} ${from}` }),
    }),
    collections: { tickets: collection({ follow: true, ...(version > 1 && { migrate }) }) },
    commands: {
      buy({ collections: { tickets } }, value: string, times = 1) {
        for (let i = 0; i < times; i++) tickets.append(value);
        return tickets.get(tickets.size);
      },
      touch: ({ state }) => (state.note += "!"),
      leave: ({ remove }) => remove(),
    },
    queries: {
      first: ({ collections }) => collections.tickets.get(1),
      all: ({ collections }) => collections.tickets.list({ limit: 10_000 }).map(({ value }) => value),
    },
  });
}

async function release(shards: ObjectShards, version: number, migrate?: Migrate): Promise<void> {
  shards.definitions = [userOf(version, migrate)];
  await shards.restart();
}

async function followed(shards: ObjectShards): Promise<unknown[]> {
  const { rows } = await shards.operate(1, "follow", { type: "user", key: "ann", collection: "tickets", after: 0 });
  return rows.map(([, value]) => decodeValue(value));
}

function operateOf(shards: ObjectShards): CallShardOperation {
  return (shardId, name, argument) => shards.operate(shardId, name, argument);
}

/** Rows of the versions 2 to 4. The first is from before the upgrade, when its object had version 2. */
async function grown(times = 1): Promise<ObjectShards> {
  const shards = new ObjectShards([userOf(2)]);
  await shards.replay(`tickets ${times}, level 3`);
  for (const version of [3, 4]) {
    await release(shards, version);
    assert.equal(await shards.call("ann", "buy", [`v${version}`]), `v${version}`, "a command's own row is new");
  }
  return shards;
}

test("get, list and follow convert each row from the version that wrote it", async () => {
  const shards = await grown();
  const expected = ["a from 2 at 1", "v3 from 3 at 2", "v4"];
  assert.deepEqual([await shards.call("ann", "all"), await followed(shards)], [expected, expected]);
  assert.equal(await shards.call("ann", "first"), expected[0]);
  await release(shards, 5);
  assert.equal(await shards.call("ann", "touch"), "ann 4!");
  assert.deepEqual(await followed(shards), [...expected.slice(0, 2), "v4 from 4 at 3"]);
  await Promise.all([shards.send("ann", "leave"), shards.call("ann", "buy", ["again"])]);
  assert.deepEqual(await shards.call("ann", "all"), ["again"]);
});

test("a migrate that fails is named, and older code does not follow newer rows", async () => {
  const shards = await grown();
  for (const [migrate, message] of [
    [() => assert.fail("no price"), /no price/],
    [() => undefined, /migrate returned undefined for row 1 of user.tickets/],
    [() => Promise.resolve(1), /migrate returned a promise for row 1/],
    [() => new URL("file:///"), /the migrated row 1 of user.tickets/],
  ] as const) {
    await release(shards, 4, (row, from) => (from < 4 ? migrate() : row));
    await assert.rejects(shards.call("ann", "all"), { code: "DL_ERR_COMMAND_FAILED", message });
    await assert.rejects(followed(shards), { code: "DL_ERR_COMMAND_FAILED", message });
  }
  await release(shards, 3);
  await assert.rejects(followed(shards), { code: "DL_ERR_VERSION", message: /version 4 wrote user "ann"/ });
});

for (const times of [1, 4_000]) {
  test(`exports and backups keep the versions of ${times + 2} rows`, async () => {
    const shards = await grown(times);
    const chunks = await shards.snapshot();
    async function* payload(): AsyncIterable<Uint8Array> {
      yield* chunks;
    }
    const stored = (await all(readSnapshotObjects(payload, await readSnapshotInventory(payload())))).flat();
    for (const records of [await all(exportShards(operateOf(shards), [1], undefined)), stored]) {
      assert.equal(records.length > 1, times > 1, "a large collection has records of its own");
      const copy = new TestObjects([userOf(4)]);
      await copy.import(records);
      assert.deepEqual(await copy.object(userOf(4), "ann").all(), await shards.call("ann", "all"));
    }
  });
}

test("an import checks the versions of rows", async () => {
  const recordWith = (version: unknown) =>
    ({
      type: "user",
      key: "ann",
      state: {},
      collections: { tickets: { rows: [{ key: 1, value: 1, version }] } },
    }) as ObjectRecord;
  const objects = new TestObjects([userOf(2)]);
  await assert.rejects(objects.import([recordWith(3)]), /a row of tickets has version 3, expected 1 to 2/);
  await assert.rejects(objects.import([recordWith("1")]), /the version of row 1 of tickets of user "ann" is a string/);
  await objects.import([recordWith(null)]);
  assert.equal(await objects.object(userOf(2), "ann").first(), 1);
});

test("a page of follow ends when migrate has used its time, and the next page continues there", async (t) => {
  const shards = new ObjectShards([userOf(1)]);
  await shards.call("ann", "buy", ["seat", 5]);
  let spentMs = 0;
  t.mock.method(shards.env, "now", () => shards.world.nowMs + spentMs);
  await release(shards, 2, (value) => {
    spentMs += 5;
    return value;
  });
  // The first row runs migrate many times, and each further one twice.
  await shards.operate(1, "follow", { type: "user", key: "ann", collection: "tickets", after: 4 });
  const page = (after: number) =>
    shards.operate(1, "follow", { type: "user", key: "ann", collection: "tickets", after });
  const first = await page(0);
  const keys = [first, await page(first.upTo)].map(({ rows }) => rows.map(([key]) => key).join());
  assert.deepEqual(keys, ["1,2,3", "4,5"]);
});
