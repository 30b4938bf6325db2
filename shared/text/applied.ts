/** Formats a replica's applied index, with its age if that is unusual. */
import { roundedDurationText } from "./duration.js";

/** For example "3004", or "3004 (up to 40 s old)". */
export function appliedText({
  applied,
  appliedAgeMs = 0,
}: {
  readonly applied: number;
  readonly appliedAgeMs?: number;
}): string {
  return appliedAgeMs === 0 ? `${applied}` : `${applied} (up to ${roundedDurationText(appliedAgeMs, Math.ceil)} old)`;
}
