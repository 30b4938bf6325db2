/** Formats sizes and the progress of snapshot transfers for display. */
import type { MemberProgress, SnapshotTransferProgress, TransferLimit } from "../types/replica-report.js";
import { pluralize } from "./count.js";
import { roundedDurationText } from "./duration.js";

const UNITS = ["B", "kB", "MB", "GB", "TB", "PB"] as const;

/** 1234567 → "1.2 MB". */
export function byteSizeText(bytes: number): string {
  let power = 0;
  let scaled = bytes;
  while (scaled >= 999.5 && power < UNITS.length - 1) {
    scaled /= 1_000;
    power += 1;
  }
  return `${power > 0 && scaled < 9.95 ? scaled.toFixed(1) : Math.round(scaled)} ${UNITS[power]}`;
}

/** The remaining time of a snapshot transfer, estimated from its speed so far; 0 if unknown. */
export function transferTimeLeftMs({ sentBytes, totalBytes, bytesPerSecond }: SnapshotTransferProgress): number {
  const leftBytes = totalBytes - sentBytes;
  return leftBytes <= 0 || bytesPerSecond === 0 ? 0 : Math.ceil(leftBytes / bytesPerSecond) * 1_000;
}

/**
 * Formats the progress of a snapshot transfer, for example "12 MB of 400 MB, about 2 min left". Pass 0 for a total size
 * or remaining time that is unknown.
 */
export function transferProgressText(sentBytes: number, totalBytes: number, leftMs: number): string {
  const total = totalBytes === 0 ? "" : ` of ${byteSizeText(totalBytes)}`;
  return `${byteSizeText(sentBytes)}${total}${leftMs === 0 ? "" : `, about ${roundedDurationText(leftMs, Math.ceil)} left`}`;
}

const LIMIT_TEXTS: Record<TransferLimit, string> = {
  bandwidth: "snapshotBandwidth",
  clients: "pauses for slow writes",
  source: "the sender's disk or state machine",
  target: "the network or the receiver",
};

/**
 * Describes what a member gets from its leader to catch up, how fast, and what limits it. Empty if nothing is being
 * sent or restored. `commit` is the leader's commit index.
 */
export function catchUpText({ match, copy, restoring, log }: MemberProgress, commit: number): string {
  const speedOf = ({ bytesPerSecond, limit }: SnapshotTransferProgress): string =>
    `${byteSizeText(bytesPerSecond)}/s${limit === undefined ? "" : `, limited by ${LIMIT_TEXTS[limit]}`}`;
  if (copy !== undefined)
    return `${transferProgressText(copy.sentBytes, copy.totalBytes, transferTimeLeftMs(copy))} (snapshot, ${speedOf(copy)})`;
  if (restoring === true) return "restoring the snapshot";
  if (log === undefined) return "";
  const left = pluralize(Math.max(0, commit - match), "entry", "entries");
  return `${byteSizeText(log.sentBytes)}, ${left} left (log, ${speedOf(log)})`;
}
