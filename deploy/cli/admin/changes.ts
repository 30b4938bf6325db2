/**
 * Commands that change the deployment: hosts, operations, shards, the scheduler. Each one tells the masters who has run
 * it (the author), and most support --dry-run.
 */

import type { DrainProgress, HostOrderOptions, ShardHold } from "../../../shared/client/index.js";
import { OpError } from "../../../shared/errors.js";
import { invalidArgument } from "../../../shared/input/arguments.js";
import { omitUndefined } from "../../../shared/input/omit-undefined.js";
import { pluralize } from "../../../shared/text/count.js";
import { decimalDurationText } from "../../../shared/text/duration.js";
import { isRefusedPlan } from "../../../shared/text/refusal.js";
import { byteSizeText } from "../../../shared/text/size-text.js";
import type { CliContext } from "../common/call.js";
import { EXIT_CODES } from "../common/failure.js";
import { type Output, UNLIMITED_WAIT_OPTIONS } from "../common/output.js";
import {
  parseBandwidthArgument,
  parseCountArgument,
  parseDurationArgumentMs,
  parseIdArgument,
  resolveHostArgumentsToIds,
} from "../common/words.js";
import { command } from "../flags/command.js";
import {
  type CONFIRMED,
  LIMIT_FLAGS,
  limitOptionsOf,
  memberFlags,
  memberOptionsOf,
  NEW_PLACEMENT,
  PLANNED,
  type PlannedFlags,
  REASON,
  REFUSABLE,
  YES,
} from "../flags/common.js";
import { count, type Flags, parsed, required, text, toggle, withDefault } from "../flags/flag.js";
import { notZero, ONCE } from "../flags/rules.js";
import { waitForOperation } from "./show.js";

export type Confirmation = Flags<typeof CONFIRMED>;

/** True if an irreversible command must only show its plan: either --yes is missing, or --dry-run is given. */
export function isUnconfirmedOrDryRun({ yes, dryRun }: Confirmation): boolean {
  return !yes || dryRun;
}

/**
 * Returns the exit code of an irreversible command. It is 1 if --yes is missing, so that a script does not assume that
 * the command was executed. With --dry-run it is 0, because only the plan was requested.
 */
export function confirmationExitCode({ yes, dryRun }: Confirmation): number {
  return yes || dryRun ? EXIT_CODES.ok : EXIT_CODES.failed;
}

/**
 * Ends an irreversible command. If it was only a dry run, prints a note that nothing was changed. Returns the exit
 * code.
 */
export function finishIrreversibleCommand(output: Output, flags: Confirmation): number {
  if (isUnconfirmedOrDryRun(flags)) output.note("nothing was changed: add --yes to confirm");
  return confirmationExitCode(flags);
}

/** The result of a command that changes the deployment. `plan` says what it does, or would do in a dry run. */
export interface AdminRequestResult {
  readonly plan: readonly string[];
  readonly dryRun: boolean;
  readonly [field: string]: unknown;
}

/** Prints what a command does or would do. */
export async function printPlan(output: Output, result: AdminRequestResult): Promise<void> {
  await output.learnNames(result.plan);
  if (output.json) output.object(result.dryRun ? { refused: isRefusedPlan(result.plan), ...result } : result);
  else for (const line of result.plan) output.line(output.named(result.dryRun ? `would: ${line}` : line));
}

const MACHINE = text("<name>", "select all hosts on this machine", ONCE);
const HOST_CHANGE = { machine: MACHINE, ...REFUSABLE };

interface HostStateRequest extends PlannedFlags {
  readonly words: readonly string[];
  /** The request applies to all hosts on this machine, as well as to the hosts in `words`. */
  readonly machine: string | undefined;
  readonly wanted: string;
  readonly force: boolean;
}

async function requestState(
  { output, admin }: CliContext,
  { words, machine, wanted, force, reason, dryRun }: HostStateRequest,
  send: (hostIds: readonly string[], options: HostOrderOptions) => Promise<readonly string[]>,
): Promise<string[]> {
  const hostIds = await resolveHostArgumentsToIds(admin, words, machine);
  const plan = await send(hostIds, { force, reason, dryRun });
  await printPlan(output, { hostIds, wanted, dryRun, plan });
  return hostIds;
}

export const drainHosts = command("drain [host...]", {
  help: "move all replicas off these hosts, leaders first",
  flags: {
    ...HOST_CHANGE,
    force: toggle("proceed even if some replicas cannot be moved"),
    wait: toggle("wait until the hosts are empty, and show the progress"),
  },
  async run(call, words, flags) {
    const { output, admin } = call;
    const hostIds = await requestState(call, { words, wanted: "draining", ...flags }, (ids, options) =>
      admin.drainHosts(ids, options),
    );
    if (!flags.wait || flags.dryRun) return;
    let shown = -1;
    const onProgress = ({ left, from, remainingMs }: DrainProgress): void => {
      if (left === shown) return;
      shown = left;
      const time = remainingMs === 0 ? "" : `, about ${decimalDurationText(remainingMs)} more`;
      output.result(
        { event: "progress", left, from, remainingMs },
        `${from - left} of ${pluralize(from, "member has", "members have")} left${time}`,
      );
    };
    await admin.waitForDrain(hostIds, { ...UNLIMITED_WAIT_OPTIONS, onProgress });
  },
});

export const undrainHosts = command("undrain [host...]", {
  help: "end a drain or maintenance; moved replicas do not return",
  flags: { machine: MACHINE, reason: REASON },
  run: (call, words, flags) =>
    requestState(call, { words, wanted: "none", force: false, dryRun: false, ...flags }, (ids, options) =>
      call.admin.useHosts(ids, options),
    ),
});

export const startHostMaintenance = command("maintenance [host...]", {
  help: "move leaders off these hosts, and postpone the replacement of their replicas",
  flags: {
    ...HOST_CHANGE,
    for: withDefault("30m", parsed(parseDurationArgumentMs, "<duration>", "end automatically after this time")),
    force: toggle("proceed even if shards would lose their quorum without these hosts"),
  },
  run: (call, words, flags) =>
    requestState(call, { words, wanted: "maintenance", ...flags }, (ids, options) =>
      call.admin.maintainHosts(ids, { ...options, forMs: flags.for }),
    ),
});

const CERTIFICATE_STAYS =
  "the certificate of a removed host keeps the role admin until it expires: destroy its key, or change the CA";

export const removeHosts = command("remove [host...]", {
  help: "remove hosts permanently; their ids cannot be reused (without --yes: only show the effect, and fail)",
  flags: {
    ...HOST_CHANGE,
    force: toggle("proceed even if the host still has replicas, which then count as lost"),
    yes: YES,
  },
  async run(call, words, flags) {
    const removal = { words, wanted: "removed", ...flags, dryRun: isUnconfirmedOrDryRun(flags) };
    await requestState(call, removal, (ids, options) => call.admin.removeHosts(ids, options));
    // The removal is done, so a failure of the status request must not fail the command.
    const status = await call.admin.detailed.status().catch(() => undefined);
    if (status?.certificates !== undefined) call.output.note(CERTIFICATE_STAYS);
    return finishIrreversibleCommand(call.output, flags);
  },
});

export const acknowledgeHostLoss = command("acknowledge [host...]", {
  help: "declare unresponsive hosts lost during a large outage, so that their shards are repaired",
  flags: { machine: MACHINE, reason: REASON, undo: toggle("withdraw the declaration") },
  async run({ output, admin }, words, { machine, reason, undo }) {
    // A name or address may match two hosts, because a new host often reuses those of the host that it replaces. Only a
    // silent host can be declared lost, so look among the silent hosts first.
    const silent = (await admin.hosts()).filter(({ state }) => state !== "up" && state !== "removed");
    const narrowed = words.map((word) => {
      const [only, other] = silent.filter(({ labels, raftAddress }) =>
        [labels["name"], raftAddress].includes(word.trim()),
      );
      return only !== undefined && other === undefined ? only.hostId : word;
    });
    const hostIds = await resolveHostArgumentsToIds(admin, narrowed, machine);
    await admin.acknowledgeLoss(hostIds, { undo, reason });
    // Show each host's `reason`, which says whether the host still answers on its API port.
    const reasons = new Map((undo ? [] : await admin.hosts()).map((host) => [host.hostId, host.reason]));
    const plan = hostIds.map((hostId) =>
      undo
        ? `${hostId} is no longer treated as lost`
        : `${hostId} is treated as lost until it reports again: ${reasons.get(hostId)}`,
    );
    await printPlan(output, { hostIds, undo, dryRun: false, plan });
  },
});

export const cancelOperation = command("cancel <operation>", {
  help: "cancel an operation, and remove what it has created",
  flags: {
    reason: REASON,
    hold: withDefault("10m", text("<duration>", "how long to leave the shard unchanged afterwards")),
  },
  async run({ output, admin }, word, flags) {
    const operationId = parseCountArgument("operation", word);
    const holdMs = flags.hold === "0" ? 0 : parseDurationArgumentMs("hold", flags.hold);
    const { canceled, reason } = await admin.cancelOperation(operationId, { holdMs, reason: flags.reason });
    output.result(
      { operationId, canceled, reason },
      canceled ? `operation ${operationId} is canceled` : `operation ${operationId}: ${reason}`,
    );
    return canceled ? EXIT_CODES.ok : EXIT_CODES.failed;
  },
});

export const pauseScheduler = command("pause", {
  help: "suspend all operations; replicas are still restarted in place",
  flags: { reason: REASON },
  async run({ output, admin }, flags) {
    await admin.pauseScheduler(flags);
    output.result({ paused: true }, "paused: replicas are restarted in place, nothing else is changed");
  },
});

export const resumeScheduler = command("resume", {
  help: "resume operations",
  flags: { reason: REASON },
  async run({ output, admin }, flags) {
    await admin.resumeScheduler(flags);
    output.result({ paused: false }, "running");
  },
});

export const holdShard = command("hold <shard>", {
  help: "temporarily suspend repairs and other operations on a shard",
  flags: {
    reason: REASON,
    for: required(parsed(parseDurationArgumentMs, "<duration>", "end automatically after this time")),
  },
  run: async ({ output, admin }, word, { reason, for: forMs }) =>
    showHold(output, await admin.holdShard(word, { forMs, reason })),
});

export const releaseShardHold = command("release <shard>", {
  help: "resume operations on a shard after `shard hold`",
  flags: { reason: REASON },
  run: async ({ output, admin }, word, flags) => showHold(output, await admin.releaseShard(word, flags)),
});

function showHold(output: Output, { shardId, holdUntilMs }: ShardHold): void {
  if (output.json) output.object({ shardId, holdUntilMs });
  else if (holdUntilMs === 0) output.line(`shard ${shardId} is not held any more`);
  else output.line(`shard ${shardId} is on hold until ${new Date(holdUntilMs).toISOString()}`);
}

export const deleteShard = command("delete <shard>", {
  help: "delete a shard permanently, with its data (without --yes: only show the effect, and fail)",
  flags: { ...PLANNED, yes: YES },
  async run({ output, admin }, word, flags) {
    const dryRun = isUnconfirmedOrDryRun(flags);
    const { shardId, deleted, plan } = await admin.detailed.deleteShard(word, { dryRun, reason: flags.reason });
    await printPlan(output, { shardId, deleted, dryRun, plan });
    return finishIrreversibleCommand(output, flags);
  },
});

/** Maps option names to the field names in the `--json` output, where the two differ. */
const FIELDS: Readonly<Record<string, string>> = { nonVoters: "nonVotings", place: "placement" };

/** Changes the shard that the argument names, or all shards that match the --all-* flags. */
export const changeShard = command("change [shard]", {
  help: "change the name, replication, placement or limits of shards; the masters apply the change step by step",
  flags: {
    ...LIMIT_FLAGS,
    ...REFUSABLE,
    allNamed: text("<pattern>", "change all shards whose name matches; * matches any text", ONCE),
    allOfApp: text("<name>", "change all shards of this app", ONCE),
    allPlaced: text("<rule>", "change all shards that have this placement rule", ONCE),
    name: text("<name>", "new name"),
    voters: count("number of voters"),
    nonVoters: count("number of non-voting replicas"),
    witnesses: count("number of witnesses, which vote but hold no data"),
    ...NEW_PLACEMENT,
    force: toggle("proceed even if there are not enough hosts"),
    revision: count(
      "fail unless the shard's specification is at this revision; see `shard show`",
      notZero("expected the revision that shard show prints"),
    ),
  },
  async run({ output, admin }, word, flags) {
    const { allNamed: named, allOfApp: app, allPlaced: place, revision, force, reason, dryRun } = flags;
    const selects = [named, app, place].some((value) => value !== undefined);
    if (selects === (word !== undefined))
      throw invalidArgument("name one shard, or select some with --all-named, --all-of-app or --all-placed");
    const wish = {
      ...omitUndefined({ name: flags.name }),
      ...memberOptionsOf(flags),
      ...limitOptionsOf(flags),
    };
    const fields = Object.keys(wish).map((option) => FIELDS[option] ?? option);
    const change = { ...wish, ...omitUndefined({ revision }), force, reason, dryRun };
    if (word !== undefined) {
      const shardId = await admin.shardId(word);
      const plan = await admin.changeShard(String(shardId), change);
      await printPlan(output, { shardId, fields, dryRun, plan });
      return;
    }
    if (flags.name !== undefined || revision !== undefined)
      throw invalidArgument("--name and --revision apply to a single shard: specify the shard");
    const changed = await admin.changeShards(omitUndefined({ named, app, place }), change);
    const refused = changed.some(({ plan }) => isRefusedPlan(plan));
    const lines = changed.map(
      ({ shardId, name, plan }) => `shard ${shardId}${name && ` (${name})`}: ${plan.join("; ")}`,
    );
    if (output.json) output.object({ fields, dryRun, ...(dryRun && { refused }), shards: changed });
    else await printPlan(output, { dryRun, plan: [...lines, pluralize(changed.length, "shard")] });
  },
});

export const showOrChangeShardDefaults = command("defaults", {
  help: "show or change the default members and placement rules of new shards",
  flags: {
    ...memberFlags(),
    ...PLANNED,
    reset: toggle("reset all other defaults: three voters, no other members, no placement rules"),
  },
  async run({ output, admin }, { reset, reason, dryRun, ...members }) {
    const now = await admin.setShardDefaults(memberOptionsOf(members), { reset, reason, dryRun });
    const { voters, nonVoters: nonVotings, witnesses, place: placement } = now;
    const row = [voters, nonVotings, witnesses, placement.join(" ") || "-"];
    if (output.json) output.object({ voters, nonVotings, witnesses, placement });
    else output.table(["VOTERS", "NON-VOTERS", "WITNESSES", "RULES"], [row]);
  },
});

export const adoptShard = command("adopt <id>", {
  help: "let the masters manage a manually started shard, keeping its current members",
  flags: { ...PLANNED, name: text("<name>", "name of the shard") },
  async run({ output, admin }, word, { name = "", reason, dryRun }) {
    const shardId = parseCountArgument("shard", word);
    const { adopted, plan } = await admin.adoptShard(shardId, { name, reason, dryRun });
    await printPlan(output, { shardId, adopted, dryRun, plan });
  },
});

export const moveReplica = command("move <shard>", {
  help: "move one replica to a host of your choice",
  flags: {
    ...REFUSABLE,
    from: required(text("<host>", "host that holds the replica now", ONCE)),
    to: required(text("<host>", "destination host", ONCE)),
    force: toggle("proceed even if more members would share a zone, machine or label"),
    wait: toggle("wait until the replica has moved; exit with 1 if the move fails"),
  },
  async run(call, word, { wait, ...options }) {
    const { dryRun } = options;
    const { shardId, replicaId, operationId, plan } = await call.admin.detailed.moveReplica(word, options);
    await printPlan(call.output, { shardId, replicaId, operationId, dryRun, plan });
    return dryRun || operationId === 0 ? undefined : await followOperation(call, operationId, wait);
  },
});

/** Waits for an operation that a command has started, or says how to wait for it. Resolves to the exit code. */
export async function followOperation(
  { output, admin }: CliContext,
  operationId: number,
  wait: boolean,
): Promise<number> {
  if (wait) return await waitForOperation(output, admin, String(operationId));
  output.note(`drumline op wait ${operationId} waits for it to finish`);
  return EXIT_CODES.ok;
}

/** Waits up to --timeout for the chosen replica to become the leader. */
export const moveLeader = command("lead <shard>", {
  help: "transfer leadership to the voter on a host of your choice; balancing leaves it there for some minutes",
  flags: { ...PLANNED, on: required(text("<host>", "host of the new leader", ONCE)) },
  async run({ output, admin, timeoutMs }, word, { on, reason, dryRun }) {
    const endMs = performance.now() + timeoutMs;
    const { plan, ...moved } = await admin.detailed.moveLeader(word, on, {
      reason,
      dryRun,
      ...UNLIMITED_WAIT_OPTIONS,
      onProgress({ shardId, replicaId }) {
        const what = `replica ${replicaId} does not lead yet; drumline plan --shard ${shardId} says why`;
        if (performance.now() > endMs) throw new OpError("DL_ERR_TIMEOUT", what);
      },
    });
    await printPlan(output, { ...moved, dryRun, plan });
  },
});

const SOME_WORK = notZero("expected at least 1; scheduler pause stops all changes");

export const showOrChangeSchedulerLimits = command("limits", {
  help: "show or change the limits on concurrent work; a change applies immediately to all masters",
  flags: {
    ...PLANNED,
    copies: count("maximum number of replicas being copied at a time, for repairs and balancing", SOME_WORK),
    copiesPerHost: count("maximum concurrent transfers to one host; half may be repairs of 32 MiB or more", SOME_WORK),
    restartsPerHost: count("maximum concurrent replica restarts on one host", SOME_WORK),
    requestsPerHost: count("maximum concurrent requests to one host", SOME_WORK),
    snapshotBandwidth: parsed(
      parseBandwidthArgument,
      "<size>",
      "snapshot bytes per second per host, such as 20MB; overrides the hosts' own setting",
    ),
    reset: toggle("reset all other limits to their defaults"),
  },
  async run({ output, admin }, { reason, dryRun, reset, snapshotBandwidth, ...counts }) {
    const limits = omitUndefined({ ...counts, snapshotBytesPerSecond: snapshotBandwidth });
    const now = await admin.setLimits(limits, { reset, reason, dryRun });
    const { copies, copiesPerHost, restartsPerHost, requestsPerHost, snapshotBytesPerSecond: rate } = now;
    if (output.json) {
      output.object(now);
      return;
    }
    output.table(
      ["AT A TIME", "IN ALL", "PER HOST"],
      [
        ["copies of replicas", copies, copiesPerHost],
        ["restarts", "", restartsPerHost],
        ["requests", "", requestsPerHost],
        ["snapshot bandwidth", "", rate === 0 ? "its own setting" : `${byteSizeText(rate)}/s`],
      ],
    );
  },
});

export const confirmDeployment = command("confirm", {
  help: "let a new deployment serve calls, although backupDir has backups of an earlier one",
  flags: {
    successorOf: text("<ids>", "also let the running clients of these deployments move to this one"),
    ...PLANNED,
  },
  async run({ output, admin }, { successorOf: ids, reason, dryRun }) {
    const successorOf = ids?.split(",").map((id) => parseIdArgument("--successor-of", id.trim())) ?? [];
    const plan = await admin.confirmDeployment({ successorOf, reason, dryRun });
    await printPlan(output, { dryRun, plan: plan.length > 0 ? plan : ["there is nothing to confirm"] });
  },
});
