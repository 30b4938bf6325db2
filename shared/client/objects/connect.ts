/**
 * `connect`: calls replicated objects from any Node program. The addresses of some hosts are enough: these hosts know
 * which shards have the objects, and which hosts have the shards.
 */

import { Access, type ClientAccess } from "../../access/index.js";
import { CALL_OPTIONS, OptionCheck } from "../../access/option-check.js";
import { invalid } from "../../codec/arguments.js";
import { isApiAddress, splitList } from "../../codec/host-port.js";
import type { Names } from "../../codec/option-names.js";
import { slotOf } from "../../codec/slots.js";
import { copyError, isOpError, OpError } from "../../errors.js";
import { type Attachment, attach, type WebServer } from "../../gateway/attach.js";
import type { AttachOptions } from "../../gateway/options.js";
import {
  checkKey,
  isObjectDefinition,
  type ObjectDefinition,
  type ObjectHandle,
  type ObjectWatch,
} from "../../objects/define.js";
import { type FindOptions, findIn, type Hit, type IndexName } from "../../objects/find.js";
import { type CollectionName, type FollowedRow, followIn, positionOf } from "../../objects/follow.js";
import { type HandleTransport, handleOf } from "../../objects/handle.js";
import type { Message } from "../../objects/message.js";
import type {
  AmendedCounts,
  FailureReport,
  ObjectInspection,
  RepairedPage,
  TaskRepair,
  TaskSelection,
} from "../../objects/operations.js";
import { type ObjectRecord, type ObjectShardStatus, operateWith, operationCall } from "../../objects/operations.js";
import type { IndexInput } from "../../objects/order.js";
import type { ObjectAnswer } from "../../objects/port.js";
import { checkKeysOptions, type OnSlip, Slips } from "../../objects/slips.js";
import { decodeValue } from "../../objects/value.js";
import type { ShardId } from "../../types/ids.js";
import type { WatchedValue } from "../../types/watched-value.js";
import { type ClientCallOptions, ShardClient, ShardRegistry } from "../index.js";
import { CallIds } from "./call-ids.js";
import { finders, follower } from "./data-calls.js";
import { isListed } from "./exists.js";
import { namesOf } from "./idempotency-key.js";
import { findFailures, inspectObject, type Links, sendOperation } from "./inspect.js";
import { type ClientFollowOptions, callerIn, checkHandleOptions, type HandleOptions } from "./object-options.js";
import { explain, followerAs, Route, routeAs, routeFor } from "./route.js";
import { SlotMap } from "./slot-map.js";
import {
  exportShard,
  type ImportCounts,
  type ImportOptions,
  type ImportTarget,
  importRecords,
  type Operate,
} from "./transfer.js";

const DEFAULT_TIMEOUT_MS = 10_000;
/** Keys in one page of a listing. */
const PAGE_KEYS = 1_000;

/** Keyspace, time limit and credentials of a connection made by `connect`. */
export interface ConnectOptions extends ClientAccess {
  /** Name of the keyspace that has the objects. Default: the only one of the deployment. */
  readonly keyspace?: string;
  /** Time limit of `connect` and of each call, in milliseconds. Default 10,000. */
  readonly timeoutMs?: number;
}

const CONNECT_OPTIONS: Names<ConnectOptions> = { keyspace: true, timeoutMs: true, tls: true, token: true };

/** See `connect` in nodehost/objects-on-demand.ts, which loads this file at its first call. */
export async function connect(hosts: string | readonly string[], options: ConnectOptions = {}): Promise<ObjectClient> {
  const { keyspace, timeoutMs = DEFAULT_TIMEOUT_MS, tls, token } = options;
  new OptionCheck("connect").names(options, CONNECT_OPTIONS);
  const addresses = typeof hosts === "string" ? splitList(hosts) : hosts;
  const wrong = addresses.find((address) => !isApiAddress(address));
  if (wrong !== undefined) {
    throw new OpError("DL_ERR_INVALID_ADDRESS", `host is ${JSON.stringify(wrong)}, expected host:port`);
  }
  const registry = await ShardRegistry.open(addresses, new Access({ tls, token }), { timeoutMs });
  const client = new ObjectClient(registry, new SlotMap(registry, keyspace), timeoutMs, tls !== undefined);
  try {
    await client.ready();
    return client;
  } catch (error) {
    client.close();
    throw error;
  }
}

function nameOf(type: string | ObjectDefinition): string {
  return isObjectDefinition(type) ? type.name : type;
}

/** Resolves to the name that the hosts find in the certificate or token. It is part of the id of a keyed command. */
async function askCaller(shards: ShardClient, shardId: ShardId, limit: ClientCallOptions): Promise<string | undefined> {
  try {
    return await operateWith((call) => shards.callObject(call, limit))(shardId, "caller", []);
  } catch (error) {
    if (!isOpError(error)) throw error;
    if (error.reason === "unknownOperation") {
      throw new OpError("DL_ERR_VERSION", "with certificates, idempotencyKey needs hosts of version 0.3 or later");
    }
    // The command itself was not sent.
    throw copyError(error, { outcome: "rejected" });
  }
}

/** A client for the objects of one keyspace. Made by `connect`; one is enough for a whole process. */
export class ObjectClient {
  readonly #registry: ShardRegistry;
  readonly #slots: SlotMap;
  readonly #shards: ShardClient;
  readonly #timeoutMs: number;
  readonly #ids: CallIds;
  readonly #route: Route;
  readonly #transport: HandleTransport = { call: this.#call.bind(this), watch: this.#watch.bind(this) };
  readonly #check = new OptionCheck("ObjectClient");
  readonly #slips = new Slips();
  /** The name by which the hosts know this client. Without certificates it has none; otherwise a host must tell it. */
  #identity: { readonly caller: string | undefined } | undefined;
  readonly #attachments = new Set<Attachment>();
  #isClosed = false;

  /** @internal */
  constructor(registry: ShardRegistry, slots: SlotMap, timeoutMs: number, isNamed = false) {
    this.#identity = isNamed ? undefined : { caller: undefined };
    this.#registry = registry;
    this.#slots = slots;
    this.#shards = new ShardClient(registry);
    this.#shards.locate = slots.locate;
    this.#timeoutMs = timeoutMs;
    this.#route = new Route(this.#shards, timeoutMs);
    this.#ids = new CallIds(() => registry.time());
  }

  /** Resolves when all shards are known. @internal */
  async ready(): Promise<void> {
    await this.#shardIds();
  }

  /**
   * Returns the handle (a typed stub) of one object, whose commands and queries are asynchronous methods. This call
   * sends nothing: an object exists from its first command on.
   *
   * `type` is its definition. A program that does not load the definition gives the name instead, and the type for the
   * compiler: `object<typeof Account>("account", "alice")`.
   *
   * A method rejects with the `Refusal` that the object threw, or with an OpError. Each command is applied once,
   * although it may be sent to several hosts. Only after outcome `unknown` may it have been applied or not.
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
  ): ObjectHandle<Definition> {
    if (typeof options !== "object" || options === null) {
      if (options !== undefined)
        this.#check.ignores("the third argument of object, which is not an object with options");
      return handleOf(nameOf(type), key, this.#transport);
    }
    const checked = checkHandleOptions(options);
    const { signal, timeoutMs, caller } = checked;
    const route = caller === undefined ? this.#route : routeFor(caller, this.#shards, this.#timeoutMs);
    return handleOf(nameOf(type), key, {
      call: (message) => this.#callWith(route, message, checked).catch(explain),
      watch: (of, query, left) =>
        this.#watch(of, query, signal ? AbortSignal.any([signal, left]) : left, { route, timeoutMs }),
    });
  }

  /**
   * Resolves to true if `keys` would yield this key: a command has stored the object, and it is neither removed nor
   * expired. It is a linearizable read that creates nothing. `authorize` is asked as for `keys`.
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
  async exists(type: string | ObjectDefinition, key: string, options?: ClientCallOptions): Promise<boolean> {
    checkKey(key);
    this.#check.names(options, CALL_OPTIONS);
    const { timeoutMs = this.#timeoutMs, signal } = options ?? {};
    const limit = { timeoutMs, ...(signal === undefined ? {} : { signal }) };
    const shardId = await this.#shardOf(key);
    return await isListed(key, (range) => this.#shards.listObjects({ shardId, type: nameOf(type), ...range }, limit));
  }

  /**
   * Yields the keys of all objects of a type. An object that is created or deleted meanwhile may be missing. Listing a
   * type that the module no longer has needs role admin.
   */
  keys(definition: string | ObjectDefinition, options?: ClientCallOptions): AsyncGenerator<string> {
    if (options !== undefined) checkKeysOptions(options, Object.keys(CALL_OPTIONS), this.#slips.at(this.keys));
    return this.#keys(definition, options);
  }

  async *#keys(definition: string | ObjectDefinition, options?: ClientCallOptions): AsyncGenerator<string> {
    const type = nameOf(definition);
    let hasBegun = false;
    try {
      for await (const key of this.#listedKeys(type, options)) {
        hasBegun = true;
        yield key;
      }
    } catch (error) {
      const isUnknown = !hasBegun && isOpError(error) && error.code === "DL_ERR_INVALID_ARGUMENT";
      const shards = isUnknown ? await this.status().catch(() => []) : [];
      if (!shards.some(({ objects }) => Object.hasOwn(objects, type))) throw error;
      yield* this.storedKeys(type);
    }
  }

  async *#listedKeys(type: string, options?: ClientCallOptions): AsyncGenerator<string> {
    const { timeoutMs = this.#timeoutMs, signal } = options ?? {};
    const limit = { timeoutMs, ...(signal === undefined ? {} : { signal }) };
    for (const shardId of await this.#slots.shards(AbortSignal.timeout(timeoutMs))) {
      for (let after: string | undefined; ; ) {
        const listing = { shardId, type, limit: PAGE_KEYS, ...(after === undefined ? {} : { after }) };
        const keys = await this.#shards.listObjects(listing, limit);
        yield* keys;
        if (keys.length < PAGE_KEYS) break;
        after = keys.at(-1);
      }
    }
  }

  /**
   * Queries a secondary index: yields the objects of a type in the order of their index values, and then of their keys.
   * `type` is the definition, or its name.
   *
   * Each page of a shard is a linearizable read, so an object that changes meanwhile may be missing or come twice.
   * Fails with DL_ERR_INDEX_NOT_READY while the index is being built.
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
  ): AsyncGenerator<Hit<Definition, Name, Query>> {
    // The place of the call is known only here: a generator runs later.
    const hits = this.#find(type, index, options, this.#slips.at(this.find));
    return hits as AsyncGenerator<Hit<Definition, Name, Query>>;
  }

  async *#find(type: ObjectDefinition | string, index: string, options: unknown, onSlip: OnSlip) {
    const shards = finders(this.#route, await this.#shardIds());
    yield* findIn(shards, { type: typeof type === "string" ? type : type.name, index }, options, onSlip);
  }

  /**
   * Subscribes to a collection as to a log: yields its appended rows in order, first the stored ones and then each new
   * one, without a gap or a repeat. The collection needs `follow: true`.
   *
   * Deleted rows are left out. Fails with DL_ERR_OBJECT_REPLACED if the object was removed and created again. To go on
   * later, give the `cursor` of the last row as `after`. With `caller` it reads in the name of a user, as `object` does.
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
  ): ObjectWatch<FollowedRow<Definition, Name>> {
    const followed = { type: typeof type === "string" ? type : type.name, key, collection };
    const caller = callerIn(options);
    const shardOf = (of: string) => this.#shardOf(of);
    const transport =
      caller === undefined
        ? follower(this.#route, shardOf)
        : followerAs(routeFor(caller, this.#shards, this.#timeoutMs), shardOf);
    const rows = followIn(transport, followed, positionOf(options, ["caller"]), { hasEnded: () => this.#isClosed });
    return rows as ObjectWatch<FollowedRow<Definition, Name>>;
  }

  /**
   * Adds a WebSocket gateway to the application's own web server, through which web pages call, watch and follow
   * objects with `drumline/browser`.
   *
   * Each call is made in the name that `authenticate` returns, for which this client needs role web. Throws
   * DL_ERR_INVALID_ARGUMENT.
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
  attach(server: WebServer, options: AttachOptions): Attachment {
    if (this.#isClosed) throw new OpError("DL_ERR_CLOSED", "the client is closed", { outcome: "rejected" });
    const links = { shards: this.#shards, timeoutMs: this.#timeoutMs, shardOf: (key: string) => this.#shardOf(key) };
    const route = { time: () => this.#registry.time(), as: (caller: string) => routeAs(caller, links) };
    const attachment = attach(server, options, route, () => this.#attachments.delete(attachment));
    this.#attachments.add(attachment);
    return attachment;
  }

  /** Resolves to the objects, alarms, messages and versions of each shard. Needs role operate. */
  async status(): Promise<ObjectShardStatus[]> {
    return await Promise.all(
      (await this.#shardIds()).map(async (shardId) => {
        const status = await this.#operate(shardId, "status", undefined);
        // Filter out removed replicas: a shard keeps their versions unless they stop the leader from running commands.
        const members = this.#registry.shards.get(shardId)?.replicas.map(({ replicaId }) => String(replicaId)) ?? [];
        return {
          ...status,
          versions: Object.fromEntries(Object.entries(status.versions).filter(([id]) => members.includes(id))),
        };
      }),
    );
  }

  /**
   * Resolves to one object as it is stored, with its alarm and its waiting and failing messages. It runs no code of the
   * application. Needs role admin.
   */
  async inspect(type: string, key: string): Promise<ObjectInspection> {
    checkKey(key);
    return await inspectObject(this.#operate, await this.#shardOf(key), { type, key });
  }

  /**
   * Resolves to the alarms and messages that fail, and the calls that have failed lately, with their exceptions and
   * arguments. Needs role admin.
   */
  async errors(selection: TaskSelection = {}): Promise<FailureReport> {
    this.#check.names(selection, { type: true, key: true, name: true });
    const { type, key, name } = selection;
    if (key !== undefined) checkKey(key);
    const shardIds = key === undefined ? await this.#shardIds() : [await this.#shardOf(key)];
    return await findFailures(this.#links, this.#operate, shardIds, { type, key, name });
  }

  /** Yields all objects, or those of one type. They are read page by page, not at one moment. Needs role admin. */
  async *export(type?: string): AsyncGenerator<ObjectRecord> {
    for (const shardId of await this.#shardIds()) yield* exportShard(this.#operate, shardId, type);
  }

  /**
   * Creates objects with these states, rows and alarms. Existing ones stay, unless `replace` is set. An array is checked
   * completely before anything is written; for other sources, call with `dryRun` first. An error names the record and
   * the number of objects written. Needs role admin.
   */
  import(
    objects: AsyncIterable<ObjectRecord> | Iterable<ObjectRecord>,
    options?: ImportOptions,
  ): Promise<ImportCounts> {
    this.#check.names(options, { replace: true, dryRun: true, placeOf: true, onWarning: true });
    const replace = options?.replace === true;
    if (options?.replace && !replace) this.#check.ignores("replace, which is neither true nor false");
    const write: ImportTarget["write"] = async (shardId, records) => {
      const call = operationCall(shardId, "import", { records, replace });
      // With an id, a page that is sent again cannot overwrite what a command has written since the first attempt.
      const { value } = await this.#route.command(this.#ids, shardId, call);
      return Number(decodeValue(value));
    };
    return importRecords(
      objects,
      {
        shardOf: (key) => this.#shardOf(key),
        write,
        operate: this.#operate,
        operateOnce: operateWith((call) => this.#route.call(call)),
      },
      options ?? {},
    );
  }

  /** Runs failing alarms and messages again now, and resolves to their number. Needs role admin. */
  async retry(selection: TaskSelection = {}, options?: { readonly dryRun?: boolean }): Promise<number> {
    return (await this.#amend(selection, "retry", options)).tasks;
  }

  /**
   * Discards failing alarms and messages permanently, and resolves to their number. With `waiting` it also discards
   * messages that have arrived and not run yet. With `givenUp` it only clears the list of effects that were given up.
   * Needs role admin.
   */
  async drop(
    selection: TaskSelection & { readonly type: string },
    options?: { readonly waiting?: boolean; readonly givenUp?: boolean; readonly dryRun?: boolean },
  ): Promise<number> {
    const { givenUp, ...others } = options ?? {};
    if (givenUp === true) {
      if (others.waiting === true) throw invalid("drop takes either waiting or givenUp");
      return (await this.#amend(selection, "dropGivenUp", others)).tasks;
    }
    return (await this.#amend(selection, others.waiting === true ? "dropAll" : "drop", others)).tasks;
  }

  /**
   * Removes one object, or all of a type, with their alarms and the messages that have arrived for them. It runs no
   * code of the application, so it works if the type is gone or its `migrate` throws. Needs role admin.
   */
  async remove(
    target: { readonly type: string; readonly key: string } | { readonly type: string; readonly all: true },
    options?: { readonly dryRun?: boolean },
  ): Promise<AmendedCounts> {
    const key = "key" in target ? target.key : undefined;
    if ((key === undefined) !== ("all" in target && target.all === true)) {
      throw invalid("remove needs either a key, or all: true");
    }
    return await this.#amend({ type: target.type, key }, "remove", options);
  }

  /** Like `keys`, but without the definition of the type and its `authorize`. Needs role admin. @internal */
  async *storedKeys(type: string, prefix = ""): AsyncGenerator<string> {
    for (const shardId of await this.#shardIds()) {
      let after: string | undefined;
      do {
        const keys: readonly string[] = await this.#operate(shardId, "keys", { type, after, prefix });
        yield* keys;
        after = keys.at(-1);
      } while (after !== undefined);
    }
  }

  async #amend(
    selection: TaskSelection,
    action: TaskRepair["action"],
    options: { readonly dryRun?: boolean; readonly waiting?: boolean } = {},
  ): Promise<AmendedCounts> {
    const { type, key, name, ...otherFields } = selection;
    const { dryRun = false, waiting: _, ...otherOptions } = options;
    // With a misspelt field the order would discard more than was meant.
    const [field] = Object.keys({ ...otherFields, ...otherOptions });
    if (field !== undefined) throw invalid(`"${field}" is not an option of ${action}`);
    const counts = { tasks: 0, objects: 0 };
    for (const shardId of key === undefined ? await this.#shardIds() : [await this.#shardOf(key)]) {
      let from: TaskRepair["from"];
      do {
        const page: RepairedPage = await this.#operate(shardId, "amend", { type, key, name, action, dryRun, from });
        counts.tasks += page.tasks;
        counts.objects += page.objects;
        from = page.next;
      } while (from !== undefined);
    }
    return counts;
  }

  /** Closes all connections, also those of pages. Open calls end with outcome `unknown`, and the loops of watches end. */
  close(): void {
    this.#isClosed = true;
    for (const attachment of this.#attachments) void attachment.close();
    this.#slots.close();
    this.#shards.close();
    this.#registry.close();
  }

  get #links(): Links {
    return { registry: this.#registry, shards: this.#shards, timeoutMs: this.#timeoutMs };
  }

  #shardIds(): Promise<readonly ShardId[]> {
    return this.#slots.shards(AbortSignal.timeout(this.#timeoutMs));
  }

  async #shardOf(key: string): Promise<ShardId> {
    const slot = slotOf(key);
    return this.#slots.known(slot) ?? (await this.#slots.shardOf(slot, AbortSignal.timeout(this.#timeoutMs)));
  }

  #call(message: Message): Promise<ObjectAnswer> {
    const known = this.#slots.known(slotOf(message.key));
    if (known !== undefined) return this.#route.command(this.#ids, known, message);
    return this.#shardOf(message.key).then((shardId) => this.#route.command(this.#ids, shardId, message));
  }

  async #callWith(route: Route, message: Message, options: HandleOptions): Promise<ObjectAnswer> {
    const { idempotencyKey, signal, timeoutMs = this.#timeoutMs, caller } = options;
    const shardId = await this.#shardOf(message.key);
    if (idempotencyKey === undefined) return await route.command(this.#ids, shardId, message, options);
    if (caller === undefined) {
      this.#identity ??= { caller: await askCaller(this.#shards, shardId, { timeoutMs, ...(signal && { signal }) }) };
    }
    const names = namesOf({ ...message, caller: caller ?? this.#identity?.caller }, [idempotencyKey]);
    return await route.command(this.#ids, shardId, message, { timeoutMs, signal, names });
  }

  async *#watch(
    key: string,
    query: Uint8Array,
    signal: AbortSignal,
    { route = this.#route, timeoutMs }: { readonly route?: Route; readonly timeoutMs?: number | undefined } = {},
  ): AsyncGenerator<WatchedValue<unknown>> {
    try {
      yield* route.watch(await this.#shardOf(key), query, signal, timeoutMs);
    } catch (error) {
      if (!this.#isClosed) explain(error);
    }
  }

  readonly #operate: Operate = operateWith((call) => sendOperation(this.#links, call));
}
