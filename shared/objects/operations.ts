/**
 * The operations on a whole shard of objects, such as export, import and status: their arguments, their results, and
 * the table `SHARD_OPERATIONS`. (They are unrelated to the masters' multi-step operations.)
 *
 * To add an operation, add an entry to that table. Clients can then call it with type checking, the gRPC service
 * enforces its role, and the compiler requires a handler for it in nodehost/objects/admin/shard-operations.ts.
 */

import { errorText } from "../errors.js";
import { invalidArgument } from "../input/arguments.js";
import { LIMITS } from "../limits.js";
import type { ShardId } from "../types/ids.js";
import type { ChangedObject, ChangeLogStatus, ChangesPage, ChangesRequest, RemovedObject } from "./changes.js";
import type { Row } from "./collection.js";
import { checkWholeNumber } from "./collection.js";
import { FOLLOW_LAST_ROWS_MAX } from "./cursor.js";
import { checkObjectKey } from "./define.js";
import { parseFeedBacklogRequestFields } from "./feed-backlog.js";
import type { FindRequest, FoundPage } from "./find.js";
import { FIND_PAGE_HITS_MAX } from "./find.js";
import type { FollowedCollection, FollowedPage, FollowPageRequest } from "./follow.js";
import type { ImportId, ImportPageOptions, ImportPageResult, ShardStateAtImportStart } from "./imports.js";
import { type EffectCallMessage, readEffectCallMessage, writeEffectCallMessage } from "./message.js";
import type { IndexValue, RowKey } from "./order.js";
import type { ObjectCall } from "./port.js";
import { type ObjectAnswer, SHARD_OPERATION_TYPE } from "./port.js";
import {
  type ForwardedEffectAttemptsResult,
  parseSplitRetireRequest,
  parseSplitStepRequest,
  type SplitFreezeResult,
  type SplitRetireRequest,
  type SplitStepRequest,
} from "./split.js";
import { decodeValue, encodeValue, isPlain, type PlainObject, ValueReader, ValueWriter } from "./value.js";

/**
 * One object, as it is exported and imported. The rows of a large collection come before the object's own record, in
 * separate records that have `collection` and `rows` but no `state`. If the object has many timers, the timers also
 * come before its record, in records that have only `timers`.
 */
export interface ObjectRecord {
  readonly type: string;
  readonly key: string;
  /**
   * Version of the definition that wrote the state. If an imported record has no version, it gets the version that the
   * hosts run.
   */
  readonly version?: number;
  readonly state?: unknown;
  /**
   * The fields of `initial` that the object has deleted. Any other field that the state lacks was added after
   * the export, and is filled in.
   */
  readonly deleted?: readonly string[];
  /** In an export with `revisions`: an opaque string that changes whenever the object does. An import ignores it. */
  readonly revision?: string;
  /**
   * In an import: the object is replaced only if its current `revision` equals this value. This applies whether or not
   * the import has the option `replace`.
   */
  readonly ifRevision?: string;
  /** Time of the object's alarm, in milliseconds since 1970. */
  readonly wakeAt?: number;
  /** The version that the object type had when the alarm was set. It means the same as `version` in a timer. */
  readonly wakeVersion?: number;
  /** The string from which the alarm derives the ids of its effects. It means the same as `seed` in a timer. */
  readonly wakeSeed?: string;
  /** Time at which the object expires and is removed, in milliseconds since 1970. */
  readonly expireAt?: number;
  readonly timers?: readonly ObjectTimer[];
  /**
   * The object's collections by name. `last` is the last key that `append` has used; it defaults to the highest key.
   */
  readonly collections?: Readonly<Record<string, { readonly last?: number; readonly rows?: readonly Row[] }>>;
  /**
   * For each collection, the number of rows that the export wrote in separate records. An import fails if the count
   * differs.
   */
  readonly separateRows?: Readonly<Record<string, number>>;
  /** The number of timers that the export wrote in separate records. An import fails if the count differs. */
  readonly separateTimers?: number;
  /** Name of the collection to which `rows` belong. */
  readonly collection?: string;
  readonly rows?: readonly Row[];
}

/** A timer, with the arguments that `schedule` got. */
export interface ObjectTimer {
  readonly name: string;
  /** Time at which the timer fires, in milliseconds since 1970. */
  readonly time: number;
  readonly command: string;
  readonly args: readonly unknown[];
  /**
   * In an export: the version that the object type had when the timer was set. Default in an import: the version of the
   * object.
   */
  readonly version?: number;
  /**
   * In an export: the string from which the timer derives the ids of its effects. Default: the timer's name and time.
   */
  readonly seed?: string;
}

/** A timer as it is sent to or from a shard. The timer with the name "" represents the object's `expireAt` time. */
export type EncodedTimer = Omit<ObjectTimer, "args"> & { readonly args: Uint8Array };

/** Some timers of one object, in the order of their names. */
export interface TimerPage {
  readonly timers: readonly EncodedTimer[];
  readonly hasMore: boolean;
}

/** Upper bound of the bytes that a timer takes in a page. */
export function maxEncodedTimerBytes({ name, command, args, seed }: EncodedTimer): number {
  return args.length + 64 + 3 * (name.length + command.length) + (seed === undefined ? 0 : 32 + 3 * seed.length);
}

/** A row as it is sent to or from a shard. A row without a version has the version of its object. */
export type EncodedRow = readonly [key: RowKey, value: Uint8Array, version?: number];

/** Upper bound of the bytes that a row takes in a page. */
export function maxEncodedRowBytes([key, value, version]: EncodedRow): number {
  return value.length + (version === undefined ? 32 : 42) + (typeof key === "string" ? 3 * key.length : 0);
}

/**
 * One collection in an `EncodedRecord`, in the form that is sent to or from a shard. `last` is the last key that
 * `append` has used.
 */
export interface EncodedCollection {
  readonly name: string;
  readonly last: number;
  readonly rows: readonly EncodedRow[];
  /**
   * Set in an export if the rows do not fit into one page together with the object's earlier collections. The rows must
   * then be fetched page by page.
   */
  readonly isLarge?: true;
  /**
   * In an import: refers to rows that were sent in advance with the operation `stage`. `id` identifies those rows, and
   * `parts` is the number of parts in which they were sent.
   */
  readonly staged?: { readonly id: string; readonly parts: number };
  /** In an import: accept the collection even if the definition no longer declares it. */
  readonly isRetired?: true;
}

/** The number of rows in each collection of an object. */
export type CollectionRowCounts = readonly (readonly [name: string, size: number])[];

/** The names under which hosts of 0.11 also list the numbers of effects and awaited replies. No collection has them. */
export const WORK_COUNT_KEYS: readonly string[] = ["", "\0"];
/** The name under which `CollectionRowCounts` lists the number of timers, with the alarm and the expiry. */
export const TIMER_COUNT_KEY = "\0timers";

/** One record of an export or import, in the form that is sent to or from a shard. It describes one object. */
export type EncodedRecord = Omit<
  ObjectRecord,
  "collections" | "collection" | "rows" | "timers" | "expireAt" | "separateRows" | "separateTimers"
> & {
  /** The first page of the object's timers. */
  readonly timers?: readonly EncodedTimer[];
  readonly hasMoreTimers?: true;
  /** In an import: the number of further pages of timers, which the operation `setTimers` adds afterwards. */
  readonly missingPages?: number;
  readonly collections?: readonly EncodedCollection[];
  readonly state: Uint8Array;
};

/** Upper bound of the bytes that the collections and timers of a record take in a page. */
export function maxEncodedRowsAndTimersBytes({ collections = [], timers = [] }: EncodedRecord): number {
  const timerBytes = timers.reduce((sum, timer) => sum + maxEncodedTimerBytes(timer), 0);
  return collections.reduce(
    (sum, { rows }) => rows.reduce((bytes, row) => bytes + maxEncodedRowBytes(row), sum + 320),
    timerBytes,
  );
}

/** The argument of the operation `export`: a request for the objects of one type whose keys follow `after`. */
export interface ExportPageRequest {
  readonly type: string;
  readonly after: string | undefined;
  /** Asks for the field `deleted`. Hosts of 0.11 omit it otherwise. */
  readonly withDeleted?: boolean;
  /** Asks for the `revision` of each object. */
  readonly withRevisions?: boolean;
  /**
   * `records` and `bytes` limit the size of the answer. They override the defaults in `EXPORT_PAGE_LIMITS`, and may be
   * up to `EXPORT_PAGE_SCALE_MAX` times as large.
   */
  readonly records?: number;
  readonly bytes?: number;
}

/** The highest multiple of `EXPORT_PAGE_LIMITS` that a client may request for one page of an export. */
export const EXPORT_PAGE_SCALE_MAX = 8;

/** A change of the feed as a shard sends it. The optional fields are present only with `asRecords`. */
export type EncodedChange =
  | RemovedObject
  | (Omit<ChangedObject<Uint8Array>, "collections"> &
      Pick<ObjectRecord, "wakeAt" | "wakeVersion" | "wakeSeed" | "expireAt"> & {
        readonly reset?: boolean;
        readonly timers?: { readonly set: readonly EncodedTimer[]; readonly deleted: readonly string[] };
        readonly collections: readonly {
          readonly name: string;
          readonly last?: number;
          readonly cleared: boolean;
          readonly set: readonly EncodedRow[];
          readonly deleted: readonly RowKey[];
        }[];
      });

/**
 * An alarm, message, timer or effect whose last run has thrown an error. Normally the task is retried. The fields
 * `isStopped`, `awaitsVersion` and `givenUp` mark the exceptions.
 */
export interface FailingTask {
  /** Name of the object's type. */
  readonly type: string;
  /** Key of the object. */
  readonly key: string;
  /** Name of the command, "alarm", or a function of an effect such as "charge.run". */
  readonly name: string;
  /** Number of failed runs. */
  readonly failures: number;
  /** Why the last run has failed. */
  readonly error: string;
  /** Time of the next run, in milliseconds since 1970. */
  readonly dueMs: number;
  /** Set if the task has crashed a host. It runs again only after `retry`, or when the code changes. */
  readonly isStopped?: true;
  /**
   * Set if a newer version of the object type has stored this task or changed its object. The task runs once the hosts
   * have that version.
   */
  readonly awaitsVersion?: true;
  /**
   * Set for work that was given up: a message or other task that its command has refused, or an effect that has failed
   * permanently and has no `failed` handler. The value is "refused", "replaced" if an import has replaced the effect's
   * object (or a command the refused timer), "expired" if an expiry has ended the work, or the code that `failed` would
   * have received, such as "attempts".
   */
  readonly givenUp?: string;
}

/** Describes a group of messages that are blocked, and not merely queued behind other messages. */
export interface Delay {
  /** The object or shard that the messages are for. */
  readonly what: string;
  /** Number of messages. */
  readonly messages: number;
  /** What the messages are waiting for. */
  readonly reason: string;
}

/** The indexes of one type in one shard. */
export interface IndexStatus {
  readonly type: string;
  /** Version of the object definition that declared the indexes. */
  readonly version: number;
  /** Names of the indexes. */
  readonly names: readonly string[];
  /** False while the indexes are being built. */
  readonly isReady: boolean;
  /** Number of objects that the build has visited. */
  readonly filled: number;
  /**
   * Number of objects that are missing from an index because `migrate` or the index function threw. With several
   * indexes, it is the highest such number.
   */
  readonly failed: number;
  /** The error of the first object that `failed` counts. */
  readonly error: string;
  /** The same figures for each single index, with the index's version if it has one. Absent for the indexes of level 3. */
  readonly each?: readonly {
    readonly name: string;
    readonly version?: number;
    readonly isReady: boolean;
    readonly filled: number;
    readonly failed: number;
    readonly error: string;
  }[];
}

/** The status of one shard: its objects and their pending tasks. */
export interface ObjectShardStatus {
  readonly shardId: ShardId;
  /** Number of objects, by type. */
  readonly objects: Readonly<Record<string, number>>;
  /** Number of rows in collections, including removed rows that are not freed yet. Absent if there are none. */
  readonly rows?: number;
  /** The indexes of each object type. Absent if there are none. */
  readonly indexes?: readonly IndexStatus[];
  readonly alarms: number;
  /** Number of messages that are waiting to be delivered or to run. */
  readonly messages: number;
  /** Number of timers, including those set by `expireAt`. Absent if there are none. */
  readonly timers?: number;
  /**
   * Number of effects that are waiting or running, or whose `done` or `failed` has not run yet. Absent if there are
   * none.
   */
  readonly effects?: number;
  /** Number of objects that await the reply to an `ask`. Absent if there are none. */
  readonly awaitingReplies?: number;
  /**
   * Number of objects whose imported timers, alarm and expiry are suspended until their import has finished. Absent if
   * there are none.
   */
  readonly heldObjects?: number;
  /**
   * Set in a restored keyspace until an operator runs `keyspace resume`. While it is set, the keyspace's alarms and
   * messages do not run.
   */
  readonly isPaused?: true;
  /** Set while the shard accepts no calls because it is being split. */
  readonly isFrozen?: true;
  /** Absent while the change log is off. */
  readonly changeLog?: ChangeLogStatus;
  /** The highest version that has written a state, by type. */
  readonly written: Readonly<Record<string, number>>;
  /**
   * By type, the number of objects that refuse calls because they were written by a newer version than the hosts run.
   * Absent if there are none.
   */
  readonly newer?: Readonly<Record<string, number>>;
  /** The version of each object type in the code that each replica runs, by replica id and type. */
  readonly versions: Readonly<Record<string, Readonly<Record<string, number>>>>;
  readonly failingCount: number;
  /** The first 100 failing tasks. Stopped tasks are listed first. */
  readonly failing: readonly FailingTask[];
  /** Up to 100 of the refused tasks and permanently failed effects, newest first. Absent if there are none. */
  readonly givenUp?: readonly FailingTask[];
  /** Total number of given-up tasks that the shard keeps. Absent if there are none. */
  readonly givenUpCount?: number;
  /** Number of given-up tasks that were discarded because the shard's list was full. Absent if there are none. */
  readonly givenUpOverflow?: number;
  /**
   * How far back the shard remembers every idempotency key, in milliseconds. Present only while a lack of memory makes
   * this period shorter than 24 hours.
   */
  readonly keyPeriodMs?: number;
  /** The first 100 groups of blocked messages that the answering replica knows of. */
  readonly delays?: readonly Delay[];
  /**
   * How far the shard's clock is ahead of the hosts' clocks, in milliseconds. Present only if the difference exceeds 10
   * seconds.
   */
  readonly aheadMs?: number;
}

/** The details of a failed call or task. Only operators see these details; callers do not. */
export interface FailureDetails {
  /** Time of the run, in milliseconds since 1970. */
  readonly timeMs: number;
  /**
   * The host that ran the code. That host's log has the whole stack trace. To find it, look for the id that appears in
   * `error`.
   */
  readonly hostId: string;
  /**
   * The exception, such as "TypeError: …". Empty if the application did not throw an exception. In that case, `error`
   * has the whole reason.
   */
  readonly text: string;
  /** The frames of the stack trace, one per line. For an alarm or message, only the first frame is kept. */
  readonly stack: string;
}

/**
 * A failed call or task. The fields of `FailureDetails` are missing if the task has crashed its host, or if
 * version 0.2 has stored the failure.
 */
export interface ObjectFailure extends Partial<FailureDetails> {
  readonly kind: "call" | "message" | "alarm" | "timer" | "effect";
  /** The name of a timer, or the id of an effect. */
  readonly id?: string;
  readonly shardId: ShardId;
  readonly type: string;
  readonly key: string;
  /** Name of the command or query, "alarm", or a function of an effect such as "charge.run". */
  readonly name: string;
  /** Absent for an alarm, and for a call whose arguments have more than 4 KiB. */
  readonly args?: readonly unknown[];
  /** Name of the authenticated caller of a call. */
  readonly caller?: string;
  /**
   * The error as a caller sees it. For an exception, the text has the method's name and the id of the exception. If the
   * application's code has broken one of Drumline's rules, the text names that rule.
   */
  readonly error: string;
  /** Number of failed runs. Absent for a call. */
  readonly failures?: number;
  /**
   * Time of the next run, in milliseconds since 1970. Absent for a call, and if `isStopped` or `awaitsVersion` is set.
   */
  readonly dueMs?: number;
  /**
   * Set if a newer version of the object type has stored this task or changed its object. The task runs once the hosts
   * have that version.
   */
  readonly awaitsVersion?: true;
  /** Set if the task has crashed a host. It runs again only after `retry`, or when the code changes. */
  readonly isStopped?: true;
  /**
   * Set for work that was given up: a message or other task that its command has refused, or an effect that has failed
   * permanently and has no `failed` handler. The value is "refused", "replaced" if an import has replaced the effect's
   * object (or a command the refused timer), "expired" if an expiry has ended the work, or the code that `failed` would
   * have received, such as "attempts".
   */
  readonly givenUp?: string;
}

/** A failure as a host sends it. */
export type EncodedFailure = Omit<ObjectFailure, "args" | "caller"> & {
  readonly args?: Uint8Array | undefined;
  readonly caller?: string | undefined;
};

/** A page of the failing alarms, messages, timers and effects of a shard. `count` is their total number. */
export interface FailingTasksPage {
  readonly count: number;
  readonly failing: readonly EncodedFailure[];
  /** Refused tasks, and effects that have failed permanently without a `failed` handler. */
  readonly givenUp?: readonly EncodedFailure[];
  readonly givenUpCount?: number;
  readonly givenUpOverflow?: number;
}

/** The failures in a keyspace. Each list begins with the oldest failure. */
export interface FailureReport {
  /** Tasks whose last run has thrown, up to 100 of each shard. */
  readonly failing: readonly ObjectFailure[];
  /** Number of all failing tasks. */
  readonly failingCount: number;
  /**
   * Messages and other tasks that their command has refused, and effects that have failed permanently without a `failed`
   * handler, up to 100 of each shard. Absent if there are none.
   */
  readonly givenUp?: readonly ObjectFailure[];
  /** Total number of given-up tasks that the shards keep. Absent if there are none. */
  readonly givenUpCount?: number;
  /** Number of given-up tasks that were discarded because their shard's list was full. Absent if there are none. */
  readonly givenUpOverflow?: number;
  /**
   * Calls that have failed, and effects that have blocked a host. Each host remembers the last 100 of these failures
   * until the host stops.
   */
  readonly calls: readonly ObjectFailure[];
  /** The shards and hosts that did not answer, each with the reason. */
  readonly unanswered: readonly string[];
}

/** Number of failed calls that a host remembers. */
export const FAILED_CALLS_PER_HOST_MAX = 100;

/** An effect that has not finished. */
export interface OpenEffect {
  readonly name: string;
  readonly id: string;
  readonly args: readonly unknown[];
  /** "ended" means that `run` is over, but the effect's `done` or `failed` has not run yet. */
  readonly state: "waiting" | "running" | "ended";
  /** Number of attempts that have begun. Absent in the state "ended". */
  readonly attempts?: number;
}

/** One object as it is stored, with its pending tasks. */
export interface ObjectInspection {
  readonly type: string;
  readonly key: string;
  readonly shardId: ShardId;
  /** False if the object has no state. Messages for it may still wait or fail. */
  readonly exists: boolean;
  /** The state as it is stored, without `migrate`. */
  readonly state?: unknown;
  /** Version of the definition that wrote the state. */
  readonly version?: number;
  /** Log index of the object's last change. */
  readonly revision?: number;
  /** Size of the encoded state. */
  readonly sizeBytes?: number;
  /** For each collection the number of its rows, and the last key that `append` has used. */
  readonly collections?: Readonly<Record<string, { readonly size: number; readonly last: number }>>;
  /** The object's value in each index that contains it, by index name. */
  readonly indexes?: Readonly<Record<string, IndexValue>>;
  /** Time of the object's alarm, in milliseconds since 1970. */
  readonly wakeAt?: number;
  /** Time at which the object expires and is removed, in milliseconds since 1970. */
  readonly expireAt?: number;
  /** The object's first 100 timers by name. Absent if there are none. */
  readonly timers?: readonly ObjectTimer[];
  /** Set if the object has more timers than `timers` lists. */
  readonly hasMoreTimers?: true;
  /** The object's first 100 unfinished effects. Absent if there are none. */
  readonly effects?: readonly OpenEffect[];
  /** Number of all unfinished effects. Absent if there are none. */
  readonly effectCount?: number;
  /** The first 100 messages that have arrived and not run yet. */
  readonly waiting: readonly { readonly name: string; readonly args: readonly unknown[] }[];
  /** Total number of messages that have arrived and not run yet. */
  readonly waitingCount: number;
  /**
   * The object's first 100 failing tasks: those whose last run has thrown. A task is an alarm, message, timer or
   * effect.
   */
  readonly failing: readonly ObjectFailure[];
  /** Total number of the object's tasks whose last run has thrown. */
  readonly failingCount: number;
  /** The object's last 100 refused tasks and permanently failed effects, newest first. Absent if there are none. */
  readonly givenUp?: readonly ObjectFailure[];
  /** Total number of the object's given-up tasks that the shard keeps. Absent if there are none. */
  readonly givenUpCount?: number;
}

/** An inspection as a host sends it. */
export type EncodedInspection = Omit<
  ObjectInspection,
  "type" | "key" | "exists" | "state" | "waiting" | "failing" | "timers" | "expireAt" | "effects" | "givenUp"
> & {
  readonly givenUp?: readonly EncodedFailure[];
  readonly timers?: readonly EncodedTimer[];
  readonly effects?: readonly (Omit<OpenEffect, "args"> & { readonly args: Uint8Array })[];
  readonly state?: Uint8Array;
  readonly waiting: readonly { readonly name: string; readonly args: Uint8Array }[];
  readonly failing: readonly EncodedFailure[];
};

/**
 * Maximum number of outcomes in one log entry, because an outcome's position in the entry is one byte. An outcome is
 * the change to one object, such as the change made by consecutive commands or by an imported record.
 */
export const OUTCOMES_PER_ENTRY_MAX = 255;
/**
 * The limits at which a page of an export or import ends. `records` is one less than the maximum number of outcomes in
 * a log entry, because an import needs one outcome for each record and one more for its answer.
 */
export const EXPORT_PAGE_LIMITS = { bytes: 256 * 1024, records: OUTCOMES_PER_ENTRY_MAX - 1, rows: 4_096 } as const;

/** Selects alarms, messages, timers and effects. A field that is left out matches every task. */
export interface TaskSelection {
  readonly type?: string | undefined;
  readonly key?: string | undefined;
  /** Name of a command or effect, or "alarm". */
  readonly name?: string | undefined;
}

/** The argument of the operation `amend`: an operator's request to retry or drop tasks, or to remove objects. */
export interface RetryDropOrRemoveRequest extends TaskSelection {
  /**
   * `drop` removes failing tasks. `dropAll` also removes unfinished messages and effects. `dropGivenUp` removes only
   * work that was given up, and `retryGivenUp` runs the refused tasks among it. `remove` removes objects together with their tasks.
   */
  readonly action: "retry" | "retryGivenUp" | "drop" | "dropAll" | "dropGivenUp" | "remove";
  readonly dryRun: boolean;
  /** Where to continue: the `next` value of the previous page. */
  readonly from?: Cursor | undefined;
}

interface Cursor {
  readonly afterId: number;
  /**
   * The highest task id when the first page was requested. Later pages stop at this id. A retried task that fails again
   * gets a higher id, so without this bound a later page would retry the task a second time.
   */
  readonly lastId: number;
  readonly afterKey: string | undefined;
}

/** What `remove` has removed, or would remove in a dry run. */
export interface AmendedCounts {
  /** Number of alarms and messages. */
  readonly tasks: number;
  /** Number of objects. */
  readonly objects: number;
}

/** The result of one call of the operation `amend`. `next` is the position at which the next call continues. */
export type RetryDropOrRemoveResult = AmendedCounts & { readonly next: Cursor | undefined };

/** A shard's answer to a delivery of messages, which may come from another shard or from the shard itself. */
export interface DeliveryReceipt {
  readonly closed: readonly BackpressureTarget[];
  /**
   * The highest message number that the receiving shard has seen from the sender. If the sender was restored from a
   * backup, this number may be higher than any number that the sender has sent. The sender then asks the receiver to
   * lower the number, which is called a rewind. The value is 0 if the receiving shard does not support rewinds.
   */
  readonly last: number;
}

/**
 * An object that refuses new messages because of backpressure. If `key` is absent, the target is a whole object type.
 *
 * `stops` says which senders are refused. It is a `MessageSenderKind` (nodehost/objects/tasks/backpressure.ts), and the
 * target refuses that kind and all kinds with a lower number. For example, with `GrowingTask` (1) the target refuses
 * `Caller` (0) and `GrowingTask`, but accepts `Task` (2).
 */
export interface BackpressureTarget {
  readonly type: string;
  readonly key?: string;
  readonly stops: number;
}

/** A page of an import. A record with `ifRevision` (a conditional write) is sent alone, in a page of its own. */
export interface ImportPage {
  readonly records: readonly EncodedRecord[];
  readonly replace: boolean;
  /** Options of the import, for example which objects have their timers suspended. */
  readonly mode: ImportPageOptions;
}

/** The description of one shard operation, which clients, the gRPC service and hosts share. */
export interface ShardOperationSpec<Argument = unknown, Result = unknown> {
  /**
   * The role that the caller needs. Ordinary clients have the role `data`. So choose `data` only for an operation that
   * the object's `authorize` checks, or that reveals nothing.
   */
  readonly role: "data" | "operate" | "admin";
  /**
   * Set if a web server may send the operation on behalf of a user. Set it only for an operation that the object's
   * `authorize` checks.
   */
  readonly isOpenToBrowsers?: true;
  /**
   * Set if the gRPC service must refuse the operation when the shard does not run replicated objects, for example when
   * it runs a key-value store. The check works even on a host that has loaded no object definitions.
   */
  readonly checksApp?: true;
  /**
   * Decodes and validates the argument that a peer has sent. Checks that need the object definition, such as those for
   * the rows of a record, are left to the handler.
   */
  parse(args: Uint8Array): Argument;
  /** Encodes the argument. Default: `encodeValue`. */
  encode?(argument: Argument): Uint8Array;
  /** Never set. It only carries the type of the result. */
  readonly result?: Result;
}

function operation<Argument, Result>(spec: ShardOperationSpec<Argument, Result>): ShardOperationSpec<Argument, Result> {
  return spec;
}

type ObjectName = { readonly type: string; readonly key: string };
type After<Key = string> = { readonly after: Key | undefined };

/**
 * All shard operations. Their names are part of the wire protocol. A host that does not know an operation answers with
 * the error reason `unknownOperation`.
 */
export const SHARD_OPERATIONS = {
  /** Returns the name under which the host has authenticated the caller. */
  caller: operation<readonly [], string | undefined>({ role: "data", parse: () => [] }),
  /**
   * Returns the recent failures, such as failed calls, that a host remembers for the given shards. For this operation
   * and for `methods`, the host need not have a replica of the shard that the call is addressed to.
   */
  failedCalls: operation<{ readonly shardIds: readonly ShardId[] }, readonly EncodedFailure[]>({
    role: "admin",
    parse: fields(({ shardIds }) => ({ shardIds: Array.isArray(shardIds) ? shardIds : [] })),
  }),
  /**
   * Returns the names of an app's commands and queries, by object type. Empty if the host runs no replica of the app.
   */
  methods: operation<{ readonly app: string }, ReadonlyMap<string, ReadonlySet<string>>>({
    role: "admin",
    parse: fields(({ app }) => ({ app: nameOf(app) })),
  }),

  find: operation<FindRequest, FoundPage>({ role: "data", parse: parseFind }),
  follow: operation<FollowPageRequest, FollowedPage>({
    role: "data",
    isOpenToBrowsers: true,
    parse: parseFollow,
  }),
  /**
   * Checks on behalf of a user whether an object exists. Although `role` is "admin", a web server that calls for a user
   * needs only the role `web`, because of `isOpenToBrowsers`.
   */
  exists: operation<ObjectName, boolean>({ role: "admin", isOpenToBrowsers: true, parse: fields(objectNameOf) }),
  /** Runs a call that an effect makes to an object, and returns the object's answer. */
  inside: operation<EffectCallMessage, unknown>({
    role: "admin",
    parse: parseInside,
    encode: (message) => writeEffectCallMessage(new ValueWriter(), message).finish(),
  }),
  /**
   * Makes the runner handle an expired object before other tasks, and resolves when that is done. Another replica sends
   * this operation when its calls wait for an object that has expired but is not removed yet.
   */
  expire: operation<ObjectName, undefined>({ role: "admin", parse: fields(objectNameOf) }),
  /** Delivers messages from another shard. The argument is an encoded log entry that contains them. */
  deliver: operation<Uint8Array, DeliveryReceipt>({ role: "admin", parse: parseDelivery }),
  /**
   * Forwards the claims and results of effect attempts that began in an ancestor of this shard. An ancestor is a shard
   * from which this shard was split, directly or through several splits. A claim records that a host is running the
   * attempt. The argument is an encoded log entry that contains the claims and results.
   */
  attempts: operation<Uint8Array, ForwardedEffectAttemptsResult>({ role: "admin", parse: parseDelivery }),

  status: operation<undefined, ObjectShardStatus>({ role: "operate", parse: () => undefined }),
  /**
   * Lists the keys of one object type, even if the host's module does not define the type. An empty page ends the list.
   */
  keys: operation<KeyPage, readonly string[]>({ role: "admin", parse: fields(keyPageOf) }),
  /**
   * Lists the objects that refuse calls because they were written by a newer version than any replica runs. Each call
   * examines one page of the operation `keys`, and returns the keys of such objects.
   */
  refused: operation<KeyPage, { readonly page: readonly string[]; readonly next: string | undefined }>({
    role: "admin",
    parse: fields(keyPageOf),
  }),
  /** Returns one object with its pending tasks. */
  inspect: operation<ObjectName, EncodedInspection>({
    role: "admin",
    parse: fields(objectNameOf),
  }),
  failing: operation<TaskSelection, FailingTasksPage>({ role: "admin", parse: fields((given) => given) }),
  amend: operation<RetryDropOrRemoveRequest, RetryDropOrRemoveResult>({
    role: "admin",
    parse: fields(repairOf),
  }),

  /** Exports the next page of the objects of one type. An empty page ends the export. */
  export: operation<ExportPageRequest, readonly EncodedRecord[]>({
    role: "admin",
    parse: fields(
      ({
        type,
        after,
        withRevisions,
        withDeleted,
        records = EXPORT_PAGE_LIMITS.records,
        bytes = EXPORT_PAGE_LIMITS.bytes,
      }) => ({
        type: nameOf(type),
        after: text(after),
        withRevisions: withRevisions === true,
        withDeleted: withDeleted === true,
        records: checkWholeNumber(records, "the records of a page", EXPORT_PAGE_SCALE_MAX * EXPORT_PAGE_LIMITS.records),
        bytes: checkWholeNumber(bytes, "the bytes of a page", EXPORT_PAGE_SCALE_MAX * EXPORT_PAGE_LIMITS.bytes),
      }),
    ),
  }),
  /**
   * Exports the next rows of a large collection. An empty page ends the list. Pass the `version` of the object's
   * exported record: a returned row carries its own version only if that differs from `version`.
   */
  rows: operation<
    FollowedCollection & After<RowKey> & { readonly version?: number | undefined },
    readonly EncodedRow[]
  >({
    role: "admin",
    parse: fields((given) => ({
      ...objectNameOf(given),
      collection: nameOf(given["collection"]),
      after: given["after"] as RowKey | undefined,
      version: given["version"] === undefined ? undefined : checkWholeNumber(given["version"], "version"),
    })),
  }),
  /** Exports the next page of an object's timers, for an object whose timers do not all fit into its record. */
  timers: operation<ObjectName & After, TimerPage>({
    role: "admin",
    parse: fields((given) => ({
      ...objectNameOf(given),
      after: text(given["after"]),
    })),
  }),
  import: operation<ImportPage, ImportPageResult>({
    role: "admin",
    parse: fields((given) => ({ ...importPageOf(given), mode: importModeOf(given["mode"]) })),
  }),
  /** Returns the shard's state at the start of an import. */
  importState: operation<ImportId, ShardStateAtImportStart>({ role: "admin", parse: fields(importIdOf) }),
  /** Records the progress of an import. An empty `progress` deletes the record. */
  noteImport: operation<ImportId & Pick<ShardStateAtImportStart, "progress">, undefined>({
    role: "admin",
    parse: fields((given) => ({ ...importIdOf(given), progress: progressOf(given["progress"]) })),
  }),
  /** Lists the objects whose timers, alarm and expiry an import has suspended. An empty page ends the list. */
  heldObjects: operation<After<ObjectName>, readonly ObjectName[]>({
    role: "admin",
    parse: fields(({ after }) => ({ after: isPlain(after) ? objectNameOf(after) : undefined })),
  }),
  /**
   * Resumes the timers, alarms and expiries that an import has suspended. One call resumes only a limited number of
   * timers, so some of the given objects may still be suspended afterwards. The call resolves to those objects.
   */
  releaseObjects: operation<{ readonly objects: readonly ObjectName[] }, readonly ObjectName[]>({
    role: "admin",
    parse: fields(({ objects }) => ({ objects: pageOf(objects).map((one) => objectNameOf(Object(one))) })),
  }),
  /** Validates a page as `import` does, but writes no object. */
  checkImport: operation<Omit<ImportPage, "mode">, true>({ role: "admin", parse: fields(importPageOf) }),
  /**
   * Returns what an import would replace in the given objects: the sizes of their collections, and with `withTimers`
   * their number of timers. An object that does not have its `ifRevision` has nothing to replace.
   */
  sizes: operation<
    { readonly objects: readonly (ObjectName & { readonly ifRevision?: unknown })[]; readonly withTimers: boolean },
    readonly CollectionRowCounts[]
  >({
    role: "admin",
    parse: fields(({ objects, withTimers }) => ({
      objects: pageOf(objects).map((one) => ({ ...objectNameOf(Object(one)), ifRevision: Object(one).ifRevision })),
      withTimers: withTimers === true,
    })),
  }),
  /**
   * Stores one part of a collection's rows in advance, before the import writes their object. `part` counts from 0.
   * If `rowVersion` is given, the host checks that rows may have this version.
   */
  stage: operation<
    Omit<FollowedCollection, "key"> &
      Pick<EncodedCollection, "isRetired"> & {
        readonly id: string;
        readonly part: number;
        readonly rows: readonly EncodedRow[];
        readonly rowVersion?: unknown;
      },
    true
  >({
    role: "admin",
    parse: fields(({ type, collection, id, part = 0, rows, isRetired, rowVersion }) => ({
      rowVersion,
      type: nameOf(type),
      collection: nameOf(collection),
      ...(isRetired === true && { isRetired }),
      id: nameOf(id),
      part: checkWholeNumber(part, "part"),
      rows: list(rows, `the rows of ${nameOf(collection)}`),
    })),
  }),
  /**
   * Adds a page of timers to an object that an import has written. Without `key`, it only validates the timers.
   *
   * `missingPages` is the number of pages that follow this page. If `missingPages` is given, the page is accepted only
   * under two conditions: the object's timers are suspended, and this is the next page that the object expects. The new
   * timers are then suspended too. If either condition fails, the page is ignored.
   */
  setTimers: operation<
    {
      readonly type: string;
      readonly key?: string | undefined;
      readonly timers: readonly EncodedTimer[];
      readonly missingPages?: number | undefined;
    },
    undefined
  >({
    role: "admin",
    parse: fields(({ type, key, timers, missingPages }) => ({
      missingPages: missingPages === undefined ? undefined : checkWholeNumber(missingPages, "missingPages"),
      type: nameOf(type),
      key: text(key),
      timers: list(timers, `the timers of ${nameOf(type)}`),
    })),
  }),

  /**
   * Sets the size limit of the change log, and resolves to that limit. 0 turns the log off. `true` keeps the current
   * limit, or turns the log on with the default limit if it is off.
   */
  changeLog: operation<number | true, number>({ role: "admin", parse: parseBound }),
  /**
   * Returns the next page of the change feed. A client can also watch `changes` like a query, with a position, to learn
   * when a further page is available.
   */
  changes: operation<ChangesRequest, ChangesPage<EncodedChange>>({
    role: "admin",
    parse: fields(({ position, firstSlot, lastSlot, types, asRecords, migrates, ...others }) => ({
      ...parseFeedBacklogRequestFields(others),
      position: position instanceof Uint8Array ? position : undefined,
      firstSlot: checkWholeNumber(firstSlot, "firstSlot"),
      lastSlot: checkWholeNumber(lastSlot, "lastSlot"),
      types: types === undefined ? undefined : list(types, "types").map(nameOf),
      asRecords: asRecords === true,
      migrates: migrates === true,
    })),
  }),

  /**
   * Makes the shard refuse message deliveries until `release`, or for about `forMs`. Backups use this operation. A new
   * `hold` ends any other active hold, and the `release` of that earlier hold then resolves to false. This operation is
   * unrelated to an operator's `shard hold`.
   */
  hold: operation<Hold, undefined>({ role: "admin", checksApp: true, parse: fields(holdOf) }),
  /** Ends a `hold`. Resolves to true if the hold was in force without interruption until now. */
  release: operation<Pick<Hold, "id"> & Partial<Hold>, boolean>({ role: "admin", parse: fields(holdOf) }),
  /** Ends the pause of a restored keyspace. */
  resume: operation<undefined, undefined>({ role: "admin", checksApp: true, parse: () => undefined }),

  /**
   * `freeze`, `thaw` and `retire` are the three steps of a split (split.ts). `freeze` makes all calls of the shard's
   * objects wait. Repeat `freeze` until it returns a nonzero `sealedIndex`. The shard's data does not change after that
   * log index.
   */
  freeze: operation<SplitStepRequest, SplitFreezeResult>({
    role: "admin",
    checksApp: true,
    parse: fields(parseSplitStepRequest),
  }),
  /**
   * Lets a frozen shard serve calls. The shard is either a new shard of a split, or the original shard of an aborted
   * split. If a `freeze` for the same split arrives after the `thaw`, the `freeze` does nothing.
   */
  thaw: operation<SplitStepRequest, undefined>({ role: "admin", parse: fields(parseSplitStepRequest) }),
  /**
   * Deletes the objects of a shard that `freeze` has sealed (made unchangeable) for a split. The shard then forwards
   * their calls to the new shards.
   */
  retire: operation<SplitRetireRequest, undefined>({ role: "admin", parse: fields(parseSplitRetireRequest) }),
} as const;

/** The name of an operation on a whole shard of objects, such as "export". */
export type ShardOperationName = keyof typeof SHARD_OPERATIONS;

/** The argument and the result of each operation. */
export type ShardOperationSignatures = {
  readonly [Name in ShardOperationName]: (typeof SHARD_OPERATIONS)[Name] extends ShardOperationSpec<
    infer Argument,
    infer Result
  >
    ? readonly [Argument, Result]
    : never;
};

/** A function that calls the operation `name` on a shard, and resolves to its decoded result. */
export type CallShardOperation = <Name extends ShardOperationName>(
  shardId: ShardId,
  name: Name,
  argument: ShardOperationSignatures[Name][0],
) => Promise<ShardOperationSignatures[Name][1]>;

/** Returns the description of an operation, or undefined if this version does not know the name. */
export function findShardOperationSpec(name: string): ShardOperationSpec | undefined {
  return Object.hasOwn(SHARD_OPERATIONS, name) ? SHARD_OPERATIONS[name as ShardOperationName] : undefined;
}

/** Encodes a shard operation and its argument as an `ObjectCall`. */
export function encodeShardOperationCall<Name extends ShardOperationName>(
  shardId: ShardId,
  name: Name,
  argument: ShardOperationSignatures[Name][0],
): ObjectCall {
  const spec: ShardOperationSpec = SHARD_OPERATIONS[name];
  return {
    shardId,
    type: SHARD_OPERATION_TYPE,
    key: "",
    name,
    args: spec.encode?.(argument) ?? encodeValue(argument, name),
  };
}

/** Returns a function that calls operations through `send`, and decodes their results. */
export function createShardOperationCaller(send: (call: ObjectCall) => Promise<ObjectAnswer>): CallShardOperation {
  return async (shardId, name, argument) =>
    decodeValue(
      (await send(encodeShardOperationCall(shardId, name, argument))).value,
    ) as ShardOperationSignatures[typeof name][1];
}

/**
 * Returns a parser that decodes an argument, and passes its fields to `read`. A non-object counts as having no fields.
 */
function fields<Argument>(read: (given: PlainObject) => Argument): (args: Uint8Array) => Argument {
  return (args) => {
    const value = decodeValue(args);
    return read(isPlain(value) ? value : {});
  };
}

function text(value: unknown): string | undefined {
  return typeof value === "string" ? value : undefined;
}

/** Returns the value if it is a string, and otherwise "". Nothing has the name "". */
function nameOf(value: unknown): string {
  return text(value) ?? "";
}

function list<Item>(value: unknown, what: string): readonly Item[] {
  if (!Array.isArray(value)) throw invalidArgument(`${what} must be a list`);
  return value;
}

function objectNameOf({ type, key }: PlainObject): ObjectName {
  return { type: nameOf(type), key: nameOf(key) };
}

type KeyPage = After & { readonly type: string; readonly prefix?: string };

function keyPageOf({ type, after, prefix }: PlainObject): KeyPage {
  return { type: nameOf(type), after: text(after), prefix: nameOf(prefix) };
}

function pageOf<Item>(given: unknown): readonly Item[] {
  const records = list<Item>(given, "the records of an import");
  if (records.length > OUTCOMES_PER_ENTRY_MAX)
    throw invalidArgument(`a page of an import has ${records.length} records, at most ${OUTCOMES_PER_ENTRY_MAX}`);
  return records;
}

function importPageOf({ records, replace }: PlainObject): Omit<ImportPage, "mode"> {
  return { records: pageOf(records), replace: replace === true };
}

function importModeOf(mode: unknown): ImportPageOptions {
  if (isPlain(mode)) return { holdsAll: mode["holdsAll"] === true, keepWork: mode["keepWork"] === true };
  throw invalidArgument("a page of an import has no mode: upgrade the client");
}

function importIdOf({ key, checksum }: PlainObject): ImportId {
  checkObjectKey(key);
  return { key, checksum: checkWholeNumber(checksum, "the checksum of an import") };
}

function progressOf(given: unknown): string {
  if (typeof given === "string" && /^[ -~]{0,64}$/.test(given)) return given;
  throw invalidArgument("the progress of an import must be a string of at most 64 ASCII characters");
}

function repairOf(given: PlainObject): RetryDropOrRemoveRequest {
  const { action, type, key, name } = given;
  const isAction = ["retry", "retryGivenUp", "drop", "dropAll", "dropGivenUp", "remove"].some(
    (known) => known === action,
  );
  const isNamed = [type, key, name].every((part) => part === undefined || typeof part === "string");
  if (isAction && isNamed && (action === "retry" || action === "retryGivenUp" || type !== undefined))
    return given as PlainObject & RetryDropOrRemoveRequest;
  throw invalidArgument("drop and remove need a type of objects, and type, key and name must be strings");
}

type Hold = { readonly id: string; readonly forMs: number };
const HOLD_MAX_MS = 3_600_000;

function holdOf({ id, forMs = 0 }: PlainObject): Hold {
  if (typeof id === "string" && typeof forMs === "number" && forMs >= 0 && forMs <= HOLD_MAX_MS) return { id, forMs };
  throw invalidArgument(`a hold needs an id, and a time of at most ${HOLD_MAX_MS} ms`);
}

function parseBound(args: Uint8Array): number | true {
  const bound = decodeValue(args);
  return bound === true || checkWholeNumber(bound, "the size of the change log", LIMITS.changeLogBytesMax);
}

function parseDelivery(args: Uint8Array): Uint8Array {
  const entry = decodeValue(args);
  if (entry instanceof Uint8Array) return entry;
  throw invalidArgument("the argument of deliver and attempts must be a Uint8Array with an encoded log entry");
}

function parseInside(args: Uint8Array): EffectCallMessage {
  try {
    return readEffectCallMessage(new ValueReader(args));
  } catch {
    throw invalidArgument("the call of an effect cannot be read");
  }
}

/**
 * Decodes the request of `find` or `follow`. Any caller with the role `data` can send these requests, so the bytes may
 * be anything. A malformed request is therefore the caller's mistake, and throws DL_ERR_INVALID_ARGUMENT even if its
 * bytes cannot be decoded at all.
 */
function readerFields(args: Uint8Array, texts: readonly string[], optionalTexts: readonly string[] = []): PlainObject {
  let given: PlainObject;
  try {
    given = fields((plain) => plain)(args);
  } catch (error) {
    throw invalidArgument(`the request of find or follow cannot be read: ${errorText(error)}`);
  }
  const names = [...texts, ...optionalTexts.filter((name) => given[name] !== undefined)];
  const wrong = names.find((name) => typeof given[name] !== "string");
  if (wrong !== undefined) throw invalidArgument(`${wrong} of find or follow must be a string`);
  return given;
}

function parseFind(args: Uint8Array): FindRequest {
  const given = readerFields(args, ["type", "index"], ["from", "to", "query"]);
  const limit = checkWholeNumber(given["limit"], "the size of a page", FIND_PAGE_HITS_MAX);
  return { ...(given as PlainObject & FindRequest), reverse: given["reverse"] === true, limit };
}

function parseFollow(args: Uint8Array): FollowPageRequest {
  const given = readerFields(args, ["type", "key", "collection"]);
  checkObjectKey(given["key"]);
  if (given["last"] !== undefined) checkWholeNumber(given["last"], "last of follow", FOLLOW_LAST_ROWS_MAX);
  return {
    ...(given as PlainObject & FollowedCollection),
    after: checkWholeNumber(given["after"] ?? 0, "after of follow"),
  };
}
