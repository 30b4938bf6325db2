/**
 * ShardRegistry: keeps a copy of the deployment's hosts, shards and leaders in a client application. The registry
 * streams this data with the gRPC method WatchRegistry from one NodeHost at a time, called the followed host. The
 * registry needs no connection to masters or NATS. If no host is reachable, it keeps the last known state. The copy is
 * eventually consistent: it lags behind as far as the hosts lag behind their masters.
 *
 * Invariant: all data in the registry belongs to one deployment, which HostFinder chooses.
 */

import { Metadata } from "@grpc/grpc-js";
import { Access, type ClientAccess, clientEnvOf, nameDeployment } from "../../access/index.js";
import { pause } from "../../env/env.js";
import type { ClientEnv } from "../../env/plain-env.js";
import { hasErrorCode, isOpError, OpError } from "../../errors.js";
import { CALL_OPTIONS, narrowing, OptionTable, STRING } from "../../input/option-table.js";
import { inEmptyContext } from "../../patches/empty-context.js";
import { type KnownLeader, RegistryTable } from "../../registry/index.js";
import type { DeploymentRef, KnownDeployment } from "../../types/deployment.js";
import type { HostId, ShardId } from "../../types/ids.js";
import type { Presence, PresenceQuery, RegistryChange, RegistryHost, RegistryShard } from "../../types/registry.js";
import { NODE_HOST_SERVICE, presenceFromWire, registryChangeFromWire } from "../../wire/index.js";
import { fetchHostDeployment } from "../hosts/ask-host.js";
import { createCallTimeLimits, HostCallSender } from "../hosts/call-sender.js";
import type { ClientCallOptions } from "../hosts/host-client.js";
import { HostFinder } from "../hosts/host-finder.js";
import { shuffled } from "../hosts/host-ranking.js";
import { MonitoredHostConnection } from "../hosts/monitored-connection.js";
import {
  DEFAULT_TIMEOUT_MS,
  HEALTHY_RESPONSE_MAX_MS,
  retryPauseMs,
  UNREACHABLE_RETRY_MAX_MS,
} from "../hosts/timing.js";
import { ShardDirectory } from "./shard-directory.js";

/** How many other hosts are asked when the followed host cannot reach the masters. */
const SECOND_OPINIONS = 3;

const FILTER = new OptionTable<ShardFilter>({ name: narrowing(STRING), app: narrowing(STRING) });

/** Selects shards. A shard must match all given fields. */
export interface ShardFilter {
  /** The shard's name, as given to `drumline shard create --name`. */
  readonly name?: string;
  readonly app?: string;
}

/** An item of `ShardRegistry.watch`. */
export type WatchedChange = RegistryChange & {
  /** The number of intermediate states that the reader has missed. Newer states replaced them before they were read. */
  readonly skipped: number;
};

/** Called when the deployment is known. `isMove` is true if the client has switched from another deployment. */
type DeploymentListener = (deployment: DeploymentRef, isMove: boolean) => void;

/** Called when a shard has got another leader. `formerAddress` is the API address of the previous leader's host. */
type LeaderListener = (shardId: ShardId, formerAddress: string | undefined) => void;

/** Hosts, shards, replicas and leaders of a deployment, kept up to date until `close`. */
export class ShardRegistry {
  /** How the registry connects to hosts. A ShardClient that uses the registry connects in the same way. */
  readonly access: Access;
  /** Resolves names, and knows which shards are deleted. @internal */
  readonly directory: ShardDirectory;
  readonly #env: ClientEnv;
  readonly #finder: HostFinder;
  readonly #listeners = new Set<DeploymentListener>();
  readonly #leaderListeners = new Set<LeaderListener>();
  /** Names the deployment, so that no host of another one answers. */
  readonly #metadata = new Metadata();
  #followed: MonitoredHostConnection | undefined;
  /** Ends the stream from the followed host. */
  #leaveFollowed: (() => void) | undefined;
  /** The host that `leaveQuietHost` has left, until the next search begins. */
  #suspect: string | undefined;
  /** The host that `#followInformedHost` has chosen, until the next search begins. */
  #informed: string | undefined;
  #secondOpinionMs = Number.NEGATIVE_INFINITY;
  #leftMs = Number.NEGATIVE_INFINITY;
  /**
   * The connection to the host that answered first in the current search. This connection is reused to stream the
   * registry from that host.
   */
  #answered: MonitoredHostConnection | undefined;
  /** Aborting this controller shortens the pause before the next search for a host (see `hurry`). */
  #endPause: AbortController | undefined;
  readonly #table = new RegistryTable();
  readonly #stop = new AbortController();
  /**
   * The hosts' wall clock minus this process's monotonic clock, so that `now()` plus this offset is the hosts' time.
   * Until a host has sent its time, the local wall clock is used.
   */
  #timeOffsetMs: number;
  #lastError: OpError;
  #highestShardId: ShardId = 0;
  #highestFormerShardId: ShardId = 0;

  private constructor(addresses: readonly string[], access: ClientAccess | Access) {
    this.access = Access.of(access);
    this.#env = clientEnvOf(this.access);
    this.#timeOffsetMs = this.#env.wallClockMs() - this.#env.now();
    this.#finder = new HostFinder(addresses, {
      env: this.#env,
      ask: (address) => this.#ask(address),
      known: () => this.#apiAddresses(),
      onError: (error) => {
        this.#lastError = error;
      },
      onDeployment: (deployment, isMove) => this.#onDeployment(deployment, isMove),
      warn: (text) => process.emitWarning(text, "DrumlineWarning"),
    });
    this.directory = new ShardDirectory(this.#table, this.#env, (query) => this.#askMasters(query));
    this.#table.onNewLeader = (shardId, former) => {
      for (const listener of this.#leaderListeners) listener(shardId, former?.apiAddress);
    };
    this.#lastError = new OpError("DL_ERR_UNREACHABLE", addresses.join(", "), { outcome: "rejected" });
  }

  /**
   * Opens a registry. `addresses` are the gRPC API addresses (`host:port`) of some hosts. The registry streams its data
   * from one of these hosts. When they are unreachable, it switches to any other host of the deployment.
   *
   * Resolves when the registry has received everything that its host knows. If no host answers in time, rejects with
   * the last error, such as DL_ERR_UNREACHABLE.
   *
   * If the addresses belong to several deployments, the registry uses the deployment that most of them belong to. If no
   * deployment has a majority, rejects with DL_ERR_DEPLOYMENT_MISMATCH.
   */
  static async open(
    addresses: readonly string[],
    access: ClientAccess | Access = {},
    options?: ClientCallOptions,
  ): Promise<ShardRegistry> {
    CALL_OPTIONS.check("ShardRegistry.open", options);
    return await ShardRegistry.create(addresses, access).start(options);
  }

  /** The first half of `open`: creates an empty registry. @internal */
  static create(addresses: readonly string[], access: ClientAccess | Access): ShardRegistry {
    if (addresses.length === 0)
      throw new OpError("DL_ERR_INVALID_ARGUMENT", "no address was given, expected at least one host:port");
    return new ShardRegistry(addresses, access);
  }

  /** The second half of `open`: connects to a host, and resolves when the registry has that host's data. @internal */
  async start(options?: ClientCallOptions): Promise<ShardRegistry> {
    // The registry outlives the request that opens it, and must not join the trace of that request.
    const isOpen = new Promise<void>((resolve, reject) => void inEmptyContext(() => this.#follow(resolve, reject)));
    try {
      await within(this.#env, isOpen, options);
    } catch (error) {
      this.close();
      throw hasErrorCode(error, "DL_ERR_TIMEOUT") ? this.#lastError : error;
    }
    return this;
  }

  /**
   * The revision of the masters' registry. It increases when the masters make a decision, but not when a leader
   * changes.
   */
  get revision(): number {
    return this.#table.revision;
  }

  /** All hosts, by id. */
  get hosts(): ReadonlyMap<HostId, RegistryHost> {
    return this.#table.hosts;
  }

  /** All shards, by id. */
  get shards(): ReadonlyMap<ShardId, RegistryShard> {
    return this.#table.shards;
  }

  /** Returns the matching shards, sorted by id: `shardsOf({ name: "orders" })`. */
  shardsOf(filter: ShardFilter): RegistryShard[] {
    FILTER.require("shardsOf", filter);
    const { name, app } = filter;
    const fits = (shard: RegistryShard): boolean =>
      (name === undefined || shard.name === name) && (app === undefined || shard.app === app);
    return [...this.#table.shards.values()].filter(fits).sort((a, b) => a.shardId - b.shardId);
  }

  /**
   * Returns the API addresses of the hosts whose replica of the shard stores data. The leader's address comes first.
   * The list is empty if the shard is unknown.
   */
  addressesOf(shardId: ShardId): string[] {
    return this.#table.hostsOf(shardId).map(({ apiAddress }) => apiAddress);
  }

  /**
   * Yields the whole state first, then the changes, in parts of at most 1,000 shards. `isCurrent` is true if no more
   * changes are waiting. A slow reader only gets the newest state of each host and shard; `skipped` counts the older
   * states that the reader has missed. The iteration ends when `close` is called. To stop earlier, leave the loop with
   * `break`.
   */
  watch(): AsyncIterable<WatchedChange> {
    return this.#table.watch();
  }

  /**
   * Waits until a shard matches the filter, and resolves to that shard. Use it, for example, for a shard that was just
   * created. Rejects with DL_ERR_SHARD_NOT_FOUND after `timeoutMs`.
   */
  async waitFor(filter: ShardFilter, options?: ClientCallOptions): Promise<RegistryShard> {
    FILTER.require("waitFor", filter);
    CALL_OPTIONS.check("waitFor", options);
    const changes = this.watch()[Symbol.asyncIterator]();
    const find = async (): Promise<RegistryShard> => {
      for (let next = await changes.next(); next.done !== true; next = await changes.next()) {
        const [found] = this.shardsOf(filter);
        if (found !== undefined) return found;
      }
      throw new OpError("DL_ERR_CLOSED", "the registry is closed", { outcome: "rejected" });
    };
    try {
      return await within(this.#env, find(), options);
    } catch (error) {
      if (!hasErrorCode(error, "DL_ERR_TIMEOUT")) throw error;
      throw new OpError("DL_ERR_SHARD_NOT_FOUND", `no shard matches ${JSON.stringify(filter)}`);
    } finally {
      void changes.return?.();
    }
  }

  /** The time of the hosts in milliseconds since 1970, whatever the clock of this machine shows. @internal */
  time(): number {
    return Math.round(this.#env.now() + this.#timeOffsetMs);
  }

  /**
   * The highest shard id that this registry has listed before it moved to the current deployment, or 0 if it has not
   * moved. @internal
   */
  get highestFormerShardId(): ShardId {
    return this.#highestFormerShardId;
  }

  /** A counter that increases with each change of a host or shard. @internal */
  get changes(): number {
    return this.#table.changes;
  }

  /** Records a shard's leader as a host reported it. This information is newer than what the masters know. @internal */
  learnLeader(shardId: ShardId, leader: KnownLeader): void {
    if (this.#table.shards.has(shardId)) this.#table.learnLeader(shardId, leader);
  }

  /** The address of the host from which the registry currently streams its data. @internal */
  get followedAddress(): string | undefined {
    return this.#followed?.address;
  }

  /** Pings the host from which the registry streams, and switches to another host if it is silent. @internal */
  checkHost(): void {
    void this.#followed?.liveness.check();
  }

  /**
   * Switches to another host if the ping of `checkHost` is still unanswered: a frozen host cannot report that its
   * leaders were replaced. Each switch transfers the whole registry, so the rate is limited. @internal
   */
  leaveQuietHost(): void {
    const nowMs = this.#env.now();
    if (this.#followed?.liveness.isPinging !== true || this.#table.hosts.size < 2) return;
    if (nowMs - this.#leftMs < UNREACHABLE_RETRY_MAX_MS) return;
    this.#leftMs = nowMs;
    this.#leaveFollowed?.();
  }

  /** Calls the listener whenever a shard gets another leader. Returns the function that unsubscribes. @internal */
  followLeaders(listener: LeaderListener): () => void {
    this.#leaderListeners.add(listener);
    return () => void this.#leaderListeners.delete(listener);
  }

  /** Shortens the pause before the next search for a host, if the registry is not connected to any host. @internal */
  hurry(): void {
    this.#endPause?.abort();
  }

  /**
   * Calls the listener when the deployment is known, and whenever it changes. Returns the function that unsubscribes.
   * @internal
   */
  followDeployment(listener: DeploymentListener): () => void {
    this.#listeners.add(listener);
    if (this.#finder.deployment.deploymentId !== 0) listener(this.#finder.deployment, false);
    return () => void this.#listeners.delete(listener);
  }

  /** Stops receiving updates. The last known state can still be read. */
  close(): void {
    this.#stop.abort();
    this.hurry();
    this.#takeAnswered()?.close();
    this.#table.close();
  }

  #onDeployment(deployment: DeploymentRef, isMove: boolean): void {
    nameDeployment(this.#metadata, deployment);
    if (isMove) {
      this.#highestFormerShardId = this.#highestShardId;
      this.directory.clear();
      this.#table.clear();
    }
    for (const listener of this.#listeners) listener(deployment, isMove);
  }

  #apiAddresses(): string[] {
    return [...this.#table.hosts.values()].flatMap(({ apiAddress }) => apiAddress || []);
  }

  async #ask(address: string): Promise<KnownDeployment> {
    const connection = new MonitoredHostConnection(address, this.access);
    try {
      const deployment = await fetchHostDeployment(connection, this.#stop.signal);
      if (this.#followed === undefined && !this.#stop.signal.aborted) this.#answered ??= connection;
      return deployment;
    } finally {
      if (this.#answered !== connection) connection.close();
    }
  }

  /** Asks through the followed host, which then also streams what it has learned from the masters' answer. */
  async #askMasters(query: PresenceQuery): Promise<Presence | undefined> {
    const connection = this.#followed;
    if (connection === undefined) return undefined;
    const presence = await this.#presenceAt(connection, query);
    if (connection !== this.#followed) return undefined;
    if (presence === undefined) void this.#followInformedHost(connection, query);
    return presence;
  }

  /**
   * Leaves a host that cannot reach the masters, because its registry is not updated any more. The client stays unless
   * another host gets an answer, so that an outage of the masters does not make all clients load the registry again.
   */
  async #followInformedHost(followed: MonitoredHostConnection, query: PresenceQuery): Promise<void> {
    if (this.#env.now() - this.#secondOpinionMs < UNREACHABLE_RETRY_MAX_MS) return;
    this.#secondOpinionMs = this.#env.now();
    const others = this.#apiAddresses().filter((address) => address !== followed.address);
    const asked = shuffled(others, this.#env.random).slice(0, SECOND_OPINIONS);
    await Promise.all(
      asked.map(async (address) => {
        const connection = new MonitoredHostConnection(address, this.access);
        const presence = await this.#presenceAt(connection, query);
        connection.close();
        if (presence === undefined || followed !== this.#followed) return;
        this.#informed = address;
        this.#leaveFollowed?.();
      }),
    );
  }

  async #presenceAt(connection: MonitoredHostConnection, query: PresenceQuery): Promise<Presence | undefined> {
    try {
      const limit = createCallTimeLimits(HEALTHY_RESPONSE_MAX_MS);
      const link = new HostCallSender(connection, this.#metadata);
      return presenceFromWire((await link.call(NODE_HOST_SERVICE.getPresence, query, limit)).presence);
    } catch {
      // The host or the masters are unreachable, or the host does not have this call.
      return undefined;
    }
  }

  #takeAnswered(): MonitoredHostConnection | undefined {
    const connection = this.#answered;
    this.#answered = undefined;
    return connection;
  }

  /**
   * Streams the registry from one host after the other until `close`. Calls `onCurrent` when this registry has received
   * everything that the host knows.
   */
  async #follow(onCurrent: () => void, onConflict: (error: unknown) => void): Promise<void> {
    const { signal } = this.#stop;
    let isAwaited = true;
    const onFollowed = (): void => {
      isAwaited = false;
      onCurrent();
    };
    for (let rounds = 0; !signal.aborted; rounds++) {
      const [suspect, informed] = [this.#suspect, this.#informed];
      this.#suspect = undefined;
      this.#informed = undefined;
      if (informed !== undefined && (await this.#followOne(informed, onFollowed))) continue;
      try {
        for await (const address of this.#finder.candidates(suspect)) {
          if (signal.aborted) return;
          if (!(await this.#followOne(address, onFollowed))) continue;
          // The stream worked, and has now ended. Start a new search instead of trying the remaining candidates: they
          // answered before the stream began, so their answers are outdated.
          rounds = 0;
          break;
        }
      } catch (error) {
        onConflict(error);
      }
      this.#takeAnswered()?.close();
      this.#endPause = new AbortController();
      if (signal.aborted) return;
      // Back off before the next search. The backoff grows up to `UNREACHABLE_RETRY_MAX_MS` (second pause). A failing
      // call can cut it short with `hurry`, because that call may need a newer registry. Even then, the search waits as
      // long as a call waits between its retries (first pause). `connect` is waiting too, until the first stream works.
      if (isAwaited) this.#endPause.abort();
      await Promise.all([
        pause(this.#env.timers, retryPauseMs(rounds), signal),
        pause(this.#env.timers, retryPauseMs(rounds, UNREACHABLE_RETRY_MAX_MS), this.#endPause.signal),
      ]);
    }
  }

  /**
   * Streams the registry from one host until the connection is lost. Returns true if the registry caught up with that
   * host. Never rejects.
   */
  async #followOne(address: string, onCurrent: () => void): Promise<boolean> {
    const hostIds = new Set<HostId>();
    const shardIds = new Set<ShardId>();
    const state = { isCurrent: false, isComplete: false, offsetMs: Number.NEGATIVE_INFINITY };
    const left = new AbortController();
    const leave = (): void => left.abort();
    this.#stop.signal.addEventListener("abort", leave);
    let connection: MonitoredHostConnection | undefined;
    let release: (() => void) | undefined;
    let hasAnswered = false;
    try {
      if (this.#answered?.address !== address) this.#takeAnswered()?.close();
      connection = this.#takeAnswered() ?? new MonitoredHostConnection(address, this.access);
      // Disconnect from a silent host only if it has answered at least once. Before its first answer, the separate
      // timeout for connecting applies.
      release = connection.liveness.add({ isWaiting: () => false, onSilent: () => hasAnswered && leave() });
      this.#followed = connection;
      this.#leaveFollowed = () => {
        if (!state.isCurrent) return;
        this.#suspect = address;
        leave();
      };
      for await (const sent of new HostCallSender(connection, this.#metadata).follow(
        NODE_HOST_SERVICE.watchRegistry,
        {},
        left.signal,
      )) {
        const change = registryChangeFromWire(sent);
        if (!this.#finder.accepts(sent)) break;
        hasAnswered = true;
        connection.liveness.onHeard();
        this.directory.onRemoved(change.removedShardIds);
        this.#table.apply(change);
        for (const { shardId } of change.shards) this.#highestShardId = Math.max(this.#highestShardId, shardId);
        if (change.timeMs) {
          // The longer a message is delayed, the smaller the offset that it yields. In a frozen process, the delay can
          // be hours. So keep the largest offset, which gives the best estimate of the hosts' time.
          state.offsetMs = Math.max(state.offsetMs, change.timeMs - this.#env.now());
          this.#timeOffsetMs = state.offsetMs;
        }
        if (!state.isComplete) {
          for (const { hostId } of change.hosts) hostIds.add(hostId);
          for (const { shardId } of change.shards) shardIds.add(shardId);
          // Remove the hosts and shards that this stream has not listed: they disappeared while the client was
          // disconnected. That is safe only once the followed host has the complete registry (`isComplete`).
          if (change.isComplete) this.#table.complete(hostIds, shardIds);
          state.isComplete = change.isComplete;
        }
        if (change.isCurrent) onCurrent();
        state.isCurrent ||= change.isCurrent;
      }
    } catch (error) {
      this.#lastError = isOpError(error) ? error : new OpError("DL_ERR_MALFORMED", address, { cause: error });
    } finally {
      this.#stop.signal.removeEventListener("abort", leave);
      this.#followed = undefined;
      release?.();
      connection?.close();
    }
    return state.isCurrent;
  }
}

/** Rejects with DL_ERR_TIMEOUT or DL_ERR_ABORTED if `promise` is not settled in time. */
async function within<T>(env: ClientEnv, promise: Promise<T>, options: ClientCallOptions | undefined): Promise<T> {
  const { timeoutMs = DEFAULT_TIMEOUT_MS, signal } = options ?? {};
  const done = new AbortController();
  const late = pause(
    env.timers,
    timeoutMs,
    AbortSignal.any([done.signal, ...(signal === undefined ? [] : [signal])]),
  ).then(() => {
    throw signal?.aborted === true ? new OpError("DL_ERR_ABORTED") : new OpError("DL_ERR_TIMEOUT", `${timeoutMs} ms`);
  });
  try {
    return await Promise.race([promise, late]);
  } finally {
    done.abort();
  }
}
