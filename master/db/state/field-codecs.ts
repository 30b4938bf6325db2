/** The codecs of record fields that are maps, or whose types are shared with hosts. types.ts declares the records. */

import {
  type Codec,
  converted,
  list,
  oneOf,
  optional,
  orUndefined,
  pair,
  record,
  text,
  u64,
} from "../../../shared/codec/record.js";
import { readMembership, writeMembership } from "../../../shared/raft/membership-codec.js";
import type { ReplicaSettings } from "../../../shared/types/host-request.js";
import type { DataSetId, ReplicaId } from "../../../shared/types/ids.js";
import type { Membership } from "../../../shared/types/membership.js";
import {
  applyLimitChanges,
  type LimitChanges,
  SHARD_ACCESS_MODES,
  type ShardLimits,
} from "../../../shared/types/shard-limits.js";

export const MembershipCodec: Codec<Membership> = { write: writeMembership, read: readMembership };

export const Labels = converted(
  list(pair(text, text)),
  // Use Object.fromEntries, because assigning a key such as "__proto__" would not create a label.
  (pairs): Readonly<Record<string, string>> => Object.fromEntries(pairs),
  (labels) => Object.entries(labels).sort(([a], [b]) => (a < b ? -1 : 1)),
);

export const Settings: Codec<ReplicaSettings> = record({
  electionTicks: u64,
  heartbeatTicks: u64,
  snapshotEntries: u64,
  compactionOverhead: u64,
});

export const LimitChangesCodec: Codec<LimitChanges> = record({
  maxBytes: optional(orUndefined(u64)),
  maxCallsPerSecond: optional(orUndefined(u64)),
  access: optional(orUndefined(oneOf(SHARD_ACCESS_MODES))),
});

/**
 * Precedes the limits of a spec, where a spec without limits has the number of its placement rules. Versions before
 * 0.11 refuse such a number, so they cannot read a spec and drop its limits.
 */
const LIMITS_MARK = 0xffffffff;

export const MarkedLimits: Codec<ShardLimits | undefined> = {
  write: (w, limits, version) => limits && LimitChangesCodec.write(w.u32(LIMITS_MARK), limits, version),
  read: (r, version) =>
    r.skipMark(LIMITS_MARK) ? applyLimitChanges(undefined, LimitChangesCodec.read(r, version)) : undefined,
};

export const DataSets = converted(
  list(pair(u64, text)),
  (pairs): ReadonlyMap<ReplicaId, DataSetId> => new Map(pairs),
  (dataSets) => [...dataSets].sort((a, b) => a[0] - b[0]),
);
