/** How a ShardRegistry follows hosts, and its errors when no host is reachable. See also find-shards.integration.test.ts. */
import assert from "node:assert/strict";
import { Socket } from "node:net";
import { type TestContext, test } from "node:test";
import { Server } from "@grpc/grpc-js";
import { encodeKvQuery, encodeKvText, kvApp } from "../../../nodehost/apps/index.js";
import { bindServer } from "../../../nodehost/index.js";
import { codeIs } from "../../../test/kit/deployment.js";
import { Hosts, kvPut, SHARD } from "../../../test/kit/hosts.js";
import { eventually } from "../../../test/kit/wait.js";
import { OpError } from "../../errors.js";
import type { RegistryChange, RegistryHost } from "../../types/registry.js";
import {
  createGrpcHandlers,
  type GrpcHandlers,
  NODE_HOST_SERVICE,
  presenceToWire,
  registryChangeToWire,
} from "../../wire/index.js";
import { ShardClient, ShardRegistry } from "../index.js";

/** On a busy machine elections may take long. */
const LONG_TIMEOUT = { timeoutMs: 60_000 };
const QUERY = encodeKvQuery({ op: "get", key: encodeKvText("key") });

async function openRegistry(t: TestContext, addresses: readonly string[]): Promise<ShardRegistry> {
  const registry = await ShardRegistry.open(addresses, {}, LONG_TIMEOUT);
  t.after(() => registry.close());
  return registry;
}

function clientOf(t: TestContext, registry: ShardRegistry): ShardClient {
  const client = new ShardClient(registry);
  t.after(() => client.close());
  return client;
}

/**
 * A host that restarts several times. `lives` is what it knows after each start, and `next` a change that follows.
 * `restart` ends the open streams. `others` are the handlers of further calls.
 */
async function restartingHost(
  t: TestContext,
  lives: readonly Partial<RegistryChange>[],
  next?: Partial<RegistryChange>,
  others: Partial<GrpcHandlers<typeof NODE_HOST_SERVICE>> = {},
) {
  const nothing = { revision: 0, hosts: [], removedHostIds: [], shards: [], removedShardIds: [], isComplete: false };
  const state = { life: 0, restart: (): void => {} };
  const watchRegistry: GrpcHandlers<typeof NODE_HOST_SERVICE>["watchRegistry"] = async function* () {
    const ended = new Promise<void>((resolve) => {
      state.restart = resolve;
    });
    state.life += 1;
    yield registryChangeToWire({ ...nothing, isCurrent: true, ...lives[state.life - 1] });
    if (next !== undefined) yield registryChangeToWire({ ...nothing, isCurrent: true, ...next });
    await ended;
  };
  const handlers = { watchRegistry, ...others } as GrpcHandlers<typeof NODE_HOST_SERVICE>;
  const service = Object.fromEntries(Object.entries(NODE_HOST_SERVICE).filter(([name]) => name in handlers));
  const server = new Server();
  server.addService(
    service,
    createGrpcHandlers(service as typeof NODE_HOST_SERVICE, handlers, () => {}),
  );
  const address = await bindServer(server, "127.0.0.1:0");
  t.after(() => server.forceShutdown());
  return { address, restart: () => state.restart(), lives: () => state.life };
}

test("shards are removed from the registry only by a host that has the complete registry", async (t) => {
  const replicas = [{ replicaId: 1, hostId: "a", role: "voter" as const }];
  const rest = { app: "kv", configChangeIndex: 1, leaderReplicaId: 1, leaderTerm: 1, replicas };
  const [one, two] = [1, 2].map((shardId) => ({ shardId, name: `s${shardId}`, ...rest }));
  assert.ok(one !== undefined && two !== undefined);
  const host = await restartingHost(t, [
    { revision: 1, shards: [one, two], isComplete: true },
    { revision: 2 },
    { revision: 3, shards: [two], isComplete: true },
  ]);
  const registry = await openRegistry(t, [host.address]);
  const shardsAt = async (revision: number): Promise<number[]> => {
    await eventually(`revision ${revision}`, () => registry.revision === revision || undefined);
    return [...registry.shards.keys()];
  };
  assert.deepEqual(await shardsAt(1), [1, 2]);
  host.restart();
  assert.deepEqual(await shardsAt(2), [1, 2]);
  host.restart();
  assert.deepEqual(await shardsAt(3), [2]);
});

test("a shard that is renamed and moved while the client is away stays reachable by its id", async (t) => {
  const rest = { shardId: 1, app: "kv", configChangeIndex: 1, leaderReplicaId: 1, leaderTerm: 1 };
  const life = (revision: number, name: string, hostId: string) => {
    const replicas = [{ replicaId: 1, hostId, role: "voter" as const }];
    return { revision, shards: [{ ...rest, name, replicas }], isComplete: true };
  };
  const host = await restartingHost(t, [life(1, "small", "a"), life(2, "renamed", "b"), life(2, "renamed", "b")]);
  const registry = await openRegistry(t, [host.address]);
  const client = clientOf(t, registry);
  host.restart();
  await eventually("the change has arrived", () => registry.revision === 2);
  await assert.rejects(client.read(1, QUERY, { timeoutMs: 1 }), codeIs("DL_ERR_UNREACHABLE"));
});

for (const target of ["name", "id"]) {
  test(`a call by ${target} to a sealed shard makes the client leave a host that does not hear from the masters`, async (t) => {
    const hosts: RegistryHost[] = [];
    const replicas = [{ replicaId: 1, hostId: "informed", role: "voter" as const }];
    const shard = { name: "acme", app: "kv", configChangeIndex: 1, leaderReplicaId: 1, leaderTerm: 1, replicas };
    const life = (shardId: number) => [{ revision: shardId, hosts, shards: [{ ...shard, shardId }], isComplete: true }];
    const cutOff = await restartingHost(t, life(1), undefined, { getPresence: async () => ({}) });
    const informed = await restartingHost(t, life(2), undefined, {
      getPresence: async () => ({ presence: presenceToWire("present") }),
      openSession: async ({ shardId }) => {
        throw new OpError(shardId === 1 ? "DL_ERR_SHARD_SEALED" : "DL_ERR_INVALID_OPERATION", `shard ${shardId}`);
      },
    });
    for (const [hostId, { address }] of Object.entries({ cutOff, informed }))
      hosts.push({ hostId, raftAddress: address, apiAddress: address, incarnation: 1 });
    const registry = await openRegistry(t, [cutOff.address]);
    const opening = clientOf(t, registry).withSession(target === "id" ? 1 : "acme", LONG_TIMEOUT);
    await assert.rejects(opening, codeIs(target === "id" ? "DL_ERR_SHARD_SEALED" : "DL_ERR_INVALID_OPERATION"));
    await eventually("the registry has the replacement", () => registry.shardsOf({ name: "acme" })[0]?.shardId === 2);
  });
}

test("the reply to a write names the leader, whichever host was asked", async (t) => {
  const cluster = await Hosts.open(t, 3, { apiAddress: "127.0.0.1:0", apps: [kvApp()] });
  await cluster.startKv(3);
  const client = new ShardClient(async () => []);
  t.after(() => client.close());
  for (const at of [0, 1, 2]) {
    await eventually("the answer names the leader", async () => {
      const answer = await client.host(cluster.host(at).apiAddress).propose(SHARD, kvPut("key", "1"), LONG_TIMEOUT);
      return answer.leader?.replicaId === (await cluster.leader()) + 1 || undefined;
    });
  }
});

test("opening fails with a typed error and the reason if no host replies", async (t) => {
  const nobody = ShardRegistry.open(["127.0.0.1:1"], {}, { timeoutMs: 300 });
  await assert.rejects(nobody, codeIs("DL_ERR_UNREACHABLE", /127\.0\.0\.1:1/));
  await assert.rejects(ShardRegistry.open([]), codeIs("DL_ERR_INVALID_ARGUMENT"));
  const signal = AbortSignal.abort();
  await assert.rejects(ShardRegistry.open(["127.0.0.1:1"], {}, { signal }), codeIs("DL_ERR_ABORTED"));

  const cluster = await Hosts.open(t, 1, { apiAddress: "127.0.0.1:0", apps: [kvApp()] });
  const registry = await openRegistry(t, [cluster.host(0).apiAddress]);
  await assert.rejects(registry.waitFor({ name: "x" }, { timeoutMs: 50 }), codeIs("DL_ERR_SHARD_NOT_FOUND", /"x"/));
  const client = clientOf(t, registry);
  await assert.rejects(client.read(7, QUERY, { timeoutMs: 50 }), codeIs("DL_ERR_UNREACHABLE", /shard 7/));
  const waiting = registry.waitFor({ name: "x" }, LONG_TIMEOUT);
  registry.close();
  await assert.rejects(waiting, (error) => error instanceof OpError && error.code === "DL_ERR_CLOSED");
});

test("a client takes the time from its hosts, so its own clock does not matter", async (t) => {
  const timeMs = Date.now() + 3_600_000;
  const host = await restartingHost(t, [{ timeMs }, {}]);
  const registry = await openRegistry(t, [host.address]);
  const isClose = (): boolean => registry.time() >= timeMs && registry.time() < timeMs + LONG_TIMEOUT.timeoutMs;
  assert.ok(isClose(), `${registry.time() - timeMs} ms`);
  host.restart();
  await eventually("the host is followed again", () => host.lives() === 2);
  assert.ok(isClose(), "a host of 0.1 tells no time");
});

test("a message that has waited, as in a frozen process, does not set the time back", async (t) => {
  const timeMs = Date.now();
  const host = await restartingHost(t, [{ timeMs }], { revision: 2, timeMs: timeMs - 100_000 });
  const registry = await openRegistry(t, [host.address]);
  await eventually("the change has arrived", () => registry.revision === 2);
  assert.ok(registry.time() >= timeMs, `${registry.time() - timeMs} ms`);
});

test("a new client makes all its connections concurrently, and none for the registry or the first call", async (t) => {
  const hosts: RegistryHost[] = [];
  const seeds = [(await restartingHost(t, [{ hosts }])).address, (await restartingHost(t, [{ hosts }])).address];
  hosts.push(
    ...seeds.map((apiAddress, i) => ({ hostId: `h${i}`, raftAddress: apiAddress, apiAddress, incarnation: 1 })),
  );
  const { mock } = t.mock.method(Socket.prototype, "connect");
  const registry = ShardRegistry.create(seeds, {});
  t.after(() => registry.close());
  const client = clientOf(t, registry);
  await client.connectDuring(registry.start(LONG_TIMEOUT), seeds);
  assert.equal(mock.callCount(), 4);
  for (const address of seeds) await client.host(address).connection.ready(LONG_TIMEOUT.timeoutMs);
  assert.equal(mock.callCount(), 4);
});
