/** A host without `deploymentId` joins the deployment of its masters. */
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { promisify } from "node:util";
import { silentLogger } from "../../shared/env/env.js";
import { OpError } from "../../shared/errors.js";
import { MASTER_SERVICE } from "../../shared/wire/index.js";
import { Deployment } from "../../test/kit/deployment.js";
import { createSteadyEnv } from "../../test/kit/steady.js";
import { tempDir } from "../../test/kit/temp.js";
import { eventually } from "../../test/kit/wait.js";
import { KV, SimCluster } from "../../test/sim/hosts/sim-cluster.js";
import { type IMasterClient, type MasterLink, NodeHost, type NodeHostOptions } from "../index.js";

async function open(t: TestContext, master: MasterLink, rest: Partial<NodeHostOptions> = {}): Promise<NodeHost> {
  const dataDir = join(await tempDir(), "data");
  const host = await NodeHost.open({ dataDir, raftAddress: "127.0.0.1:0", env: createSteadyEnv(), master, ...rest });
  t.after(() => host.close());
  return host;
}

test("a new host that knows only the bus is listed by its masters", async (t) => {
  const deployment = await Deployment.open(t, 1);
  const bus = deployment.broker.createBus("newcomer");
  const { hostId } = await open(t, { nats: bus, reportIntervalMs: 100 });
  await eventually("the masters list it", async () => {
    const { hosts } = await deployment.call(MASTER_SERVICE.listHosts, {});
    return hosts.find((host) => host.hostId === hostId)?.state === "up";
  });
});

test("a new host learns its deployment from masters that have no leader yet", async (t) => {
  const deployment = await Deployment.make(t);
  const master = await deployment.openMaster(1);
  const host = await open(t, { nats: deployment.broker.createBus("newcomer") });
  assert.equal(host.identity.deploymentId, master.options.deploymentId);
});

test("a program that only opens a host is warned if NATS cannot be reached, and keeps running", async () => {
  const master = { nats: "nats://127.0.0.1:1" };
  const options = { dataDir: join(await tempDir(), "data"), raftAddress: "127.0.0.1:0", master };
  const program = `
    import { NodeHost } from "${new URL("../index.js", import.meta.url)}";
    const host = await NodeHost.open(${JSON.stringify(options)});
    console.log(host.identity.deploymentId);
    await host.close();`;
  const { stdout, stderr } = await promisify(execFile)(process.execPath, ["--input-type=module", "-e", program]);
  assert.equal(stdout.trim(), "1");
  assert.match(stderr, /no master has named the deployment.*\(.+\)/);
});

function clientOf(getDeploymentId: () => Promise<number>): IMasterClient {
  const nothing = async (): Promise<void> => {};
  const reports = { sendNodeHostInfo: nothing, handleMasterRequests: nothing };
  return { name: "test", stop: nothing, getDeploymentId, ...reports };
}

test("a custom master client provides the deployment, once for each directory", async (t) => {
  const hostIds = new Set<string>();
  const client: MasterLink["client"] = ({ hostId }) => {
    hostIds.add(hostId);
    return clientOf(async () => 777);
  };
  const link = { nats: "nats://127.0.0.1:1", client };
  const host = await open(t, link);
  assert.equal(host.identity.deploymentId, 777);
  assert.deepEqual([...hostIds], [host.hostId]);
  assert.equal((await open(t, link, { deploymentId: 5 })).identity.deploymentId, 5);
});

test("a host whose masters name no deployment opens with id 1 and says so", async (t) => {
  const warnings: unknown[] = [];
  const logger = { ...silentLogger, warn: (fields: object) => void warnings.push(fields) };
  const refuse = async (): Promise<never> => {
    throw new OpError("DL_ERR_DEPLOYMENT_MISMATCH", "two of them answer");
  };
  const client: MasterLink["client"] = () => clientOf(refuse);
  const env = { ...createSteadyEnv(), logger };
  const host = await open(t, { nats: "nats://127.0.0.1:1", client }, { env });
  assert.equal(host.identity.deploymentId, 1);
  assert.match(JSON.stringify(warnings), /two of them answer/);
});

test("a custom master client needs no NATS, and gets any URL", async (t) => {
  for (const nats of [undefined, "https://masters.invalid/v1"]) {
    const urls = new Set<string>();
    const getDeploymentId = async (url: string): Promise<number> => urls.add(url).size + 6;
    const client = (): IMasterClient => ({ ...clientOf(async () => 0), getDeploymentId });
    const host = await open(t, nats === undefined ? { client } : { client, nats });
    assert.deepEqual([host.identity.deploymentId, [...urls]], [7, [nats ?? ""]]);
  }
});

test("hosts that open before their masters join them later, unless they have had a replica", async () => {
  const warnings: string[] = [];
  const masters = { isUp: false, reported: new Map<string, number>() };
  const client: MasterLink["client"] = () => ({
    ...clientOf(async () => (masters.isUp ? 777 : Promise.reject(new OpError("DL_ERR_UNREACHABLE")))),
    sendNodeHostInfo: async (_url, { hostId, deploymentId }) => void masters.reported.set(hostId, deploymentId),
  });
  const logger = { ...silentLogger, warn: (_fields: object, text: string) => void warnings.push(text) };
  const cluster = await SimCluster.open({ logger: () => logger, hostOptions: () => ({ master: { client } }) });
  const { world } = cluster;
  const alone = new Map([[1, cluster.machine(2).address]]);
  await world.until(cluster.host(2).startApp(alone, false, KV, { shardId: 9, replicaId: 1 }));
  cluster.crash(1);
  await world.until(cluster.openHost(1));
  masters.isUp = true;
  await world.run(10_000);
  assert.deepEqual(
    [0, 1, 2].map((n) => masters.reported.get(cluster.host(n).hostId)),
    [777, 777, 1],
  );
  assert.equal(warnings.filter((text) => /masters have deployment 777, but this host has had/.test(text)).length, 1);
  await cluster.startKv(2);
  await cluster.put(0, "a", "1");
  masters.isUp = false;
  cluster.crash(0);
  assert.equal((await world.until(cluster.openHost(0))).identity.deploymentId, 777);
  await cluster.close();
});
