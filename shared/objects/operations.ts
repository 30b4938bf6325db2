/**
 * The operations on a whole shard of objects: their arguments and results, and `OPERATIONS`, the table of them all.
 *
 * A new operation is one entry of that table. Clients can then call it with types, the gRPC service demands its role,
 * and the compiler asks for its handler (nodehost/objects/admin/shard-operations.ts).
 */

import { errorText } from "../errors.js";
import { invalid } from "../input/arguments.js";
import { LIMITS } from "../limits.js";
import type { ShardId } from "../types/ids.js";
import type { ChangedObject, ChangeLogStatus, ChangesPage, ChangesRequest, RemovedObject } from "./changes.js";
import type { Row } from "./collection.js";
import { countOf } from "./collection.js";
import { LAST_ROWS_MAX } from "./cursor.js";
import { checkKey } from "./define.js";
import { parseBacklogRequest } from "./feed-backlog.js";
import type { FindRequest, FoundPage } from "./find.js";
import { PAGE_HITS } from "./find.js";
import type { Followed, FollowedPage, PageRequest } from "./follow.js";
import type { ImportId, ImportMode, ImportState, PageResult } from "./imports.js";
import { type InsideMessage, readInsideMessage, writeInsideMessage } from "./message.js";
import type { IndexValue, RowKey } from "./order.js";
import type { ObjectCall } from "./port.js";
import { type ObjectAnswer, OPERATION_TYPE } from "./port.js";
import {
  type Freezing,
  type InheritedAttempts,
  type RetireOrder,
  retireOrderOf,
  type SplitOrder,
  splitOrderOf,
} from "./split.js";
import { decodeValue, encodeValue, isPlain, type Plain, ValueReader, ValueWriter } from "./value.js";

/**
 * One object, as it is exported and imported. The rows of a large collection come before it, in records that have
 * `collection` and `rows` and no `state`. So do its timers if they are many, in records that have only `timers`.
 */
export interface ObjectRecord {
  readonly type: string;
  readonly key: string;
  /** Version of the definition that wrote the state. An import without one takes the version of the hosts. */
  readonly version?: number;
  readonly state?: unknown;
  /** In an export with `revisions`: an opaque string that changes whenever the object does. An import ignores it. */
  readonly revision?: string;
  /** In an import: replaces the object only if this is still its `revision`, with or without `replace`. */
  readonly ifRevision?: string;
  /** Time of its alarm, in milliseconds since 1970. */
  readonly wakeAt?: number;
  /** The `version` and `seed` of the object's alarm. They mean the same as in a timer. */
  readonly wakeVersion?: number;
  readonly wakeSeed?: string;
  /** Time at which it is removed, in milliseconds since 1970. */
  readonly expireAt?: number;
  readonly timers?: readonly ObjectTimer[];
  /** Its collections by name. `last` is the last key that `append` has used; the default is the highest one. */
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
  /** In milliseconds since 1970. */
  readonly time: number;
  readonly command: string;
  readonly args: readonly unknown[];
  /** In an export: the version of the type that set the timer. Default in an import: the version of the object. */
  readonly version?: number;
  /**
   * In an export: the string from which the timer derives the ids of its effects. Default: the timer's name and time.
   */
  readonly seed?: string;
}

/** A timer as it is sent to or from a shard. The name "" stands for `expireAt`. */
export type EncodedTimer = Omit<ObjectTimer, "args"> & { readonly args: Uint8Array };

/** Some timers of one object, in the order of their names. */
export interface TimerPage {
  readonly timers: readonly EncodedTimer[];
  readonly hasMore: boolean;
}

/** Upper bound of the bytes that a timer takes in a page. */
export function sizeOfTimer({ name, command, args, seed }: EncodedTimer): number {
  return args.length + 64 + 3 * (name.length + command.length) + (seed === undefined ? 0 : 32 + 3 * seed.length);
}

/** A row without a version has the version of its object. */
export type EncodedRow = readonly [key: RowKey, value: Uint8Array, version?: number];

/** Upper bound of the bytes that a row takes in a page. */
export function sizeOfRow([key, value, version]: EncodedRow): number {
  return value.length + (version === undefined ? 32 : 42) + (typeof key === "string" ? 3 * key.length : 0);
}

export interface EncodedCollection {
  readonly name: string;
  readonly last: number;
  readonly rows: readonly EncodedRow[];
  /** In an export: the rows must be fetched page by page. */
  readonly isLarge?: true;
  /** In an import: rows that were sent ahead. */
  readonly staged?: { readonly id: string; readonly parts: number };
  /**
   * In an import: accept the collection even if the definition no longer declares it. Hosts before 0.4 refuse such a
   * collection.
   */
  readonly isRetired?: true;
}

/** The number of rows in each collection of an object. */
export type CollectionSizes = readonly (readonly [name: string, size: number])[];

/** The name under which `CollectionSizes` lists the number of unfinished effects. No collection can have this name. */
export const EFFECTS = "";
/** The same for the number of awaited replies. */
export const REPLIES = "\0";

/** A record as it is sent to or from a shard. */
export type EncodedRecord = Omit<
  ObjectRecord,
  "collections" | "collection" | "rows" | "timers" | "expireAt" | "separateRows" | "separateTimers"
> & {
  /** The first page of its timers. */
  readonly timers?: readonly EncodedTimer[];
  readonly hasMoreTimers?: true;
  /** In an import: the number of pages that `setTimers` adds afterwards. */
  readonly missingPages?: number;
  readonly collections?: readonly EncodedCollection[];
  readonly state: Uint8Array;
  /** In an import: the state with its dictionaries and holes, if it has any. Hosts of version 0.2 ignore it. */
  readonly exact?: Uint8Array;
};

/** Upper bound of the bytes that the collections and timers of a record take in a page. */
export function sizeOfParts({ collections = [], timers = [] }: EncodedRecord): number {
  const timerBytes = timers.reduce((sum, timer) => sum + sizeOfTimer(timer), 0);
  return collections.reduce(
    (sum, { rows }) => rows.reduce((bytes, row) => bytes + sizeOfRow(row), sum + 320),
    timerBytes,
  );
}

export interface ExportPage {
  readonly type: string;
  readonly after: string | undefined;
  /** The client can read dictionaries, holes and collections. Clients of version 0.2 cannot. */
  readonly exact?: boolean;
  /** The client can read versions and seeds of timers and alarms, and versions of rows. Those before version 0.4 cannot. */
  readonly withStamps?: boolean;
  /** Shards below feature level 7 ignore it. */
  readonly withRevisions?: boolean;
  /**
   * Limits of the answer instead of those of `PAGE`, up to `EXPORT_PAGES_MAX` times these. Hosts before 0.5 ignore
   * them.
   */
  readonly records?: number;
  readonly bytes?: number;
}

export const EXPORT_PAGES_MAX = 8;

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

/** An alarm, message, timer or effect that has thrown, and runs again. */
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
  /** Set if it has crashed a host. It runs again only after `retry`, or when the code changes. */
  readonly isStopped?: true;
  /**
   * Set if a newer version has stored this work or changed its object. The work runs when the hosts have that version.
   */
  readonly awaitsVersion?: true;
  /**
   * Set for an effect that has failed permanently and has no `failed` handler, so it never runs again: "refused", or
   * the code that `failed` would have received, such as "attempts". It is "replaced" if an import has replaced the
   * object.
   */
  readonly givenUp?: string;
}

/** Messages that wait for something other than their turn. */
export interface Delay {
  /** The object or shard that the messages are for. */
  readonly what: string;
  /** Number of messages. */
  readonly messages: number;
  /** What they wait for. */
  readonly reason: string;
}

/** The indexes of one type in one shard. */
export interface IndexStatus {
  readonly type: string;
  /** Version of the definition that has declared them. */
  readonly version: number;
  /** Names of the indexes. */
  readonly names: readonly string[];
  /** False while the indexes are being built. */
  readonly isReady: boolean;
  /** Number of objects that the build has visited. */
  readonly filled: number;
  /** Number of objects that are left out because `migrate` or an index function threw, in the index that has the most. */
  readonly failed: number;
  /** The error of the first of these. */
  readonly error: string;
  /** These figures for each index, with the version of the index if it has one. Absent below feature level 4. */
  readonly each?: readonly {
    readonly name: string;
    readonly version?: number;
    readonly isReady: boolean;
    readonly filled: number;
    readonly failed: number;
    readonly error: string;
  }[];
}

/** The objects of one shard, and their open work. */
export interface ObjectShardStatus {
  readonly shardId: ShardId;
  /** Number of objects, by type. */
  readonly objects: Readonly<Record<string, number>>;
  /** Rows of collections, with removed ones that are not freed yet. Absent if there are none. */
  readonly rows?: number;
  /** Absent if there are none. */
  readonly indexes?: readonly IndexStatus[];
  readonly alarms: number;
  /** Messages that wait to be delivered or to run. */
  readonly messages: number;
  /** Timers and times of expiry. Absent if there are none. */
  readonly timers?: number;
  /** Effects that wait or run, or whose `done` or `failed` has not run. Absent if there are none. */
  readonly effects?: number;
  /** Objects with an ask whose reply has not arrived. Absent if there are none, and below feature level 8. */
  readonly awaitingReplies?: number;
  /** Objects whose imported timers, alarm and expiry wait until their import has finished. Absent if there are none. */
  readonly heldObjects?: number;
  /** Set in a restored keyspace, until `keyspace resume`: its alarms and messages do not run. */
  readonly isPaused?: true;
  /** Set while a split keeps the shard from taking calls. */
  readonly isFrozen?: true;
  /** Absent while the change log is off. */
  readonly changeLog?: ChangeLogStatus;
  /** The highest version that has written a state, by type. */
  readonly written: Readonly<Record<string, number>>;
  /** Number of objects that are refused because a newer version than the hosts' wrote them, by type. Absent if none. */
  readonly newer?: Readonly<Record<string, number>>;
  /** The versions that the code of each replica has, by replica id and type. */
  readonly versions: Readonly<Record<string, Readonly<Record<string, number>>>>;
  readonly failingCount: number;
  /** The first 100 failing tasks, the stopped ones first. */
  readonly failing: readonly FailingTask[];
  /**
   * Up to 100 of the effects that have failed permanently without a `failed` handler, newest first. Absent if there are
   * none.
   */
  readonly givenUp?: readonly FailingTask[];
  /** Number of all such effects that the shard lists. Absent if there are none. */
  readonly givenUpCount?: number;
  /** The first 100 delays that the answering replica knows. Hosts of version 0.2 leave it out. */
  readonly delays?: readonly Delay[];
  /** How far the shard's time is ahead of the hosts, in milliseconds. Absent unless that is more than 10 seconds. */
  readonly aheadMs?: number;
}

/** What only an operator learns about a run that has failed. */
export interface FailureDetails {
  /** Time of the run, in milliseconds since 1970. */
  readonly timeMs: number;
  /** The host that ran it. Its log has the whole stack trace, under the id in `error`. */
  readonly hostId: string;
  /**
   * The exception, such as "TypeError: …". Empty if the application threw none, in which case `error` has the whole
   * reason.
   */
  readonly text: string;
  /** The frames of the stack, one per line. An alarm or message keeps only the first one. */
  readonly stack: string;
}

/** A run that has failed. The details are missing if a host of version 0.2 ran it, or if it has crashed its host. */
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
  /** What a caller is told: the method and the id of the exception, or the rule that the run has broken. */
  readonly error: string;
  /** Number of failed runs. Absent for a call. */
  readonly failures?: number;
  /** Time of the next run, in milliseconds since 1970. Absent for a call, and if it is stopped or awaits a version. */
  readonly dueMs?: number;
  /**
   * Set if a newer version has stored this work or changed its object. The work runs when the hosts have that version.
   */
  readonly awaitsVersion?: true;
  /** Set if it has crashed a host. It runs again only after `retry`, or when the code changes. */
  readonly isStopped?: true;
  /**
   * Set for an effect that has failed permanently and has no `failed` handler, so it never runs again: "refused", or
   * the code that `failed` would have received, such as "attempts". It is "replaced" if an import has replaced the
   * object.
   */
  readonly givenUp?: string;
}

/** A failure as a host sends it. */
export type EncodedFailure = Omit<ObjectFailure, "args" | "caller"> & {
  readonly args?: Uint8Array | undefined;
  readonly caller?: string | undefined;
};

/** Some of the failing alarms and messages of a shard, and the number of all. */
export interface FailingPage {
  readonly count: number;
  readonly failing: readonly EncodedFailure[];
  /** Separate from `failing`, because clients before version 0.4 would show them as stopped. */
  readonly givenUp?: readonly EncodedFailure[];
  readonly givenUpCount?: number;
}

/** The failures in a keyspace. All lists begin with the oldest. */
export interface FailureReport {
  /** Tasks whose last run has thrown, up to 100 of each shard. */
  readonly failing: readonly ObjectFailure[];
  /** Number of all failing tasks. */
  readonly failingCount: number;
  /**
   * Effects that have failed permanently without a `failed` handler, up to 100 of each shard. Absent if there are none.
   */
  readonly givenUp?: readonly ObjectFailure[];
  /** Number of all such effects that are still listed. Absent if there are none. */
  readonly givenUpCount?: number;
  /** Calls that have failed, and effects that have blocked a host. Each host remembers its last 100, until it stops. */
  readonly calls: readonly ObjectFailure[];
  /** The shards and hosts that did not answer, each with the reason. */
  readonly unanswered: readonly string[];
}

/** Number of failed calls that a host remembers. */
export const FAILED_CALLS_KEPT = 100;

/** An effect that has not finished. */
export interface OpenEffect {
  readonly name: string;
  readonly id: string;
  readonly args: readonly unknown[];
  /** "ended": its `done` or `failed` has not run yet. */
  readonly state: "waiting" | "running" | "ended";
  /** Number of attempts that have begun. Absent once it has ended. */
  readonly attempts?: number;
}

/** One object as it is stored, with its open work. */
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
  /** Log index of its last change. */
  readonly revision?: number;
  /** Size of the encoded state. */
  readonly sizeBytes?: number;
  /** For each collection the number of its rows, and the last key that `append` has used. */
  readonly collections?: Readonly<Record<string, { readonly size: number; readonly last: number }>>;
  /** Its values in the indexes that it is in. */
  readonly indexes?: Readonly<Record<string, IndexValue>>;
  /** Time of its alarm, in milliseconds since 1970. */
  readonly wakeAt?: number;
  /** Time at which it is removed, in milliseconds since 1970. */
  readonly expireAt?: number;
  /** The object's first 100 timers by name. Absent if there are none. */
  readonly timers?: readonly ObjectTimer[];
  /** Set if it has more timers than these. */
  readonly hasMoreTimers?: true;
  /** The object's first 100 unfinished effects. Absent if there are none. */
  readonly effects?: readonly OpenEffect[];
  /** Number of all unfinished effects. Absent if there are none. */
  readonly effectCount?: number;
  /** The first 100 messages that have arrived and not run yet. */
  readonly waiting: readonly { readonly name: string; readonly args: readonly unknown[] }[];
  /** Number of all such messages. */
  readonly waitingCount: number;
  /** The first 100 of its tasks (alarm, messages, timers, effects) whose last run has thrown. */
  readonly failing: readonly ObjectFailure[];
  /** Number of all such tasks. */
  readonly failingCount: number;
  /**
   * The object's last 100 effects that have failed permanently without a `failed` handler, newest first. Absent if
   * there are none.
   */
  readonly givenUp?: readonly ObjectFailure[];
  /** Number of all such effects that are still listed. Absent if there are none. */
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

/** Maximum number of outcomes in an entry: a position is one byte. */
export const OUTCOMES_MAX = 255;
/** A page of an export or import ends when it reaches one of these. One outcome is left for the answer of an import. */
export const PAGE = { bytes: 256 * 1024, records: OUTCOMES_MAX - 1, rows: 4_096 } as const;

/** Names alarms, messages, timers and effects. A field that is left out matches all. */
export interface TaskSelection {
  readonly type?: string | undefined;
  readonly key?: string | undefined;
  /** Name of a command or effect, or "alarm". */
  readonly name?: string | undefined;
}

export interface TaskRepair extends TaskSelection {
  /**
   * `drop` removes failing tasks. `dropAll` also removes unfinished messages and effects. `dropGivenUp` removes only
   * effects that were given up. `remove` removes objects together with their tasks.
   */
  readonly action: "retry" | "drop" | "dropAll" | "dropGivenUp" | "remove";
  readonly dryRun: boolean;
  /** `next` of the previous page. */
  readonly from?: Cursor | undefined;
}

interface Cursor {
  readonly afterId: number;
  /**
   * The highest task id that the repair visits. A task that fails again gets a higher id, and so is not visited twice.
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

export type RepairedPage = AmendedCounts & { readonly next: Cursor | undefined };

/** The answer to a delivery. */
export interface Receipt {
  readonly closed: readonly ClosedTarget[];
  /** The highest message number of the sender that the shard has seen; 0 if it cannot rewind. */
  readonly last: number;
}

/**
 * An object, or without `key` a whole type, that refuses messages from senders whose kind (`Sender` in
 * nodehost/objects/run/backpressure.ts) is `stops` or lower.
 */
export interface ClosedTarget {
  readonly type: string;
  readonly key?: string;
  readonly stops: number;
}

/**
 * A page of an import. A record with `ifRevision` has a page of its own, so that the count of written objects reveals
 * its result.
 */
export interface ImportPage {
  readonly records: readonly EncodedRecord[];
  readonly replace: boolean;
  /** Needs feature level 8. */
  readonly mode?: ImportMode | undefined;
}

/** What clients, the gRPC service and hosts know of an operation. */
export interface OperationSpec<Argument = unknown, Result = unknown> {
  /**
   * The role that the caller needs. Only an operation that is checked by `authorize`, or reveals nothing, may have role
   * data.
   */
  readonly role: "data" | "operate" | "admin";
  /** The feature level to which the shard is raised first. If the deployment lacks it, the call gets DL_ERR_VERSION. */
  readonly level?: 3 | 4 | 7 | 8;
  /** A web server may send it on behalf of a user. It must pass `authorize`. */
  readonly isOpenToBrowsers?: true;
  /** The gRPC service refuses it for a shard of another app, even on a host without objects. */
  readonly checksApp?: true;
  /**
   * Reads the bytes of a peer. What only a definition can check, such as the rows of a record, is left to the handler.
   */
  parse(args: Uint8Array): Argument;
  /** Default: `encodeValue`. */
  encode?(argument: Argument): Uint8Array;
  /** Never set. It only carries the type of the result. */
  readonly result?: Result;
}

function operation<Argument, Result>(spec: OperationSpec<Argument, Result>): OperationSpec<Argument, Result> {
  return spec;
}

type ObjectName = { readonly type: string; readonly key: string };
type After<Key = string> = { readonly after: Key | undefined };

/** The names are on the wire. A host that lacks one answers with the reason `unknownOperation`. */
export const OPERATIONS = {
  /** The name by which the host knows the caller. */
  caller: operation<readonly [], string | undefined>({ role: "data", parse: () => [] }),
  /** This operation and the next one query a host, which needs no replica of the shard that the call names. */
  failedCalls: operation<{ readonly shardIds: readonly ShardId[] }, readonly EncodedFailure[]>({
    role: "admin",
    parse: fields(({ shardIds }) => ({ shardIds: Array.isArray(shardIds) ? shardIds : [] })),
  }),
  /** The commands and queries of an app, by type. Empty if the host runs no replica of it. */
  methods: operation<{ readonly app: string }, ReadonlyMap<string, ReadonlySet<string>>>({
    role: "admin",
    parse: fields(({ app }) => ({ app: nameOf(app) })),
  }),

  find: operation<FindRequest, FoundPage>({ role: "data", parse: parseFind }),
  follow: operation<PageRequest, FollowedPage>({
    role: "data",
    isOpenToBrowsers: true,
    parse: parseFollow,
  }),
  /** `exists` on behalf of a user, for which a web server needs only role web. Hosts before 0.5 lack it. */
  exists: operation<ObjectName, boolean>({ role: "admin", isOpenToBrowsers: true, parse: fields(objectNameOf) }),
  /** A call that an effect makes. The operation returns the object's answer. */
  inside: operation<InsideMessage, unknown>({
    role: "admin",
    parse: parseInside,
    encode: (message) => writeInsideMessage(new ValueWriter(), message).finish(),
  }),
  /**
   * Makes the runner handle an expired object before other tasks, and resolves when that is done. Hosts before 0.4 lack
   * this operation.
   */
  expire: operation<ObjectName, undefined>({ role: "admin", parse: fields(objectNameOf) }),
  /** An entry with messages of another shard. */
  deliver: operation<Uint8Array, Receipt>({ role: "admin", parse: parseDelivery }),
  /** An entry with the claims and reports of attempts that began in a shard from which this one was split. */
  attempts: operation<Uint8Array, InheritedAttempts>({ role: "admin", level: 4, parse: parseDelivery }),

  status: operation<undefined, ObjectShardStatus>({ role: "operate", parse: () => undefined }),
  /** Lists keys even if the module lacks the type. An empty page is the last. */
  keys: operation<KeyPage, readonly string[]>({ role: "admin", parse: fields(keyPageOf) }),
  /** Those keys of one page of `keys` whose objects are too new for every replica. Hosts before 0.5 lack it. */
  refused: operation<KeyPage, { readonly page: readonly string[]; readonly next: string | undefined }>({
    role: "admin",
    parse: fields(keyPageOf),
  }),
  /**
   * Given-up effects are included only on request, because clients before 0.4 would pass them on with undecoded
   * arguments.
   */
  inspect: operation<ObjectName & { readonly withGivenUp?: boolean }, EncodedInspection>({
    role: "admin",
    parse: fields((given) => ({ ...objectNameOf(given), withGivenUp: given["withGivenUp"] === true })),
  }),
  failing: operation<TaskSelection, FailingPage>({ role: "admin", parse: fields((given) => given) }),
  amend: operation<TaskRepair, RepairedPage>({ role: "admin", level: 3, parse: fields(repairOf) }),

  /** An empty page is the last. */
  export: operation<ExportPage, readonly EncodedRecord[]>({
    role: "admin",
    parse: fields(({ type, after, exact, withStamps, withRevisions, records = PAGE.records, bytes = PAGE.bytes }) => ({
      type: nameOf(type),
      after: text(after),
      exact: exact === true,
      withStamps: withStamps === true,
      withRevisions: withRevisions === true,
      records: countOf(records, "the records of a page", EXPORT_PAGES_MAX * PAGE.records),
      bytes: countOf(bytes, "the bytes of a page", EXPORT_PAGES_MAX * PAGE.bytes),
    })),
  }),
  /** The next rows of a large collection. An empty page is the last. `version` is that in the object's record. */
  rows: operation<Followed & After<RowKey> & { readonly version?: number | undefined }, readonly EncodedRow[]>({
    role: "admin",
    parse: fields((given) => ({
      ...objectNameOf(given),
      collection: nameOf(given["collection"]),
      after: given["after"] as RowKey | undefined,
      version: given["version"] === undefined ? undefined : countOf(given["version"], "version"),
    })),
  }),
  /** The next timers of an object that has many. */
  timers: operation<ObjectName & After & Pick<ExportPage, "withStamps">, TimerPage>({
    role: "admin",
    parse: fields((given) => ({
      ...objectNameOf(given),
      after: text(given["after"]),
      withStamps: given["withStamps"] === true,
    })),
  }),
  import: operation<ImportPage, PageResult>({ role: "admin", parse: fields(importPageOf) }),
  /** Resolves to undefined below feature level 8. Hosts before 0.8 lack this operation and the next three. */
  importState: operation<ImportId, ImportState | undefined>({ role: "admin", parse: fields(importIdOf) }),
  /** Records the progress of an import. An empty `progress` deletes the record. */
  noteImport: operation<ImportId & Pick<ImportState, "progress">, undefined>({
    role: "admin",
    level: 8,
    parse: fields((given) => ({ ...importIdOf(given), progress: progressOf(given["progress"]) })),
  }),
  /** Lists the objects whose timers an import has suspended. An empty page ends the list. */
  heldObjects: operation<After<ObjectName>, readonly ObjectName[]>({
    role: "admin",
    parse: fields(({ after }) => ({ after: isPlain(after) ? objectNameOf(after) : undefined })),
  }),
  /** Resumes the timers that an import has suspended. It returns the objects with too many timers for one call. */
  releaseObjects: operation<{ readonly objects: readonly ObjectName[] }, readonly ObjectName[]>({
    role: "admin",
    level: 8,
    parse: fields(({ objects }) => ({ objects: pageOf(objects).map((one) => objectNameOf(Object(one))) })),
  }),
  /**
   * Makes the checks of `import`, and writes no object. Hosts before 0.4 lack it. Resolves to true for a record with
   * `ifRevision`, which hosts before 0.7 would ignore.
   */
  checkImport: operation<ImportPage, true | undefined>({ role: "admin", parse: fields(importPageOf) }),
  /** What an import would replace. Hosts before 0.4 lack it. */
  sizes: operation<
    { readonly objects: readonly ObjectName[]; readonly withEffects?: boolean; readonly withReplies?: boolean },
    readonly CollectionSizes[]
  >({
    role: "admin",
    parse: fields(({ objects, withEffects, withReplies }) => ({
      objects: pageOf(objects).map((one) => objectNameOf(Object(one))),
      withEffects: withEffects === true,
      withReplies: withReplies === true,
    })),
  }),
  /**
   * Stores rows for an object that an import writes later. Parts count from 0. With `rowVersion` it checks that rows may
   * have this version, and resolves to true. Hosts before 0.4 ignore that, and the versions of rows.
   */
  stage: operation<
    Omit<Followed, "key"> &
      Pick<EncodedCollection, "isRetired"> & {
        readonly id: string;
        readonly part: number;
        readonly rows: readonly EncodedRow[];
        readonly rowVersion?: unknown;
      },
    true | undefined
  >({
    role: "admin",
    level: 3,
    parse: fields(({ type, collection, id, part = 0, rows, isRetired, rowVersion }) => ({
      rowVersion,
      type: nameOf(type),
      collection: nameOf(collection),
      ...(isRetired === true && { isRetired }),
      id: nameOf(id),
      part: countOf(part, "part"),
      rows: list(rows, `the rows of ${nameOf(collection)}`),
    })),
  }),
  /**
   * Adds timers to an object that an import has written. Without `key` it only checks them. `missingPages` is the number of
   * pages after this one. With it the timers are held, and are ignored unless they are the next page of a held object.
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
    level: 3,
    parse: fields(({ type, key, timers, missingPages }) => ({
      missingPages: missingPages === undefined ? undefined : countOf(missingPages, "missingPages"),
      type: nameOf(type),
      key: text(key),
      timers: list(timers, `the timers of ${nameOf(type)}`),
    })),
  }),

  /** Sets the bound of the change log, and resolves to it. 0 turns the log off. Hosts before 0.7 lack these two. */
  changeLog: operation<number | true, number>({ role: "admin", parse: parseBound }),
  /** The next page of the change feed. A watch of this name takes a position, and tells when there is a further page. */
  changes: operation<ChangesRequest, ChangesPage<EncodedChange>>({
    role: "admin",
    parse: fields(({ position, firstSlot, lastSlot, types, asRecords, ...others }) => ({
      ...parseBacklogRequest(others),
      position: position instanceof Uint8Array ? position : undefined,
      firstSlot: countOf(firstSlot, "firstSlot"),
      lastSlot: countOf(lastSlot, "lastSlot"),
      types: types === undefined ? undefined : list(types, "types").map(nameOf),
      asRecords: asRecords === true,
    })),
  }),

  /** Refuses deliveries until `release`, or for about `forMs`. It cancels any other hold. */
  hold: operation<Hold, undefined>({ role: "admin", level: 3, checksApp: true, parse: fields(holdOf) }),
  /** Resolves to true if the hold lasted without interruption until this release. */
  release: operation<Pick<Hold, "id"> & Partial<Hold>, boolean>({ role: "admin", level: 3, parse: fields(holdOf) }),
  /** Ends the pause of a restored keyspace. */
  resume: operation<undefined, undefined>({ role: "admin", level: 3, checksApp: true, parse: () => undefined }),

  /** The three steps of a split (split.ts). Repeat `freeze` until it returns the sealed index. */
  freeze: operation<SplitOrder, Freezing>({ role: "admin", level: 4, checksApp: true, parse: fields(splitOrderOf) }),
  /** Opens a child, or the parent of an aborted split. A `freeze` of this split that arrives later does nothing. */
  thaw: operation<SplitOrder, undefined>({ role: "admin", level: 4, parse: fields(splitOrderOf) }),
  /** Drops the objects of a sealed shard, which then forwards their calls. */
  retire: operation<RetireOrder, undefined>({ role: "admin", level: 4, parse: fields(retireOrderOf) }),
} as const;

export type OperationName = keyof typeof OPERATIONS;

/** The argument and the result of each operation. */
export type Operations = {
  readonly [Name in OperationName]: (typeof OPERATIONS)[Name] extends OperationSpec<infer Argument, infer Result>
    ? readonly [Argument, Result]
    : never;
};

export type Operate = <Name extends OperationName>(
  shardId: ShardId,
  name: Name,
  argument: Operations[Name][0],
) => Promise<Operations[Name][1]>;

/** Undefined for a name that this version does not know. */
export function operationSpec(name: string): OperationSpec | undefined {
  return Object.hasOwn(OPERATIONS, name) ? OPERATIONS[name as OperationName] : undefined;
}

export function operationCall<Name extends OperationName>(
  shardId: ShardId,
  name: Name,
  argument: Operations[Name][0],
): ObjectCall {
  const spec: OperationSpec = OPERATIONS[name];
  return { shardId, type: OPERATION_TYPE, key: "", name, args: spec.encode?.(argument) ?? encodeValue(argument, name) };
}

/** Returns a function that calls operations through `send`, and decodes their results. */
export function operateWith(send: (call: ObjectCall) => Promise<ObjectAnswer>): Operate {
  return async (shardId, name, argument) =>
    decodeValue((await send(operationCall(shardId, name, argument))).value) as Operations[typeof name][1];
}

/** Returns the parser of an argument that is an object. */
function fields<Argument>(read: (given: Plain) => Argument): (args: Uint8Array) => Argument {
  return (args) => {
    const value = decodeValue(args);
    return read(isPlain(value) ? value : {});
  };
}

function text(value: unknown): string | undefined {
  return typeof value === "string" ? value : undefined;
}

/** Anything but a string becomes "", which names nothing. */
function nameOf(value: unknown): string {
  return text(value) ?? "";
}

function list<Item>(value: unknown, what: string): readonly Item[] {
  if (!Array.isArray(value)) throw invalid(`${what} must be a list`);
  return value;
}

function objectNameOf({ type, key }: Plain): ObjectName {
  return { type: nameOf(type), key: nameOf(key) };
}

type KeyPage = After & { readonly type: string; readonly prefix?: string };

function keyPageOf({ type, after, prefix }: Plain): KeyPage {
  return { type: nameOf(type), after: text(after), prefix: nameOf(prefix) };
}

function pageOf<Item>(given: unknown): readonly Item[] {
  const records = list<Item>(given, "the records of an import");
  if (records.length > OUTCOMES_MAX)
    throw invalid(`a page of an import has ${records.length} records, at most ${OUTCOMES_MAX}`);
  return records;
}

function importPageOf({ records, replace, mode }: Plain): ImportPage {
  return {
    records: pageOf(records),
    replace: replace === true,
    mode: isPlain(mode) ? { holdsAll: mode["holdsAll"] === true, keepWork: mode["keepWork"] === true } : undefined,
  };
}

function importIdOf({ key, checksum }: Plain): ImportId {
  checkKey(key);
  return { key, checksum: countOf(checksum, "the checksum of an import") };
}

function progressOf(given: unknown): string {
  if (typeof given === "string" && /^[ -~]{0,64}$/.test(given)) return given;
  throw invalid("the progress of an import must be a string of at most 64 ASCII characters");
}

function repairOf(given: Plain): TaskRepair {
  const { action, type, key, name } = given;
  const isAction = ["retry", "drop", "dropAll", "dropGivenUp", "remove"].some((known) => known === action);
  const isNamed = [type, key, name].every((part) => part === undefined || typeof part === "string");
  if (isAction && isNamed && (action === "retry" || type !== undefined)) return given as Plain & TaskRepair;
  throw invalid("drop and remove need a type of objects, and type, key and name must be strings");
}

type Hold = { readonly id: string; readonly forMs: number };
const HOLD_MAX_MS = 3_600_000;

function holdOf({ id, forMs = 0 }: Plain): Hold {
  if (typeof id === "string" && typeof forMs === "number" && forMs >= 0 && forMs <= HOLD_MAX_MS) return { id, forMs };
  throw invalid(`a hold needs an id, and a time of at most ${HOLD_MAX_MS} ms`);
}

function parseBound(args: Uint8Array): number | true {
  const bound = decodeValue(args);
  return bound === true || countOf(bound, "the size of the change log", LIMITS.changeLogBytesMax);
}

function parseDelivery(args: Uint8Array): Uint8Array {
  const entry = decodeValue(args);
  if (entry instanceof Uint8Array) return entry;
  throw invalid("the argument of deliver and attempts must be a Uint8Array with an encoded log entry");
}

function parseInside(args: Uint8Array): InsideMessage {
  try {
    return readInsideMessage(new ValueReader(args));
  } catch {
    throw invalid("the call of an effect cannot be read");
  }
}

/**
 * Decodes the request of `find` or `follow`. Any caller with role data can send these, so even undecodable bytes are
 * reported as an invalid argument.
 */
function readerFields(args: Uint8Array, texts: readonly string[], optionalTexts: readonly string[] = []): Plain {
  let given: Plain;
  try {
    given = fields((plain) => plain)(args);
  } catch (error) {
    throw invalid(`the request of find or follow cannot be read: ${errorText(error)}`);
  }
  const names = [...texts, ...optionalTexts.filter((name) => given[name] !== undefined)];
  const wrong = names.find((name) => typeof given[name] !== "string");
  if (wrong !== undefined) throw invalid(`${wrong} of find or follow must be a string`);
  return given;
}

function parseFind(args: Uint8Array): FindRequest {
  const given = readerFields(args, ["type", "index"], ["from", "to", "query"]);
  const limit = countOf(given["limit"], "the size of a page", PAGE_HITS);
  return { ...(given as Plain & FindRequest), reverse: given["reverse"] === true, limit };
}

function parseFollow(args: Uint8Array): PageRequest {
  const given = readerFields(args, ["type", "key", "collection"]);
  checkKey(given["key"]);
  if (given["last"] !== undefined) countOf(given["last"], "last of follow", LAST_ROWS_MAX);
  return { ...(given as Plain & Followed), after: countOf(given["after"] ?? 0, "after of follow") };
}
