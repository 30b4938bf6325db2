/** Calls, sessions and watches that follow a name, in virtual time. Above all: a write never runs on two shards. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { VirtualWorld } from "../../../test/kit/virtual-world.js";
import { silentLogger } from "../../env/env.js";
import { OpError } from "../../errors.js";
import { RegistryTable } from "../../registry/index.js";
import type { ShardId } from "../../types/ids.js";
import type { Presence } from "../../types/registry.js";
import { createNamedSessionCalls } from "./named-session.js";
import { ObjectAttempt } from "./object-attempt.js";
import type { SessionCalls } from "./session-calls.js";
import { ShardDirectory } from "./shard-directory.js";
import { ShardSession } from "./shard-session.js";
import { TargetFollower } from "./target-follower.js";

const LIMIT = { timeoutMs: 5_000 };
const sealed = (outcome: "rejected" | "unknown" = "rejected") => new OpError("DL_ERR_SHARD_SEALED", "", { outcome });

/** Shard 1 has the name "acme". `masters.presence` is the masters' answer to every question. */
function open() {
  const world = new VirtualWorld(1);
  const env = world.hostEnv(silentLogger).env;
  const table = new RegistryTable();
  const masters: { presence: Presence | undefined; questions: number } = { presence: "present", questions: 0 };
  const directory = new ShardDirectory(table, env, async () => {
    masters.questions += 1;
    return masters.presence;
  });
  const publish = (names: Record<ShardId, string>, removedShardIds: ShardId[] = []): void => {
    const fields = { app: "kv", configChangeIndex: 0, leaderReplicaId: 0, leaderTerm: 0, replicas: [] };
    const shards = Object.entries(names).map(([id, name]) => ({ ...fields, shardId: Number(id), name }));
    directory.onRemoved(removedShardIds);
    table.apply({
      revision: 1,
      hosts: [],
      removedHostIds: [],
      shards,
      removedShardIds,
      isCurrent: true,
      isComplete: true,
    });
  };
  const replace = (): void => publish({ 1: "acme.replaced-1", 2: "acme" });
  publish({ 1: "acme" });
  return {
    world,
    env,
    masters,
    directory,
    publish,
    replace,
    follower: new TargetFollower(env),
    acme: directory.targetOf("acme"),
  };
}

test("a call that a sealed shard has rejected waits for the name to move", async () => {
  const { world, env, follower, acme, replace, masters } = open();
  env.timers.after(700, replace);
  const call = follower.call(acme, LIMIT, async (shardId, limit) => {
    if (shardId === 1) throw sealed();
    return [shardId, limit?.timeoutMs];
  });
  assert.deepEqual(await world.until(call), [2, 4_300]);
  assert.equal(masters.questions, 1, "the registry may have missed the change");
});

test("if the name does not move, the call fails with the seal's error at its timeout", async () => {
  const { world, follower, acme } = open();
  const call = follower.call(acme, LIMIT, () => Promise.reject(sealed()));
  await assert.rejects(world.until(call), { code: "DL_ERR_SHARD_SEALED", outcome: "rejected" });
});

test("a write with an unknown outcome is not repeated on the replacement", async () => {
  const { world, follower, acme, replace } = open();
  const sent: ShardId[] = [];
  const call = follower.call(acme, LIMIT, async (shardId) => {
    sent.push(shardId);
    replace();
    throw sealed("unknown");
  });
  await assert.rejects(world.until(call), { outcome: "unknown" });
  assert.deepEqual(sent, [1]);
});

test("a session does not retry a proposal on the replacement, and opens anew for the next one", async () => {
  const { world, follower, acme, replace } = open();
  const env = world.hostEnv(silentLogger).env;
  const sent: string[] = [];
  const callsOf = (shardId: ShardId): SessionCalls => ({
    env,
    firstAddress: () => "a",
    open: async () => ({ shardId, clientId: "7", seriesId: 1, respondedTo: 0 }),
    propose: async ({ command }, _, again) => {
      sent.push(`${Buffer.from(command)} on ${shardId}`);
      if (shardId === 2) return { value: 0, data: command, index: 1 };
      const lost = new OpError("DL_ERR_TIMEOUT");
      again(lost);
      throw lost;
    },
    close: async () => {},
  });
  const session = await world.until(ShardSession.open(createNamedSessionCalls(env, follower, acme, callsOf), LIMIT));
  await assert.rejects(session.propose("pay"), { outcome: "unknown" });
  replace();
  await assert.rejects(session.retry(), { code: "DL_ERR_SESSION_NOT_FOUND", outcome: "unknown" });
  await world.until(session.propose("next"));
  assert.deepEqual(sent, ["pay on 1", "next on 2"]);
});

test("an object call moves to the replacement only if no attempt can have run", () => {
  const keys = {
    keyspace: "acme",
    locate: () => 2,
    childOf: () => undefined,
    mayBeReplaced: () => true,
    isDeleted: () => false,
    deletionOf: () => undefined,
  };
  const id = { client: "c", number: 1, latestMs: 1, confirmed: 0 };
  const call = { shardId: 1, type: "account", key: "a", name: "pay", args: new Uint8Array(0), id, caller: undefined };
  const rejected = new ObjectAttempt(() => {}, call, undefined, keys);
  rejected.onError("host", sealed());
  assert.deepEqual([rejected.again(sealed()), rejected.locate()], [true, 2]);
  const inDoubt = new ObjectAttempt(() => {}, call, undefined, keys);
  inDoubt.onError("host", new OpError("DL_ERR_TIMEOUT"));
  assert.deepEqual([inDoubt.again(sealed()), inDoubt.locate()], [false, 1]);
  assert.equal(Object(inDoubt.explain(sealed())).outcome, "unknown");
});

test("an unknown name fails immediately only if the masters say so", async () => {
  const { world, env, follower, directory, masters, publish } = open();
  const call = (name: string) => world.until(follower.call(directory.targetOf(name), LIMIT, async (id) => id));
  env.timers.after(100, () => publish({ 3: "new" }));
  assert.equal(await call("new"), 3);
  masters.presence = undefined;
  await assert.rejects(call("typo"), { code: "DL_ERR_SHARD_NOT_READY" });
  const sinceMs = env.now();
  publish({}, [1]);
  await assert.rejects(call("acme"), { code: "DL_ERR_SHARD_DELETED" });
  masters.presence = "absent";
  await assert.rejects(call("typo"), { code: "DL_ERR_SHARD_NOT_FOUND" });
  assert.equal(env.now(), sinceMs);
});

test("a call that names the sealed old shard fails immediately", async () => {
  const { world, env, follower, directory, replace } = open();
  replace();
  const beganMs = env.now();
  const call = follower.call(directory.targetOf("acme.replaced-1"), LIMIT, () => Promise.reject(sealed()));
  await assert.rejects(world.until(call), { code: "DL_ERR_SHARD_SEALED" });
  assert.equal(env.now(), beganMs);
});
