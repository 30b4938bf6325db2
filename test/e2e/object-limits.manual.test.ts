/**
 * The limits of docs/reference/limits.md that take hundreds of megabytes, and the time limits of HTTP, at their
 * values and just above them, on real processes. See also object-limits.long.test.ts.
 */
import assert from "node:assert/strict";
import { once } from "node:events";
import { connect } from "node:net";
import { after, before, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import type { LocalClusterNode } from "../../deploy/cli/local/local-cluster.js";
import { eventually, HANG_MS } from "../kit/wait.js";
import { charsFor, LimitsDeployment, overheadOf, type Result } from "./kit-limits.js";

const KIB = 1024;
const MIB = 1024 * KIB;
const LARGEST = { chars: charsFor(64 * KIB, (value) => [value]) };
/** So many of the largest messages fit into one command. */
const BATCH_SIZE = 7;

const deployment = await LimitsDeployment.create();
const { cluster } = deployment;
const { call } = deployment.node("wide");
let times: Promise<void>;
before(async () => {
  await deployment.start(["main", "wide"]);
  times = checkTimes();
  times.catch(() => {});
});
after(() => deployment.stop());

/** Only the first host is taken away. */
const hostAt = (index: number): LocalClusterNode => cluster.hosts[index] ?? assert.fail("no host");
const sizeOf = (to: string): number => 64 * KIB + overheadOf(to);
/** The number of the largest messages with which `limit` is just passed. */
const beyond = (limit: number, to: string): number => Math.floor(limit / sizeOf(to)) + 1;
const shapes = (count: number) => Array.from({ length: count }, () => LARGEST);
const post = (from: string, to: string, name: string, count = 1) => call(from, "post", to, name, shapes(count));

/** Keys of one length on this host, each in a shard of its own. */
function keysOn(host: LocalClusterNode, count: number, suffix: string): string[] {
  const keys = new Map<number, string>();
  for (let i = 1_000; keys.size < count; i++) {
    assert.ok(i < 10_000, `${host.name} has fewer than ${count} shards`);
    const key = `${i}${suffix}`;
    if (deployment.hostOf("wide", key) === host) keys.set(deployment.shardIdOf("wide", key), key);
  }
  return [...keys.values()];
}

const keyOn = (host: LocalClusterNode, suffix: string): string => keysOn(host, 1, suffix)[0] ?? "";

async function repeat(count: number, send: (count: number) => Promise<Result>): Promise<void> {
  for (let sent = 0; sent < count; sent += BATCH_SIZE) {
    assert.deepEqual(await send(Math.min(BATCH_SIZE, count - sent)), { value: null }, `after ${sent} of ${count}`);
  }
}

async function reaches(what: string, expected: number, probe: () => Promise<number>): Promise<void> {
  let found = 0;
  const isReached = async (): Promise<boolean> => {
    found = await probe();
    if (found < expected) await sleep(100);
    return found >= expected;
  };
  await eventually(`${what}: ${expected}`, isReached, HANG_MS);
  assert.equal(found, expected, what);
}

const counts = (key: string, count: number) =>
  reaches(key, count, async () => Number((await call(key, "counted")).value));
const statusOf = (key: string) => deployment.status("wide", key);

/** The messages that wait in the shard of `key`: for this object, or for other shards. */
async function delayed(key: string, what: "for" | "to"): Promise<number> {
  const { delays = [] } = await statusOf(key);
  const wanted = what === "for" ? `for box ${JSON.stringify(key)}` : "to shard";
  return delays.filter((delay) => delay.what.startsWith(wanted)).reduce((sum, { messages }) => sum + messages, 0);
}

async function isWaiting(key: string, reason: RegExp): Promise<void> {
  const find = async () => (await statusOf(key)).delays?.find(({ what }) => what === `for box ${JSON.stringify(key)}`);
  assert.match((await eventually(`${key} waits`, find, HANG_MS)).reason, reason);
}

/** Senders learn of a closed object with a receipt, and the receiver renews its list twice a second. */
async function learn(from: string, near: string): Promise<void> {
  await sleep(600);
  const before = Number((await call(near, "counted")).value);
  // The second message leaves only after the receipt of the first one has arrived.
  for (const more of [1, 2]) {
    await call(from, "post", near, "count", [{}]);
    await counts(near, before + more);
  }
}

/** Another key in the shard of `key`. */
function beside(key: string, suffix: string, skip = 0): string {
  for (let i = 1_000, left = skip; ; i++) {
    const other = `${i}${suffix}`;
    if (deployment.shardIdOf("wide", other) === deployment.shardIdOf("wide", key) && left-- === 0) return other;
  }
}

test("alarms and messages fill a link to 96 MiB; a backlog of 64 MiB stops callers, and 128 MiB stops growth", async () => {
  const target = keyOn(hostAt(0), "t");
  const relay = keyOn(hostAt(1), `>${target}`);
  const near = beside(relay, "near");
  const [growing = "", passing = "", waking = "", caller = ""] = keysOn(hostAt(2), 4, `>${relay}`);
  await hostAt(0).process.kill();
  let sent = 0;
  /** Sends in parts, so that the messages on their way stay below their own limit. */
  const feedUntil = async (count: number, send: (count: number) => Promise<Result>): Promise<void> => {
    while (sent < count) {
      const part = count - sent === 1 ? 1 : Math.min(350, count - 1 - sent);
      await repeat(part, send);
      sent += part;
      await reaches("messages", sent, async () => (await delayed(relay, "to")) + (await delayed(relay, "for")));
    }
  };
  const byCaller = (count: number) => post(caller, relay, "relay", count);
  const byMessage = (count: number) => call(caller, "postBurst", growing, shapes(count));

  const inLink = beyond(96 * MIB, target);
  await feedUntil(inLink, byCaller);
  assert.equal(await delayed(relay, "for"), 0);
  await feedUntil(inLink + 1, byCaller);
  assert.equal(await delayed(relay, "to"), inLink);
  await isWaiting(relay, /too many messages of this shard wait for delivery/);

  await feedUntil(inLink + beyond(64 * MIB, relay) - 1, byCaller);
  await learn(caller, near);
  await feedUntil(sent + 1, byCaller);
  await learn(caller, near);
  assert.match((await byCaller(1)).message ?? "", /too many messages for box .* wait to run/);

  await feedUntil(inLink + beyond(128 * MIB, relay) - 1, byMessage);
  await learn(growing, near);
  await feedUntil(sent + 1, byMessage);
  for (const sender of [growing, waking, passing]) await learn(sender, near);
  await byMessage(1);
  await call(waking, "wake");
  for (const sender of [growing, waking]) await isWaiting(sender, /too many messages for box .* wait to run/);
  await feedUntil(sent + 1, () => post(caller, passing, "relay"));

  await cluster.restartHost(hostAt(0));
  await counts(target, sent + 2);
});

test("with 256 MiB of undelivered messages in a shard, each target gets 1 MiB", async () => {
  const [last = "", ...targets] = keysOn(hostAt(0), 5, "wide");
  const sender = keyOn(hostAt(2), "sender");
  await hostAt(0).process.kill();
  const small = beyond(MIB, last);
  const sent = new Map([[last, small]]);
  let left = beyond(256 * MIB, last) - 1 - small;
  for (const [i, target] of targets.entries()) {
    sent.set(target, Math.ceil(left / (targets.length - i)));
    left -= sent.get(target) ?? 0;
  }
  for (const [target, count] of sent) await repeat(count, (some) => post(sender, target, "count", some));
  await repeat(1, () => post(sender, last, "count"));
  sent.set(last, small + 1);
  assert.match((await post(sender, last, "count")).message ?? "", /too many messages of this shard wait for delivery/);
  const fresh = keysOn(hostAt(0), 6, "anew").find((key) => {
    return [...sent.keys()].every((other) => deployment.shardIdOf("wide", other) !== deployment.shardIdOf("wide", key));
  });
  assert.ok(fresh !== undefined);
  for (let i = 0; i < small; i++) await repeat(1, () => post(sender, fresh, "count"));
  sent.set(fresh, small);
  assert.match((await post(sender, fresh, "count")).message ?? "", /too many messages of this shard wait/);
  await cluster.restartHost(hostAt(0));
  for (const [target, count] of sent) await counts(target, count);
});

test("128 MiB of failed messages close 16 objects, and a type whose other objects have over 32 MiB", async () => {
  const first = keyOn(hostAt(1), "fail");
  const keys = Array.from({ length: 24 }, (_, i) => beside(first, "fail", i));
  const [largest, others] = [keys.slice(0, 16), keys.slice(16)];
  const [sender, near] = [keyOn(hostAt(2), "sender"), beside(first, "good")];
  let sent = 0;
  const fail = async (key: string, count: number): Promise<void> => {
    await repeat(count, (some) => post(sender, key, "fail", some));
    sent += count;
    await reaches("failed messages", sent, async () => (await statusOf(first)).failingCount);
  };
  const closed = async (): Promise<string[]> => {
    const refusals = await Promise.all(keys.map((key) => call(sender, "post", key, "count", [{}])));
    return keys.filter((_, i) => refusals[i]?.error !== undefined);
  };
  const ofOthers = beyond(32 * MIB, first) - 1;
  for (const [i, key] of others.entries()) await fail(key, Math.floor((ofOthers + i) / others.length));
  const ofLargest = beyond(128 * MIB, first) - 1 - ofOthers;
  for (const [i, key] of largest.entries()) await fail(key, Math.floor((ofLargest + i) / largest.length));
  await learn(sender, near);
  assert.deepEqual(await closed(), []);
  await fail(largest[0] ?? "", 1);
  await learn(sender, near);
  assert.deepEqual(await closed(), largest);
  await fail(others[0] ?? "", 1);
  await eventually("the type is closed", async () => (await closed()).length === keys.length, HANG_MS);
  assert.match((await post(sender, near, "count")).message ?? "", /objects of type box have failed/);
  assert.equal(await deployment.client("wide").drop({ type: "box" }), sent);
  await eventually("the type is open", async () => (await closed()).length === 0, HANG_MS);
});

test("at 384 MiB of failed messages a shard refuses all deliveries, until they are dropped", async () => {
  const target = keyOn(hostAt(0), "full");
  const senders = [...keysOn(hostAt(1), 4, "from"), ...keysOn(hostAt(2), 4, "from")];
  const [late = "", ...early] = senders;
  // Messages that were accepted while the target was away arrive although it closes.
  await hostAt(0).process.kill();
  const most = beyond(384 * MIB, target) - 1;
  for (const [i, sender] of early.entries()) {
    await repeat(Math.floor((most + i) / early.length), (some) => post(sender, target, "fail", some));
  }
  await cluster.restartHost(hostAt(0));
  const failing = async (): Promise<number> => (await statusOf(target)).failingCount;
  await reaches("failed messages", most, failing);
  // This sender has not heard yet that the target is closed.
  await repeat(1, () => post(late, target, "fail"));
  await reaches("failed messages", most + 1, failing);
  const healthy = beside(target, "good");
  await repeat(1, () => post(late, healthy, "count"));
  const delay = await eventually("a delivery is refused", async () => (await statusOf(late)).delays?.[0], HANG_MS);
  assert.match(delay.reason, /too many messages have failed or cannot send/);
  await counts(healthy, 0);
  assert.equal(await deployment.client("wide").drop({ type: "box", key: target }), most + 1);
  await counts(healthy, 1);
});

test("a request has a minute to arrive, and an Idempotency-Key is valid for five minutes", () => times);

/** Waits beside the other tests. */
async function checkTimes(): Promise<void> {
  const count = async () => {
    const answered = async () => (await deployment.http(hostAt(2), "main", "once").call("timed", "count", 0)).value;
    return await eventually("the call is answered", answered, HANG_MS);
  };
  const { port, pathname } = new URL(deployment.url(hostAt(2), "main", "timed", "takes"));
  const begin = () => {
    const socket = connect(Number(port), "127.0.0.1");
    socket.write(`POST ${pathname} HTTP/1.1\r\nHost: 127.0.0.1\r\nContent-Type: application/json\r\n`);
    socket.write("Content-Length: 3\r\n\r\n[1");
    return {
      socket,
      answer: once(socket, "data")
        .then(String)
        .finally(() => socket.destroy()),
    };
  };
  const [slow, stalled] = [begin(), begin()];
  const almost = sleep(290_000);
  assert.equal(await count(), 1);
  const over = sleep(315_000);
  await sleep(55_000);
  slow.socket.write("]");
  assert.match(await slow.answer, /^HTTP\/1.1 200/);
  assert.match(await stalled.answer, /^HTTP\/1.1 408/);
  await almost;
  assert.equal(await count(), 1);
  await over;
  // A shard removes old answers only while it runs commands.
  const hasExpired = async (): Promise<boolean> => {
    await deployment.node().call("timed", "give", {});
    await sleep(500);
    return (await count()) === 2;
  };
  await eventually("the key has expired", hasExpired, HANG_MS);
}
