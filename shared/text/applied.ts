/** Formats a replica's applied index, with its age if that is unusual, and with the reason why it is not ready. */
import { roundedDurationText } from "./duration.js";

/** For example "3004", "3004 (up to 40 s old)", or "3004 (catching up)". */
export function appliedText(replica: {
  readonly applied: number;
  readonly appliedAgeMs?: number;
  readonly unready?: string;
}): string {
  const { applied, appliedAgeMs = 0, unready = "" } = replica;
  const notes = [unready, appliedAgeMs === 0 ? "" : `up to ${roundedDurationText(appliedAgeMs, Math.ceil)} old`].filter(
    Boolean,
  );
  return notes.length === 0 ? `${applied}` : `${applied} (${notes.join(", ")})`;
}
