/** `status`, `host list`, `op list`, `events` and `plan`: print the state of the deployment as tables or JSON. */

import { wantedHostStateText } from "../../../master/views/host-wanted.js";
import type { DetailedStatus, MasterClient, MasterEvent, MasterOperation } from "../../../shared/client/index.js";
import { OpError } from "../../../shared/errors.js";
import { invalidArgument } from "../../../shared/input/arguments.js";
import { omitUndefined } from "../../../shared/input/omit-undefined.js";
import { pick } from "../../../shared/pick.js";
import { pluralize } from "../../../shared/text/count.js";
import { decimalDurationText } from "../../../shared/text/duration.js";
import { escapeControlChars } from "../common/escape.js";
import { EXIT_CODES } from "../common/failure.js";
import { createHostNameOrShortIdReplacer, fetchHostNameOrShortIdReplacer } from "../common/host-names.js";
import { buildMachineTableRows, groupHostsByMachine, MACHINE_COLUMNS } from "../common/machines.js";
import { colourOfLevel, createColouredStateCell, type Output, UNLIMITED_WAIT_OPTIONS } from "../common/output.js";
import { printBackupAndAccessStatus } from "../common/protection.js";
import { parsePastTime } from "../common/time.js";
import { parseIdArgument } from "../common/words.js";
import { command } from "../flags/command.js";
import { parsed, text, toggle } from "../flags/flag.js";
import { notZero, ONCE } from "../flags/rules.js";

export async function showStatus(output: Output, admin: MasterClient): Promise<void> {
  const status = await admin.detailed.status();
  const masters = status.masters.map(({ role, lagEntries, ...shown }) => shown);
  const { stalledReplicas = [], heapNotes = [], diskNotes = [], networkNotes = [], shardNotes = [] } = status;
  const { hostNotes = [], overloadNotes = [], machineLoss = "" } = status;
  if (output.json) {
    const rest = pick(status, "deploymentId", "version", "replicaId", "leaderId", "term", "busConnected", "mode");
    const counts = pick(status, "reason", "hosts", "shards", "shardsDegraded", "shardsUnavailable", "operationsOpen");
    const levels = pick(status, "featureLevel", "featureLevelNotes", "downAfterMs", "scrub", "controlSignatures");
    const details = pick(status, "unverifiedSenders", "keyspaces", "stalledReplicas", "backup", "certificates");
    const found = pick(status, "shardsRefusingWrites", "shardsNotSpread", "shardsUnknown", "shardStates", "verdict");
    const notes = { shardNotes, heapNotes, diskNotes, networkNotes, hostNotes, accessNotes: status.accessNotes ?? [] };
    output.object({
      ...rest,
      ...counts,
      ...found,
      ...levels,
      ...details,
      ...notes,
      shardRestrictions: status.shardRestrictions,
      overloadNotes,
      machineLoss,
      masters,
    });
    return;
  }
  const allNotes = [stalledReplicas, shardNotes, heapNotes, diskNotes, networkNotes, hostNotes, overloadNotes];
  await output.learnNames([status.reason, machineLoss, ...allNotes]);
  const { deploymentId, leaderId, term, mode, reason, busConnected, downAfterMs, operationsOpen, verdict } = status;
  // If the scheduler is paused, `reason` already begins with the mode, so the mode is not repeated.
  const modeText = reason === "" ? mode : `${reason.startsWith(`${mode}: `) ? "" : `${mode}: `}${output.named(reason)}`;
  output.line(`deployment ${deploymentId}, version ${status.version}, feature level ${status.featureLevel}`);
  if (verdict !== undefined) output.line(`health     ${output.paint(colourOfLevel(verdict.level), verdict.text)}`);
  output.line(
    `masters    ${leaderId === 0 ? "no leader known" : `master ${leaderId} leads in term ${term}`}; ${modeText}`,
  );
  output.line(
    `NATS       ${busConnected ? "connected" : output.paint("red", "not connected, or denied a subscription")}`,
  );
  if (status.controlSignatures !== "") output.line(`signatures ${controlSignatureStatusText(status)}`);
  const hosts = Object.entries(status.hosts).map(([state, count]) => `${count} ${state}`);
  output.line(`hosts      ${hosts.length === 0 ? "none known" : hosts.join(", ")}`);
  for (const note of hostNotes) output.line(`           ${output.paint("yellow", output.named(note))}`);
  for (const note of status.featureLevelNotes) output.line(`versions   ${note}`);
  if (status.scrub !== "") output.line(`scrub      ${status.scrub}`);
  output.line(`shards     ${status.shards}: ${shardCountsText(status)}`);
  for (const line of [...stalledReplicas, ...shardNotes])
    output.line(`           ${output.paint("yellow", output.named(line))}`);
  const restricted = Object.entries(status.shardRestrictions ?? {}).sort();
  if (restricted.length > 0)
    output.line(`limits     ${restricted.map(([name, count]) => `${count} ${name}`).join(", ")}`);
  for (const note of overloadNotes) output.line(`overload   ${output.paint("yellow", output.named(note))}`);
  if (machineLoss !== "") output.line(`capacity   ${output.named(machineLoss)}`);
  for (const note of diskNotes) output.line(`disks      ${output.paint("yellow", output.named(note))}`);
  for (const note of heapNotes) output.line(`memory     ${output.paint("yellow", output.named(note))}`);
  for (const note of networkNotes) output.line(`network    ${output.paint("yellow", output.named(note))}`);
  for (const keyspace of status.keyspaces) showObjects(output, keyspace);
  output.line(
    `operations ${operationsOpen} open; a host is replaced after ${decimalDurationText(downAfterMs)} of silence`,
  );
  await printBackupAndAccessStatus(output, status);
  output.line("");
  output.table(
    ["MASTER", "RAFT", "API", "ROLE", "REACHABLE", "VERSION"],
    masters.map((m) => [
      m.replicaId,
      m.raftAddress,
      m.apiAddress,
      m.isLeader ? "leader" : "follower",
      m.reachable ? "yes" : "no",
      versionAndLevelText(m),
    ]),
  );
}

function shardCountsText(status: DetailedStatus): string {
  // Only the leading master knows the state of the shards. A following master forwards the status request to the
  // leader, so the mode is "following" only if that master could not reach a leader and answered by itself.
  if (status.shardsUnknown === true)
    return status.mode === "following"
      ? "only the leading master knows their state"
      : "their state is not known without NATS";
  const { shards, shardsDegraded, shardsUnavailable, shardStates = {} } = status;
  const { degraded = shardsDegraded } = shardStates;
  const healthy = shards - shardsDegraded - shardsUnavailable;
  const others = ["moving", "creating", "unknown"].flatMap((state) =>
    shardStates[state] ? `${shardStates[state]} ${state}` : [],
  );
  return [`${healthy} healthy`, `${degraded} degraded`, `${shardsUnavailable} unavailable`, ...others].join(", ");
}

function showObjects(output: Output, keyspace: DetailedStatus["keyspaces"][number]): void {
  const { name, shards, shardsReported, objects, problems } = keyspace;
  const gap =
    shardsReported < shards ? `; no figures from ${shards - shardsReported} of its ${pluralize(shards, "shard")}` : "";
  // Print the object count only if at least one shard has reported a count. The shards of a custom state machine report
  // no objects, and "0 objects" would read like a loss of data.
  if (shardsReported === 0) output.line(`keyspace   ${name} has ${pluralize(shards, "shard")}; no figures on objects`);
  else output.line(`objects    ${objects} in keyspace ${name}${gap}`);
  for (const problem of problems) output.line(`           ${output.paint("yellow", escapeControlChars(problem))}`);
  if (problems.length > 0)
    output.line(`           see: drumline object errors ${name}, drumline object status ${name}`);
}

const SENDERS_SHOWN = 5;

/**
 * Formats the line `signatures` of `drumline status`. It says whether control messages without a valid signature are
 * accepted, and who has sent such messages in the last minute.
 */
export function controlSignatureStatusText(
  status: Pick<DetailedStatus, "controlSignatures" | "unverifiedSenders">,
): string {
  const senders = status.unverifiedSenders;
  const verb = status.controlSignatures === "require" ? "refused" : "accepted";
  const meaning = `${status.controlSignatures}: control messages without a valid signature are ${verb}`;
  if (senders.length === 0) return `${meaning}; none in the last minute`;
  const shown = senders.slice(0, SENDERS_SHOWN).map(({ sender, reason }) => `${sender} (${reason})`);
  const more = senders.length > shown.length ? [`${senders.length - shown.length} more, see --json`] : [];
  return `${meaning}; in the last minute from ${[...shown, ...more].join(", ")}`;
}

export const showHosts = command("list", {
  help: "list all hosts with their states and problems",
  flags: { machines: toggle("one row for each machine, which may run several hosts") },
  async run({ output, admin }, flags) {
    const { hosts, revision } = await admin.detailed.hosts();
    if (output.json) {
      const machines = [...groupHostsByMachine(hosts)].map(([name, own]) => ({
        name,
        hostIds: own.map((h) => h.hostId),
      }));
      output.object({ hosts, revision, ...(flags.machines && { machines }) });
      return;
    }
    const named = createHostNameOrShortIdReplacer(hosts);
    const explained = hosts.map((h) => {
      return { ...h, why: named([wantedHostStateText(h), h.reason].filter((text) => text !== "").join("; ")) };
    });
    if (flags.machines) {
      output.table(MACHINE_COLUMNS, buildMachineTableRows(explained));
      return;
    }
    output.table(
      ["HOST", "STATE", "RAFT", "API", "REPLICAS", "LEADERS", "DISK", "HEAP", "HEARD", "VERSION", "WHY"],
      [...groupHostsByMachine(explained).values()].flat().map((h) => {
        const heard = `${decimalDurationText(h.silentMs)} ago`;
        const who = [named(h.hostId), createColouredStateCell(h.state), h.raftAddress, apiText(h)];
        const disk = usageText(h.diskUsedBytes, h.diskUsedBytes + h.diskFreeBytes);
        const heap = usageText(h.heapUsedBytes, h.heapLimitBytes);
        return [...who, h.replicas, h.leaders, disk, heap, heard, versionAndLevelText(h), h.why];
      }),
    );
  },
});

/** Formats how full a disk or a heap is. */
function usageText(usedBytes: number, limitBytes: number): string {
  return limitBytes === 0 ? "-" : `${Math.round((100 * usedBytes) / limitBytes)} %`;
}

/** The API address, shortened to `:port` if the API and Raft addresses have the same host name. */
function apiText({ raftAddress, apiAddress }: { readonly raftAddress: string; readonly apiAddress: string }): string {
  const host = raftAddress.slice(0, raftAddress.lastIndexOf(":") + 1);
  return host !== "" && apiAddress.startsWith(host) ? apiAddress.slice(host.length - 1) : apiAddress;
}

interface Build {
  readonly version: string;
  readonly featureLevel: number;
}

/**
 * Formats the version and the feature level of a master or host, for example "0.2.0/2". Returns "-" if the version is
 * unknown.
 */
export function versionAndLevelText({ version, featureLevel }: Build): string {
  return version === "" ? "-" : `${version}/${featureLevel}`;
}

const ONE_SHARD = [notZero("expected the id or the name of a shard; leave it out to see all shards"), ONCE];

export const showOperations = command("list", {
  help: "list operations in progress",
  flags: {
    all: toggle("include finished operations"),
    shard: text("<shard>", "show only the operations of this shard", ...ONE_SHARD),
  },
  async run({ output, admin }, { all, shard }) {
    const shown = await admin.operations(omitUndefined({ finished: all, shard }));
    if (output.json) {
      output.object({ operations: shown });
      return;
    }
    const named = await fetchHostNameOrShortIdReplacer(admin);
    output.table(
      ["OP", "SHARD", "KIND", "STATE", "STEP", "AGE", "REASON", "DETAIL"],
      shown.map((o) => {
        const step =
          o.state === "open" ? `${o.step + 1}/${o.steps.length} ${(o.steps[o.step] ?? "").split(" ")[0]}` : "";
        return [
          o.operationId,
          o.shardId,
          o.kind,
          createColouredStateCell(o.state),
          step,
          decimalDurationText(o.ageMs),
          ...[o.reason, o.detail].map(named),
        ];
      }),
    );
  },
});

/** Finds an open or finished operation by its id. Rejects with DL_ERR_OPERATION_NOT_FOUND. */
async function operationOf(admin: MasterClient, word: string): Promise<MasterOperation> {
  const found = (await admin.operations({ finished: true })).find((o) => String(o.operationId) === word);
  if (found === undefined) throw new OpError("DL_ERR_OPERATION_NOT_FOUND", `operation ${word}, open or remembered`);
  return found;
}

/**
 * Prints a line whenever the operation makes progress, until it ends. Returns exit code 0 if it is done, and 1 if it
 * failed or was canceled.
 */
export async function waitForOperation(output: Output, admin: MasterClient, word: string): Promise<number> {
  const { operationId } = await operationOf(admin, word);
  let shown = "";
  const onProgress = async ({ state, step, steps, detail }: MasterOperation): Promise<void> => {
    const line = `operation ${operationId}: ${state === "open" ? `${step + 1}/${steps.length}` : state}: ${detail}`;
    await output.learnNames(line);
    if (!output.json && line !== shown) output.line(output.named(line));
    shown = line;
  };
  const ended = await admin.waitForOperation(operationId, { ...UNLIMITED_WAIT_OPTIONS, onProgress });
  if (output.json) output.object(ended);
  return ended.state === "done" ? EXIT_CODES.ok : EXIT_CODES.failed;
}

/** Prints one operation with its steps and history. Rejects with DL_ERR_OPERATION_NOT_FOUND. */
export const showOperation = command("show <operation>", {
  help: "show the steps and the progress of an operation",
  async run({ output, admin }, word) {
    const found = await operationOf(admin, word);
    if (output.json) {
      output.object(found);
      return;
    }
    await output.learnNames(found);
    const { operationId, kind, shardId, state, reason, detail, ageMs } = found;
    const time = state === "open" ? `${decimalDurationText(ageMs)} old` : `took ${decimalDurationText(ageMs)}`;
    output.line(`operation ${operationId}, ${kind} of shard ${shardId}: ${state}, ${time}`);
    output.line(`because:  ${output.named(reason)}`);
    if (detail !== "") output.line(`${state === "open" ? "waits for" : "ended"}: ${output.named(detail)}`);
    output.line("");
    const mark = (at: number): string =>
      state === "open" && at === found.step ? "now" : state === "done" || at < found.step ? "done" : "";
    output.table(
      ["STEP", "", "WHAT"],
      found.steps.map((text, at) => [at + 1, mark(at), output.named(text)]),
    );
    output.line("");
    output.table(
      ["TIME", "WHAT HAPPENED"],
      found.history.map((note) => [note.at, output.named(note.text)]),
    );
  },
});

export const showEvents = command("events", {
  help: "show recent events",
  flags: {
    after: parsed(parseIdArgument, "<sequence>", "show only events after this sequence number"),
    shard: text("<shard>", "show only events about this shard", ONCE),
    keyspace: text("<name>", "show only events about this keyspace and its shards", ONCE),
    host: text("<host>", "show only events about this host", ONCE),
    since: text("<time>", "show only events since this time, such as 14:05, or 2h for two hours ago"),
    until: text("<time>", "show only events until this time"),
  },
  async run({ output, admin }, { after = 0, ...flags }) {
    const nowMs = Date.now();
    const [since, until] = [parsePastTime("--since", flags.since, nowMs), parsePastTime("--until", flags.until, nowMs)];
    if (since !== undefined && until !== undefined && since > until)
      throw invalidArgument(`--since ${flags.since} is later than --until ${flags.until}: swap them`);
    const shown = await admin.events(omitUndefined({ ...flags, after, since, until }));
    await output.learnNames(shown);
    if (output.json) {
      output.object({ events: shown });
      return;
    }
    output.table(
      ["SEQ", "TIME", "KIND", "SUBJECT", "TEXT"],
      shown.map((e) => [
        e.sequence,
        e.at,
        e.kind,
        e.shardId === 0 ? output.named(e.hostId) : shardText(e),
        output.named(e.text),
      ]),
    );
  },
});

function shardText({ shardId, shardName }: MasterEvent): string {
  return shardName === "" ? `shard ${shardId}` : `${shardName} (shard ${shardId})`;
}

export const showPlan = command("plan", {
  help: "show current and blocked actions of the masters, with reasons; changes nothing",
  flags: {
    dryRun: toggle("calculate a new plan, as if the scheduler were not paused"),
    shard: text("<shard>", "show only one shard", ...ONE_SHARD),
  },
  async run({ output, admin }, flags) {
    const plan = await admin.plan(omitUndefined(flags));
    if (output.json) {
      output.object(plan);
      return;
    }
    await output.learnNames(plan);
    const { actions, notDone, shards, healthyShards } = plan;
    for (const { text } of notDone.filter((r) => r.shardId === 0)) output.line(output.named(text));
    output.line(
      `${pluralize(healthyShards, "shard is", "shards are")} healthy, ${pluralize(shards.length, "has", "have")} problems or changes in progress`,
    );
    if (shards.length > 0) {
      output.line("");
      output.table(
        ["SHARD", "STATE", "MARGIN", "IS DONE", "IS NOT DONE, AND WHY"],
        shards.map((s) => [
          s.shardId,
          createColouredStateCell(s.health),
          s.margin,
          ...[s.doing || "-", s.waiting].map(output.named),
        ]),
      );
    }
    if (actions.length > 0) {
      output.line("");
      output.table(
        ["ACTION", "SHARD", "HOST", "WHY"],
        actions.map((a) => [
          a.kind,
          a.shardId === 0 ? "-" : a.shardId,
          ...[a.hostId || "masters", a.reason].map(output.named),
        ]),
      );
    }
  },
});
