/** Whether a host with certificates obeys unsigned requests, depending on `controlSignatures`. */
import assert from "node:assert/strict";
import { join } from "node:path";
import { after, type TestContext, test } from "node:test";
import { hostRequestResultSubject, hostRequestSubject, withMessageSigning } from "../../shared/bus/index.js";
import type { HostRequest } from "../../shared/types/host-request.js";
import { decodeHostResult, encodeHostRequest } from "../../shared/wire/index.js";
import { TestCa } from "../../test/kit/certificates.js";
import { createSteadyEnv } from "../../test/kit/steady.js";
import { tempDir } from "../../test/kit/temp.js";
import { eventually } from "../../test/kit/wait.js";
import { kvApp } from "../apps/index.js";
import { type MasterLink, NodeHost } from "../index.js";
import { SimBroker } from "../testkit/bus/sim-broker.js";

const DEPLOYMENT = 7;
const ca = new TestCa();
after(() => ca.remove());
const [host, master] = [ca.issue("host"), ca.issue("master")];
const SETTINGS = { electionTicks: 10, heartbeatTicks: 1, snapshotEntries: 0, compactionOverhead: 10 };

/** Shards on the host after a forged request to start shard 1, and a signed one to start shard 2. */
async function shardsAfterRequests(t: TestContext, link: Partial<MasterLink>): Promise<number[]> {
  const env = createSteadyEnv();
  const broker = new SimBroker({ env });
  const [anybody, own] = [broker.createBus("anybody"), broker.createBus("host")];
  const masterBus = withMessageSigning(broker.createBus("master"), { mutualTls: master, signatures: "require", env });
  await masterBus.ready({ timeoutMs: 10_000 });
  const dataDir = join(await tempDir(), "host");
  const options = { deploymentId: DEPLOYMENT, mutualTls: host, apps: [kvApp()], master: { nats: own, ...link } };
  const opened = await NodeHost.open({ raftAddress: "127.0.0.1:0", dataDir, env, ...options });
  t.after(() => opened.close());
  const { hostId, identity } = opened;
  const hostRequest = (shardId: number): Uint8Array => {
    const to = { hostId, dataSetId: identity.dataSetId, incarnation: identity.incarnation.counter, ttlMs: 60_000 };
    const fence = { deploymentId: DEPLOYMENT, masterLineage: 0, masterTerm: 1, ...to };
    const initial = new Map([[1, hostId]]);
    const action = { kind: "create", replicaId: 1, app: "kv", settings: SETTINGS, initial } as const;
    const request: HostRequest = { requestId: `r${shardId}`, operationId: 1, shardId, fence, action };
    return encodeHostRequest(request);
  };
  const done: string[] = [];
  masterBus.subscribe(
    hostRequestResultSubject(DEPLOYMENT),
    ({ payload }) => void done.push(decodeHostResult(payload).requestId),
  );
  anybody.publish(hostRequestSubject(DEPLOYMENT, hostId), hostRequest(1));
  masterBus.publish(hostRequestSubject(DEPLOYMENT, hostId), hostRequest(2));
  await eventually("the signed request is executed", () => done.includes("r2"));
  await masterBus.close();
  return opened.getNodeHostInfo().logInfo.map(({ shardId }) => shardId);
}

test("a host with certificates refuses a forged request by default, with `accept` it obeys", async (t) => {
  assert.deepEqual(await shardsAfterRequests(t, {}), [2]);
  assert.deepEqual((await shardsAfterRequests(t, { controlSignatures: "accept" })).sort(), [1, 2]);
});

test("`require` needs certificates", async () => {
  const dataDir = join(await tempDir(), "host");
  const nats = "nats://127.0.0.1:1";
  const opened = (controlSignatures: unknown, more = {}): Promise<NodeHost> => {
    const link = { nats, controlSignatures } as MasterLink;
    return NodeHost.open({ raftAddress: "127.0.0.1:0", dataDir, master: link, ...more });
  };
  await assert.rejects(opened("require"), /mutualTls is undefined, expected certificates to verify signatures/);
  await assert.rejects(opened("always"), /master.controlSignatures is "always", expected accept or require/);
});
