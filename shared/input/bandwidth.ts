/** Parses a snapshot bandwidth limit that an operator has entered. */
import { parseByteSize } from "./byte-size.js";

/**
 * The lowest snapshot bandwidth that may be set, in bytes per second. All snapshot streams of a host share the
 * bandwidth. Far below this rate, the pause between two chunks would be so long that a stream would count as stalled.
 */
export const BANDWIDTH_MIN_BYTES_PER_SECOND = 1e6;
export const BANDWIDTH_MAX_BYTES_PER_SECOND = 1e12;
/** Describes the accepted values, for error messages. */
export const BANDWIDTH_FORMAT_HINT = "bytes per second from 1MB to 1000GB, such as 20MB or 1.5GiB";

/**
 * Returns bytes per second: "20MB" and "20 MB/s" both give 20,000,000. Returns undefined if the text is invalid or out
 * of range. "Mb" is invalid, because it may mean bits.
 */
export function parseBandwidth(text: string): number | undefined {
  const bytes = parseByteSize(text.replace(/B\/s\s*$/, "B")) ?? 0;
  return bytes >= BANDWIDTH_MIN_BYTES_PER_SECOND && bytes <= BANDWIDTH_MAX_BYTES_PER_SECOND ? bytes : undefined;
}
