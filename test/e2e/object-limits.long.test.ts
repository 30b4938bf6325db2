/**
 * Limits in the manual of objects, at their values and just above them, on real processes and on every route. The
 * numbers are written out, because they are promises: a change of shared/limits.ts must not change them unnoticed.
 */
import assert from "node:assert/strict";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { after, before, test } from "node:test";
import type { Member } from "../../deploy/cli/demo/demo-cluster.js";
import { encodeValue, type ObjectRecord } from "../../nodehost/objects.js";
import { eventually, HANG_MS } from "../kit/wait.js";
import { type Keyspace, LimitsDeployment, type Result, type Route, resultOfHttp } from "./kit-limits.js";
import { make, type Shape } from "./kit-limits-app.js";

const KIB = 1024;
const MIB = 1024 * KIB;
const DONE = { value: null };
/** What a message counts besides its arguments. */
const overheadOf = (key: string): number => 300 + 3 * key.length;

const deployment = await LimitsDeployment.create();
const { cluster } = deployment;
before(() => deployment.start());
after(() => deployment.stop());

const node = deployment.node();
const callRoutes = (): Route[] => [node, ...cluster.hosts.map((host) => deployment.http(host))];
const watchRoutes = (): Route[] => [deployment.watch(), ...cluster.hosts.map((host) => deployment.events(host))];

/** The number of characters with which `wrap(text)` has exactly `bytes`. */
function charsFor(bytes: number, wrap: (text: unknown) => unknown): number {
  const sizeOf = (chars: number): number => encodeValue(wrap(make({ chars })), "value").length;
  const chars = 2 * bytes - 100 - sizeOf(bytes - 100);
  assert.equal(sizeOf(chars), bytes);
  return chars;
}

const STATE = charsFor(MIB, (value) => ({ value }));
const ARGUMENT = charsFor(64 * KIB, (value) => [value]);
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
  for await (const record of deployment.client(keyspace).export()) records.push(record);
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

function otherThan(host: Member): Member {
  return cluster.hosts.find((one) => one !== host) ?? assert.fail("one host");
}

test("a state has up to 1 MiB and 100 levels, whether it is written at once or grows", async () => {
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

test("arguments have up to 64 KiB and 100 levels", async () => {
  const calls = [
    ...callRoutes().flatMap((route) => [[route, "count"] as const, [route, "takes"] as const]),
    [deployment.watch(), "takes"] as const,
  ];
  for (const [{ name, call }, method] of calls) {
    // JSON needs six characters for each of these.
    for (const value of [make({ chars: ARGUMENT }), "\u0001".repeat(ARGUMENT), make({ levels: 99 })]) {
      const result = await call("arguments", method, value);
      assert.equal(typeof result.value, "number", `${name}: ${result.message}`);
    }
    for (const chars of [ARGUMENT + 1, 300 * KIB, 5 * MIB]) {
      fails(await call("arguments", method, make({ chars })), "DL_ERR_PAYLOAD_TOO_BIG", /bytes/, `${name}, ${chars}`);
    }
    fails(await call("arguments", method, make({ levels: 100 })), "DL_ERR_INVALID_ARGUMENT", /deeper than 100/, name);
  }
  await counts("arguments", 3 * callRoutes().length);
});

test("answers and the data of refusals have up to 64 KiB and 100 levels, and codes 200 characters", async () => {
  const methods = [
    ...callRoutes().map((route) => [route, "give", "refuse"] as const),
    ...[...callRoutes(), ...watchRoutes()].map((route) => [route, "look", "object"] as const),
  ];
  const code = "c".repeat(200);
  const failed = "DL_ERR_COMMAND_FAILED";
  for (const [{ name, call }, give, refuse] of methods) {
    for (const shape of [{ chars: ANSWER }, { levels: 100 }]) {
      same(await call("answers", give, shape), { value: make(shape) }, name);
    }
    for (const shape of [{ chars: DATA }, { levels: 99 }]) {
      same(await call("answers", refuse, code, shape), { refusal: code, data: { value: make(shape) } }, name);
    }
    fails(await call("answers", give, { chars: ANSWER + 1 }), failed, /65537 bytes, at most 65536/, name);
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

test("a command sends up to 512 KiB of messages, each with arguments as a call may have them", async () => {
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
    return { type: "box", key: `moved ${i}`.padEnd(1_024, "€"), version: 1, state: { value } };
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

test("a body has up to 512 KiB, and a URL with its headers 16 KiB", async () => {
  const [host = assert.fail("no host")] = cluster.hosts;
  const url = deployment.url(host, "main", "http", "takes");
  const post = async (bytes: number): Promise<Result> => {
    const headers = { "content-type": "application/json" };
    return await resultOfHttp(await fetch(url, { method: "POST", headers, body: "[1]".padEnd(bytes) }));
  };
  same(await post(512 * KIB), { value: 1 }, "a body");
  fails(await post(512 * KIB + 1), "DL_ERR_PAYLOAD_TOO_BIG", /524288 bytes/, "a body");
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

test("a host has up to 1,024 HTTP calls in progress", async () => {
  const away = deployment.hostOf("single", "held");
  const { call } = deployment.http(otherThan(away), "single");
  same(await call("held", "counted"), { value: 0 }, "before");
  away.process.signal("SIGSTOP");
  const isTooMany = ({ message = "" }: Result): boolean => /1024 requests are open/.test(message);
  const calls: Promise<void>[] = [];
  let open = 0;
  let isRefused = false;
  // Calls that reach their timeout make room, so keep one too many open until one is refused.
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

test("64 MiB of messages wait for a shard that is away; then commands cannot send, and all arrive later", async () => {
  const away = deployment.hostOf("single", "late");
  const sender = deployment.keyAwayFrom("late", "sender");
  await away.process.kill();
  const post = (count: number): Promise<Result> => postLargest(sender, "late", "count", count);
  const count = await postBeyond(64 * MIB, "late", post);
  assert.match((await post(1)).message ?? "", /too many messages of this shard wait for delivery/);
  same(await postLargest(sender, sender, "count", 1), DONE, "a message to a shard that is there");
  await cluster.restartHost(away);
  await counts("late", count, "single");
  await eventually("there is room again", async () => (await post(1)).error === undefined, HANG_MS);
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
