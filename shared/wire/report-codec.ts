/**
 * Encodes and decodes the reports of hosts (NodeHostInfo and HostDelta in proto/control.proto). Decoding validates
 * every value and throws MalformedError. Encoding truncates text that would exceed the limits of the receiver.
 */
import { drumline, type Received, type Sent } from "#gen/drumline.js";
import { MalformedError } from "../codec/bytes.js";
import { parseReservation } from "../input/reservation.js";
import { LIMITS } from "../limits.js";
import { runAllSteps, type SteppedComputation } from "../scheduling/sliced.js";
import type { HostDelta, NodeHostInfo } from "../types/host-report.js";
import type { ClusterInfo } from "../types/replica-report.js";
import { REPORT_BUCKET_COUNT } from "../types/report-sums.js";
import { SPLIT_MACHINES, SPLIT_PHASES } from "../types/split.js";
import {
  checkListField,
  checkNameField,
  checkOptionalNameField,
  checkPositiveField,
  checkRequiredField,
} from "./check.js";
import { membershipToWire, roleToWire } from "./membership-codec.js";
import { rowFromWire, toPlain, truncateTexts } from "./plain.js";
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
    clusterInfo.push(rowFromWire(decodeProtobuf(v1.ClusterInfo, row)));
    yield;
  }
  return { ...info, clusterInfo };
}

/**
 * Converts a NodeHostInfo for sending, either as a report or as the reply to the gRPC call GetNodeHostInfo. In that
 * reply, the field `sequence` is 0.
 */
export function nodeHostInfoToWire(info: NodeHostInfo): Sent.NodeHostInfo {
  const { reserved, version, featureLevel, certificate } = info;
  return truncateTexts.NodeHostInfo({
    ...info,
    clusterInfo: info.clusterInfo.map(rowToWire),
    keyspaces: info.keyspaces?.map((one) => ({ ...one, aheadMs: one.ahead?.ms, aheadShardId: one.ahead?.shardId })),
    reservation: reserved === undefined ? null : { label: reserved, version, featureLevel },
    certificateExpiresAtMs: certificate?.expiresAtMs,
    caExpiresAtMs: certificate?.caExpiresAtMs,
  });
}

function rowToWire(row: ClusterInfo): Sent.ClusterInfo {
  const { membership, logEnd, split } = row;
  return {
    ...row,
    role: roleToWire(row.role),
    membership: membership && membershipToWire(membership),
    lastIndex: logEnd?.index,
    lastTerm: logEnd?.term,
    unchecked: row.unchecked || row.catchingUp,
    split: split && {
      ...split,
      phase: SPLIT_PHASES.indexOf(split.phase),
      machine: SPLIT_MACHINES.indexOf(split.machine),
    },
  };
}

export function nodeHostInfoFromWire(m: Received.NodeHostInfo): NodeHostInfo {
  const { version, featureLevel } = m.reservation ?? m;
  const certificate = { expiresAtMs: m.certificateExpiresAtMs, caExpiresAtMs: m.caExpiresAtMs };
  return {
    ...toPlain.NodeHostInfo(m),
    version: checkOptionalNameField(version, "version"),
    featureLevel,
    ...(m.reservation && { reserved: reservationFromWire(m.reservation.label) }),
    ...(certificate.expiresAtMs > 0 && { certificate }),
  };
}

function reservationFromWire(label: string): string {
  if (!label || parseReservation(label) === undefined) throw new MalformedError("the reservation is not a valid label");
  return label;
}

export function encodeHostDelta(delta: HostDelta): Uint8Array {
  return v1.HostDelta.encode({ ...delta, info: nodeHostInfoToWire(delta.info) }).finish();
}

export function decodeHostDelta(bytes: Uint8Array): HostDelta {
  const m = decodeProtobuf(v1.HostDelta, bytes);
  const { sums } = m;
  if (sums.length !== REPORT_BUCKET_COUNT)
    throw new MalformedError(`${sums.length} sums, expected ${REPORT_BUCKET_COUNT}`);
  const info = nodeHostInfoFromWire(checkRequiredField(m.info, "info"));
  checkPositiveField(info.sequence, "sequence");
  return { info, ...toPlain.HostDelta(m), buckets: reportBucketsFromWire(m.buckets) };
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
