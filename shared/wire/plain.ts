/**
 * Converts decoded messages to plain objects, and validates them: `toPlain.LogInfo(message)`. An invalid value causes a
 * MalformedError. deploy/build/gen-proto.mjs generates the conversions from the .proto files, where the rules of a field
 * are the comment after it:
 *
 *   repeated string apps = 12; // @name @optional @max(100)
 *
 * Fields are copied in the order of their declaration, which `--json` shows. A nested message is converted, and is absent
 * if it was not sent. In control messages, a string has at most `wireNameCharsMax` characters, and a list `wireListMax` items.
 *
 *   @optional     absent if it is 0, false or empty
 *   @with(field)  absent unless the other field is set
 *   @required     a nested message that must be sent
 *   @orEmpty      a nested message that has only zeros if it was not sent
 *   @orUndefined  a nested message that is undefined, instead of absent, if it was not sent
 *   @max(limit)   the maximum length of a list: a number, or a key of LIMITS
 *   @truncated    a name that the application chooses, and that the sender truncates so that no master refuses it
 *   @skip         left out, for the caller to convert. So is every member of a oneof
 *   "words"       what errors call the field. A second string names an item of a list
 *
 * Any other rule names a function of RULES, which converts the value, or each item of a list.
 */
import { createToPlain, createTruncateTexts, drumline, type Received } from "#gen/drumline.js";
import { MalformedError } from "../codec/bytes.js";
import { LIMITS } from "../limits.js";
import { WRITE_REFUSAL_CAUSES } from "../types/capacity.js";
import { ANCESTORS_MAX } from "../types/deployment.js";
import type { KeyspaceReport, MethodName } from "../types/object-reports.js";
import {
  type ApplyTrouble,
  type ClusterInfo,
  type MemberProgress,
  type SnapshotTransferProgress,
  TRANSFER_LIMITS,
} from "../types/replica-report.js";
import { type ChildSlots, SPLIT_MACHINES, SPLIT_PHASES, type SplitReport } from "../types/split.js";
import {
  checkHex8BytesField,
  checkListField,
  checkNameField,
  checkOptionalNameField,
  checkPositiveField,
  checkRequiredField,
  sanitizeTextField,
  truncateForWire,
} from "./check.js";
import { membershipFromWire, roleFromWire } from "./membership-codec.js";

/** The generated message classes, for code outside of this folder. */
export const messages = drumline.v1;

const RULES = {
  list: checkListField,
  required: checkRequiredField,
  positive: checkPositiveField,
  name: checkNameField,
  optionalName: checkOptionalNameField,
  text: sanitizeTextField,
  hex8Bytes: checkHex8BytesField,
  labels: labelsFromWire,
  role: roleFromWire,
  membership: membershipFromWire,
  row: rowFromWire,
  transfer: transferFromWire,
  trouble: troubleFromWire,
  split: splitFromWire,
  keyspaceReport: keyspaceReportFromWire,
  givenUp: givenUpFromWire,
  acceptedWrites: (accepts: string) => (accepts === "deletions" ? accepts : "nothing"),
  /** An unknown cause from a later version is read as "disk". */
  refusalCause: (cause: string) => WRITE_REFUSAL_CAUSES.find((known) => known === cause) ?? "disk",
  /** An unknown kind from a later version is read as "stuck", for which the masters do not replace a replica. */
  troubleKind: (kind: string) => (kind === "stalled" || kind === "slow" || kind === "damaged" ? kind : "stuck"),
};

export const toPlain = createToPlain(RULES, { ...LIMITS, ancestorsMax: ANCESTORS_MAX });

/** Prepares a message for sending: truncates its `@text` and `@truncated` fields to what receivers accept. */
export const truncateTexts = createTruncateTexts(truncateForWire, LIMITS);

function labelsFromWire(labels: Record<string, string>): Record<string, string> {
  const entries = checkListField(Object.entries(labels), LIMITS.wireListMax, "labels");
  return Object.fromEntries(
    entries.map(([key, value]) => [checkNameField(key, "label"), checkOptionalNameField(value, "label value")]),
  );
}

/**
 * The empty progress list that the rows of all followers share. This saves memory, as masters may store a million rows.
 */
const NO_PROGRESS: readonly MemberProgress[] = [];

export function rowFromWire(m: Received.ClusterInfo): ClusterInfo {
  const row: { -readonly [K in keyof ClusterInfo]: ClusterInfo[K] } = toPlain.ClusterInfo(m);
  if (row.progress.length === 0) row.progress = NO_PROGRESS;
  row.logEnd = m.lastIndex === 0 ? undefined : { index: m.lastIndex, term: m.lastTerm };
  if (m.unchecked && !m.catchingUp) row.unchecked = true;
  return row;
}

function transferFromWire(m: Received.CopyProgress): SnapshotTransferProgress {
  const limit = TRANSFER_LIMITS.find((known) => known === m.limit);
  return { ...(limit && { limit }), ...toPlain.CopyProgress(m) };
}

function troubleFromWire(m: Received.ApplyTrouble): ApplyTrouble {
  const trouble = toPlain.ApplyTrouble(m);
  if (trouble.kind !== "damaged") return trouble;
  return { ...trouble, damage: sanitizeTextField(m.damage, "damage"), servesOn: m.servesOn };
}

/**
 * The split status of a shard that was never split, and was not created by a split. Most replicas of object shards have
 * this status, so their report rows all share this constant.
 */
const NEVER_SPLIT: SplitReport = { splitId: 0, phase: "open" };

function splitFromWire(m: Received.SplitReport): SplitReport {
  const [splitId, phase] = [m.splitId, SPLIT_PHASES[m.phase]];
  if (phase === undefined) throw new MalformedError(`unknown split phase ${m.phase}`);
  const report = m.machine === 0 ? { splitId, phase } : { splitId, phase, machine: SPLIT_MACHINES[m.machine] };
  if (phase === "retired") return { ...report, children: splitChildrenFromWire(m.children) };
  return splitId === 0 && m.machine === 0 ? NEVER_SPLIT : report;
}

/** Decodes the new shards of a split, each with its first hash slot. */
export function splitChildrenFromWire(children: readonly Received.SplitChild[]): ChildSlots[] {
  return checkListField(children, 2, "children").map(toPlain.SplitChild);
}

function keyspaceReportFromWire(m: Received.KeyspaceReport): KeyspaceReport {
  const ahead = { shardId: m.aheadShardId, ms: m.aheadMs };
  return { ...toPlain.KeyspaceReport(m), ...(ahead.ms > 0 && { ahead }) };
}

function givenUpFromWire(m: Received.FailingMethod): MethodName & { count: number } {
  const { stopped, ...counts } = toPlain.FailingMethod(m);
  return counts;
}
