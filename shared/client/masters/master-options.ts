/**
 * Checks the options of MasterClient calls. A request that changes something is rejected if it cannot honor an option,
 * such as an unsupported `dryRun`. Any other option that has no effect causes a warning.
 */
import { CALL_OPTION_NAMES, type OptionCheck } from "../../access/option-check.js";
import { invalidArgument } from "../../input/arguments.js";
import { findUnknownOptions, type OptionNames } from "../../input/option-names.js";
import { isSafeUint } from "../../types/ids.js";
import type { ShardSelection } from "./index.js";
import type * as Client from "./master-types.js";

type AnyNames = Readonly<Record<string, true>>;

const MEMBERS: OptionNames<Client.ShardDefaults> = { voters: true, nonVoters: true, witnesses: true, place: true };
const AUDIT: OptionNames<Client.AuditOptions> = { ...CALL_OPTION_NAMES, reason: true, by: true };
const ADMIN: OptionNames<Client.OrderOptions> = { ...AUDIT, dryRun: true };
const WAIT: OptionNames<Client.WaitOptions<never>> = { ...CALL_OPTION_NAMES, onProgress: true, failFast: true };
const FORCED: OptionNames<Client.HostOrderOptions> = { ...ADMIN, force: true };
const CREATE = { ...CALL_OPTION_NAMES, ...MEMBERS, app: true } as const;
const SELECTION: OptionNames<ShardSelection> = { named: true, app: true, place: true };

/** The names of the options that each kind of MasterClient call accepts. */
export const MASTER_CLIENT_OPTION_NAMES = {
  call: CALL_OPTION_NAMES,
  wait: WAIT,
  audit: AUDIT,
  admin: ADMIN,
  members: MEMBERS,
  hosts: FORCED,
  maintenance: { ...FORCED, forMs: true },
  setting: { ...ADMIN, reset: true } satisfies OptionNames<Client.SettingOptions>,
  createShard: { ...CREATE, name: true, key: true } satisfies OptionNames<Client.CreateShardOptions>,
  createKeyspace: {
    ...CREATE,
    storage: true,
    shards: true,
    existingShards: true,
  } satisfies OptionNames<Client.CreateKeyspaceOptions>,
  changeShard: { ...FORCED, ...MEMBERS, name: true, revision: true } satisfies OptionNames<Client.ChangeShardOptions>,
  moveReplica: { ...FORCED, from: true, to: true } satisfies OptionNames<Client.MoveReplicaOptions>,
  restore: { ...ADMIN, from: true, shards: true } satisfies OptionNames<Client.RestoreShardsOptions>,
  recover: { ...ADMIN, shards: true, giveUp: true, planHash: true } satisfies OptionNames<Client.RecoverShardsOptions>,
  confirm: { ...ADMIN, deploymentId: true, lineage: true } satisfies OptionNames<Client.ConfirmRecoveryOptions>,
  backup: { ...CALL_OPTION_NAMES, to: true, keep: true, mastersOnly: true } satisfies OptionNames<Client.BackupOptions>,
  scrub: { ...AUDIT, ...WAIT, shards: true } satisfies OptionNames<Client.ScrubOptions>,
  adoptShard: { ...ADMIN, name: true },
  holdShard: { ...AUDIT, forMs: true },
  acknowledge: { ...AUDIT, undo: true },
  cancel: { ...AUDIT, holdMs: true },
  plan: { ...CALL_OPTION_NAMES, shard: true, dryRun: true },
  changeKeyspace: {
    ...FORCED,
    ...MEMBERS,
    shards: true,
    allowPause: true,
  } satisfies OptionNames<Client.ChangeKeyspaceOptions>,
  splitShard: { ...ADMIN, allowPause: true } satisfies OptionNames<Client.SplitShardOptions>,
  deleteKeyspace: { ...ADMIN, deleteShards: true },
  shards: { ...CALL_OPTION_NAMES, unhealthy: true, host: true },
  operations: { ...CALL_OPTION_NAMES, shard: true, finished: true },
  events: { ...CALL_OPTION_NAMES, after: true },
  limits: {
    copies: true,
    copiesPerHost: true,
    restartsPerHost: true,
    requestsPerHost: true,
    snapshotBytesPerSecond: true,
  } satisfies OptionNames<Client.WorkLimits>,
} as const;

const SWITCHES: ReadonlySet<string> = new Set([
  "force",
  "allowPause",
  "reset",
  "deleteShards",
  "unhealthy",
  "finished",
  "undo",
  "mastersOnly",
  "failFast",
]);

/** The minimum values of these integer options. Some minimums are 1, because the protocol reads 0 as "not given". */
const COUNTS: ReadonlyMap<string, number> = new Map([
  ...["nonVoters", "witnesses", "voters", "snapshotBytesPerSecond", "keep", "holdMs"].map((name) => [name, 0] as const),
  ...["copies", "copiesPerHost", "restartsPerHost", "requestsPerHost", "revision"].map((name) => [name, 1] as const),
]);

/** Warns about unknown options, and about boolean options that have a truthy value of another type. */
export function warnAboutIgnoredOptions(check: OptionCheck, options: object | undefined, names: AnyNames): void {
  check.names(options, names);
  for (const [name, value] of Object.entries(options ?? {})) {
    if (names[name] !== true || !SWITCHES.has(name) || !value || value === true) continue;
    check.ignores(`${name}, which is a ${typeof value}, expected true or false`);
  }
}

/** Checks the options of a request that changes something. Throws DL_ERR_INVALID_ARGUMENT. */
export function checkMutatingRequestOptions(check: OptionCheck, options: object | undefined, names: AnyNames): void {
  for (const [name, value] of Object.entries(options ?? {})) {
    const isKnown = names[name] === true;
    // A caller that asks for a dry run must never get the real change. So reject a `dryRun` that is written as a
    // variant such as `dry_run`, is not supported, or has a truthy value other than `true`.
    if (/^dry[-_]?run$/i.test(name) && value && !(isKnown && value === true)) {
      throw invalidArgument(
        names["dryRun"] === true
          ? `${name} is not valid as given, expected dryRun: true`
          : `${name} is not supported by this call`,
      );
    }
    const least = isKnown ? COUNTS.get(name) : undefined;
    if (least !== undefined) checkOptionalCount(name, value, least);
    if (isKnown && name === "key" && value === "")
      throw invalidArgument("key is empty, expected a string that identifies this call");
  }
  warnAboutIgnoredOptions(check, options, names);
}

/**
 * Throws DL_ERR_INVALID_ARGUMENT if `value` is given and is not an integer of at least `least`. A string of digits is
 * accepted too, because the value may come from an environment variable.
 */
export function checkOptionalCount(name: string, value: unknown, least: number): void {
  const number = typeof value === "string" && /^\d+$/.test(value) ? Number(value) : value;
  if (value === undefined || value === null || (isSafeUint(number) && number >= least)) return;
  throw invalidArgument(
    `${name} is ${typeof value === "string" ? JSON.stringify(value) : value}, expected an integer from ${least}`,
  );
}

/**
 * Checks a selection of shards, because a misspelled field would select more shards than were meant. Throws
 * DL_ERR_INVALID_ARGUMENT.
 */
export function checkShardSelection(check: OptionCheck, selection: ShardSelection): void {
  const given = new Set(Object.entries(selection).flatMap(([name, value]) => (value === undefined ? [] : name)));
  const selectsAll = Object.keys(SELECTION).every((name) => !given.has(name));
  for (const { name, meant } of findUnknownOptions("", selection, SELECTION)) {
    if (!selectsAll && (meant === undefined || given.has(meant))) continue;
    throw invalidArgument(`the selection has ${JSON.stringify(name)}, expected ${meant ?? "named, app or place"}`);
  }
  check.names(selection, SELECTION);
}
