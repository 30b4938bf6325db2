/**
 * Limits in the manual of objects, at their values and just above them, on real processes and on every route. The
 * numbers are written out, because they are promises: a change of shared/limits.ts must not change them unnoticed.
 * Those that take minutes or hundreds of megabytes are in object-limits.manual.test.ts.
 */
import assert from "node:assert/strict";
import { once } from "node:events";
import { readFileSync, rmSync, writeFileSync } from "node:fs";
import { connect, type Socket } from "node:net";
import { join } from "node:path";
import { after, before, test } from "node:test";
import type { LocalClusterNode } from "../../deploy/cli/local/local-cluster.js";
import { encodeValue, type ObjectRecord } from "../../nodehost/objects.js";
import { HostClient } from "../../shared/client/index.js";
import { eventually, HANG_MS } from "../kit/wait.js";
import {
  charsFor,
  type Keyspace,
  LimitsDeployment,
  overheadOf,
  type Result,
  type Route,
  resultOfHttp,
} from "./kit-limits.js";
import { LONG_NAME, type LongNamed, make, type Shape } from "./kit-limits-app.js";
import { CrowdStream } from "./kit-limits-crowd.js";

const KIB = 1024;
const MIB = 1024 * KIB;
const DONE = { value: null };

const deployment = await LimitsDeployment.create();
const { cluster } = deployment;
before(() => deployment.start());
after(() => deployment.stop());

const node = deployment.node();
const callRoutes = (): Route[] => [node, ...cluster.hosts.map((host) => deployment.http(host))];
const watchRoutes = (): Route[] => [deployment.watch(), ...cluster.hosts.map((host) => deployment.events(host))];

const STATE = charsFor(MIB, (value) => ({ value }));
const ARGUMENT = charsFor(64 * KIB, (value) => [value]);
const CALL_ARGUMENT = charsFor(MIB, (value) => [value]);
const QUERY_ANSWER = charsFor(4 * MIB, (value) => value);
const ANSWER = charsFor(64 * KIB, (value) => value);
const DATA = charsFor(64 * KIB, (value) => ({ value }));

/** Compares without printing values of a megabyte. */
function same(actual: unknown, expected: unknown, what: string): void {
  const text = JSON.stringify(actual);
  assert.ok(text === JSON.stringify(expected), `${what}: ${text.slice(0, 300)}`);
}

function fails({ error, message = "" }: Result, code: string, text: RegExp, what: string): void {
  assert.ok(error === code && text.test(message), `${what}: ${error}, ${message.slice(0, 300)}`);
}

async function counts(key: string, count: number, keyspace: Keyspace = "main"): Promise<void> {
  const counted = async () => (await deployment.node(keyspace).call(key, "counted")).value;
  await eventually(`${count} messages have run`, async () => Number(await counted()) >= count, HANG_MS);
  assert.equal(await counted(), count);
}

async function exported(prefix: string, keyspace: Keyspace = "main"): Promise<ObjectRecord[]> {
  const records: ObjectRecord[] = [];
  for await (const record of deployment.client(keyspace).export(undefined, { force: true })) records.push(record);
  return records.filter(({ key }) => key.startsWith(prefix)).sort((a, b) => (a.key < b.key ? -1 : 1));
}

function postLargest(sender: string, to: string, command: string, count: number): Promise<Result> {
  const shapes = Array.from({ length: count }, () => ({ chars: ARGUMENT }));
  return deployment.node("single").call(sender, "post", to, command, shapes);
}

/** Sends messages up to the one that passes the limit, which is the last one that is accepted. Returns their number. */
async function postBeyond(limit: number, to: string, post: (count: number) => Promise<Result>): Promise<number> {
  const count = Math.floor(limit / (64 * KIB + overheadOf(to))) + 1;
  for (let sent = 0; sent < count; sent += 7) same(await post(Math.min(7, count - sent)), DONE, `${sent} messages`);
  return count;
}

function otherThan(host: LocalClusterNode): LocalClusterNode {
  return cluster.hosts.find((one) => one !== host) ?? assert.fail("one host");
}

test("a state has up to 1 MiB and 100 levels, whether it is written in one command or grows", async () => {
  for (const { name, call } of callRoutes()) {
    const [large, deep] = [`state large ${name}`, `state deep ${name}`];
    const tooBig = /1048577 bytes, at most 1048576/;
    fails(await call(large, "fill", { chars: STATE + 1 }), "DL_ERR_COMMAND_FAILED", tooBig, name);
    same(await call(large, "fill", { chars: STATE - 1 }), DONE, name);
    same(await call(large, "lengthen"), DONE, name);
    fails(await call(large, "lengthen"), "DL_ERR_COMMAND_FAILED", tooBig, name);
    fails(await call(deep, "fill", { levels: 100 }), "DL_ERR_COMMAND_FAILED", /deeper than 100/, name);
    same(await call(deep, "fill", { levels: 98 }), DONE, name);
    same(await call(deep, "deepen"), DONE, name);
    fails(await call(deep, "deepen"), "DL_ERR_COMMAND_FAILED", /deeper than 100/, name);
  }
  for (const { key, state } of await exported("state")) {
    same(state, { value: make(key.includes("large") ? { chars: STATE } : { levels: 99 }) }, key);
  }
});

test("arguments have up to 1 MiB and 100 levels", async () => {
  const calls = [
    ...callRoutes().flatMap((route) => [[route, "count"] as const, [route, "takes"] as const]),
    [deployment.watch(), "takes"] as const,
  ];
  for (const [{ name, call }, method] of calls) {
    // JSON needs six characters for each of these.
    for (const value of [make({ chars: CALL_ARGUMENT }), "\u0001".repeat(CALL_ARGUMENT), make({ levels: 99 })]) {
      const result = await call("arguments", method, value);
      assert.equal(typeof result.value, "number", `${name}: ${result.message}`);
    }
    for (const chars of [CALL_ARGUMENT + 1, 2 * MIB, 5 * MIB, 9 * MIB]) {
      fails(await call("arguments", method, make({ chars })), "DL_ERR_PAYLOAD_TOO_BIG", /bytes/, `${name}, ${chars}`);
    }
    fails(await call("arguments", method, make({ levels: 100 })), "DL_ERR_INVALID_ARGUMENT", /deeper than 100/, name);
  }
  await counts("arguments", 3 * callRoutes().length);
});

test("answers have up to 64 KiB, those of queries 4 MiB, data of refusals 64 KiB, and codes 200 characters", async () => {
  const methods = [
    ...callRoutes().map((route) => [route, "give", "refuse"] as const),
    ...[...callRoutes(), ...watchRoutes()].map((route) => [route, "look", "object"] as const),
  ];
  const code = "c".repeat(200);
  const failed = "DL_ERR_COMMAND_FAILED";
  for (const [{ name, call }, give, refuse] of methods) {
    const [chars, tooLarge] =
      give === "look" ? [QUERY_ANSWER, /4194305 bytes, at most 4194304/] : [ANSWER, /65537 bytes, at most 65536/];
    for (const shape of [{ chars }, { levels: 100 }]) {
      same(await call("answers", give, shape), { value: make(shape) }, name);
    }
    for (const shape of [{ chars: DATA }, { levels: 99 }]) {
      same(await call("answers", refuse, code, shape), { refusal: code, data: { value: make(shape) } }, name);
    }
    fails(await call("answers", give, { chars: chars + 1 }), failed, tooLarge, name);
    fails(await call("answers", give, { levels: 101 }), failed, /deeper than 100/, name);
    fails(await call("answers", refuse, code, { chars: DATA + 1 }), failed, /65537 bytes, at most 65536/, name);
    fails(await call("answers", refuse, code, { levels: 100 }), failed, /deeper than 100/, name);
    fails(await call("answers", refuse, `${code}c`, {}), failed, /box\./, name);
  }
});

test("a key has 0 to 1,024 characters, of any width", async () => {
  for (const key of ["", "k".repeat(1_024), "€".repeat(1_024), "😀".repeat(512)]) {
    let count = 0;
    for (const { name, call } of callRoutes()) same(await call(key, "count", 0), { value: ++count }, name);
    for (const { name, call } of watchRoutes()) same(await call(key, "counted"), { value: count }, name);
    same(await node.call(deployment.keyAwayFrom(key, "sender"), "post", key, "count", [{}]), DONE, "a message");
    await counts(key, count + 1);
  }
  const key = "€".repeat(1_025);
  for (const { name, call } of [...callRoutes(), ...watchRoutes()]) {
    fails(await call(key, "counted"), "DL_ERR_INVALID_ARGUMENT", /up to 1024 characters/, name);
  }
  fails(await node.call("sender", "post", key, "count", [{}]), "DL_ERR_COMMAND_FAILED", /up to 1024/, "a message");
  await assert.rejects(deployment.client().import([{ type: "box", key, state: {} }]), /up to 1024 characters/);
});

test("the name of a type has up to 64 characters", async () => {
  const handle = deployment.client().object<typeof LongNamed>(LONG_NAME, "named");
  let count = await handle.add();
  for (const host of cluster.hosts) {
    const url = deployment.url(host, "main", "named", "add").replace("/box/", `/${LONG_NAME}/`);
    const request = { method: "POST", headers: { "content-type": "application/json" }, body: "[]" };
    same(await resultOfHttp(await fetch(url, request)), { value: ++count }, host.name);
  }
  same(await node.call(deployment.keyAwayFrom("named", "sender"), "postLong", "named"), DONE, "a message");
  for await (const seen of handle.watch("count")) if (seen > count) break;
  const module = join(deployment.directory, "too-long.mjs");
  const objects = JSON.stringify(new URL("../../nodehost/objects.js", import.meta.url));
  const definition = `defineObject("${LONG_NAME}t", { initial: () => ({}), commands: {} })`;
  writeFileSync(module, `import { defineObject } from ${objects};\nexport const Type = ${definition};\n`);
  const host = ["nodehost", "--data", "too-long", "--ports", "0", "--app-module", module];
  await assert.rejects(cluster.run(host), /expected a letter and then up to 63 letters/);
});

test("an array has up to 1,048,576 elements while a command runs", async () => {
  same(await node.call("array", "fill", { levels: 1 }), DONE, "an array");
  for (const { name, call } of callRoutes()) {
    same(await call("array", "stretch", MIB), DONE, name);
    for (const length of [MIB + 1, 1e9]) {
      fails(await call("array", "stretch", length), "DL_ERR_COMMAND_FAILED", /state\.value would have \d+ elem/, name);
    }
  }
});

test("a command sends up to 512 KiB of messages, each with arguments of up to 64 KiB", async () => {
  for (const keyspace of ["main", "single"] as const) {
    const { call } = deployment.node(keyspace);
    const sender = deployment.keyAwayFrom("to", "sender");
    const post = (shapes: readonly Shape[]) => call(sender, "post", "to", "count", shapes);
    const each = overheadOf("to");
    const full = Array.from({ length: 7 }, () => ({ chars: ARGUMENT }));
    const rest = charsFor(512 * KIB - 7 * 64 * KIB - 8 * each, (value) => [value]);
    const tiny = Math.floor((512 * KIB) / (each + encodeValue([""], "arguments").length));
    const failed = "DL_ERR_COMMAND_FAILED";
    fails(await post([...full, { chars: rest + 1 }]), failed, /sends more than 524288 bytes/, keyspace);
    fails(await post(Array.from({ length: tiny + 1 }, () => ({}))), failed, /sends more than 524288/, keyspace);
    fails(await post([{ chars: ARGUMENT + 1 }]), failed, /65537 bytes, at most 65536/, keyspace);
    fails(await post([{ levels: 100 }]), failed, /deeper than 100/, keyspace);
    // Commands that are open together share an entry and a batch.
    const posts = await Promise.all(Array.from({ length: 12 }, () => post([...full, { chars: rest }])));
    posts.push(await post(Array.from({ length: tiny }, () => ({}))), await post([{ levels: 99 }]));
    for (const result of posts) same(result, DONE, keyspace);
    await counts("to", 12 * 8 + tiny + 1, keyspace);
  }
});

test("a listing has all keys, whether they end with a page of 1,000 or go beyond it", async () => {
  const client = deployment.client("single");
  const host = deployment.hostOf("single", "");
  const listed = async (): Promise<string[]> => {
    const keys: string[] = [];
    for await (const key of client.keys("box")) if (deployment.hostOf("single", key) === host) keys.push(key);
    return keys;
  };
  const keys = await listed();
  let number = 0;
  for (const count of [1_000, 1_001]) {
    const added: string[] = [];
    while (keys.length + added.length < count) {
      const key = String(number++).padEnd(1_024, "€");
      if (deployment.hostOf("single", key) === host) added.push(key);
    }
    await client.import(added.map((key) => ({ type: "box", key, state: { value: 0 } })));
    keys.push(...added);
    same((await listed()).sort(), keys.sort(), `${count} keys`);
  }
});

test("import and export carry the largest states and keys, in a program and in the command", async () => {
  const states = [{ chars: STATE }, { chars: 255 * KIB }, { chars: STATE }, { levels: 99 }].map(make);
  // As JSON this one has 6 MiB.
  states.push("\u0001".repeat(STATE));
  const records = [...states, ...states].map((value, i) => {
    return { type: "box", key: `moved ${i}`.padEnd(1_024, "€"), version: 1, state: { value }, deleted: [] };
  });
  same(await deployment.client().import(records), { imported: records.length, skipped: 0 }, "import");
  same(await exported("moved"), records, "export");
  const file = join(deployment.directory, "objects.jsonl");
  await deployment.command("export", "main", file);
  const lines = readFileSync(file, "utf8").split("\n");
  writeFileSync(file, `${lines.filter((line) => line.includes('"key":"moved')).join("\n")}\n`);
  await deployment.command("import", "single", file);
  same(await exported("moved", "single"), records, "the command");
  for (const [shape, reason] of [
    [{ chars: STATE + 1 }, /1048577 bytes, at most 1048576/],
    [{ chars: 5 * MIB }, /bytes, at most 1048576/],
    [{ levels: 100 }, /deeper than 100/],
  ] as const) {
    const record = { type: "box", key: "too much", state: { value: make(shape) } };
    await assert.rejects(deployment.client().import([record]), reason);
    writeFileSync(file, `${JSON.stringify(record)}\n`);
    await assert.rejects(deployment.command("import", "main", file), reason);
  }
  same(await exported("too much"), [], "refused objects");
});

test("a body has up to 8 MiB, and a URL with its headers 16 KiB", async () => {
  const [host = assert.fail("no host")] = cluster.hosts;
  const url = deployment.url(host, "main", "http", "takes");
  const post = async (bytes: number): Promise<Result> => {
    const headers = { "content-type": "application/json" };
    return await resultOfHttp(await fetch(url, { method: "POST", headers, body: "[1]".padEnd(bytes) }));
  };
  same(await post(8 * MIB), { value: 1 }, "a body");
  fails(await post(8 * MIB + 1), "DL_ERR_PAYLOAD_TOO_BIG", /8388608 bytes/, "a body");
  const status = async (bytes: number): Promise<number> => {
    const response = await fetch(`${url}?args=[1]&_=`.padEnd(bytes, "x"));
    await response.body?.cancel();
    return response.status;
  };
  assert.deepEqual([await status(15 * KIB), await status(16 * KIB)], [200, 431]);
});

test("of more than 16,384 open commands of one object each is applied once", async () => {
  const count = 16_385;
  const results = await Promise.all(Array.from({ length: count }, () => node.call("crowd", "count", 0)));
  same(
    results.filter(({ error }) => error !== undefined),
    [],
    "errors",
  );
  assert.equal(new Set(results.map(({ value }) => value)).size, count);
  await counts("crowd", count);
});

test("a host accepts 16,384 open commands of a shard, and refuses the next one", async (t) => {
  const brake = join(deployment.directory, "brake");
  writeFileSync(brake, "");
  // The answers stay unconfirmed, and must not count in the test of stored answers.
  const key = deployment.keyAwayFrom("keyed", "full");
  const call = { shardId: deployment.shardIdOf("single", key), type: "box", key, name: "dawdle" };
  const { apiAddress } = deployment.hostOf("single", key);
  // A client keeps most of its calls to itself, so it takes many to fill a host.
  const streams: CrowdStream[] = [];
  t.after(() => {
    for (const stream of streams) stream.close();
  });
  const sum = (of: (stream: CrowdStream) => number): number => streams.reduce((all, one) => all + of(one), 0);
  while (sum(({ window }) => window) < 16_384) {
    streams.push(await CrowdStream.open(apiAddress, { ...call, args: encodeValue([brake], "arguments") }));
  }
  const refusals = (): string[] => streams.flatMap(({ errors }) => errors);
  for (const stream of streams) stream.keepOpen(Math.min(stream.window, 16_384 - sum(({ wanted }) => wanted)));
  await Promise.all(streams.map((stream) => stream.arrived()));
  same(refusals(), [], "16,384 commands");
  streams[0]?.keepOpen(streams[0].wanted + 1);
  await eventually("a command is refused", () => refusals().length > 0, HANG_MS);
  for (const stream of streams) stream.keepOpen(0);
  rmSync(brake);
  await eventually("all are answered", () => sum(({ open }) => open) === 0, HANG_MS);
  for (const refusal of refusals()) assert.match(refusal, /^DL_ERR_SYSTEM_BUSY rejected: .*too many calls of shard/);
  await counts(
    key,
    sum(({ done }) => done),
    "single",
  );
});

test("a host keeps 4,096 idle connections, and 64 MiB of incomplete bodies; then it closes the oldest", async (t) => {
  const [host = assert.fail("no host")] = cluster.hosts;
  // A new process has no connections of earlier tests.
  await host.process.stop();
  await cluster.restartHost(host);
  const { port, pathname } = new URL(deployment.url(host, "main", "idle", "takes"));
  const sockets: Socket[] = [];
  const closeAll = (): void => {
    for (const socket of sockets.splice(0)) socket.destroy();
  };
  t.after(closeAll);
  const open = async (): Promise<Socket> => {
    const socket = connect(Number(port), "127.0.0.1").on("error", () => {});
    sockets.push(socket);
    await once(socket, "connect");
    return socket.resume();
  };
  const answerTo = (socket: Socket | undefined, text: string): Promise<string> =>
    new Promise((resolve) => {
      if (socket?.writable !== true) return resolve("closed");
      socket
        .once("data", (data) => resolve(String(data)))
        .once("close", () => resolve("closed"))
        .write(text);
    });
  const closed = (): number[] => sockets.flatMap((socket, i) => (socket.destroyed ? [i] : []));
  const get = `GET ${pathname}?args=[1] HTTP/1.1\r\nHost: 127.0.0.1\r\n\r\n`;

  for (let count = 1; count <= 4_096; count++) {
    const socket = await open();
    // The answer shows that the host has accepted all so far, so its queue of connections never overflows.
    if (count % 128 === 0) assert.match(await answerTo(socket, get), /^HTTP\/1.1 200.*timeout=620/s);
  }
  assert.match(await answerTo(sockets[0], get), /^HTTP\/1.1 200/);
  assert.match(await answerTo(await open(), get), /^HTTP\/1.1 200/);
  await eventually("a connection is closed", () => closed().length > 0, HANG_MS);
  assert.deepEqual(closed(), [1]);
  closeAll();

  const head = `POST ${pathname} HTTP/1.1\r\nHost: 127.0.0.1\r\nContent-Type: application/json\r\n`;
  const upload = async (bytes: number): Promise<void> => {
    const socket = await open();
    const text = `${head}Content-Length: ${512 * KIB}\r\n\r\n${"[1]".padEnd(bytes).slice(0, bytes)}`;
    await new Promise((resolve) => socket.write(text, resolve));
  };
  for (let count = 0; count < 256; count++) await upload(256 * KIB);
  assert.match(await answerTo(await open(), get), /^HTTP\/1.1 200/);
  assert.deepEqual(closed(), []);
  await upload(1);
  await eventually("an upload is closed", () => closed().length > 0, HANG_MS);
  const kept = sockets.slice(0, 256).findLast((socket) => !socket.destroyed);
  assert.equal(closed().length, 1);
  assert.match(await answerTo(kept, " ".repeat(256 * KIB)), /^HTTP\/1.1 200/);
});

test("a command may run for 9 s; after 10 s its host exits and names the command", async (t) => {
  const [slow, endless] = ["slow", deployment.keyAwayFrom("slow", "endless")] as const;
  const sleep = (key: string, ms: number): Promise<unknown> => {
    const client = new HostClient(deployment.hostOf("single", key).apiAddress);
    t.after(() => client.close());
    const id = { client: key, number: 1, latestMs: Date.now() + 270_000, confirmed: 0 };
    const call = { shardId: deployment.shardIdOf("single", key), type: "box", key, name: "sleep", id };
    return client.callObject({ ...call, args: encodeValue([ms], "arguments") }, { timeoutMs: HANG_MS });
  };
  for (const key of [slow, endless]) await counts(key, 0, "single");
  await Promise.all([sleep(slow, 9_000), assert.rejects(sleep(endless, HANG_MS), { outcome: "unknown" })]);
  const ended = deployment.hostOf("single", endless);
  assert.equal((await ended.process.exited).signal, "SIGKILL");
  assert.match(readFileSync(ended.process.logPath, "utf8"), /box\.sleep has not returned for 10000 ms/);
  await cluster.restartHost(ended);
  await counts(endless, 0, "single");
});

test("a host has up to 1,024 HTTP calls in progress", async () => {
  const away = deployment.hostOf("single", "held");
  const { call } = deployment.http(otherThan(away), "single");
  same(await call("held", "counted"), { value: 0 }, "before");
  away.process.signal("SIGSTOP");
  const isTooMany = ({ message = "" }: Result): boolean => /1024 requests are open/.test(message);
  const calls: Promise<void>[] = [];
  let open = 0;
  let isRefused = false;
  // Calls that reach their timeout free capacity, so keep one too many open until one is refused.
  await eventually(
    "a call is refused",
    () => {
      for (; open <= 1_024 && !isRefused; open++) {
        const noted = call("held", "counted").then((result) => {
          isRefused ||= isTooMany(result);
          open -= 1;
        });
        calls.push(noted);
      }
      return isRefused;
    },
    HANG_MS,
  );
  away.process.signal("SIGCONT");
  await Promise.all(calls);
  const results = await Promise.all(Array.from({ length: 1_024 }, () => call("held", "counted")));
  assert.ok(!results.some(isTooMany), "1,024 calls are accepted");
});

test("64 MiB of messages wait for a shard that is unavailable; then commands cannot send, and all arrive later", async () => {
  const away = deployment.hostOf("single", "late");
  const sender = deployment.keyAwayFrom("late", "sender");
  await away.process.kill();
  const post = (count: number): Promise<Result> => postLargest(sender, "late", "count", count);
  const count = await postBeyond(64 * MIB, "late", post);
  assert.match((await post(1)).message ?? "", /too many messages of this shard wait for delivery/);
  same(await postLargest(sender, sender, "count", 1), DONE, "a message to a shard that is there");
  await cluster.restartHost(away);
  await counts("late", count, "single");
  await eventually("there is capacity again", async () => (await post(1)).error === undefined, HANG_MS);
});

test("an object is closed by more than 128 MiB of failed messages, until they are dropped", async () => {
  const client = deployment.client("single");
  const sender = deployment.keyAwayFrom("broken", "sender");
  const failing = async (): Promise<number> => (await client.status()).reduce((sum, one) => sum + one.failingCount, 0);
  let sent = 0;
  const count = await postBeyond(128 * MIB, "broken", async (more) => {
    // Keep the messages that are on their way below their own limit.
    if (sent % 350 === 0) await eventually("the messages have failed", async () => (await failing()) === sent, HANG_MS);
    sent += more;
    return await postLargest(sender, "broken", "fail", more);
  });
  await eventually("all have failed", async () => (await failing()) === count, HANG_MS);
  // The sender learns with its next delivery that the object is closed.
  const post = (): Promise<Result> => deployment.node("single").call(sender, "post", "broken", "count", [{}]);
  const refusal = await eventually("the object is closed", async () => (await post()).message, HANG_MS);
  assert.match(refusal, /too many messages for box "broken" have failed/);
  await deployment.command("drop", "single", "box", "broken", "--yes");
  await eventually("the object is open", async () => (await post()).error === undefined, HANG_MS);
  assert.equal(await failing(), 0);
});

test("all objects are the same after a restart of all hosts", async () => {
  const before = await exported("");
  for (const { process } of cluster.hosts) await process.kill();
  await Promise.all(cluster.hosts.map((host) => cluster.restartHost(host)));
  same(await exported(""), before, "the export");
});

test("a shard keeps 64 MiB of answers for idempotency keys; then new keys are refused, but not repeats", async () => {
  const host = deployment.hostOf("single", "keyed");
  const give = (number: number): Promise<Result> =>
    deployment.http(host, "single", `key ${number}`).call("keyed", "give", { chars: ANSWER });
  // Each answer counts 200 bytes more. The shard also has a few answers for other clients.
  const count = Math.floor((64 * MIB) / (64 * KIB + 200));
  const answer = { value: make({ chars: ANSWER }) };
  for (let first = 0; first < count - 1; first += 20) {
    const numbers = Array.from({ length: Math.min(20, count - 1 - first) }, (_, i) => first + i);
    for (const result of await Promise.all(numbers.map(give))) same(result, answer, `answer ${first}`);
  }
  await give(count - 1);
  await give(count);
  fails(await give(count + 1), "DL_ERR_SYSTEM_BUSY", /too many answers/, "a new key");
  same(await give(0), answer, "a repeat");
  same(await deployment.node("single").call("keyed", "count", 0), { value: 1 }, "a call without a key");
});
