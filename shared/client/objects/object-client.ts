/**
 * The interface of a client of objects. `connect` and `open` return such a client, and `TestObjects` implements the
 * interface.
 */

import type { ChangeBatch, ChangesOptions, ObjectChange } from "../../objects/changes.js";
import type { ObjectDefinition, ObjectHandle, ObjectWatch } from "../../objects/define.js";
import type { FindOptions, Hit, IndexName } from "../../objects/find.js";
import type { CollectionName, FollowedRow } from "../../objects/follow.js";
import type {
  AmendedCounts,
  FailureReport,
  ObjectInspection,
  ObjectRecord,
  ObjectShardStatus,
  TaskSelection,
} from "../../objects/operations.js";
import type { IndexInput } from "../../objects/order.js";
import type { ClientCallOptions } from "../index.js";
import type { Attachment, WebServer } from "../web/gateway/attach.js";
import type { AttachOptions } from "../web/gateway/options.js";
import type { FeedOptions, FullRecordChangeBatch } from "./feed-reader.js";
import type { ClientFollowOptions, HandleOptions } from "./object-options.js";
import type { ImportCounts, ImportOptions } from "./transfer.js";

/**
 * A client for the objects of one keyspace. `connect` returns it, and one is enough for a whole process. In a test, use
 * `TestObjects` instead.
 */
export interface ObjectClient {
  /**
   * Returns the handle (a typed stub) of one object, whose commands and queries are asynchronous methods. This call
   * sends nothing: an object exists from its first command on.
   *
   * `type` is the object's definition. A program that does not load the definition passes the type's name instead, and
   * gives the compiler the definition as a type argument: `object<typeof Account>("account", "alice")`.
   *
   * A method rejects with the `Refusal` that the object threw, or with an OpError. Each command is applied once,
   * although it may be sent to several hosts. Only the outcome `unknown` leaves it open whether the command was
   * applied.
   *
   * @example
   * ```ts
   * import type { ObjectClient } from "drumline/objects";
   * import { Account } from "./account.js";
   *
   * declare const drumline: ObjectClient; // from connect() or open()
   * const alice = drumline.object(Account, "alice");
   * await alice.deposit(100); // a command
   * console.log(await alice.balance()); // a query
   * await drumline.object(Account, "alice", { idempotencyKey: "order-17" }).withdraw(30); // safe to repeat
   * ```
   */
  object<Definition extends ObjectDefinition>(
    type: string | Definition,
    key: string,
    options?: HandleOptions,
  ): ObjectHandle<Definition>;

  /**
   * Resolves to true if `keys` would yield this key: a command has stored the object, and it is neither removed nor
   * expired. The check is a linearizable read that creates nothing. `authorize` is called in the same way as for
   * `keys`. If the option `caller` is set, `authorize` is called in that user's name, and gets this key, the name
   * "exists" and the object's state.
   *
   * @example
   * ```ts
   * import type { ObjectClient } from "drumline/objects";
   * import { Account } from "./account.js";
   *
   * declare const drumline: ObjectClient; // from connect() or open()
   * if (!(await drumline.exists(Account, "alice"))) console.log("no such account");
   * ```
   */
  exists(
    type: string | ObjectDefinition,
    key: string,
    options?: ClientCallOptions & { readonly caller?: string | undefined },
  ): Promise<boolean>;

  /**
   * Yields the keys of all objects of a type. An object that is created or deleted meanwhile may be missing. Listing a
   * type that the application no longer defines needs role admin.
   */
  keys(definition: string | ObjectDefinition, options?: ClientCallOptions): AsyncGenerator<string>;

  /**
   * Queries a secondary index: yields the objects of a type in the order of their index values, and then of their keys.
   * `type` is the definition, or its name.
   *
   * Each page of a shard is a separate linearizable read. So an object that changes between two pages may be missing or
   * come twice. While the index is being filled, `find` waits. It fails with DL_ERR_INDEX_NOT_READY after the client's
   * `timeoutMs`.
   *
   * @example
   * ```ts
   * import type { ObjectClient } from "drumline/objects";
   * import { Account } from "./account.js";
   *
   * declare const drumline: ObjectClient; // from connect() or open()
   * for await (const { key, value } of drumline.find(Account, "byBalance", { from: 1_000, limit: 10 })) {
   *   console.log(key, value);
   * }
   * ```
   */
  find<
    Definition extends ObjectDefinition,
    Name extends IndexName<Definition> = IndexName<Definition>,
    Query extends (keyof Definition["queries"] & string) | undefined = undefined,
  >(
    type: Definition | string,
    index: Name,
    options?: FindOptions<Query, IndexInput>,
  ): AsyncGenerator<Hit<Definition, Name, Query>>;

  /**
   * Subscribes to the rows that are appended to a collection. It yields each row once and in order: first the stored
   * rows, and then new rows as they arrive. Rows that are deleted before the reader gets them are left out. The
   * collection needs `follow: true`.
   *
   * Fails with DL_ERR_OBJECT_REPLACED if the object was removed and created again. To resume later, pass the `cursor`
   * of the last row as `after`. With `caller` it reads in the name of a user, as `object` does.
   *
   * @example
   * ```ts
   * import type { ObjectClient } from "drumline/objects";
   * import { Room } from "./room.js";
   *
   * declare const drumline: ObjectClient; // from connect() or open()
   * for await (const { key, value } of drumline.follow(Room, "lobby", "messages", { after: 120 })) {
   *   console.log(key, value.text);
   * }
   * ```
   */
  follow<Definition extends ObjectDefinition, Name extends CollectionName<Definition> = CollectionName<Definition>>(
    type: Definition | string,
    key: string,
    collection: Name,
    options?: ClientFollowOptions,
  ): ObjectWatch<FollowedRow<Definition, Name>>;

  /**
   * Adds a WebSocket gateway to the application's own web server, through which web pages call, watch and follow
   * objects with `drumline/browser`.
   *
   * Each call is made in the name of the user that `authenticate` returns. To call in a user's name, this client needs
   * role web. Throws DL_ERR_INVALID_ARGUMENT.
   *
   * @example
   * ```ts
   * import { createServer, type IncomingMessage } from "node:http";
   * import type { ObjectClient } from "drumline/objects";
   * import { Room } from "./room.js";
   *
   * declare const drumline: ObjectClient; // from connect() or open()
   * declare function userNameOf(request: IncomingMessage): Promise<string | undefined>; // your login
   * const server = createServer().listen(8080);
   * drumline.attach(server, { path: "/objects", types: [Room], authenticate: userNameOf });
   * ```
   */
  attach(server: WebServer, options: AttachOptions): Attachment;

  /**
   * Resolves to the status of each shard: its numbers of objects, alarms and messages, and the versions of its object
   * types. Needs role operate.
   */
  status(): Promise<ObjectShardStatus[]>;

  /**
   * Resolves to one object as it is stored, with its alarm and its waiting and failing messages. It runs no code of the
   * application. Needs role admin.
   */
  inspect(type: string, key: string): Promise<ObjectInspection>;

  /**
   * Resolves to the failing alarms and messages, and the calls that have failed recently, with their exceptions and
   * arguments. Needs role admin.
   */
  errors(selection?: TaskSelection): Promise<FailureReport>;

  /**
   * Yields all objects, or those of one type. They are read page by page, not as a consistent snapshot. With
   * `revisions`, the record with each object's state has a `revision`. An import that gets this value as `ifRevision`
   * replaces the object only if it still has that revision. Needs role admin.
   *
   * An export has no pending messages or unfinished effects. While there are any, it fails with `DL_ERR_UNSAFE`, unless
   * `force` or `revisions` is set.
   */
  export(
    type?: string,
    options?: { readonly revisions?: boolean; readonly force?: boolean },
  ): AsyncGenerator<ObjectRecord>;

  /**
   * Creates objects with these states, rows and alarms. Existing objects are kept, unless `replace` is set. Needs role
   * admin.
   *
   * If `objects` is an array, it is checked completely before anything is written. Any other source is checked while it
   * is written, so call with `dryRun` first. An error names the record and the number of objects written.
   *
   * In an empty keyspace, imported timers, alarms and expiries are suspended until all objects are in place. They stay
   * suspended if the import fails, so repeat a failed import.
   */
  import(objects: AsyncIterable<ObjectRecord> | Iterable<ObjectRecord>, options?: ImportOptions): Promise<ImportCounts>;

  /**
   * Runs failing alarms and messages again now, and resolves to their number. Needs role admin.
   *
   * With `givenUp` it instead runs the messages and other tasks that were refused, which `errors` reports as `givenUp`.
   */
  retry(
    selection?: TaskSelection,
    options?: { readonly givenUp?: boolean; readonly dryRun?: boolean },
  ): Promise<number>;

  /**
   * Discards failing alarms and messages permanently, and resolves to their number. Needs role admin.
   *
   * With `waiting` it also discards messages that have arrived and not run yet. With `givenUp` it only clears the list
   * of work that was given up, which `errors` reports as `givenUp`.
   */
  drop(
    selection: TaskSelection & { readonly type: string },
    options?: { readonly waiting?: boolean; readonly givenUp?: boolean; readonly dryRun?: boolean },
  ): Promise<number>;

  /**
   * Removes one object, or all of a type, with their alarms and the messages that have arrived for them. This method
   * runs no application code, so it works even if the type is gone or its `migrate` throws. Needs role admin.
   */
  remove(
    target: { readonly type: string; readonly key: string } | { readonly type: string; readonly all: true },
    options?: { readonly dryRun?: boolean },
  ): Promise<AmendedCounts>;

  /**
   * Like `keys`, but it does not need the type's definition, and does not call its `authorize`. Needs role admin.
   * @internal
   */
  storedKeys(type: string, prefix?: string, onlyRefused?: boolean): AsyncGenerator<string>;

  /**
   * Closes all connections, including those of browser clients. Open calls end with outcome `unknown`, and watches end.
   */
  close(): void;
}

/**
 * An `ObjectClient` with the change feed. `connect` and `open` return a `FeedClient`, and `TestObjects` implements it.
 */
export interface FeedClient extends ObjectClient {
  /**
   * The change feed: yields every existing object and row, and then their changes. A reader that applies the batches in
   * order ends up with the same data as the keyspace. A change may come twice, and intermediate states may be left out.
   *
   * Needs role admin, and a keyspace with a change log. Fails with DL_ERR_CURSOR_EXPIRED if it cannot continue without
   * a gap. In that case, delete your copy of the data, and start again without `after`. After an error with
   * `retryable`, start again with the last cursor.
   *
   * @example
   * ```ts
   * import type { FeedClient } from "drumline/objects";
   * import { Account } from "./account.js";
   *
   * declare const drumline: FeedClient; // from connect() or open()
   * const balances = new Map<string, number>();
   * for await (const { changes, caughtUp } of drumline.changes({ types: [Account] })) {
   *   for (const change of changes) {
   *     if (change.removed) balances.delete(change.key);
   *     else balances.set(change.key, change.state.balance);
   *   }
   *   if (caughtUp) break;
   * }
   * ```
   */
  changes<Type extends ObjectDefinition | string = string>(
    options?: ChangesOptions<Type>,
  ): ObjectWatch<ChangeBatch<ObjectChange<Type>>>;

  /**
   * Like `changes`, but each change has all the fields of an export, and a batch may have a `mark` for point-in-time
   * recovery. @internal
   */
  recordChanges(options?: FeedOptions): AsyncGenerator<FullRecordChangeBatch>;

  /**
   * Sets the size limit of each shard's change log: 0 turns the log off, and `true` turns it on or keeps its current
   * limit. Resolves to the lowest limit among the shards.
   * @internal
   */
  setChangeLog(bound: number | true): Promise<number>;
}

/**
 * The keyspaces of a deployment, reached over one set of connections. `connectKeyspaces` returns it, and the client
 * that `connect` returns has its methods too.
 */
export interface Keyspaces {
  /**
   * Resolves to the client of a keyspace. It opens no connection, and the client is cached, so you can call this method
   * for each request. The `close` of that client ends only its own watches and browser connections, and the next call
   * of `keyspace` returns a new client.
   *
   * Waits up to `timeoutMs` for a keyspace that is being created. Rejects with DL_ERR_KEYSPACE_NOT_FOUND if there is no
   * such keyspace.
   */
  keyspace(name: string, options?: ClientCallOptions): Promise<FeedClient>;

  /** Closes all connections, and the clients of all keyspaces. */
  close(): void;
}
