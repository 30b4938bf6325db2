/** The options of the calls of a MasterClient. */
import { describeMismatch, invalidArgument } from "../../input/arguments.js";
import {
  BOOLEAN,
  CALL_RULES,
  DRY_RUN,
  either,
  FUNCTION,
  integerFrom,
  listOf,
  NAME,
  NUMBER,
  narrowing,
  OptionTable,
  oneOf,
  rule,
  STRING,
  STRINGS,
} from "../../input/option-table.js";
import { isSafeUint } from "../../types/ids.js";
import { SHARD_ACCESS_MODES } from "../../types/shard-limits.js";
import type { ShardSelection } from "./index.js";
import type * as Client from "./master-types.js";

const SHARD = rule("a shard's id or name", (shard) => typeof shard === "string" || typeof shard === "number");
const SHARDS = listOf(SHARD, "an array of ids or names of shards");
const DATE = rule("a Date after 1970", (date) => date instanceof Date && date.getTime() > 0);
const SHARD_COUNT = either(integerFrom(1), oneOf("auto"));
const SURVIVOR = new OptionTable({ shard: SHARD, survivor: NUMBER });
const SURVIVORS = listOf(
  rule("", (item) => item !== undefined && SURVIVOR.errorOf("", item) === undefined),
  "an array of { shard, survivor }",
);
const MEMBERS = { voters: integerFrom(0), nonVoters: integerFrom(0), witnesses: integerFrom(0), place: STRINGS };
const SHARD_LIMITS = {
  maxBytes: either(NUMBER, STRING),
  maxCallsPerSecond: either(integerFrom(1), oneOf("unlimited")),
  access: oneOf(...SHARD_ACCESS_MODES),
};
const AUDIT = { ...CALL_RULES, reason: STRING, by: STRING };
const ADMIN = { ...AUDIT, dryRun: DRY_RUN };
const WAIT = { ...CALL_RULES, onProgress: FUNCTION, failFast: BOOLEAN };
const FORCED = { ...ADMIN, force: BOOLEAN };
const CREATE_SHARD = { ...CALL_RULES, ...MEMBERS, ...SHARD_LIMITS, app: STRING, name: STRING, key: NAME };
const CREATE_KEYSPACE = {
  ...CALL_RULES,
  ...MEMBERS,
  ...SHARD_LIMITS,
  app: STRING,
  storage: STRING,
  shards: SHARD_COUNT,
  existingShards: SHARDS,
};

/** The options of each kind of call. Some integers begin at 1, because the protocol reads 0 as "not given". */
export const MASTER_OPTIONS = {
  client: new OptionTable({ timeoutMs: NUMBER }),
  wait: new OptionTable<Client.WaitOptions<never>>(WAIT),
  audit: new OptionTable<Client.AuditOptions>(AUDIT),
  admin: new OptionTable<Client.OrderOptions>(ADMIN),
  members: new OptionTable<Client.ShardDefaults>(MEMBERS),
  hosts: new OptionTable<Client.HostOrderOptions>(FORCED),
  maintenance: new OptionTable({ ...FORCED, forMs: NUMBER }),
  setting: new OptionTable<Client.SettingOptions>({ ...ADMIN, reset: BOOLEAN }),
  selection: new OptionTable<ShardSelection>({
    named: narrowing(STRING),
    app: narrowing(STRING),
    place: narrowing(STRING),
  }),
  createShard: new OptionTable<Client.CreateShardOptions>(CREATE_SHARD),
  planShard: new OptionTable({ ...CREATE_SHARD, dryRun: DRY_RUN }),
  createKeyspace: new OptionTable<Client.CreateKeyspaceOptions>(CREATE_KEYSPACE),
  planKeyspace: new OptionTable({ ...CREATE_KEYSPACE, dryRun: DRY_RUN }),
  changeShard: new OptionTable<Client.ChangeShardOptions>({
    ...FORCED,
    ...MEMBERS,
    ...SHARD_LIMITS,
    name: STRING,
    revision: narrowing(integerFrom(1)),
  }),
  changeShards: new OptionTable<Client.ChangeShardsOptions>(
    { ...FORCED, ...MEMBERS, ...SHARD_LIMITS },
    { hint: "name and revision belong to changeShard" },
  ),
  moveReplica: new OptionTable<Client.MoveReplicaOptions>({ ...FORCED, from: STRING, to: STRING }),
  moveLeader: new OptionTable({ ...ADMIN, ...WAIT }),
  restore: new OptionTable<Client.RestoreShardsOptions>({ ...ADMIN, from: STRING, shards: narrowing(SHARDS) }),
  recover: new OptionTable<Client.RecoverShardsOptions>({
    ...ADMIN,
    shards: narrowing(SURVIVORS),
    giveUp: STRINGS,
    planHash: STRING,
  }),
  confirm: new OptionTable<Client.ConfirmRecoveryOptions>({ ...ADMIN, deploymentId: NUMBER, lineage: NUMBER }),
  confirmDeployment: new OptionTable<Client.ConfirmDeploymentOptions>({
    ...ADMIN,
    successorOf: listOf(integerFrom(1), "an array of deployment ids"),
  }),
  backup: new OptionTable<Client.BackupOptions>({
    ...CALL_RULES,
    to: STRING,
    keep: integerFrom(0),
    mastersOnly: BOOLEAN,
    shards: narrowing(SHARDS),
    keyspace: narrowing(STRING),
  }),
  restoreBackup: new OptionTable({
    ...FORCED,
    from: STRING,
    shard: SHARD,
    keyspace: STRING,
    as: STRING,
    replace: BOOLEAN,
    onProgress: FUNCTION,
  }),
  waitForBackup: new OptionTable({ ...CALL_RULES, onProgress: FUNCTION }),
  restoreCopy: new OptionTable({ ...ADMIN, finish: BOOLEAN }),
  restoreUploaded: new OptionTable({ ...ADMIN, consistent: STRINGS, shardIds: SHARDS }),
  scrub: new OptionTable<Client.ScrubOptions>({ ...AUDIT, ...WAIT, shards: narrowing(SHARDS) }),
  adoptShard: new OptionTable({ ...ADMIN, name: STRING }),
  holdShard: new OptionTable({ ...AUDIT, forMs: NUMBER }),
  acknowledge: new OptionTable({ ...AUDIT, undo: BOOLEAN }),
  cancel: new OptionTable({ ...AUDIT, holdMs: integerFrom(0) }),
  plan: new OptionTable({ ...CALL_RULES, shard: narrowing(SHARD), dryRun: BOOLEAN }),
  changeKeyspace: new OptionTable<Client.ChangeKeyspaceOptions>({
    ...FORCED,
    ...MEMBERS,
    ...SHARD_LIMITS,
    shards: SHARD_COUNT,
    allowPause: BOOLEAN,
  }),
  splitShard: new OptionTable<Client.SplitShardOptions>({ ...ADMIN, allowPause: BOOLEAN }),
  deleteKeyspace: new OptionTable({ ...ADMIN, deleteShards: BOOLEAN }),
  shards: new OptionTable({ ...CALL_RULES, unhealthy: BOOLEAN, host: narrowing(STRING) }),
  operations: new OptionTable({ ...CALL_RULES, shard: narrowing(SHARD), finished: BOOLEAN }),
  events: new OptionTable<Client.EventListOptions>({
    ...CALL_RULES,
    after: NUMBER,
    shard: narrowing(SHARD),
    keyspace: narrowing(NAME),
    host: narrowing(NAME),
    since: DATE,
    until: DATE,
  }),
  limits: new OptionTable<Client.WorkLimits>({
    copies: integerFrom(1),
    copiesPerHost: integerFrom(1),
    restartsPerHost: integerFrom(1),
    requestsPerHost: integerFrom(1),
    snapshotBytesPerSecond: integerFrom(0),
  }),
} as const;

/** Throws DL_ERR_INVALID_ARGUMENT unless `value` is an integer from 0. */
export function checkId(name: string, value: unknown): void {
  if (!isSafeUint(value)) throw invalidArgument(describeMismatch(name, value, "an integer from 0"));
}
