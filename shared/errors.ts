/**
 * All failures that callers, operators and peers can meet, with stable codes. There are three types of errors:
 * AssertionError (a bug in Drumline), FatalStorageError (this host stops) and OpError (the answer to a call).
 */
import { isError } from "./kinds.js";

/**
 * What is known about a failed request. `rejected`: it certainly had no effect. `unknown`: it may have had an effect,
 * or may still have one. `applied`: it had its effect, but its result is lost.
 */
export type Outcome = "rejected" | "unknown" | "applied";

interface CodeFacts {
  readonly outcome: Outcome;
  readonly retryable: boolean;
  /** One line: what happened. */
  readonly text: string;
  /** One line: what to do next. */
  readonly try: string;
}

const rejected = (text: string, tryText: string): CodeFacts => ({
  outcome: "rejected",
  retryable: false,
  text,
  try: tryText,
});
const busy = (text: string, tryText: string): CodeFacts => ({
  outcome: "rejected",
  retryable: true,
  text,
  try: tryText,
});
const unknown = (text: string, tryText: string): CodeFacts => ({
  outcome: "unknown",
  retryable: true,
  text,
  try: tryText,
});

/** All error codes. docs/reference/errors.md is generated from this table. */
export const ERROR_CODES = {
  DL_ERR_INVALID_ARGUMENT: rejected("an argument is not valid", "correct the argument named in the message"),
  DL_ERR_INVALID_CONFIG: rejected(
    "a configuration value is not valid",
    "correct the key or the line that the message names",
  ),
  DL_ERR_INVALID_ADDRESS: rejected(
    "an address cannot be used",
    "use host:port; a listen address must belong to this machine",
  ),
  DL_ERR_INVALID_TARGET: rejected(
    "a target is not valid",
    "for a member: a host id or host:port that no other member uses; for a transfer: another voter",
  ),
  DL_ERR_INVALID_SESSION: rejected(
    "the session cannot be used for this call",
    "see the message for the session's state",
  ),
  DL_ERR_INVALID_OPERATION: rejected(
    "the operation is not possible",
    "correct the call or the app, as the message says",
  ),
  DL_ERR_NOT_IMPLEMENTED: rejected(
    "this process does not offer the call",
    "check the address and the version: masters and NodeHosts have different APIs, and older versions lack some calls",
  ),
  DL_ERR_SHARD_NOT_FOUND: rejected(
    "there is no such shard here",
    "see drumline shard list, or ask a host that runs the shard",
  ),
  DL_ERR_SHARD_DELETED: rejected("the shard was deleted", "create it again, or restore it from a backup"),
  DL_ERR_SHARD_ALREADY_EXISTS: rejected("the shard already runs here", "stop it first, or use the running one"),
  DL_ERR_SHARD_NOT_BOOTSTRAPPED: rejected(
    "the replica was never started here",
    "start it with initial members or join",
  ),
  DL_ERR_BOOTSTRAP_MISMATCH: rejected(
    "the replica was first started with other settings",
    "restart the replica without initial members, and with join set to false",
  ),
  DL_ERR_SHARD_NOT_READY: busy(
    "the shard is not ready",
    "retry; usually it has no leader yet, or its replica is still starting",
  ),
  DL_ERR_SHARD_NOT_STOPPED: rejected("the replica still runs", "stop it first"),
  DL_ERR_SHARD_CLOSED: unknown(
    "the replica stopped before the result was known",
    "read the state to check whether the request took effect, then retry",
  ),
  DL_ERR_SHARD_SEALED: rejected(
    "the shard is sealed, because other shards replace it",
    "call the shard or keyspace by its name; if the name still leads here, see drumline status",
  ),
  DL_ERR_REPLICA_REMOVED: rejected("this replica id was removed from the shard", "use a new replica id"),
  DL_ERR_REPLICA_SUPERSEDED: rejected(
    "the shard's membership was rewritten without this replica",
    "remove its data; use a new replica id",
  ),
  DL_ERR_REPLICA_FENCED: rejected(
    "this replica is fenced after a failure",
    "fix the cause shown in the replica's `fault`, and restart the replica; replace it if it fails again",
  ),
  DL_ERR_REJECTED: rejected("the request was refused", "see the reason in the message"),
  DL_ERR_DROPPED: busy("the request was certainly not appended", "retry"),
  DL_ERR_SYSTEM_BUSY: busy("a queue or window is full", "retry later with a delay"),
  DL_ERR_PAYLOAD_TOO_BIG: rejected("the payload is larger than the limit", "send smaller payloads"),
  DL_ERR_TIMEOUT: unknown("no answer in time", "read the state to check whether the request took effect, then retry"),
  DL_ERR_CANCELED: unknown("canceled by the caller", "read the state to check whether the request took effect"),
  DL_ERR_ABORTED: rejected(
    "canceled before it was appended",
    "send the request again if you still need it; it had no effect",
  ),
  DL_ERR_CLOSED: unknown("the NodeHost or client is closed", "open it again"),
  DL_ERR_SESSION_NOT_FOUND: rejected(
    "the session is not open: never registered, closed, expired, or evicted by others",
    "open a new session; if an earlier attempt had the outcome unknown, first check whether it took effect",
  ),
  DL_ERR_SESSION_STALE: rejected(
    "the client has already confirmed the result of this series",
    "use the next series id; if an earlier attempt had the outcome unknown, first check whether it took effect",
  ),
  DL_ERR_SESSION_RESULT_LOST: {
    outcome: "applied",
    retryable: false,
    text: "applied, but the replica no longer has its result, for example after a restart",
    try: "read the state instead of repeating the command",
  } as CodeFacts,
  DL_ERR_NO_SNAPSHOT: rejected("there is nothing new to snapshot", "request a snapshot after the next write"),
  DL_ERR_OUT_OF_RANGE: rejected(
    "this log has already removed the entries",
    "continue from a snapshot, or from the first index named in the message",
  ),
  DL_ERR_CONFIG_CHANGE_PENDING: busy(
    "another membership change is in progress",
    "retry when that change has been applied",
  ),
  DL_ERR_NOT_CAUGHT_UP: busy(
    "the non-voting member is silent or too far behind to become a voter",
    "wait until it has caught up, then retry",
  ),
  DL_ERR_APP_UNKNOWN: rejected("no app of this name is registered on the host", "start the host with the app's module"),
  DL_ERR_APP_FAILED: rejected(
    "the application's lookup threw an error",
    "correct the application or the query; the host's log has the stack",
  ),
  DL_ERR_COMMAND_FAILED: rejected(
    "the call failed and changed nothing",
    "fix the object's code; if the message ends with an id, use it to find the stack trace in drumline object errors or the host's log",
  ),
  DL_ERR_NOT_AUTHORIZED: rejected(
    "the object does not allow this caller",
    "use a caller that the object's authorize function accepts; clients cannot call internal commands",
  ),
  DL_ERR_NOT_LOGGED_IN: rejected("the web server does not know the user of this page", "log in, then connect again"),
  DL_ERR_CALL_EXPIRED: rejected(
    "the call arrived after its latest time",
    "call again; if an earlier attempt had the outcome unknown, first check whether it took effect",
  ),
  DL_ERR_INDEX_NOT_READY: rejected(
    "the index is not filled yet",
    "try again later; drumline object status shows the progress",
  ),
  DL_ERR_OBJECT_REPLACED: rejected(
    "the collection is not the one whose rows were read before",
    "discard the rows that were read, and follow again without the `after` option",
  ),
  DL_ERR_CALL_ID_REUSED: rejected(
    "the call id or idempotency key was already used for another call",
    "use a new id or key for each command, and repeat a command only with the same arguments",
  ),
  DL_ERR_APP_INVALID: rejected(
    "the application cannot be used",
    "correct what the message names; a module must load, and export objects made by defineObject, or app: { name, kind, create }",
  ),
  DL_ERR_DIRECTORY_LOCKED: rejected("another process uses this directory", "stop it, or use another directory"),
  DL_ERR_DEPLOYMENT_MISMATCH: rejected(
    "another deployment's data or messages",
    "use the right configuration or directory",
  ),
  DL_ERR_ALREADY_BOOTSTRAPPED: rejected(
    "the deployment already has masters",
    "add this master with drumline master add; if all masters are permanently lost, use drumline master recover",
  ),
  DL_ERR_HOST_MISMATCH: rejected(
    "the directory belongs to another host",
    "use that host's directory, or drop --host-id",
  ),
  DL_ERR_ADDRESS_IN_USE: rejected(
    "the address is already in use",
    "choose another port, or stop the process that uses it",
  ),
  DL_ERR_DATA_STALE: rejected(
    "peers have seen newer data of this directory",
    "stop the host, start it with an empty directory, and replace its replicas; masters do that automatically",
  ),
  DL_ERR_DATA_LOST: rejected(
    "data of this directory is lost, including votes and acknowledged entries",
    "replace the affected members under new replica ids; masters do this automatically",
  ),
  DL_ERR_HOST_CLONED: rejected(
    "two processes use copies of one directory, or one was restored from a copy",
    "stop the refused one, start it with an empty directory, and replace its replicas; masters do that automatically",
  ),
  DL_ERR_LOGDB_CORRUPT: rejected(
    "data on disk is damaged",
    "let the masters replace the damaged replicas; if no replica is healthy, restore a backup",
  ),
  DL_ERR_MACHINE_AHEAD: rejected(
    "an on-disk state machine has entries that its log does not have",
    "the log was replaced by an older copy; let the master replace the replica",
  ),
  DL_ERR_MACHINE_BEHIND: rejected(
    "an on-disk state machine lost synced entries, which the log has already removed",
    "the state machine's sync is not durable, or its directory is an older copy; let the master replace the replica",
  ),
  DL_ERR_DISK_FULL: busy("the disk is full", "free disk space; the host resumes automatically"),
  DL_ERR_HEAP_FULL: rejected(
    "a heap is full",
    "delete data, raise --max-old-space-size, or add hosts; writes resume automatically",
  ),
  DL_ERR_SIZE_LIMIT: rejected(
    "the shard has reached its size limit",
    "delete data, or raise maxBytes; writes resume automatically",
  ),
  DL_ERR_RATE_LIMIT: rejected(
    "the shard gets more calls than its limit allows",
    "call less often, or raise maxCallsPerSecond; clients do not retry automatically",
  ),
  DL_ERR_ACCESS_LIMIT: rejected(
    "access to the shard is restricted",
    "restore a backup if the deployment is new, or set access to read-write with drumline shard change or keyspace change",
  ),
  DL_ERR_STORAGE_FAILED: unknown(
    "the disk failed or refused access",
    "check the disk and the permissions of this user; restart the host if it has stopped",
  ),
  DL_ERR_VERSION: rejected(
    "a format or protocol of another version",
    "run a version of Drumline that supports this format or protocol",
  ),
  DL_ERR_MALFORMED: rejected(
    "a message or file does not have the required form",
    "see the message, and check the program that sent or wrote the data",
  ),
  DL_ERR_UNREACHABLE: unknown("the other process cannot be reached", "check the address, and that the process runs"),
  DL_ERR_BUS_LOST: unknown(
    "the message bus dropped the message",
    "check NATS if this persists; the sender retries automatically when that is safe",
  ),
  DL_ERR_WITNESS: busy("this replica is a witness, which has no data", "ask another member of the shard"),
  DL_ERR_NOT_LEADER: busy("this replica or master is not the leader", "ask the leader named in the message"),
  DL_ERR_NOT_PLACEABLE: rejected("there are not enough suitable hosts", "add hosts or ask for fewer replicas"),
  DL_ERR_WARMING_UP: busy(
    "the leading master is new and waits for reports of all hosts",
    "retry in a few seconds; drumline status shows when it is ready",
  ),
  DL_ERR_UNSAFE: rejected(
    "refused as unsafe",
    "remove the cause that the message names; some commands take a flag to accept the risk",
  ),
  DL_ERR_HOST_NOT_FOUND: rejected("no host of this id is registered", "see drumline host list"),
  DL_ERR_HOST_REMOVED: rejected(
    "the host was removed permanently",
    "start it with an empty directory, which gives it a new id",
  ),
  DL_ERR_OPERATION_NOT_FOUND: rejected("no open operation of this id", "see drumline op list"),
  DL_ERR_OPERATION_OPEN: busy("the shard has an open operation", "wait for it, or cancel it"),
  DL_ERR_SHARD_EXISTS: rejected("another shard has this id, key or name", "use another one"),
  DL_ERR_KEYSPACE_NOT_FOUND: rejected("there is no keyspace of this name", "see drumline keyspace list"),
  DL_ERR_KEYSPACE_EXISTS: rejected("a keyspace of this name exists", "use the existing keyspace, or another name"),
  DL_ERR_FENCED: rejected(
    "the request is from an older master, start or membership",
    "no action is needed; a newer request replaces this one",
  ),
  DL_ERR_TLS: rejected(
    "no TLS connection is possible between the two sides",
    "see the message for the certificate or side that must change; docs/operate/security.md",
  ),
  DL_ERR_PERMISSION_DENIED: rejected(
    "the caller does not have the required role",
    "use a certificate or a token with the role named in the message",
  ),
  DL_ERR_CHANGED_MEANWHILE: rejected(
    "the state has changed since it was read",
    "read the current state, and retry if the change still applies",
  ),
  DL_ERR_HOLDS_LESS: rejected(
    "another survivor of the shard has more entries",
    "use the survivor named in the message",
  ),
  DL_ERR_INTERNAL: unknown("a bug in the process that replied", "report it with that process's log"),
  DL_ERR_BACKUP_DAMAGED: rejected(
    "the backup is damaged or incomplete",
    "use another backup (drumline backup list), or restore an incomplete one with --force",
  ),
  DL_ERR_ARCHIVE_DAMAGED: rejected(
    "the archive is damaged or incomplete",
    "restore the file from a copy of the archive, or export a different point in time",
  ),
  DL_ERR_FILE_EXISTS: rejected("the file exists and would be overwritten", "move it away, or use another path"),
  DL_ERR_NO_CHANGE_LOG: rejected(
    "the change log is off",
    "turn it on with the option changeLog of open, or with drumline keyspace change NAME --change-log",
  ),
  DL_ERR_CURSOR_EXPIRED: rejected(
    "the change feed cannot continue from this cursor",
    "clear the data built from the feed, and start again without `after`; if the reader fell too far behind, enlarge the change log",
  ),
} as const satisfies Record<string, CodeFacts>;

/** All error codes; docs/reference/errors.md describes each one and what to do. */
export type ErrorCode = keyof typeof ERROR_CODES;

const ERROR_REASONS = [
  /**
   * The module on this host does not define the object type or method. Other hosts were not asked, and may define it.
   */
  "unknownHere",
  /** The type, method, collection or index does not exist, and asking other hosts does not help. */
  "unknownEverywhere",
  /** Other hosts have the object type, the method or the version that the caller uses, but this host does not. */
  "deploying",
  /** The object was written by a newer version of the application than the version that this host runs. */
  "tooNew",
  /** The host runs a version of Drumline that is too old to know the requested shard operation. */
  "unknownOperation",
  /** The method is a command, but the caller tried to watch it, or called it without a call id. */
  "isCommand",
  /** The arguments do not match their schemas. The message contains nothing private, so a browser client may see it. */
  "schemaMismatch",
  /** By the shard's clock, the deadline of the call has passed or is too far in the future. See `lateMs`. */
  "deadline",
  /** An imported record has an object type that the host's module does not define. */
  "unknownRecordType",
  /** The connection failed in a way that suggests that only one side speaks TLS. */
  "maybeTls",
  /** The shard was split, and does not forward the request. Other shards of its keyspace now have its keys. */
  "wasSplit",
  /** The call would wait in the queue of its shard for longer than its timeout allows. */
  "overloaded",
  /** The replica is catching up or being checked after its start, and another replica is ready for the read. */
  "unready",
] as const;

/** Distinguishes errors with the same code that callers must handle differently. @internal */
export type ErrorReason = (typeof ERROR_REASONS)[number];

/** True if this version knows the reason that a peer sent. A later version may send other reasons. @internal */
export function isErrorReason(text: string): text is ErrorReason {
  return (ERROR_REASONS as readonly string[]).includes(text);
}

/** The machine-readable details of an error, besides its code and outcome. The message is only for people. @internal */
export interface ErrorFields {
  readonly reason?: ErrorReason | undefined;
  /** Set with the reason `deadline`: the shard's current time minus the deadline of the call. */
  readonly lateMs?: number | undefined;
}

/** The error of every failed call. If a value was invalid, `message` names that value and the valid ones. */
export class OpError extends Error {
  override readonly name = "OpError";
  /** Tells programs which error it is, such as DL_ERR_TIMEOUT. */
  readonly code: ErrorCode;
  /** Whether the request had an effect: `rejected` (no), `unknown` (maybe) or `applied` (yes). */
  readonly outcome: Outcome;
  /** True if the same request may succeed later. After outcome `unknown`, a retry can apply a command twice. */
  readonly retryable: boolean;
  /** @internal */
  declare readonly reason?: ErrorReason;
  /** See ErrorFields. @internal */
  declare readonly lateMs?: number;

  constructor(
    code: ErrorCode,
    detail?: string,
    options?: {
      readonly outcome?: Outcome;
      readonly cause?: unknown;
      /** @internal */
      readonly fields?: ErrorFields;
    },
  ) {
    const facts: CodeFacts = ERROR_CODES[code];
    super(messageOf(code, detail), options?.cause === undefined ? undefined : { cause: options.cause });
    this.code = code;
    this.outcome = options?.outcome ?? facts.outcome;
    this.retryable = facts.retryable;
    const { reason, lateMs } = options?.fields ?? {};
    if (reason !== undefined) this.reason = reason;
    if (lateMs !== undefined) this.lateMs = lateMs;
  }

  /** What to do next, in one line. */
  get hint(): string {
    return ERROR_CODES[this.code].try;
  }
}

/**
 * The message of an error with this code omits the standard text before the detail, because the detail already names
 * the argument and its problem.
 */
const WITHOUT_PREFIX: ErrorCode = "DL_ERR_INVALID_ARGUMENT";

function messageOf(code: ErrorCode, detail: string | undefined): string {
  const { text } = ERROR_CODES[code];
  if (detail === undefined) return text;
  return code === WITHOUT_PREFIX ? detail || text : `${text}: ${detail}`;
}

/**
 * Returns the error's message without the standard text of its code. When this remainder (the detail) is sent to
 * another process, the OpError constructor there adds the standard text again.
 */
export function errorDetailOf({ code, message }: Pick<OpError, "code" | "message">): string {
  const { text } = ERROR_CODES[code];
  if (message.startsWith(`${text}: `)) return message.slice(text.length + 2);
  return code === WITHOUT_PREFIX && message !== text ? message : "";
}

/** Returns a copy of the error with the same code and fields. `changes` replaces its detail, outcome or cause. */
export function copyError(
  error: OpError,
  changes: { readonly detail?: string; readonly outcome?: Outcome; readonly cause?: unknown },
): OpError {
  const { detail = errorDetailOf(error), outcome = error.outcome, cause = error.cause } = changes;
  return new OpError(error.code, detail === "" ? undefined : detail, { outcome, cause, fields: error });
}

/** Creates a DL_ERR_INVALID_ARGUMENT error that carries a machine-readable reason. @internal */
export function invalidArgumentWithReason(reason: ErrorReason, detail: string): OpError {
  return new OpError("DL_ERR_INVALID_ARGUMENT", detail, { fields: { reason } });
}

/** True for an OpError with one of these codes. @internal */
export function hasErrorCode<Code extends ErrorCode>(
  value: unknown,
  ...codes: Code[]
): value is OpError & { code: Code } {
  return isOpError(value) && codes.some((code) => code === value.code);
}

/** True for an OpError with this reason. @internal */
export function hasErrorReason(value: unknown, reason: ErrorReason): boolean {
  return isOpError(value) && value.reason === reason;
}

/** The host can no longer store data durably. The NodeHost stops itself. */
export class FatalStorageError extends Error {
  override readonly name = "FatalStorageError";
  readonly code = "DL_ERR_STORAGE_FAILED" satisfies ErrorCode;
  /**
   * True if a disk operation, such as a write or a sync, has not returned in time, so that a thread of this process
   * hangs in the kernel. A normal exit would wait for that thread, and the process would keep the directory lock and
   * the ports. Only SIGKILL terminates such a process.
   */
  readonly stuck: boolean;

  constructor(message: string, options: { readonly cause?: unknown; readonly stuck?: boolean } = {}) {
    super(message, options.cause === undefined ? undefined : { cause: options.cause });
    this.stuck = options.stuck ?? false;
  }
}

/** True for every OpError, whatever its code, including one from another copy of this package. */
export function isOpError(value: unknown): value is OpError {
  if (value instanceof OpError) return true;
  if (!isError(value) || value.name !== "OpError" || !("outcome" in value && "code" in value)) return false;
  return typeof value.code === "string" && isErrorCode(value.code);
}

/**
 * True if a retry of the same request, perhaps on another host, may succeed. It does not say whether the first attempt
 * had an effect: see `outcome`.
 */
export function isTempError(value: unknown): boolean {
  return isOpError(value) && value.retryable;
}

/**
 * True if `text` is an error code that this version knows. A code from a peer or from disk may be unknown, because a
 * later version may have other codes.
 */
export function isErrorCode(text: string): text is ErrorCode {
  return Object.hasOwn(ERROR_CODES, text);
}

/** Returns the message of a thrown value. */
export function errorText(value: unknown): string {
  return isError(value) ? value.message : String(value);
}

/**
 * Codes of "no space left" and "quota exceeded". Node uses names. C libraries use numbers: ENOSPC is 28, EDQUOT is 122
 * on Linux and 69 on macOS. The messages differ between systems.
 */
const FULL_CODES: readonly unknown[] = ["ENOSPC", "EDQUOT", 28, 122, 69];

/**
 * True if the error means that the disk is full. The error may be an OpError or an operating system error. A state
 * machine may also throw such an operating system error.
 */
export function isDiskFull(value: unknown): boolean {
  if (isOpError(value)) return value.code === "DL_ERR_DISK_FULL";
  return isError(value) && "code" in value && FULL_CODES.includes(value.code);
}

/** The code of an operating system error (EIO, ENOENT, …); undefined for other errors. */
export function systemErrorCode(value: unknown): string | undefined {
  if (!isError(value) || isOpError(value) || !("code" in value)) return undefined;
  return typeof value.code === "string" && /^E[A-Z]+$/.test(value.code) ? value.code : undefined;
}

/**
 * Converts an operating system error to DL_ERR_DISK_FULL or DL_ERR_STORAGE_FAILED, and returns all other errors
 * unchanged. Do not use this function for the host's Raft log, whose disk errors are fatal (FatalStorageError).
 */
export function toDiskOpError(value: unknown, what: string, outcome: Outcome = "rejected"): unknown {
  if (systemErrorCode(value) === undefined) return value;
  const code = isDiskFull(value) ? "DL_ERR_DISK_FULL" : "DL_ERR_STORAGE_FAILED";
  return new OpError(code, `${what}: ${errorText(value)}`, { outcome, cause: value });
}
