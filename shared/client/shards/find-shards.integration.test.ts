/**
 * A client that finds a shard by name, on real hosts with masters (test/kit/deployment.ts), while hosts and masters
 * fail.
 */
import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { decodeKvAnswer, encodeKvQuery, encodeKvText } from "../../../nodehost/apps/index.js";
import { Deployment } from "../../../test/kit/deployment.js";
import { kvPut } from "../../../test/kit/hosts.js";
import { eventually } from "../../../test/kit/wait.js";
import type { RegistryShard } from "../../types/registry.js";
import { MASTER_SERVICE } from "../../wire/index.js";
import { type ReadFrom, ShardClient, ShardRegistry } from "../index.js";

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

/** Reads a linearizable value. The client retries by itself. */
async function get(client: ShardClient, shardId: number, from?: ReadFrom): Promise<string> {
  const bytes = await client.read(shardId, QUERY, { ...LONG_TIMEOUT, ...(from === undefined ? {} : { from }) });
  return Buffer.from(decodeKvAnswer(bytes ?? new Uint8Array([0])).bytes).toString();
}

/** Number of the leader's host, according to the registry. */
function leaderAt(d: Deployment, registry: ShardRegistry, shardId: number): Promise<number> {
  return eventually("a leader that runs is known", () => {
    const shard = registry.shards.get(shardId);
    const leader = shard?.replicas.find(({ replicaId }) => replicaId === shard.leaderReplicaId);
    return [...d.hosts].find(([, host]) => host.hostId === leader?.hostId)?.[0];
  });
}

function hostIdsOf(shard: RegistryShard | undefined): string[] {
  return (shard?.replicas ?? []).map((replica) => replica.hostId);
}

test("leaders move, a host dies and is replaced, masters and NATS are gone: the client continues", async (t) => {
  const d = await Deployment.open(t, 4);
  // Opened before the shard exists, so it must learn about the shard when it is created.
  const early = await openRegistry(t, [d.hosts.get(0)?.apiAddress ?? ""]);
  assert.deepEqual([early.hosts.size, early.shards.size], [4, 0]);
  // Retried while masters suspect hosts, which happens on a busy machine.
  await eventually("the shard is made", () =>
    d.call(MASTER_SERVICE.createShard, { app: "kv", voters: 3, key: "k", name: "orders" }),
  );
  const { shardId } = await early.waitFor({ name: "orders", app: "kv" }, LONG_TIMEOUT);
  assert.deepEqual(early.shardsOf({ name: "customers" }), []);

  // This registry follows the host that will be killed, so it must continue with another one.
  const first = await leaderAt(d, early, shardId);
  const registry = await openRegistry(t, [d.hosts.get(first)?.apiAddress ?? ""]);
  const client = clientOf(t, registry);
  // Proposals that are lost with a leader are sent again.
  const session = await client.withSession(shardId, LONG_TIMEOUT);
  await session.propose(kvPut("key", "1"), LONG_TIMEOUT);
  for (const from of ["leader", "nearest", "random"] as const) assert.equal(await get(client, shardId, from), "1");

  const wasLeader = await eventually("the leader goes elsewhere", async () => {
    const shard = registry.shards.get(shardId);
    const target = shard?.replicas.find(({ replicaId }) => replicaId !== shard.leaderReplicaId);
    const leader = d.hosts.get(await leaderAt(d, registry, shardId));
    await leader?.syncRequestLeaderTransfer(shardId, target?.replicaId ?? 0, LONG_TIMEOUT);
    return shard?.leaderReplicaId;
  });
  await eventually(
    "the registry knows",
    () => registry.shards.get(shardId)?.leaderReplicaId !== wasLeader || undefined,
  );
  await session.propose(kvPut("key", "2"), LONG_TIMEOUT);

  const lostHostId = d.hosts.get(first)?.hostId ?? "";
  await d.closeHost(first);
  await session.propose(kvPut("key", "3"), LONG_TIMEOUT);
  const isReplaced = (hostIds: readonly string[]): true | undefined =>
    (hostIds.length === 3 && !hostIds.includes(lostHostId)) || undefined;
  await eventually(
    "its replica is on another host",
    async () => {
      const { state, replicas } = await d.call(MASTER_SERVICE.getShard, { shardId });
      // The lost voter is removed first, and the shard survives another loss only when its successor votes.
      return state === "healthy" ? isReplaced(replicas.map((replica) => replica.hostId ?? "")) : undefined;
    },
    120_000,
  );
  await eventually("the registry knows it, too", () => isReplaced(hostIdsOf(registry.shards.get(shardId))));
  assert.equal(await get(client, shardId), "3");

  d.broker.down();
  for (const id of [...d.masters.keys()]) await d.closeMaster(id);
  await d.closeHost(await leaderAt(d, registry, shardId));
  await session.propose(kvPut("key", "4"), LONG_TIMEOUT);
  assert.equal(await get(client, shardId), "4");
  // An application that starts now gets what the hosts remember.
  const late = await openRegistry(
    t,
    [...d.hosts.values()].map((host) => host.apiAddress),
  );
  assert.deepEqual(hostIdsOf(late.shardsOf({ name: "orders" })[0]), hostIdsOf(registry.shards.get(shardId)));
  assert.equal(await get(clientOf(t, late), shardId), "4");
});
