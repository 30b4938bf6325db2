/** A master and three hosts with default settings, and a keyspace of accounts. */
import assert from "node:assert/strict";
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { LocalCluster, type LocalClusterNode } from "../../../deploy/cli/local/local-cluster.js";
import { connect } from "../../../nodehost/objects.js";
import { HostClient, type ManagedShard } from "../../../shared/client/index.js";
import { isOpError } from "../../../shared/errors.js";
import type { ObjectStorage } from "../../../shared/types/storage.js";
import { eventually } from "../../kit/wait.js";
import { application, serverVariablesOf, spreadLeaders } from "../accounts/drumline-servers.js";
import { type Begin, LONG_TIMEOUT, type Place, recordOf, type Subject, until } from "./subject.js";

const HOSTS = 3;
/** Longer than the restart of a host. */
const DOWN_AFTER_MS = 20_000;
/** This many keys reach every shard. */
const PROBES = 200;

interface Account {
  deposit(amount: number): Promise<number>;
  balance(): Promise<number>;
}

/** `home` is the folder of a package, or of a built checkout. */
export async function startDrumline(home: string, storage: ObjectStorage, place: Place): Promise<Subject> {
  const cluster = await startCluster({ home, code: application(home) }, place);
  await createKeyspace(cluster, storage);
  const connectAll = () => connect(cluster.liveHosts.map(({ apiAddress }) => apiAddress));
  let client = await connectAll();
  place.defer(() => client.close());
  const at = (number: number): Account => client.object("account", `a${number}`) as unknown as Account;
  return {
    async create(numbers) {
      await client.import(numbers.map((number) => ({ type: "account", key: `a${number}`, state: recordOf(number) })));
    },
    deposit: (number) => at(number).deposit(1),
    balance: (number) => at(number).balance(),
    spreadLeaders: () => spreadLeaders(cluster.liveHosts.map(({ apiAddress }) => apiAddress)),
    pids: () => cluster.liveHosts.map(({ process }) => process.pid),
    work: {
      snapshot: () => snapshot(cluster),
      backup: () => backup(cluster, join(place.directory, "backups")),
      split: () => split(cluster),
      rolling: () => restartEach(cluster),
      failover: () => failover(cluster),
      repair: (begin) => repair(cluster, begin),
    },
    async kill() {
      const hosts = cluster.liveHosts;
      await client.close();
      await Promise.all(hosts.map(({ process }) => process.kill()));
      return async () => {
        await Promise.all(hosts.map((host) => cluster.restartHost(host)));
        client = await eventually("a connection", connectAll);
        // A write needs a majority, and these numbers are not in the sample that is checked.
        const numbers = Array.from({ length: PROBES }, (_, probe) => 2 * probe + 1);
        await Promise.all(numbers.map((number) => until(async () => (await at(number).deposit(1)) > 0)));
      };
    },
  };
}

export interface Servers {
  readonly home: string;
  /** The module of the app `accounts`. */
  readonly code: string;
  readonly heapMiB?: number;
  readonly downAfterMs?: number;
}

export async function startCluster(
  { home, code, heapMiB, downAfterMs = DOWN_AFTER_MS }: Servers,
  { directory, defer }: Place,
): Promise<LocalCluster> {
  const env = serverVariablesOf(home);
  if (heapMiB !== undefined) env["NODE_OPTIONS"] = `${env["NODE_OPTIONS"] ?? ""} --max-old-space-size=${heapMiB}`;
  const module = join(directory, "accounts.mjs");
  const cluster = new LocalCluster({
    directory,
    downAfterMs,
    fixedHostPorts: true,
    program: join(home, "deploy", "drumline.cjs"),
    hostFlags: () => ["--app-module", module],
    hostProcess: { env, readyLimitMs: LONG_TIMEOUT.timeoutMs },
  });
  defer(() => cluster.stop());
  const recorder = `import { recordStops } from "${new URL("stops.js", import.meta.url)}";`;
  const record = `recordStops(${JSON.stringify(join(directory, "stops"))});`;
  await writeFile(module, [recorder, code, record].join("\n"));
  await cluster.startBroker();
  await cluster.startMasters(1);
  await cluster.startHosts(HOSTS);
  const { control } = cluster;
  await eventually("all hosts", async () => (await control.hosts()).filter((h) => h.state === "up").length === HOSTS);
  return cluster;
}

export async function createKeyspace({ control }: LocalCluster, storage: ObjectStorage): Promise<void> {
  await eventually("the keyspace", () => control.createKeyspace("main", { app: "accounts", storage }));
  await control.waitForKeyspace("main", LONG_TIMEOUT);
}

export async function backup({ control }: LocalCluster, to: string): Promise<void> {
  const { failed } = await control.backup({ to, ...LONG_TIMEOUT });
  assert.equal(failed, 0);
}

/** Each host saves all its replicas. */
async function snapshot(cluster: LocalCluster): Promise<void> {
  const shards = await cluster.control.shards();
  const save = async ({ apiAddress }: LocalClusterNode): Promise<void> => {
    const host = new HostClient(apiAddress);
    const request = ({ shardId }: ManagedShard) =>
      host.requestSnapshot(shardId, {}, LONG_TIMEOUT).catch((error: unknown) => {
        if (!isOpError(error) || error.code !== "DL_ERR_SYSTEM_BUSY") throw error;
      });
    await Promise.all(shards.map(request)).finally(() => host.close());
  };
  await Promise.all(cluster.liveHosts.map(save));
}

async function split({ control }: LocalCluster): Promise<void> {
  // The oldest shard is not the half of an earlier split.
  const shardId = Math.min(...(await control.keyspace("main")).shards.map((shard) => shard.shardId));
  const { operationId } = await control.splitShard(shardId, { allowPause: true });
  const { state, detail } = await control.waitForOperation(operationId, LONG_TIMEOUT);
  assert.equal(state, "done", detail);
}

async function restartEach(cluster: LocalCluster): Promise<void> {
  for (const host of cluster.liveHosts) {
    await host.process.stop();
    await cluster.restartHost(host);
    await until(async () => (await fetch(`http://${host.httpAddress}/readyz`)).ok);
  }
}

/** From the death of a host, through the elections, until the masters know of the loss. */
async function failover({ hosts, control }: LocalCluster): Promise<void> {
  const lost = hosts.at(-1) ?? assert.fail();
  await lost.process.kill();
  const isDown = async () =>
    (await control.hosts(LONG_TIMEOUT)).find(({ hostId }) => hostId === lost.hostId)?.state === "down";
  await until(isDown);
}

/** From the start of a new host, until it is a voter of every shard. */
export async function repair(cluster: LocalCluster, begin: Begin, shardIds?: readonly number[]): Promise<void> {
  const { hosts, control } = cluster;
  const lost = hosts.at(-1) ?? assert.fail();
  await failover(cluster);
  const live = new Set(shardIds ?? (await control.keyspace("main", LONG_TIMEOUT)).shards.map(({ shardId }) => shardId));
  await begin();
  await cluster.startHosts(1);
  const isWhole = ({ state, operationId, replicas }: ManagedShard): boolean =>
    state === "healthy" && operationId === 0 && replicas.every(({ hostId }) => hostId !== lost.hostId);
  await until(async () => (await control.shards(LONG_TIMEOUT)).every((one) => !live.has(one.shardId) || isWhole(one)));
}
