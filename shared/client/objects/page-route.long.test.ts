/** Tests what the hosts do with calls for a browser client: with each role, and short of memory. */
import assert from "node:assert/strict";
import { copyFileSync, writeFileSync } from "node:fs";
import { type TestContext, test } from "node:test";
import { open } from "../../../deploy/server/index.js";
import * as today from "../../../nodehost/objects.js";
import { TestCa } from "../../../test/kit/certificates.js";
import { pageOf, RawPage, userOf, webServer } from "../../../test/kit/pages.js";
import { tempDir } from "../../../test/kit/temp.js";
import { eventually, HANG_MS } from "../../../test/kit/wait.js";
import { LIMITS } from "../../limits.js";
import { ON_BEHALF_TYPE_PREFIX } from "../../objects/port.js";
import { encodeValue } from "../../objects/value.js";
import { ShardClient } from "../index.js";

const ANSWER_BYTES = 60_000;

function defineRoom({ defineObject }: typeof today) {
  return defineObject("room", {
    initial: () => ({ count: 0 }),
    args: { add: [], large: [] },
    authorize: () => true,
    commands: { add: ({ state }) => ++state.count, large: () => new Uint8Array(ANSWER_BYTES) },
    queries: { me: ({ caller }) => caller, count: ({ state }) => state.count },
  });
}
const Room = defineRoom(today);

async function attached(t: TestContext, drumline: today.ObjectClient, more: Partial<today.AttachOptions> = {}) {
  const { server, url } = await webServer(t);
  const log: string[] = [];
  const logger = { warn: (fields: object) => void log.push(JSON.stringify(fields)) };
  drumline.attach(server, { path: "/objects", types: [Room], authenticate: userOf, logger, ...more });
  t.after(() => drumline.close());
  return { url, log };
}

test("only the roles web and admin may name callers, and that opens no operation on a shard", async (t) => {
  const ca = new TestCa();
  t.after(() => ca.remove());
  const { caFile, certFile, keyFile } = ca.issue("host");
  copyFileSync(certFile, ca.path("tls.crt"));
  copyFileSync(keyFile, ca.path("tls.key"));
  const tokenOf = (role: string): string => role.padEnd(32, "-");
  const lines = ["data", "operate", "admin", "web"].map((role) => `${role} server ${tokenOf(role)}`);
  writeFileSync(ca.path("tokens"), lines.join("\n"), { mode: 0o600 });
  const secure = { ports: 0, tlsDir: ca.dir, tokenFile: ca.path("tokens") };
  const own = await open({ objects: [Room], data: await tempDir(), shards: 1, timeoutMs: HANG_MS, ...secure });
  const connectWith = (access: object) => today.connect(own.addresses.api, { ...access, timeoutMs: HANG_MS });
  const withToken = (role: string) => ({ tls: { caFile }, token: tokenOf(role) });
  const certificate = { tls: ca.issue("server", { usage: "clientAuth", subject: "/OU=drumline-web/CN=server" }) };

  for (const drumline of [
    own,
    ...(await Promise.all([withToken("web"), withToken("admin"), certificate].map(connectWith))),
  ]) {
    const room = pageOf(t, (await attached(t, drumline)).url, "ann").object<typeof Room>("room", "a");
    assert.deepEqual([await room.me(), (await room.watch("me").next()).value], ["ann", "ann"]);
    assert.equal(await drumline.object(Room, "a").me(), drumline === own ? undefined : "server");
    const asBob = drumline.object(Room, "a", { caller: "bob" });
    assert.deepEqual([await asBob.me(), (await asBob.watch("me").next()).value], ["bob", "bob"]);
  }
  for (const role of ["data", "operate"]) {
    const client = await connectWith(withToken(role));
    const { url, log } = await attached(t, client);
    const asAnn = client.object(Room, "a", { caller: "ann" });
    const follow = () => client.follow("room", "a", "rows", { caller: "ann" }).next();
    for (const call of [() => asAnn.add(), () => asAnn.me(), () => asAnn.watch("me").next(), follow]) {
      await assert.rejects(call, { code: "DL_ERR_PERMISSION_DENIED", message: /needs role web/ });
    }
    const room = pageOf(t, url, "ann").object<typeof Room>("room", "a");
    const denied = { code: "DL_ERR_PERMISSION_DENIED", message: "the caller does not have the required role" };
    await assert.rejects(room.add(), denied);
    await assert.rejects(room.watch("me").next(), denied);
    assert.match(log.join(), new RegExp(`needs role web; server has role ${role}`));
  }
  const shards = new ShardClient(async () => [own.addresses.api], withToken("web"));
  t.after(() => shards.close());
  const { shardId = 0 } = (await own.status())[0] ?? {};
  const operation = { shardId, key: "", name: "status", args: encodeValue(undefined, ""), caller: "ann" };
  const longTimeout = { timeoutMs: HANG_MS };
  await assert.rejects(
    shards.callObject({ ...operation, type: ON_BEHALF_TYPE_PREFIX }, longTimeout),
    /needs a caller, and an object/,
  );
  await assert.rejects(
    shards.callObject({ ...operation, type: "" }, longTimeout),
    /needs role operate; server has role web/,
  );
  assert.equal(await own.object(Room, "a").count(), 0);
});

function defineCart({ defineObject, collection }: typeof today) {
  return defineObject("cart", {
    initial: () => ({}),
    collections: { items: collection<string>({ follow: true }) },
    args: { add: [String] },
    authorize: (caller, key, name) => (name === "keys" ? caller === undefined : caller === key),
    commands: {
      add: ({ collections, caller }, item) => collections.items.append(`${item} of ${caller}`),
      empty: ({ remove }) => remove(),
      expire: ({ expireAt, now }) => expireAt(now),
    },
    queries: { size: ({ collections }) => collections.items.size },
  });
}
const Cart = defineCart(today);

test("a server calls, watches and follows in the name of its user, and needs no schemas for that", async (t) => {
  const Plain = today.defineObject("plain", {
    initial: () => ({ count: 0 }),
    internal: ["reset"],
    commands: { add: ({ state, caller }, _note: string) => `${caller} ${++state.count}`, reset() {} },
    queries: { times: ({ state, caller }, factor: number) => `${caller} ${state.count * factor}` },
  });
  const drumline = await open({ objects: [Cart, Plain, Room], data: await tempDir(), shards: 2, timeoutMs: HANG_MS });
  t.after(() => drumline.close());
  const refused = { code: "DL_ERR_NOT_AUTHORIZED" };
  await drumline.object(Cart, "ann", { caller: "ann" }).add("tea");
  const rowFor = (caller: string) => drumline.follow(Cart, "ann", "items", { caller }).next();
  assert.equal((await rowFor("ann")).value.value, "tea of ann");
  await assert.rejects(rowFor("eve"), refused);
  await assert.rejects(drumline.object(Cart, "ann", { caller: "eve" }).watch("size").next(), refused);
  await assert.rejects(drumline.object(Cart, "ann").size(), refused);

  const add = (caller: string) => drumline.object(Plain, "a", { caller, idempotencyKey: "1" }).add("");
  assert.deepEqual([await add("ann"), await add("bob"), await add("ann")], ["ann 1", "bob 2", "ann 1"]);
  const plain = drumline.object(Plain, "a", { caller: "ann" });
  assert.equal((await plain.watch("times", 5).next()).value, "ann 10");
  await assert.rejects(Reflect.get(plain, "reset")(), refused);
  for (const caller of [undefined, null, "", 7, "x".repeat(257), "\ud800"] as string[]) {
    const wrong = { code: "DL_ERR_INVALID_ARGUMENT", message: /caller is .*expected a user's name/ };
    assert.throws(() => drumline.object(Plain, "a", { caller }), wrong);
    assert.throws(() => drumline.follow(Cart, "ann", "items", { caller }), wrong);
  }
});

test("exists knows of stored objects only, and is authorized like keys", async (t) => {
  const Closed = today.defineObject("closed", { initial: () => ({}), commands: {}, authorize: (_, key) => key !== "" });
  const drumline = await open({ objects: [Cart, Closed], data: await tempDir(), shards: 2, timeoutMs: HANG_MS });
  t.after(() => drumline.close());
  const cart = drumline.object(Cart, "ann", { caller: "ann" });
  for (const end of [cart.empty, cart.expire]) {
    await cart.size();
    assert.equal(await drumline.exists(Cart, "ann"), false);
    await cart.add("tea");
    const found = await Promise.all(["ann", "an", "anna", ""].map((key) => drumline.exists("cart", key)));
    assert.deepEqual(found, [true, false, false, false]);
    assert.equal(await drumline.exists(Cart, "ann", { caller: "ann" }), true);
    await end();
    assert.equal(await drumline.exists(Cart, "ann", { caller: "ann" }), false);
    assert.equal(await drumline.exists(Cart, "ann"), false);
  }
  await assert.rejects(drumline.exists(Closed, "a"), { code: "DL_ERR_NOT_AUTHORIZED", message: /refuses keys of ""/ });
  await assert.rejects(drumline.exists("kart", "a"), /there is no object "kart"/);
});

test("a browser client that never confirms its answers is rejected, and other users are not", async (t) => {
  const before = LIMITS.objectAnswersBytesMax;
  Object.assign(LIMITS, { objectAnswersBytesMax: 8 * 1024 * 1024 });
  t.after(() => Object.assign(LIMITS, { objectAnswersBytesMax: before }));
  const drumline = await open({ objects: [Room], data: await tempDir(), shards: 1, timeoutMs: HANG_MS });
  const { url } = await attached(t, drumline, { heartbeatMs: HANG_MS, limits: { messagesPerSecond: 10_000 } });
  const eve = await RawPage.open(t, url, "eve");
  // Each call has another client id, so only the user's name ties them together.
  let id = 0;
  await eventually(
    "eve is refused",
    async () => {
      const calls = Array.from({ length: 20 }, () =>
        eve.call(++id, "large", [], { page: `${id}`, key: `${id}`, timeoutMs: 2_000 }),
      );
      return (await Promise.all(calls)).includes("DL_ERR_SYSTEM_BUSY");
    },
    HANG_MS / 4,
  );
  const room = pageOf(t, url, "ann").object<typeof Room>("room", "a");
  assert.deepEqual([(await room.large()).length, await room.add()], [ANSWER_BYTES, 1]);
});
