/** Exactly-once proposals of `ShardClient.keyspace`, on real processes and with many clients. */
import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { setTimeout } from "node:timers/promises";
import type { Deadline } from "../../deploy/cli/local/deadline.js";
import { CREATE_SHARDS_TIMEOUT_MS, LocalCluster } from "../../deploy/cli/local/local-cluster.js";
import { decodeKvNumber } from "../../nodehost/apps/index.js";
import { ShardClient, type ShardKeyspace, ShardRegistry } from "../../shared/client/index.js";
import { isOpError } from "../../shared/errors.js";
import { LIMITS } from "../../shared/limits.js";
import { MASTER_SERVICE } from "../../shared/wire/index.js";
import { oldBuild, PREVIOUS } from "../compat/old-build.js";
import { Deployment } from "../kit/deployment.js";
import { limitOf, MAIN, tempDir } from "../kit/end-to-end.js";
import { kvAppend, readText } from "../kit/kv-keyspace.js";
import { eventually, HANG_MS } from "../kit/wait.js";

const LONG_TIMEOUT = { timeoutMs: HANG_MS };
const CALLERS_PER_SHARD = 64;
const SESSION_TIMEOUT_MS = 1_000;

/** One proposal. `length` is its result: the length of the key's value after the append. */
interface Call {
  readonly outcome: "answered" | "applied" | "unknown" | "rejected";
  readonly length?: number;
}

/** Each caller appends "0,", "1,", "2," and so on to a key of its own. */
class Appenders {
  readonly calls = new Map<string, Call[]>();
  answered = 0;
  readonly #keyspace: ShardKeyspace;
  readonly #limit: Deadline;

  constructor(keyspace: ShardKeyspace, limit: Deadline) {
    this.#keyspace = keyspace;
    this.#limit = limit;
    for (const shardId of keyspace.shardIds) {
      const wanted = this.calls.size + CALLERS_PER_SHARD;
      for (let at = 0; this.calls.size < wanted; at++) {
        if (keyspace.shardOf(`key ${at}`) === shardId) this.calls.set(`key ${at}`, []);
      }
    }
  }

  /** Keeps all callers busy before, during and after the fault. */
  async during(fault: () => Promise<unknown>): Promise<void> {
    const state = { isRunning: true };
    const callers = [...this.calls].map(async ([key, calls]) => {
      while (state.isRunning) calls.push(await this.#append(key, calls.length));
    });
    try {
      await this.#progress();
      await fault();
      await this.#progress();
    } finally {
      state.isRunning = false;
      await Promise.all(callers);
    }
  }

  async verify(): Promise<void> {
    for (const [key, calls] of this.calls) {
      const value = await readText(this.#keyspace, key);
      const ends = new Map<number, number>();
      for (const { 0: text, index } of value.matchAll(/\d+,/g)) {
        assert.ok(!ends.has(Number.parseInt(text, 10)), `${key}: ${text} was applied twice`);
        ends.set(Number.parseInt(text, 10), index + text.length);
      }
      for (const [number, { outcome, length }] of calls.entries()) {
        const what = `${key}: call ${number} was ${outcome}`;
        if (outcome === "answered") assert.equal(ends.get(number), length, what);
        else if (outcome !== "unknown") assert.equal(ends.has(number), outcome === "applied", what);
      }
    }
  }

  async #append(key: string, number: number): Promise<Call> {
    try {
      // Some calls give up before an election ends, so that their sessions continue after an unknown outcome.
      const timeoutMs = number % 4 === 0 ? 300 : 20_000;
      const { data } = await this.#keyspace.propose(key, kvAppend(key, `${number},`), { timeoutMs });
      this.answered += 1;
      return { outcome: "answered", length: decodeKvNumber(data) };
    } catch (error) {
      if (!isOpError(error)) throw error;
      return { outcome: error.outcome };
    }
  }

  async #progress(): Promise<void> {
    const wanted = this.answered + 5 * this.calls.size;
    await this.#limit.until("more proposals are answered", () => this.answered >= wanted);
  }
}

async function startKeyspace(t: TestContext, app: string, program: string) {
  const limit = limitOf(t);
  const hostFlags = () => ["--session-timeout", `${SESSION_TIMEOUT_MS}ms`];
  const directory = await tempDir();
  const cluster = new LocalCluster({ directory, downAfterMs: 60_000, program, hostFlags, fixedHostPorts: true });
  t.after(() => cluster.stop());
  await cluster.startBroker();
  await cluster.startMasters(1);
  await cluster.startHosts(3);
  await limit.until("the keyspace is created", () =>
    cluster.control.createKeyspace("tasks", { app, shards: 2, timeoutMs: CREATE_SHARDS_TIMEOUT_MS }),
  );
  await cluster.control.waitForKeyspace("tasks", LONG_TIMEOUT);
  const registry = await ShardRegistry.open(
    cluster.hosts.map(({ apiAddress }) => apiAddress),
    {},
    LONG_TIMEOUT,
  );
  const client = new ShardClient(registry);
  t.after(() => [client, registry].map((open) => open.close()));
  return { limit, cluster, registry, client, tasks: await client.keyspace("tasks", LONG_TIMEOUT) };
}

async function survivesFaults(t: TestContext, app: string, program: string): Promise<void> {
  const { limit, cluster, registry, client, tasks } = await startKeyspace(t, app, program);
  const load = new Appenders(tasks, limit);
  const leaderOf = (shardId: number) => client.host(registry.addressesOf(shardId)[0] ?? "");
  const moveLeader = async (shardId: number) => {
    const { replicas = [], leaderReplicaId } = registry.shards.get(shardId) ?? {};
    const target = replicas.find(({ replicaId }) => replicaId !== leaderReplicaId);
    return await leaderOf(shardId).transferLeader(shardId, target?.replicaId ?? 0);
  };
  /** Closes the sessions of the latest entries behind the client's back, as an eviction does. */
  const evict = async (shardId: number): Promise<void> => {
    const host = leaderOf(shardId);
    const { index } = await client.propose(shardId, kvAppend("marker", "."));
    const { entries } = await host.queryRaftLog(shardId, { firstIndex: index - 100, lastIndex: index });
    const clientIds = new Set(entries.flatMap(({ clientId }) => clientId || []));
    const close = (clientId: string) => host.closeSession({ shardId, clientId, seriesId: 1, respondedTo: 0 });
    await Promise.any([...clientIds].map(close));
  };
  const kill = async (addresses: readonly string[]): Promise<void> => {
    const hosts = cluster.hosts.filter(({ apiAddress }) => addresses.includes(apiAddress));
    await Promise.all(hosts.map((host) => host.process.kill()));
    await Promise.all(hosts.map((host) => cluster.restartHost(host)));
  };

  for (const shardId of tasks.shardIds) {
    await load.during(() => limit.until("the leader moves", () => moveLeader(shardId)));
    await load.during(() => limit.until("sessions are evicted", () => evict(shardId).then(() => true)));
    await load.during(() => kill([leaderOf(shardId).address]));
  }
  await load.during(() => kill(cluster.hosts.map(({ apiAddress }) => apiAddress)));
  // The idle sessions expire meanwhile.
  await setTimeout(3 * SESSION_TIMEOUT_MS);
  await load.during(async () => {});
  await load.verify();
  const counts: Record<string, number> = {};
  for (const { outcome } of [...load.calls.values()].flat()) counts[outcome] = (counts[outcome] ?? 0) + 1;
  t.diagnostic(JSON.stringify(counts));
}

test("in memory, no proposal is lost or applied twice through kills, leader moves and expired sessions", (t) =>
  survivesFaults(t, "kv", MAIN));

test("on disk, no proposal is lost or applied twice through kills, leader moves and expired sessions", (t) =>
  survivesFaults(t, "kv-disk", MAIN));

test("the same holds with the masters and hosts of the previous release", async (t) =>
  survivesFaults(t, "kv", (await oldBuild(PREVIOUS)).main));

test("100 clients with 64 callers each stay within the session limit, and release their sessions", async (t) => {
  const d = await Deployment.open(t, 1);
  const host = d.hosts.get(0) ?? assert.fail();
  await eventually("the keyspace is created", () =>
    d.call(MASTER_SERVICE.createKeyspace, { name: "tasks", app: "kv", voters: 1, shards: 1 }),
  );
  const registry = await ShardRegistry.open([host.apiAddress], {}, LONG_TIMEOUT);
  const clients = Array.from({ length: 100 }, () => new ShardClient(registry));
  t.after(() => [...clients, registry].map((open) => open.close()));
  const keyspaces = await Promise.all(clients.map((client) => client.keyspace("tasks", LONG_TIMEOUT)));
  const [tasks = assert.fail()] = keyspaces;
  const sessions = (): number => Reflect.get(host, "calls").running(tasks.shardOf("")).rsm.sessionAges.size;

  const callers = Array.from({ length: CALLERS_PER_SHARD });
  for (const keyspace of keyspaces)
    await Promise.all(callers.map(() => keyspace.propose("all", kvAppend("all", "."), LONG_TIMEOUT)));
  assert.equal((await readText(tasks, "all")).length, clients.length * CALLERS_PER_SHARD);
  assert.equal(sessions(), 400);
  assert.ok(sessions() < LIMITS.sessionsPerShardMax);

  for (const client of clients) {
    const left = sessions() - 4;
    client.close();
    await eventually("the client's sessions are closed", () => sessions() === left || undefined, 30_000);
  }
});
