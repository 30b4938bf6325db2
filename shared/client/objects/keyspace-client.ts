/** The object client of one keyspace. It finds the shard of each key, and gives commands their call ids. */

import { clientEnvOf } from "../../access/index.js";
import { hashKeyToSlot } from "../../codec/slots.js";
import { createPureJsEnv, sleep } from "../../env/plain-env.js";
import { copyError, hasErrorCode, isOpError, OpError } from "../../errors.js";
import {
  checkObjectKey,
  isObjectDefinition,
  type ObjectDefinition,
  type ObjectHandle,
  type ObjectWatch,
} from "../../objects/define.js";
import { type FindOptions, findAcrossShards, type Hit, type IndexName } from "../../objects/find.js";
import { type CollectionName, type FollowedRow, followCollection, parseFollowOptions } from "../../objects/follow.js";
import { FollowPositions } from "../../objects/follow-positions.js";
import { createObjectHandle, type HandleTransport } from "../../objects/handle.js";
import type { Message } from "../../objects/message.js";
import {
  type CallShardOperation,
  createShardOperationCaller,
  type ObjectShardStatus,
} from "../../objects/operations.js";
import type { IndexInput } from "../../objects/order.js";
import type { ObjectAnswer } from "../../objects/port.js";
import type { ShardId } from "../../types/ids.js";
import type { WatchedValue } from "../../types/watched-value.js";
import type { ClientCallOptions } from "../hosts/host-client.js";
import type { ShardClient } from "../shards/shard-client.js";
import type { ShardRegistry } from "../shards/shard-registry.js";
import type { SlotMap } from "../shards/slot-map.js";
import { type Attachment, attachGateway, type WebServer } from "../web/gateway/attach.js";
import type { AttachOptions } from "../web/gateway/options.js";
import type { GatewayHostTransport } from "../web/gateway/route.js";
import { Administration } from "./administration.js";
import { CallIds } from "./call-ids.js";
import { createFindPageReaders, createFollowTransport, withRowPagePrefetch } from "./data-calls.js";
import { objectExistsByListingKeys, objectExistsForUser } from "./exists.js";
import { createIndexRetrySchedule } from "./find-wait.js";
import { deriveIdempotentClientIds } from "./idempotency-key.js";
import type { ClientConnections } from "./inspect.js";
import type { FeedClient, Keyspaces } from "./object-client.js";
import {
  CLIENT_FOLLOW_OPTIONS,
  type ClientFollowOptions,
  copyHandleOptions,
  EXISTS_OPTIONS,
  HANDLE_OPTIONS,
  type HandleOptions,
  KEYS_OPTIONS,
  type ObjectOptions,
} from "./object-options.js";
import { ObjectShardClient } from "./object-shard-client.js";
import { InFlightPageWindow } from "./page-window.js";
import { createBrowserUserRoute, createServerRouteForUser, Route } from "./route.js";
import { askEachShard, readShardPagesWithPrefetch, type SplitSuccessorFinder } from "./successors.js";

/** Keys in one page of a listing. */
const PAGE_KEYS = 1_000;

/** What the clients of a deployment's keyspaces share. */
export interface SharedConnections extends Pick<Keyspaces, "keyspace"> {
  readonly registry: ShardRegistry;
  readonly shards: ShardClient;
  readonly slots: SlotMap;
  readonly timeoutMs: number;
  /** True if hosts know the caller by a name, as they do with TLS. */
  readonly isNamed: boolean;
  /** Aborts when the connections are closed. */
  readonly closed: AbortSignal;
}

function nameOf(type: string | ObjectDefinition): string {
  return isObjectDefinition(type) ? type.name : type;
}

/**
 * Asks a host for this client's caller name, which the host takes from the certificate or token. The name is part of
 * the call id of a command with an idempotency key.
 */
async function askCaller(
  shards: ObjectShardClient,
  shardId: ShardId,
  limit: ClientCallOptions,
): Promise<string | undefined> {
  try {
    return await createShardOperationCaller((call) => shards.callObject(call, limit))(shardId, "caller", []);
  } catch (error) {
    if (!isOpError(error)) throw error;
    // The command itself was not sent.
    throw copyError(error, { outcome: "rejected" });
  }
}

/** The client that reaches objects over gRPC. */
export class KeyspaceClient extends Administration implements FeedClient, Keyspaces {
  readonly #connections: SharedConnections;
  readonly #name: string;
  readonly #onClose: () => void;
  readonly #registry: ShardRegistry;
  readonly #slots: SlotMap;
  readonly #successors: SplitSuccessorFinder;
  readonly #shards: ObjectShardClient;
  readonly #timeoutMs: number;
  readonly #ids: CallIds;
  readonly #followPositions = new FollowPositions();
  readonly #route: Route;
  readonly #keyspace = (): string => this.#name;
  readonly #transport: HandleTransport = {
    keyspace: this.#keyspace,
    call: this.#call.bind(this),
    watch: this.#watch.bind(this),
  };
  /**
   * The caller name by which the hosts know this client.
   * - With TLS, the field is undefined until `askCaller` has asked a host for the name.
   * - Without TLS, the client has no name, so the field is `{ caller: undefined }` from the start.
   */
  #identity: { readonly caller: string | undefined } | undefined;
  readonly #attachments = new Set<Attachment>();
  readonly #closing = new AbortController();

  /** `onClose` is called by `close`. @internal */
  constructor(connections: SharedConnections, name: string, onClose: () => void) {
    const { registry, slots, timeoutMs } = connections;
    const successors = slots.successorsWithin(timeoutMs);
    super({
      successors,
      links: () => this.#links(),
      time: () => registry.time(),
      feed: async () => {
        const shards = () => slots.ranges(timeoutMs, name);
        return {
          route: this.#route,
          successors,
          closed: AbortSignal.any([this.#closing.signal, connections.closed]),
          shards,
          now: createPureJsEnv().wallClockMs,
          sleep,
        };
      },
      shardIds: () => this.#shardIds(),
      shardOf: (key) => this.#shardOf(key),
      withId: (shardId, use) =>
        this.#ids.send(shardId, timeoutMs, (id, leftMs) =>
          use((call) => this.#route.send(call.shardId, call, id, { timeoutMs: leftMs })),
        ),
    });
    this.#identity = connections.isNamed ? undefined : { caller: undefined };
    this.#connections = connections;
    this.#name = name;
    this.#onClose = onClose;
    this.#registry = registry;
    this.#slots = slots;
    this.#shards = new ObjectShardClient(connections.shards, slots, name);
    this.#successors = successors;
    this.#timeoutMs = timeoutMs;
    this.#route = new Route(this.#shards, timeoutMs);
    const { now, random } = clientEnvOf(registry.access);
    this.#ids = new CallIds(() => registry.time(), now, random.uuid());
  }

  /** @internal */
  get hasAttachments(): boolean {
    return this.#attachments.size > 0;
  }

  /**
   * Called when a restored keyspace has taken over the name of this keyspace. Each browser client then reads again, so
   * that `authorize` checks it against the restored state, and its `follow` fails.
   * @internal
   */
  onReplaced(): void {
    for (const attachment of this.#attachments) void attachment.recheck();
  }

  keyspace(name: string, options?: ClientCallOptions): Promise<FeedClient> {
    return this.#connections.keyspace(name, options);
  }

  object<Definition extends ObjectDefinition>(
    type: string | Definition,
    key: string,
    options?: HandleOptions,
  ): ObjectHandle<Definition> {
    if (options === undefined) return createObjectHandle(nameOf(type), key, this.#transport);
    HANDLE_OPTIONS.check("object", options);
    const checked = copyHandleOptions(options);
    const { signal, timeoutMs } = checked;
    const { caller } = options;
    const route = caller === undefined ? this.#route : createServerRouteForUser(caller, this.#shards, this.#timeoutMs);
    return createObjectHandle(nameOf(type), key, {
      keyspace: this.#keyspace,
      call: (message) => this.#callWith(route, message, checked, caller),
      watch: (of, query, left) =>
        this.#watch(of, query, signal ? AbortSignal.any([signal, left]) : left, { route, timeoutMs }),
    });
  }

  async exists(
    type: string | ObjectDefinition,
    key: string,
    options?: ClientCallOptions & { readonly caller?: string | undefined },
  ): Promise<boolean> {
    checkObjectKey(key);
    EXISTS_OPTIONS.check("exists", options);
    const { timeoutMs = this.#timeoutMs, signal, caller } = options ?? {};
    if (caller !== undefined) {
      const route = createServerRouteForUser(caller, this.#shards, timeoutMs);
      return await objectExistsForUser(route, await this.#shardOf(key), { type: nameOf(type), key }, signal);
    }
    const limit = { timeoutMs, ...(signal === undefined ? {} : { signal }) };
    for (;;) {
      const shardId = await this.#shardOf(key);
      try {
        return await objectExistsByListingKeys(key, (range) =>
          this.#shards.listObjects({ shardId, type: nameOf(type), ...range }, limit),
        );
      } catch (error) {
        await this.#successors(shardId, error);
      }
    }
  }

  async *keys(definition: string | ObjectDefinition, options?: ClientCallOptions): AsyncGenerator<string> {
    KEYS_OPTIONS.check("keys", options);
    const type = nameOf(definition);
    let hasBegun = false;
    try {
      for await (const key of this.#listedKeys(type, options)) {
        hasBegun = true;
        yield key;
      }
    } catch (error) {
      const isUnknown = !hasBegun && hasErrorCode(error, "DL_ERR_INVALID_ARGUMENT");
      const shards = isUnknown ? await this.status().catch(() => []) : [];
      if (!shards.some(({ objects }) => Object.hasOwn(objects, type))) throw error;
      yield* this.storedKeys(type);
    }
  }

  async *#listedKeys(type: string, options?: ClientCallOptions): AsyncGenerator<string> {
    const { timeoutMs = this.#timeoutMs, signal } = options ?? {};
    const limit = { timeoutMs, ...(signal === undefined ? {} : { signal }) };
    const shardIds = await this.#slots.shards(AbortSignal.timeout(timeoutMs), this.#name);
    const window = new InFlightPageWindow();
    const read = async (shardId: ShardId, after: string | undefined) => {
      const listing = { shardId, type, limit: PAGE_KEYS, ...(after === undefined ? {} : { after }) };
      const page = await window.carry(1, this.#shards.listObjects(listing, limit));
      return { page, next: page.length < PAGE_KEYS ? undefined : page.at(-1) };
    };
    for await (const keys of readShardPagesWithPrefetch(this.#successors, shardIds, read, window)) {
      // The page may have been read before the signal aborted.
      if (signal?.aborted === true) throw new OpError("DL_ERR_ABORTED");
      yield* keys;
    }
  }

  find<
    Definition extends ObjectDefinition,
    Name extends IndexName<Definition> = IndexName<Definition>,
    Query extends (keyof Definition["queries"] & string) | undefined = undefined,
  >(
    type: Definition | string,
    index: Name,
    options?: FindOptions<Query, IndexInput>,
  ): AsyncGenerator<Hit<Definition, Name, Query>> {
    const hits = this.#find(type, index, options);
    return hits as AsyncGenerator<Hit<Definition, Name, Query>>;
  }

  async *#find(type: ObjectDefinition | string, index: string, options: unknown) {
    const shards = createFindPageReaders(this.#route, await this.#shardIds(), this.#successors);
    const rounds = createIndexRetrySchedule(this.#timeoutMs);
    yield* findAcrossShards(shards, { type: typeof type === "string" ? type : type.name, index, rounds }, options);
  }

  follow<Definition extends ObjectDefinition, Name extends CollectionName<Definition> = CollectionName<Definition>>(
    type: Definition | string,
    key: string,
    collection: Name,
    options?: ClientFollowOptions,
  ): ObjectWatch<FollowedRow<Definition, Name>> {
    const followed = { type: typeof type === "string" ? type : type.name, key, collection };
    const position = parseFollowOptions(options, CLIENT_FOLLOW_OPTIONS);
    const caller = options?.caller;
    const shardOf = this.#shards.pin((of) => this.#shardOf(of));
    const route = caller === undefined ? this.#route : createServerRouteForUser(caller, this.#shards, this.#timeoutMs);
    const transport = withRowPagePrefetch(createFollowTransport(route, shardOf));
    const rows = followCollection(transport, followed, position, {
      positions: this.#followPositions,
      hasEnded: () => this.#isClosed(),
    });
    return rows as ObjectWatch<FollowedRow<Definition, Name>>;
  }

  attach(server: WebServer, options: AttachOptions): Attachment {
    if (this.#isClosed()) throw new OpError("DL_ERR_CLOSED", "the client is closed", { outcome: "rejected" });
    const links = { shards: this.#shards, timeoutMs: this.#timeoutMs, shardOf: (key: string) => this.#shardOf(key) };
    const route: GatewayHostTransport = {
      time: () => this.#registry.time(),
      as: (caller, shardOf = links.shardOf) => createBrowserUserRoute(caller, { ...links, shardOf }),
      pin: () => this.#shards.pin(links.shardOf),
    };
    const attachment = attachGateway(server, options, route, () => this.#attachments.delete(attachment));
    this.#attachments.add(attachment);
    return attachment;
  }

  async status(): Promise<ObjectShardStatus[]> {
    return await askEachShard(this.#successors, await this.#shardIds(), async (shardId) => {
      const status = await this.#operate(shardId, "status", undefined);
      // A shard's status lists the object type versions that each replica has reported, even for removed replicas. The
      // shard drops such an entry only if it stops the leader from running commands. So filter out the removed replicas
      // here.
      const members = this.#registry.shards.get(shardId)?.replicas.map(({ replicaId }) => String(replicaId)) ?? [];
      return {
        ...status,
        versions: Object.fromEntries(Object.entries(status.versions).filter(([id]) => members.includes(id))),
      };
    });
  }

  close(): void {
    this.release();
    this.#onClose();
  }

  /** Ends this client's watches and browser connections, and refuses further calls. @internal */
  release(): void {
    this.#closing.abort();
    for (const attachment of this.#attachments) void attachment.close();
    this.#shards.close();
  }

  #isClosed(): boolean {
    return this.#closing.signal.aborted || this.#connections.closed.aborted;
  }

  #links(): ClientConnections {
    return { registry: this.#registry, shards: this.#shards, timeoutMs: this.#timeoutMs };
  }

  #shardIds(): Promise<readonly ShardId[]> {
    return this.#slots.shards(AbortSignal.timeout(this.#timeoutMs), this.#name);
  }

  async #shardOf(key: string): Promise<ShardId> {
    const slot = hashKeyToSlot(key);
    const known = this.#slots.known(slot, this.#name);
    return known ?? (await this.#slots.shardOf(slot, AbortSignal.timeout(this.#timeoutMs), this.#name));
  }

  #call(message: Message): Promise<ObjectAnswer> {
    const known = this.#slots.known(hashKeyToSlot(message.key), this.#name);
    if (known !== undefined) return this.#route.command(this.#ids, known, message);
    return this.#shardOf(message.key).then((shardId) => this.#route.command(this.#ids, shardId, message));
  }

  async #callWith(route: Route, message: Message, options: ObjectOptions, caller?: string): Promise<ObjectAnswer> {
    const { idempotencyKey, signal, timeoutMs = this.#timeoutMs } = options;
    const shardId = await this.#shardOf(message.key);
    if (idempotencyKey === undefined) return await route.command(this.#ids, shardId, message, options);
    if (caller === undefined) {
      this.#identity ??= { caller: await askCaller(this.#shards, shardId, { timeoutMs, ...(signal && { signal }) }) };
    }
    const names = deriveIdempotentClientIds({ ...message, caller: caller ?? this.#identity?.caller }, [idempotencyKey]);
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
      if (!this.#isClosed()) throw error;
    }
  }

  readonly #operate: CallShardOperation = createShardOperationCaller((call) =>
    this.#shards.callObject(call, { timeoutMs: this.#timeoutMs }),
  );
}
