/** The default master client on a simulated bus: reports, requests in replies and pushed ones, and discovery. */
import assert from "node:assert/strict";
import { test } from "node:test";
import {
  type Bus,
  DISCOVER_DEPLOYMENT_SUBJECT,
  deltaReportSubject,
  fullReportSubject,
  hostRequestResultSubject,
  hostRequestSubject,
  registrySubject,
  rollCallSubject,
} from "../../shared/bus/index.js";
import { silentLogger } from "../../shared/env/env.js";
import { TextMetrics } from "../../shared/env/text-metrics.js";
import { OpError } from "../../shared/errors.js";
import type { HostDelta, NodeHostInfo, ReportRefusal, ReportReply } from "../../shared/types/host-report.js";
import type { HostRequest, HostResult } from "../../shared/types/host-request.js";
import type { RegistryView } from "../../shared/types/registry.js";
import type { ClusterInfo } from "../../shared/types/replica-report.js";
import { reportBucketOf } from "../../shared/types/report-sums.js";
import {
  decodeDiscoverRequest,
  decodeHostDelta,
  decodeHostResult,
  decodeNodeHostInfo,
  encodeDiscoverReply,
  encodeHostRequest,
  encodeNodeHostInfo,
  encodeRegistryView,
  encodeReportReply,
} from "../../shared/wire/index.js";
import { info } from "../../test/kit/detect/detect-fixtures.js";
import { VirtualWorld } from "../../test/kit/virtual-world.js";
import { SimBroker } from "../testkit/bus/sim-broker.js";
import { NatsMasterClient } from "./nats-master-client.js";

const HOST = "00000000-0000-4000-8000-00000000000a";
const PEER = "00000000-0000-4000-8000-00000000000b";
const DEPLOYMENT = 7;

function hostRequest(requestId: string): HostRequest {
  const fence = {
    deploymentId: DEPLOYMENT,
    masterLineage: 1,
    masterTerm: 2,
    hostId: HOST,
    incarnation: 1,
    dataSetId: PEER,
    ttlMs: 1_000,
  };
  return { requestId, operationId: 1, shardId: 1, fence, action: { kind: "stop", replicaId: 1 } };
}

const REPORT = info(HOST, 1, {
  deploymentId: DEPLOYMENT,
  dataSetId: PEER,
  incarnation: { counter: 1, nonce: "0011223344556677" },
  logInfoIncluded: true,
});

const REPLY: ReportReply = {
  masterTerm: 2,
  masterLineage: 1,
  requests: [],
  refusal: undefined,
  pullBuckets: [],
  pullAll: false,
};

async function rig() {
  const world = new VirtualWorld(1);
  const metrics = new TextMetrics();
  const env = { ...world.hostEnv(silentLogger).env, metrics };
  const broker = new SimBroker({ env });
  const master = broker.createBus("master");
  const bus = broker.createBus("host");
  const executed: string[] = [];
  const learned: string[] = [];
  const results: HostResult[] = [];
  const state = { pushed: 0, execute: async (): Promise<void> => {} };
  const client = new NatsMasterClient({
    bus,
    env,
    deploymentId: DEPLOYMENT,
    reportIntervalMs: 1_000,
    onPushed: () => {
      state.pushed += 1;
    },
    host: {
      hostId: HOST,
      refuseDirectory: (code, detail) => learned.push(`${code} ${detail}`),
      learnAddress: (hostId, raftAddress, incarnation) => learned.push(`${hostId} ${raftAddress} ${incarnation}`),
      learnRegistry: ({ revision }) => learned.push(`registry ${revision}`),
      execute: async ({ requestId }) => {
        executed.push(requestId);
        await state.execute();
        return { requestId, hostId: HOST, ok: true, code: "", detail: "" };
      },
    },
  });
  master.subscribe(hostRequestResultSubject(DEPLOYMENT), ({ payload }) => results.push(decodeHostResult(payload)));
  await world.until(Promise.all([master.ready({ timeoutMs: 1_000 }), bus.ready({ timeoutMs: 1_000 })]));
  assert.equal(state.pushed, 1, "a host reports as soon as it is connected");
  state.pushed = 0;
  return { world, broker, master, bus, client, executed, learned, results, state, metrics };
}

/** A master that asks for a full report every time, and replies to it with these requests. */
function answering(master: Bus, requests: () => readonly HostRequest[], refusal?: ReportRefusal): NodeHostInfo[] {
  const pull = encodeReportReply({ ...REPLY, pullAll: true });
  master.subscribe(deltaReportSubject(DEPLOYMENT), (message) => message.respond?.(pull));
  return answeringFullReports(master, requests, refusal);
}

function answeringFullReports(
  master: Bus,
  requests: () => readonly HostRequest[],
  refusal?: ReportRefusal,
): NodeHostInfo[] {
  const reports: NodeHostInfo[] = [];
  master.subscribe(fullReportSubject(DEPLOYMENT), (message) => {
    reports.push(decodeNodeHostInfo(message.payload));
    message.respond?.(encodeReportReply({ ...REPLY, requests: requests(), refusal }));
  });
  return reports;
}

test("a report reaches the master; the returned requests are executed and answered", async () => {
  const { world, master, client, executed, results } = await rig();
  const reports = answering(master, () => [hostRequest("a"), hostRequest("b")]);
  await world.until(client.sendNodeHostInfo("", REPORT, { timeoutMs: 1_000 }));
  assert.deepEqual(reports, [decodeNodeHostInfo(encodeNodeHostInfo({ ...REPORT, sequence: 2 }))]);
  assert.deepEqual(executed, [], "not before they are asked for");
  await world.until(client.handleMasterRequests());
  await world.run(10);
  assert.deepEqual(executed, ["a", "b"]);
  assert.deepEqual(
    results.map((result) => result.requestId),
    ["a", "b"],
  );
  await world.until(client.handleMasterRequests());
  assert.deepEqual(executed, ["a", "b"]);
});

test("a host whose directory the masters refuse is notified", async () => {
  const { world, master, client, learned } = await rig();
  answering(master, () => [], { code: "DL_ERR_DATA_STALE", detail: "too old" });
  await world.until(client.sendNodeHostInfo("", REPORT, { timeoutMs: 1_000 }));
  assert.deepEqual(learned, ["DL_ERR_DATA_STALE too old"]);
});

function row(shardId: number, change: Partial<ClusterInfo> = {}): ClusterInfo {
  return {
    shardId,
    replicaId: 1,
    app: "kv",
    isLeader: false,
    leaderId: 2,
    term: 1,
    role: "voter",
    membership: undefined,
    configChangeIndex: 1,
    lineage: 0,
    pending: false,
    incomplete: true,
    applied: 5,
    commit: 5,
    progress: [],
    fault: "",
    stateHash: "",
    waiting: "",
    ...change,
  };
}

/** A master that accepts deltas. `answer` returns its replies. */
function takingDeltas(master: Bus, answer: () => Partial<ReportReply>) {
  const whole = answeringFullReports(master, () => []);
  const deltas: HostDelta[] = [];
  master.subscribe(deltaReportSubject(DEPLOYMENT), (message) => {
    deltas.push(decodeHostDelta(message.payload));
    message.respond?.(encodeReportReply({ ...REPLY, ...answer() }));
  });
  return { whole, deltas };
}

test("a host sends what has changed; buckets and a full report are sent immediately when the master asks", async () => {
  const { world, master, client } = await rig();
  const state: { answer: Partial<ReportReply> } = { answer: { pullAll: true } };
  const send = (rows: readonly ClusterInfo[]) =>
    world.until(client.sendNodeHostInfo("", { ...REPORT, clusterInfo: rows }, { timeoutMs: 1_000 }));
  const { whole, deltas } = takingDeltas(master, () => {
    const { answer } = state;
    state.answer = {};
    return answer;
  });
  await world.run(10);
  await send([row(1), row(2)]);
  deltas.length = whole.length = 0;
  await send([row(1), row(2, { term: 2 })]);
  const [first] = deltas;
  const rows = first?.info.clusterInfo.map((info) => info.shardId);
  assert.deepEqual([rows, whole.length], [[2], 0]);
  assert.deepEqual(first?.info.sequence, 3);
  state.answer = { pullBuckets: [reportBucketOf(1)] };
  await send([row(1), row(2, { term: 2 })]);
  assert.equal(deltas.length, 3, "what was asked for comes with a second delta");
  assert.ok(deltas[2]?.info.clusterInfo.some((info) => info.shardId === 1));
  assert.ok(deltas[2]?.buckets.includes(reportBucketOf(1)));
  state.answer = { pullAll: true };
  await send([row(1)]);
  assert.deepEqual(
    whole.map((info) => [info.sequence, info.clusterInfo.length]),
    [[7, 1]],
  );
});

/**
 * Masters that do not reply to deltas. The leading one answers a discovery with `takesDeltas`, unless it is undefined.
 */
async function silentMasters(takesDeltas: boolean | undefined) {
  const parts = await rig();
  const { world, master, client } = parts;
  master.subscribe(deltaReportSubject(DEPLOYMENT), () => {});
  master.subscribe(DISCOVER_DEPLOYMENT_SUBJECT, ({ payload }) => {
    if (takesDeltas === undefined) return;
    const { replyTo } = decodeDiscoverRequest(payload);
    master.publish(replyTo, encodeDiscoverReply({ deploymentId: DEPLOYMENT, masters: [], takesDeltas }));
    master.publish(
      replyTo,
      encodeDiscoverReply({ deploymentId: DEPLOYMENT + 1, masters: [], takesDeltas: !takesDeltas }),
    );
  });
  const whole = answeringFullReports(master, () => []);
  await world.run(10);
  const send = () => world.until(client.sendNodeHostInfo("", REPORT, { timeoutMs: 200 }));
  return { ...parts, whole, send };
}

test("a leading master that does not know the host gets a full report after it says so", async () => {
  const { whole, send } = await silentMasters(false);
  for (let i = 0; i < 5; i++) await assert.rejects(send());
  assert.equal(whole.length, 0);
  await send();
  assert.equal(whole.length, 1);
  await assert.rejects(send());
  assert.equal(whole.length, 1, "the next report is a delta");
});

test("masters that are too busy to reply do not get full reports", async () => {
  for (const leader of [true, undefined]) {
    const { whole, send } = await silentMasters(leader);
    for (let i = 0; i < 40; i++) await assert.rejects(send());
    assert.equal(whole.length, 0);
  }
});

test("a starting host only announces itself, and reports in full when a master has capacity", async () => {
  const { world, master, client } = await rig();
  const state = { pullAll: false };
  const { whole, deltas } = takingDeltas(master, () => state);
  const send = () =>
    world.until(client.sendNodeHostInfo("", { ...REPORT, clusterInfo: [row(1)] }, { timeoutMs: 1_000 }));
  await send();
  assert.deepEqual([deltas[0]?.info.clusterInfo, whole.length], [[], 0]);
  state.pullAll = true;
  await send();
  assert.deepEqual([deltas.length, whole[0]?.clusterInfo.length], [2, 1]);
});

test("a host without the bus continues, and reports after the reconnection", async () => {
  const { world, broker, master, client } = await rig();
  const { deltas } = takingDeltas(master, () => ({}));
  const send = () => world.until(client.sendNodeHostInfo("", REPORT, { timeoutMs: 200 }));
  broker.down();
  for (let i = 0; i < 10; i++) await assert.rejects(send(), { code: "DL_ERR_BUS_LOST" });
  broker.up();
  await world.run(5_000);
  await send();
  assert.equal(deltas.length, 1);
});

test("a request is executed once per round, even if it arrives several times", async () => {
  const { world, master, client, executed } = await rig();
  answering(master, () => [hostRequest("a"), hostRequest("a")]);
  for (let i = 0; i < 3; i++) await world.until(client.sendNodeHostInfo("", REPORT, { timeoutMs: 1_000 }));
  await world.until(client.handleMasterRequests());
  assert.deepEqual(executed, ["a"]);
});

test("a roll call ends the wait for a reply that will not come, and triggers a report", async () => {
  const { world, master, client, state } = await rig();
  master.subscribe(deltaReportSubject(DEPLOYMENT), () =>
    master.publish(rollCallSubject(DEPLOYMENT), new Uint8Array(0)),
  );
  await world.run(10);
  await assert.rejects(world.until(client.sendNodeHostInfo("", REPORT)), { code: "DL_ERR_CANCELED" });
  assert.equal(state.pushed, 1);
});

test("a pushed request triggers a report; invalid messages are dropped", async () => {
  const { world, master, client, executed, state } = await rig();
  const subject = hostRequestSubject(DEPLOYMENT, HOST);
  master.publish(subject, new Uint8Array([1, 2, 3, 255]));
  master.publish(hostRequestSubject(DEPLOYMENT, PEER), encodeHostRequest(hostRequest("for another")));
  master.publish(subject, encodeHostRequest(hostRequest("a")));
  await world.run(10);
  assert.equal(state.pushed, 1);
  await world.until(client.handleMasterRequests());
  assert.deepEqual(executed, ["a"]);
});

test("without a master the report is rejected with an OpError; later ones work", async () => {
  const { world, master, client } = await rig();
  await assert.rejects(world.until(client.sendNodeHostInfo("", REPORT, { timeoutMs: 500 })), OpError);
  answering(master, () => []);
  await world.run(10);
  await world.until(client.sendNodeHostInfo("", REPORT, { timeoutMs: 500 }));
});

test("addresses of other hosts are learned from the registry, the own address is not", async () => {
  const { world, master, learned } = await rig();
  const hosts = [
    { hostId: HOST, raftAddress: "old:1", apiAddress: "", incarnation: 9 },
    { hostId: PEER, raftAddress: "peer:1", apiAddress: "", incarnation: 3 },
  ];
  const none = { removedHostIds: [], shards: [], nextShardId: 0, afterShardId: 0, throughShardId: 0 };
  const view: RegistryView = { revision: 1, hosts, ...none };
  master.publish(registrySubject(DEPLOYMENT), encodeRegistryView(view));
  master.publish(registrySubject(DEPLOYMENT), new Uint8Array([255]));
  await world.run(10);
  assert.deepEqual(learned, [`${PEER} peer:1 3`, "registry 1"]);
});

test("after stop no messages are received", async () => {
  const { world, master, client, state } = await rig();
  await client.stop();
  await client.stop();
  master.publish(hostRequestSubject(DEPLOYMENT, HOST), encodeHostRequest(hostRequest("a")));
  await world.run(10);
  assert.equal(state.pushed, 0);
});

function discoverable(master: Bus, deploymentIds: readonly number[]): void {
  master.subscribe(DISCOVER_DEPLOYMENT_SUBJECT, ({ payload }) => {
    const { replyTo } = decodeDiscoverRequest(payload);
    for (const id of deploymentIds)
      master.publish(replyTo, encodeDiscoverReply({ deploymentId: id, masters: [], takesDeltas: true }));
    master.publish(replyTo, new Uint8Array([255]));
  });
}

test("discovery: one deployment answers; none and two different ones are refused", async () => {
  for (const [ids, expected] of [
    [[5, 5], 5],
    [[], "DL_ERR_UNREACHABLE"],
    [[5, 6], "DL_ERR_DEPLOYMENT_MISMATCH"],
  ] as const) {
    const { world, master, client } = await rig();
    discoverable(master, ids);
    await world.run(10);
    const found = await world
      .until(client.getDeploymentId("", { timeoutMs: 1_000 }))
      .catch((error: unknown) => (error instanceof OpError ? error.code : String(error)));
    assert.equal(found, expected);
  }
});

test("a host shows that it has lost a subscription, and gets requests again when NATS allows it", async () => {
  const { world, broker, master, state, metrics } = await rig();
  const gauge = () => /^drumline_bus_connected (.*)$/m.exec(metrics.render())?.[1];
  assert.equal(gauge(), "1");
  broker.denySubscriptions("host", (subject) => subject === hostRequestSubject(DEPLOYMENT, HOST));
  await world.run(3_000);
  assert.equal(gauge(), "0");
  broker.allowSubscriptions("host");
  await world.run(5_000);
  master.publish(hostRequestSubject(DEPLOYMENT, HOST), encodeHostRequest(hostRequest("a")));
  await world.run(10);
  assert.deepEqual([gauge(), state.pushed], ["1", 1]);
});
