import assert from "node:assert/strict";
import { test } from "node:test";
import { TestObjects } from "drumline/objects/testing";
import { Room, Session, User } from "./objects.js";

test("a user is present until the page has been silent for 70 seconds", async () => {
  const objects = new TestObjects([Room]);
  const [ann, bob] = [
    objects.object(Room, "lobby", { caller: "ann" }),
    objects.object(Room, "lobby", { caller: "bob" }),
  ];
  await ann.here();
  await bob.here();
  await objects.advance(60_000);
  await ann.here();
  assert.deepEqual(await ann.present(), ["ann", "bob"]);
  await objects.advance(10_000);
  assert.deepEqual(await ann.present(), ["ann"]);
});

test("a name keeps its first password, and a session ends after a day", async () => {
  const objects = new TestObjects([User, Session]);
  const [ann, session] = [objects.object(User, "ann"), objects.object(Session, "id")];
  assert.deepEqual([await ann.logIn("one"), await ann.logIn("two"), await ann.logIn("one")], [true, false, true]);
  await session.begin("ann");
  assert.equal(await session.user(), "ann");
  await objects.advance(86_400_000);
  assert.equal(await session.user(), "");
});
