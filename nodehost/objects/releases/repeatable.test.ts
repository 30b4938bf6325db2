/** A command that changes nothing still stores what `initial` or `migrate` has made, if it relies on those values. */
import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { test } from "node:test";
import { all } from "../../../test/kit/data-model.js";
import { collection, defineObject, Refusal } from "../../objects.js";
import { TestObjects } from "../../testkit/test-objects.js";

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

let clockMs = Date.UTC(2027, 0);
/** The clock moves only between commands, so two runs in one command agree about the time. */
const MAKERS: Record<string, () => unknown> = {
  "an id": () => randomUUID(),
  "a random number": () => Math.random(),
  milliseconds: () => clockMs,
  nanoseconds: () => BigInt(clockMs) * 1_000_000n,
  seconds: () => Math.floor(clockMs / 1_000),
  "a Date in a Map": () => new Map([["at", new Date(clockMs)]]),
  "a day": () => new Date(clockMs).toISOString().slice(0, 10),
};

function teamOf(make: () => unknown) {
  return defineObject("team", {
    version: 2,
    initial: () => ({ code: make() }),
    migrate: { 2: (old) => ({ ...old, code: make() }) },
    collections: { seats: collection({ migrate: { 2: (old) => ({ ...old, code: make() }) } }) },
    commands: {
      code: ({ state }) => state.code,
      seat: ({ collections }) => collections.seats.get(1),
      nothing() {},
      refuse({ state }) {
        throw new Refusal("taken", { code: state.code });
      },
    },
  });
}

const OLD_STATE = { createdAt: new Date(clockMs) };
const OLD = { type: "team", key: "old", version: 1, state: OLD_STATE };
const OLD_WITH_ROW = { ...OLD, key: "rows", collections: { seats: { last: 1, rows: [{ key: 1, value: OLD_STATE }] } } };

for (const [name, make] of Object.entries(MAKERS)) {
  test(`the answer of a command stays true if initial or migrate makes ${name}`, async () => {
    const Team = teamOf(make);
    const objects = new TestObjects([Team]);
    await objects.import([OLD, OLD_WITH_ROW]);
    const team = (key: string) => objects.object(Team, key);
    const answers = async () => [await team("new").code(), await team("old").code(), await team("rows").seat()];
    const first = await answers();
    clockMs += 86_400_000;
    assert.deepEqual(await answers(), first);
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
});

test("a command that only reads a repeatable state stores nothing, so a rollback stays possible", async () => {
  const Team = teamOf(() => "constant");
  const objects = new TestObjects([Team]);
  await objects.import([OLD, OLD_WITH_ROW]);
  const before = await all(objects.export());
  for (const key of ["new", "old"]) await objects.object(Team, key).code();
  await objects.object(Team, "rows").seat();
  assert.deepEqual(await all(objects.export()), before);
});
