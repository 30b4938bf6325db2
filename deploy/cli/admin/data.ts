/**
 * `drumline data …`: tools for the data directories of stopped hosts (nodehost/tools). Unless --yes is given, a command
 * that changes data is only a dry run.
 */

import { SingleBar } from "cli-progress";
import {
  checkDisk,
  describeSurvivor,
  importSnapshot,
  inspectData,
  type Membership,
  type ReconfigureReport,
  reconfigureShard,
  type ShrinkReport,
  shrinkToSurvivors,
} from "../../../nodehost/index.js";
import type { OpError } from "../../../shared/errors.js";
import { describeMismatch, invalidArgument } from "../../../shared/input/arguments.js";
import { parseHostPort, splitCommaList } from "../../../shared/input/host-port.js";
import { omitUndefined } from "../../../shared/input/omit-undefined.js";
import { pluralize } from "../../../shared/text/count.js";
import { parseDuration } from "../../../shared/text/duration.js";
import { isUuid } from "../../../shared/types/ids.js";
import { EXIT_CODES } from "../common/failure.js";
import type { Output } from "../common/output.js";
import { parseIdArgument } from "../common/words.js";
import type { DATA_IMPORT, DATA_PLACE, DATA_RECONFIGURE, DATA_SHRINK } from "../flags/admin.js";
import type { Flags } from "../flags/flag.js";
import { confirmationExitCode, isUnconfirmedOrDryRun } from "./changes.js";

/** Prints what a stopped host's data directory contains. Returns exit code 1 if the directory has a problem. */
export async function runInspect(output: Output, flags: Flags<typeof DATA_PLACE>): Promise<number> {
  const found = await inspectData(placeOf(flags));
  const code = found.problems.length === 0 ? EXIT_CODES.ok : EXIT_CODES.failed;
  if (output.json) {
    output.object({ ...found, replicas: found.replicas.map((r) => ({ ...r, membership: plain(r.membership) })) });
    return code;
  }
  output.line(
    `host ${found.hostId}, deployment ${found.deploymentId}, data set ${found.dataSetId}, ${found.starts} starts`,
  );
  if (found.log !== undefined) {
    const { lastSequence, tornTail, formatVersion } = found.log;
    output.line(
      `log format ${formatVersion}, last frame ${lastSequence}${tornTail ? ", the last write was cut off" : ""}`,
    );
    const rows = found.log.segments.map((s) => {
      const frames = s.frames === 0 ? "none" : `${s.frames}, ${s.firstSequence}–${s.lastSequence}`;
      return [s.fileName, s.lengthBytes, frames, s.liveBlocks];
    });
    output.table(["SEGMENT", "BYTES", "FRAMES", "LIVE BLOCKS"], rows);
  }
  const rows = found.replicas.map((r) => {
    const entries = r.last < r.first ? "none" : `${r.first}–${r.last}`;
    const state = r.damage === undefined ? "ok" : { text: "damaged", colour: "red" as const };
    const snapshot =
      r.snapshotIndex === 0 ? "none" : `${r.snapshotIndex} ${r.snapshotFile === "ok" ? "ok" : "damaged"}`;
    return [
      r.shardId,
      r.replicaId,
      r.app,
      r.kind,
      r.term,
      r.commit,
      entries,
      snapshot,
      membersText(r.membership),
      state,
    ];
  });
  const headers = ["SHARD", "REPLICA", "APP", "KIND", "TERM", "COMMIT", "ENTRIES", "SNAPSHOT", "MEMBERS", "STATE"];
  output.table(headers, rows);
  for (const problem of found.problems) output.line(output.paint("red", problem));
  return code;
}

/**
 * Recovers a shard that has lost its quorum, by shrinking the shard's membership in a stopped host's data directory.
 */
export async function runShrink(output: Output, flags: Flags<typeof DATA_SHRINK>): Promise<number> {
  const report = await shrinkToSurvivors({
    ...placeOf(flags),
    shardId: flags.shard,
    ...omitUndefined({ replicaId: flags.replica, target: flags.target }),
    dryRun: isUnconfirmedOrDryRun(flags),
  });
  if (output.json) {
    output.object({ ...report, before: plain(report.before), after: plain(report.after) });
    return confirmationExitCode(flags);
  }
  for (const line of shrinkText(report)) output.line(line);
  return confirmationExitCode(flags);
}

function shrinkText(report: ShrinkReport): string[] {
  const { shardId, replicaId, hostId, before, after, commit, lastIndex, lastTerm, uncommittedEntries, done } = report;
  const gone = [...after.removed].filter((id) => !before.removed.has(id));
  return [
    `shard ${shardId}: replica ${replicaId} on host ${hostId} ${done ? "is" : "would be"} the only member`,
    `  members before: ${membersText(before)} (lineage ${before.lineage}, membership ${before.configChangeIndex})`,
    `  removed permanently: ${gone.join(", ")}; if they come back they fence themselves as soon as they meet a member`,
    `  its log ends at index ${lastIndex}, term ${lastTerm}; the ${pluralize(uncommittedEntries, "entry", "entries")} after index ${commit}`,
    uncommittedEntries === 1
      ? "  was not known to be committed, and now counts as committed"
      : "  were not known to be committed, and now count as committed",
    "  writes acknowledged without this replica are lost: first compare the last term and index of all survivors",
    done ? "start its host; masters then add the missing replicas" : "nothing was changed: run it again with --yes",
  ];
}

/**
 * Runs `drumline data reconfigure`, which gives a shard new members in a stopped host's data directory. Resolves to the
 * exit code.
 */
export async function runReconfigure(output: Output, flags: Flags<typeof DATA_RECONFIGURE>): Promise<number> {
  const place = { ...placeOf(flags), shardId: flags.shard };
  if (flags.survivors === undefined && flags.members === undefined && !flags.yes) {
    const survivor = await describeSurvivor(place);
    output.result({ survivor }, survivor);
    return EXIT_CODES.ok;
  }
  if (flags.survivors === undefined || flags.members === undefined) {
    const todo = "with --data and --shard alone, the command prints a host's token for --survivors";
    throw invalidArgument(`expected both --survivors and --members; ${todo}`);
  }
  const report = await reconfigureShard({
    ...place,
    survivors: splitCommaList(flags.survivors),
    members: parseMembersFlag(flags.members),
    force: flags.force,
    dryRun: isUnconfirmedOrDryRun(flags),
  });
  if (output.json) output.object({ ...report, members: Object.fromEntries(report.members) });
  else for (const line of reconfigureText(report)) output.line(line);
  return confirmationExitCode(flags);
}

function reconfigureText(report: ReconfigureReport): string[] {
  const { shardId, replicaId, formerReplicaId, sourceReplicaId, members, hasQuorum, done } = report;
  const effect =
    replicaId === sourceReplicaId
      ? "kept: it has the most complete log"
      : `deleted and replaced by replica ${replicaId}, which copies the data of replica ${sourceReplicaId}`;
  return [
    `shard ${shardId}: replica ${formerReplicaId} on this host ${done ? "is" : "would be"} ${effect}`,
    `  members: ${[...members].map(([id, target]) => `${id}=${target}`).join(",")}`,
    hasQuorum
      ? "  the survivors are a quorum: no acknowledged write is lost"
      : "  the survivors are not a quorum: writes that only the other members have are lost; keep those switched off",
    done ? "start this host, and run the same command on the other survivors" : "nothing was changed: add --yes",
  ];
}

/** Runs `drumline data import`, which creates a replica from an exported snapshot. Resolves to the exit code. */
export async function runImport(output: Output, flags: Flags<typeof DATA_IMPORT>): Promise<number> {
  const report = await importSnapshot({
    ...placeOf(flags),
    from: flags.from,
    replicaId: flags.replica,
    members: parseMembersFlag(flags.members),
    ...omitUndefined({ lineage: flags.lineage }),
    replace: flags.replace,
    dryRun: isUnconfirmedOrDryRun(flags),
  });
  if (output.json) {
    output.object({ ...report, before: plain(report.before), after: plain(report.after) });
    return confirmationExitCode(flags);
  }
  const { shardId, replicaId, app, index, term, exportedAtMs, before, after, replaced, done } = report;
  output.line(`shard ${shardId}: replica ${replicaId} ${done ? "is" : "would be"} made from the export`);
  output.line(`  app ${app || "(by code)"}, index ${index}, term ${term}, of ${new Date(exportedAtMs).toISOString()}`);
  output.line(
    `  members: ${membersText(after)}, lineage ${after.lineage}; before: ${membersText(before)}, removed permanently`,
  );
  output.line("  what was written after the export is lost");
  if (replaced.length > 0) output.line(`  removed here: replica ${replaced.join(", ")}`);
  output.line(done ? "do the same on each host of the members, then start them" : "nothing was changed: add --yes");
  return confirmationExitCode(flags);
}

/**
 * Parses the flag --members, such as "11=host:port,12=host:port", into a map from replica id to address. Host ids are
 * allowed instead of addresses. Throws DL_ERR_INVALID_ARGUMENT.
 */
export function parseMembersFlag(text: string): Map<number, string> {
  const members = new Map<number, string>();
  for (const part of splitCommaList(text)) {
    const [, id = "", target = ""] = /^(\d+)\s*=\s*(\S+)$/.exec(part) ?? [];
    const wrong = (expected: string): OpError =>
      invalidArgument(`members has ${JSON.stringify(part)}, expected ${expected}`);
    const isTarget = parseHostPort(target) !== undefined || isUuid(target.toLowerCase());
    if (!isTarget || /[;=]/.test(target)) throw wrong("REPLICA=HOST:PORT or REPLICA=HOST-ID, separated by commas");
    const replicaId = parseIdArgument("members", id);
    if (members.has(replicaId)) throw wrong("each replica once");
    members.set(replicaId, isUuid(target.toLowerCase()) ? target.toLowerCase() : target);
  }
  if (members.size === 0) throw invalidArgument("members is empty, expected REPLICA=HOST:PORT");
  return members;
}

export async function runCheckDisk(output: Output, directory: string, duration: string): Promise<number> {
  const forMs = parseDuration(duration);
  if (forMs === undefined) {
    throw invalidArgument(describeMismatch("for", duration, "a duration such as 4s"));
  }
  const bar = output.json ? undefined : new SingleBar({ format: "{bar} {percentage} %", stream: process.stderr });
  bar?.start(100, 0);
  const report = await checkDisk({ directory, forMs, progress: (part) => bar?.update(Math.round(part * 100)) });
  bar?.update(100);
  bar?.stop();
  const code = report.verdict === "unsuitable" || report.verdict === "implausible" ? EXIT_CODES.failed : EXIT_CODES.ok;
  if (output.json) {
    output.object(report);
    return code;
  }
  const rows = report.measurements.map((m) => [
    `${m.writeBytes / 1024} KiB`,
    m.writesPerSecond,
    `${(m.bytesPerSecond / 1e6).toFixed(1)} MB/s`,
    m.p50Ms,
    m.p99Ms,
    m.maxMs,
  ]);
  output.table(["DURABLE WRITES OF", "PER SECOND", "RATE", "P50 MS", "P99 MS", "MAX MS"], rows);
  output.line(`${report.verdict}: ${report.advice}`);
  return code;
}

function placeOf({ data, walDir }: Flags<typeof DATA_PLACE>) {
  return { dataDir: data, ...omitUndefined({ walDir }) };
}

function membersText({ voters, nonVotings, witnesses, joint }: Membership): string {
  const list = (ids: Iterable<number>, mark: string): string[] =>
    [...ids].sort((a, b) => a - b).map((id) => `${id}${mark}`);
  const members = [...list(voters.keys(), ""), ...list(nonVotings.keys(), "n"), ...list(witnesses.keys(), "w")];
  return members.join(" ") + (joint === undefined ? "" : ` (${joint.incoming} replaces ${joint.outgoing})`);
}

/** Converts the maps and sets of a membership into plain objects and arrays, which can be printed as JSON. */
function plain(m: Membership): object {
  const { lineage, configChangeIndex, voters, nonVotings, witnesses, removed, joint } = m;
  const members = (group: ReadonlyMap<number, string>): object => Object.fromEntries(group);
  const groups = { voters: members(voters), nonVotings: members(nonVotings), witnesses: members(witnesses) };
  return { lineage, configChangeIndex, ...groups, removed: [...removed], joint };
}
