/** Connects objects to a NodeHost: the app that its object shards run, and the calls of its objects. */
import { rmSync } from "node:fs";
import { url as inspectorUrl } from "node:inspector";
import { join } from "node:path";
import type { Env } from "../../shared/env/env.js";
import { createRealEnv } from "../../shared/env/real-env.js";
import { OpError } from "../../shared/errors.js";
import { LIMITS } from "../../shared/limits.js";
import type { ObjectDefinition } from "../../shared/objects/define.js";
import type {
  ObjectAnswer,
  ObjectCall,
  ObjectCalls,
  ObjectListing,
  ObjectWatchOptions,
} from "../../shared/objects/port.js";
import { HOLDS_OBJECTS } from "../../shared/objects/port.js";
import type { ShardId } from "../../shared/types/ids.js";
import type { WatchedValue } from "../../shared/types/watched-value.js";
import type { CallOptions } from "../api/call-options.js";
import type { App } from "../rsm/state-machine.js";
import { HostPeers } from "./host-peers.js";
import { ObjectMachine } from "./machine.js";
import type { ObjectHost } from "./object-host.js";
import { ObjectReplica } from "./object-replica.js";
import type { ObjectPeers, ReplicaPort } from "./replica-port.js";
import { Application } from "./run.js";
import { TaskNote } from "./task-note.js";
import { Watchdog } from "./watchdog.js";

/** Replaces the scheduling of an `objectApp` in simulations. */
export interface ObjectAppOptions {
  /** Resolves after one turn of the event loop. For simulated time. */
  readonly giveWay?: () => Promise<void>;
}

/** Error reporting, command time limit and message routing for all objects of a host. */
export interface ObjectCallsOptions {
  /** Tells callers the text of the application's exceptions. For development. Default false. */
  readonly showErrors?: boolean;
  /**
   * If a command or query runs longer, the process ends and its last line on stderr names the command. Milliseconds, 0
   * turns this off. Default 10,000, and 0 if the process was started with a debugger.
   */
  readonly commandLimitMs?: number;
  /** Routes the messages of `send`. Default: by the keyspaces of the masters; without masters, within each shard. */
  readonly peers?: ObjectPeers;
}

function nextTurn(): Promise<void> {
  return new Promise((resolve) => {
    setImmediate(resolve);
  });
}

/** Returns the app of shards that hold objects of these types. Start it on a NodeHost like any other app. */
export function objectApp(name: string, definitions: readonly ObjectDefinition[], options: ObjectAppOptions = {}): App {
  const byName = new Map(definitions.map((definition) => [definition.name, definition]));
  if (byName.size < definitions.length) {
    throw new OpError("DL_ERR_APP_INVALID", `app ${name} has two objects of one name`);
  }
  const { giveWay = nextTurn } = options;
  const app: App = {
    name,
    kind: "concurrent",
    create: (_, replicaId) => new ObjectMachine(replicaId, byName, { giveWay }),
  };
  return Object.assign(app, { [HOLDS_OBJECTS]: true });
}

/** True if `objectApp` made the app. @internal */
export function isObjectApp(app: App): boolean {
  return HOLDS_OBJECTS in app;
}

/**
 * Lets the host run the commands and queries of objects whose shards have a replica here, also those that arrive over
 * gRPC. Call it once per host.
 */
export function objectCalls(host: ObjectHost, options: ObjectCallsOptions = {}): ObjectCalls {
  const calls = new HostObjects(host, options);
  host.attachObjects(calls);
  return calls;
}

export function envOf({ options: { env, logger } }: ObjectHost): Env {
  return env ?? createRealEnv(logger === undefined ? {} : { logger });
}

function openNote(dataDir: string, { random }: Env): TaskNote {
  // Version 0.2 listed the methods that hung in this file.
  rmSync(join(dataDir, "hung-commands"), { force: true });
  return new TaskNote(join(dataDir, "running-task"), random.int(2 ** 32));
}

class HostObjects implements ObjectCalls {
  readonly #host: ObjectHost;
  readonly #env: Env;
  readonly #application: Application;
  readonly #note: TaskNote | undefined;
  readonly #peers: ObjectPeers;
  /** By state machine, because a replica that is started again gets a new one. */
  readonly #replicas = new Map<unknown, ObjectReplica>();
  #isClosed = false;

  constructor(host: ObjectHost, options: ObjectCallsOptions) {
    const defaultMs = inspectorUrl() === undefined ? LIMITS.objectCommandMs : 0;
    const { showErrors = false, commandLimitMs = defaultMs } = options;
    const { dataDir } = host.options;
    this.#env = envOf(host);
    const note = commandLimitMs > 0 ? openNote(dataDir, this.#env) : undefined;
    const watchdog = note && new Watchdog(commandLimitMs, note.fd);
    const peers = new HostPeers(host);
    this.#host = host;
    this.#note = note;
    this.#application = new Application(this.#env, { showErrors, watchdog });
    this.#peers = options.peers ?? peers;
    const closing = host.observe({ types: ["hostShuttingDown"] });
    void closing.next().then(() => {
      this.#isClosed = true;
      for (const replica of this.#replicas.values()) replica.close("DL_ERR_CLOSED");
      watchdog?.close();
      note?.close();
      peers.close();
      closing.close();
    });
    void this.#followLeaders();
  }

  call(call: ObjectCall, options: CallOptions = {}): Promise<ObjectAnswer> {
    try {
      return this.#replica(call.shardId).call(call, options);
    } catch (error) {
      return Promise.reject(error);
    }
  }

  async list(listing: ObjectListing, options: CallOptions = {}): Promise<readonly string[]> {
    return await this.#replica(listing.shardId).list(listing, options);
  }

  watch(shardId: ShardId, query: Uint8Array, options: ObjectWatchOptions = {}): AsyncIterable<WatchedValue<unknown>> {
    return this.#replica(shardId).watch(query, options);
  }

  /** Alarms and messages must run without any call, so each replica is found when it learns of a leader. */
  async #followLeaders(): Promise<void> {
    for await (const { shardId } of this.#host.leaderUpdates()) {
      if (!this.#isClosed && this.#host.machineOf(shardId) instanceof ObjectMachine) this.#replica(shardId).review();
    }
  }

  #replica(shardId: ShardId): ObjectReplica {
    if (this.#isClosed) throw new OpError("DL_ERR_CLOSED", undefined, { outcome: "rejected" });
    const machine = this.#host.machineOf(shardId);
    const known = this.#replicas.get(machine);
    if (known !== undefined) return known;
    if (!(machine instanceof ObjectMachine)) {
      // Throws if the host has no replica.
      const { role } = this.#host.getShardInfo(shardId, { skipStateHash: true });
      throw new OpError(
        role === "witness" ? "DL_ERR_WITNESS" : "DL_ERR_INVALID_OPERATION",
        `shard ${shardId} holds no objects here`,
      );
    }
    const onClosed = (): void => void this.#replicas.delete(machine);
    const replica = new ObjectReplica(this.#portOf(shardId, machine), this.#application, onClosed, this.#note);
    this.#replicas.set(machine, replica);
    return replica;
  }

  #portOf(shardId: ShardId, machine: ObjectMachine): ReplicaPort {
    const host = this.#host;
    const session = host.getNoOPSession(shardId);
    const isThis = (running: ObjectMachine): void => {
      if (running !== machine) throw new OpError("DL_ERR_SHARD_NOT_READY", "the replica was started again");
    };
    return {
      env: this.#env,
      shardId,
      machine,
      peers: this.#peers,
      time: () => host.time(),
      level: () => host.featureLevelOf(shardId),
      keepLevel: (level) => void host.level.keep(level),
      knowsTime: () => host.clock.isSettled,
      checkReadable: () => void host.staleRead(shardId, isThis),
      leader: () => host.getLeaderId(shardId),
      propose: (entry, timeoutMs, settled) => host.propose(session, entry, { timeoutMs }).onSettled(settled),
      readPoint: async (options) => void (await host.syncRead(shardId, isThis, options)),
      watch: (query, options) => host.watch(shardId, query, options),
    };
  }
}
