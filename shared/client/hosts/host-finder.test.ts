/** Which deployment a client talks to. */

import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { type MasterClientFactory, NodeHost, type NodeHostOptions } from "../../../nodehost/index.js";
import { SimBroker } from "../../../nodehost/testkit/bus/sim-broker.js";
import { CutHosts } from "../../../test/kit/cut-hosts.js";
import { Hosts, kvPut, SHARD } from "../../../test/kit/hosts.js";
import { createSteadyEnv } from "../../../test/kit/steady.js";
import { tempDir } from "../../../test/kit/temp.js";
import { eventually, HANG_MS } from "../../../test/kit/wait.js";
import { REAL_CLIENT_ENV } from "../../env/plain-env.js";
import { OpError } from "../../errors.js";
import { type KnownDeployment, newDevDeploymentId } from "../../types/deployment.js";
import { ShardClient, ShardRegistry } from "../index.js";
import { HostFinder } from "./host-finder.js";

const LONG_TIMEOUT = { timeoutMs: HANG_MS };

/** What each address answers: a deployment, or 0 for none. "down" fails immediately, and "silent" never answers. */
type World = Record<string, number | KnownDeployment | "down" | "silent">;

function deployment(deploymentId: number, foundingId = 0, ...ancestors: KnownDeployment[]): KnownDeployment {
  return { deploymentId, foundingId, ancestors };
}

function finderOf(world: World, seeds = Object.keys(world)) {
  const warnings: string[] = [];
  const told: string[] = [];
  const finder = new HostFinder(seeds, {
    env: REAL_CLIENT_ENV,
    ask: async (address) => {
      const answer = world[address] ?? "down";
      if (answer === "down") throw new OpError("DL_ERR_UNREACHABLE", address);
      if (answer === "silent") return await new Promise(() => {});
      return typeof answer === "number" ? deployment(answer) : answer;
    },
    known: () => Object.keys(world),
    onError: () => {},
    onDeployment: ({ deploymentId }, isMove) => told.push(`${deploymentId}${isMove ? " moved" : ""}`),
    warn: (text) => warnings.push(text),
  });
  const round = async (): Promise<string> => {
    const found: string[] = [];
    for await (const address of finder.candidates()) found.push(address);
    return found.sort().join("");
  };
  return { finder, round, warnings, told };
}

test("the client follows most seeds and warns once of the others; a host that names no deployment is accepted", async () => {
  const { round, warnings, told } = finderOf({ a: 7, b: 7, c: 9, d: 0, e: "down" });
  assert.deepEqual([await round(), await round(), told], ["abd", "abd", ["7"]]);
  assert.equal(warnings.length, 1);
  assert.match(warnings[0] ?? "", /does not use c: it belongs to deployment 9, but the client talks to deployment 7/);
});

test("without a majority it fails with both ids, and a seed that is named twice has one vote", async () => {
  const { round, told } = finderOf({ a: 7, b: "down", c: 9 }, ["a", "b", "c", "c"]);
  const message = /a belongs to deployment 7, c belongs to deployment 9/;
  await assert.rejects(round(), { code: "DL_ERR_DEPLOYMENT_MISMATCH", message });
  assert.deepEqual(told, []);
});

test("a silent seed is waited for only for a while", async () => {
  const { finder } = finderOf({ a: 7, b: "silent" });
  assert.deepEqual([(await finder.candidates().next()).value, finder.deployment.deploymentId], ["a", 7]);
});

test("the client moves only when no host of its deployment answers, and most of all seeds name one successor", async () => {
  const world: World = { a: 7, b: 7, c: 7, x: 7 };
  const { round, warnings, told } = finderOf(world, ["a", "b", "c"]);
  await round();
  const roundWith = (change: World): Promise<string> => {
    Object.assign(world, change);
    return round();
  };
  const [eight, nine] = [deployment(8, 0, deployment(7)), deployment(9, 0, deployment(7))];
  assert.equal(await roundWith({ a: nine, b: nine, c: nine }), "x", "a host that is no seed still answers");
  assert.equal(await roundWith({ b: "down", c: "down", x: "down" }), "", "one stranger, while the others are off");
  assert.equal(await roundWith({ b: eight }), "");
  assert.equal(await roundWith({ c: nine }), "ac");
  assert.deepEqual(told, ["7", "9 moved"]);
  assert.match(warnings.at(-1) ?? "", /no host of deployment 7 answers, and most seeds belong to its successor 9/);
});

test("the client stays away from a deployment that was not restored from its own, also if it has the same id", async () => {
  const own = deployment(7, 70);
  const world: World = { a: own, b: own };
  const { round, warnings, told } = finderOf(world);
  const roundWith = (found: KnownDeployment): Promise<string> => {
    Object.assign(world, { a: found, b: found });
    return round();
  };
  await round();
  const dev = deployment(newDevDeploymentId(REAL_CLIENT_ENV.random));
  for (const other of [deployment(9, 90), deployment(7, 71), deployment(9, 90, deployment(7, 71)), dev])
    assert.equal(await roundWith(other), "");
  assert.match(warnings.at(-1) ?? "", /--successor-of 7$/);
  assert.equal(await roundWith(deployment(7)), "ab", "a host that has not heard from its masters since an upgrade");
  assert.equal(await roundWith(own), "ab", "the data is back");
  assert.equal(await roundWith(deployment(7, 72, own, deployment(7, 71))), "ab");
  assert.deepEqual(told, ["7", "7 moved"]);
});

test("a client of drumline dev moves to the next one, and to nothing else", async () => {
  const [first, second] = [1, 2].map((n) => newDevDeploymentId({ hex: () => `${n}` }));
  const world: World = { a: first ?? 0, b: first ?? 0 };
  const { round, told } = finderOf(world);
  await round();
  for (const next of [9, second]) {
    Object.assign(world, { a: next, b: next });
    await round();
  }
  assert.deepEqual(told, [`${first}`, `${second} moved`]);
});

/** The options of a host whose masters say that it succeeds deployment 7. */
function successorOptions(): Partial<NodeHostOptions> {
  const nats = new SimBroker({ env: createSteadyEnv() }).createBus("host");
  const client: MasterClientFactory = (host) => ({
    name: "test",
    stop: async () => {},
    getDeploymentId: async () => 9,
    sendNodeHostInfo: async () => host.learnAncestry?.(deployment(9, 90, deployment(7))),
    handleMasterRequests: async () => {},
  });
  return { deploymentId: 9, master: { nats, client } };
}

async function openHost(t: TestContext, deploymentId: number): Promise<NodeHost> {
  const options = { raftAddress: "127.0.0.1:0", dataDir: await tempDir(), env: createSteadyEnv() };
  const host = await NodeHost.open({ ...options, apiAddress: "127.0.0.1:0", deploymentId });
  t.after(() => host.close());
  return host;
}

test("seeds of two deployments are refused, but not a host that may still adopt one", async (t) => {
  const [own, stranger, unused] = await Promise.all([openHost(t, 7), openHost(t, 9), openHost(t, 1)]);
  const opening = ShardRegistry.open([own.apiAddress, stranger.apiAddress], {}, LONG_TIMEOUT);
  await assert.rejects(opening, { code: "DL_ERR_DEPLOYMENT_MISMATCH", message: /deployment 7.*9|deployment 9.*7/ });
  (await ShardRegistry.open([own.apiAddress, unused.apiAddress], {}, LONG_TIMEOUT)).close();
});

test("a host of another deployment at a replica's address gets no write from a running client", async (t) => {
  const world = await CutHosts.open(t);
  const shards = new ShardClient(await world.registry());
  t.after(() => shards.close());
  const { apiAddress } = world.hosts.host(0);
  await world.hosts.host(0).close();
  const stranger = await Hosts.open(t, 1, { apiAddress, deploymentId: 9 });
  await stranger.startKv(1);
  await stranger.put(0, "a", "own");
  const write = shards.host(world.front(0).address).propose(SHARD, kvPut("a", "lost"), LONG_TIMEOUT);
  await assert.rejects(write, { code: "DL_ERR_DEPLOYMENT_MISMATCH", outcome: "rejected" });
  await assert.rejects(shards.propose(SHARD, kvPut("a", "lost"), { timeoutMs: 300 }));
  assert.equal(await stranger.get(0, "a"), "own");
});

test("after a restore the client moves with a warning, forgets the old shards, and its open calls end unknown", async (t) => {
  const warnings = t.mock.method(process, "emitWarning", () => {});
  const world = await CutHosts.open(t);
  const registry = await world.registry();
  const shards = new ShardClient(registry);
  t.after(() => shards.close());
  const ended = { code: "DL_ERR_DEPLOYMENT_MISMATCH", outcome: "unknown" };
  const open = [shards.propose(SHARD, "x", LONG_TIMEOUT), shards.watch(SHARD, "x", LONG_TIMEOUT).next()];
  const rejections = open.map((call) => assert.rejects(call, ended));
  const { apiAddress } = world.outsider;
  await Promise.all([world.outsider.close(), world.hosts.close()]);
  await Hosts.open(t, 1, { apiAddress, ...successorOptions() });
  await Promise.all(rejections);
  assert.equal(registry.shards.size, 0);
  assert.match(String(warnings.mock.calls.at(-1)?.arguments[0]), /moves to another deployment/);
  await eventually("the new deployment answers", () => shards.host(apiAddress).info(LONG_TIMEOUT));
});

test("after a move, neither a shard id nor a session of the old deployment reaches the shard that has the id now", async (t) => {
  t.mock.method(process, "emitWarning", () => {});
  const world = await CutHosts.open(t);
  const registry = await world.registry();
  const shards = new ShardClient(registry);
  t.after(() => shards.close());
  await world.hosts.startKv(3);
  const session = await shards.withSession(SHARD, LONG_TIMEOUT);
  const unread = shards.watch(SHARD, "x");
  const { apiAddress } = world.outsider;
  await Promise.all([world.outsider.close(), world.hosts.close()]);
  const stranger = await Hosts.open(t, 1, { apiAddress, ...successorOptions() });
  await stranger.startKv(1);
  await stranger.put(0, "a", "own");
  await eventually("the client has moved", () => registry.highestFormerShardId > 0);
  t.mock.method(registry, "addressesOf", () => [apiAddress]);
  const later = new ShardClient(registry);
  t.after(() => later.close());
  const write = kvPut("a", "foreign");
  const calls = [shards, later].flatMap((client) => [
    () => client.propose(SHARD, write),
    () => client.commit(SHARD, write),
    () => client.read(SHARD, "x"),
    () => client.watch(SHARD, "x").next(),
    () => client.withSession(SHARD),
  ]);
  for (const call of [...calls, () => session.propose(write), () => unread.next()])
    await assert.rejects(call, { code: "DL_ERR_DEPLOYMENT_MISMATCH" });
  assert.equal(await stranger.get(0, "a"), "own");
});
