/**
 * Encodes and decodes the masters' requests to hosts, the results of those requests, and the masters' replies to host
 * reports (proto/control.proto). Decoding validates every value and throws MalformedError, so that a host never carries
 * out a request that it understands only partly.
 */
import { drumline } from "#gen/drumline.js";
import { assertNever } from "../assert.js";
import { MalformedError } from "../codec/bytes.js";
import { LIMITS } from "../limits.js";
import type { ReportReply } from "../types/host-report.js";
import type { HostAction, HostRequest, HostResult, ReplicaSettings, RequestFence } from "../types/host-request.js";
import type { NewChild } from "../types/split.js";
import {
  checkListField,
  checkNameField,
  checkOptionalNameField,
  checkPositiveField,
  checkRequiredField,
  checkUintField,
  sanitizeTextField,
  truncateForWire,
} from "./check.js";
import { ancestryFromWire, ancestryToWire } from "./deployment-codec.js";
import { assignedLimitsFromWire } from "./limits-codec.js";
import { membersFromWire, membershipFromWire, membershipToWire, membersToWire } from "./membership-codec.js";
import { hostFromWire } from "./registry-codec.js";
import { reportBucketsFromWire, splitChildrenFromWire } from "./report-codec.js";
import { decodeProtobuf } from "./safe-reader.js";

const v1 = drumline.v1;

type RequestMessage = Omit<drumline.v1.HostRequest.$Properties, "action">;

export function encodeReportReply(reply: ReportReply): Uint8Array {
  const { masterTerm, masterLineage, refusal } = reply;
  const requests = reply.requests.map(requestToWire);
  const said = { refusalCode: refusal?.code ?? "", refusalDetail: truncateForWire(refusal?.detail ?? "") };
  return v1.ReportReply.encode({
    masterTerm,
    masterLineage,
    requests,
    ...said,
    pullAll: reply.pullAll,
    pullBuckets: [...reply.pullBuckets],
    timeMs: reply.timeMs ?? 0,
    downAfterMs: reply.downAfterMs ?? 0,
    snapshotBytesPerSecond: reply.snapshotBytesPerSecond ?? 0,
    featureLevel: reply.featureLevel ?? 0,
    limits: reply.limits === undefined ? null : { shards: [...reply.limits] },
    ancestry: reply.ancestry === undefined ? null : ancestryToWire(reply.ancestry),
  }).finish();
}

export function decodeReportReply(bytes: Uint8Array): ReportReply {
  const m = decodeProtobuf(v1.ReportReply, bytes);
  const code = checkOptionalNameField(m.refusalCode, "refusalCode");
  return {
    masterTerm: checkUintField(m.masterTerm, "masterTerm"),
    masterLineage: checkUintField(m.masterLineage, "masterLineage"),
    requests: checkListField(m.requests, LIMITS.requestsPerReplyMax, "requests").map(requestFromWire),
    refusal: code === "" ? undefined : { code, detail: sanitizeTextField(m.refusalDetail, "refusalDetail") },
    pullBuckets: reportBucketsFromWire(m.pullBuckets),
    pullAll: m.pullAll,
    timeMs: checkUintField(m.timeMs, "timeMs"),
    downAfterMs: checkUintField(m.downAfterMs, "downAfterMs"),
    snapshotBytesPerSecond: checkUintField(m.snapshotBytesPerSecond, "snapshotBytesPerSecond"),
    featureLevel: checkUintField(m.featureLevel, "featureLevel"),
    ...(m.limits && { limits: assignedLimitsFromWire(m.limits.shards) }),
    ...(m.ancestry && { ancestry: ancestryFromWire(m.ancestry) }),
  };
}

export function encodeHostRequest(request: HostRequest): Uint8Array {
  return v1.HostRequest.encode(requestToWire(request)).finish();
}

export function decodeHostRequest(bytes: Uint8Array): HostRequest {
  return requestFromWire(decodeProtobuf(v1.HostRequest, bytes));
}

export function encodeHostResult(result: HostResult): Uint8Array {
  return v1.HostResult.encode({ ...result, detail: truncateForWire(result.detail) }).finish();
}

export function decodeHostResult(bytes: Uint8Array): HostResult {
  const m = decodeProtobuf(v1.HostResult, bytes);
  return {
    requestId: checkNameField(m.requestId, "requestId"),
    hostId: checkNameField(m.hostId, "hostId"),
    ok: m.ok,
    code: checkOptionalNameField(m.code, "code"),
    detail: sanitizeTextField(m.detail, "detail"),
  };
}

function requestToWire(request: HostRequest): drumline.v1.HostRequest.$Properties {
  const { requestId, operationId, shardId, fence, peers = [], limits = [] } = request;
  return {
    requestId,
    operationId,
    shardId,
    fence,
    peers: [...peers],
    limits: [...limits],
    ...actionToWire(request.action),
  };
}

function requestFromWire(m: RequestMessage): HostRequest {
  const peers = checkListField(m.peers, LIMITS.registryHostsMax, "peers").map(hostFromWire);
  return {
    requestId: checkNameField(m.requestId, "requestId"),
    operationId: checkUintField(m.operationId, "operationId"),
    shardId: checkPositiveField(m.shardId, "shardId"),
    fence: fenceFromWire(checkRequiredField(m.fence, "fence")),
    action: actionFromWire(m),
    ...(peers.length > 0 && { peers }),
    ...(m.limits?.length ? { limits: assignedLimitsFromWire(m.limits) } : {}),
  };
}

function fenceFromWire(m: drumline.v1.RequestFence.$Properties): RequestFence {
  return {
    deploymentId: checkPositiveField(m.deploymentId, "deploymentId"),
    masterLineage: checkUintField(m.masterLineage, "masterLineage"),
    masterTerm: checkPositiveField(m.masterTerm, "masterTerm"),
    hostId: checkNameField(m.hostId, "hostId"),
    incarnation: checkUintField(m.incarnation, "incarnation"),
    dataSetId: checkNameField(m.dataSetId, "dataSetId"),
    ttlMs: checkPositiveField(m.ttlMs, "ttlMs"),
  };
}

function actionToWire(action: HostAction): drumline.v1.HostRequest.$Properties {
  switch (action.kind) {
    case "create": {
      const { replicaId, app, settings } = action;
      return { create: { replicaId, app, settings, initial: membersToWire(action.initial) } };
    }
    case "goOnAlone": {
      const { replicaId, lineage, logEnd } = action;
      return { goOnAlone: { replicaId, lineage, lastIndex: logEnd.index, lastTerm: logEnd.term } };
    }
    case "retire":
      return { retire: { replicaId: action.replicaId, splitId: action.splitId, children: [...action.children] } };
    case "createChildren": {
      const { kind, ...fields } = action;
      const children = action.children.map((child) => ({ ...child, membership: membershipToWire(child.membership) }));
      return { [kind]: { ...fields, children } };
    }
    case "freeze":
    case "thaw":
    case "join":
    case "restart":
    case "addNonVoting":
    case "promote":
    case "remove":
    case "stop":
    case "removeData":
    case "joinWitness":
    case "transferLeader":
    case "restore":
    case "addWitness": {
      const { kind, ...fields } = action;
      return { [kind]: fields };
    }
    default:
      return assertNever(action);
  }
}

function actionFromWire(m: RequestMessage): HostAction {
  // At most one of the action fields is present, because protobuf decoders keep only the last member of a oneof.
  if (m.create) {
    const initial = membersFromWire(m.create.initial);
    const replicaId = checkPositiveField(m.create.replicaId, "replicaId");
    if (!initial.has(replicaId)) throw new MalformedError(`replica ${replicaId} is not in its own initial members`);
    return {
      kind: "create",
      replicaId,
      app: checkNameField(m.create.app, "app"),
      settings: settingsFromWire(m.create),
      initial,
    };
  }
  if (m.join) {
    const replicaId = checkPositiveField(m.join.replicaId, "replicaId");
    return { kind: "join", replicaId, app: checkNameField(m.join.app, "app"), settings: settingsFromWire(m.join) };
  }
  if (m.joinWitness) {
    const replicaId = checkPositiveField(m.joinWitness.replicaId, "replicaId");
    return { kind: "joinWitness", replicaId, settings: settingsFromWire(m.joinWitness) };
  }
  if (m.restart) return { kind: "restart", replicaId: checkPositiveField(m.restart.replicaId, "replicaId") };
  if (m.addNonVoting) return { kind: "addNonVoting", ...memberFromWire(m.addNonVoting) };
  if (m.addWitness) return { kind: "addWitness", ...memberFromWire(m.addWitness) };
  if (m.transferLeader)
    return { kind: "transferLeader", replicaId: checkPositiveField(m.transferLeader.replicaId, "replicaId") };
  if (m.promote) return { kind: "promote", ...memberFromWire(m.promote) };
  if (m.remove) {
    const configChangeIndex = checkUintField(m.remove.configChangeIndex, "configChangeIndex");
    return { kind: "remove", replicaId: checkPositiveField(m.remove.replicaId, "replicaId"), configChangeIndex };
  }
  if (m.stop) {
    const replicaId = checkPositiveField(m.stop.replicaId, "replicaId");
    const supersededBy = checkUintField(m.stop.supersededBy, "supersededBy");
    return { kind: "stop", replicaId, ...(supersededBy > 0 && { supersededBy }) };
  }
  if (m.goOnAlone) {
    const { replicaId, lineage, lastIndex, lastTerm } = m.goOnAlone;
    return {
      kind: "goOnAlone",
      replicaId: checkPositiveField(replicaId, "replicaId"),
      lineage: checkUintField(lineage, "lineage"),
      logEnd: { index: checkPositiveField(lastIndex, "lastIndex"), term: checkPositiveField(lastTerm, "lastTerm") },
    };
  }
  if (m.restore) {
    const { replicaId, from, lineage } = m.restore;
    const kind = "restore";
    return {
      kind,
      replicaId: checkPositiveField(replicaId, "replicaId"),
      from: checkNameField(from, "source"),
      lineage: checkUintField(lineage, "lineage"),
    };
  }
  if (m.removeData) return { kind: "removeData", replicaId: checkPositiveField(m.removeData.replicaId, "replicaId") };
  return splitActionFromWire(m);
}

function splitActionFromWire(m: RequestMessage): HostAction {
  const ids = (of: drumline.v1.SplitAction.$Properties) => {
    return {
      replicaId: checkPositiveField(of.replicaId, "replicaId"),
      splitId: checkPositiveField(of.splitId, "splitId"),
    };
  };
  if (m.freeze) return { kind: "freeze", ...ids(m.freeze) };
  if (m.thaw) return { kind: "thaw", ...ids(m.thaw) };
  if (m.retire) return { kind: "retire", ...ids(m.retire), children: splitChildrenFromWire(m.retire.children) };
  if (m.createChildren) {
    return {
      kind: "createChildren",
      ...ids(m.createChildren),
      parentShardId: checkPositiveField(m.createChildren.parentShardId, "parentShardId"),
      settings: settingsFromWire(m.createChildren),
      children: checkListField(m.createChildren.children, 2, "children").map(childFromWire),
    };
  }
  throw new MalformedError("request without an action that this version knows");
}

function childFromWire(m: drumline.v1.NewChild.$Properties): NewChild {
  const membership = membershipFromWire(checkRequiredField(m.membership, "membership"));
  const replicaId = checkPositiveField(m.replicaId, "replicaId");
  if (!membership.voters.has(replicaId) && !membership.nonVotings.has(replicaId)) {
    throw new MalformedError(`replica ${replicaId} is no member with data of its own shard`);
  }
  const slots = {
    firstSlot: checkUintField(m.firstSlot, "firstSlot"),
    lastSlot: checkUintField(m.lastSlot, "lastSlot"),
  };
  return {
    shardId: checkPositiveField(m.shardId, "shardId"),
    replicaId,
    membership,
    ...slots,
    leadsFirst: m.leadsFirst === true,
  };
}

function memberFromWire(m: drumline.v1.MemberAction.$Properties) {
  return {
    replicaId: checkPositiveField(m.replicaId, "replicaId"),
    target: checkNameField(m.target, "target"),
    configChangeIndex: checkUintField(m.configChangeIndex, "configChangeIndex"),
    ...(m.replaces ? { replaces: checkPositiveField(m.replaces, "replaces") } : {}),
  };
}

function settingsFromWire(m: { settings?: drumline.v1.ReplicaSettings.$Properties | null }): ReplicaSettings {
  const settings = checkRequiredField(m.settings, "settings");
  return {
    electionTicks: checkPositiveField(settings.electionTicks, "electionTicks"),
    heartbeatTicks: checkPositiveField(settings.heartbeatTicks, "heartbeatTicks"),
    snapshotEntries: checkUintField(settings.snapshotEntries, "snapshotEntries"),
    compactionOverhead: checkUintField(settings.compactionOverhead, "compactionOverhead"),
  };
}
