/** Tests how a master processes full reports and deltas, and when it requests missing data. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { SimBroker } from "../../nodehost/testkit/bus/sim-broker.js";
import { DISCOVER_DEPLOYMENT_SUBJECT, deltaReportSubject, fullReportSubject } from "../../shared/bus/index.js";
import { silentLogger } from "../../shared/env/env.js";
import { TimeSlicer } from "../../shared/scheduling/time-slicer.js";
import type { HostDelta, NodeHostInfo, ReportReply } from "../../shared/types/host-report.js";
import { ReportChecksums, storedReplicasChecksum } from "../../shared/types/report-sums.js";
import {
  decodeDiscoverReply,
  decodeReportReply,
  encodeDiscoverRequest,
  encodeHostDelta,
  encodeNodeHostInfo,
} from "../../shared/wire/index.js";
import { info, replica } from "../../test/kit/detect/detect-fixtures.js";
import { VirtualWorld } from "../../test/kit/virtual-world.js";
import { DeploymentClock, deriveDetectorTiming, FailureDetector, ReportStore } from "../detect/index.js";
import { BusReceiver } from "./bus-receiver.js";
import { RequestDispatcher } from "./request-dispatcher.js";

const DEPLOYMENT = 1;
const NO_ROWS = { hosts: [], removedHostIds: [], shards: [] };
const EMPTY_REGISTRY = { revision: 0, ...NO_ROWS, nextShardId: 0, afterShardId: 0, throughShardId: 0 };
const START = { incarnation: { counter: 1, nonce: "0011223344556677" } };

async function rig() {
  const world = new VirtualWorld(1);
  const { env } = world.hostEnv(silentLogger);
  const broker = new SimBroker({ env });
  const [bus, hosts] = [broker.createBus("master"), broker.createBus("hosts")];
  const detector = new FailureDetector(deriveDetectorTiming(5_000), env.now());
  detector.onLink(true, env.now());
  const reports = new ReportStore(1_000);
  const dispatcher = new RequestDispatcher(bus, env, DEPLOYMENT);
  const state = { news: 0, members: 0, unverified: [] as string[] };
  const ingest = new BusReceiver({
    limits: { newsFor: () => undefined },
    ancestry: { tell: () => undefined },
    clock: new DeploymentClock(),
    downAfterMs: 5_000,
    snapshotRate: () => 0,
    featureLevel: () => 1,
    env,
    slicer: new TimeSlicer(env, 500),
    bus,
    deploymentId: DEPLOYMENT,
    detector,
    reports,
    outages: { onReport: () => {} },
    dispatcher,
    leading: () => ({ term: 3, lineage: 0 }),
    registry: () => EMPTY_REGISTRY,
    onReport: () => {
      state.news += 1;
    },
    apiAddresses: () => [],
    onUnverified: (hostId, reason) => state.unverified.push(`${hostId}: ${reason}`),
    membersOn: () => state.members,
  });
  ingest.start();
  await world.until(Promise.all([bus.ready({ timeoutMs: 1_000 }), hosts.ready({ timeoutMs: 1_000 })]));
  const ask = async (subject: string, payload: Uint8Array): Promise<ReportReply> =>
    decodeReportReply(await world.until(hosts.request(subject, payload, { timeoutMs: 1_000 })));
  const whole = (report: NodeHostInfo) =>
    ask(fullReportSubject(DEPLOYMENT), encodeNodeHostInfo({ ...report, ...START }));
  const delta = (one: HostDelta) =>
    ask(deltaReportSubject(DEPLOYMENT), encodeHostDelta({ ...one, info: { ...one.info, ...START } }));
  const publish = (subject: string, payload: Uint8Array): void => hosts.publish(subject, payload);
  const answers: boolean[] = [];
  const replyTo = "drumline.discover.0123456789abcdef";
  hosts.subscribe(replyTo, ({ payload }) => answers.push(decodeDiscoverReply(payload).takesDeltas));
  /** Sends the discovery request of a host whose reports got no reply. Resolves to `takesDeltas` of the reply. */
  const discover = async (hostId: string): Promise<boolean | undefined> => {
    hosts.publish(DISCOVER_DEPLOYMENT_SUBJECT, encodeDiscoverRequest(hostId, replyTo));
    await world.run(50);
    return answers.pop();
  };
  return { world, env, detector, reports, state, whole, delta, publish, discover };
}

function deltaOf(report: NodeHostInfo, sums: readonly number[] = new ReportChecksums().toArray()): HostDelta {
  return { info: report, gone: [], buckets: [], sums, logSum: storedReplicasChecksum([]) };
}

const PULLED = { pullAll: true, pullBuckets: [] };

function pulled({ pullAll, pullBuckets }: ReportReply) {
  return { pullAll, pullBuckets };
}

test("a host known only by a delta is asked for a full report, and ignored until it sends one", async () => {
  const { detector, reports, whole, delta } = await rig();
  assert.deepEqual(pulled(await delta(deltaOf(info("h1", 1)))), PULLED);
  assert.deepEqual(
    Array.from(reports.obeyedFences(), ({ hostId }) => hostId),
    ["h1"],
    "whom it has obeyed counts",
  );
  assert.equal(detector.view().hosts.has("h1"), false, "else its replicas would look lost");
  assert.equal(reports.of("h1"), undefined);
  const reply = await whole(info("h1", 2, { logInfoIncluded: true }));
  assert.equal(reply.pullAll, false);
  assert.equal(detector.view().hosts.get("h1")?.fresh, true);
  assert.equal((await delta(deltaOf(info("h1", 3)))).pullAll, false);
});

test("a delta that differs from the stored report triggers a request for its buckets; an equal one does not", async () => {
  const { reports, state, whole, delta } = await rig();
  await whole(info("h1", 1, { clusterInfo: [replica(1, 1)], logInfoIncluded: true }));
  const sums = new ReportChecksums();
  sums.add(replica(1, 1));
  const before = state.news;
  reports.takeChanged();
  const steady = await delta(deltaOf(info("h1", 2), sums.toArray()));
  assert.deepEqual(pulled(steady), { pullAll: false, pullBuckets: [] });
  assert.equal(state.news, before);
  sums.add(replica(2, 1));
  const { pullBuckets } = await delta(deltaOf(info("h1", 3), sums.toArray()));
  assert.equal(pullBuckets.length, 1, "a row got lost");
  const found = { ...deltaOf(info("h1", 4, { clusterInfo: [replica(2, 1)] }), sums.toArray()), buckets: pullBuckets };
  assert.deepEqual(pulled(await delta(found)), { pullAll: false, pullBuckets: [] });
  assert.deepEqual([...reports.replicasOn("h1")].length, 2);
  assert.equal(state.news, before + 1);
  const log = { ...deltaOf(info("h1", 5), sums.toArray()), logSum: 9 };
  assert.deepEqual(pulled(await delta(log)), PULLED, "the list of stored replicas got lost");
});

test("few hosts at a time are asked for full reports; those that reply or stay silent free a slot", async () => {
  const { world, whole, delta } = await rig();
  const ask = async (n: number): Promise<boolean> => (await delta(deltaOf(info(`h${n}`, 1)))).pullAll;
  let asked = 0;
  for (let n = 1; n <= 40; n++) if (await ask(n)) asked += 1;
  assert.equal(asked, 32);
  await whole(info("h1", 2));
  assert.deepEqual([await ask(41), await ask(42)], [true, false]);
  await world.run(2_500);
  assert.equal(await ask(43), true);
});

test("a host that got no reply in time is asked for a full report when it asks itself", async () => {
  const { world, whole, delta, discover } = await rig();
  assert.equal(await discover("h1"), true, "nothing is missed of a host that said nothing");
  await delta(deltaOf(info("h1", 1)));
  await world.run(2_500);
  assert.equal(await discover("h1"), false);
  await whole(info("h1", 2, { clusterInfo: [replica(1, 1)], logInfoIncluded: true }));
  assert.equal(await discover("h1"), true);
  await delta(deltaOf(info("h1", 3)));
  await world.run(2_500);
  assert.equal(await discover("h1"), false, "a change got lost");
  for (let n = 2; n <= 40; n++) await delta(deltaOf(info(`h${n}`, 1)));
  assert.equal(await discover("h40"), true, "as many hosts as a master reads at a time were asked");
});

test("a large report is read in slices; the host's next report is read after it, not before", async () => {
  const { env, detector, reports, delta, publish } = await rig();
  const rows = Array.from({ length: 2_000 }, (_, i) => replica(i + 1, 1));
  const large = { ...info("h1", 1, { clusterInfo: rows, logInfoIncluded: true }), ...START };
  const seen = new Set<number>();
  const watching = { on: true };
  const poll = (): void => {
    seen.add([...reports.replicasOn("h1")].length);
    if (watching.on) env.timers.soon(poll);
  };
  poll();
  publish(fullReportSubject(DEPLOYMENT), encodeNodeHostInfo(large));
  const sums = new ReportChecksums();
  for (const row of rows) sums.add(row);
  const reply = await delta(deltaOf(info("h1", 2), sums.toArray()));
  watching.on = false;
  assert.deepEqual(pulled(reply), { pullAll: false, pullBuckets: [] }, "the delta was understood");
  assert.equal(detector.view().hosts.get("h1")?.fresh, true);
  assert.deepEqual([...seen], [0, 2_000]);
});

test("a removed host is notified when no shard needs it any more, and not earlier", async () => {
  const { detector, state, whole } = await rig();
  const known = { dataSetId: "d-h1", pastDataSets: [], incarnation: START.incarnation, zone: "", machine: "" };
  const removed = {
    hostId: "h1",
    raftAddress: "h1:1",
    ...known,
    maintenance: false,
    acknowledged: false,
    removed: true,
  };
  assert.equal((await whole(info("h1", 1))).refusal, undefined);
  detector.setHosts([removed]);
  state.members = 1;
  assert.equal((await whole(info("h1", 2))).refusal, undefined, "a shard has a member there");
  state.members = 0;
  const running = info("h1", 3, { clusterInfo: [replica(1, 1)] });
  assert.equal((await whole(running)).refusal, undefined, "it runs a replica that masters may not know of");
  assert.equal((await whole(info("h1", 4))).refusal?.code, "DL_ERR_HOST_REMOVED");
  assert.equal((await whole(info("h2", 1))).refusal, undefined);
});
