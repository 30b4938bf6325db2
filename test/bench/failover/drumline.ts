/** Three hosts of one build with default settings. Half of the shards hold objects, and half run `kv`. */
import assert from "node:assert/strict";
import { join } from "node:path";
import { LocalCluster } from "../../../deploy/cli/local/local-cluster.js";
import type { ClientAccess, MasterClient, ShardClient, ShardRegistry } from "../../../shared/client/index.js";
import { hashKeyToSlot } from "../../../shared/codec/slots.js";
import { eventually } from "../../kit/wait.js";
import { exportOf } from "../accounts/drumline-driver.js";
import { DEFAULT_DOWN_AFTER_MS, serverVariablesOf } from "../accounts/drumline-servers.js";
import type { App, ObjectsModule } from "../workload/app.js";
import { callWhile } from "../workload/calls.js";
import { LONG_TIMEOUT, type Site, writeAppModule } from "../workload/deployment.js";
import type { Lane, Subject, Victim } from "./subject.js";

type Clients = typeof import("../../../shared/client/index.js");
type Kv = typeof import("../../../nodehost/apps/kv/kv-client.js");

const SIGNALS = { kill: "SIGKILL", crash: "SIGURG", freeze: "SIGSTOP" } as const;
const CONCURRENT_TRANSFERS = 16;

interface Running {
  readonly cluster: LocalCluster;
  readonly registry: ShardRegistry;
  readonly client: ShardClient;
}

async function startCluster(site: Site, hasTls: boolean): Promise<{ cluster: LocalCluster; access: ClientAccess }> {
  const { home, directory } = site;
  const certificates = join(directory, "certificates");
  const tlsFlags = hasTls ? ["--tls-dir", certificates] : [];
  const flags = ["--app-module", await writeAppModule(site), ...tlsFlags];
  const variables = serverVariablesOf(home);
  const NODE_OPTIONS = `${variables["NODE_OPTIONS"] ?? ""} --import ${new URL("crash.js", import.meta.url)}`;
  const cluster = new LocalCluster({
    directory,
    downAfterMs: DEFAULT_DOWN_AFTER_MS,
    program: join(home, "deploy", "drumline.cjs"),
    fixedHostPorts: true,
    masterFlags: tlsFlags,
    hostFlags: () => flags,
    hostProcess: { env: { ...variables, NODE_OPTIONS } },
  });
  // A frozen host would not notice that its parent has exited.
  process.prependOnceListener("exit", () => cluster.kill());
  if (hasTls) await cluster.run(["certificates", certificates, "127.0.0.1"]);
  await cluster.startBroker();
  await cluster.startMasters(1);
  await cluster.startHosts(3);
  const file = (name: string): string => join(certificates, "admin", name);
  const tls = { caFile: file("ca.crt"), certFile: file("tls.crt"), keyFile: file("tls.key") };
  return { cluster, access: hasTls ? { tls } : {} };
}

/** Returns a key for each shard of the new keyspace. */
async function createKeyspace(masters: MasterClient, app: string, count: number): Promise<Map<number, string>> {
  await eventually("the keyspace", () => masters.createKeyspace(app, { app, shards: count }));
  const { shards } = await masters.waitForKeyspace(app, LONG_TIMEOUT);
  const keys = new Map<number, string>();
  for (let number = 0; keys.size < count; number++) {
    const slot = hashKeyToSlot(`k${number}`);
    const { shardId } = shards.find((one) => one.firstSlot <= slot && slot <= one.lastSlot) ?? assert.fail();
    keys.set(shardId, `k${number}`);
  }
  return keys;
}

/** Moves each shard's leadership to the host whose number `hostOf` returns. Returns false if any had to move. */
async function moveLeaders(
  { cluster, registry, client }: Running,
  hostOf: (shardId: number) => number,
): Promise<boolean> {
  const moves = [...registry.shards.values()].flatMap(({ shardId, replicas, leaderReplicaId }) => {
    const leader = cluster.host(replicas.find(({ replicaId }) => replicaId === leaderReplicaId)?.hostId ?? "");
    const wanted = replicas.find(({ hostId }) => hostId === cluster.hosts[hostOf(shardId) % 3]?.hostId);
    if (wanted?.replicaId === leaderReplicaId) return [];
    return () => client.host(leader?.apiAddress ?? assert.fail()).transferLeader(shardId, wanted?.replicaId ?? 0);
  });
  await callWhile(
    CONCURRENT_TRANSFERS,
    (number) => number < moves.length,
    async (number) => moves[number]?.(),
  );
  return moves.length === 0;
}

function victimOf(running: Running, number: number): Victim {
  const { cluster, registry } = running;
  const host = cluster.hosts[number] ?? assert.fail();
  return {
    shardIds: [...registry.shards.keys()].filter((shardId) => shardId % 3 === number),
    async inflict(fault) {
      if (fault !== "transfer") host.process.signal(SIGNALS[fault]);
      else await moveLeaders(running, (shardId) => (shardId % 3 === number ? shardId + 1 + (shardId % 2) : shardId));
    },
    async recover(fault) {
      if (fault === "freeze") host.process.signal("SIGCONT");
      else if (fault !== "transfer") await host.process.exited.then(() => cluster.restartHost(host));
    },
  };
}

export async function startDrumline(site: Site, shards: number, hasTls: boolean): Promise<Subject> {
  const clients: Clients = await import(exportOf(site.home, "drumline/client"));
  const { KvClient }: Kv = await import(exportOf(site.home, "drumline/kv"));
  const { connect }: ObjectsModule = await import(exportOf(site.home, "drumline/objects"));
  const { cluster, access } = await startCluster(site, hasTls);
  const masters = new clients.MasterClient(
    cluster.masters.map(({ apiAddress }) => apiAddress),
    access,
  );
  await eventually("all hosts are up", async () => (await masters.status()).hosts.up === 3);
  const objectKeys = await createKeyspace(masters, "accounts", Math.ceil(shards / 2));
  const kvKeys = await createKeyspace(masters, "kv", Math.ceil(shards / 2));
  const addresses = cluster.hosts.map(({ apiAddress }) => apiAddress);
  const registry = await clients.ShardRegistry.open(addresses, access);
  const client = new clients.ShardClient(registry);
  const objects = await connect(addresses, { ...access, keyspace: "accounts" });
  const keyspace = await client.keyspace("kv");
  const account = (shardId: number) => objects.object<App["Account"]>("account", objectKeys.get(shardId) ?? "");
  const throughKeyspace = (shardId: number) =>
    new KvClient(client, shardId, { propose: (command) => keyspace.propose(kvKeys.get(shardId) ?? "", command) });
  const [objectIds, kvIds] = [[...objectKeys.keys()], [...kvKeys.keys()]];
  const lanes: Lane[] = [
    { shardIds: objectIds, isWrite: true, call: (shardId) => account(shardId).deposit(0) },
    { shardIds: objectIds, isWrite: false, call: (shardId) => account(shardId).balance(0) },
    { shardIds: kvIds, isWrite: true, call: (shardId) => throughKeyspace(shardId).append("n", "x") },
    { shardIds: kvIds, isWrite: true, call: (shardId) => new KvClient(client, shardId).append("n", "x") },
    { shardIds: kvIds, isWrite: false, call: (shardId) => new KvClient(client, shardId).get("absent") },
  ];
  const running = { cluster, registry, client };
  let rounds = 0;
  return {
    lanes,
    async nextVictim() {
      await eventually("healthy shards", async () =>
        (await masters.shards()).every(({ state }) => state === "healthy"),
      );
      await eventually("the hosts take turns in leading", () => moveLeaders(running, (shardId) => shardId));
      return victimOf(running, rounds++ % 3);
    },
    countWrites: async (shardId) =>
      objectKeys.has(shardId)
        ? await account(shardId).balance(0)
        : ((await new KvClient(client, shardId).get("n"))?.length ?? 0),
  };
}
