/** Parses the bandwidth of snapshots as operators type it. */

/**
 * All snapshot streams of a host share the bandwidth. Far below this rate, a stream would count as stalled between
 * chunks.
 */
export const BANDWIDTH_MIN = 1e6;
export const BANDWIDTH_MAX = 1e12;
export const BANDWIDTH_FORM = "bytes per second from 1MB to 1000GB, such as 20MB or 1.5GiB";

/** "20MB" and "20 MB/s" → 20,000,000. Undefined if out of range or invalid, also for "Mb", which may mean bits. */
export function parseBandwidth(text: string): number | undefined {
  const [, digits, prefix = "", binary] = /^(\d+(?:\.\d+)?) ?(?:(?:([kKMG])(i)?)?B(?:\/s)?)?$/.exec(text.trim()) ?? [];
  const power = ["", "K", "M", "G"].indexOf(prefix.toUpperCase());
  const bytes = Math.round(Number(digits) * (binary === undefined ? 1_000 : 1_024) ** power);
  return bytes >= BANDWIDTH_MIN && bytes <= BANDWIDTH_MAX ? bytes : undefined;
}
