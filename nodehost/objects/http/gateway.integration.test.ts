/** Objects in a deployment with certificates and tokens: HTTP, and what `authorize` must hold over gRPC. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { readFileSync, writeFileSync } from "node:fs";
import type { IncomingMessage } from "node:http";
import { type RequestOptions, request } from "node:https";
import { createInterface } from "node:readline";
import { json } from "node:stream/consumers";
import { type TestContext, test } from "node:test";
import { connect as connectTls } from "node:tls";
import { gzipSync } from "node:zlib";
import { HostClient, MasterClient } from "../../../shared/client/index.js";
import { deriveIdempotentClientIds } from "../../../shared/client/objects/idempotency-key.js";
import { encodeWatchQuery } from "../../../shared/objects/watch-codec.js";
import { TestCa } from "../../../test/kit/certificates.js";
import { Deployment } from "../../../test/kit/deployment.js";
import { eventually, HANG_MS } from "../../../test/kit/wait.js";
import {
  collection,
  connect,
  defineObject,
  encodeValue,
  objectApp,
  objectCalls,
  Refusal,
  serveObjects,
} from "../../objects.js";

const LONG_TIMEOUT = { timeoutMs: HANG_MS };
const WATCH = { headers: { accept: "text/event-stream" } };
const LATIN_1 = { headers: { "content-type": "application/json; charset=latin1" } };
const tokenOf = (name: string): string => name.padEnd(32, "x");

const Account = defineObject("account", {
  initial: () => ({ balance: 0 }),
  args: { add: [Number], pay: [String, Number], times: [Number], fail: [] },
  commands: {
    add({ state }, amount) {
      if (state.balance + amount < 0) throw new Refusal("insufficient", { balance: state.balance });
      state.balance += amount;
      return state.balance;
    },
    pay({ send }, to, amount) {
      send(Account, to, "add", amount);
    },
    fail() {
      throw new Error("a secret");
    },
    unchecked() {},
  },
  queries: {
    balance: ({ state }) => state.balance,
    times: ({ state }, factor) => BigInt(state.balance * factor),
    who: ({ key, caller }) => [key, caller],
  },
  authorize: (caller, key) => key.startsWith(`${caller}`) || key === "shared",
});

const Room = defineObject("room", {
  initial: () => ({ said: 0 }),
  args: { say: [String], close: [] },
  collections: { lines: collection<string>({ follow: true }) },
  indexes: { said: (state) => state.said },
  commands: {
    say({ state, collections }, text) {
      state.said += 1;
      return collections.lines.append(text);
    },
    close: ({ remove }) => remove(),
  },
  queries: { who: ({ caller }) => caller },
  authorize: (caller) => caller === "alice",
});

async function open(t: TestContext) {
  const ca = new TestCa();
  const tokenFile = ca.path("tokens");
  const roles = { alice: "data", eve: "data", reader: "read" };
  writeFileSync(
    tokenFile,
    Object.entries(roles)
      .map(([name, role]) => `${role} ${name} ${tokenOf(name)}\n`)
      .join(""),
    { mode: 0o600 },
  );
  const deployment = await Deployment.open(t, 0);
  t.after(() => ca.remove());
  const options = { mutualTls: ca.issue("host"), tokenFile };
  const hosts = await Promise.all(
    [0, 1].map((i) => deployment.openHost(i, objectApp("bank", [Account, Room]), options)),
  );
  for (const host of hosts) objectCalls(host, { commandLimitMs: 0 });
  const servers = await Promise.all(
    hosts.map((host) => serveObjects(host, { address: "127.0.0.1:0", ...LONG_TIMEOUT })),
  );
  const masters = new MasterClient(deployment.members.map(({ apiAddress }) => apiAddress));
  t.after(() => Promise.all([masters, ...servers].map((one) => one.close())));
  await eventually("the keyspace is accepted", () =>
    masters.createKeyspace("main", { app: "bank", shards: 2, voters: 1, ...LONG_TIMEOUT }),
  );
  await masters.waitForKeyspace("main", LONG_TIMEOUT);
  let turn = 0;
  /** The hosts take turns, and only one of them has the object. */
  const send = async (
    path: string,
    body?: string | Buffer,
    given: RequestOptions & { as?: string } = {},
  ): Promise<IncomingMessage> => {
    const { as = "alice" } = given;
    const headers = {
      "content-type": "application/json",
      ...(as && { authorization: `Bearer ${tokenOf(as)}` }),
      ...given.headers,
    };
    const base = {
      path: path.startsWith("/") ? path : `/main/account/${path}`,
      method: body === undefined ? "GET" : "POST",
    };
    const sent = request(`https://${servers[turn++ % 2]?.address}`, {
      ...base,
      agent: false,
      ca: readFileSync(ca.caFile),
      ...given,
      headers,
    });
    return (await once(sent.end(body), "response"))[0];
  };
  const call = async (...args: Parameters<typeof send>) => {
    const response = await send(...args);
    return `${response.statusCode} ${JSON.stringify(await json(response))}`;
  };
  for (const { apiAddress } of hosts) (await connect(apiAddress, { tls: options.mutualTls, ...LONG_TIMEOUT })).close();
  return { ca, tokenFile, hosts, servers, send, call };
}

type Opened = Awaited<ReturnType<typeof open>>;

test("objects behind certificates and tokens", async (t) => {
  const opened = await open(t);
  await t.test("commands, queries and refusals as JSON, once for each Idempotency-Key", () => calls(opened));
  await t.test("an Idempotency-Key is one key in both forms, and stands for one call", () => keys(opened));
  await t.test("a command runs although its caller closes the connection after sending it", () => sendAndClose(opened));
  await t.test("a wrong request gets its status and a remedy", () => wrongRequests(opened));
  await t.test("headers say what a client can do next", () => headers(opened));
  await t.test("gRPC has no way around authorize", (inner) => overGrpc(inner, opened));
  await t.test("find and follow pass authorize, over HTTP and gRPC", (inner) => findAndFollow(inner, opened));
  await t.test("follow takes cursors, last and untilRemoved, and find warns of mistakes", () => followOptions(opened));
  await t.test("a watch is a stream of events, which ends with its token", () => events(opened));
});

async function findAndFollow(t: TestContext, { call, send, ca, hosts }: Opened): Promise<void> {
  await eventually(
    "the shards have raised their level",
    async () => (await call("/main/room/a/say", '["one"]')) === "200 1",
  );
  await eventually("both are", async () => (await call("/main/room/d/say", '["one"]')) === "200 1");
  const follow = async (headers = {}, search = "") => {
    const response = await send(`/main/room/a/lines/follow${search}`, undefined, {
      headers: { ...WATCH.headers, ...headers },
    });
    const lines = createInterface({ input: response })[Symbol.asyncIterator]();
    t.after(() => response.destroy());
    return async (): Promise<string> =>
      `${(await lines.next()).value} ${(await lines.next()).value}${(await lines.next()).value}`;
  };
  const next = await follow({}, "?args=%5B%7B%22after%22:1%7D%5D");
  await call("/main/room/a/say", '["two"]');
  const [, born] = /^id: (\d+)-2 data: \{"key":2,"value":"two"\}$/.exec(await next()) ?? assert.fail();
  assert.match(await (await follow({ "last-event-id": `${born}-1` }))(), /"two"/);
  const find = (options: object, as = "alice") =>
    call("/main/room/indexes/said/find", JSON.stringify([options]), { as });
  assert.equal(
    await find({ limit: 5, query: "who" }),
    '200 [{"key":"d","value":1,"answer":"alice"},{"key":"a","value":2,"answer":"alice"}]',
  );
  assert.equal(await find({ limit: 5, after: { key: "d", value: 1 } }), '200 [{"key":"a","value":2}]');
  assert.match(await find({}), /^400 .*limit of find is undefined/);
  assert.match(await find({ limit: 1 }, "eve"), /^403 /);
  assert.match(await call("/main/room/indexes/other/find", '[{"limit":1}]'), /^404 .*no index/);
  assert.match(await call("/main/room/a/lines/follow"), /^406 /);
  assert.match(
    await call("/main/room/a/lines/follow?after=1", undefined, WATCH),
    /^400 .*"after." of the URL is unknown/,
  );
  assert.match(await call("/main/room/a/lines/follow", undefined, { ...WATCH, as: "eve" }), /^403 /);
  assert.equal((await send("/main/room/a/lines/follow", undefined, { ...WATCH, method: "HEAD" })).statusCode, 200);
  const open = async (name: string) => {
    const client = await connect(hosts[0]?.apiAddress ?? "", {
      tls: { caFile: ca.caFile },
      token: tokenOf(name),
      ...LONG_TIMEOUT,
    });
    t.after(() => client.close());
    return client;
  };
  const [alice, eve] = [await open("alice"), await open("eve")];
  assert.deepEqual((await alice.find(Room, "said", { reverse: true }).next()).value, { key: "a", value: 2 });
  const rows = alice.follow<typeof Room>("room", "a", "lines", { after: 1 });
  assert.deepEqual((await rows.next()).value, { key: 2, value: "two" });
  await assert.rejects(eve.find(Room, "said").next(), { code: "DL_ERR_NOT_AUTHORIZED" });
  await assert.rejects(eve.follow(Room, "a", "lines").next(), { code: "DL_ERR_NOT_AUTHORIZED" });
  await call("/main/room/a/close", "[]");
  await call("/main/room/a/say", '["again"]');
  await assert.rejects(rows.next(), { code: "DL_ERR_OBJECT_REPLACED" });
  const again = { headers: { ...WATCH.headers, "last-event-id": `${born}-1` } };
  assert.match(await call("/main/room/a/lines/follow", undefined, again), /^410 /);
  const waiting = alice.follow(Room, "nobody", "lines").next();
  alice.close();
  assert.equal((await waiting).done, true);
}

async function followOptions({ call, send }: Opened): Promise<void> {
  const follow = (options: object, headers = {}) =>
    send(`/main/room/e/lines/follow?args=${encodeURIComponent(JSON.stringify([options]))}`, undefined, {
      headers: { ...WATCH.headers, ...headers },
    });
  const untilRemoved = true;
  await call("/main/room/e/say", '["one"]');
  const events = createInterface({ input: await follow({ last: 0, untilRemoved }) })[Symbol.asyncIterator]();
  const next = async (): Promise<string> => {
    const { value = "" } = await events.next();
    return value === "" ? "" : `${value};${await next()}`;
  };
  const [, born] = /^id: (\d+)-1;$/.exec(await next()) ?? assert.fail("the reader learns where it has begun");
  await call("/main/room/e/say", '["two"]');
  const second = `id: ${born}-2;data: {"key":2,"value":"two"};`;
  assert.equal(await next(), second);
  for (const again of [follow({ last: 0 }, { "last-event-id": `${born}-1` }), follow({ after: `${born}-1` })]) {
    const response = await again;
    assert.equal(String((await once(response, "data"))[0]).replace(/\n+/g, ";"), second);
    response.destroy();
  }
  await call("/main/room/e/close", "[]");
  assert.deepEqual([await next(), (await events.next()).done], ["event: removed;id: removed;data: {};", true]);
  for (const id of ["removed", `${born}-2`]) {
    assert.equal((await follow({ untilRemoved }, { "last-event-id": id })).resume().statusCode, 204);
  }
  assert.equal((await follow({ signal: {} })).resume().statusCode, 400);
  const found = (await send("/main/room/indexes/said/find", '[{"limit":1,"equals":"1"}]')).resume();
  assert.equal(found.statusCode, 400);
}

async function calls({ call, ca }: Opened): Promise<void> {
  assert.equal(await call("alice/add", "\ufeff[5]\r\n"), "200 5");
  assert.equal(await call("alice/add", "[-6]"), '409 {"refusal":"insufficient","data":{"balance":5}}');
  assert.equal(await call("alice/times?args=[2]"), '200 {"$bigint":"10"}');
  assert.equal(await call("alice/times?_=17&args=%5B2%5D", undefined, LATIN_1), '200 {"$bigint":"10"}');
  assert.equal(await call("alice%2F%C3%BC%20..%3F/who"), '200 ["alice/ü ..?","alice"]');
  const { certFile, keyFile } = ca.issue("shop", { usage: "clientAuth", subject: "/CN=shop" });
  const certificate = { as: "", cert: readFileSync(certFile), key: readFileSync(keyFile) };
  assert.equal(await call("shop/who", "", certificate), '200 ["shop","shop"]');
  const add = (as: string, key: string) => call("shared/add", "[1]", { as, headers: { "idempotency-key": key } });
  assert.deepEqual(await Promise.all([add("alice", "a"), add("alice", "a")]), ["200 1", "200 1"]);
  assert.deepEqual(
    [await add("eve", "a"), await add("alice", "b"), await add("alice", "a")],
    ["200 2", "200 3", "200 1"],
  );
}

async function sendAndClose({ call, ca, servers }: Opened): Promise<void> {
  const headers = `Host: localhost\r\nAuthorization: Bearer ${tokenOf("alice")}\r\nContent-Type: application/json`;
  const text = `POST /main/account/alice3/add HTTP/1.1\r\n${headers}\r\nContent-Length: 3\r\n\r\n[1]`;
  for (let i = 0; i < 10; i++) {
    const port = Number(new URL(`https://${servers[i % 2]?.address}`).port);
    const socket = connectTls({ host: "127.0.0.1", port, ca: readFileSync(ca.caFile) });
    await once(socket.end(text).resume(), "close");
  }
  await eventually("all commands have run", async () => (await call("alice3/balance")) === "200 10");
}

async function keys({ call, hosts }: Opened): Promise<void> {
  await eventually("the shards have raised their level", () =>
    hosts.every((host) => [1, 2].every((shardId) => Object(host.machineOf(shardId)).level !== 2)),
  );
  const add = (key: string | string[], body: string) =>
    call("alice2/add", body, { headers: { "idempotency-key": key } });
  assert.deepEqual([await add("k1", "[100]"), await add('"k1"', "[ 1e2 ]")], ["200 100", "200 100"]);
  assert.deepEqual(await Promise.all([add('"k\\"2"', "[1]"), add('k"2', "[1]")]), ["200 101", "200 101"]);
  for (const key of ["k1", '"k1"']) assert.match(await add(key, "[7]"), /^422 .*DL_ERR_CALL_ID_REUSED/);
  assert.match(await add("k3", '["7"]'), /^400 /);
  assert.equal(await add("k3", "[7]"), "200 108");
  assert.match(await add('""', "[7]"), /^400 .*is empty/);
  assert.match(await add(["k4", "k5"], "[7]"), /^400 .*several Idempotency-Keys/);
}

test("an idempotency key has the call id that version 0.2 gives it, so a retry during an upgrade finds its answer", () => {
  const call = { caller: "alice", type: "account", key: "a", name: "add" };
  const [bare, quoted] = ["DaCKlD0_TuXUI3QJwky492M56BlhBevE3Sz10W_Bjj0", "GnqgEW_15vmt9nZZas4suuEwedJ0rXuTMnEIv-Nf6IQ"];
  assert.deepEqual(deriveIdempotentClientIds(call, ["k1"]), { client: bare, alias: quoted });
  assert.deepEqual(deriveIdempotentClientIds(call, ['"k1"']), { client: quoted, alias: bare });
});

async function wrongRequests({ call, send }: Opened): Promise<void> {
  const cases: [RegExp, ...Parameters<typeof call>][] = [
    [/^400 .*argument 1: expected number, received string/, "alice/add", '["5"]'],
    [/^400 .*must be a list of the arguments/, "alice/add", "5"],
    [/^400 .*not valid JSON/, "alice/add", "[5"],
    [/^400 .*reserved name/, "alice/add", '[{"__proto__":1}]'],
    [/^405 .*over HTTP use POST/, "alice/add?args=[5]"],
    [/^405 .*expected a query to watch/, "alice/add", undefined, WATCH],
    [/^400 .*column 2, the number 1234567890123456789 would become/, "alice/add", "[1234567890123456789]"],
    [/^400 .*expected the arguments in the body/, "alice/add?args=[50]", "[1]"],
    [/^400 .*parameter ."amount." of the URL is unknown/, "alice/add?amount=50", "[]"],
    [/^400 .*parameter ."arg." of the URL is unknown/, "alice/times?arg=[2]"],
    [/^400 .*args more than once/, "alice/times?args=[1]&args=[2]"],
    [/^400 .*args in the URL is not percent-encoded UTF-8/, "alice/times?args=[%22%FC%22]"],
    [/^400 .*a GET has a body/, "alice/balance", "[2]", { method: "GET", headers: { "content-length": 3 } }],
    [/^400 .*is compressed with gzip/, "alice/add", gzipSync("[1]")],
    [/^400 .*is UTF-16 without/, "alice/add", Buffer.from("[1]", "utf16le")],
    [/^400 .*is not UTF-8/, "alice/pay", Buffer.from('["ü",1]', "latin1")],
    [/^415 .*Content-Encoding is gzip/, "alice/add", gzipSync("[1]"), { headers: { "content-encoding": "gzip" } }],
    [/^415 .*charset of the body is latin1/, "alice/pay", '["ü",1]', LATIN_1],
    [/^413 .*at most 1048576/, "alice/add", `[${"0.5,".repeat(120_000)}1]`],
    [/^404 .*DL_ERR_INVALID_ARGUMENT.*there is no object/, "/main/acount/alice/balance"],
    [/^404 .*has no command or query/, "alice/ad", "[1]"],
    [/^400 .*without schemas: add args/, "alice/unchecked", "[]"],
    [/^400 .*without schemas/, "alice/balance?args=[1]"],
    [/^400 .*percent-encoded/, "alice%/balance"],
    [/^403 .*refuses balance of .*alice.* to eve/, "alice/balance", undefined, { as: "eve" }],
    [/^403 .*to eve/, "alice/balance", undefined, { as: "eve", headers: { accept: "text/event-stream" } }],
    [/^403 .*reader has role read/, "reader/balance", undefined, { as: "reader" }],
    [/^401 .*DL_ERR_PERMISSION_DENIED.*neither a valid certificate/, "shared/balance", undefined, { as: "" }],
    [/^403 .*foreign pages/, "alice/add", "[1]", { headers: { origin: "https://other.example" } }],
    [/^404 .*expected one of main/, "/other/account/alice/balance"],
    [/^404 .*KEYSPACE\/TYPE/, "/main//alice/status"],
    [/^405 /, "alice/add", "[1]", { method: "PUT" }],
    [/^413 /, "alice/add", " ".repeat(8_400_000), { headers: { connection: "keep-alive" } }],
    [/^415 /, "alice/add", "[1]", { headers: { "content-type": "text/plain" } }],
    [/^500 .*account\.fail, [0-9a-f]{8}"/, "alice/fail", ""],
  ];
  for (const [expected, ...args] of cases) assert.match(await call(...args), expected);
  assert.equal(await call("alice/balance"), "200 5");
  const busted = (await send("alice/balance?t=123&_=1")).resume();
  assert.deepEqual(
    [busted.statusCode, busted.headers["drumline-warning"]],
    [200, "parameters of the URL without effect: t"],
  );
}

async function headers({ send }: Opened): Promise<void> {
  const answer = async (name: string, ...args: Parameters<typeof send>) => {
    const response = (await send(...args)).resume();
    await once(response, "end");
    return `${response.statusCode} ${response.headers[name]}`;
  };
  assert.equal(await answer("content-length", "alice/balance", undefined, { method: "HEAD" }), "200 2");
  assert.equal(await answer("x-accel-buffering", "alice/balance", undefined, { ...WATCH, method: "HEAD" }), "200 no");
  assert.equal(await answer("allow", "alice/add"), "405 POST");
  assert.equal(await answer("allow", "alice/add", "", { method: "DELETE" }), "405 GET, HEAD, POST");
  assert.equal(await answer("www-authenticate", "alice/add", "", { as: "nobody" }), '401 Bearer realm="drumline"');
  const reused = { headers: { connection: "keep-alive" } };
  assert.equal(await answer("keep-alive", "alice/balance", undefined, reused), "200 timeout=620");
}

async function overGrpc(t: TestContext, { hosts, ca }: Opened): Promise<void> {
  const access = { tls: { caFile: ca.caFile }, token: tokenOf("eve") };
  const drumline = await connect(hosts[0]?.apiAddress ?? "", { ...access, ...LONG_TIMEOUT });
  t.after(() => drumline.close());
  await assert.rejects(drumline.keys("account").next(), { code: "DL_ERR_NOT_AUTHORIZED" });
  await assert.rejects(drumline.export("account", { force: true }).next(), /export of objects needs role admin/);
  await assert.rejects(drumline.import([{ type: "account", key: "a", state: {} }]), /needs role admin/);
  const asAlice = {
    shardId: 1,
    type: "account",
    key: "alice",
    name: "who",
    args: encodeValue([], ""),
    caller: "alice",
  };
  for (const host of hosts) {
    const client = new HostClient(host.apiAddress, access);
    t.after(() => client.close());
    const isHere = host.machineOf(1) !== undefined;
    await assert.rejects(client.propose(1, "bytes", LONG_TIMEOUT), /holds objects/);
    await assert.rejects(client.proposeBatch(1, ["bytes"], LONG_TIMEOUT), /holds objects/);
    await assert.rejects(client.watch(1, encodeWatchQuery(asAlice), LONG_TIMEOUT).next(), /to eve/);
    if (!isHere) continue;
    await assert.rejects(client.callObject(asAlice, LONG_TIMEOUT), /to eve/);
    await assert.rejects(
      client.queryRaftLog(1, { firstIndex: 1, lastIndex: 2 }, LONG_TIMEOUT),
      /log of objects needs role admin/,
    );
  }
}

async function events({ send, call, tokenFile }: Opened): Promise<void> {
  const response = await send("alice/balance", undefined, WATCH);
  assert.equal(response.headers["content-type"], "text/event-stream; charset=utf-8");
  const lines: string[] = [];
  createInterface(response)
    .on("error", () => {})
    .on("line", (line) => lines.push(line));
  // The senders are in both shards.
  for (let i = 0; i < 8; i++) assert.equal(await call(`eve${i}/pay`, '["alice", 1]', { as: "eve" }), "200 null");
  await eventually("all payments arrive", () => lines.includes("data: 13"));
  assert.match(lines.join("\n"), /^id: \d+\ndata: 5\n\n/);
  writeFileSync(tokenFile, `data eve ${tokenOf("eve")}\n`);
  await eventually("the stream ends", () => response.destroyed);
  assert.match(lines.join("\n"), /\nevent: failure\ndata: \{"error":"DL_ERR_PERMISSION_DENIED"/);
}
