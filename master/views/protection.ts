/**
 * Reports the status of backups and certificates, both of which protect the data and become outdated over time
 * (proto/protection.proto). `status`, `cluster status` and the dashboard show the same texts, in which times are based
 * on the master's clock.
 */

import { LIMITS } from "../../shared/limits.js";
import { abridge, listNames } from "../../shared/text/count.js";
import { roundedDurationText } from "../../shared/text/duration.js";
import type { CertificateExpiry } from "../../shared/types/host-report.js";
import type { BackupHistory, BackupRecord } from "../db/index.js";
import type { Master } from "../loop/index.js";
import { findReplacementHosts, type PlanView } from "../plan/index.js";

const HOUR_MS = 3_600_000;
const DAY_MS = 24 * HOUR_MS;
/** A backup needs attention when it is overdue by this long. deploy/monitoring/alerts.yml uses the same limit. */
const OVERDUE_MS = 6 * HOUR_MS;
/**
 * A certificate needs attention when it expires within this many days. deploy/monitoring/alerts.yml uses the same
 * limit.
 */
const EXPIRING_DAYS = 21;
const NAMED_MAX = 3;
const NOTES_MAX = 10;

/**
 * Returns the status of backups and certificates. `view` is undefined on a master that does not lead. Such a master
 * knows the backups, but it knows no certificate except its own.
 */
export function backupAndCertificateStatus(master: Master, view: PlanView | undefined) {
  const { backups, certificates, options, replicaId } = master;
  const nowMs = options.env.wallClockMs();
  const { own } = certificates;
  const backup = backupStatus(backups.history, backups.schedule, nowMs);
  const masters = master.members().map((member) => ({
    holder: `master ${member.replicaId}`,
    expiry: member.replicaId === replicaId ? own : certificates.of(member.replicaId),
    warnings: member.replicaId === replicaId ? certificates.warnings : certificates.warningsOf(member.replicaId),
  }));
  const successors = view && findReplacementHosts(view);
  const hosts = [...master.store.view().hosts.values()].filter((one) => !one.removed && !successors?.has(one.hostId));
  const holders = hosts.map(({ hostId }) => ({
    holder: `host ${hostId}`,
    expiry: view?.reports.of(hostId)?.certificate,
    warnings: view?.reports.of(hostId)?.accessWarnings,
  }));
  const all = [...masters, ...holders];
  return { backup, accessNotes: accessNotes(all), ...(own && { certificates: certificateStatus(all, nowMs) }) };
}

/** Returns one line for each distinct warning, with the masters and hosts that report it. */
function accessNotes(holders: readonly Holder[]): string[] {
  const byWarning = new Map<string, string[]>();
  for (const { holder, warnings = [] } of holders) {
    for (const warning of warnings) {
      byWarning.getOrInsert(warning, []).push(holder);
    }
  }
  const lines = [...byWarning].map(([warning, names]) => `${listNames(names, NAMED_MAX)}: ${warning}`);
  return abridge(lines, NOTES_MAX);
}

interface Schedule {
  readonly expression: string;
  readonly dueAtMs: number;
}

/** Summarizes the last backup, the running one and the schedule, and says whether they need an operator's attention. */
export function backupStatus(history: BackupHistory, schedule: Schedule | undefined, nowMs: number) {
  const { running, last, lastComplete } = history;
  const hasFailed = last !== undefined && last.error !== "";
  const dueAtMs = schedule !== undefined && Number.isFinite(schedule.dueAtMs) ? schedule.dueAtMs : 0;
  const ago = ({ endedAtMs }: BackupRecord): string => `${roundedDurationText(nowMs - endedAtMs, Math.floor)} ago`;
  const complete = lastComplete && `${hasFailed ? "the last complete one" : "complete"} ${ago(lastComplete)}`;
  const parts = [
    hasFailed && `failed ${ago(last)} (${last.error})`,
    complete ? `${complete} (${placeText(lastComplete)})` : hasFailed ? "no complete one" : "none is recorded",
    running && `one has been running for ${roundedDurationText(nowMs - running.startedAtMs, Math.floor)}`,
    schedule === undefined
      ? "none is scheduled: set backupDir"
      : running === undefined && dueText(schedule.expression, dueAtMs, nowMs),
  ];
  const shown = (backup: BackupRecord) => ({ ...backup, ageMs: Math.max(0, Math.round(nowMs - backup.endedAtMs)) });
  return {
    text: parts.filter(Boolean).join("; "),
    needsAttention: hasFailed || (schedule !== undefined && nowMs - dueAtMs > OVERDUE_MS),
    schedule: schedule?.expression ?? "",
    dueAtMs,
    runningId: running?.id ?? "",
    ...(last && { last: shown(last) }),
    ...(lastComplete && { lastComplete: shown(lastComplete) }),
  };
}

function placeText({ id, directory, masterId }: BackupRecord): string {
  return directory === "" ? "downloaded" : `${id} on master ${masterId}`;
}

function dueText(expression: string, dueAtMs: number, nowMs: number): string {
  if (dueAtMs === 0) return `the schedule ${expression} never matches`;
  return dueAtMs > nowMs
    ? `next in ${roundedDurationText(dueAtMs - nowMs, Math.floor)}`
    : `the next was due ${roundedDurationText(nowMs - dueAtMs, Math.floor)} ago`;
}

interface Holder {
  readonly holder: string;
  /** When the process's certificate expires; undefined if the process has not reported that. */
  readonly expiry: CertificateExpiry | undefined;
  /** The warnings of this master or host about open ports, and about files that it has refused to use. */
  readonly warnings?: readonly string[] | undefined;
}

/**
 * Summarizes when the certificates of the masters and hosts expire. At least one of `holders` must have an `expiry`.
 * Each master and host also has its own copy of the CA certificate. Of these copies, the one that expires first is
 * reported.
 */
export function certificateStatus(holders: readonly Holder[], nowMs: number) {
  const entry = (holder: string, expiresAtMs: number) => ({
    holder,
    expiresAtMs,
    // Negative for an expired certificate.
    daysLeft: Math.floor((expiresAtMs - nowMs) / DAY_MS),
  });
  const all = holders.flatMap(({ holder, expiry }) => (expiry ? entry(holder, expiry.expiresAtMs) : []));
  all.sort((a, b) => a.expiresAtMs - b.expiresAtMs);
  const caEndMs = holders.reduce(
    (ms, { expiry }) => Math.min(ms, expiry?.caExpiresAtMs ?? ms),
    Number.MAX_SAFE_INTEGER,
  );
  const ca = entry("CA", caEndMs);
  const unknown = holders.filter(({ expiry }) => expiry === undefined).map(({ holder }) => holder);
  const expiring = all.filter(({ daysLeft }) => daysLeft < EXPIRING_DAYS);
  const left = ({ daysLeft }: typeof ca): string =>
    daysLeft < 0 ? "expired" : `${daysLeft} ${daysLeft === 1 ? "day" : "days"} left`;
  const first = all[0] ?? ca;
  const parts = [
    expiring.length === 0
      ? `${left(first)} (${all.length === 1 ? first.holder : `the first of ${all.length} to expire`})`
      : listNames(
          expiring.map((one) => `${one.holder}: ${left(one)}`),
          NAMED_MAX,
        ),
    `CA: ${left(ca)}`,
    unknown.length > 0 && `not reported by ${listNames(unknown, NAMED_MAX)}`,
  ];
  return {
    text: parts.filter(Boolean).join("; "),
    needsAttention: expiring.length > 0 || ca.daysLeft < EXPIRING_DAYS,
    certificates: all.slice(0, LIMITS.wireListMax),
    ca,
    unknown: unknown.slice(0, LIMITS.wireListMax),
  };
}
