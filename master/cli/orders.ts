/**
 * Commands that change the deployment: hosts, operations, shards, the scheduler. Each one sends the author, and most
 * support --dry-run.
 */
import { OpError } from "../../shared/errors.js";
import { type Ask, callerName, changeShards } from "../../shared/masters/index.js";
import { MASTER_SERVICE } from "../../shared/wire/index.js";
import type { AdminClient } from "./admin-client.js";
import type { Call } from "./call.js";
import { EXIT } from "./failure.js";
import { ageText, type Output, POLL_MS } from "./output.js";
import { count, durationOf, hostIdsOf, shardIdOf } from "./words.js";

export interface OrderFlags {
  readonly reason?: string;
  readonly dryRun?: boolean;
  readonly force?: boolean;
  readonly wait?: boolean;
  readonly yes?: boolean;
}

export interface HostFlags extends OrderFlags {
  /** All hosts of this machine, in addition to those that are named. */
  readonly machine?: string;
}

export interface MaintenanceFlags extends HostFlags {
  readonly for: string;
}

export interface HoldFlags extends OrderFlags {
  readonly for?: string;
  readonly hold?: string;
}

export interface ChangeFlags extends OrderFlags {
  readonly name?: string;
  readonly voters?: string;
  readonly nonVoters?: string;
  readonly witnesses?: string;
  readonly revision?: string;
  readonly allNamed?: string;
  readonly allOfApp?: string;
  readonly allPlaced?: string;
  /** False: remove all rules. True: the flag is not given. */
  readonly place?: readonly string[] | boolean;
}

export interface AdoptFlags extends OrderFlags {
  readonly name?: string;
}

/** Author of a command for the history. It is not authenticated. */
export function audit(flags: Pick<OrderFlags, "reason">): { readonly reason: string; readonly by: string } {
  return { reason: flags.reason ?? "", by: callerName() };
}

type Confirmation = Pick<OrderFlags, "yes" | "dryRun">;

/** Irreversible commands are dry runs without --yes. */
export function isDryRun({ yes, dryRun }: Confirmation): boolean {
  return yes !== true || dryRun === true;
}

/**
 * The exit code of an irreversible command. It is 1 if --yes is missing, so that a script does not assume that the
 * command was executed; --dry-run asks for the plan alone, and gets 0.
 */
export function orderCode({ yes, dryRun }: Confirmation): number {
  return yes === true || dryRun === true ? EXIT.ok : EXIT.failed;
}

/** Prints a note if nothing was changed, and returns the exit code. */
export function confirmedCode(output: Output, flags: Confirmation): number {
  if (isDryRun(flags)) output.note("nothing was changed: say --yes to do it");
  return orderCode(flags);
}

interface StateOrder {
  readonly words: readonly string[];
  readonly wanted: string;
  readonly flags: HostFlags;
  readonly durationMs?: number;
}

async function order({ output, admin }: Call, { words, wanted, flags, durationMs = 0 }: StateOrder): Promise<string[]> {
  const hostIds = await hostIdsOf(admin, words, flags.machine);
  const dryRun = flags.dryRun === true;
  const request = { hostIds, wanted, durationMs, dryRun, force: flags.force === true, ...audit(flags) };
  const { plan } = await admin.call(MASTER_SERVICE.setHostState, request);
  tell(output, { hostIds, wanted, dryRun, plan });
  return hostIds;
}

export interface OrderResult {
  readonly plan: readonly string[];
  readonly dryRun: boolean;
  readonly [field: string]: unknown;
}

/** Prints what a command does or would do. */
export function tell(output: Output, result: OrderResult): void {
  if (output.json) output.object(result);
  else for (const line of result.plan) output.line(output.named(result.dryRun ? `would: ${line}` : line));
}

export async function drainHosts(call: Call, words: readonly string[], flags: HostFlags): Promise<void> {
  const hostIds = await order(call, { words, wanted: "draining", flags });
  if (flags.wait === true && flags.dryRun !== true) await untilEmpty(call, hostIds);
}

/** Prints a line whenever a member has left. */
async function untilEmpty({ output, admin }: Call, hostIds: readonly string[]): Promise<void> {
  let shown = -1;
  for (;;) {
    const { hosts } = await admin.call(MASTER_SERVICE.listHosts, {});
    const ours = hosts.filter((h) => hostIds.includes(h.hostId ?? ""));
    if (ours.some((h) => h.wanted !== "draining")) {
      throw new OpError("DL_ERR_ABORTED", "somebody ended the drain");
    }
    const left = ours.reduce((sum, h) => sum + (h.members ?? 0), 0);
    const from = ours.reduce((sum, h) => sum + (h.drainedFrom ?? 0), 0);
    const remainingMs = Math.max(0, ...ours.map((h) => h.drainRemainingMs ?? 0));
    if (left !== shown) {
      shown = left;
      const time = remainingMs === 0 ? "" : `, about ${ageText(remainingMs)} more`;
      if (output.json) output.object({ event: "progress", left, from, remainingMs });
      else output.line(`${from - left} of ${from} members have left${time}`);
    }
    if (left === 0) return;
    await new Promise((resolve) => setTimeout(resolve, POLL_MS));
  }
}

export async function undrainHosts(call: Call, words: readonly string[], flags: HostFlags): Promise<void> {
  await order(call, { words, wanted: "none", flags });
}

export async function maintainHosts(call: Call, words: readonly string[], flags: MaintenanceFlags): Promise<void> {
  await order(call, { words, wanted: "maintenance", flags, durationMs: durationOf("for", flags.for) });
}

export async function removeHosts(call: Call, words: readonly string[], flags: HostFlags): Promise<number> {
  await order(call, { words, wanted: "removed", flags: { ...flags, dryRun: isDryRun(flags) } });
  return confirmedCode(call.output, flags);
}

export async function acknowledge(
  { output, admin }: Call,
  words: readonly string[],
  flags: HostFlags & { readonly undo?: boolean },
): Promise<void> {
  const hostIds = await hostIdsOf(admin, words, flags.machine);
  const undo = flags.undo === true;
  await admin.call(MASTER_SERVICE.acknowledgeLoss, { hostIds, undo, ...audit(flags) });
  const plan = hostIds.map(
    (hostId) => `${hostId} ${undo ? "counts again" : "is taken for lost until it is heard again"}`,
  );
  tell(output, { hostIds, undo, dryRun: false, plan });
}

export async function cancelOperation(
  output: Output,
  admin: AdminClient,
  word: string,
  flags: HoldFlags,
): Promise<number> {
  const operationId = count("operation", word);
  const holdMs = flags.hold === undefined || flags.hold === "0" ? 0 : durationOf("hold", flags.hold);
  const reply = await admin.call(MASTER_SERVICE.cancelOperation, { operationId, holdMs, ...audit(flags) });
  const { canceled, reason } = reply;
  if (output.json) output.object({ operationId, canceled, reason });
  else output.line(canceled ? `operation ${operationId} is canceled` : `operation ${operationId}: ${reason}`);
  return canceled ? EXIT.ok : EXIT.failed;
}

export async function setScheduler(
  output: Output,
  admin: AdminClient,
  paused: boolean,
  flags: OrderFlags,
): Promise<void> {
  const reply = await admin.call(MASTER_SERVICE.setScheduler, { paused, ...audit(flags) });
  if (output.json) output.object({ paused: reply.paused });
  else output.line(reply.paused ? "paused: replicas are restarted in place, nothing else is changed" : "running");
}

export async function holdShard({ output, admin }: Call, word: string, flags: HoldFlags): Promise<void> {
  await hold({ output, admin }, { word, durationMs: durationOf("for", flags.for ?? ""), flags });
}

export async function releaseShard({ output, admin }: Call, word: string, flags: OrderFlags): Promise<void> {
  await hold({ output, admin }, { word, durationMs: 0, flags });
}

interface HoldOrder {
  readonly word: string;
  readonly durationMs: number;
  readonly flags: OrderFlags;
}

async function hold(call: Pick<Call, "output" | "admin">, { word, durationMs, flags }: HoldOrder): Promise<void> {
  const shardId = await shardIdOf(call.admin, word);
  const { holdUntilMs } = await call.admin.call(MASTER_SERVICE.holdShard, { shardId, durationMs, ...audit(flags) });
  if (call.output.json) call.output.object({ shardId, holdUntilMs });
  else if (holdUntilMs === 0) call.output.line(`shard ${shardId} is not held any more`);
  else call.output.line(`shard ${shardId} is left alone until ${new Date(holdUntilMs).toISOString()}`);
}

export async function deleteShard({ output, admin }: Call, word: string, flags: OrderFlags): Promise<number> {
  const shardId = await shardIdOf(admin, word);
  const dryRun = isDryRun(flags);
  const { deleted, plan } = await admin.call(MASTER_SERVICE.deleteShard, { shardId, dryRun, ...audit(flags) });
  tell(output, { shardId, deleted, dryRun, plan });
  return confirmedCode(output, flags);
}

/** Changes the named shard, or all that match the selection. */
export async function changeShard(
  { output, admin }: Call,
  word: string | undefined,
  flags: ChangeFlags,
): Promise<void> {
  const { allNamed: named, allOfApp: app, allPlaced: place } = flags;
  const selects = [named, app, place].some((value) => value !== undefined);
  if (selects === (word !== undefined)) {
    const what = "name one shard, or select some with --all-named, --all-of-app or --all-placed";
    throw new OpError("DL_ERR_INVALID_ARGUMENT", what);
  }
  const { fields, ...change } = changeOf(flags);
  const dryRun = flags.dryRun === true;
  if (word !== undefined) {
    const shardId = await shardIdOf(admin, word);
    const { plan } = await admin.call(MASTER_SERVICE.updateShard, { ...change, fields, shardId });
    tell(output, { shardId, fields, dryRun, plan });
    return;
  }
  if (flags.name !== undefined || flags.revision !== undefined) {
    throw new OpError("DL_ERR_INVALID_ARGUMENT", "--name and --revision are of one shard: name it");
  }
  const ask: Ask = (method, request) => admin.call(method, request);
  const changed = await changeShards(ask, { named, app, place }, { ...change, fields });
  const lines = changed.map(({ shardId, name, plan }) => `shard ${shardId}${name && ` (${name})`}: ${plan.join("; ")}`);
  const shards = changed.map(({ shardId, name, plan }) => ({ shardId, name, plan }));
  if (output.json) output.object({ fields, dryRun, shards });
  else tell(output, { dryRun, plan: [...lines, `${changed.length} ${changed.length === 1 ? "shard" : "shards"}`] });
}

function changeOf(flags: ChangeFlags) {
  const { name, voters, nonVoters, witnesses } = flags;
  const given = { name, voters, nonVotings: nonVoters, witnesses };
  const placement = Array.isArray(flags.place) ? [...flags.place] : [];
  const placed = Array.isArray(flags.place) || flags.place === false ? ["placement"] : [];
  const named = Object.entries(given).flatMap(([field, value]) => (value === undefined ? [] : [field]));
  return {
    fields: [...named, ...placed],
    name: name ?? "",
    voters: count("voters", voters ?? "0"),
    nonVotings: count("non-voters", nonVoters ?? "0"),
    witnesses: count("witnesses", witnesses ?? "0"),
    placement,
    dryRun: flags.dryRun === true,
    force: flags.force === true,
    revision: count("revision", flags.revision ?? "0"),
    ...audit(flags),
  };
}

export async function adoptShard({ output, admin }: Call, word: string, flags: AdoptFlags): Promise<void> {
  const shardId = count("shard", word);
  const dryRun = flags.dryRun === true;
  const request = { shardId, name: flags.name ?? "", dryRun, ...audit(flags) };
  const { adopted, plan } = await admin.call(MASTER_SERVICE.adoptShard, request);
  tell(output, { shardId, adopted, dryRun, plan });
}
