/** Connects the object runtime to a NodeHost, and implements the host's `ObjectCalls`. */

import { url as inspectorUrl } from "node:inspector";
import { join } from "node:path";
import type { Env, MetricFamily, Timers } from "../../shared/env/env.js";
import { type ErrorHandler, guardErrorHandler } from "../../shared/env/error-tracker.js";
import { createFallbackLogger, isDefaultLogger } from "../../shared/env/fallback-logger.js";
import { createRealEnv } from "../../shared/env/real-env.js";
import { isOpError, OpError } from "../../shared/errors.js";
import { createRealFiles } from "../../shared/files/real-files.js";
import { describeMismatch, invalidArgument } from "../../shared/input/arguments.js";
import { LIMITS } from "../../shared/limits.js";
import { checkWholeNumber } from "../../shared/objects/collection.js";
import { createShardOperationCaller } from "../../shared/objects/operations.js";
import type {
  CallBatch,
  ObjectAnswer,
  ObjectCall,
  ObjectCalls,
  ObjectListing,
  ObjectWatchOptions,
} from "../../shared/objects/port.js";
import { isShardOperationCall } from "../../shared/objects/port.js";
import { createEmptyAsyncContext, warnIfAsyncContextLeaks } from "../../shared/patches/empty-context.js";
import type { ShardId } from "../../shared/types/ids.js";
import type { KeyspaceReport } from "../../shared/types/object-reports.js";
import type { WatchedValue } from "../../shared/types/watched-value.js";
import type { CallOptions } from "../api/options/call-options.js";
import { type HostOperationDeps, runHostOperation } from "./admin/shard-operations.js";
import { FIXED_SHARD_MEMORY_BUDGETS, HeapBudgets } from "./admission/heap-budgets.js";
import { type MethodNamesByType, RolloutDetector, UnknownMethod } from "./calls/rollout-detector.js";
import { AppInvoker } from "./commands/app-invoker.js";
import { CrashMarker } from "./crashes/crash-marker.js";
import { Watchdog } from "./crashes/watchdog.js";
import { EffectLimiter } from "./effects/effect-limiter.js";
import { EffectScopes } from "./effects/effect-scopes.js";
import { InterruptedAttempts } from "./effects/interrupted-attempts.js";
import { KeyspaceMeter } from "./metrics/keyspace-meter.js";
import { objectMetrics } from "./metrics/object-metrics.js";
import { ObjectReplica } from "./object-replica.js";
import { HostObjectClient } from "./ports/host-object-client.js";
import type { ObjectHost } from "./ports/object-host.js";
import { assertProposable, type ObjectPeers, type ReplicaPort } from "./ports/replica-port.js";
import { WITHDRAW_VERSIONS_MAX_MS } from "./releases/runner-election.js";
import { Splitter } from "./splits/splitter.js";
import { BaseObjectMachine } from "./state/machine.js";

/** Error reporting, command time limit and message routing for all objects of a host. */
export interface ObjectCallsOptions {
  /** Reveals the text of the application's exceptions to callers. For development. Default false. */
  readonly showErrors?: boolean;
  /** Receives the errors of commands, queries, tasks and effects, and the errors that effects leave unhandled. */
  readonly onError?: ErrorHandler | undefined;
  /**
   * Time limit of a command or query, in milliseconds. If one runs longer, the process exits, and its last line on
   * stderr names the command. 0 turns the limit off. Default 10,000, and 0 if the process was started with a debugger.
   */
  readonly commandLimitMs?: number;
  /** Reports the keys of the busiest objects to the masters, whose dashboard shows them without a login. Default false. */
  readonly showKeys?: boolean;
  /** Number of effects that run concurrently on this host. Others wait. Default 1,024. */
  readonly effectsMax?: number | undefined;
  /**
   * Number of effects with the same object type and name that run concurrently. One object may use an eighth of this
   * number. Default 256.
   */
  readonly effectsEachMax?: number | undefined;
  /** How long the host's `close` waits for running effects to finish, in milliseconds. Default 10,000. */
  readonly effectsFinishMs?: number | undefined;
  /**
   * Routes the messages of `send`. By default they are routed by the masters' keyspaces. Without masters, each message
   * stays within its shard.
   */
  readonly peers?: ObjectPeers;
}

/** Creates the object runtime and attaches it to the host. See `objectCalls` in nodehost/objects-on-demand.ts. */
export function objectCalls(host: ObjectHost, options: ObjectCallsOptions = {}): ObjectCalls {
  const calls = new HostObjects(host, options);
  host.attachObjects(calls);
  return calls;
}

/** Returns the `Env` from the host's options, or else creates a real one with the host's logger. */
export function hostEnvOrDefault({ options: { env, logger } }: ObjectHost): Env {
  return env ?? createRealEnv(logger === undefined ? {} : { logger });
}

function openNote(dataDir: string, { random }: Env): CrashMarker {
  return new CrashMarker(join(dataDir, "running-task"), random.int(2 ** 32));
}

function boundOf(options: ObjectCallsOptions, name: "effectsMax" | "effectsEachMax"): number | undefined {
  const bound = options[name];
  if (bound === undefined || (Number.isSafeInteger(bound) && bound >= 1)) return bound;
  throw invalidArgument(`${name} is ${String(bound)}, expected a whole number from 1`);
}

/**
 * Returns `env` with a logger whose errors are visible. If the application has passed no logger, this is the fallback
 * logger, which prints to stderr.
 */
function withReadLogger(env: Env): Env {
  return isDefaultLogger(env.logger) ? { ...env, logger: createFallbackLogger(() => env.now()) } : env;
}

function handlerOf({ onError }: ObjectCallsOptions, env: Env): ErrorHandler | undefined {
  if (onError === undefined) return undefined;
  if (typeof onError === "function") return guardErrorHandler(onError, env);
  throw invalidArgument(describeMismatch("onError", onError, "a function"));
}

class HostObjects implements ObjectCalls {
  readonly splits: Splitter;
  readonly #host: ObjectHost;
  readonly #env: Env;
  readonly #application: AppInvoker;
  readonly #limiter: EffectLimiter;
  readonly #marker: CrashMarker | undefined;
  readonly #peers: ObjectPeers;
  /**
   * The object runtime of each replica, keyed by the replica's state machine. A restarted replica gets a new state
   * machine, and therefore a new runtime.
   */
  readonly #replicas = new Map<unknown, ObjectReplica>();
  readonly #budgets: HeapBudgets | undefined;
  readonly #meter: KeyspaceMeter;
  readonly #rollout: RolloutDetector;
  readonly #operated: HostOperationDeps;
  readonly #finishMs: number;
  /**
   * An empty async context for batches of calls, which would otherwise inherit the context of the caller that opened
   * their stream.
   */
  readonly #context = createEmptyAsyncContext();
  #isClosed = false;

  constructor(host: ObjectHost, options: ObjectCallsOptions) {
    const defaultMs = inspectorUrl() === undefined ? LIMITS.objectCommandMs : 0;
    const { showErrors = false, commandLimitMs = defaultMs } = options;
    const bounds = { max: boundOf(options, "effectsMax"), eachMax: boundOf(options, "effectsEachMax") };
    this.#finishMs = checkWholeNumber(
      options.effectsFinishMs ?? LIMITS.objectEffectsFinishMs,
      "effectsFinishMs",
      2 ** 31 - 1,
    );
    const showsKeys = options.showKeys === true;
    const { dataDir } = host.options;
    const env = hostEnvOrDefault(host);
    warnIfAsyncContextLeaks();
    // Detach the timers from any caller's async context: commands, tasks and effects run in timer callbacks, and one
    // callback serves many callers.
    this.#env = { ...env, timers: detachedTimers(env.timers) };
    const loud = withReadLogger(this.#env);
    const onError = handlerOf(options, loud);
    const marker = commandLimitMs > 0 ? openNote(dataDir, this.#env) : undefined;
    const watchdog = marker && new Watchdog(commandLimitMs, marker.fd);
    const peers = new HostObjectClient(host);
    const unsent = new InterruptedAttempts(host.options.files ?? createRealFiles(), dataDir, this.#env.logger);
    this.#host = host;
    this.splits = new Splitter(host, (shardId) => this.#replica(shardId));
    this.#marker = marker;
    this.#budgets = this.#env.heap && new HeapBudgets(this.#env.heap, this.#env.timers);
    this.#limiter = new EffectLimiter({ ...bounds, unsent, scopes: new EffectScopes(loud, watchdog, onError) });
    this.#application = new AppInvoker(this.#env, {
      showErrors,
      watchdog,
      hostId: host.hostId,
      countsKeys: showsKeys,
      onError,
    });
    this.#operated = { application: this.#application, methodsOf: (app) => this.#methodsOf(app) };
    this.#meter = new KeyspaceMeter({
      now: () => this.#env.now(),
      replicas: () => this.#replicas.values(),
      keyspaceOf: (shardId) => (host.registry === undefined ? "" : host.registry.keyspaceOf(shardId)),
      showsKeys,
    });
    this.#rollout = new RolloutDetector({
      env: this.#env,
      others: () => host.registry?.apiAddresses().filter((address) => address !== host.apiAddress) ?? [],
      ask: async (address, app, timeoutMs) => {
        const other = (await peers.connection()).shards.host(address);
        return await createShardOperationCaller((call) => other.callObject(call, { timeoutMs }))(0, "methods", { app });
      },
    });
    this.#peers = options.peers ?? peers;
    const closing = host.observe({ types: ["hostShuttingDown"] });
    void closing.next().then(() => {
      this.#isClosed = true;
      for (const replica of this.#replicas.values()) replica.close("DL_ERR_CLOSED");
      watchdog?.close();
      marker?.close();
      this.#budgets?.close();
      peers.close();
      closing.close();
    });
    void this.#followLeaders();
  }

  call(call: ObjectCall, options: CallOptions = {}): Promise<ObjectAnswer> {
    try {
      const own = isShardOperationCall(call) ? runHostOperation(this.#operated, call) : undefined;
      return own === undefined ? this.#replica(call.shardId).calls.call(call, options) : Promise.resolve(own);
    } catch (error) {
      return Promise.reject(error);
    }
  }

  callAll(batch: CallBatch): void {
    this.#context.runInAsyncScope(this.#callAll, this, batch);
  }

  #callAll(batch: CallBatch): void {
    this.#replica(batch.shardId).calls.callAll(batch);
  }

  async list(listing: ObjectListing, options: CallOptions = {}): Promise<readonly string[]> {
    try {
      return await this.#replica(listing.shardId).reads.keys(listing, options);
    } catch (error) {
      return await this.#refuse(listing.shardId, error);
    }
  }

  watch(shardId: ShardId, query: Uint8Array, options: ObjectWatchOptions = {}): AsyncIterable<WatchedValue<unknown>> {
    try {
      return this.#replica(shardId).reads.watch(query, options);
    } catch (error) {
      if (!(error instanceof UnknownMethod) || this.#host.registry === undefined) throw error;
      return { [Symbol.asyncIterator]: () => ({ next: () => this.#refuse(shardId, error) }) };
    }
  }

  finishEffects(timeoutMs: number): Promise<void> | undefined {
    const finished = this.#limiter.finish(this.#env.timers, Math.min(timeoutMs, this.#finishMs));
    const requeueEffects = async (): Promise<void> => {
      await Promise.all([...this.#replicas.values()].map((replica) => replica.requeueEffects(timeoutMs)));
      await this.#limiter.options.unsent?.save();
    };
    return finished?.then(requeueEffects);
  }

  requeueEffects(shardId: ShardId, replicaId: number | undefined, timeoutMs: number): Promise<void> | undefined {
    const machine = this.#host.machineOf(shardId);
    if (!(machine instanceof BaseObjectMachine) || machine.replicaId !== (replicaId ?? machine.replicaId))
      return undefined;
    return this.#replicas.get(machine)?.requeueEffects(timeoutMs);
  }

  withdrawVersions(timeoutMs: number, effects: Promise<void> | undefined): Promise<unknown> | undefined {
    if (Math.min(timeoutMs, this.#finishMs) < WITHDRAW_VERSIONS_MAX_MS) return undefined;
    const withdrawals = [...this.#replicas.values()].flatMap((replica) => replica.withdraw(effects) ?? []);
    return withdrawals.length === 0 ? undefined : Promise.all(withdrawals);
  }

  redefine(): void {
    for (const replica of this.#replicas.values()) replica.redefine();
  }

  reports(): readonly KeyspaceReport[] {
    return this.#replicas.size === 0 ? [] : this.#meter.reports();
  }

  metrics(): readonly MetricFamily[] {
    return objectMetrics(this.#meter.measure());
  }

  #methodsOf(app: string): MethodNamesByType {
    for (const replica of this.#replicas.values())
      if (this.#appOf(replica.shardId) === app) return replica.methodNames();
    return new Map();
  }

  #appOf(shardId: ShardId): string {
    return this.#host.getShardInfo(shardId, { skipStateHash: true }).app;
  }

  async #refuse(shardId: ShardId, error: unknown): Promise<never> {
    throw error instanceof UnknownMethod ? await this.#rollout.explain(this.#appOf(shardId), error) : error;
  }

  /**
   * Attaches the runtime to each replica as soon as the replica learns of a leader, because alarms and messages must
   * run even if no call arrives.
   */
  async #followLeaders(): Promise<void> {
    for await (const { shardId } of this.#host.leaderUpdates()) {
      if (!this.#isClosed && this.#host.machineOf(shardId) instanceof BaseObjectMachine)
        this.#replica(shardId).review();
    }
  }

  #replica(shardId: ShardId): ObjectReplica {
    if (this.#isClosed) throw new OpError("DL_ERR_CLOSED", undefined, { outcome: "rejected" });
    const machine = this.#host.machineOf(shardId);
    const known = this.#replicas.get(machine);
    if (known !== undefined) return known;
    if (!(machine instanceof BaseObjectMachine)) {
      // Throws if the host has no replica.
      const { role } = this.#host.getShardInfo(shardId, { skipStateHash: true });
      throw new OpError(
        role === "witness" ? "DL_ERR_WITNESS" : "DL_ERR_INVALID_OPERATION",
        `shard ${shardId} holds no objects here`,
      );
    }
    const onClosed = (): void => {
      this.#replicas.delete(machine);
      this.#budgets?.remove(machine);
    };
    const shared = { application: this.#application, limiter: this.#limiter, marker: this.#marker };
    const replica = new ObjectReplica(this.#portOf(shardId, machine), shared, onClosed);
    this.#replicas.set(machine, replica);
    return replica;
  }

  #portOf(shardId: ShardId, machine: BaseObjectMachine): ReplicaPort {
    const host = this.#host;
    // Treat every call as if a remote client had sent it, so that it fails instead of waiting for a stalled replica or
    // a leader transfer. Waiting is unnecessary, because every caller of an object, including this host's gateway, can
    // fail over to another replica.
    const isRemote = true;
    const isThis = (running: BaseObjectMachine): void => {
      if (running !== machine) throw new OpError("DL_ERR_SHARD_NOT_READY", "the replica was started again");
    };
    const session = host.getNoOPSession(shardId);
    // If the shard's LMDB file was rewritten at startup to free space, shrink the Raft log too, because the log still
    // holds the deleted data.
    if ("rewrite" in machine && machine.rewrite !== undefined) host.capacity.shrinker.request();
    return {
      env: this.#env,
      shardId,
      machine,
      peers: this.#peers,
      budgets: this.#budgets?.add(machine) ?? FIXED_SHARD_MEMORY_BUDGETS,
      ...host.clock.ofReplica(shardId),
      level: () => host.featureLevelOf(shardId),
      keepLevel: (level) => void host.level.keep(level),
      checkReadable: () => void host.staleRead(shardId, isThis),
      leader: () => host.getLeaderId(shardId),
      awaitsSuccessor: () => host.awaitsSuccessor(shardId),
      wasRemoved(replicaId) {
        try {
          return host.getShardInfo(shardId, { skipStateHash: true }).membership?.removed.has(replicaId) === true;
        } catch (error) {
          // The local replica has stopped in the meantime.
          if (isOpError(error)) return false;
          throw error;
        }
      },
      lineage: () => host.getShardInfo(shardId, { skipStateHash: true }).lineage,
      keyspace: () => host.registry?.keyspaceOf(shardId),
      capacity: host.capacity.of(shardId),
      limiter: () => host.limiterOf(shardId),
      report: () => host.onReportDue?.(),
      propose: (entry, timeoutMs, settled, onlyDeletes = false) => {
        assertProposable(machine, entry);
        host.propose(session, entry, { timeoutMs, isRemote, onlyDeletes }).onSettled(settled);
      },
      // If this snapshot request fails, it is repeated at the next start of the replica.
      compact: () => void host.requestSnapshot(shardId, { compactionOverhead: 0 }),
      slices: host.slicer.calls,
      nextStep: () => host.slicer.nextStep("background"),
      explainUnknown: (error) => this.#refuse(shardId, error),
      readPoint: (options) => host.syncRead(shardId, isThis, { isRemote, ...options }),
      watch: (query, options) => host.watch(shardId, query, options),
    };
  }
}

/** Wraps timers so that their callbacks do not inherit the async context of the code that sets them. */
function detachedTimers(timers: Timers): Timers {
  const context = createEmptyAsyncContext();
  return {
    soon: (call) => context.runInAsyncScope(timers.soon, timers, call),
    after: (delayMs, call) => context.runInAsyncScope(timers.after, timers, delayMs, call),
    every: (intervalMs, call) => context.runInAsyncScope(timers.every, timers, intervalMs, call),
  };
}
