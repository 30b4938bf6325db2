/**
 * A private chat room, on real WebSockets: what browser clients get when its state grants and revokes their
 * permissions.
 */

import assert from "node:assert/strict";
import { after, type TestContext, test } from "node:test";
import { open } from "../../../../deploy/server/index.js";
import * as today from "../../../../nodehost/objects.js";
import { collect, pageOf, userOf, webServer } from "../../../../test/kit/pages.js";
import { tempDir } from "../../../../test/kit/temp.js";
import { eventually, HANG_MS } from "../../../../test/kit/wait.js";
import { FOLLOW_USERS_PER_REQUEST_MAX } from "../../../objects/follow.js";
import { encodeShardOperationCall } from "../../../objects/operations.js";
import { RegistryTable } from "../../../registry/index.js";
import { ShardClient } from "../../index.js";
import { ObjectShardClient } from "../../objects/object-shard-client.js";
import { createBrowserUserRoute, createServerRouteForUser } from "../../objects/route.js";
import { SlotMap } from "../../shards/slot-map.js";

const REFUSED = "DL_ERR_NOT_AUTHORIZED";
/** The number of calls of `authorize` for the collection, by key. */
const asked = new Map<string, number>();

const Room = today.defineObject("room", {
  initial: () => ({ members: new Set(["owner"]), topic: "" }),
  collections: { messages: today.collection<string>({ follow: true }) },
  args: { say: [String] },
  authorize(caller = "", key, name, { state }) {
    if (name === "messages") asked.set(key, (asked.get(key) ?? 0) + 1);
    return state.members.has(caller);
  },
  commands: {
    invite({ state }, names: string[]) {
      for (const name of names) state.members.add(name);
    },
    kick({ state, collections }, names: string[], text?: string) {
      for (const name of names) state.members.delete(name);
      if (text === undefined) return;
      state.topic = text;
      collections.messages.append(text);
    },
    say: ({ collections }, text) => collections.messages.append(text),
    announce({ state, collections }, text: string) {
      state.topic = text;
      collections.messages.append(text);
    },
  },
  queries: { topic: ({ state }) => state.topic },
});
type Room = typeof Room;

async function deployment(storage: today.ObjectStorage) {
  const opened = await open({ objects: [Room], data: await tempDir(), shards: 1, storage, timeoutMs: HANG_MS });
  after(() => opened.close());
  return opened;
}
const deployments = { memory: await deployment("memory"), disk: await deployment("disk") };
const drumline = deployments.memory;

interface Clients {
  readonly client?: today.ObjectClient;
  /** The object client that serves the browser clients. */
  readonly server?: today.ObjectClient;
}

async function roomOf(
  t: TestContext,
  key: string,
  members: string[],
  { client = drumline, server = client }: Clients = {},
) {
  const web = await webServer(t);
  const log: string[] = [];
  const logger = { warn: (fields: object) => void log.push(JSON.stringify(fields)) };
  const limits = { watches: 2 * FOLLOW_USERS_PER_REQUEST_MAX, messagesPerSecond: 10 * FOLLOW_USERS_PER_REQUEST_MAX };
  const options = { path: "/objects", types: [Room], authenticate: userOf, logger, limits };
  const attachment = server.attach(web.server, { ...options, heartbeatMs: HANG_MS, recheckMs: 10 * HANG_MS });
  t.after(() => attachment.close());
  const owner = client.object(Room, key, { caller: "owner" });
  await owner.invite(members);
  await owner.say("welcome");
  const page = (user: string) => pageOf(t, web.url, user);
  const follow = (user: string, on = page(user)) => collect(on.follow<Room, "messages">("room", key, "messages"));
  return { owner, page, follow, log, stats: attachment.stats };
}

type Followed = { readonly all: { readonly value: string }[]; readonly error?: unknown };
const textsOf = ({ all }: Followed): string[] => all.map(({ value }) => value);
const reach = (text: string, readers: readonly Followed[]) =>
  eventually(`the row "${text}"`, () => readers.every((reader) => textsOf(reader).at(-1) === text));
const endOf = async (reader: { readonly error?: unknown }): Promise<unknown> =>
  Object(await eventually("the loop fails", () => reader.error)).code;

for (const [storage, client] of Object.entries(deployments)) {
  // The stream is opened in the name of its first reader.
  for (const removed of ["ann", "cat"]) {
    test(`${removed} gets nothing from after her removal, and the others keep sharing one stream (${storage})`, async (t) => {
      const users = ["ann", "bob", "cat"];
      const { owner, page, follow, stats, log } = await roomOf(t, removed, users, { client });
      const readers = new Map<string, Followed>();
      for (const user of users) {
        readers.set(user, follow(user));
        await reach("welcome", [...readers.values()]);
      }
      const watch = collect(page(removed).object<Room>("room", removed).watch("topic"));
      await owner.announce("before");
      await reach("before", [...readers.values()]);
      await eventually("the topic", () => watch.all.at(-1) === "before");

      await owner.kick([removed], "with the removal");
      await owner.announce("after");
      const gone = readers.get(removed) ?? assert.fail();
      readers.delete(removed);
      await reach("after", [...readers.values()]);
      assert.deepEqual([await endOf(gone), await endOf(watch)], [REFUSED, REFUSED]);
      assert.deepEqual([textsOf(gone), watch.all.at(-1)], [["welcome", "before"], "before"]);
      await assert.rejects(page(removed).object<Room>("room", removed).say("x"), { code: REFUSED });
      assert.equal(await endOf(follow(removed)), REFUSED);

      await eventually("one stream", () => stats().upstreams === 1 && stats().watches === 2);
      await owner.say("settled");
      await reach("settled", [...readers.values()]);
      const before = asked.get(removed);
      for (const text of ["1", "2"]) {
        await owner.say(text);
        await reach(text, [...readers.values()]);
      }
      assert.equal(asked.get(removed), before, "rows that leave the state alone ask nobody");
      const all = ["welcome", "before", "with the removal", "after", "settled", "1", "2"];
      for (const reader of readers.values()) assert.deepEqual(textsOf(reader), all);
      assert.deepEqual([stats().failures, log], [{ [REFUSED]: 4 }, []], "the others were not interrupted");
    });
  }
}

test("a removal without a row ends the follow loop, even for the last reader", async (t) => {
  const { owner, follow, stats } = await roomOf(t, "quiet", ["ann", "bob"]);
  const ann = follow("ann");
  await reach("welcome", [ann]);
  const bob = follow("bob");
  await reach("welcome", [bob]);
  await owner.kick(["bob"]);
  assert.equal(await endOf(bob), REFUSED);
  await owner.kick(["ann"]);
  assert.equal(await endOf(ann), REFUSED);
  await eventually("no stream is left", () => stats().upstreams === 0);
});

test("while members come and go and every row changes the state, each gets exactly the rows up to its removal", async (t) => {
  const users = Array.from({ length: 12 }, (_, at) => `user ${at}`);
  const { owner, follow } = await roomOf(t, "busy", ["stays", ...users]);
  const stays = follow("stays");
  const readers: Followed[] = [];
  for (const [at, user] of users.entries()) {
    readers.push(follow(user));
    await Promise.all([1, 2, 3].map((row) => owner.announce(`${at}.${row}`)));
    if (at >= 4) await owner.kick([users[at - 4] ?? ""], `without ${at - 4}`);
  }
  await owner.say("end");
  await reach("end", [stays, ...readers.slice(-4)]);
  const all = textsOf(stays);
  assert.equal(all.length, 2 + 3 * 12 + 8);
  for (const reader of readers.slice(-4)) assert.deepEqual(textsOf(reader), all);
  for (const [at, reader] of readers.slice(0, -4).entries()) {
    assert.equal(await endOf(reader), REFUSED);
    assert.deepEqual(textsOf(reader), all.slice(0, Math.min(reader.all.length, all.indexOf(`without ${at}`))));
  }
});

test("a stream with more readers than one request may name authorizes them all", async (t) => {
  const { owner, page, follow, stats } = await roomOf(t, "large", ["ann", "bob"]);
  const ofAnn = page("ann");
  const many = Array.from({ length: FOLLOW_USERS_PER_REQUEST_MAX }, () => follow("ann", ofAnn));
  await reach("welcome", many);
  const [bob, last] = [follow("bob"), follow("owner")];
  await reach("welcome", [bob, last]);
  await owner.kick(["bob"], "secret");
  await reach("secret", [...many, last]);
  assert.deepEqual([await endOf(bob), textsOf(bob), stats().upstreams], [REFUSED, ["welcome"], 1]);
});

test("refused commands add nothing to the log", async () => {
  const owner = drumline.object(Room, "log", { caller: "owner" });
  const revision = async () => {
    await owner.say("x");
    return (await drumline.inspect("room", "log")).revision ?? 0;
  };
  const before = await revision();
  for (let at = 0; at < 40; at++) {
    // With a name the call travels alone, and without one in a block.
    const stranger = drumline.object(Room, at % 4 < 2 ? "log" : `new ${at}`, at % 2 === 0 ? { caller: "eve" } : {});
    await assert.rejects(stranger.say("x"), { code: REFUSED, outcome: "rejected" });
  }
  // A shard writes a few entries by itself, such as its time.
  assert.ok((await revision()) - before < 10);
});

test("only reads for browser clients may ask who is authorized, and for a bounded number of names", async (t) => {
  const client = new ShardClient(async () => [drumline.addresses.api]);
  t.after(() => client.close());
  const shards = new ObjectShardClient(client, new SlotMap(new RegistryTable(), undefined));
  const { shardId = 0 } = (await drumline.status())[0] ?? {};
  const { signal } = new AbortController();
  const request = (readers: unknown) =>
    ({ type: "room", key: "asked", collection: "messages", after: 0, readers }) as never;
  const { page } = createBrowserUserRoute("owner", { shards, timeoutMs: HANG_MS, shardOf: async () => shardId });
  const both = new Map([["", ["owner", "eve"]]]);
  assert.deepEqual((await page(request(both), signal)).refused, ["eve"]);
  await assert.rejects(page(request(new Map([["", ["eve"]]])), signal), { code: REFUSED });
  await assert.rejects(page(request(new Map()), signal), { code: REFUSED });
  for (const wrong of [
    ["owner"],
    new Map([["", "owner"]]),
    new Map([["", [1]]]),
    new Map([["", Array(FOLLOW_USERS_PER_REQUEST_MAX + 1).fill("owner")]]),
  ]) {
    await assert.rejects(page(request(wrong), signal), /readers of follow must be/);
  }
  const call = encodeShardOperationCall(shardId, "follow", request(both));
  await assert.rejects(shards.callObject(call, { timeoutMs: HANG_MS }), /only a web server/);
  await assert.rejects(createServerRouteForUser("owner", shards, HANG_MS).call(call), /only a web server/);
});
