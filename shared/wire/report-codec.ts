/**
 * Encodes and decodes the reports of hosts (NodeHostInfo and HostDelta in proto/control.proto). Decoding validates
 * every value and throws MalformedError. Encoding truncates text that would exceed the limits of the receiver.
 */
import { drumline } from "#gen/drumline.js";
import { MalformedError } from "../codec/bytes.js";
import { parseReservation } from "../input/reservation.js";
import { LIMITS } from "../limits.js";
import { runAllSteps, type SteppedComputation } from "../scheduling/sliced.js";
import { WRITE_REFUSAL_CAUSES, type WriteRefusal } from "../types/capacity.js";
import type { HostDelta, HostLoad, HostOverload, NodeHostInfo } from "../types/host-report.js";
import type { Incarnation } from "../types/ids.js";
import type {
  ApplyTrouble,
  ClusterInfo,
  LeaderGap,
  LogInfo,
  MemberProgress,
  ShardLoad,
  SnapshotTransferProgress,
} from "../types/replica-report.js";
import { TRANSFER_LIMITS } from "../types/replica-report.js";
import { REPORT_BUCKET_COUNT } from "../types/report-sums.js";
import type { ChildSlots } from "../types/split.js";
import { SPLIT_PHASES, type SplitReport } from "../types/split.js";
import {
  checkHex8BytesField,
  checkListField,
  checkNameField,
  checkOptionalNameField,
  checkPositiveField,
  checkRequiredField,
  checkUintField,
  sanitizeTextField,
  truncateForWire,
} from "./check.js";
import { membershipFromWire, membershipToWire, roleFromWire, roleToWire } from "./membership-codec.js";
import { keyspaceReportFromWire, keyspaceReportToWire } from "./object-report-codec.js";
import { decodeProtobuf, splitOffRepeatedField } from "./safe-reader.js";

const v1 = drumline.v1;

export function encodeNodeHostInfo(info: NodeHostInfo): Uint8Array {
  return v1.NodeHostInfo.encode(nodeHostInfoToWire(info)).finish();
}

export function decodeNodeHostInfo(bytes: Uint8Array): NodeHostInfo {
  return runAllSteps(decodeNodeHostInfoInSteps(bytes));
}

/** The protobuf field number of `cluster_info` in NodeHostInfo, which has one row per replica. */
const ROWS_FIELD = 13;
/** The protobuf field number of `info` in HostDelta. */
const INFO_FIELD = 1;

/** Returns the host id of a report without decoding the report's per-replica rows. */
export function hostIdOfReport(bytes: Uint8Array): string {
  return checkNameField(
    decodeProtobuf(v1.NodeHostInfo, splitOffRepeatedField(bytes, ROWS_FIELD).rest).hostId,
    "hostId",
  );
}

/** Like `hostIdOfReport`, for an encoded delta: a report that lists only what has changed. */
export function hostIdOfDeltaReport(bytes: Uint8Array): string {
  const [info] = splitOffRepeatedField(bytes, INFO_FIELD).parts;
  return hostIdOfReport(info ?? new Uint8Array());
}

/**
 * Decodes a report, and yields after each replica's row so that the caller can pause. A report may have thousands of
 * rows, and decoding it must not block the master.
 */
export function* decodeNodeHostInfoInSteps(bytes: Uint8Array): SteppedComputation<NodeHostInfo> {
  const { rest, parts } = splitOffRepeatedField(bytes, ROWS_FIELD);
  const info = nodeHostInfoFromWire(decodeProtobuf(v1.NodeHostInfo, rest));
  checkPositiveField(info.sequence, "sequence");
  const clusterInfo: ClusterInfo[] = [];
  for (const row of checkListField(parts, LIMITS.reportShardsMax, "replicas")) {
    clusterInfo.push(clusterInfoFromWire(decodeProtobuf(v1.ClusterInfo, row)));
    yield;
  }
  return { ...info, clusterInfo };
}

/**
 * Converts a NodeHostInfo for sending, either as a report or as the reply to the gRPC call GetNodeHostInfo. In that
 * reply, the field `sequence` is 0.
 */
export function nodeHostInfoToWire(info: NodeHostInfo): drumline.v1.NodeHostInfo.$Properties {
  return {
    deploymentId: info.deploymentId,
    hostId: info.hostId,
    dataSetId: info.dataSetId,
    incarnation: info.incarnation,
    sequence: info.sequence,
    stateVersion: info.stateVersion,
    digest: info.digest,
    raftAddress: info.raftAddress,
    apiAddress: info.apiAddress,
    region: info.region,
    labels: { ...info.labels },
    ...(info.reserved !== undefined && {
      reservation: { label: info.reserved, version: info.version, featureLevel: info.featureLevel },
    }),
    apps: [...info.apps],
    clusterInfo: info.clusterInfo.map(clusterInfoToWire),
    logInfoIncluded: info.logInfoIncluded,
    logInfo: [...info.logInfo],
    silentPeers: [...info.silentPeers],
    contacts: (info.contacts ?? []).map((contact) => ({ ...contact, why: truncateForWire(contact.why) })),
    stopping: info.stopping,
    highestMasterLineage: info.highestMasterLineage,
    highestMasterTerm: info.highestMasterTerm,
    directoryFault: truncateForWire(info.directoryFault),
    recoveredSequence: info.recoveredSequence,
    durableSequence: info.durableSequence,
    controlLevel: info.controlLevel,
    version: info.version,
    featureLevel: info.featureLevel,
    clockMs: info.clockMs ?? 0,
    timeMs: info.timeMs ?? 0,
    uptimeMs: info.uptimeMs ?? 0,
    ...(info.appliedAgeMs !== undefined && { appliedAgeMs: info.appliedAgeMs }),
    limitsDigest: info.limitsDigest ?? 0,
    load: { ...info.load, writeMicros: info.load.writeMicros ?? 0 },
    keyspaces: (info.keyspaces ?? []).map(keyspaceReportToWire),
    accessWarnings: (info.accessWarnings ?? []).map((warning) => truncateForWire(warning)),
    ...(info.certificate && {
      certificateExpiresAtMs: info.certificate.expiresAtMs,
      caExpiresAtMs: info.certificate.caExpiresAtMs,
    }),
  };
}

export function nodeHostInfoFromWire(m: drumline.v1.NodeHostInfo): NodeHostInfo {
  return {
    deploymentId: checkPositiveField(m.deploymentId, "deploymentId"),
    hostId: checkNameField(m.hostId, "hostId"),
    dataSetId: checkNameField(m.dataSetId, "dataSetId"),
    incarnation: incarnationFromWire(checkRequiredField(m.incarnation, "incarnation")),
    sequence: checkUintField(m.sequence, "sequence"),
    stateVersion: checkUintField(m.stateVersion, "stateVersion"),
    digest: sanitizeTextField(m.digest, "digest"),
    raftAddress: checkNameField(m.raftAddress, "raftAddress"),
    apiAddress: checkOptionalNameField(m.apiAddress, "apiAddress"),
    region: checkOptionalNameField(m.region, "region"),
    labels: labelsFromWire(m.labels),
    ...(m.reservation && { reserved: reservationFromWire(m.reservation.label) }),
    apps: checkListField(m.apps, LIMITS.wireListMax, "apps").map((app) => checkNameField(app, "app")),
    clusterInfo: checkListField(m.clusterInfo, LIMITS.reportShardsMax, "replicas").map(clusterInfoFromWire),
    logInfoIncluded: m.logInfoIncluded,
    logInfo: checkListField(m.logInfo, LIMITS.reportShardsMax, "replicas with data").map(logInfoFromWire),
    silentPeers: checkListField(m.silentPeers, LIMITS.wireListMax, "silent peers").map((peer) => ({
      target: checkNameField(peer.target, "target"),
      silentMs: checkUintField(peer.silentMs, "silentMs"),
      ...(peer.unreachable === true && { unreachable: true }),
    })),
    contacts: checkListField(m.contacts, LIMITS.wireListMax, "contacts").map((contact) => ({
      hostId: checkNameField(contact.hostId, "hostId"),
      connected: contact.connected === true,
      failingMs: checkUintField(contact.failingMs, "failingMs"),
      why: sanitizeTextField(contact.why, "why"),
      roundTripMicros: checkUintField(contact.roundTripMicros, "roundTripMicros"),
    })),
    stopping: m.stopping,
    highestMasterLineage: checkUintField(m.highestMasterLineage, "highestMasterLineage"),
    highestMasterTerm: checkUintField(m.highestMasterTerm, "highestMasterTerm"),
    directoryFault: sanitizeTextField(m.directoryFault, "directoryFault"),
    recoveredSequence: checkUintField(m.recoveredSequence, "recoveredSequence"),
    durableSequence: checkUintField(m.durableSequence, "durableSequence"),
    controlLevel: checkUintField(m.controlLevel, "controlLevel"),
    version: checkOptionalNameField((m.reservation ?? m).version, "version"),
    featureLevel: checkUintField((m.reservation ?? m).featureLevel, "featureLevel"),
    clockMs: checkUintField(m.clockMs, "clockMs"),
    timeMs: checkUintField(m.timeMs, "timeMs"),
    uptimeMs: checkUintField(m.uptimeMs, "uptimeMs"),
    ...(m.appliedAgeMs > 0 && { appliedAgeMs: checkUintField(m.appliedAgeMs, "appliedAgeMs") }),
    ...(m.limitsDigest > 0 && { limitsDigest: m.limitsDigest }),
    load: loadFromWire(m.load ?? {}),
    ...(m.keyspaces.length > 0 && {
      keyspaces: checkListField(m.keyspaces, LIMITS.wireListMax, "keyspaces").map(keyspaceReportFromWire),
    }),
    ...(m.accessWarnings.length > 0 && {
      accessWarnings: checkListField(m.accessWarnings, LIMITS.wireListMax, "warnings").map((warning) =>
        sanitizeTextField(warning, "warning"),
      ),
    }),
    ...(m.certificateExpiresAtMs > 0 && {
      certificate: {
        expiresAtMs: checkUintField(m.certificateExpiresAtMs, "certificateExpiresAtMs"),
        caExpiresAtMs: checkUintField(m.caExpiresAtMs, "caExpiresAtMs"),
      },
    }),
  };
}

export function encodeHostDelta(delta: HostDelta): Uint8Array {
  const { gone, buckets, sums, logSum } = delta;
  const lists = { gone: [...gone], buckets: [...buckets], sums: [...sums] };
  return v1.HostDelta.encode({ info: nodeHostInfoToWire(delta.info), ...lists, logSum }).finish();
}

export function decodeHostDelta(bytes: Uint8Array): HostDelta {
  const m = decodeProtobuf(v1.HostDelta, bytes);
  const { sums } = m;
  if (sums.length !== REPORT_BUCKET_COUNT)
    throw new MalformedError(`${sums.length} sums, expected ${REPORT_BUCKET_COUNT}`);
  const info = nodeHostInfoFromWire(v1.NodeHostInfo.create(checkRequiredField(m.info, "info")));
  checkPositiveField(info.sequence, "sequence");
  const gone = checkListField(m.gone, LIMITS.reportShardsMax, "replicas gone").map(logInfoFromWire);
  return {
    info,
    gone,
    buckets: reportBucketsFromWire(m.buckets),
    sums: sums.map((sum) => sum >>> 0),
    logSum: m.logSum >>> 0,
  };
}

/** Validates a list of report bucket indexes, which must be in range and distinct. A bucket is a group of shards. */
export function reportBucketsFromWire(buckets: readonly number[]): number[] {
  const seen = new Set(buckets);
  const wrong = buckets.find((bucket) => !(bucket < REPORT_BUCKET_COUNT));
  if (wrong !== undefined || seen.size !== buckets.length) {
    throw new MalformedError(
      `buckets ${buckets.slice(0, 8).join(",")}, expected different ones below ${REPORT_BUCKET_COUNT}`,
    );
  }
  return [...seen];
}

function incarnationFromWire(m: drumline.v1.Incarnation.$Properties): Incarnation {
  return {
    counter: checkUintField(m.counter, "incarnation counter"),
    nonce: checkHex8BytesField(m.nonce, "incarnation nonce"),
  };
}

function reservationFromWire(label: string | null | undefined): string {
  if (!label || parseReservation(label) === undefined) throw new MalformedError("the reservation is not a valid label");
  return label;
}

function labelsFromWire(labels: { [k: string]: string } | null | undefined): Record<string, string> {
  const entries = checkListField(Object.entries(labels ?? {}), LIMITS.wireListMax, "labels");
  return Object.fromEntries(
    entries.map(([key, value]) => [checkNameField(key, "label"), checkOptionalNameField(value, "label value")]),
  );
}

function overloadFromWire(m: drumline.v1.HostOverload.$Properties): HostOverload {
  return {
    rejectedPerSecond: checkUintField(m.rejectedPerSecond, "rejectedPerSecond"),
    busyPercent: checkUintField(m.busyPercent, "busyPercent"),
    shardIds: checkListField(m.shardIds, LIMITS.wireListMax, "shardIds").map((shardId) =>
      checkUintField(shardId, "shardId"),
    ),
  };
}

function loadFromWire(m: drumline.v1.HostLoad.$Properties): HostLoad {
  return {
    replicas: checkUintField(m.replicas, "replicas"),
    leaders: checkUintField(m.leaders, "leaders"),
    diskUsedBytes: checkUintField(m.diskUsedBytes, "diskUsedBytes"),
    diskFreeBytes: checkUintField(m.diskFreeBytes, "diskFreeBytes"),
    rssBytes: checkUintField(m.rssBytes, "rssBytes"),
    diskWriteMs: checkUintField(m.diskWriteMs, "diskWriteMs"),
    loopDelayMs: checkUintField(m.loopDelayMs, "loopDelayMs"),
    cpuPercent: checkUintField(m.cpuPercent, "cpuPercent"),
    diskSizeBytes: checkUintField(m.diskSizeBytes, "diskSizeBytes"),
    diskFull: m.diskFull === true,
    writesPerSecond: checkUintField(m.writesPerSecond, "writesPerSecond"),
    writeMicros: checkUintField(m.writeMicros, "writeMicros"),
    ...(m.overload ? { overload: overloadFromWire(m.overload) } : {}),
    ...(m.dataSizeBytes
      ? {
          dataFreeBytes: checkUintField(m.dataFreeBytes, "dataFreeBytes"),
          dataSizeBytes: checkUintField(m.dataSizeBytes, "dataSizeBytes"),
        }
      : {}),
    ...(m.heapLimitBytes
      ? {
          heapLiveBytes: checkUintField(m.heapLiveBytes, "heapLiveBytes"),
          heapLimitBytes: checkUintField(m.heapLimitBytes, "heapLimitBytes"),
        }
      : {}),
    ...(typeof m.heapDataBytes === "number"
      ? { heapDataBytes: checkUintField(m.heapDataBytes, "heapDataBytes"), heapFull: m.heapFull === true }
      : {}),
  };
}

function logInfoFromWire(m: drumline.v1.LogInfo.$Properties): LogInfo {
  return { shardId: checkUintField(m.shardId, "shardId"), replicaId: checkPositiveField(m.replicaId, "replicaId") };
}

function clusterInfoToWire(c: ClusterInfo): drumline.v1.ClusterInfo.$Properties {
  return {
    shardId: c.shardId,
    replicaId: c.replicaId,
    app: c.app,
    isLeader: c.isLeader,
    leaderId: c.leaderId,
    term: c.term,
    role: roleToWire(c.role),
    membership: c.membership === undefined ? null : membershipToWire(c.membership),
    configChangeIndex: c.configChangeIndex,
    lineage: c.lineage,
    pending: c.pending,
    incomplete: c.incomplete,
    applied: c.applied,
    commit: c.commit,
    progress: [...c.progress],
    fault: truncateForWire(c.fault),
    stateHash: c.stateHash,
    waiting: truncateForWire(c.waiting),
    lastIndex: c.logEnd?.index ?? 0,
    lastTerm: c.logEnd?.term ?? 0,
    load: c.load ?? null,
    trouble: c.trouble?.damage ? { ...c.trouble, damage: truncateForWire(c.trouble.damage) } : (c.trouble ?? null),
    refusal: c.refusal ?? null,
    ...(c.unchecked === true && { unchecked: true }),
    ...(c.catchingUp === true && { catchingUp: true, unchecked: true }),
    ...(c.chosenLeaderId !== undefined && { chosenLeaderId: c.chosenLeaderId }),
    ...(c.leaderRunFailures !== undefined && { leaderRunFailures: c.leaderRunFailures }),
    ...(c.leaderGaps !== undefined && { leaderGaps: [...c.leaderGaps] }),
    split: c.split
      ? {
          splitId: c.split.splitId,
          phase: SPLIT_PHASES.indexOf(c.split.phase),
          children: [...(c.split.children ?? [])],
        }
      : null,
  };
}

/**
 * The empty progress list that the rows of all followers share. This saves memory, as masters may store a million rows.
 */
const NO_PROGRESS: readonly MemberProgress[] = [];

function clusterInfoFromWire(m: drumline.v1.ClusterInfo.$Properties): ClusterInfo {
  const logEnd = { index: checkUintField(m.lastIndex, "lastIndex"), term: checkUintField(m.lastTerm, "lastTerm") };
  return {
    shardId: checkUintField(m.shardId, "shardId"),
    replicaId: checkPositiveField(m.replicaId, "replicaId"),
    app: checkOptionalNameField(m.app, "app"),
    isLeader: m.isLeader ?? false,
    leaderId: checkUintField(m.leaderId, "leaderId"),
    term: checkUintField(m.term, "term"),
    role: roleFromWire(m.role),
    membership: m.membership ? membershipFromWire(m.membership) : undefined,
    configChangeIndex: checkUintField(m.configChangeIndex, "configChangeIndex"),
    lineage: checkUintField(m.lineage, "lineage"),
    pending: m.pending ?? false,
    incomplete: m.incomplete ?? false,
    applied: checkUintField(m.applied, "applied"),
    commit: checkUintField(m.commit, "commit"),
    progress: m.progress?.length
      ? checkListField(m.progress, LIMITS.wireMembersMax, "progress rows").map(progressFromWire)
      : NO_PROGRESS,
    fault: sanitizeTextField(m.fault, "fault"),
    stateHash: sanitizeTextField(m.stateHash, "stateHash"),
    waiting: sanitizeTextField(m.waiting, "waiting"),
    logEnd: logEnd.index === 0 ? undefined : logEnd,
    ...(m.load ? { load: shardLoadFromWire(m.load) } : {}),
    ...(m.trouble ? { trouble: troubleFromWire(m.trouble) } : {}),
    ...(m.split ? { split: splitFromWire(m.split) } : {}),
    ...(m.catchingUp ? { catchingUp: true } : m.unchecked ? { unchecked: true } : {}),
    ...(m.chosenLeaderId ? { chosenLeaderId: checkUintField(m.chosenLeaderId, "chosenLeaderId") } : {}),
    ...(m.leaderRunFailures ? { leaderRunFailures: checkUintField(m.leaderRunFailures, "leaderRunFailures") } : {}),
    ...(m.refusal ? { refusal: refusalFromWire(m.refusal) } : {}),
    ...(m.leaderGaps?.length
      ? { leaderGaps: checkListField(m.leaderGaps, LIMITS.wireListMax, "gaps").map(gapFromWire) }
      : {}),
  };
}

function gapFromWire(m: drumline.v1.LeaderGap.$Properties): LeaderGap {
  const fromMs = checkUintField(m.fromMs, "fromMs");
  const votes = typeof m.votes === "number" && { votes: checkUintField(m.votes, "votes") };
  return m.toMs ? { fromMs, toMs: checkUintField(m.toMs, "toMs"), ...votes } : { fromMs };
}

/** Decodes why a replica refuses writes. An unknown cause from a later version is read as "disk". */
function refusalFromWire(m: drumline.v1.WriteRefusal.$Properties): WriteRefusal {
  return {
    accepts: m.accepts === "deletions" ? m.accepts : "nothing",
    cause: WRITE_REFUSAL_CAUSES.find((cause) => cause === m.cause) ?? "disk",
    peerId: checkOptionalNameField(m.peerId, "peerId"),
    takesEntries: m.takesEntries ?? false,
  };
}

/**
 * The split status of a shard that was never split, and was not created by a split. Most replicas of object shards have
 * this status, so their report rows all share this constant.
 */
const NEVER_SPLIT: SplitReport = { splitId: 0, phase: "open" };

function splitFromWire(m: drumline.v1.SplitReport.$Properties): SplitReport {
  const [splitId, phase] = [checkUintField(m.splitId, "splitId"), SPLIT_PHASES[m.phase ?? 0]];
  if (phase === undefined) throw new MalformedError(`unknown split phase ${m.phase}`);
  if (phase === "retired") return { splitId, phase, children: splitChildrenFromWire(m.children) };
  return splitId === 0 ? NEVER_SPLIT : { splitId, phase };
}

/** Decodes the new shards of a split, each with its first hash slot. */
export function splitChildrenFromWire(children: drumline.v1.SplitChild.$Properties[] | null | undefined): ChildSlots[] {
  return checkListField(children, 2, "children").map(({ shardId, firstSlot }) => {
    return { shardId: checkPositiveField(shardId, "shardId"), firstSlot: checkUintField(firstSlot, "firstSlot") };
  });
}

/**
 * Decodes why a replica does not apply entries. An unknown kind from a later version is read as "stuck". That is a safe
 * default, because the masters do not replace a replica for being "stuck".
 */
function troubleFromWire(m: drumline.v1.ApplyTrouble.$Properties): ApplyTrouble {
  const trouble: ApplyTrouble = {
    kind: m.kind === "stalled" || m.kind === "slow" || m.kind === "damaged" ? m.kind : "stuck",
    index: checkUintField(m.index, "index"),
    lastIndex: checkUintField(m.lastIndex, "lastIndex"),
    canRestart: m.canRestart ?? false,
  };
  return trouble.kind === "damaged"
    ? { ...trouble, damage: sanitizeTextField(m.damage, "damage"), servesOn: m.servesOn ?? false }
    : trouble;
}

/** Decodes the load of a shard, as hosts report it and as masters forward it to clients. */
export function shardLoadFromWire(m: drumline.v1.ShardLoad.$Properties): ShardLoad {
  return {
    writesPerSecond: checkUintField(m.writesPerSecond, "writesPerSecond"),
    readsPerSecond: checkUintField(m.readsPerSecond, "readsPerSecond"),
    bytesPerSecond: checkUintField(m.bytesPerSecond, "bytesPerSecond"),
    sizeBytes: checkUintField(m.sizeBytes, "sizeBytes"),
    ...(m.heapBytes ? { heapBytes: checkUintField(m.heapBytes, "heapBytes") } : {}),
    ...(m.items ? { items: checkUintField(m.items, "items") } : {}),
    ...(m.workBytes ? { workBytes: checkUintField(m.workBytes, "workBytes") } : {}),
    ...(m.copiedBytes ? { copiedBytes: checkUintField(m.copiedBytes, "copiedBytes") } : {}),
    ...(m.logBytes ? { logBytes: checkUintField(m.logBytes, "logBytes") } : {}),
  };
}

function progressFromWire(m: drumline.v1.MemberProgress.$Properties): MemberProgress {
  return {
    replicaId: checkPositiveField(m.replicaId, "replicaId"),
    match: checkUintField(m.match, "match"),
    silentMs: checkUintField(m.silentMs, "silentMs"),
    ...(m.copy ? { copy: copyFromWire(m.copy) } : {}),
    ...(m.restoring ? { restoring: true } : {}),
    ...(m.afterCopy ? { afterCopy: true } : {}),
    ...(m.log ? { log: copyFromWire(m.log) } : {}),
    ...(m.behindMs ? { behindMs: checkUintField(m.behindMs, "behindMs") } : {}),
  };
}

function copyFromWire(m: drumline.v1.CopyProgress.$Properties): SnapshotTransferProgress {
  const limit = TRANSFER_LIMITS.find((known) => known === m.limit);
  return {
    ...(limit && { limit }),
    sentBytes: checkUintField(m.sentBytes, "sentBytes"),
    totalBytes: checkUintField(m.totalBytes, "totalBytes"),
    bytesPerSecond: checkUintField(m.bytesPerSecond, "bytesPerSecond"),
  };
}
