/** Describes the limits of a shard or keyspace to people. */
import type { LimitChanges } from "../types/shard-limits.js";
import { byteSizeText } from "./size-text.js";

/** For example "maxBytes 500 MB, access read-only". */
export function limitsText({ maxBytes, maxCallsPerSecond, access }: LimitChanges): string {
  const parts = [];
  if (maxBytes !== undefined) parts.push(`maxBytes ${maxBytes === 0 ? "unlimited" : byteSizeText(maxBytes)}`);
  if (maxCallsPerSecond !== undefined) parts.push(`maxCallsPerSecond ${maxCallsPerSecond || "unlimited"}`);
  if (access !== undefined) parts.push(`access ${access}`);
  return parts.join(", ");
}
