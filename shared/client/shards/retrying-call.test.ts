/** Tests the time that each attempt of a call gets. */

import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate as nextTurn, setTimeout as sleep } from "node:timers/promises";
import { VirtualWorld } from "../../../test/kit/virtual-world.js";
import { HANG_MS } from "../../../test/kit/wait.js";
import { silentLogger } from "../../env/env.js";
import { REAL_CLIENT_ENV } from "../../env/plain-env.js";
import { OpError } from "../../errors.js";
import { canRetryOnAnotherHost } from "../../retries/retry.js";
import { BacklogError, SilenceError } from "../hosts/call-stream.js";
import type { HostClient } from "../hosts/host-client.js";
import { OverloadedShards } from "./overloaded-shards.js";
import { QuickMethods } from "./quick-methods.js";
import { RetryScheduler } from "./retry-scheduler.js";
import { type ClientViewOfHosts, RetryingCall } from "./retrying-call.js";
import { SilentHosts } from "./silent-hosts.js";

const HOSTS: ClientViewOfHosts = {
  env: REAL_CLIENT_ENV,
  isClosed: () => false,
  epoch: () => 0,
  forwarders: () => [],
  silenceOf: () => undefined,
  isSucceeded: () => false,
  onTimeout() {},
  of: () => [{ address: "a" } as HostClient],
  onAnswer() {},
  onUnreachable() {},
  forget() {},
  quickMethods: new QuickMethods(),
  overloaded: new OverloadedShards(),
  retries: new RetryScheduler(REAL_CLIENT_ENV),
};

/** The time limits of the attempts of a call that fails with these errors, and then succeeds. */
async function limitsOf(errors: readonly OpError[], limitMs: number): Promise<number[]> {
  const limits: number[] = [];
  const call = async (_: HostClient, timeoutMs: number): Promise<void> => {
    const error = errors[limits.push(timeoutMs) - 1];
    if (error !== undefined) throw error;
  };
  await new RetryingCall(HOSTS, 1, undefined, { call, again: () => true, limitMs }).run(100 * HANG_MS);
  return limits;
}

test("a rejection by the client's own queue is final, unless the queue is only stalled", async () => {
  await assert.rejects(limitsOf([new BacklogError()], 2_000), BacklogError);
  const errors = [new BacklogError(true), new OpError("DL_ERR_SYSTEM_BUSY")];
  assert.deepEqual(await limitsOf(errors, 2_000), [2_000, 2_000, 2_000]);
});

test("a call that meets a failed host retries quickly, and then as soon as the shard has a new leader", async () => {
  const world = new VirtualWorld(1);
  const env = { ...REAL_CLIENT_ENV, ...world.hostEnv(silentLogger).env };
  const both = ["failed", "follower"].map((address) => ({ address }) as HostClient);
  const retries = new RetryScheduler(env);
  const hosts = { ...HOSTS, env, retries, of: () => both, forwarders: () => both, isSucceeded: () => true };
  const triedMs: number[] = [];
  const call = async ({ address }: HostClient): Promise<void> => {
    if (address === "failed") throw new OpError("DL_ERR_UNREACHABLE", address, { outcome: "rejected" });
    triedMs.push(Math.round(world.nowMs));
    if (world.nowMs < 200) throw new OpError("DL_ERR_NOT_LEADER");
  };
  const forward = (): Promise<void> => Promise.reject(new Error("forwarded to a host that has a successor"));
  env.timers.after(200, () => retries.onNewLeader(1));
  await world.until(new RetryingCall(hosts, 1, undefined, { call, forward, again: () => true }).run(10_000));
  assert.deepEqual(triedMs, [0, 2, 7, 17, 37, 77, 157, 200]);
});

test("a read that the client's own queue rejects tries each other replica once", async () => {
  const hosts = { ...HOSTS, of: () => ["a", "b", "c"].map((address) => ({ address }) as HostClient) };
  const tried: string[] = [];
  const call = async ({ address }: HostClient): Promise<void> => {
    if (tried.push(address) <= 3) throw new BacklogError();
  };
  const read = new RetryingCall(hosts, 1, undefined, { call, again: () => true, from: "random", share: 0.5 });
  await assert.rejects(read.run(HANG_MS), BacklogError);
  assert.deepEqual(tried, ["a", "b", "c"]);
});

test("a host's rejection for overload is retried until a call has failed that way, and is then final", async () => {
  const error = new OpError("DL_ERR_SYSTEM_BUSY", "", { fields: { reason: "overloaded" } });
  const hosts = { ...HOSTS, overloaded: new OverloadedShards(), of: () => [{ address: "a" } as HostClient] };
  const attemptsOf = async (timeoutMs: number, rejections: number): Promise<number> => {
    let attempts = 0;
    const call = () => (attempts++ < rejections ? Promise.reject(error) : Promise.resolve());
    await new RetryingCall(hosts, 1, undefined, { call, again: () => true }).run(timeoutMs).catch(() => {});
    return attempts;
  };
  assert.equal(await attemptsOf(HANG_MS, 1), 2);
  hosts.overloaded.onFailure(1, HANG_MS, REAL_CLIENT_ENV.now());
  assert.equal(await attemptsOf(HANG_MS, 1), 1);
  assert.equal(await attemptsOf(2 * HANG_MS, 1), 2, "a caller with a longer timeout");
});

test("a replica is avoided after a timeout only if it had the time to answer", async () => {
  const avoided: number[] = [];
  for (const limitMs of [249, 250]) {
    const call = () => Promise.reject(new OpError("DL_ERR_TIMEOUT"));
    const hosts = { ...HOSTS, onTimeout: () => void avoided.push(limitMs) };
    await assert.rejects(new RetryingCall(hosts, 1, undefined, { call, again: () => false, limitMs }).run(HANG_MS));
  }
  assert.deepEqual(avoided, [250]);
});

test("a replica is not avoided after the timeout of a proposal while its shard answers other proposals", async () => {
  const isAvoidedAfter = async (answerAgeMs: number, from: "leader" | "random" = "leader"): Promise<boolean> => {
    let [nowMs, isAvoided] = [0, false];
    const hosts = {
      ...HOSTS,
      env: { ...REAL_CLIENT_ENV, now: () => nowMs },
      overloaded: new OverloadedShards(),
      onTimeout: () => (isAvoided = true),
    };
    const propose = (call: () => Promise<void>) =>
      new RetryingCall(hosts, 1, undefined, { call, from, again: () => false }).run(1_000);
    const late = Promise.withResolvers<void>();
    const lateCall = propose(() => late.promise);
    nowMs = 1_000 - answerAgeMs;
    await propose(() => Promise.resolve());
    nowMs = 1_000;
    late.reject(new OpError("DL_ERR_TIMEOUT"));
    await assert.rejects(lateCall, { code: "DL_ERR_TIMEOUT" });
    return isAvoided;
  };
  assert.equal(await isAvoidedAfter(500), false);
  assert.equal(await isAvoidedAfter(501), true, "the state machine may hang");
  assert.equal(await isAvoidedAfter(0, "random"), true, "another replica may have answered a listing");
});

test("the full disk of a leader is the error of a call, even if a follower answers last", async () => {
  const hosts = { ...HOSTS, of: () => ["leader", "follower"].map((address) => ({ address }) as HostClient) };
  const call = async ({ address }: HostClient): Promise<void> => {
    if (address === "leader") throw new OpError("DL_ERR_DISK_FULL");
    await sleep(60);
    throw new OpError("DL_ERR_NOT_LEADER");
  };
  const attempts = new RetryingCall(hosts, 1, undefined, { call, again: canRetryOnAnotherHost });
  await assert.rejects(attempts.run(50), { code: "DL_ERR_DISK_FULL" });
});

test("a call to an unreachable host is offered to each other host until one can forward it", async () => {
  const hosts = ["a", "old", "new"].map((address) => ({ address }) as HostClient);
  const tried: string[] = [];
  const call = async ({ address }: HostClient): Promise<string> => {
    throw address === "a"
      ? new OpError("DL_ERR_UNREACHABLE", "a", { outcome: "rejected" })
      : new OpError("DL_ERR_NOT_LEADER");
  };
  const forward = async (forwarder: HostClient, address: string): Promise<string> => {
    tried.push(`${forwarder.address} to ${address}`);
    if (forwarder.address === "old") throw new OpError("DL_ERR_NOT_IMPLEMENTED");
    return "done";
  };
  const known = { ...HOSTS, of: () => hosts, forwarders: () => hosts };
  assert.equal(
    await new RetryingCall(known, 2, undefined, { call, forward, again: canRetryOnAnotherHost }).run(HANG_MS),
    "done",
  );
  assert.deepEqual(tried, ["old to a", "new to a"]);
});

test("after one silent host, a command goes only to a host that has answered a ping", async () => {
  const pinged: string[] = [];
  const hosts = ["a", "b", "c"].map((address) => {
    const liveness = { check: async () => void pinged.push(address) };
    return { address, connection: { liveness } } as unknown as HostClient;
  });
  const silenceOf = ({ address }: HostClient) =>
    address === "b" && pinged.includes("b")
      ? new OpError("DL_ERR_UNREACHABLE", "b", { outcome: "rejected" })
      : undefined;
  const silent = new SilentHosts();
  const sent: string[] = [];
  await new RetryingCall({ ...HOSTS, of: () => hosts, silenceOf }, 1, undefined, {
    call: async ({ address }) => {
      if (sent.push(address) === 1) throw new SilenceError({ isAnswered: false });
    },
    onError: (address, error) => silent.note(address, error),
    needsCheck: (address) => silent.needsCheck(address),
    again: () => true,
  }).run(HANG_MS);
  assert.deepEqual(
    [pinged, sent],
    [
      ["b", "c"],
      ["a", "c"],
    ],
  );
});

test("an object that is too new is asked for once on each replica, unless one may serve it later", async () => {
  const tooNew = new OpError("DL_ERR_VERSION", "", { fields: { reason: "tooNew" } });
  const hosts = { ...HOSTS, of: () => ["a", "b", "c"].map((address) => ({ address }) as HostClient) };
  const run = (last: OpError) => {
    const errors = [tooNew, tooNew, last];
    const call = () => (errors.length > 0 ? Promise.reject(errors.shift()) : Promise.resolve("second round"));
    return new RetryingCall(hosts, 1, undefined, { call, again: canRetryOnAnotherHost }).run(HANG_MS);
  };
  await assert.rejects(run(tooNew), tooNew);
  await assert.rejects(run(new OpError("DL_ERR_UNREACHABLE", "c", { outcome: "rejected" })), tooNew);
  assert.equal(await run(new OpError("DL_ERR_SHARD_NOT_READY")), "second round");
});

test("retries that are due together begin in their order, and let the event loop turn", async (t) => {
  t.mock.timers.enable({ apis: ["setTimeout"] });
  const retries = new RetryScheduler(REAL_CLIENT_ENV);
  for (const expected of [[128], [128, 129], [128, 256, 300]]) {
    const numbers = Array.from({ length: expected.at(-1) ?? 0 }, (_, number) => number);
    const begun: number[] = [];
    for (const number of numbers) retries.after(50, { endMs: Infinity, begin: () => begun.push(number) });
    t.mock.timers.tick(50);
    for (const count of expected) {
      await nextTurn();
      assert.equal(begun.length, count);
    }
    assert.deepEqual(begun, numbers);
  }
});

test("a retry whose deadline passes behind a backlog ends immediately, and only once", async (t) => {
  let nowMs = 0;
  t.mock.timers.enable({ apis: ["setTimeout"] });
  t.mock.method(performance, "now", () => nowMs);
  const retries = new RetryScheduler(REAL_CLIENT_ENV);
  const ended: number[] = [];
  for (let count = 0; count < 1_000; count++) retries.after(50, { endMs: Infinity, begin() {} });
  retries.after(50, { endMs: 200, begin: () => ended.push(nowMs) });
  t.mock.timers.tick(50);
  for (; nowMs < 1_000; nowMs += 100) await nextTurn();
  assert.deepEqual(ended, [200]);
});
