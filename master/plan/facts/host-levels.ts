/**
 * Determines how high the feature level may rise above the floor (`PEER_FEATURE_LEVEL_MIN`), given the versions of the
 * hosts. A host would otherwise receive log entries that it does not understand.
 *
 * Invariants:
 * - The level never rises above what a host supports, if that host has a member or may get one.
 * - A silent host with members counts as running an old version, because it may return with any version.
 * - A host gets no replicas if it does not support the current level. Its reports are still accepted, so that it is
 *   not mistaken for a dead host.
 */

import { listNames } from "../../../shared/text/count.js";
import { FEATURE_LEVEL_MAX, PEER_FEATURE_LEVEL_MIN, versionOfLevel } from "../../../shared/types/features.js";
import type { HostId } from "../../../shared/types/ids.js";
import type { PlanView } from "../pass/types.js";

/** The part of the planner's input that is needed to decide which feature level the hosts allow. */
export type FeatureLevelView = Pick<PlanView, "db" | "detector" | "reports">;

const NAMED_MAX = 5;

/**
 * The highest feature level that the hosts allow. Until the first host reports, the result is the floor, so that hosts
 * of the previous release can still join new masters.
 */
export function maxFeatureLevelAllowedByHosts(view: FeatureLevelView): number {
  let lowest: number | undefined;
  for (const hostId of knownHosts(view)) {
    const level = allowedBy(view, hostId);
    if (level !== undefined) lowest = Math.min(lowest ?? level, level);
  }
  return lowest ?? PEER_FEATURE_LEVEL_MIN;
}

/** True if the highest feature level that the host supports is below the current one. Its peers refuse such a host. */
export function isHostTooOld({ db, reports }: FeatureLevelView, hostId: HostId): boolean {
  return (reports.of(hostId)?.featureLevel ?? Number.POSITIVE_INFINITY) < db.featureLevel;
}

/**
 * Returns a note for operators if the host is too old or keeps the feature level from rising, including
 * what to do about it. Otherwise returns an empty string.
 */
export function hostFeatureLevelNote(view: FeatureLevelView, hostId: HostId): string {
  const { db, reports } = view;
  const report = reports.of(hostId);
  if (isHostTooOld(view, hostId) && db.hosts.get(hostId)?.removed !== true) {
    const why = `it runs version ${report?.version}, feature level ${db.featureLevel} is in force`;
    return `refused by other hosts: ${why}; install version ${versionOfLevel(db.featureLevel)} or later`;
  }
  if (!holdsLevelBack(view, hostId)) return "";
  const isOld = report !== undefined && report.featureLevel < FEATURE_LEVEL_MAX;
  const todo = isOld ? `install version ${versionOfLevel(FEATURE_LEVEL_MAX)} or later` : "start it, or remove it";
  return `holds back feature level ${FEATURE_LEVEL_MAX}: ${todo}`;
}

/** Returns one line per distinct `hostFeatureLevelNote`, with the Raft addresses of the hosts that have that note. */
export function featureLevelNoteLines(view: FeatureLevelView): string[] {
  const notes = new Map<string, string[]>();
  for (const { hostId, raftAddress } of view.db.hosts.values()) {
    const note = hostFeatureLevelNote(view, hostId);
    if (note === "") continue;
    notes.getOrInsert(note, []).push(raftAddress);
  }
  return [...notes].map(([note, addresses]) => `${listNames(addresses.sort(), NAMED_MAX)}: ${note}`);
}

function holdsLevelBack(view: FeatureLevelView, hostId: HostId): boolean {
  return view.db.featureLevel < FEATURE_LEVEL_MAX && (allowedBy(view, hostId) ?? FEATURE_LEVEL_MAX) < FEATURE_LEVEL_MAX;
}

function* knownHosts({ db, reports }: FeatureLevelView): Generator<HostId> {
  for (const { hostId } of db.hosts.values()) yield hostId;
  for (const { hostId } of reports.all()) if (!db.hosts.has(hostId)) yield hostId;
}

/** The highest feature level that this host allows; undefined if the host places no limit on the level. */
function allowedBy({ db, detector, reports }: FeatureLevelView, hostId: HostId): number | undefined {
  const seen = detector.hosts.get(hostId);
  const record = db.hosts.get(hostId);
  const hasMembers = (db.placedCounts.get(hostId) ?? 0) > 0;
  const isRunning = seen?.fresh === true && seen.state !== "Stopping";
  const reported = Math.max(reports.of(hostId)?.featureLevel ?? 0, PEER_FEATURE_LEVEL_MIN);
  if (record?.removed === true) return hasMembers && isRunning ? reported : undefined;
  if (isRunning) return reported;
  if (hasMembers) return PEER_FEATURE_LEVEL_MIN;
  const isGone = record === undefined || seen?.liveness === "disconnected" || seen?.liveness === "down";
  return isGone ? undefined : reported;
}
