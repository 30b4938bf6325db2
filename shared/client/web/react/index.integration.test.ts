/** Tests the types of the hooks, rendering on a server, and the stores on a real server. See also model.integration.test.ts. */
import assert from "node:assert/strict";
import { after, type TestContext, test } from "node:test";
import { createElement } from "react";
import { renderToString } from "react-dom/server";
import { open } from "../../../../deploy/server/index.js";
import { collection, defineObject } from "../../../../nodehost/objects.js";
import { TestObjects } from "../../../../nodehost/testkit/test-objects.js";
import { pageOf, socketsOf, userOf, webServer } from "../../../../test/kit/pages.js";
import { tempDir } from "../../../../test/kit/temp.js";
import { eventually, HANG_MS } from "../../../../test/kit/wait.js";
import type { CursorRow } from "../../../objects/follow.js";
import { connect } from "../browser/index.js";
import { type FollowResult, useConnection, useFollow, useWatch } from "./index.js";
import { createFollowSource } from "./sources.js";
import { getHookStoreSnapshot, subscribeToHookStore } from "./stores.js";

const banned = new Set(["eve"]);
const Room = defineObject("room", {
  initial: () => ({ count: 0 }),
  collections: { messages: collection<string, number>({ follow: true }) },
  authorize: (caller) => caller === undefined || !banned.has(caller),
  commands: {
    say: ({ collections }, text: string) => collections.messages.append(text),
    clear: ({ remove }) => remove(),
  },
  queries: { times: ({ state }, factor: number) => state.count * factor },
});
type Room = typeof Room;

const drumline = await open({ objects: [Room], data: await tempDir(), shards: 1, timeoutMs: HANG_MS });
after(() => drumline.close());

const render = (component: () => unknown): string => renderToString(createElement(() => String(component())));

test("a server renders the hooks empty, and their types come from the handle", () => {
  const client = connect("/objects");
  const room = client.object<Room>("room", "a");
  const html = render(() => {
    const value: number | undefined = useWatch(room, "times", 2).value;
    const texts: string[] = useFollow(room, "messages", { last: 5 }).rows.map((row) => row.value);
    // @ts-expect-error: the argument is a number
    useWatch(room, "times", "2");
    // @ts-expect-error: a command cannot be watched
    useWatch(room, "clear");
    // @ts-expect-error: there is no such collection
    useFollow(room, "massages");
    // @ts-expect-error: the answer is a number
    useWatch(room, "times", 2).value satisfies string | undefined;
    const { state, reason, caller } = useConnection(client);
    const skipped = useWatch(caller === undefined ? undefined : room, "times", 2);
    skipped.value satisfies number | undefined;
    // @ts-expect-error: a handle that may be undefined keeps its types
    useFollow(caller === undefined ? undefined : room, "massages");
    const code: string | undefined = skipped.error?.code;
    void ({ rows: [], error: new Error("a result that a test has made") } satisfies FollowResult<never>);
    return [value, texts.length, state, reason, caller, code];
  });
  assert.equal(html, ",0,connecting,,,");
});

test("a hook says what is wrong with its arguments", () => {
  const room = connect("/objects").object<Room>("room", "a");
  assert.throws(() => render(() => useWatch(drumline.object(Room, "a"), "times", 1)), /handle .* drumline\/browser/);
  assert.throws(() => render(() => useWatch(room, "times", NaN)), /arguments of room.times\[0\] is NaN/);
  assert.throws(() => render(() => useFollow(room, "messages", { first: 1 } as never)), /"first" is not an option/);
  assert.throws(() => render(() => useFollow(room, "messages", 50 as never)), /the options are 50/);
  assert.throws(() => render(() => useConnection(undefined as never)), /needs the client/);
});

async function follow(t: TestContext, key: string, start: { after?: number; last?: number }) {
  const { server, url } = await webServer(t);
  const attachment = drumline.attach(server, { path: "/objects", types: [Room], authenticate: userOf });
  t.after(() => attachment.close());
  let user = "ann";
  const page = pageOf(t, url, "", { WebSocket: socketsOf(() => user) });
  const sourceOf = () => createFollowSource((from) => page.follow("room", key, "messages", from), start);
  t.after(subscribeToHookStore(page, "id", sourceOf, () => {}));
  const shown = (): string => {
    const { rows = [], error } = (getHookStoreSnapshot(page, "id") ?? {}) as Partial<FollowResult<CursorRow>>;
    return [...rows.map(({ value }) => value), ...(error === undefined ? [] : [error.code])].join();
  };
  return {
    attachment,
    snapshot: () => getHookStoreSnapshot(page, "id"),
    room: drumline.object(Room, key),
    shows: (expected: string) => eventually(`it shows "${expected}"`, () => shown() === expected),
    logIn(name: string): void {
      user = name;
      page.reconnect();
    },
  };
}

test("a store hides its rows after a logout, resumes after them for the same user, and forgets them for another", async (t) => {
  await drumline.object(Room, "users").say("a");
  const { room, shows, logIn } = await follow(t, "users", { last: 1 });
  await shows("a");
  logIn("");
  await shows("DL_ERR_NOT_LOGGED_IN");
  for (const text of ["b", "c"]) await room.say(text);
  logIn("ann");
  await shows("a,b,c");
  logIn("eve");
  await shows("DL_ERR_NOT_AUTHORIZED");
  logIn("bob");
  await shows("c");
});

test("a refused store keeps its result while it tries again, and drops the error even if no row comes", async (t) => {
  const { attachment, snapshot, shows, logIn } = await follow(t, "empty", {});
  banned.add("joe");
  logIn("joe");
  await shows("DL_ERR_NOT_AUTHORIZED");
  const [first, failures] = [snapshot(), () => attachment.stats().failures["DL_ERR_NOT_AUTHORIZED"] ?? 0];
  await eventually("two retries", () => failures() >= 3);
  assert.equal(snapshot(), first);
  banned.delete("joe");
  await shows("");
});

test("a store starts over when its object is replaced, unless the application has earlier rows", async (t) => {
  for (const text of ["a", "b"]) await drumline.object(Room, "replaced").say(text);
  const [all, rest] = [await follow(t, "replaced", {}), await follow(t, "replaced", { after: 1 })];
  await Promise.all([all.shows("a,b"), rest.shows("b")]);
  await all.room.clear();
  await all.room.say("new");
  await Promise.all([all.shows("new"), rest.shows("DL_ERR_OBJECT_REPLACED")]);
});

test("a store drops the rows of a removed object, and shows those of its successor", async (t) => {
  for (const text of ["a", "b"]) await drumline.object(Room, "removed").say(text);
  const [all, rest] = [await follow(t, "removed", { last: 5 }), await follow(t, "removed", { after: 1 })];
  await Promise.all([all.shows("a,b"), rest.shows("b")]);
  await all.room.clear();
  await Promise.all([all.shows(""), rest.shows("DL_ERR_OBJECT_REPLACED")]);
  await all.room.say("new");
  await all.shows("new");
});

test("a client that resumes after a key detects that the object was recreated", async (t) => {
  const { server, url } = await webServer(t);
  const attachment = drumline.attach(server, { path: "/objects", types: [Room], authenticate: userOf });
  t.after(() => attachment.close());
  const objects = new TestObjects([Room]);
  const clients = [
    [drumline, drumline],
    [pageOf(t, url, "ann"), drumline],
    [objects, objects],
  ] as const;
  for (const [at, [reader, writer]] of clients.entries()) {
    const room = writer.object(Room, `resumed ${at}`);
    const firstAfter = async (after: number): Promise<unknown> => {
      for await (const { value } of reader.follow(Room, `resumed ${at}`, "messages", { after })) return value;
      return undefined;
    };
    for (const text of ["a", "b", "c"]) await room.say(text);
    assert.deepEqual([await firstAfter(0), await firstAfter(1)], ["a", "b"]);
    await room.clear();
    for (const text of ["x", "y", "z"]) await room.say(text);
    await assert.rejects(firstAfter(2), { code: "DL_ERR_OBJECT_REPLACED" });
    assert.equal(await firstAfter(2), "z", "the key may also come from the new object");
  }
});
