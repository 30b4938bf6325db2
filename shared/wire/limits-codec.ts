/** Converts the limits of shards between plain types and messages (proto/shard-limits.proto). Decoding throws MalformedError. */
import { drumline } from "#gen/drumline.js";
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
import { checkListField, checkPositiveField, checkUintField } from "./check.js";
import { decodeProtobuf } from "./safe-reader.js";

const v1 = drumline.v1;

export type ShardLimitsOnWire = drumline.v1.ShardLimits.$Properties | null | undefined;
export type LimitChangesOnWire = drumline.v1.LimitChanges.$Properties | null | undefined;

function valuesFromWire(m: ShardLimitsOnWire): Required<LimitChanges> {
  const access = SHARD_ACCESS_MODES.find((mode) => mode === (m?.access || "read-write"));
  if (access === undefined) throw new MalformedError(`access is unknown, expected ${SHARD_ACCESS_MODES.join(", ")}`);
  return {
    maxBytes: checkUintField(m?.maxBytes, "maxBytes"),
    maxCallsPerSecond: checkUintField(m?.maxCallsPerSecond, "maxCallsPerSecond"),
    access,
  };
}

/** Returns undefined if no limit is set. */
export function limitsFromWire(m: ShardLimitsOnWire): ShardLimits | undefined {
  return applyLimitChanges(undefined, valuesFromWire(m));
}

export function limitChangesToWire(changes: LimitChanges): drumline.v1.LimitChanges.$Properties {
  return { fields: Object.keys(changes), values: changes };
}

/** Returns undefined if the message names no limit. */
export function limitChangesFromWire(m: LimitChangesOnWire): LimitChanges | undefined {
  const values = valuesFromWire(m?.values);
  const entries = (m?.fields ?? []).map((field) => {
    const name = LIMIT_NAMES.find((known) => known === field);
    if (name === undefined) throw new MalformedError(`a limit is unknown, expected ${LIMIT_NAMES.join(", ")}`);
    return [name, values[name]];
  });
  return entries.length === 0 ? undefined : Object.fromEntries(entries);
}

export function assignedLimitsFromWire(
  rows: readonly drumline.v1.AssignedLimits.$Properties[] | null | undefined,
): AssignedLimits[] {
  return checkListField(rows, LIMITS.reportShardsMax, "limits").map((row) => ({
    shardId: checkPositiveField(row.shardId, "shardId"),
    limits: limitsFromWire(row.limits) ?? {},
    slots: checkUintField(row.slots, "slots"),
    ...(row.isKeyspaceDeleted === true && { isKeyspaceDeleted: true as const }),
    ...(row.awaitsRestore === true && { awaitsRestore: true as const }),
  }));
}

export function encodeHostLimits(rows: readonly AssignedLimits[]): Uint8Array {
  return v1.HostLimits.encode({ shards: [...rows] }).finish();
}

export function decodeHostLimits(bytes: Uint8Array): AssignedLimits[] {
  return assignedLimitsFromWire(decodeProtobuf(v1.HostLimits, bytes).shards);
}
