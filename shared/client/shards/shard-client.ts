/**
 * ShardClient: uses a ShardRegistry, or a function that the caller supplies, to find a host that serves a shard. Writes
 * go to the leader, reads to any replica.
 *
 * Invariant: a write is retried only if it was certainly not proposed (outcome `rejected`) and if another host may
 * accept it. After an unknown outcome, the caller decides whether to retry. Within a session (`withSession`,
 * `keyspace`, `KvClient`) writes are retried after unknown outcomes, too, because the shard recognizes a retry by its series id
 * (its number in the session), and applies it only once. Reads are retried after every failure, unless another host
 * would fail in the same way.
 *
 * Invariant: after the registry has moved to another deployment, a shard id that the application may have from the
 * former deployment reaches no shard. Calls that name their shard or keyspace get their ids from the new one.
 */

import { Metadata } from "@grpc/grpc-js";
import { Access, type ClientAccess, clientEnvOf, DeploymentPin, nameDeployment } from "../../access/index.js";
import { BATCHING_PROPOSER, type BatchingProposer } from "../../codec/command-batch.js";
import type { ClientEnv } from "../../env/plain-env.js";
import { OpError } from "../../errors.js";
import { type BytesInput, copyInputBytes, inputToBytes } from "../../input/input-bytes.js";
import { CALL_OPTIONS } from "../../input/option-table.js";
import { checkShardName } from "../../input/shard-name.js";
import { isObject } from "../../kinds.js";
import { isShardOperationCall, type ObjectAnswer, type ObjectCall, type ObjectListing } from "../../objects/port.js";
import { decodeWatchQuery } from "../../objects/watch-codec.js";
import { canRetryOnAnotherHost } from "../../retries/retry.js";
import type { DeploymentRef } from "../../types/deployment.js";
import type { Index, ShardId } from "../../types/ids.js";
import type { SessionState } from "../../types/session.js";
import { shardWasSplitError } from "../../types/split.js";
import type { WatchedValue } from "../../types/watched-value.js";
import { NODE_HOST_SERVICE } from "../../wire/index.js";
import {
  type AttemptOptions,
  createAttemptTimeLimits,
  HostCallSender,
  PARENT_CALL_OPTION_KEY,
  STREAMED_BYTES_MAX,
} from "../hosts/call-sender.js";
import { type ClientCallOptions, type CommitAnswer, HostClient, type ProposeAnswer } from "../hosts/host-client.js";
import { HostRanking, type ReadFrom } from "../hosts/host-ranking.js";
import { MonitoredHostConnection } from "../hosts/monitored-connection.js";
import type { RepeatableCall } from "../hosts/open-calls.js";
import { DEFAULT_TIMEOUT_MS, HOST_SILENCE_TIMEOUT_MS } from "../hosts/timing.js";
import { WatchQueue } from "../hosts/watch-queue.js";
import { createNamedSessionCalls } from "./named-session.js";
import { type KeyLocator, ObjectAttempt } from "./object-attempt.js";
import { OverloadedShards } from "./overloaded-shards.js";
import { PipelinedSession } from "./pipelined-session.js";
import { type MethodName, QuickMethods } from "./quick-methods.js";
import { SHARD_READ_OPTIONS, SHARD_WATCH_OPTIONS, type ShardReadOptions } from "./read-options.js";
import { RetryScheduler } from "./retry-scheduler.js";
import {
  type AttemptPolicy,
  type ClientViewOfHosts,
  clientClosedError,
  deploymentChangedError,
  RetryingCall,
} from "./retrying-call.js";
import { mayRetryInSession, type OpenedSession, type SessionCalls } from "./session-calls.js";
import { OpenedKeyspaces, type OpenedKeyspacesOptions, type ShardKeyspace } from "./shard-keyspace.js";
import type { ShardRegistry } from "./shard-registry.js";
import { ShardSession } from "./shard-session.js";
import { type EstablishedWatch, watchShard } from "./shard-watch.js";
import { type ShardTarget, TargetFollower } from "./target-follower.js";

/**
 * A function that returns the gRPC addresses of the hosts with a replica of the shard, the leader's host first. The
 * client calls the function again when an answer shows that the addresses are outdated.
 */
export type Route = (shardId: ShardId) => Promise<readonly string[]>;

type WriteKind = "keyspace" | "smallKv" | "largeKv";
type Watch = AsyncGenerator<WatchedValue<Uint8Array | undefined>>;
type Write<Answer> = (
  host: HostClient,
  shardId: ShardId,
  command: Uint8Array,
  limit: ClientCallOptions,
) => Promise<Answer>;

const sendProposal: Write<ProposeAnswer> = (host, shardId, command, limit) =>
  host.sendProposal(shardId, command, limit);
const sendCommit: Write<CommitAnswer> = (host, shardId, command, limit) => host.commit(shardId, command, limit);

const CLOSE_SESSIONS_MS = 2_000;

/**
 * A client that proposes commands to Raft shards and reads from them, over gRPC. It finds the leader, and tries one
 * host after the other until `timeoutMs`, as long as that is safe.
 *
 * `shard` is the name or the id of a shard. A call by name needs a registry. It also finds a shard that was just
 * created, and follows the name when a restored shard replaces the current one. Calls to a deleted shard fail with
 * DL_ERR_SHARD_DELETED.
 *
 * @example
 * ```ts
 * import { ShardClient, ShardRegistry } from "drumline/client";
 *
 * const registry = await ShardRegistry.open(["10.0.0.1:7501", "10.0.0.2:7501"]);
 * const shards = new ShardClient(registry);
 * const { value } = await shards.propose("votes", "yes"); // what `update` has returned
 * console.log(value, await shards.read("votes", "yes"));
 * shards.close();
 * registry.close();
 * ```
 */
export class ShardClient {
  readonly #route: Route | ShardRegistry;
  readonly #access: Access;
  readonly #clients = new Map<string, HostClient>();
  /** The last result of `Route` for each shard. The host that has answered is moved to the front of the list. */
  readonly #addresses = new Map<ShardId, readonly string[]>();
  /**
   * The gRPC metadata that is sent with every call. It contains the deployment id, so that hosts of other deployments
   * refuse the call.
   */
  readonly #metadata = new Metadata();
  readonly #unfollow: readonly (() => void)[];
  #ranking: HostRanking;
  #epoch = 0;
  /** The application may have the shard ids up to this one from a former deployment. */
  #highestFormerShardId: ShardId = 0;
  readonly #hosts: ClientViewOfHosts;
  /** For all calls but those of objects, which a retired shard forwards. The others need not wait for such a shard. */
  readonly #machineHosts: ClientViewOfHosts;
  readonly #watchQueue: WatchQueue;
  /** Moves the calls that name their shard or keyspace to a replacement. @internal */
  readonly follower: TargetFollower;
  /** Caches the hosts of each shard. It is cleared when the registry's count of changes differs from `#knownAt`. */
  readonly #known = new Map<ShardId, readonly HostClient[]>();
  #knownAt = -1;
  #isClosed = false;
  #keyspaces: OpenedKeyspaces | undefined;
  /** By shard. The large writes of `KvClient` are apart, so that its small writes do not wait behind an upload. */
  readonly #sessions: Readonly<Record<WriteKind, Map<ShardId, PipelinedSession>>> = {
    keyspace: new Map(),
    smallKv: new Map(),
    largeKv: new Map(),
  };
  /** Carries the writes of all `KvClient`s on this client. @internal */
  readonly [BATCHING_PROPOSER]: BatchingProposer = {
    replaces: ORIGINAL_PROPOSE,
    propose: (shard, command, options) => {
      const kind = command.bytes.length > STREAMED_BYTES_MAX ? "largeKv" : "smallKv";
      if (typeof shard !== "string")
        return this.#refusalOf(shard) ?? this.#sessionOf(shard, kind).propose(command, options);
      return this.follower.call(this.#targetOf(shard), options, (shardId, limit) =>
        this.#sessionOf(shardId, kind).propose(command, limit),
      );
    },
  };

  /**
   * Creates a client. `access` defaults to the registry's `access`. Closing the client does not close the registry.
   * Throws DL_ERR_INVALID_CONFIG if the certificate files cannot be used.
   */
  constructor(route: Route | ShardRegistry, access?: ClientAccess | Access) {
    this.#route = route;
    const known = access ?? (isRegistry(route) ? route.access : {});
    this.#access = Access.of(known);
    this.#hosts = this.#createHosts(clientEnvOf(this.#access));
    const deletionOf = (shardId: ShardId): OpError | undefined =>
      isRegistry(route) && route.shards.get(shardId)?.retiredSlots
        ? shardWasSplitError(shardId)
        : this.#hosts.deletionOf?.(shardId, true);
    this.#machineHosts = { ...this.#hosts, deletionOf };
    this.#watchQueue = new WatchQueue(this.#hosts.env, canRetryRead);
    this.follower = new TargetFollower(this.#hosts.env);
    this.#ranking = new HostRanking(this.#hosts.env);
    this.#unfollow = isRegistry(route)
      ? [
          route.followDeployment((deployment, isMove) => this.#onDeployment(deployment, isMove)),
          route.followLeaders((shardId, formerAddress) => this.#onNewLeader(shardId, formerAddress)),
          route.directory.followDeletions((shardId) => this.#onDeleted(shardId)),
        ]
      : [];
  }

  /**
   * Proposes a command. Rejects with the last error if no host accepts it within `timeoutMs`. Never retries after an
   * unknown outcome.
   */
  propose(shard: ShardId | string, given: BytesInput, options?: ClientCallOptions): Promise<ProposeAnswer> {
    return this.#write(shard, given, options, sendProposal);
  }

  /**
   * Like `propose`, but resolves to the log index as soon as the command is committed: the command then cannot be lost,
   * and is applied soon. `commit` does not wait for the state machine, and does not return the command's result.
   */
  commit(shard: ShardId | string, given: BytesInput, options?: ClientCallOptions): Promise<CommitAnswer> {
    return this.#write(shard, given, options, sendCommit);
  }

  /**
   * Queries the state machine. The read is linearizable unless `stale` is true. Retries until `timeoutMs`. If a replica
   * does not answer, the client waits for up to half of the remaining time before it tries the next replica. Resolves
   * to undefined if the app's `lookup` returned nothing.
   */
  read(shard: ShardId | string, given: BytesInput, options?: ShardReadOptions): Promise<Uint8Array | undefined> {
    if (typeof shard === "string") return this.#readByName(shard, given, options);
    return this.#refusalOf(shard) ?? this.#read(shard, given, options);
  }

  async #readByName(name: string, given: BytesInput, options?: ShardReadOptions): Promise<Uint8Array | undefined> {
    SHARD_READ_OPTIONS.check("read", options);
    const query = copyInputBytes(given, "query");
    return await this.follower.call(this.#targetOf(name), options, (shardId, limit) =>
      this.#read(shardId, query, limit),
    );
  }

  #read(shardId: ShardId, given: BytesInput, options?: ShardReadOptions): Promise<Uint8Array | undefined> {
    try {
      SHARD_READ_OPTIONS.check("read", options);
      const query = copyInputBytes(given, "query");
      const { stale = false, maxAgeMs = 0, signal } = options ?? {};
      return this.#try(shardId, options, {
        method: this.#lookupOf(shardId),
        call: (host, timeoutMs, { parent }) => {
          const limit = { timeoutMs, stale, maxAgeMs, [PARENT_CALL_OPTION_KEY]: parent };
          return host.read(shardId, query, signal ? { ...limit, signal } : limit);
        },
        again: canRetryRead,
        from: options?.from ?? (stale || maxAgeMs > 0 ? "nearest" : this.#readFrom()),
        share: 0.5,
      });
    } catch (error) {
      return Promise.reject(error);
    }
  }

  /** Calls an object through the leader's host (object-attempt.ts). @internal */
  callObject(call: ObjectCall, options?: ClientCallOptions, keys?: KeyLocator): Promise<ObjectAnswer> {
    const error = CALL_OPTIONS.errorOf("callObject", options);
    if (error !== undefined) return Promise.reject(error);
    return this.prepareObjectCall(call, options?.signal, keys).run(options?.timeoutMs ?? DEFAULT_TIMEOUT_MS);
  }

  /** Like `callObject`, but the caller starts the call, and can do so without a promise. @internal */
  prepareObjectCall(call: ObjectCall, signal: AbortSignal | undefined, keys?: KeyLocator): RetryingCall<ObjectAnswer> {
    return new RetryingCall(
      this.#hosts,
      call.shardId,
      signal,
      new ObjectAttempt(this.#learnLeader, call, signal, keys),
    );
  }

  /** Returns keys of a shard's objects, from any of its replicas. @internal */
  async listObjects(
    listing: ObjectListing,
    options?: ClientCallOptions,
    keys?: KeyLocator,
  ): Promise<readonly string[]> {
    CALL_OPTIONS.check("listObjects", options);
    return await this.#try(listing.shardId, options, {
      call: (host, ms, { parent }) => host.listObjects(listing, attemptOptions(ms, options, parent)),
      forward: (host, address, ms, parent) => host.listObjects(listing, attemptOptions(ms, options, parent), address),
      again: canRetryRead,
      keys,
      from: "random",
      share: 0.5,
    });
  }

  /**
   * Watches a query: yields its answer now, and again whenever the answer changes. Use it with `for await`. The first
   * value is a linearizable read. A slow reader only gets the newest value, and no reader ever gets an older value than
   * before. If a replica loses its leader or stops responding, the client continues with another replica. Throws if no
   * replica answers within `timeoutMs`, and DL_ERR_CLOSED after `close`. Leave the loop with `break` or `signal`.
   *
   * A watch by name continues on a shard that replaces the current one, whose value and index may be older.
   */
  watch(
    shard: ShardId | string,
    given: BytesInput,
    options?: ClientCallOptions & { readonly from?: ReadFrom },
  ): AsyncGenerator<WatchedValue<Uint8Array | undefined>> {
    SHARD_WATCH_OPTIONS.check("watch", options);
    const query = copyInputBytes(given, "query");
    if (typeof shard !== "string") return this.#watch(shard, query, options, "id");
    return this.follower.watch(this.#targetOf(shard), options, (shardId, signal) =>
      this.#watch(shardId, query, { ...options, signal }, "name"),
    );
  }

  /** Watches a query of an object, and follows its key through splits. @internal */
  watchObject(shardId: ShardId, query: Uint8Array, options: ClientCallOptions, keys: KeyLocator): Watch {
    SHARD_WATCH_OPTIONS.check("watch", options);
    return this.#watch(shardId, query, options, keys);
  }

  /** `by` says how the caller has found the shard. An id that it has just looked up belongs to the current deployment. */
  #watch(
    shardId: ShardId,
    query: Uint8Array,
    options: (ClientCallOptions & { readonly from?: ReadFrom }) | undefined,
    by: "id" | "name" | KeyLocator,
  ): Watch {
    const keys = typeof by === "string" ? undefined : by;
    const object = keys && decodeWatchQuery(query);
    // The change feed watches the log of a shard, so it has no key to follow.
    const isOfShard = object === undefined || (isShardOperationCall(object) && object.name === "changes");
    let watched = shardId;
    const epoch = this.#epoch;
    const locate = (after: Index): ShardId => {
      if (keys === undefined || isOfShard) return watched;
      // After its first value a watch must not move to another shard, which could have an older state. A split is the
      // exception, because a child shard continues its parent's history.
      watched = after === 0 ? keys.locate(watched, object.key) : (keys.childOf(watched, object.key) ?? watched);
      return watched;
    };
    const openNow = (after: Index, leftMs: number): Promise<EstablishedWatch> => {
      if (epoch !== this.#epoch) return Promise.reject(deploymentChangedError());
      const refusal = by === "id" ? this.#refusalOf(shardId) : undefined;
      if (refusal !== undefined) return refusal;
      return this.#try(
        locate(after),
        { ...options, timeoutMs: leftMs },
        {
          method: object ?? this.#lookupOf(shardId),
          keys,
          call: async (host, timeoutMs, { parent }) => {
            const values = host.openWatch(
              watched,
              query,
              { ...attemptOptions(timeoutMs, options, parent), after },
              true,
            );
            return { values, first: await values.next() };
          },
          locate: () => locate(after),
          again: canRetryRead,
          from: options?.from ?? this.#readFrom(),
          share: 0.5,
          firstMs: HOST_SILENCE_TIMEOUT_MS,
        },
      );
    };
    const open = (after: Index) => this.#watchQueue.run(watched, options, (leftMs) => openNow(after, leftMs));
    return watchShard({ env: this.#hosts.env, open, again: canRetryRead }, options?.signal);
  }

  /** Opens a session, whose proposals are retried safely until they are answered. Close it after use. */
  async withSession(shard: ShardId | string, options?: ClientCallOptions): Promise<ShardSession> {
    const callsOf = (shardId: ShardId): SessionCalls => this.#sessionCalls(shardId);
    if (typeof shard !== "string") return await (this.#refusalOf(shard) ?? ShardSession.open(callsOf(shard), options));
    const calls = createNamedSessionCalls(this.#hosts.env, this.follower, this.#targetOf(shard), callsOf);
    return await ShardSession.open(calls, options);
  }

  /**
   * Returns a keyspace that runs a custom state machine. Each call to the keyspace finds its shard by a key. The client
   * needs a registry. Waits up to `timeoutMs` for a keyspace that was just created. If the keyspace has not appeared by
   * then, rejects with DL_ERR_KEYSPACE_NOT_FOUND.
   */
  async keyspace(name: string, options?: ClientCallOptions): Promise<ShardKeyspace> {
    CALL_OPTIONS.check("keyspace", options);
    const registry = this.#route;
    if (this.#isClosed) throw clientClosedError();
    if (!isRegistry(registry)) {
      throw new OpError("DL_ERR_INVALID_OPERATION", "only a ShardClient on a ShardRegistry can find a keyspace");
    }
    const client: OpenedKeyspacesOptions["client"] = {
      propose: (shardId, bytes, limit, findChild) =>
        this.#sessionOf(shardId, "keyspace").propose({ bytes, weight: 1 }, limit, findChild),
      read: (shardId, query, limit) => this.#read(shardId, query, limit),
      watch: (shardId, query, limit) => this.#watch(shardId, query, limit, "name"),
    };
    const { follower } = this;
    this.#keyspaces ??= new OpenedKeyspaces({ client, registry, follower });
    return await this.#keyspaces.open(name, options);
  }

  /** Returns the client of one host, and creates it at first use. */
  host(address: string): HostClient {
    let client = this.#clients.get(address);
    if (client === undefined) {
      const route = this.#route;
      const pin = isRegistry(route) ? undefined : new DeploymentPin();
      const connection = new MonitoredHostConnection(address, this.#access, () => this.#checkHosts(), pin);
      if (isRegistry(route))
        connection.liveness.leaderNews = { onQuiet: () => route.checkHost(), onOverdue: () => route.leaveQuietHost() };
      client = new HostClient(address, this.#access, new HostCallSender(connection, this.#metadata));
      this.#clients.set(address, client);
    }
    return client;
  }

  /**
   * Connects to the configured addresses (`seeds`) while the registry starts. Connecting early saves three round trips
   * in the first call. Closes this client if the registry fails to start. @internal
   */
  async connectDuring(starting: Promise<ShardRegistry>, seeds: readonly string[]): Promise<void> {
    const early = seeds.map((address) => this.host(address));
    for (const { connection } of early) connection.channel.preconnect();
    const { hosts } = await starting.catch((error: unknown) => {
      this.close();
      throw error;
    });
    // Close the connections to seeds that the registry does not list. A seed may be an alias of a host, or a load
    // balancer.
    const used = new Set([...hosts.values()].map(({ apiAddress }) => apiAddress));
    for (const host of early.filter(({ address }) => !used.has(address))) {
      this.#clients.delete(host.address);
      host.close();
    }
  }

  /**
   * Closes the connections to all hosts. The sessions of keyspaces and of `KvClient` are closed in the background, which
   * keeps the process alive for up to 2 s.
   */
  close(): void {
    this.#isClosed = true;
    for (const unfollow of this.#unfollow) unfollow();
    this.follower.close();
    this.#keyspaces?.close();
    const sessions = this.#dropSessions(clientClosedError());
    this.#disconnect();
    if (sessions.length > 0) void this.#closeSessions(sessions);
  }

  /**
   * Sends this deployment id with every call, so that hosts of other deployments refuse the calls. A client with a
   * registry does that automatically. @internal
   */
  expectDeployment(deploymentId: number): void {
    nameDeployment(this.#metadata, { deploymentId, foundingId: 0 });
  }

  /** Returns a promise that rejects if the shard id may be from a former deployment, and otherwise undefined. */
  #refusalOf(shardId: ShardId): Promise<never> | undefined {
    if (shardId > this.#highestFormerShardId || this.#highestFormerShardId === 0) return undefined;
    const what = `the client has moved to another deployment, where the id ${shardId} may belong to another shard`;
    const advice = "look the shard up by its name again, with a new ShardRegistry";
    return Promise.reject(new OpError("DL_ERR_DEPLOYMENT_MISMATCH", `${what}: ${advice}`, { outcome: "rejected" }));
  }

  #sessionCalls(shardId: ShardId, forBatches = false): SessionCalls {
    const epoch = this.#epoch;
    // A session belongs to the deployment in which it was opened.
    const send = <T>(limit: ClientCallOptions | undefined, attempt: AttemptPolicy<T>, to = shardId): Promise<T> =>
      epoch === this.#epoch ? this.#try(to, limit, attempt) : Promise.reject(deploymentChangedError());
    const firstHost = (): HostClient | undefined =>
      this.#knownHostsOf(shardId, "leader").find(({ connection }) => !connection.liveness.isSilent());
    return {
      env: this.#hosts.env,
      open: (limit, again) =>
        send<OpenedSession>(limit, {
          call: async (host, timeoutMs, { parent }) => {
            const options = attemptOptions(timeoutMs, limit, parent);
            if (!forBatches) return await host.openSession(shardId, options);
            const limits = createAttemptTimeLimits(timeoutMs, options);
            const opened = await host.link.call(
              NODE_HOST_SERVICE.openSession,
              { shardId, timeoutMs, forBatches },
              limits,
            );
            // A host that knows that the shard applies no batches opens no session for them.
            return opened.clientId ? opened : await host.openSession(shardId, options);
          },
          again,
        }),
      propose: ({ session, command, onAttempt, stallMs }, limit, again) =>
        send(
          limit,
          {
            call: (host, timeoutMs, { parent }) => {
              onAttempt(host.address);
              const options = Object.assign(attemptOptions(timeoutMs, limit, parent), { session });
              return host.sendProposal(session.shardId, command, options);
            },
            onAnswer: ({ leader }) => this.#learnLeader(session.shardId, leader),
            // The client cannot see whether a separate gRPC call advances in its host's queue, so a large proposal stays
            // until its host is silent or ends it. Repeating it would add its bytes to a log that may be the bottleneck.
            limitMs: command.length > STREAMED_BYTES_MAX ? Number.POSITIVE_INFINITY : HOST_SILENCE_TIMEOUT_MS,
            stallMs,
            again,
          },
          session.shardId,
        ),
      close: (session, limit, again) =>
        send(limit, {
          call: (host, ms, { parent }) => host.closeSession(session, attemptOptions(ms, limit, parent)),
          again,
        }),
      firstAddress: () => firstHost()?.address,
      onShed: (count) => this.#isClosed || firstHost()?.link.noteShed(shardId, count),
    };
  }

  #sessionOf(shardId: ShardId, kind: WriteKind): PipelinedSession {
    let session = this.#sessions[kind].get(shardId);
    if (session === undefined) {
      const isKv = kind !== "keyspace";
      session = new PipelinedSession(shardId, this.#sessionCalls(shardId, isKv), isKv);
      this.#sessions[kind].set(shardId, session);
    }
    return session;
  }

  /** Rejects with `error` all proposals that wait for a session. Returns the sessions that are still open. */
  #dropSessions(error: OpError): SessionState[] {
    const all = Object.values(this.#sessions);
    const open = all.flatMap((sessions) => [...sessions.values()]).flatMap((session) => session.close(error));
    for (const sessions of all) sessions.clear();
    return open;
  }

  /**
   * Closes the sessions through a temporary second client, because `close` must end this client's connections and calls
   * immediately.
   */
  async #closeSessions(sessions: readonly SessionState[]): Promise<void> {
    const closer = new ShardClient(this.#route, this.#access);
    const close = (session: SessionState): Promise<void> =>
      closer.#sessionCalls(session.shardId).close(session, { timeoutMs: CLOSE_SESSIONS_MS }, mayRetryInSession);
    // A session that cannot be closed stays on its shard until it is evicted.
    await Promise.allSettled(sessions.map(close));
    closer.close();
  }

  #createHosts(env: ClientEnv): ClientViewOfHosts {
    return {
      env,
      isClosed: () => this.#isClosed,
      epoch: () => this.#epoch,
      of: (shardId, from) => this.#hostsOf(shardId, from),
      forwarders: (hosts) => this.#forwarders(hosts),
      silenceOf: (host) => host.connection.silence(),
      isSucceeded: (host) => host.connection.liveness.isSucceeded,
      onAnswer: (shardId, address, from) => {
        this.#ranking.onAnswer(address, shardId);
        if (from === "leader") this.#preferHost(shardId, address);
      },
      onUnreachable: (address) => {
        this.#ranking.onUnreachable(address);
        if (isRegistry(this.#route)) this.#route.hurry();
      },
      onSealed: (shardId) => {
        if (isRegistry(this.#route)) this.#route.directory.refresh(shardId);
      },
      onTimeout: (shardId, address) => this.#ranking.onTimeout(address, shardId),
      forget: (shardId) => this.#addresses.delete(shardId),
      deletionOf: (shardId) => (isRegistry(this.#route) ? this.#route.directory.deletionOf(shardId) : undefined),
      retries: new RetryScheduler(env),
      quickMethods: new QuickMethods(),
      overloaded: new OverloadedShards(),
    };
  }

  #disconnect(): void {
    for (const client of this.#clients.values()) client.close();
    this.#clients.clear();
    this.#known.clear();
  }

  #onDeployment(deployment: DeploymentRef, isMove: boolean): void {
    nameDeployment(this.#metadata, deployment);
    if (isRegistry(this.#route)) this.#highestFormerShardId = this.#route.highestFormerShardId;
    if (!isMove) {
      // The deployment id is known now, so open the call streams. A stream sends the id only once, when it opens, so a
      // stream that was opened earlier would lack the id.
      for (const client of this.#clients.values()) if (client.connection.isConnected) client.prepare();
      return;
    }
    this.#epoch += 1;
    // Drop the sessions, because in the new deployment the same shard ids may belong to other keyspaces.
    this.#dropSessions(deploymentChangedError());
    this.#ranking = new HostRanking(this.#hosts.env);
    this.#disconnect();
  }

  #onNewLeader(shardId: ShardId, formerAddress: string | undefined): void {
    this.#hosts.retries.onNewLeader(shardId);
    if (formerAddress !== undefined) this.#clients.get(formerAddress)?.connection.liveness.onLeaderReplaced();
  }

  /** Ends the pauses of the shard's calls, which then fail. The shard's sessions have gone with it. */
  #onDeleted(shardId: ShardId): void {
    this.#hosts.retries.onNewLeader(shardId);
    for (const sessions of Object.values(this.#sessions)) sessions.delete(shardId);
  }

  /**
   * Pings all hosts now, because a network fault that cut off one host may affect other hosts too. Discovering the
   * unreachable hosts one by one would use up a call's timeout.
   */
  #checkHosts(): void {
    for (const { connection } of this.#clients.values()) void connection.liveness.check();
    if (isRegistry(this.#route)) this.#route.checkHost();
  }

  /**
   * Returns the hosts that can forward a call: the `hosts` that seem reachable, and the host from which the registry
   * streams its updates. The registry's host is included because this client can reach it if it can reach any host at
   * all.
   */
  #forwarders(hosts: readonly HostClient[]): readonly HostClient[] {
    const followed = isRegistry(this.#route) ? this.#route.followedAddress : undefined;
    const all = new Set(followed === undefined ? hosts : [...hosts, this.host(followed)]);
    return [...all].filter(
      ({ address, connection }) =>
        !connection.liveness.isSilent() && (address === followed || !this.#ranking.isAvoided(address)),
    );
  }

  #write<Answer extends CommitAnswer>(
    shard: ShardId | string,
    given: BytesInput,
    options: ClientCallOptions | undefined,
    write: Write<Answer>,
  ): Promise<Answer> {
    try {
      CALL_OPTIONS.check("ShardClient", options);
      if (typeof shard !== "string") {
        const bytes = inputToBytes(given, "command");
        const rejection = this.#refusalOf(shard) ?? this.#rejectionOf(shard, options);
        // The command is sent later, and the caller may reuse its buffer meanwhile.
        return rejection ?? this.#send(shard, bytes === given ? Buffer.from(bytes) : bytes, options, write);
      }
      const command = copyInputBytes(given, "command");
      return this.follower.call(
        this.#targetOf(shard),
        options,
        (shardId, limit) => this.#rejectionOf(shardId, limit) ?? this.#send(shardId, command, limit, write),
      );
    } catch (error) {
      return Promise.reject(error);
    }
  }

  #send<Answer extends CommitAnswer>(
    shardId: ShardId,
    command: Uint8Array,
    options: ClientCallOptions | undefined,
    write: Write<Answer>,
  ): Promise<Answer> {
    return this.#try(shardId, options, {
      call: (host, timeoutMs) => write(host, shardId, command, attemptOptions(timeoutMs, options)),
      onAnswer: ({ leader }) => this.#learnLeader(shardId, leader),
      again: canRetryOnAnotherHost,
    });
  }

  /** Throws unless the name can be looked up. */
  #targetOf(name: string): ShardTarget {
    checkShardName(name);
    if (isRegistry(this.#route)) return this.#route.directory.targetOf(name);
    throw new OpError("DL_ERR_INVALID_OPERATION", "only a ShardClient on a ShardRegistry can find a shard by its name");
  }

  /**
   * Returns a promise that rejects if the write would be rejected for overload, and otherwise undefined.
   *
   * Under overload most writes are rejected, and this early check avoids allocating a `RetryingCall` for them. That
   * matters because the `RetryingCall` objects of waiting calls live long. V8 notices this, and starts to allocate
   * every `RetryingCall` in the old generation. There even the short-lived object of a rejected write would stay in
   * memory until a full garbage collection.
   */
  #rejectionOf(shardId: ShardId, options?: ClientCallOptions): Promise<never> | undefined {
    const timeoutMs = options?.timeoutMs ?? DEFAULT_TIMEOUT_MS;
    if (this.#isClosed || options?.signal?.aborted === true || !(timeoutMs > 0)) return undefined;
    return this.#knownHostsOf(shardId, "leader")[0]?.link.rejection(shardId, timeoutMs);
  }

  /**
   * Returns the method name under which `QuickMethods` tracks whether the reads of this shard are answered
   * quickly. The queries of a state machine are opaque, so all queries of an app count as one method.
   */
  #lookupOf(shardId: ShardId): MethodName {
    const app = isRegistry(this.#route) ? this.#route.shards.get(shardId)?.app : undefined;
    return { type: "", name: app ?? String(shardId) };
  }

  /** The replica that linearizable reads ask first. */
  #readFrom(): ReadFrom {
    return isRegistry(this.#route) ? "random" : "leader";
  }

  readonly #learnLeader = (shardId: ShardId, leader: ProposeAnswer["leader"]): void => {
    if (leader !== undefined && isRegistry(this.#route)) this.#route.learnLeader(shardId, leader);
  };

  #try<T>(shardId: ShardId, options: ClientCallOptions | undefined, attempt: AttemptPolicy<T>): Promise<T> {
    return new RetryingCall(this.#machineHosts, shardId, options?.signal, attempt).run(
      options?.timeoutMs ?? DEFAULT_TIMEOUT_MS,
    );
  }

  #hostsOf(shardId: ShardId, from: ReadFrom): ReturnType<ClientViewOfHosts["of"]> {
    const route = this.#route;
    const known = this.#knownHostsOf(shardId, from);
    if (known.length > 0 || isRegistry(route)) return known;
    return Promise.resolve(route(shardId)).then((found) => {
      this.#addresses.set(shardId, found);
      return this.#ordered(shardId, found, from);
    });
  }

  /**
   * Returns the cached hosts of the shard, in the order in which to try them. The list is empty if the `Route` function
   * must be called first.
   */
  #knownHostsOf(shardId: ShardId, from: ReadFrom): readonly HostClient[] {
    const route = this.#route;
    if (isRegistry(route)) return this.#ranking.of(this.#registered(route, shardId), from, shardId);
    return this.#ordered(shardId, this.#addresses.get(shardId) ?? [], from);
  }

  #registered(registry: ShardRegistry, shardId: ShardId): readonly HostClient[] {
    const { changes } = registry;
    if (changes !== this.#knownAt) this.#known.clear();
    this.#knownAt = changes;
    let hosts = this.#known.get(shardId);
    if (hosts === undefined) {
      hosts = registry.addressesOf(shardId).map((address) => this.host(address));
      this.#known.set(shardId, hosts);
    }
    return hosts;
  }

  #ordered(shardId: ShardId, addresses: readonly string[], from: ReadFrom): readonly HostClient[] {
    const hosts = addresses.map((address) => this.host(address));
    return this.#ranking.of(hosts, from, shardId);
  }

  /** Moves the host that has answered to the front, so that it is tried first next time. Not used with a registry. */
  #preferHost(shardId: ShardId, address: string): void {
    const known = this.#addresses.get(shardId);
    if (known === undefined || known[0] === address) return;
    this.#addresses.set(shardId, [address, ...known.filter((other) => other !== address)]);
  }
}

/** Captured when the module loads, because an application may also replace the method on the prototype. */
const ORIGINAL_PROPOSE = ShardClient.prototype.propose;

function canRetryRead(error: OpError): boolean {
  return error.retryable || canRetryOnAnotherHost(error);
}

function attemptOptions(
  timeoutMs: number,
  options: ClientCallOptions | undefined,
  parent?: RepeatableCall,
): AttemptOptions {
  const signal = options?.signal;
  // An object literal with a computed key, here `[PARENT_CALL_OPTION_KEY]`, is slower to create, and most writes have
  // no parent call.
  if (parent === undefined) return signal === undefined ? { timeoutMs } : { timeoutMs, signal };
  return signal === undefined
    ? { timeoutMs, [PARENT_CALL_OPTION_KEY]: parent }
    : { timeoutMs, [PARENT_CALL_OPTION_KEY]: parent, signal };
}

/**
 * Distinguishes a registry from a `Route` function. It avoids `instanceof`, so that it also accepts a registry from
 * another copy of this package.
 */
function isRegistry(route: Route | ShardRegistry): route is ShardRegistry {
  return isObject(route) && "addressesOf" in route;
}
