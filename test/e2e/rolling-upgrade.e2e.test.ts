/**
 * A rolling upgrade from the previous release, in the documented order and under load: every host, then every master,
 * one at a time and each on its own directory. A paused scheduler holds the feature level, so that processes can return
 * to the old build after all have been upgraded. Clients and commands of both builds must work with processes of both.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { HostInfoFetcher, waitAndCompareReplicaHashes } from "../../deploy/cli/demo/demo-verify.js";
import { encodeKvCommand, encodeKvText, KvStatus } from "../../nodehost/apps/index.js";
import { VERSION } from "../../nodehost/index.js";
import { HostClient, ShardClient, ShardRegistry } from "../../shared/client/index.js";
import { FEATURE_LEVEL_MAX } from "../../shared/types/features.js";
import { HOSTS, isHost, MASTERS, MixedDeployment, type Name } from "../compat/deployment.js";
import { oldBuild, PREVIOUS_LEVEL, PREVIOUS_VERSION } from "../compat/old-build.js";
import { Writers } from "../compat/writers.js";
import { awaitFullReplication, limitOf, MAIN } from "../kit/end-to-end.js";
import { volume } from "../kit/volume.js";

/** A row of `host list --json`. */
interface Host {
  readonly apiAddress: string;
  readonly version: string;
}

test("hosts and masters are upgraded one by one, and back, while clients write", async (t) => {
  const limit = limitOf(t);
  const old = await oldBuild();
  const deployment = await MixedDeployment.start(t, old.main, limit);
  const today = MAIN;
  const { hostAddresses } = deployment;
  const [inMemory, onDisk] = [useCommand(deployment, old.main, "kv"), useCommand(deployment, today, "kv-disk")];
  const shardIds = await Promise.all([inMemory, onDisk]);
  const views = new HostInfoFetcher();
  t.after(() => views.close());
  await awaitFullReplication(shardIds, { limit, views, voters: 3, addresses: () => hostAddresses });
  await useHosts(HostClient, hostAddresses, shardIds);

  const writers = new Writers();
  const clients: ShardClient[] = [];
  for (const library of [{ ShardClient, ShardRegistry }, await old.client()]) {
    const registry = await library.ShardRegistry.open(hostAddresses);
    const client = new library.ShardClient(registry);
    t.after(() => client.close());
    t.after(() => registry.close());
    clients.push(client);
    for (const shardId of shardIds) await writers.start(client, shardId);
  }
  /**
   * Compacts the logs of the other hosts while the host is away, so that it needs snapshots, also from hosts of the
   * other build.
   */
  const replaceHost = async (name: Name, program: string): Promise<void> => {
    const others = HOSTS.filter((other) => other !== name).map((other) => views.client(deployment.apiAddress(other)));
    const oldest = new Map<number, number>();
    await deployment.replace(name, program, async () => {
      // Waits twice, because the first answers may be for entries that the host received before it stopped.
      await writers.awaitAnswers(limit);
      await writers.awaitAnswers(limit);
      for (const shardId of shardIds) {
        const save = (host: HostClient) => host.requestSnapshot(shardId, { compactionOverhead: 1 });
        const indexes = await Promise.all(others.map((host) => limit.until("a snapshot", () => save(host))));
        oldest.set(shardId, Math.min(...indexes));
      }
    });
    for (const [shardId, index] of oldest) {
      const log = await views
        .client(deployment.apiAddress(name))
        .queryRaftLog(shardId, { firstIndex: 1, lastIndex: 2 });
      assert.ok(log.firstIndex >= index, `${name} was sent entries of shard ${shardId}, not a snapshot`);
    }
  };
  const replace = async (name: Name, program: string): Promise<void> => {
    writers.phase = `${name} ${program === today ? "up" : "back"}`;
    const startMs = performance.now();
    if (isHost(name)) await replaceHost(name, program);
    else await deployment.replace(name, program);
    await writers.awaitAnswers(limit);
    t.diagnostic(`${writers.phase} in ${Math.round(performance.now() - startMs)} ms`);
  };
  await deployment.run(old.main, "scheduler pause --reason upgrade");
  for (const name of ["h1", "h2"] as const) await replace(name, today);
  const { hosts }: { hosts: Host[] } = JSON.parse(await deployment.run(today, "host list --json"));
  const versions = new Map(hosts.map(({ apiAddress, version }) => [apiAddress, version]));
  const builds = hostAddresses.map((address) => versions.get(address));
  assert.deepEqual(builds, [VERSION, VERSION, PREVIOUS_VERSION], "host list tells which hosts are done");
  for (const name of ["h3", ...MASTERS] as const) await replace(name, today);
  const returning = volume<readonly Name[]>(["m1", "h1"], [...MASTERS, ...HOSTS]);
  for (const name of returning) await replace(name, old.main);
  for (const name of returning.toReversed()) await replace(name, today);
  const level = async (): Promise<number> => JSON.parse(await deployment.run(today, "status --json")).featureLevel;
  assert.equal(await level(), PREVIOUS_LEVEL, "the scheduler is paused");
  // `useHosts` needs leaders that stay, and the masters would balance them.
  for (const shardId of shardIds) await deployment.run(today, `shard hold ${shardId} --for 1h --reason test`);
  await deployment.run(today, "scheduler resume");
  await limit.until("the feature level rises", async () => (await level()) === FEATURE_LEVEL_MAX);
  await writers.awaitAnswers(limit);

  await writers.stop();
  await useCommand(deployment, old.main, "kv");
  await useHosts((await old.client()).HostClient, hostAddresses, shardIds);
  await writers.stopAndCheck(...clients);
  const problems: string[] = [];
  const problem = (text: string): void => void problems.push(text);
  const addresses = () => hostAddresses;
  const equal = await waitAndCompareReplicaHashes(shardIds, views, {
    voters: 3,
    limit,
    limitMs: 20_000,
    addresses,
    problem,
  });
  assert.ok(equal, problems.join("; "));
  const unknown = writers.history.filter(({ output }) => output === undefined).length;
  t.diagnostic(`${writers.history.length} operations, ${unknown} unknown`);
  await deployment.awaitRefusal("m1", old.main, /DL_ERR_VERSION/);
});

/** Runs the everyday commands of a build: creates a shard, writes to it and reads. Resolves to the shard's id. */
async function useCommand(deployment: MixedDeployment, program: string, app: string): Promise<number> {
  const run = async (words: string) => JSON.parse(await deployment.run(program, `${words} --json`));
  const [shardId] = (await run(`shard create --app ${app}`)).shardIds;
  assert.equal((await run(`kv put ${shardId} greeting hello`)).status, "ok");
  const [got, status, hosts, shards] = await Promise.all(
    [`kv get ${shardId} greeting`, "status", "host list", "shard list"].map(run),
  );
  assert.equal(got.value, "hello");
  assert.deepEqual(status.hosts, { up: 3 });
  const addresses = hosts.hosts.map((host: Host) => host.apiAddress);
  assert.deepEqual(addresses.sort(), [...deployment.hostAddresses].sort());
  assert.ok(shards.shards.some((shard: { shardId: number }) => shard.shardId === shardId));
  return shardId;
}

/**
 * Makes the calls of HostClient that neither the commands nor ShardClient use. HostClient does not repeat a call, so a
 * change of leader would fail it.
 */
async function useHosts(Client: typeof HostClient, addresses: string[], shardIds: number[]): Promise<void> {
  for (const address of addresses) {
    const client = new Client(address);
    try {
      for (const shardId of shardIds) {
        const [answer] = await client.proposeBatch(shardId, [
          encodeKvCommand({ op: "delete", key: encodeKvText("none") }),
        ]);
        assert.equal(answer?.value, KvStatus.NotFound);
        assert.equal((await client.membership(shardId)).voters.size, 3);
        const index = await client.requestSnapshot(shardId, {});
        assert.ok(index >= (answer?.index ?? 0));
        const range = { firstIndex: index, lastIndex: index + 1 };
        assert.equal((await client.queryRaftLog(shardId, range)).entries[0]?.index, index);
      }
    } finally {
      client.close();
    }
  }
}
