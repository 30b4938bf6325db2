/** The flags of those commands in admin/ and backup/ whose work is loaded only when they run. */
import { parseCountArgument, parseIdArgument } from "../common/words.js";
import { API, CONFIRMED, memberFlags, PLANNED, REASON, YES } from "./common.js";
import { count, list, parsed, required, text, toggle } from "./flag.js";
import { DIRECTORY, notEmpty, notWith, notZero, ONCE, onlyWith, warning } from "./rules.js";

export const RECOVER = {
  reason: REASON,
  survivor: parsed(
    parseCountArgument,
    "<replica>",
    "recover one shard from this replica; refused if another survivor has more log entries",
    notWith("plan"),
    notZero("expected the id of a replica"),
    ONCE,
  ),
  giveUp: text("<hosts>", "treat the replicas on these hosts (comma-separated) as lost, even if they are running"),
  dryRun: toggle("show the survivors and the losses, and do nothing"),
  out: text("<file>", "write the plan to a file, and do nothing else"),
  plan: text("<file>", "execute the plan in this file, written by --out", ONCE),
  yes: text("<hash>", "confirm the plan with this hash without asking"),
  wait: toggle("wait until the shards have all their voters again"),
};

export const MASTER_RECOVER = {
  ...PLANNED,
  reason: { ...REASON, rules: [warning(onlyWith("confirm"))] },
  from: text("<dir>", "restore this backup of shard 0 into an empty --data", ONCE),
  survivor: toggle("make the stopped master in --data the only master"),
  lineage: text(
    "<number>",
    "minimum lineage (recovery counter), if the masters were recovered before",
    onlyWith("from"),
  ),
  confirm: toggle("confirm the state of the running master, so that it resumes scheduling"),
  deployment: text("<id>", "with --confirm: the deployment id, which skips the prompt", onlyWith("confirm")),
  yes: toggle("with --from or --survivor: confirm the change", warning(notWith("confirm"))),
};

export const DATA_PLACE = {
  data: required(text("<dir>", "data directory of the host", DIRECTORY, ONCE)),
  walDir: text("<dir>", "directory of the log, if it is separate", DIRECTORY),
};

const DATA_SHARD = { ...DATA_PLACE, shard: required(parsed(parseIdArgument, "<id>", "shard id", ONCE)) };

export const DATA_SHRINK = {
  ...DATA_SHARD,
  replica: parsed(parseIdArgument, "<id>", "replica id, if this host has several replicas of the shard", ONCE),
  target: text("<host>", "new address of the replica", notEmpty("an address")),
  ...CONFIRMED,
};

export const DATA_RECONFIGURE = {
  ...DATA_SHARD,
  survivors: text("<list>", "tokens of all survivors; omit this and --members to print this host's token", ONCE),
  members: text("<list>", "the new voters: 1=host:port,2=host:port; the same on each host", ONCE),
  force: toggle("continue even if the survivors are not a quorum", warning(onlyWith("survivors"))),
  ...CONFIRMED,
};

export const DATA_IMPORT = {
  ...DATA_PLACE,
  from: required(text("<dir>", "directory of the export", ONCE)),
  replica: required(
    parsed(parseIdArgument, "<id>", "id of the new replica on this host; it must never have been used", ONCE),
  ),
  members: required(text("<list>", "the new voters: 11=host:port,12=host:port; the same on each host", ONCE)),
  lineage: parsed(
    parseIdArgument,
    "<number>",
    "minimum lineage (recovery counter), if the shard was recovered after the export",
  ),
  replace: toggle("first delete the shard's existing data on this host"),
  ...CONFIRMED,
};

export const KV_GET = {
  api: API,
  stale: toggle("read from one replica without a quorum; the data may be stale"),
  raw: toggle("print only the bytes, without a newline", warning(notWith("json"))),
};

export const KV_LIST = {
  api: API,
  first: text("<key>", "start listing at this key"),
  limit: count("maximum number of pairs"),
  keys: toggle("omit the values"),
};

export const KV_PUT = { api: API, file: text("<path>", "read the value from this file; - is standard input", ONCE) };

export const KV_CAS = {
  ...KV_PUT,
  expect: text("<value>", "expected current value"),
  absent: toggle("expect that the key does not exist"),
};

/** Says in a help text how a backup is named. */
export const BACKUP_NAME = "a directory on this machine or on the masters, or an id from `backup list`";

export const BACKUP_CREATE = {
  to: text(
    "<dir>",
    "create the backup under this absolute path on the leading master (default: backupDir)",
    notWith("download"),
    DIRECTORY,
    ONCE,
  ),
  download: text("<dir>", "download the backup into a new directory on this machine", DIRECTORY, ONCE),
  keep: count(
    "number of complete backups to keep; older ones are removed",
    warning(notZero("so all backups are kept")),
    notWith("download"),
  ),
  shard: list("<shard...>", "back up only these shards, given by id or name"),
  keyspace: text("<name>", "back up only this keyspace", ONCE),
  mastersOnly: toggle("back up only the masters' state (shard 0)"),
  stale: toggle("with --download: also save shards without a quorum, which may lack acknowledged writes"),
  noWait: toggle("print the backup's id and exit, while the backup continues", notWith("download")),
};

const OF_ONE_TENANT = onlyWith("as", "replace");
const OF_NEW_SHARDS = [notWith("replace"), onlyWith("as", "everything")];
const OF_ANY_FORM = onlyWith("as", "everything", "replace");

/** `as`, `replace` and `everything` choose the form of the restore. */
export const RESTORE = {
  from: required(text("<dir>", `backup or shard export to restore: ${BACKUP_NAME}`, ONCE)),
  as: text(
    "<name>",
    "restore into a new keyspace or shard with this name; its alarms and messages start paused",
    notWith("everything"),
    notEmpty("a name"),
    ONCE,
  ),
  replace: toggle(
    "replace the live shard or keyspace with the same name, or the one that --as names; needs --yes",
    notWith("everything"),
  ),
  keyspace: text("<name>", "with --as or --replace: keyspace to restore", OF_ONE_TENANT, ONCE),
  shard: text(
    "<shard>",
    "with --as or --replace: id or name of the shard to restore",
    OF_ONE_TENANT,
    notWith("keyspace"),
    ONCE,
  ),
  everything: toggle("restore all keyspaces and shards, into rebuilt masters or a new deployment; needs --yes"),
  app: text("<name>", "app of the restored shards; app, members and placement default to the original's", OF_ANY_FORM),
  storage: text("<kind>", "where the restored shards store objects: disk or memory", ...OF_NEW_SHARDS),
  ...memberFlags(...OF_NEW_SHARDS),
  force: toggle(
    "restore whatever a failed or interrupted backup contains, or replace from the same backup again",
    warning(OF_ANY_FORM),
  ),
  ...PLANNED,
  yes: YES,
  wait: toggle("wait until the shards are fully replicated (implied by --as, --replace and --everything)"),
};
