/**
 * HostClient: calls one NodeHost over gRPC. A failed call rejects with an OpError whose `outcome` says whether it had
 * an effect. HostClient never retries. ShardClient retries where that is safe.
 */

import { Access, type ClientAccess, DeploymentPin } from "../../access/index.js";
import { OpError } from "../../errors.js";
import { invalidArgument } from "../../input/arguments.js";
import { type BytesInput, copyInputBytes, inputListToBytes, inputToBytes } from "../../input/input-bytes.js";
import {
  BOOLEAN,
  CALL_OPTIONS,
  CALL_RULES,
  NAME,
  NUMBER,
  narrowing,
  OBJECT,
  OptionTable,
  SIGNAL_OPTIONS,
} from "../../input/option-table.js";
import type { ObjectCall, ObjectListing } from "../../objects/port.js";
import type { NodeHostInfo } from "../../types/host-report.js";
import type { Index, ReplicaId, ShardId, Target, Term } from "../../types/ids.js";
import type { Membership } from "../../types/membership.js";
import type { RegistryChange } from "../../types/registry.js";
import type { ReplicaConfig } from "../../types/replica-config.js";
import { REPLICA_CONFIG } from "../../types/replica-options.js";
import type { SessionState } from "../../types/session.js";
import type { WatchedValue } from "../../types/watched-value.js";
import {
  membershipFromWire,
  NODE_HOST_SERVICE,
  nodeHostInfoFromWire,
  registryChangeFromWire,
  toPlain,
} from "../../wire/index.js";
import {
  type ClientCallOptions,
  checkUint,
  createAttemptTimeLimits,
  createCallTimeLimits,
  HostCallSender,
} from "./call-sender.js";
import { MonitoredHostConnection } from "./monitored-connection.js";
import {
  copyToNewBuffer,
  type ObjectAnswerWithLeader,
  objectAnswerWithLeaderFromWire,
  objectCallToWire,
  type Settler,
  type StreamCallAnswer,
} from "./open-calls.js";
import { DEFAULT_TIMEOUT_MS } from "./timing.js";
import { unconfirmedExportError } from "./unconfirmed-export.js";

export type { ClientCallOptions } from "./call-sender.js";

/** Options of a proposal. */
export interface ProposeOptions extends ClientCallOptions {
  /**
   * Session of the proposal. Default: none; a command that is retried after an unknown outcome may then apply twice.
   */
  readonly session?: SessionState;
}

/** Result of a committed proposal. */
export interface CommitAnswer {
  /** Log index of the entry. */
  readonly index: number;
  /** The leader of the shard, as far as the answering host knows. Absent if that host knows no leader. */
  readonly leader?: { readonly replicaId: ReplicaId; readonly term: Term };
}

/** Result of an applied proposal. */
export interface ProposeAnswer extends CommitAnswer {
  /** Result of the state machine. */
  readonly value: number;
  readonly data: Uint8Array;
}

/** An entry of a shard's log. */
export interface LogEntry {
  readonly index: Index;
  readonly term: Term;
  /** The entry type: 0 is a no-op, 1 an application entry, 2 a config change, and 3 metadata. */
  readonly type: number;
  readonly command: Uint8Array;
  /** Client id of the session, "" if the proposal had none. */
  readonly clientId: string;
  readonly seriesId: number;
}

/** Result of `queryRaftLog`. */
export interface LogAnswer {
  /**
   * "outOfRange": the log does not have all requested entries, because they are compacted or not committed yet.
   * `entries` is empty then.
   */
  readonly code: "completed" | "outOfRange";
  readonly entries: readonly LogEntry[];
  /** The log has the entries from `firstIndex` (inclusive) to `lastIndex` (exclusive). */
  readonly firstIndex: Index;
  readonly lastIndex: Index;
}

interface Change {
  readonly shardId: ShardId;
  readonly replicaId: ReplicaId;
  readonly target: Target;
  readonly configChangeIndex: Index;
}

const PROPOSE_OPTIONS = new OptionTable<ProposeOptions>({ ...CALL_RULES, session: OBJECT });
const READ_OPTIONS = new OptionTable({ ...CALL_RULES, stale: BOOLEAN, maxAgeMs: NUMBER });
const WATCH_OPTIONS = new OptionTable({ ...CALL_RULES, after: NUMBER });
const WITNESS_OPTIONS = new OptionTable({ ...CALL_RULES, configChangeIndex: narrowing(NUMBER) });
const SNAPSHOT = new OptionTable({ exportPath: NAME, stale: BOOLEAN, compactionOverhead: NUMBER });
const LOG_RANGE = new OptionTable({ firstIndex: NUMBER, lastIndex: NUMBER, maxBytes: NUMBER });

type ChangeMethod = typeof NODE_HOST_SERVICE.requestAddReplica;

/**
 * Calls one host over gRPC. A failed call rejects with the host's OpError, or with DL_ERR_UNREACHABLE if the host
 * cannot be reached. DL_ERR_UNREACHABLE has the outcome `rejected` if the call was certainly not sent.
 */
export class HostClient {
  readonly address: string;
  readonly #link: HostCallSender;

  /** Connects at the first call. Throws DL_ERR_INVALID_CONFIG if the certificate files cannot be used. */
  constructor(address: string, access?: ClientAccess | Access);
  /** @internal */
  constructor(address: string, access: Access, link: HostCallSender);
  constructor(address: string, access: ClientAccess | Access = {}, link?: HostCallSender) {
    this.address = address;
    this.#link =
      link ??
      new HostCallSender(new MonitoredHostConnection(address, Access.of(access), undefined, new DeploymentPin()));
  }

  /** @internal */
  get link(): HostCallSender {
    return this.#link;
  }

  /** @internal */
  get connection(): MonitoredHostConnection {
    return this.#link.connection;
  }

  /**
   * Opens the call stream ahead of the first call. A failure is ignored, because the first call will report
   * it. @internal
   */
  prepare(): void {
    this.#link.prepare(createCallTimeLimits(DEFAULT_TIMEOUT_MS)).catch(() => {});
  }

  /**
   * Proposes bytes, or a string, which is encoded as UTF-8. Resolves when the command is applied on this host. Within a
   * session, a proposal is applied only once, even if it is repeated with the same series id (its sequence number in
   * the session).
   */
  propose(shardId: ShardId, command: BytesInput, options?: ProposeOptions): Promise<ProposeAnswer> {
    try {
      return this.sendProposal(shardId, copyInputBytes(command, "command"), options);
    } catch (error) {
      return Promise.reject(error);
    }
  }

  /**
   * Proposes a command, and resolves to its log index as soon as it is committed: it then cannot be lost, and is
   * applied soon. This does not wait for the state machine, and does not return its result.
   */
  async commit(shardId: ShardId, command: BytesInput, options?: ClientCallOptions): Promise<CommitAnswer> {
    const { value, data, ...answer } = await this.sendProposal(
      shardId,
      copyInputBytes(command, "command"),
      options,
      true,
    );
    return answer;
  }

  /** Like `propose`, but does not copy `command`, which must stay unchanged until the call has ended. @internal */
  sendProposal(
    shardId: ShardId,
    command: Uint8Array,
    options: ProposeOptions | undefined,
    atCommit = false,
  ): Promise<ProposeAnswer> {
    try {
      const timeoutMs = this.#timeoutOf(options, PROPOSE_OPTIONS);
      const session = options?.session ?? null;
      const propose = { shardId, command, timeoutMs, session, atCommit };
      return this.#link.askFor(shardId, { propose }, createAttemptTimeLimits(timeoutMs, options), proposeAnswerOf);
    } catch (error) {
      return Promise.reject(error);
    }
  }

  /**
   * Proposes commands in order, without a session; returns one answer for each. On outcome `unknown`, any prefix of
   * them may be applied.
   */
  async proposeBatch(
    shardId: ShardId,
    commands: readonly BytesInput[],
    options?: ClientCallOptions,
  ): Promise<readonly ProposeAnswer[]> {
    const timeoutMs = this.#timeoutOf(options);
    const request = {
      shardId,
      commands: inputListToBytes(commands, "commands").map((bytes) => Buffer.from(bytes)),
      timeoutMs,
    };
    const limit = createCallTimeLimits(timeoutMs, options?.signal);
    const { proposeBatch: reply } = await this.#link.ask(shardId, { proposeBatch: request }, limit);
    return (reply?.results ?? []).map(({ value, data, index }) => ({ value, data: copyToNewBuffer(data), index }));
  }

  /**
   * Queries the state machine. The answer reflects every write that was acknowledged before the read began. With
   * `maxAgeMs`, the answer may miss the writes of the last `maxAgeMs` milliseconds before the read began. With `stale`
   * the answer may be arbitrarily old. Resolves to undefined if the app's `lookup` returned nothing.
   */
  read(
    shardId: ShardId,
    query: BytesInput,
    options?: ClientCallOptions & { readonly stale?: boolean; readonly maxAgeMs?: number },
  ): Promise<Uint8Array | undefined> {
    try {
      const timeoutMs = this.#timeoutOf(options, READ_OPTIONS);
      const { stale = false, maxAgeMs = 0 } = options ?? {};
      checkUint("maxAgeMs", maxAgeMs);
      if (stale && maxAgeMs > 0)
        throw invalidArgument("read has both stale and maxAgeMs, but stale allows any age: leave out one of them");
      const read = { shardId, query: copyInputBytes(query, "query"), timeoutMs, consistency: stale ? 2 : 1, maxAgeMs };
      return this.#link.askFor(shardId, { read }, createAttemptTimeLimits(timeoutMs, options), readAnswerOf);
    } catch (error) {
      return Promise.reject(error);
    }
  }

  /**
   * Calls a command or query of an object; see ObjectClient. If `address` is given, this host forwards the call to the
   * host at that address. @internal
   */
  callObject(call: ObjectCall, options?: ClientCallOptions, address?: string): Promise<ObjectAnswerWithLeader> {
    return new Promise((resolve, reject) => {
      const timeoutMs = this.#timeoutOf(options);
      if (address === undefined) this.sendObjectCall(call, timeoutMs, options?.signal, { resolve, reject });
      else {
        const limit = createAttemptTimeLimits(timeoutMs, options);
        const forward = { address, objectCall: objectCallToWire(call, limit) };
        resolve(this.#link.askFor(call.shardId, { forward }, limit, objectAnswerWithLeaderFromWire));
      }
    });
  }

  /**
   * Like `callObject`, but passes the result to `settler` instead of allocating a promise. The settler may get an error
   * synchronously. @internal
   */
  sendObjectCall(
    call: ObjectCall,
    timeoutMs: number,
    signal: AbortSignal | undefined,
    settler: Settler<ObjectAnswerWithLeader>,
  ): void {
    try {
      this.#link.askObject(call, createCallTimeLimits(timeoutMs, signal, settler.parent), settler);
    } catch (error) {
      settler.reject(error);
    }
  }

  /**
   * Returns keys of a shard's objects. If `address` is given, this host forwards the call to the host at that address.
   * @internal
   */
  async listObjects(
    { shardId, ...listing }: ObjectListing,
    options?: ClientCallOptions,
    address?: string,
  ): Promise<readonly string[]> {
    const timeoutMs = this.#timeoutOf(options);
    const objectList = { ...listing, shardId, timeoutMs };
    const question = address === undefined ? { objectList } : { forward: { address, objectList } };
    return await this.#link.askFor(
      shardId,
      question,
      createAttemptTimeLimits(timeoutMs, options),
      (answer) => answer.objectList?.keys ?? [],
    );
  }

  /**
   * Watches a query: yields its answer now, and again whenever the answer changes. Use it with `for await`. The first
   * value is a linearizable read. A slow reader only gets the newest value. `timeoutMs` limits the time until the first
   * value.
   *
   * Throws when the host loses the leader of the shard, or cannot be reached. Then watch again, on any host, and pass
   * the index of the last value as `after`. ShardClient does that automatically.
   */
  watch(
    shardId: ShardId,
    query: BytesInput,
    options?: ClientCallOptions & { readonly after?: Index },
  ): AsyncGenerator<WatchedValue<Uint8Array | undefined>> {
    return this.openWatch(shardId, query instanceof Uint8Array ? Buffer.from(query) : query, options, false);
  }

  /** Implements `watch`. With `leavesSilent`, the watch also throws when the host stops responding. @internal */
  async *openWatch(
    shardId: ShardId,
    query: BytesInput,
    options: (ClientCallOptions & { readonly after?: Index }) | undefined,
    leavesSilent: boolean,
  ): AsyncGenerator<WatchedValue<Uint8Array | undefined>> {
    const timeoutMs = this.#timeoutOf(options, WATCH_OPTIONS);
    checkUint("shardId", shardId);
    const request = { shardId, query: inputToBytes(query, "query"), afterIndex: options?.after, timeoutMs };
    const replies = this.#link.newest(
      NODE_HOST_SERVICE.watch,
      request,
      createAttemptTimeLimits(timeoutMs, options),
      leavesSilent,
    );
    for await (const { found, data, index } of replies)
      yield { value: found ? copyToNewBuffer(data) : undefined, index };
  }

  /** Opens a session. The returned state is ready for the first proposal, and can be stored as JSON. */
  async openSession(shardId: ShardId, options?: ClientCallOptions): Promise<SessionState> {
    const timeoutMs = this.#timeoutOf(options);
    const { clientId, seriesId, respondedTo } = await this.#link.call(
      NODE_HOST_SERVICE.openSession,
      { shardId, timeoutMs },
      createAttemptTimeLimits(timeoutMs, options),
    );
    // The decoded message has its zeros on its prototype, and its `toJSON` turns numbers into strings.
    return { shardId, clientId, seriesId, respondedTo };
  }

  /** Closes a session. Rejects with DL_ERR_SESSION_NOT_FOUND if it is already closed or evicted. */
  async closeSession(session: SessionState, options?: ClientCallOptions): Promise<void> {
    const timeoutMs = this.#timeoutOf(options);
    await this.#link.call(
      NODE_HOST_SERVICE.closeSession,
      { session, timeoutMs },
      createAttemptTimeLimits(timeoutMs, options),
    );
  }

  /** The host's report about itself and its replicas. */
  async info(options?: ClientCallOptions): Promise<NodeHostInfo> {
    const call = createCallTimeLimits(this.#timeoutOf(options), options?.signal);
    return nodeHostInfoFromWire(await this.#link.call(NODE_HOST_SERVICE.getNodeHostInfo, {}, call));
  }

  /** Linearizable read of the shard's membership. */
  async membership(shardId: ShardId, options?: ClientCallOptions): Promise<Membership> {
    const timeoutMs = this.#timeoutOf(options);
    checkUint("shardId", shardId);
    const request = { shardId, timeoutMs };
    const limit = createCallTimeLimits(timeoutMs, options?.signal);
    return membershipFromWire(await this.#link.call(NODE_HOST_SERVICE.getShardMembership, request, limit));
  }

  // Each of the following membership changes resolves to the new config change index when the host has applied it. A
  // change is rejected unless `configChangeIndex` is the shard's current config change index; 0 disables the check.

  /** Adds a voter, or promotes a non-voting member; see NodeHost.requestAddReplica. */
  requestAddReplica(
    shardId: ShardId,
    replicaId: ReplicaId,
    target: Target,
    configChangeIndex: Index,
    options?: ClientCallOptions,
  ): Promise<Index> {
    const change = { shardId, replicaId, target, configChangeIndex };
    return this.#change(NODE_HOST_SERVICE.requestAddReplica, change, options);
  }

  /** Adds a non-voting member. */
  requestAddNonVoting(
    shardId: ShardId,
    replicaId: ReplicaId,
    target: Target,
    configChangeIndex: Index,
    options?: ClientCallOptions,
  ): Promise<Index> {
    const change = { shardId, replicaId, target, configChangeIndex };
    return this.#change(NODE_HOST_SERVICE.requestAddNonVoting, change, options);
  }

  /** Adds a witness; see NodeHost.requestAddWitness. */
  requestAddWitness(
    shardId: ShardId,
    replicaId: ReplicaId,
    target: Target,
    configChangeIndex: Index,
    options?: ClientCallOptions,
  ): Promise<Index> {
    const change = { shardId, replicaId, target, configChangeIndex };
    return this.#change(NODE_HOST_SERVICE.requestAddWitness, change, options);
  }

  /** Removes a member of any kind. Its replica id can never be used again. */
  requestDeleteReplica(
    shardId: ShardId,
    replicaId: ReplicaId,
    configChangeIndex: Index,
    options?: ClientCallOptions,
  ): Promise<Index> {
    const change = { shardId, replicaId, target: "", configChangeIndex };
    return this.#change(NODE_HOST_SERVICE.requestDeleteReplica, change, options);
  }

  /** Same as `requestAddWitness`. */
  async addWitness(
    shardId: ShardId,
    replicaId: ReplicaId,
    target: Target,
    options?: ClientCallOptions & { readonly configChangeIndex?: number },
  ): Promise<number> {
    WITNESS_OPTIONS.check("addWitness", options);
    const { configChangeIndex, ...rest } = options ?? {};
    return await this.requestAddWitness(shardId, replicaId, target, configChangeIndex ?? 0, rest);
  }

  /**
   * Transfers leadership of the shard to another voter, and resolves to the new leader. This host must run the current
   * leader.
   */
  async transferLeader(
    shardId: ShardId,
    targetReplicaId: ReplicaId,
    options?: ClientCallOptions,
  ): Promise<{ readonly leaderId: ReplicaId; readonly term: Term }> {
    const timeoutMs = this.#timeoutOf(options);
    checkUint("shardId", shardId);
    checkUint("targetReplicaId", targetReplicaId);
    const request = { shardId, targetReplicaId, timeoutMs };
    const limit = createCallTimeLimits(timeoutMs, options?.signal);
    const reply = await this.#link.call(NODE_HOST_SERVICE.requestLeaderTransfer, request, limit);
    return toPlain.LeaderTransferReply(reply);
  }

  /**
   * Starts a replica on the host, with the state machine of `app`, which the host must offer. A witness has no app. The
   * call has the same three forms as NodeHost.startReplica. For the first start of a new shard, pass all initial
   * members and `join` false. For the first start of a member that was added later, pass no members and `join` true.
   * For a restart, pass no members and `join` false.
   *
   * There is no time limit without `timeoutMs`. After a timeout that the host reports (outcome `rejected`) the replica
   * does not run.
   */
  async startReplica(
    initialMembers: ReadonlyMap<ReplicaId, Target>,
    join: boolean,
    app: string | undefined,
    config: ReplicaConfig,
    options?: ClientCallOptions,
  ): Promise<void> {
    CALL_OPTIONS.check("startReplica", options);
    REPLICA_CONFIG.require("startReplica", config);
    const { shardId, replicaId, isWitness = false, ...settings } = config;
    checkUint("shardId", shardId);
    checkUint("replicaId", replicaId);
    const initial = [...initialMembers].map(([id, target]) => ({ replicaId: id, target }));
    for (const { replicaId: id } of initial) checkUint("replicaId", id);
    const request = {
      shardId,
      replicaId,
      app,
      initial,
      join,
      witness: isWitness,
      config: JSON.stringify(settings),
      timeoutMs: options?.timeoutMs,
    };
    await this.#link.call(NODE_HOST_SERVICE.startReplica, request, unlimited(options));
  }

  /**
   * Stops a replica of the host. Resolves when the replica has stopped completely. After a timeout or cancellation
   * (outcome `unknown`) the replica continues to stop.
   */
  async stopReplica(shardId: ShardId, replicaId: ReplicaId, options?: ClientCallOptions): Promise<void> {
    checkUint("shardId", shardId);
    checkUint("replicaId", replicaId);
    CALL_OPTIONS.check("HostClient", options);
    const request = { shardId, replicaId, timeoutMs: options?.timeoutMs };
    await this.#link.call(NODE_HOST_SERVICE.stopReplica, request, unlimited(options));
  }

  /**
   * Saves a snapshot and resolves to its index. With `exportPath`, the snapshot is also exported. `exportPath` is an
   * absolute path on the host's machine, and the path must not exist. Increase `timeoutMs` for large snapshots.
   *
   * An export has every write that was acknowledged before the call. Without a quorum it fails with
   * DL_ERR_SHARD_NOT_READY. With `stale`, the replica exports whatever it has.
   */
  async requestSnapshot(
    shardId: ShardId,
    snapshot: { readonly exportPath?: string; readonly stale?: boolean; readonly compactionOverhead?: number },
    options?: ClientCallOptions,
  ): Promise<number> {
    const timeoutMs = this.#timeoutOf(options);
    SNAPSHOT.require("requestSnapshot", snapshot);
    // The protocol reads 0 as "not given".
    if (snapshot.compactionOverhead === 0)
      throw invalidArgument("compactionOverhead is 0, expected at least 1: leave it out to use the replica's setting");
    const { exportPath, stale, compactionOverhead } = snapshot;
    const request = { shardId, exportPath, stale, compactionOverhead, timeoutMs };
    const reply = await this.#link.call(
      NODE_HOST_SERVICE.requestSnapshot,
      request,
      createCallTimeLimits(timeoutMs, options?.signal),
    );
    return reply.index;
  }

  /** Resolves when the host's replica has every write that was acknowledged before the call. @internal */
  async catchUpForExport(shardId: ShardId, options?: ClientCallOptions): Promise<void> {
    await this.membership(shardId, options).catch((error: unknown) => {
      throw unconfirmedExportError(shardId, error);
    });
  }

  /**
   * Reads the committed entries [firstIndex, lastIndex) from the log of the host's replica; see NodeHost.queryRaftLog.
   */
  async queryRaftLog(
    shardId: ShardId,
    range: { readonly firstIndex: Index; readonly lastIndex: Index; readonly maxBytes?: number },
    options?: ClientCallOptions,
  ): Promise<LogAnswer> {
    const timeoutMs = this.#timeoutOf(options);
    LOG_RANGE.require("queryRaftLog", range);
    const { firstIndex, lastIndex, maxBytes } = range;
    const request = { shardId, firstIndex, lastIndex, maxBytes, timeoutMs };
    const reply = await this.#link.call(
      NODE_HOST_SERVICE.queryRaftLog,
      request,
      createCallTimeLimits(timeoutMs, options?.signal),
    );
    return {
      code: reply.outOfRange ? "outOfRange" : "completed",
      firstIndex: reply.firstIndex,
      lastIndex: reply.lastIndex,
      entries: reply.entries.map(toPlain.RaftLogEntry),
    };
  }

  /** Makes the host keep the current state of an object shard until `close` is called. @internal */
  async pinState(
    shardId: ShardId,
    { timeoutMs }: { readonly timeoutMs: number },
  ): Promise<{ readonly index: Index; readonly close: () => void }> {
    const replies = this.#link.newest(
      NODE_HOST_SERVICE.pinState,
      { shardId, timeoutMs },
      createCallTimeLimits(timeoutMs, undefined),
    );
    const { done, value } = await replies.next();
    if (done === true) throw new OpError("DL_ERR_UNREACHABLE", `${this.address} has ended the call`);
    return { index: value.index, close: () => void replies.return(undefined) };
  }

  /** Exports the state that `pinState` keeps. @internal */
  async exportPinned(
    request: { readonly shardId: ShardId; readonly index: Index; readonly exportPath: string },
    { timeoutMs }: { readonly timeoutMs: number },
  ): Promise<void> {
    await this.#link.call(NODE_HOST_SERVICE.exportPinned, request, createCallTimeLimits(timeoutMs, undefined));
  }

  /**
   * Appends a log entry at which every replica hashes its state. Resolves to the entry's index; see NodeHost.markState.
   */
  async markState(shardId: ShardId, options?: ClientCallOptions): Promise<Index> {
    const timeoutMs = this.#timeoutOf(options);
    const reply = await this.#link.call(
      NODE_HOST_SERVICE.markState,
      { shardId, timeoutMs },
      createCallTimeLimits(timeoutMs, options?.signal),
    );
    return reply.index;
  }

  /** Returns the state hash of the host's replica at an index that `markState` has returned; see NodeHost.stateAt. */
  async stateAt(
    shardId: ShardId,
    index: Index,
    options?: ClientCallOptions,
  ): Promise<{
    readonly replicaId: ReplicaId;
    readonly state: string;
    readonly hash: string;
    readonly error?: string;
  }> {
    const call = createCallTimeLimits(this.#timeoutOf(options), options?.signal);
    const reply = await this.#link.call(NODE_HOST_SERVICE.getStateHash, { shardId, index }, call);
    const { replicaId, state, hash, error } = reply;
    return { replicaId, state, hash, ...(error && { error }) };
  }

  /**
   * Makes the host's replica read its stored data, as part of a scrub. The result's `kind` is the state of that check:
   * "reading" (ask again), "sound", "damaged" or "unread".
   *
   * `index` is the log index at which `markState` has made the replicas hash their state. The data is read only once
   * for each such index, so the call can be repeated to poll the progress.
   * @internal
   */
  async readDataAt(
    shardId: ShardId,
    index: Index,
    options?: ClientCallOptions,
  ): Promise<{ readonly replicaId: ReplicaId; readonly kind: string; readonly problem: string }> {
    const call = createCallTimeLimits(this.#timeoutOf(options), options?.signal);
    const reply = await this.#link.call(NODE_HOST_SERVICE.getStateHash, { shardId, index, readData: true }, call);
    return { replicaId: reply.replicaId, kind: reply.data, problem: reply.dataProblem };
  }

  /** Measures the round trip time to the host, in milliseconds. */
  async ping(options?: ClientCallOptions): Promise<number> {
    CALL_OPTIONS.check("ping", options);
    return await this.#link.ping(options);
  }

  /**
   * Streams the hosts and shards of the deployment, as this host knows them: the whole state first, then the changes.
   * Throws when the connection to the host is lost. End the loop with `break`. Unlike this method, ShardRegistry
   * switches to another host after a lost connection.
   */
  async *watchRegistry(options?: { readonly signal?: AbortSignal }): AsyncGenerator<RegistryChange> {
    SIGNAL_OPTIONS.check("HostClient", options);
    const changes = this.#link.follow(NODE_HOST_SERVICE.watchRegistry, {}, options?.signal);
    for await (const change of changes) yield registryChangeFromWire(change);
  }

  /**
   * Yields the leaders of the shards on this host: one item for each replica first, then one for each change.
   * `replicaId` is the replica on this host, and `leaderId` is 0 while that replica knows no leader. Throws when the
   * connection is lost.
   */
  async *watchLeaders(options?: { readonly signal?: AbortSignal }): AsyncGenerator<{
    readonly shardId: ShardId;
    readonly replicaId: ReplicaId;
    readonly leaderId: ReplicaId;
    readonly term: Term;
  }> {
    SIGNAL_OPTIONS.check("HostClient", options);
    const updates = this.#link.follow(NODE_HOST_SERVICE.leaderUpdates, { shardId: 0 }, options?.signal);
    for await (const update of updates) yield toPlain.LeaderUpdate(update);
  }

  /** Closes the connection. Open calls end with outcome `unknown`. */
  close(): void {
    this.#link.close();
  }

  #timeoutOf(options: ClientCallOptions | undefined, table: Pick<OptionTable<object>, "check"> = CALL_OPTIONS): number {
    table.check("HostClient", options);
    return options?.timeoutMs ?? DEFAULT_TIMEOUT_MS;
  }

  async #change(method: ChangeMethod, change: Change, options: ClientCallOptions | undefined): Promise<Index> {
    const { shardId, replicaId, configChangeIndex } = change;
    checkUint("shardId", shardId);
    checkUint("replicaId", replicaId, 1);
    checkUint("configChangeIndex", configChangeIndex);
    const timeoutMs = this.#timeoutOf(options);
    const reply = await this.#link.call(
      method,
      { ...change, timeoutMs },
      createCallTimeLimits(timeoutMs, options?.signal),
    );
    return reply.configChangeIndex;
  }
}

function proposeAnswerOf({ propose: reply }: StreamCallAnswer): ProposeAnswer {
  const value = reply?.value ?? 0;
  const data = copyToNewBuffer(reply?.data);
  const index = reply?.index ?? 0;
  if (!reply?.leaderReplicaId) return { value, data, index };
  return { value, data, index, leader: { replicaId: reply.leaderReplicaId, term: reply.leaderTerm } };
}

function readAnswerOf({ read: reply }: StreamCallAnswer): Uint8Array | undefined {
  return reply?.found === true ? copyToNewBuffer(reply.data) : undefined;
}

/** Starting and stopping a replica may take long, so these calls have no time limit by default. */
function unlimited(options: ClientCallOptions | undefined): ReturnType<typeof createCallTimeLimits> {
  return createCallTimeLimits(options?.timeoutMs ?? Number.POSITIVE_INFINITY, options?.signal);
}
