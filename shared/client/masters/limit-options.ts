/** Converts the options `maxBytes`, `maxCallsPerSecond` and `access` to the field of a request. */
import { OpError } from "../../errors.js";
import { describeMismatch, invalidArgument } from "../../input/arguments.js";
import { parseByteSize } from "../../input/byte-size.js";
import { REQUIRED_FEATURE_LEVELS, versionOfLevel } from "../../types/features.js";
import type { LimitChanges } from "../../types/shard-limits.js";
import { limitChangesToWire, MASTER_SERVICE } from "../../wire/index.js";
import type { LimitOptions } from "./master-types.js";
import type { CallMastersFunction } from "./names.js";

/** A smaller size limit is almost certainly a number whose unit was forgotten. */
const MAX_BYTES_MIN = 1_000;

/**
 * Returns the field `limits`, or no field if the options have no limit. Rejects with DL_ERR_VERSION below feature level
 * 11. The client must check that, because a master of 0.10 would ignore the field, and create a shard without limits.
 */
export async function limitsFieldOf(ask: CallMastersFunction, { maxBytes, maxCallsPerSecond, access }: LimitOptions) {
  const changes: LimitChanges = {
    ...(maxBytes !== undefined && { maxBytes: bytesOf(maxBytes) }),
    ...(maxCallsPerSecond !== undefined && {
      maxCallsPerSecond: maxCallsPerSecond === "unlimited" ? 0 : maxCallsPerSecond,
    }),
    ...(access !== undefined && { access }),
  };
  if (Object.keys(changes).length === 0) return {};
  const needed = REQUIRED_FEATURE_LEVELS.shardLimits;
  const { featureLevel } = await ask(MASTER_SERVICE.status, {});
  if (featureLevel >= needed) return { limits: limitChangesToWire(changes) };
  const what = `limits need feature level ${needed}, and ${featureLevel} is in force`;
  throw new OpError(
    "DL_ERR_VERSION",
    `${what}: install version ${versionOfLevel(needed)} or later on all masters and hosts, and see drumline master status`,
  );
}

function bytesOf(given: number | string): number {
  if (given === "unlimited") return 0;
  const bytes = typeof given === "number" ? given : parseByteSize(given);
  if (bytes !== undefined && Number.isSafeInteger(bytes) && bytes >= MAX_BYTES_MIN) return bytes;
  throw invalidArgument(describeMismatch("maxBytes", given, 'a size of at least 1kB, such as "500MB", or "unlimited"'));
}
