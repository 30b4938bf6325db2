/** What `initial` or `migrate` makes up is stored before a command, a query, `find` or the feed shows it. */

import assert from "node:assert/strict";
import { randomInt, randomUUID } from "node:crypto";
import { test } from "node:test";
import { OpError } from "../../../shared/errors.js";
import { encodeValue } from "../../../shared/objects/value.js";
import { encodeWatchQuery } from "../../../shared/objects/watch-codec.js";
import { all } from "../../../test/kit/data-model.js";
import { Mirror } from "../../../test/kit/mirror.js";
import { ObjectShards } from "../../../test/kit/object-shards.js";
import { collection, defineObject, type ObjectDefinition, Refusal } from "../../objects.js";
import { TestObjects } from "../../testkit/test-objects.js";
import { encodeVersionAnnouncementEntry } from "../state/formats/entry.js";
import { MigrationObserver, SourceObserver } from "./made-up.js";

test("an assignment creates the object, even if it assigns the initial value", async () => {
  const Profile = defineObject("profile", {
    initial: () => ({ isPublic: false, mail: { news: false }, lists: new Set(["all"]) }),
    indexes: { byPublic: ({ isPublic }) => Number(isPublic) },
    commands: {
      hide: ({ state }) => void Object.assign(state, { isPublic: false }),
      mute: ({ state }) => void Object.assign(state.mail, { news: false }),
      subscribe: ({ state }) => void state.lists.add("all"),
      read: ({ state }) => [state.mail, state.lists.has("all")],
      clear: ({ remove }) => remove(),
    },
  });
  const objects = new TestObjects([Profile]);
  for (const name of ["hide", "mute", "subscribe", "read"] as const) await objects.object(Profile, name)[name]();
  assert.deepEqual(objects.keys(Profile), ["hide", "mute", "subscribe"]);
  assert.equal((await all(objects.find(Profile, "byPublic"))).length, 3);
  const [hidden, muted] = [objects.object(Profile, "hide"), objects.object(Profile, "mute")];
  await Promise.all([hidden.clear(), hidden.hide(), muted.clear(), muted.read()]);
  assert.deepEqual(objects.keys(Profile), ["hide", "subscribe"]);
});

const keptNow = Date.now;
const MAKERS: Record<string, () => unknown> = {
  "an id": () => randomUUID(),
  "a coin toss": () => randomInt(2),
  "a rare choice": () => Math.random() < 1e-9,
  milliseconds: () => Date.now(),
  "milliseconds from a kept Date.now": () => keptNow(),
  "a Date in a Map": () => new Map([["at", new Date()]]),
  "a day": () => new Date().toISOString().slice(0, 10),
  "a day from Intl": () => new Intl.DateTimeFormat("sv").format(),
  "a year from Temporal": () => Reflect.get(globalThis, "Temporal").Now.plainDateISO().year,
};

function teamOf(make: () => unknown) {
  return defineObject("team", {
    version: 2,
    initial: () => ({ code: make() }),
    migrate: { 2: (old) => ({ ...old, code: make() }) },
    collections: { seats: collection({ follow: true, migrate: { 2: (old) => ({ ...old, code: make() }) } }) },
    commands: {
      code: ({ state }) => state.code,
      seat: ({ collections }) => collections.seats.get(1),
      nothing() {},
      refuse({ state }) {
        throw new Refusal("taken", { code: state.code });
      },
      refuseSeat({ collections }) {
        throw new Refusal("taken", { seat: collections.seats.get(1) });
      },
    },
    queries: { get: ({ state }) => state, list: ({ collections }) => collections.seats.list({ limit: 1_000 }) },
  });
}

const OLD_STATE = { createdAt: new Date() };
const OLD = { type: "team", key: "old", version: 1, state: OLD_STATE };
const OLD_WITH_ROW = { ...OLD, key: "rows", collections: { seats: { last: 1, rows: [{ key: 1, value: OLD_STATE }] } } };

/** The version, the state and the first row of each object, by its key. */
async function storedIn(objects: TestObjects) {
  const entries = (await all(objects.export())).map(({ key, version, state, collections }) => {
    return [key, { version, state, row: collections?.["seats"]?.rows?.[0]?.value }] as const;
  });
  return Object.fromEntries(entries);
}

for (const [name, make] of Object.entries(MAKERS)) {
  test(`a query stores the state or row for which migrate makes ${name}, and creates no object`, async () => {
    const Team = teamOf(make);
    const objects = new TestObjects([Team]);
    await objects.import([OLD, OLD_WITH_ROW]);
    const [state, [seat]] = [await objects.object(Team, "old").get(), await objects.object(Team, "rows").list()];
    await objects.object(Team, "new").get();
    const { old, rows, ...others } = await storedIn(objects);
    assert.deepEqual([old?.state, rows?.row, others], [state, seat?.value, {}]);
  });

  test(`a query stores a field for which initial makes ${name}, and gets the constants beside it`, async () => {
    const shards = await released(() => ({ name: "", more: { quota: 2 * 1024 ** 3, code: make() } }));
    assert.deepEqual(await shards.call("a", "get"), shards.machine().find("user", "a")?.state);
  });

  test(`the answer of a command stays true if initial or migrate makes ${name}`, async () => {
    const Team = teamOf(make);
    const objects = new TestObjects([Team]);
    await objects.import([OLD, OLD_WITH_ROW]);
    const team = (key: string) => objects.object(Team, key);
    const answers = async () => [await team("new").code(), await team("old").code(), await team("rows").seat()];
    const first = await answers();
    const stored = Object(await storedIn(objects));
    assert.deepEqual([stored.new.state.code, stored.old.state.code, stored.rows.row], first);
    await team("silent").nothing();
    assert.deepEqual(objects.keys(Team), ["new", "old", "rows"]);
  });
}

test("a refusal stores a migrated state with an id, but never creates an object", async () => {
  const Team = teamOf(randomUUID);
  const objects = new TestObjects([Team]);
  await objects.import([OLD]);
  const refusal: Refusal = await objects
    .object(Team, "old")
    .refuse()
    .catch((error) => error);
  assert.equal(await objects.object(Team, "old").code(), refusal.data["code"]);
  await assert.rejects(objects.object(Team, "new").refuse(), Refusal);
  assert.deepEqual(objects.keys(Team), ["old"]);
  await objects.import([OLD_WITH_ROW]);
  const { data } = await objects
    .object(Team, "rows")
    .refuseSeat()
    .catch((error) => error);
  assert.deepEqual(await objects.object(Team, "rows").seat(), data.seat);
});

test("a call that only reads a repeatable state stores nothing, so a rollback stays possible", async () => {
  const Team = teamOf(() => [2 * 1024 ** 3, "2030-01-01", new Date("2030-01-01")]);
  const objects = new TestObjects([Team]);
  await objects.import([OLD, OLD_WITH_ROW]);
  const before = await all(objects.export());
  for (const key of ["new", "old"]) await objects.object(Team, key).code();
  await objects.object(Team, "rows").seat();
  await Promise.all([objects.object(Team, "old").get(), objects.object(Team, "rows").list()]);
  assert.deepEqual(await all(objects.export()), before);
});

test("follow, the feed and a query store more rows than one outcome holds, and all get the same ids", async () => {
  const Team = teamOf(randomUUID);
  const rows = Array.from({ length: 40 }, (_, at) => ({ key: at + 1, value: { text: "x".repeat(90_000) } }));
  const objects = new TestObjects([Team]);
  await objects.import(
    ["followed", "mirrored"].map((key) => ({ ...OLD, key, collections: { seats: { last: 40, rows } } })),
  );
  const followed: unknown[] = [];
  for await (const { value } of objects.follow(Team, "followed", "seats", { after: 0 }))
    if (followed.push(value) === 40) break;
  const mirror = new Mirror();
  await mirror.catchUp(objects.changes());
  const mirrored = rows.map(({ key }) => mirror.objects.get("team mirrored")?.rows.get(`seats ${key}`)?.value);
  const seatsOf = async (key: string) => (await objects.object(Team, key).list()).map(({ value }) => value);
  assert.deepEqual([await seatsOf("followed"), await seatsOf("mirrored")], [followed, mirrored]);
});

test("find gives the id that a query gives, also for an object that an import has brought in an older version", async () => {
  const { name, ...parts } = teamOf(randomUUID);
  const indexes = { code: (state: { code: string }) => state.code };
  const Team: ObjectDefinition = Reflect.apply(defineObject, undefined, [name, { ...parts, indexes }]);
  const objects = new TestObjects([Team]);
  await objects.import([OLD]);
  await objects.advance(0);
  const [hit] = await all(objects.find(name, "code"));
  assert.equal(hit?.value, (await Object(objects.object(name, "old")).get()).code);
});

function userOf(initial: () => object, parts: object = {}): ObjectDefinition {
  return defineObject("user", {
    initial,
    commands: {
      create({ state, expireAt, now }) {
        Object.assign(state, { name: "Ann" });
        expireAt(now + 60_000);
      },
    },
    queries: { get: ({ state }) => state },
    ...parts,
  });
}

const withId = () => ({ name: "", id: randomUUID() });

/** The user "a" was written before the release, and expires after a minute. */
async function released(initial: () => object, parts: object = {}, level?: number): Promise<ObjectShards> {
  const shards = new ObjectShards([userOf(() => ({ name: "" }))]);
  shards.level = level ?? shards.level;
  await shards.call("a", "create");
  shards.definitions = [userOf(initial, parts)];
  await shards.restart();
  return shards;
}

test("concurrent queries and a watch all get one id, and the expiry stays where it was", async () => {
  const shards = await released(withId);
  await shards.world.run(30_000);
  const query = encodeWatchQuery({ type: "user", key: "a", name: "get", args: encodeValue([], "arguments") });
  const watch = shards.replica().reads.watch(query, {})[Symbol.asyncIterator]();
  const [watched, ...answers] = await shards.world.until(
    Promise.all([watch.next(), shards.send("a", "get"), shards.send("a", "get")]),
  );
  const { state } = shards.machine().find("user", "a") ?? assert.fail();
  assert.deepEqual(answers, [state, state]);
  assert.ok(Buffer.from(watched.value.value).includes(Object(state).id));
  await shards.world.run(31_000);
  assert.equal(shards.machine().find("user", "a"), undefined);
});

test("authorize decides on the id that gets stored", async () => {
  const seen: unknown[] = [];
  const authorize = (_caller: unknown, _key: unknown, _name: unknown, { state }: { state: { id: string } }) =>
    seen.push(state.id) > 0;
  const shards = await released(withId, { authorize });
  assert.equal(await shards.operate(1, "exists", { type: "user", key: "a" }), true);
  assert.equal(seen.at(-1), Object(shards.machine().find("user", "a")?.state).id);
});

test("an index stores an object before it indexes a made-up value", async () => {
  const shards = await released(withId, { indexes: { id: (state: { id: string }) => state.id } });
  await shards.world.run(100);
  const { indexes } = await shards.operate(1, "inspect", { type: "user", key: "a" });
  assert.deepEqual(indexes, { id: Object(shards.machine().find("user", "a")?.state).id });
});

test("an object that would grow too large fails its reads, and the index names it instead of waiting for it", async () => {
  const shards = await released(() => ({ name: "", id: randomUUID().repeat(30_000) }), { indexes: { all: () => 1 } });
  await assert.rejects(shards.call("a", "get"), /makes up a value of user "a".*the state would have/);
  await shards.world.run(100);
  assert.match(
    shards.machine().data.indexSets.firstBlocker(shards.machine().data.indexesOf("user")[0] ?? assert.fail()),
    /^"a": /,
  );
});

test("a read that cannot store fails with the reason and works afterwards, and an export never fails", async () => {
  const older = encodeVersionAnnouncementEntry(2, new Map([["user", 1]]));
  const obstacles: [string, number, (shards: ObjectShards) => unknown][] = [
    ["DL_ERR_SHARD_NOT_READY", 11, () => {}],
    ["DL_ERR_DISK_FULL", 12, (shards) => Object.assign(shards, { isDiskFull: true })],
    [
      "DL_ERR_ACCESS_LIMIT",
      12,
      (shards) => Object.assign(shards, { writeRefusal: new OpError("DL_ERR_ACCESS_LIMIT") }),
    ],
    [
      "DL_ERR_SHARD_NOT_READY",
      12,
      (shards) => shards.machine().update([{ index: shards.machine().index + 1, cmd: older }]),
    ],
  ];
  for (const [code, level, block] of obstacles) {
    const shards = await released(withId, { version: 2 }, level);
    block(shards);
    await assert.rejects(shards.call("a", "get"), {
      code,
      outcome: "rejected",
      message: /makes up a value of user "a"/,
    });
    assert.deepEqual((await shards.operate(1, "export", { type: "user", after: undefined }))[0]?.version, 1);
    Object.assign(shards, { level: 12, isDiskFull: false, writeRefusal: undefined });
    await shards.world.run(10_000);
    assert.deepEqual(await shards.call("a", "get"), shards.machine().find("user", "a")?.state);
  }
});

test("observing leaves the built-in objects as they were, and ends a wait for the shifted clock", () => {
  const builtIns = () => [
    Date,
    Date.now,
    Date.prototype.constructor,
    Math.random,
    Object.getOwnPropertyDescriptor(Intl.DateTimeFormat.prototype, "format")?.get,
  ];
  const [before, startMs, sources] = [builtIns(), Date.now(), new SourceObserver()];
  assert.throws(() => sources.runWithIntl(() => assert.fail("a bug")), /a bug/);
  const wait = (): boolean => {
    while (Date.now() < startMs);
    return new Date(0) instanceof Date && new Date(0).constructor === Date;
  };
  assert.deepEqual(sources.runWithIntl(wait, 86_400_000), { value: true, hasRead: true });
  assert.deepEqual(builtIns(), before);
});

test("a rare result of getRandomValues counts as made up, although two runs agree", () => {
  const isRare = (): boolean => crypto.getRandomValues(new Uint32Array(1))[0] === 0;
  assert.deepEqual(new SourceObserver().run(isRare).hasRead, true);
});

test("an unobserved source that rarely changes the result makes all results count as made up", (t) => {
  t.mock.method(performance, "now", () => 0);
  let runs = 0;
  const observer = new MigrationObserver();
  const judge = () => observer.run(1, () => ++runs % 50 === 0).isMadeUp;
  assert.deepEqual(Array.from({ length: 20 }, judge), Array(20).fill(true));
});
