/**
 * Commands that change the deployment: hosts, operations, shards, the scheduler. Each one tells the masters who has run
 * it (the author), and most support --dry-run.
 */

import type { DrainProgress, HostOrderOptions, MasterClient, ShardHold } from "../../../shared/client/index.js";
import { OpError } from "../../../shared/errors.js";
import { pluralize } from "../../../shared/text/count.js";
import { decimalDurationText } from "../../../shared/text/duration.js";
import { isRefusedPlan } from "../../../shared/text/refusal.js";
import { byteSizeText } from "../../../shared/text/size-text.js";
import type { CliContext } from "../common/call.js";
import { EXIT_CODES } from "../common/failure.js";
import { type Output, UNLIMITED_WAIT_OPTIONS } from "../common/output.js";
import {
  type MemberFlags,
  omitUndefinedProperties,
  parseBandwidthArgument,
  parseCountArgument,
  parseDurationArgumentMs,
  parseMemberFlags,
  parseOptionalCountArgument,
  resolveHostArgumentsToIds,
} from "../common/words.js";
import { type LimitFlags, parseLimitFlags } from "./limit-flags.js";
import { waitForOperation } from "./show.js";

/** The common flags of the commands that change the deployment. */
export interface AdminRequestFlags {
  readonly reason?: string;
  readonly dryRun?: boolean;
  readonly force?: boolean;
  readonly wait?: boolean;
  readonly yes?: boolean;
}

/** The flags of the commands that change hosts, such as `host drain`. */
export interface HostChangeFlags extends AdminRequestFlags {
  /** A machine name. The command applies to all hosts on that machine, as well as to the hosts given as arguments. */
  readonly machine?: string;
}

export interface MaintenanceFlags extends HostChangeFlags {
  readonly for: string;
}

/** The flags that say how long the masters leave a shard alone: --for of `shard hold`, and --hold of `op cancel`. */
export interface HoldFlags extends AdminRequestFlags {
  readonly for?: string;
  readonly hold?: string;
}

/** The flags of `drumline shard change`. */
export interface ShardChangeFlags extends AdminRequestFlags, MemberFlags, LimitFlags {
  readonly name?: string;
  readonly revision?: string;
  readonly allNamed?: string;
  readonly allOfApp?: string;
  readonly allPlaced?: string;
}

/** The flags of `drumline shard adopt`, which lets the masters manage a shard that was started manually. */
export interface AdoptFlags extends AdminRequestFlags {
  readonly name?: string;
}

/**
 * Converts the flag --reason into a request option. The masters record the reason in their history. `MasterClient` adds
 * the author (who ran the command).
 */
export function reasonOptionOfFlags(flags: Pick<AdminRequestFlags, "reason">): { readonly reason: string } {
  return { reason: flags.reason ?? "" };
}

/** Converts the flags --reason and --dry-run into the options of a request to the masters. */
export function adminRequestOptions(flags: Pick<AdminRequestFlags, "reason" | "dryRun">): {
  readonly reason: string;
  readonly dryRun: boolean;
} {
  return { ...reasonOptionOfFlags(flags), dryRun: flags.dryRun === true };
}

/** The help of --dry-run for a command that the masters may refuse as unsafe. */
export const REFUSABLE_DRY_RUN_HELP =
  'only show the effect; exits with 0 even if the command would be refused, which --json shows as "refused"';

type Confirmation = Pick<AdminRequestFlags, "yes" | "dryRun">;

/** True if an irreversible command must only show its plan: either --yes is missing, or --dry-run is given. */
export function isUnconfirmedOrDryRun({ yes, dryRun }: Confirmation): boolean {
  return yes !== true || dryRun === true;
}

/**
 * Returns the exit code of an irreversible command. It is 1 if --yes is missing, so that a script does not assume that
 * the command was executed. With --dry-run it is 0, because only the plan was requested.
 */
export function confirmationExitCode({ yes, dryRun }: Confirmation): number {
  return yes === true || dryRun === true ? EXIT_CODES.ok : EXIT_CODES.failed;
}

/**
 * Ends an irreversible command. If it was only a dry run, prints a note that nothing was changed. Returns the exit
 * code.
 */
export function finishIrreversibleCommand(output: Output, flags: Confirmation): number {
  if (isUnconfirmedOrDryRun(flags)) output.note("nothing was changed: add --yes to confirm");
  return confirmationExitCode(flags);
}

interface HostStateRequest {
  readonly words: readonly string[];
  readonly wanted: string;
  readonly flags: HostChangeFlags;
}

async function requestState(
  { output, admin }: CliContext,
  { words, wanted, flags }: HostStateRequest,
  send: (hostIds: readonly string[], options: HostOrderOptions) => Promise<readonly string[]>,
): Promise<string[]> {
  const hostIds = await resolveHostArgumentsToIds(admin, words, flags.machine);
  const plan = await send(hostIds, { force: flags.force === true, ...adminRequestOptions(flags) });
  await printPlan(output, { hostIds, wanted, dryRun: flags.dryRun === true, plan });
  return hostIds;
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

/** Drains hosts. With --wait, prints a line whenever a shard member has left one of these hosts. */
export async function drainHosts(call: CliContext, words: readonly string[], flags: HostChangeFlags): Promise<void> {
  const { output, admin } = call;
  const hostIds = await requestState(call, { words, wanted: "draining", flags }, (ids, options) =>
    admin.drainHosts(ids, options),
  );
  if (flags.wait !== true || flags.dryRun === true) return;
  let shown = -1;
  const onProgress = ({ left, from, remainingMs }: DrainProgress): void => {
    if (left === shown) return;
    shown = left;
    const time = remainingMs === 0 ? "" : `, about ${decimalDurationText(remainingMs)} more`;
    if (output.json) output.object({ event: "progress", left, from, remainingMs });
    else output.line(`${from - left} of ${pluralize(from, "member has", "members have")} left${time}`);
  };
  await admin.waitForDrain(hostIds, { ...UNLIMITED_WAIT_OPTIONS, onProgress });
}

/** Returns hosts to normal use by ending their drain or maintenance. */
export async function undrainHosts(call: CliContext, words: readonly string[], flags: HostChangeFlags): Promise<void> {
  await requestState(call, { words, wanted: "none", flags }, (ids, options) => call.admin.useHosts(ids, options));
}

/** Puts hosts into maintenance for the time given by --for. */
export async function startHostMaintenance(
  call: CliContext,
  words: readonly string[],
  flags: MaintenanceFlags,
): Promise<void> {
  const forMs = parseDurationArgumentMs("for", flags.for);
  await requestState(call, { words, wanted: "maintenance", flags }, (ids, options) =>
    call.admin.maintainHosts(ids, { ...options, forMs }),
  );
}

const CERTIFICATE_STAYS =
  "the certificate of a removed host keeps the role admin until it expires: destroy its key, or change the CA";

export async function removeHosts(call: CliContext, words: readonly string[], flags: HostChangeFlags): Promise<number> {
  const removal = { words, wanted: "removed", flags: { ...flags, dryRun: isUnconfirmedOrDryRun(flags) } };
  await requestState(call, removal, (ids, options) => call.admin.removeHosts(ids, options));
  // The removal is done, so a failure of the status request must not fail the command.
  const status = await call.admin.detailed.status().catch(() => undefined);
  if (status?.certificates !== undefined) call.output.note(CERTIFICATE_STAYS);
  return finishIrreversibleCommand(call.output, flags);
}

/** Declares silent hosts lost, or with `undo` withdraws that declaration. */
export async function acknowledgeHostLoss(
  { output, admin }: CliContext,
  words: readonly string[],
  flags: HostChangeFlags & { readonly undo?: boolean },
): Promise<void> {
  // A name or address may match two hosts, because a new host often reuses those of the host that it replaces. Only a
  // silent host can be declared lost, so look among the silent hosts first.
  const silent = (await admin.hosts()).filter(({ state }) => state !== "up" && state !== "removed");
  const narrowed = words.map((word) => {
    const [only, other] = silent.filter(({ labels, raftAddress }) =>
      [labels["name"], raftAddress].includes(word.trim()),
    );
    return only !== undefined && other === undefined ? only.hostId : word;
  });
  const hostIds = await resolveHostArgumentsToIds(admin, narrowed, flags.machine);
  const undo = flags.undo === true;
  await admin.acknowledgeLoss(hostIds, { undo, ...reasonOptionOfFlags(flags) });
  // Show each host's `reason`, which says whether the host still answers on its API port.
  const reasons = new Map((undo ? [] : await admin.hosts()).map(({ hostId, reason }) => [hostId, reason]));
  const plan = hostIds.map((hostId) => {
    return undo
      ? `${hostId} is no longer treated as lost`
      : `${hostId} is treated as lost until it reports again: ${reasons.get(hostId)}`;
  });
  await printPlan(output, { hostIds, undo, dryRun: false, plan });
}

export async function cancelOperation(
  output: Output,
  admin: MasterClient,
  word: string,
  flags: HoldFlags,
): Promise<number> {
  const operationId = parseCountArgument("operation", word);
  const holdMs = flags.hold === undefined || flags.hold === "0" ? 0 : parseDurationArgumentMs("hold", flags.hold);
  const { canceled, reason } = await admin.cancelOperation(operationId, { holdMs, ...reasonOptionOfFlags(flags) });
  if (output.json) output.object({ operationId, canceled, reason });
  else output.line(canceled ? `operation ${operationId} is canceled` : `operation ${operationId}: ${reason}`);
  return canceled ? EXIT_CODES.ok : EXIT_CODES.failed;
}

/** Pauses or resumes the masters' scheduler. */
export async function setSchedulerPaused(
  output: Output,
  admin: MasterClient,
  paused: boolean,
  flags: AdminRequestFlags,
): Promise<void> {
  await (paused ? admin.pauseScheduler(reasonOptionOfFlags(flags)) : admin.resumeScheduler(reasonOptionOfFlags(flags)));
  if (output.json) output.object({ paused });
  else output.line(paused ? "paused: replicas are restarted in place, nothing else is changed" : "running");
}

export async function holdShard({ output, admin }: CliContext, word: string, flags: HoldFlags): Promise<void> {
  showHold(
    output,
    await admin.holdShard(word, {
      forMs: parseDurationArgumentMs("for", flags.for ?? ""),
      ...reasonOptionOfFlags(flags),
    }),
  );
}

/** Ends a hold on a shard, so that the masters may change it again. */
export async function releaseShardHold(
  { output, admin }: CliContext,
  word: string,
  flags: AdminRequestFlags,
): Promise<void> {
  showHold(output, await admin.releaseShard(word, reasonOptionOfFlags(flags)));
}

function showHold(output: Output, { shardId, holdUntilMs }: ShardHold): void {
  if (output.json) output.object({ shardId, holdUntilMs });
  else if (holdUntilMs === 0) output.line(`shard ${shardId} is not held any more`);
  else output.line(`shard ${shardId} is on hold until ${new Date(holdUntilMs).toISOString()}`);
}

export async function deleteShard(
  { output, admin }: CliContext,
  word: string,
  flags: AdminRequestFlags,
): Promise<number> {
  const dryRun = isUnconfirmedOrDryRun(flags);
  const { shardId, deleted, plan } = await admin.detailed.deleteShard(word, { dryRun, ...reasonOptionOfFlags(flags) });
  await printPlan(output, { shardId, deleted, dryRun, plan });
  return finishIrreversibleCommand(output, flags);
}

/** Maps option names to the field names in the `--json` output, where the two differ. */
const FIELDS: Readonly<Record<string, string>> = { nonVoters: "nonVotings", place: "placement" };

/** Changes the shard that `word` names, or all shards that match the --all-* flags. */
export async function changeShard(
  { output, admin }: CliContext,
  word: string | undefined,
  flags: ShardChangeFlags,
): Promise<void> {
  const { allNamed: named, allOfApp: app, allPlaced: place } = flags;
  const selects = [named, app, place].some((value) => value !== undefined);
  if (selects === (word !== undefined)) {
    const what = "name one shard, or select some with --all-named, --all-of-app or --all-placed";
    throw new OpError("DL_ERR_INVALID_ARGUMENT", what);
  }
  const wish = {
    ...omitUndefinedProperties({ name: flags.name }),
    ...parseMemberFlags(flags),
    ...parseLimitFlags(flags),
  };
  const fields = Object.keys(wish).map((option) => FIELDS[option] ?? option);
  const revision = parseOptionalCountArgument("revision", flags.revision);
  const change = {
    ...wish,
    ...omitUndefinedProperties({ revision }),
    force: flags.force === true,
    ...adminRequestOptions(flags),
  };
  const dryRun = flags.dryRun === true;
  if (word !== undefined) {
    const shardId = await admin.shardId(word);
    const plan = await admin.changeShard(String(shardId), change);
    await printPlan(output, { shardId, fields, dryRun, plan });
    return;
  }
  if (flags.name !== undefined || flags.revision !== undefined) {
    throw new OpError("DL_ERR_INVALID_ARGUMENT", "--name and --revision apply to a single shard: specify the shard");
  }
  const changed = await admin.changeShards(omitUndefinedProperties({ named, app, place }), change);
  const refused = changed.some(({ plan }) => isRefusedPlan(plan));
  const lines = changed.map(({ shardId, name, plan }) => `shard ${shardId}${name && ` (${name})`}: ${plan.join("; ")}`);
  if (output.json) output.object({ fields, dryRun, ...(dryRun && { refused }), shards: changed });
  else await printPlan(output, { dryRun, plan: [...lines, pluralize(changed.length, "shard")] });
}

/** Lets the masters manage a shard that was started manually. */
export async function adoptShard({ output, admin }: CliContext, word: string, flags: AdoptFlags): Promise<void> {
  const shardId = parseCountArgument("shard", word);
  const dryRun = flags.dryRun === true;
  const { adopted, plan } = await admin.adoptShard(shardId, { name: flags.name ?? "", ...adminRequestOptions(flags) });
  await printPlan(output, { shardId, adopted, dryRun, plan });
}

/** The flags of `drumline shard move`. `from` and `to` name hosts. */
export interface MoveReplicaFlags extends AdminRequestFlags {
  readonly from: string;
  readonly to: string;
}

/** Moves a replica to another host. With --wait, the exit code is 1 if the move does not succeed. */
export async function moveReplica(
  { output, admin }: CliContext,
  word: string,
  flags: MoveReplicaFlags,
): Promise<number | undefined> {
  const dryRun = flags.dryRun === true;
  const options = { from: flags.from, to: flags.to, force: flags.force === true, ...adminRequestOptions(flags) };
  const { shardId, replicaId, operationId, plan } = await admin.detailed.moveReplica(word, options);
  await printPlan(output, { shardId, replicaId, operationId, dryRun, plan });
  if (dryRun || operationId === 0) return undefined;
  if (flags.wait === true) return await waitForOperation(output, admin, String(operationId));
  output.note(`drumline op wait ${operationId} waits for it to finish`);
  return undefined;
}

/** The flags of `drumline shard lead`. `on` names the host whose replica is to become the leader. */
export interface MoveLeaderFlags extends AdminRequestFlags {
  readonly on: string;
}

/** Transfers the leadership of a shard, and waits up to --timeout for the chosen replica to become the leader. */
export async function moveLeader(
  { output, admin, timeoutMs }: CliContext,
  word: string,
  flags: MoveLeaderFlags,
): Promise<void> {
  const endMs = performance.now() + timeoutMs;
  const { plan, ...moved } = await admin.detailed.moveLeader(word, flags.on, {
    ...adminRequestOptions(flags),
    ...UNLIMITED_WAIT_OPTIONS,
    onProgress({ shardId, replicaId }) {
      const what = `replica ${replicaId} does not lead yet; drumline plan --shard ${shardId} says why`;
      if (performance.now() > endMs) throw new OpError("DL_ERR_TIMEOUT", what);
    },
  });
  await printPlan(output, { ...moved, dryRun: flags.dryRun === true, plan });
}

/** The flags of `drumline scheduler limits`. */
export interface SchedulerLimitFlags extends AdminRequestFlags {
  readonly copies?: string;
  readonly copiesPerHost?: string;
  readonly restartsPerHost?: string;
  readonly requestsPerHost?: string;
  readonly snapshotBandwidth?: string;
  readonly reset?: boolean;
}

/** `drumline scheduler limits`: shows or changes the masters' limits on concurrent work and snapshot bandwidth. */
export async function showOrChangeSchedulerLimits(
  { output, admin }: CliContext,
  flags: SchedulerLimitFlags,
): Promise<void> {
  const { snapshotBandwidth } = flags;
  const limits = {
    copies: parseOptionalCountArgument("copies", flags.copies),
    copiesPerHost: parseOptionalCountArgument("copies-per-host", flags.copiesPerHost),
    restartsPerHost: parseOptionalCountArgument("restarts-per-host", flags.restartsPerHost),
    requestsPerHost: parseOptionalCountArgument("requests-per-host", flags.requestsPerHost),
    snapshotBytesPerSecond:
      snapshotBandwidth === undefined ? undefined : parseBandwidthArgument("snapshot-bandwidth", snapshotBandwidth),
  };
  const now = await admin.setLimits(omitUndefinedProperties(limits), {
    reset: flags.reset === true,
    ...adminRequestOptions(flags),
  });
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
}
