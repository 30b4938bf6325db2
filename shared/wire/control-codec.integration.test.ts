/** Control messages: decoding returns what was encoded, and refuses everything else as malformed. */

import assert from "node:assert/strict";
import { test } from "node:test";
import { drumline } from "#gen/drumline.js";
import { withRun } from "../../test/kit/byte-runs.js";
import { fc } from "../../test/kit/fast-check.js";
import { MalformedError } from "../codec/bytes.js";
import { WRITE_REFUSAL_CAUSES } from "../types/capacity.js";
import type { NodeHostInfo } from "../types/host-report.js";
import type { HostAction, HostRequest } from "../types/host-request.js";
import type { Membership } from "../types/membership.js";
import { emptyMembership } from "../types/membership.js";
import type { RegistryView } from "../types/registry.js";
import type { ClusterInfo } from "../types/replica-report.js";
import { TRANSFER_LIMITS } from "../types/replica-report.js";
import {
  decodeHostDelta,
  decodeHostRequest,
  decodeHostResult,
  decodeNodeHostInfo,
  decodeNodeHostInfoInSteps,
  decodeRegistryView,
  decodeReportReply,
  encodeHostDelta,
  encodeHostRequest,
  encodeHostResult,
  encodeNodeHostInfo,
  encodeRegistryView,
  encodeReportReply,
  nodeHostInfoToWire,
} from "./index.js";
import { decodeProtobuf } from "./safe-reader.js";

const v1 = drumline.v1;
const uint = fc.oneof(fc.maxSafeNat(), fc.constantFrom(0, 1, 127, 128, 2 ** 32 - 1, 2 ** 32, Number.MAX_SAFE_INTEGER));
const positive = uint.map((value) => Math.max(1, value));
const name = fc.string({ minLength: 1, maxLength: 40, unit: "grapheme-ascii" });
const optionalName = fc.string({ maxLength: 40, unit: fc.constantFrom("a", "0", "-", "é", "字", "𝄞") });
const role = fc.constantFrom("voter", "nonVoting", "witness");
const nonce = fc.stringMatching(/^[0-9a-f]{16}$/);
const few = { maxLength: 4 };
const buckets = fc.uniqueArray(fc.nat(63), few);

const membership: fc.Arbitrary<Membership> = fc
  .record({
    lineage: uint,
    configChangeIndex: uint,
    members: fc.uniqueArray(fc.record({ id: positive, target: name, group: fc.nat(3) }), {
      selector: (member) => member.id,
      maxLength: 8,
    }),
    pairedGroup: fc.constantFrom(0, 2, undefined),
  })
  .map(({ lineage, configChangeIndex, members, pairedGroup }) => {
    const group = (n: number) => members.filter((member) => member.group === n);
    const targets = (n: number) => new Map(group(n).map((member) => [member.id, member.target]));
    const removed = new Set(group(3).map((member) => member.id));
    const [outgoing, incoming] = members.filter((member) => member.group === pairedGroup);
    const pair = outgoing && incoming && { joint: { outgoing: outgoing.id, incoming: incoming.id } };
    const groups = { voters: targets(0), nonVotings: targets(1), witnesses: targets(2) };
    return { lineage, configChangeIndex, ...groups, removed, ...pair };
  });

const copy = fc.record(
  { sentBytes: uint, totalBytes: uint, bytesPerSecond: uint, limit: fc.constantFrom(...TRANSFER_LIMITS) },
  { requiredKeys: ["sentBytes", "totalBytes", "bytesPerSecond"] },
);
const progressRow = fc.record(
  {
    replicaId: positive,
    match: uint,
    silentMs: uint,
    copy,
    log: copy,
    restoring: fc.constant(true),
    afterCopy: fc.constant(true),
  },
  { requiredKeys: ["replicaId", "match", "silentMs"] },
);

const clusterInfo: fc.Arbitrary<ClusterInfo> = fc.record({
  shardId: uint,
  replicaId: positive,
  app: optionalName,
  isLeader: fc.boolean(),
  leaderId: uint,
  term: uint,
  role,
  membership: fc.option(membership, { nil: undefined }),
  configChangeIndex: uint,
  lineage: uint,
  pending: fc.boolean(),
  incomplete: fc.boolean(),
  applied: uint,
  commit: uint,
  progress: fc.array(progressRow, few),
  fault: optionalName,
  stateHash: optionalName,
  waiting: optionalName,
});

const ROW: ClusterInfo = {
  shardId: 1,
  replicaId: 1,
  app: "kv",
  isLeader: false,
  leaderId: 0,
  term: 1,
  role: "voter",
  membership: undefined,
  configChangeIndex: 3,
  lineage: 0,
  pending: false,
  incomplete: true,
  applied: 5,
  commit: 5,
  logEnd: { index: 5, term: 1 },
  progress: [],
  fault: "",
  stateHash: "",
  waiting: "",
};

const logEnd = fc.record({ index: positive, term: uint });
const load = fc.record({
  writesPerSecond: uint,
  readsPerSecond: uint,
  bytesPerSecond: uint,
  sizeBytes: uint,
  heapBytes: positive,
  items: positive,
  workBytes: positive,
  copiedBytes: positive,
  logBytes: positive,
});
const writeRefusal = fc.record({
  accepts: fc.constantFrom("deletions" as const, "nothing" as const),
  cause: fc.constantFrom(...WRITE_REFUSAL_CAUSES),
  peerId: optionalName,
  takesEntries: fc.boolean(),
});
const clusterRow = fc
  .tuple(clusterInfo, fc.option(logEnd, { nil: undefined }), fc.option(load), fc.option(writeRefusal))
  .map(([row, end, measured, refusal]): ClusterInfo => {
    return { ...row, logEnd: end, ...(measured === null ? {} : { load: measured }), ...(refusal && { refusal }) };
  });

const method = { type: name, method: optionalName };
const keyspaceReport = fc.record({
  keyspace: name,
  shards: uint,
  objects: fc.array(fc.record({ type: name, count: uint }), few),
  alarms: uint,
  timers: uint,
  effects: uint,
  messages: uint,
  failing: fc.array(fc.record({ ...method, count: uint, stopped: uint }), few),
  waitingMs: uint,
  waitingShardId: uint,
  budget: name,
  budgetPercent: uint,
  budgetShardId: uint,
  windowMs: uint,
  runs: fc.array(fc.record({ ...method, outcomes: fc.array(uint, few), durations: fc.array(uint, few) }), few),
  showsKeys: fc.boolean(),
  hotKeys: fc.array(fc.record({ type: name, key: optionalName, runs: uint }), few),
});

const nodeHostInfo: fc.Arbitrary<NodeHostInfo> = fc.record({
  deploymentId: positive,
  hostId: name,
  dataSetId: name,
  incarnation: fc.record({ counter: uint, nonce }),
  sequence: positive,
  stateVersion: uint,
  digest: optionalName,
  raftAddress: name,
  apiAddress: optionalName,
  region: optionalName,
  labels: fc
    .uniqueArray(fc.tuple(name, optionalName), { selector: ([key]) => key, maxLength: 4 })
    .map(Object.fromEntries),
  apps: fc.array(name, few),
  keyspaces: fc.array(keyspaceReport, { minLength: 1, maxLength: 2 }),
  clusterInfo: fc.array(clusterRow, few),
  logInfoIncluded: fc.boolean(),
  logInfo: fc.array(fc.record({ shardId: uint, replicaId: positive }), few),
  silentPeers: fc.array(fc.record({ target: name, silentMs: uint }), few),
  contacts: fc.array(
    fc.record({ hostId: name, connected: fc.boolean(), failingMs: uint, why: optionalName, roundTripMicros: uint }),
    few,
  ),
  stopping: fc.boolean(),
  highestMasterLineage: uint,
  highestMasterTerm: uint,
  directoryFault: optionalName,
  recoveredSequence: uint,
  durableSequence: uint,
  controlLevel: uint,
  version: name,
  featureLevel: positive,
  clockMs: uint,
  timeMs: uint,
  uptimeMs: uint,
  load: fc.record({
    replicas: uint,
    leaders: uint,
    diskUsedBytes: uint,
    diskFreeBytes: uint,
    rssBytes: uint,
    diskWriteMs: uint,
    loopDelayMs: uint,
    cpuPercent: uint,
    diskSizeBytes: uint,
    diskFull: fc.boolean(),
    writesPerSecond: uint,
    writeMicros: uint,
  }),
});

const settings = fc.record({
  electionTicks: positive,
  heartbeatTicks: positive,
  snapshotEntries: uint,
  compactionOverhead: uint,
});
const replica = { replicaId: positive };
const member = { replicaId: positive, target: name, configChangeIndex: uint };
const action: fc.Arbitrary<HostAction> = fc.oneof(
  fc
    .record({ members: fc.dictionary(positive.map(String), name, { minKeys: 1, maxKeys: 5 }), app: name, settings })
    .map(({ members, app, settings: s }) => {
      const initial = new Map(Object.entries(members).map(([id, target]) => [Number(id), target]));
      return { kind: "create", replicaId: [...initial.keys()][0] ?? 1, app, settings: s, initial } as const;
    }),
  fc.record({ kind: fc.constant("join" as const), ...replica, app: name, settings }),
  fc.record({ kind: fc.constant("joinWitness" as const), ...replica, settings }),
  fc.record({
    kind: fc.constantFrom("restart" as const, "stop" as const, "removeData" as const, "transferLeader" as const),
    ...replica,
  }),
  fc.record({ kind: fc.constantFrom("addNonVoting" as const, "addWitness" as const, "promote" as const), ...member }),
  fc.record({
    kind: fc.constant("restore" as const),
    ...replica,
    from: fc.constantFrom("/backups/shard-1", "/b/ü"),
    lineage: uint,
  }),
  fc.record({
    kind: fc.constant("goOnAlone" as const),
    ...replica,
    lineage: uint,
    logEnd: fc.record({ index: positive, term: positive }),
  }),
  fc.record({ kind: fc.constantFrom("freeze" as const, "thaw" as const), ...replica, splitId: positive }),
  fc.record({
    kind: fc.constant("retire" as const),
    ...replica,
    splitId: positive,
    children: fc.array(fc.record({ shardId: positive, firstSlot: fc.nat(16_383) }), { maxLength: 2 }),
  }),
  fc.record({
    kind: fc.constant("createChildren" as const),
    ...replica,
    parentShardId: positive,
    splitId: positive,
    settings,
    children: fc.array(
      fc
        .record({
          shardId: positive,
          ...replica,
          firstSlot: fc.nat(99),
          lastSlot: fc.nat(16_383),
          leadsFirst: fc.boolean(),
        })
        .map((child) => ({
          ...child,
          membership: { ...emptyMembership(), voters: new Map([[child.replicaId, "h"]]) },
        })),
      { maxLength: 2 },
    ),
  }),
  fc.record({ kind: fc.constant("remove" as const), ...replica, configChangeIndex: uint }),
);

const hostRequest: fc.Arbitrary<HostRequest> = fc.record({
  requestId: name,
  operationId: uint,
  shardId: positive,
  fence: fc.record({
    deploymentId: positive,
    masterLineage: uint,
    masterTerm: positive,
    hostId: name,
    incarnation: uint,
    dataSetId: name,
    ttlMs: positive,
  }),
  action,
});

const registryView: fc.Arbitrary<RegistryView> = fc.record({
  revision: uint,
  nextShardId: uint,
  afterShardId: uint,
  throughShardId: uint,
  removedHostIds: fc.array(name, few),
  hosts: fc.array(fc.record({ hostId: name, raftAddress: name, apiAddress: optionalName, incarnation: uint }), few),
  shards: fc.array(
    fc.record({
      shardId: uint,
      name: optionalName,
      app: optionalName,
      configChangeIndex: uint,
      leaderReplicaId: uint,
      leaderTerm: uint,
      replicas: fc.array(fc.record({ replicaId: positive, hostId: name, role }), few),
    }),
    few,
  ),
});

async function roundTrips<T>(
  values: fc.Arbitrary<T>,
  encode: (value: T) => Uint8Array,
  decode: (bytes: Uint8Array) => T,
) {
  // Cloned, because fast-check also creates objects without a prototype.
  const encoded = values.map((value) => ({ value: structuredClone(value), bytes: encode(value) }));
  await fc.assert(
    fc.property(encoded, ({ value, bytes }) => assert.deepEqual(decode(bytes), value)),
    { numRuns: 200 },
  );
}

test("a report survives encoding and decoding", () => roundTrips(nodeHostInfo, encodeNodeHostInfo, decodeNodeHostInfo));
test("a request survives encoding and decoding", () => roundTrips(hostRequest, encodeHostRequest, decodeHostRequest));
test("a registry survives encoding and decoding", () =>
  roundTrips(registryView, encodeRegistryView, decodeRegistryView));

test("a delta survives encoding and decoding; a wrong number of sums and unknown buckets are refused", async () => {
  const sum = fc.nat(2 ** 32 - 1);
  const gone = fc.record({ shardId: uint, replicaId: positive });
  const sums = fc.array(sum, { minLength: 64, maxLength: 64 });
  const delta = fc.record({ info: nodeHostInfo, gone: fc.array(gone, few), buckets, sums, logSum: sum });
  await roundTrips(delta, encodeHostDelta, decodeHostDelta);
  const [one] = await fc.sample(delta, { numRuns: 1 });
  if (one === undefined) throw new Error("no sample");
  for (const wrong of [{ sums: one.sums.slice(1) }, { buckets: [64] }, { buckets: [3, 3] }]) {
    assert.throws(() => decodeHostDelta(encodeHostDelta({ ...one, ...wrong })), MalformedError);
  }
});

test("a reply to a report survives encoding and decoding", async () => {
  const reply = fc.record({
    masterTerm: uint,
    masterLineage: uint,
    requests: fc.array(hostRequest, few),
    refusal: fc.option(fc.record({ code: name, detail: optionalName }), { nil: undefined }),
    pullBuckets: buckets,
    pullAll: fc.boolean(),
    timeMs: uint,
    downAfterMs: uint,
    snapshotBytesPerSecond: uint,
    featureLevel: uint,
  });
  await roundTrips(reply, encodeReportReply, decodeReportReply);
});

test("a result survives encoding and decoding", async () => {
  const result = fc.record({
    requestId: name,
    hostId: name,
    ok: fc.boolean(),
    code: optionalName,
    detail: optionalName,
  });
  await roundTrips(result, encodeHostResult, decodeHostResult);
});

const DECODERS = [decodeNodeHostInfo, decodeHostRequest, decodeReportReply, decodeHostResult, decodeRegistryView];

function refusedOrDecoded(bytes: Uint8Array): void {
  for (const decode of DECODERS) {
    try {
      decode(bytes);
    } catch (error) {
      assert.ok(error instanceof MalformedError, `${decode.name} threw ${String(error)}`);
    }
  }
}

test("garbage causes only MalformedError", async () => {
  await fc.assert(fc.property(fc.uint8Array({ maxLength: 300 }), refusedOrDecoded), { numRuns: 2000 });
});

test("a damaged or truncated report causes only MalformedError", async () => {
  const damaged = fc
    .record({ info: nodeHostInfo, at: fc.nat(), bits: fc.integer({ min: 1, max: 255 }), keep: fc.nat() })
    .map(({ info, at, bits, keep }) => {
      const bytes = Uint8Array.from(encodeNodeHostInfo(info));
      const place = at % bytes.length;
      bytes[place] = (bytes[place] ?? 0) ^ bits;
      return bytes.subarray(0, keep % 2 === 0 ? bytes.length : keep % bytes.length);
    });
  await fc.assert(fc.property(fc.oneof(damaged, withRun(nodeHostInfo.map(encodeNodeHostInfo))), refusedOrDecoded), {
    numRuns: 1000,
  });
});

test("integers above 2^53 - 1 are refused, not rounded", () => {
  const above = Buffer.from([0x08, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0x01]);
  const justAbove = Buffer.from([0x08, 0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 0x10]);
  const largest = Buffer.from([0x08, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0x0f]);
  assert.throws(() => decodeProtobuf(v1.LogInfo, above), MalformedError);
  assert.throws(() => decodeProtobuf(v1.LogInfo, justAbove), MalformedError);
  assert.equal(decodeProtobuf(v1.LogInfo, largest).shardId, Number.MAX_SAFE_INTEGER);
});

test("a request without an action, or with an unknown one, is refused", () => {
  const fence = { deploymentId: 1, masterTerm: 1, hostId: "h", dataSetId: "d", ttlMs: 1 };
  const none = v1.HostRequest.encode({ requestId: "r", shardId: 1, fence }).finish();
  assert.throws(() => decodeHostRequest(none), /without an action/);
  const unknown = Buffer.concat([none, Buffer.from([0xfa, 0x01, 0x00])]); // field 31, empty
  assert.throws(() => decodeHostRequest(unknown), /without an action/);
  const known = Buffer.concat([none, Buffer.from([0x5a, 0x02, 0x08, 0x07])]); // field 11, replica 7
  assert.deepEqual(decodeHostRequest(known).action, { kind: "stop", replicaId: 7 });
});

test("a replica that is a member in two roles is refused", () => {
  const twice = { voters: [{ replicaId: 1, target: "a" }], witnesses: [{ replicaId: 1, target: "b" }] };
  const report = v1.NodeHostInfo.encode({
    deploymentId: 1,
    hostId: "h",
    dataSetId: "d",
    incarnation: { counter: 1, nonce: "0011223344556677" },
    sequence: 1,
    raftAddress: "127.0.0.1:1",
    clusterInfo: [{ shardId: 1, replicaId: 1, role: v1.Role.ROLE_VOTER, membership: twice }],
  }).finish();
  assert.throws(() => decodeNodeHostInfo(report), /replica 1 is a member twice/);
});

test("rows of a report are found at any position; texts that are not UTF-8 are refused", async () => {
  const [one] = await fc.sample(nodeHostInfo, { numRuns: 1 });
  if (one === undefined) throw new Error("no sample");
  const row = (shardId: number): ClusterInfo => ({ ...ROW, shardId });
  const rowsOf = (...shardIds: number[]): Uint8Array => {
    return v1.NodeHostInfo.encode({
      clusterInfo: nodeHostInfoToWire({ ...one, clusterInfo: shardIds.map(row) }).clusterInfo ?? [],
    }).finish();
  };
  const head = encodeNodeHostInfo({ ...one, clusterInfo: [] });
  const whole = Buffer.concat([rowsOf(1, 2), head, rowsOf(3)]);
  assert.deepEqual(decodeNodeHostInfo(whole), { ...structuredClone(one), clusterInfo: [row(1), row(2), row(3)] });
  const bytes = Buffer.from(encodeNodeHostInfo({ ...one, hostId: "host" }));
  bytes[bytes.indexOf("host") + 1] = 0xff;
  assert.throws(() => decodeNodeHostInfo(bytes), MalformedError);
});

test("a report of many rows is read in slices", async () => {
  const [one] = await fc.sample(nodeHostInfo, { numRuns: 1 });
  if (one === undefined) throw new Error("no sample");
  const clusterInfo = Array.from({ length: 1_000 }, (_, i): ClusterInfo => ({ ...ROW, shardId: i + 1 }));
  const slices = decodeNodeHostInfoInSteps(encodeNodeHostInfo({ ...one, clusterInfo }));
  let pauses = 0;
  for (;;) {
    const slice = slices.next();
    if (slice.done === true) {
      assert.deepEqual(slice.value.clusterInfo, clusterInfo);
      break;
    }
    pauses += 1;
  }
  assert.ok(pauses >= 5, `${pauses} pauses`);
});

test("free text above the receiver's limit is truncated by the sender", () => {
  const result = { requestId: "r", hostId: "h", ok: false, code: "DL_ERR_REJECTED", detail: "x".repeat(10_000) };
  const { detail } = decodeHostResult(encodeHostResult(result));
  assert.equal(detail.length, 4096);
  assert.ok(detail.endsWith("x…"));
});

test("the receiver escapes control characters in free text, within the limit of such text", async () => {
  const result = { requestId: "r", hostId: "h", ok: false, code: "DL_ERR_REJECTED" };
  const detailOf = (detail: string): string => decodeHostResult(encodeHostResult({ ...result, detail })).detail;
  assert.equal(detailOf("\x1b[2J\nall well"), "\\u001b[2J\\nall well");
  assert.equal(detailOf("\x1b".repeat(4096)).length, 4096);
  const [info] = await fc.sample(nodeHostInfo, { numRuns: 1 });
  assert.ok(info !== undefined);
  const report = encodeNodeHostInfo({ ...info, clusterInfo: [{ ...ROW, fault: "\x1b[2J" }] });
  assert.equal(decodeNodeHostInfo(report).clusterInfo[0]?.fault, "\\u001b[2J");
});
