/** Converts the limits of shards between plain types and messages (proto/shard-limits.proto). Decoding throws MalformedError. */
import { drumline, type Received, type Sent } from "#gen/drumline.js";
import { MalformedError } from "../codec/bytes.js";
import { LIMITS } from "../limits.js";
import {
  type AssignedLimits,
  applyLimitChanges,
  LIMIT_NAMES,
  type LimitChanges,
  SHARD_ACCESS_MODES,
  type ShardLimits,
} from "../types/shard-limits.js";
import { checkListField } from "./check.js";
import { toPlain } from "./plain.js";
import { decodeProtobuf } from "./safe-reader.js";

const v1 = drumline.v1;

function valuesFromWire(m: Received.ShardLimits | null): Required<LimitChanges> {
  const access = SHARD_ACCESS_MODES.find((mode) => mode === (m?.access || "read-write"));
  if (access === undefined) throw new MalformedError(`access is unknown, expected ${SHARD_ACCESS_MODES.join(", ")}`);
  return { maxBytes: m?.maxBytes ?? 0, maxCallsPerSecond: m?.maxCallsPerSecond ?? 0, access };
}

/** Returns undefined if no limit is set. */
export function limitsFromWire(m: Received.ShardLimits | null): ShardLimits | undefined {
  return applyLimitChanges(undefined, valuesFromWire(m));
}

export function limitChangesToWire(changes: LimitChanges): Sent.LimitChanges {
  return { fields: Object.keys(changes), values: changes };
}

/** Returns undefined if the message names no limit. */
export function limitChangesFromWire(m: Received.LimitChanges | null): LimitChanges | undefined {
  if (m === null) return undefined;
  const values = valuesFromWire(m.values);
  const entries = m.fields.map((field) => {
    const name = LIMIT_NAMES.find((known) => known === field);
    if (name === undefined) throw new MalformedError(`a limit is unknown, expected ${LIMIT_NAMES.join(", ")}`);
    return [name, values[name]];
  });
  return entries.length === 0 ? undefined : Object.fromEntries(entries);
}

export function assignedLimitsFromWire(rows: readonly Received.AssignedLimits[]): AssignedLimits[] {
  return checkListField(rows, LIMITS.reportShardsMax, "limits").map((row) => ({
    ...toPlain.AssignedLimits(row),
    limits: limitsFromWire(row.limits) ?? {},
  }));
}

export function encodeHostLimits(rows: readonly AssignedLimits[]): Uint8Array {
  return v1.HostLimits.encode({ shards: rows }).finish();
}

export function decodeHostLimits(bytes: Uint8Array): AssignedLimits[] {
  return assignedLimitsFromWire(decodeProtobuf(v1.HostLimits, bytes).shards);
}
