import { describeMismatch, invalidArgument } from "../../input/arguments.js";
import { parseByteSize } from "../../input/byte-size.js";
import type { LimitChanges } from "../../types/shard-limits.js";
import { limitChangesToWire } from "../../wire/index.js";
import type { LimitOptions } from "./master-types.js";

/** A smaller size limit is almost certainly a number whose unit was forgotten. */
const MAX_BYTES_MIN = 1_000;

/** Returns the field `limits`, or no field if the options have no limit. */
export function limitsFieldOf({ maxBytes, maxCallsPerSecond, access }: LimitOptions) {
  const changes: LimitChanges = {
    ...(maxBytes !== undefined && { maxBytes: bytesOf(maxBytes) }),
    ...(maxCallsPerSecond !== undefined && {
      maxCallsPerSecond: maxCallsPerSecond === "unlimited" ? 0 : maxCallsPerSecond,
    }),
    ...(access !== undefined && { access }),
  };
  return Object.keys(changes).length === 0 ? {} : { limits: limitChangesToWire(changes) };
}

function bytesOf(given: number | string): number {
  if (given === "unlimited") return 0;
  const bytes = typeof given === "number" ? given : parseByteSize(given);
  if (bytes !== undefined && Number.isSafeInteger(bytes) && bytes >= MAX_BYTES_MIN) return bytes;
  throw invalidArgument(describeMismatch("maxBytes", given, 'a size of at least 1kB, such as "500MB", or "unlimited"'));
}
