/**
 * Processes with certificates sign their control messages. Those of 7bd38e7 do not sign, and ignore signatures. A
 * deployment with both builds must still create and run shards, whichever build the master has.
 */
import assert from "node:assert/strict";
import { join } from "node:path";
import { after, type TestContext, test } from "node:test";
import { Client, credentials } from "@grpc/grpc-js";
import { freePortTriples } from "../../deploy/cli/local/ports.js";
import * as adminOfToday from "../../master/api/index.js";
import { deriveTiming } from "../../master/detect/index.js";
import * as mastersOfToday from "../../master/loop/index.js";
import { kvApp } from "../../nodehost/apps/index.js";
import * as libraryOfToday from "../../nodehost/index.js";
import { SimBroker } from "../../nodehost/testkit/bus/sim-bus.js";
import { callUnary, MASTER_SERVICE, type Method } from "../../shared/wire/index.js";
import { TestCa } from "../kit/certificates.js";
import { createSteadyEnv } from "../kit/steady.js";
import { tempDir } from "../kit/temp.js";
import { eventually, HANG_MS } from "../kit/wait.js";
import { oldBuild } from "./old-build.js";

const ca = new TestCa();
after(() => ca.remove());
const mutualTls = ca.issue("host");
const DEPLOYMENT = 7;
const RTT_MS = 20;
const TIMING = deriveTiming(2_000);
const SETTINGS = { electionTicks: 10, heartbeatTicks: 1, snapshotEntries: 100, compactionOverhead: 10 };

const NEW = { key: "k", app: "kv" };

interface Builds {
  readonly masters: Pick<typeof mastersOfToday, "Master">;
  readonly admin: Pick<typeof adminOfToday, "startAdminService">;
  readonly hosts: readonly Pick<typeof libraryOfToday, "NodeHost">[];
}

/** Runs a shard on all hosts of one master. Returns the master's description of itself and the ids of the hosts. */
async function run(t: TestContext, { masters, admin, hosts }: Builds) {
  const env = createSteadyEnv();
  const broker = new SimBroker({ env });
  const opened: { close(): unknown }[] = [];
  // Hooks run in order, and a host whose directory is removed ends with an error.
  t.after(async () => {
    for (const one of opened.reverse()) await one.close();
  });
  const dir = await tempDir();
  const [port = 0] = await freePortTriples(1);
  const [raftAddress, apiAddress] = [`127.0.0.1:${port}`, `127.0.0.1:${port + 1}`];
  const members = [{ replicaId: 1, raftAddress, apiAddress }];
  const base = { env, deploymentId: DEPLOYMENT, rttMs: RTT_MS, mutualTls };
  const place = { raftAddress, members, dataDir: join(dir, "m1") };
  const master = await masters.Master.open({ ...base, ...place, bus: broker.createBus("m1"), timing: TIMING });
  opened.push(master);
  const api = await admin.startAdminService({ env, master, address: apiAddress, version: "", settings: SETTINGS });
  opened.push(api);
  const { reportIntervalMs, peerEvidenceMs: peerSilenceMs } = TIMING;
  const ids: string[] = [];
  for (const [i, { NodeHost }] of hosts.entries()) {
    const link = { nats: broker.createBus(`h${i}`), reportIntervalMs, peerSilenceMs };
    const own = { raftAddress: "127.0.0.1:0", dataDir: join(dir, `h${i}`), labels: { machine: `m${i}` } };
    const host = await NodeHost.open({ ...base, ...own, apps: [kvApp()], master: link });
    opened.push(host);
    ids.push(host.hostId);
  }
  const client = new Client(api.address, credentials.createInsecure());
  opened.push(client);
  const call = <Sent, Got>(method: Method<Sent, unknown, never, Got, false>, request: Sent): Promise<Got> =>
    callUnary(client, method, request, { timeoutMs: HANG_MS });
  await eventually("all hosts are up", async () => {
    const all = (await call(MASTER_SERVICE.listHosts, {})).hosts;
    const notUp = all.filter((host) => host.state !== "up").map((host) => `${host.state}: ${host.reason}`);
    if (notUp.length > 0) throw new Error(notUp.join("; "));
    return all.length === hosts.length;
  });
  await call(MASTER_SERVICE.createShard, { ...NEW, voters: hosts.length });
  await eventually("the shard is healthy", async () => {
    const { shards } = await call(MASTER_SERVICE.listShards, {});
    return shards.length === 1 && shards[0]?.state === "healthy";
  });
  return { status: await call(MASTER_SERVICE.status, {}), ids };
}

test("current masters with hosts of 7bd38e7 and of the current version; `status` names the old one", async (t) => {
  const old = await (await oldBuild()).library();
  const hosts = [old, libraryOfToday, libraryOfToday];
  const { status, ids } = await run(t, { masters: mastersOfToday, admin: adminOfToday, hosts });
  assert.equal(status.controlSignatures, "accept");
  assert.deepEqual(
    status.unverifiedSenders.map(({ sender, reason }) => [sender, reason]),
    [[`host ${ids[0]}`, "no signature"]],
  );
});

test("a master of 7bd38e7 with current hosts", async (t) => {
  const build = await oldBuild();
  const [masters, admin] = [await build.masters(), await build.admin()];
  await run(t, { masters, admin, hosts: [libraryOfToday, libraryOfToday, libraryOfToday] });
});
