/** Tests what the hosts do with calls in the name of a page: with each role, in version 0.2, and short of memory. */
import assert from "node:assert/strict";
import { copyFileSync, writeFileSync } from "node:fs";
import { type TestContext, test } from "node:test";
import { open } from "../../../deploy/server/index.js";
import * as today from "../../../nodehost/objects.js";
import { oldBuild } from "../../../test/compat/old-build.js";
import { TestCa } from "../../../test/kit/certificates.js";
import { pageOf, RawPage, userOf, webServer } from "../../../test/kit/pages.js";
import { tempDir } from "../../../test/kit/temp.js";
import { eventually, HANG_MS } from "../../../test/kit/wait.js";
import { LIMITS } from "../../limits.js";
import { BROWSER_MARK } from "../../objects/port.js";
import { decodeValue, encodeValue } from "../../objects/value.js";
import { ShardClient } from "../index.js";
import { routeAs } from "./route.js";

const NO_ARGUMENTS = encodeValue([], "arguments");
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
  }
  for (const role of ["data", "operate"]) {
    const { url, log } = await attached(t, await connectWith(withToken(role)));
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
  const patient = { timeoutMs: HANG_MS };
  await assert.rejects(
    shards.callObject({ ...operation, type: BROWSER_MARK }, patient),
    /needs a caller, and an object/,
  );
  await assert.rejects(
    shards.callObject({ ...operation, type: "" }, patient),
    /needs role operate; server has role web/,
  );
  assert.equal(await own.object(Room, "a").count(), 0);
});

test("a host of version 0.2 runs no call of a page", async (t) => {
  const old = await oldBuild("d0943532");
  const [{ NodeHost }, objects] = [await old.library(), await old.objects()];
  const app = objects.objectApp("rooms", [defineRoom(objects)]);
  const host = await NodeHost.open({
    raftAddress: "127.0.0.1:0",
    apiAddress: "127.0.0.1:0",
    dataDir: await tempDir(),
    rttMs: 10,
  });
  t.after(() => host.close());
  objects.objectCalls(host, { commandLimitMs: 0 });
  await host.startApp(new Map([[1, host.raftAddress]]), false, app, { shardId: 1, replicaId: 1 });
  const shards = new ShardClient(async () => [host.apiAddress]);
  t.after(() => shards.close());
  const limit = { timeoutMs: HANG_MS, signal: new AbortController().signal };
  const call = { shardId: 1, type: "room", key: "a", name: "add", args: NO_ARGUMENTS };
  const idOf = (number: number) => ({ client: "c", number, latestMs: Date.now() + 280_000, confirmed: 0 });
  const add = async (number: number) =>
    decodeValue((await shards.callObject({ ...call, id: idOf(number) }, limit)).value);
  assert.equal(await add(1), 1);

  const route = routeAs("ann", { shards, timeoutMs: HANG_MS, shardOf: async () => 1 });
  const refused = { code: "DL_ERR_VERSION", outcome: "rejected" };
  await assert.rejects(route.call(call, idOf(2), limit), refused);
  await assert.rejects(
    route
      .watch({ ...call, name: "me" }, limit.signal)
      [Symbol.asyncIterator]()
      .next(),
    refused,
  );
  await assert.rejects(route.page({ type: "room", key: "a", collection: "rows", after: 0 }, limit.signal), refused);
  assert.equal(await add(3), 2);
});

test("a page that never confirms its answers is refused, and other users are not", async (t) => {
  const before = LIMITS.objectAnswersBytesMax;
  Object.assign(LIMITS, { objectAnswersBytesMax: 8 * 1024 * 1024 });
  t.after(() => Object.assign(LIMITS, { objectAnswersBytesMax: before }));
  const drumline = await open({ objects: [Room], data: await tempDir(), shards: 1, timeoutMs: HANG_MS });
  const { url } = await attached(t, drumline, { heartbeatMs: HANG_MS, limits: { messagesPerSecond: 10_000 } });
  const eve = await RawPage.open(t, url, "eve");
  // Each call has another page id, so only the user's name ties them together.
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
