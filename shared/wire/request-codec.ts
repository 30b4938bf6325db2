/**
 * Encodes and decodes the masters' requests to hosts, the results of those requests, and the masters' replies to host
 * reports (proto/control.proto). Decoding validates every value and throws MalformedError, so that a host never carries
 * out a request that it understands only partly.
 */
import { drumline, type Received, type Sent } from "#gen/drumline.js";
import { MalformedError } from "../codec/bytes.js";
import { LIMITS } from "../limits.js";
import type { ReportReply } from "../types/host-report.js";
import type { HostAction, HostRequest, HostResult } from "../types/host-request.js";
import { checkListField, checkOptionalNameField, checkPositiveField, sanitizeTextField } from "./check.js";
import { assignedLimitsFromWire } from "./limits-codec.js";
import { membersFromWire, membershipToWire, membersToWire } from "./membership-codec.js";
import { splitChildrenFromWire, toPlain, truncateTexts } from "./plain.js";
import { reportBucketsFromWire } from "./report-codec.js";
import { decodeProtobuf } from "./safe-reader.js";

const v1 = drumline.v1;

export function encodeReportReply(reply: ReportReply): Uint8Array {
  const { refusal, limits } = reply;
  const message = truncateTexts.ReportReply({
    ...reply,
    requests: reply.requests.map(requestToWire),
    refusalCode: refusal?.code,
    refusalDetail: refusal?.detail,
    limits: limits && { shards: limits },
  });
  return v1.ReportReply.encode(message).finish();
}

export function decodeReportReply(bytes: Uint8Array): ReportReply {
  const m = decodeProtobuf(v1.ReportReply, bytes);
  const code = checkOptionalNameField(m.refusalCode, "refusalCode");
  return {
    ...toPlain.ReportReply(m),
    requests: checkListField(m.requests, LIMITS.requestsPerReplyMax, "requests").map(requestFromWire),
    refusal: code === "" ? undefined : { code, detail: sanitizeTextField(m.refusalDetail, "refusalDetail") },
    pullBuckets: reportBucketsFromWire(m.pullBuckets),
    ...(m.limits && { limits: assignedLimitsFromWire(m.limits.shards) }),
  };
}

export function encodeHostRequest(request: HostRequest): Uint8Array {
  return v1.HostRequest.encode(requestToWire(request)).finish();
}

export function decodeHostRequest(bytes: Uint8Array): HostRequest {
  return requestFromWire(decodeProtobuf(v1.HostRequest, bytes));
}

export function encodeHostResult(result: HostResult): Uint8Array {
  return v1.HostResult.encode(truncateTexts.HostResult(result)).finish();
}

export function decodeHostResult(bytes: Uint8Array): HostResult {
  return toPlain.HostResult(decodeProtobuf(v1.HostResult, bytes));
}

/** The kind of an action is the name of its field in the oneof. */
function requestToWire({ action, ...request }: HostRequest): Sent.HostRequest {
  return { ...request, [action.kind satisfies keyof Sent.HostRequest]: actionToWire(action) };
}

function requestFromWire(m: Received.HostRequest): HostRequest {
  return {
    ...toPlain.HostRequest(m),
    action: actionFromWire(m),
    ...(m.limits.length > 0 && { limits: assignedLimitsFromWire(m.limits) }),
  };
}

function actionToWire(action: HostAction): Sent.HostRequest[HostAction["kind"]] {
  switch (action.kind) {
    case "create":
      return { ...action, initial: membersToWire(action.initial) };
    case "goOnAlone":
      return { ...action, lastIndex: action.logEnd.index, lastTerm: action.logEnd.term };
    case "createChildren": {
      const children = action.children.map((child) => ({ ...child, membership: membershipToWire(child.membership) }));
      return { ...action, children };
    }
    default:
      return action;
  }
}

function actionFromWire(m: Received.HostRequest): HostAction {
  // At most one of the action fields is present, because protobuf decoders keep only the last member of a oneof.
  if (m.join) return { kind: "join", ...toPlain.JoinAction(m.join) };
  if (m.joinWitness) return { kind: "joinWitness", ...toPlain.JoinWitnessAction(m.joinWitness) };
  if (m.restart) return { kind: "restart", ...toPlain.ReplicaAction(m.restart) };
  if (m.addNonVoting) return { kind: "addNonVoting", ...toPlain.MemberAction(m.addNonVoting) };
  if (m.addWitness) return { kind: "addWitness", ...toPlain.MemberAction(m.addWitness) };
  if (m.promote) return { kind: "promote", ...toPlain.MemberAction(m.promote) };
  if (m.transferLeader) return { kind: "transferLeader", ...toPlain.ReplicaAction(m.transferLeader) };
  if (m.stop) return { kind: "stop", ...toPlain.StopAction(m.stop) };
  if (m.removeData) return { kind: "removeData", ...toPlain.ReplicaAction(m.removeData) };
  if (m.restore) return { kind: "restore", ...toPlain.RestoreAction(m.restore) };
  if (m.freeze) return { kind: "freeze", ...toPlain.SplitAction(m.freeze) };
  if (m.thaw) return { kind: "thaw", ...toPlain.SplitAction(m.thaw) };
  if (m.retire) {
    return { kind: "retire", ...toPlain.SplitAction(m.retire), children: splitChildrenFromWire(m.retire.children) };
  }
  if (m.remove) {
    const { replicaId, configChangeIndex } = m.remove;
    return { kind: "remove", replicaId: checkPositiveField(replicaId, "replicaId"), configChangeIndex };
  }
  if (m.goOnAlone) {
    const { lastIndex, lastTerm, ...fields } = toPlain.GoOnAloneAction(m.goOnAlone);
    return { kind: "goOnAlone", ...fields, logEnd: { index: lastIndex, term: lastTerm } };
  }
  if (m.create) {
    const initial = membersFromWire(m.create.initial);
    const fields = toPlain.CreateAction(m.create);
    if (!initial.has(fields.replicaId)) {
      throw new MalformedError(`replica ${fields.replicaId} is not in its own initial members`);
    }
    return { kind: "create", ...fields, initial };
  }
  if (m.createChildren) {
    const fields = toPlain.CreateChildrenAction(m.createChildren);
    for (const { replicaId, membership } of fields.children) {
      if (!membership.voters.has(replicaId) && !membership.nonVotings.has(replicaId)) {
        throw new MalformedError(`replica ${replicaId} is no member with data of its own shard`);
      }
    }
    return { kind: "createChildren", ...fields };
  }
  throw new MalformedError("request without an action that this version knows");
}
