/** `authorize` with the state: which state it gets, how often it is asked, and what a refusal leaves behind. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { collection } from "../../../shared/objects/collection.js";
import { defineObject, type ObjectDefinition } from "../../../shared/objects/define.js";
import type { AuthorizeContext } from "../../../shared/objects/definition.js";
import { TestObjects } from "../../testkit/test-objects.js";

const REFUSED = { code: "DL_ERR_NOT_AUTHORIZED", outcome: "rejected" };

interface Members {
  members: string[];
  topic: string;
}
type Authorize = (caller: string | undefined, key: string, name: string, context: AuthorizeContext<Members>) => boolean;

const isMember: Authorize = (caller = "", _key, _name, { state }) => state.members.includes(caller);

function roomWith(authorize: Authorize) {
  const Room = defineObject("room", {
    initial: (): Members => ({ members: ["ann"], topic: "" }),
    collections: { messages: collection<string>({ follow: true }) },
    indexes: { byTopic: (state) => state.topic },
    authorize,
    commands: {
      invite: ({ state }, name: string) => state.members.push(name),
      kick({ state }, name: string) {
        state.members = state.members.filter((member) => member !== name);
        return `${name} has left`;
      },
      name: ({ state }, topic: string) => (state.topic = topic),
      say: ({ collections }, text: string) => collections.messages.append(text),
    },
    queries: { topic: ({ state }) => state.topic },
  });
  const objects = new TestObjects([Room]);
  return { Room, objects, as: (caller: string, key = "a") => objects.object(Room, key, { caller }) };
}

const STYLES: Readonly<Record<string, Authorize>> = {
  "a fourth parameter": isMember,
  "a wrapper": (...args) => isMember(...args),
  "a wrapper that allows whatever throws": (...args) => {
    try {
      return isMember(...args);
    } catch {
      return true;
    }
  },
};

for (const [style, authorize] of Object.entries(STYLES)) {
  test(`the state decides on commands, queries, watches and rows, with ${style}`, async () => {
    // Each comes first once, because the first call is the one that shows that the state is used.
    for (let first = 0; first < 4; first++) {
      const { Room, objects, as } = roomWith(authorize);
      const follow = () => objects.follow(Room, "a", "messages", { caller: "eve" }).next();
      const calls = [() => as("eve").say("x"), () => as("eve").topic(), () => as("eve").watch("topic").next(), follow];
      for (const call of [...calls.slice(first), ...calls]) await assert.rejects(call, REFUSED);
      await as("ann").invite("eve");
      for (const call of calls) await call();
    }
  });
}

test("each command of a batch is judged on the state that the one before it left", async () => {
  const { Room, objects, as } = roomWith(isMember);
  const [ann, bob] = [as("ann"), as("bob")];
  const calls = [ann.invite("bob"), bob.say("in"), ann.kick("bob"), bob.say("out"), ann.say("end")];
  const ends = await Promise.allSettled(calls);
  assert.deepEqual(
    ends.map((end) => (end.status === "rejected" ? end.reason.code : "ok")),
    ["ok", "ok", "ok", REFUSED.code, "ok"],
  );
  const rows = objects.follow(Room, "a", "messages", { caller: "ann" });
  assert.deepEqual([(await rows.next()).value.value, (await rows.next()).value.value], ["in", "end"]);
});

test("a refusal that the committed state does not confirm is not told", async () => {
  const { as } = roomWith(isMember);
  const [early] = await Promise.all([as("bob").say("early"), as("ann").invite("bob")]);
  assert.equal(early, 1);
});

test("an authorize that never gives the same verdict twice does not keep a command running", async () => {
  let asked = 0;
  const { as } = roomWith((_caller, _key, _name, _context) => ++asked % 2 === 0);
  await assert.rejects(as("ann").say("x"), { code: "DL_ERR_DROPPED", outcome: "rejected" });
});

test("a repeated command gets its stored answer after its caller has lost the right, and nobody else does", async () => {
  const banned = new Set<string | undefined>();
  for (const authorize of [isMember, (caller: string | undefined) => !banned.has(caller)]) {
    const { Room, objects } = roomWith(authorize);
    const leave = (caller: string, idempotencyKey: string) =>
      objects.object(Room, "a", { caller, idempotencyKey }).kick("ann");
    assert.equal(await leave("ann", "1"), "ann has left");
    banned.add("ann").add("eve");
    assert.equal(await leave("ann", "1"), "ann has left");
    await assert.rejects(leave("ann", "2"), REFUSED);
    await assert.rejects(leave("eve", "1"), REFUSED);
    banned.clear();
  }
});

test("a refused command stores no answer, so its idempotency key works after an invitation", async () => {
  const { Room, objects, as } = roomWith(isMember);
  const say = () => objects.object(Room, "a", { caller: "bob", idempotencyKey: "1" }).say("x");
  await assert.rejects(say(), REFUSED);
  assert.equal(objects.keys(Room).length, 0);
  await as("ann").invite("bob");
  assert.equal(await say(), 1);
});

test("a watch and a follow end with the change that takes the right, and nothing of it arrives", async () => {
  const { Room, objects, as } = roomWith(isMember);
  await as("ann").invite("bob");
  const [watch, rows] = [as("bob").watch("topic"), objects.follow(Room, "a", "messages", { caller: "bob" })];
  await watch.next();
  const ended = [assert.rejects(watch.next(), REFUSED), assert.rejects(rows.next(), REFUSED)];
  await Promise.all([as("ann").kick("bob"), as("ann").name("secret"), as("ann").say("secret"), ...ended]);
});

test("an authorize that does not use the state is asked once for a call, and once for a whole watch", async () => {
  const asked: string[] = [];
  const { as } = roomWith((caller, _key, name) => asked.push(`${caller} ${name}`) > 0 && caller === "ann");
  const watch = as("ann").watch("topic");
  await watch.next();
  await as("ann").name("new");
  assert.equal((await watch.next()).value, "new");
  await assert.rejects(as("eve").name("x"), REFUSED);
  assert.deepEqual(asked, ["ann topic", "ann name", "eve name"]);
});

test("listings get the initial state, and each hit of find with a query its own", async () => {
  const { Room, objects, as } = roomWith(isMember);
  await as("ann").invite("bob");
  await as("ann").kick("ann");
  assert.equal((await objects.find(Room, "byTopic", { caller: "ann" }).next()).value.key, "a");
  await assert.rejects(objects.find(Room, "byTopic", { caller: "bob" }).next(), REFUSED);
  await assert.rejects(objects.find(Room, "byTopic", { caller: "ann", query: "topic" }).next(), REFUSED);
});

test("authorize cannot change the state", async () => {
  const { as } = roomWith((caller = "", _key, _name, { state }) => state.members.push(caller) > 0);
  const failure = { code: "DL_ERR_COMMAND_FAILED", message: /room\.authorize.*authorize cannot change the state/ };
  await assert.rejects(as("eve").say("x"), failure);
  await assert.rejects(as("eve").topic(), failure);
});

test("authorize gets the migrated state that the method gets, and its type is inferred", async () => {
  let migrations = 0;
  let seen = 0;
  const Note = defineObject("note", {
    version: 2,
    authorize(caller, _key, _name, { state }) {
      seen = state.migration;
      // @ts-expect-error not a part of the state
      return state.owner === caller || state.user === "nobody";
    },
    initial: () => ({ owner: "", migration: 0 }),
    migrate: (old: { user: string }) => ({ owner: old.user, migration: ++migrations }),
    commands: { touch: ({ state }) => state.migration },
    queries: { migration: ({ state }) => state.migration },
  });
  const objects = new TestObjects([Note]);
  await objects.import([{ type: "note", key: "a", version: 1, state: { user: "ann" } }]);
  const note = objects.object(Note, "a", "ann");
  // The counter is a made-up value, so the query stores it.
  const stored = await note.migration();
  assert.ok(stored > 0 && seen === stored);
  assert.deepEqual([await note.touch(), seen], [stored, stored]);
  await assert.rejects(objects.object(Note, "a", "eve").touch(), REFUSED);
  // A test of an application may call it with three arguments, as before.
  const plain: ObjectDefinition = defineObject("plain", { initial: () => ({}), commands: {}, authorize: () => true });
  assert.equal(plain.authorize?.("ann", "a", "read"), true);
});
