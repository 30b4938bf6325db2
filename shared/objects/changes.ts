/**
 * The types of the change feed: what its readers receive, and the requests and answers between a client and a shard.
 */
import type { CollectionDefinition } from "./collection.js";
import type { ObjectDefinition } from "./define.js";
import type { FeedBacklogAnswerFields, FeedBacklogRequestFields } from "./feed-backlog.js";
import type { RowKey } from "./order.js";

/** Where `changes` begins, what it delivers, and when it ends. */
export interface ChangesOptions<Type extends ObjectDefinition | string = ObjectDefinition | string> {
  /**
   * The `cursor` of the last batch that the reader has applied. Default: the feed begins with every existing object and
   * row.
   */
  readonly after?: string | undefined;
  /** Definitions or names of the types to deliver. Default: all types. */
  readonly types?: readonly Type[] | undefined;
  /** Aborting this signal ends the iteration without an error. */
  readonly signal?: AbortSignal | undefined;
}

/** One step of the change feed. Apply `changes`, and then save `cursor`. */
export interface ChangeBatch<Change = ObjectChange> {
  /** Each object occurs at most once. The list may be empty. */
  readonly changes: readonly Change[];
  /** Pass it as `after` to continue after this batch. */
  readonly cursor: string;
  /** True if the feed has now delivered every change that was acknowledged before the reader asked for this batch. */
  readonly caughtUp: boolean;
}

/** The change of one object. `Type` is its definition, or `string` if only its name is known. */
export type ObjectChange<Type = string> =
  | RemovedObject
  | (Type extends ObjectDefinition<infer State, unknown, unknown, unknown, infer Collections>
      ? ChangedObject<State, Collections>
      : ChangedObject);

/** An object that does not exist any more. Its rows are gone with it. The reader may never have seen it. */
export interface RemovedObject {
  readonly type: string;
  readonly key: string;
  /** A log index of the object's shard at which the object did not exist. */
  readonly revision: number;
  readonly removed: true;
}

/** An item of the change feed for an object that exists, as opposed to a `RemovedObject`. */
export interface ChangedObject<State = unknown, Collections = unknown> {
  readonly type: string;
  readonly key: string;
  /**
   * Log index of the object's last change. The feed may deliver the same revision several times with different rows,
   * because an object with many changed rows is spread over several batches.
   */
  readonly revision: number;
  readonly removed: false;
  /** The version of the type whose format `state` has. */
  readonly version: number;
  /** The whole state as a query sees it: migrated, and with the fields that were added to `initial`. */
  readonly state: State;
  /** The collections that have changed, by name. */
  readonly collections: unknown extends Collections
    ? Readonly<Record<string, ChangedRows>>
    : {
        readonly [Name in keyof Collections]?: ChangedRows<
          Collections[Name] extends CollectionDefinition<infer Value> ? Value : unknown
        >;
      };
}

/** The changes of one collection. Apply `cleared` first. No key is both in `set` and in `deleted`. */
export interface ChangedRows<Value = unknown> {
  /** If true, delete all rows from your copy of this collection. */
  readonly cleared: boolean;
  /** Rows as a query sees them, each with the version of the type whose format it has. */
  readonly set: readonly { readonly key: RowKey; readonly value: Value; readonly version: number }[];
  readonly deleted: readonly RowKey[];
}

/** The change log of one shard. */
export interface ChangeLogStatus {
  /** The configured maximum size. The log is trimmed in pieces, so it can be a few KiB larger. */
  readonly bytesMax: number;
  readonly bytes: number;
  /** The log has every change after this time, in milliseconds since 1970. */
  readonly sinceMs: number;
}

/** A client's request for the next changes of one shard. */
export interface ChangesRequest extends FeedBacklogRequestFields {
  /**
   * The `position` of the previous page. After a split, that page may have come from an ancestor of this shard: its
   * parent, its parent's parent, and so on.
   *
   * To start a new feed, pass undefined. The shard then answers with an empty page, whose `position` is the beginning
   * of a listing of all existing objects.
   */
  readonly position: Uint8Array | undefined;
  /**
   * The shard's range of slots (keys are hashed to slots). The range is needed because after a split, the change log of
   * each new shard also contains items of the other new shard.
   */
  readonly firstSlot: number;
  readonly lastSlot: number;
  readonly types: readonly string[] | undefined;
  /** If true, each change also has the other fields of an exported object, such as its timers and alarm. */
  readonly asRecords: boolean;
  /** If true, even records have their states and rows as a query sees them, and not as they are stored. */
  readonly migrates?: boolean | undefined;
}

/** A shard's answer to a `ChangesRequest`: the next changes, and the position from which to continue. */
export interface ChangesPage<Change> extends FeedBacklogAnswerFields {
  readonly changes: readonly Change[];
  readonly position: Uint8Array;
  /** True if, after this page, the reader has the shard's exact state at the time of the read. */
  readonly isAtEnd: boolean;
}
