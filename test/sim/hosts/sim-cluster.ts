/**
 * Real NodeHosts (engine, Raft, state machines, WAL, snapshots, transport protocol) in one process on virtual time,
 * with a simulated network and a simulated disk per host. A host crashes as in a power loss, and reopens with what its
 * disk kept.
 */

import { dataPathsOf } from "../../../nodehost/api/index.js";
import { decodeKvAnswer, encodeKvCommand, encodeKvQuery, encodeKvText, kvApp } from "../../../nodehost/apps/index.js";
import {
  type CallOptions,
  NodeHost,
  type NodeHostOptions,
  noOpSession,
  type ReplicaConfig,
} from "../../../nodehost/index.js";
import type { LogDb } from "../../../nodehost/logdb/port.js";
import { openWalLogDb } from "../../../nodehost/logdb/wal-open.js";
import type { SegmentSizes } from "../../../nodehost/logdb/wal-segments.js";
import type { App } from "../../../nodehost/rsm/index.js";
import { SimDisk, type SimOperation } from "../../../nodehost/testkit/files/sim-disk.js";
import { SimDirectory } from "../../../nodehost/testkit/files/sim-node.js";
import {
  createMemoryLogDb,
  type MemoryLogDbOptions,
  MemoryLogStore,
} from "../../../nodehost/testkit/logdb/memory-logdb.js";
import { SimNetwork } from "../../../nodehost/testkit/transport/sim-network.js";
import type { SimTransport } from "../../../nodehost/testkit/transport/sim-transport.js";
import type { SimKnobs } from "../../../nodehost/testkit/transport/sim-world.js";
import { type Env, type Logger, silentLogger } from "../../../shared/env/env.js";
import { assertionLogger } from "../../kit/assertions.js";
import { SimCheckpointDisk } from "../../kit/logdb/sim-checkpoint.js";
import { VirtualWorld } from "../../kit/virtual-world.js";
import { AppFaults } from "./app-faults.js";

export const SHARD = 1;
export const KV = kvApp();
export const APPS: ReadonlyMap<string, App> = new Map([[KV.name, KV]]);
/** Small, so that runs cross many segment boundaries. */
const SEGMENTS = { firstBytes: 64 * 1024, maxBytes: 256 * 1024 };

export interface SimClusterOptions {
  /** The heap of each new process on the machine. Default: it is not known. */
  readonly heap?: (machine: SimMachine, timers: Env["timers"]) => Env["heap"];
  readonly seed?: number;
  readonly hosts?: number;
  readonly knobs?: Partial<SimKnobs>;
  readonly rttMs?: number;
  /** Segment sizes of the log; small by default. */
  readonly segmentSizes?: SegmentSizes;
  /** Duration of a disk operation; default 0.05 … 0.5 ms. */
  readonly diskLatencyMs?: (host: number, operation: SimOperation) => number;
  /** Uses a log in memory with these options, instead of the WAL on a simulated disk. */
  readonly memoryLog?: (host: number) => Omit<MemoryLogDbOptions, "env" | "onFatal" | "store">;
  readonly hostOptions?: (machine: SimMachine) => Partial<NodeHostOptions>;
  readonly logger?: (host: number) => Logger;
}

/** Options that every process on a simulated machine needs. */
export type SimProcess = Required<
  Pick<NodeHostOptions, "raftAddress" | "dataDir" | "rttMs" | "env" | "files" | "onFatal" | "factories">
>;

/** Everything that a machine stores at one moment. */
export interface MachineImage {
  readonly disk: SimDirectory;
  readonly rows: ReadonlyMap<string, Uint8Array>;
}

/** The parts of a host that outlive its crashes. */
export class SimMachine {
  readonly number: number;
  readonly address: string;
  readonly disk: SimDisk;
  readonly checkpoints: SimCheckpointDisk;
  /** Affects the apps that were passed to its `wrap`. */
  readonly appFaults: AppFaults;
  readonly memory = new MemoryLogStore();
  /** Errors given to `onFatal`, and logged assertions, over all starts. */
  readonly fatal: unknown[] = [];
  /** Error of its wall clock. A change is a step, also for the process that runs. */
  clockAheadMs = 0;
  host: NodeHost | undefined;
  /** Replaces `KV` by an app whose machines are on this host's disk. */
  app: App | undefined;
  logDb: LogDb | undefined;
  transport: SimTransport | undefined;
  kill: () => void = () => {};
  /** Freezes the process for `forMs`; events that arrive meanwhile wait. */
  stall: (forMs: number) => void = () => {};
  block: (forMs: number) => void = () => {};
  enter: (call: () => void) => void = () => {};
  /** Set while `open` is running. */
  opening: Promise<NodeHost> | undefined;

  constructor(number: number, disk: SimDisk, checkpoints: SimCheckpointDisk, appFaults: AppFaults) {
    this.appFaults = appFaults;
    this.number = number;
    this.address = `host-${number}.sim:7500`;
    this.disk = disk;
    this.checkpoints = checkpoints;
  }

  image(): MachineImage {
    return { disk: this.disk.image(), rows: new Map(this.checkpoints.rows) };
  }

  /** Replaces the content of its disks by the image, or by nothing. The host must be closed. */
  restore(image?: MachineImage): void {
    this.disk.restore(image?.disk ?? new SimDirectory());
    this.checkpoints.restore(image?.rows ?? new Map());
  }
}

export class SimCluster {
  readonly world: VirtualWorld;
  /** An Env that belongs to no host, so it outlives every crash. */
  readonly env: Env;
  readonly network: SimNetwork;
  readonly machines: readonly SimMachine[];
  /** An additional machine, for a second process on a copy of another machine's disk. */
  readonly spare: SimMachine;
  /** Receives every delivered message of the message lane. */
  onBytes: ((from: string, bytes: Uint8Array) => void) | undefined;
  /** Of the logs that are opened from now on. */
  segmentSizes: SegmentSizes;
  readonly #options: SimClusterOptions;

  constructor(options: SimClusterOptions = {}) {
    this.#options = options;
    this.segmentSizes = options.segmentSizes ?? SEGMENTS;
    const world = new VirtualWorld(options.seed ?? 1);
    this.world = world;
    const { env } = world.hostEnv(silentLogger);
    this.env = env;
    this.network = new SimNetwork({
      env,
      knobs: options.knobs ?? {},
      onDelivery: (from, to, bytes) => {
        world.note(`${from}>${to}`, bytes);
        this.onBytes?.(from, bytes);
      },
    });
    const quick = (): number => 0.05 + world.random.next() * 0.45;
    const makeMachine = (number: number): SimMachine => {
      const latencyMs = (operation: SimOperation): number => options.diskLatencyMs?.(number, operation) ?? quick();
      const disk = new SimDisk({ timers: env.timers, latencyMs });
      return new SimMachine(
        number,
        disk,
        new SimCheckpointDisk({ timers: env.timers, latencyMs: quick }),
        new AppFaults(env.timers),
      );
    };
    this.machines = Array.from({ length: options.hosts ?? 3 }, (_, number) => makeMachine(number));
    this.spare = makeMachine(this.machines.length);
  }

  /** Opens all hosts, and a kv shard on the first `kv` of them. */
  static async open(options: SimClusterOptions = {}, kv = 0): Promise<SimCluster> {
    const cluster = new SimCluster(options);
    for (const machine of cluster.machines) await cluster.world.until(cluster.openHost(machine.number));
    if (kv > 0) await cluster.startKv(kv);
    return cluster;
  }

  machine(number: number): SimMachine {
    const machine = number === this.spare.number ? this.spare : this.machines[number];
    if (machine === undefined) throw new Error(`no machine ${number}`);
    return machine;
  }

  host(number: number): NodeHost {
    const { host } = this.machine(number);
    if (host === undefined) throw new Error(`host ${number} is not open`);
    return host;
  }

  /** Begins to open a host with the content of its disk. Virtual time must pass until the promise resolves. */
  openHost(number: number, extra: Partial<NodeHostOptions> = {}, call?: CallOptions): Promise<NodeHost> {
    const machine = this.machine(number);
    const process = this.newProcess(machine);
    const opening = NodeHost.open({ ...process, ...this.#options.hostOptions?.(machine), ...extra }, call);
    machine.opening = opening;
    return opening.then(
      (host) => {
        if (machine.opening === opening) {
          machine.host = host;
          machine.opening = undefined;
        }
        return host;
      },
      (error: unknown) => {
        if (machine.opening === opening) machine.opening = undefined;
        throw error;
      },
    );
  }

  /**
   * Options for a new process on the machine: its own clock, which `machine.kill` ends, and the machine's disk and
   * network.
   */
  newProcess(machine: SimMachine): SimProcess {
    const logger = this.#options.logger?.(machine.number) ?? assertionLogger((text) => machine.fatal.push(text));
    const { env: right, ...controls } = this.world.hostEnv(logger);
    const env = { ...right, wallClockMs: () => right.wallClockMs() + machine.clockAheadMs };
    let isKilled = false;
    const kill = (): void => {
      isKilled = true;
      controls.kill();
    };
    Object.assign(machine, controls, { kill });
    return {
      raftAddress: machine.address,
      dataDir: "/data",
      rttMs: this.#options.rttMs ?? 20,
      env: this.#options.heap === undefined ? env : { ...env, heap: this.#options.heap(machine, env.timers) },
      files: machine.disk,
      onFatal: (error) => machine.fatal.push(error),
      factories: {
        lock: async (directory) => {
          // A crash ends a start only through its pending disk operation, and there is none before this one.
          if (isKilled) await new Promise(() => {});
          await machine.disk.makeDirectory(directory);
          return { release: async () => {} };
        },
        transport: (setup) => {
          machine.transport = this.network.createTransport(setup);
          return machine.transport;
        },
        logDb: async (context) => {
          machine.logDb = await this.#openLog(machine, context);
          return machine.logDb;
        },
      },
    };
  }

  async #openLog(
    machine: SimMachine,
    context: Parameters<NonNullable<NonNullable<NodeHostOptions["factories"]>["logDb"]>>[0],
  ): Promise<LogDb> {
    const { env, dataSetId, onFatal } = context;
    const { memoryLog } = this.#options;
    if (memoryLog !== undefined) {
      return createMemoryLogDb({ ...memoryLog(machine.number), env, onFatal, store: machine.memory });
    }
    return openWalLogDb({
      files: machine.disk,
      walDir: "/wal",
      dataDir: dataPathsOf({ dataDir: "/data" }).logDb,
      dataSetId,
      env,
      checkpointStore: machine.checkpoints.factory,
      onFatal,
      segmentSizes: this.segmentSizes,
      // Short, so that the rewrites of the log meet the faults of a run.
      eraseAfterMs: 5_000,
    });
  }

  /** Power loss: the host stops immediately, and its disk keeps everything synced and a random part of the rest. */
  crash(number: number): void {
    const machine = this.machine(number);
    machine.kill();
    machine.appFaults.processEnded();
    machine.transport?.close().catch(() => {});
    machine.disk.crash(() => this.world.random.next());
    machine.checkpoints.crash(() => this.world.random.next());
    machine.memory.crash();
    machine.host = undefined;
    machine.opening = undefined;
  }

  /** The initial members of the shard: replica i + 1 on host i. */
  members(count: number): Map<number, string> {
    return new Map(this.machines.slice(0, count).map((machine, i) => [i + 1, machine.address]));
  }

  /** The app that the tests' shards use on a host. */
  appOf(number: number): App {
    return this.machine(number).app ?? KV;
  }

  async startKv(count: number, config: Partial<ReplicaConfig> = {}, shardId = SHARD, app?: App): Promise<void> {
    const members = this.members(count);
    for (let i = 0; i < count; i++) {
      const own = app ?? this.appOf(i);
      await this.world.until(this.host(i).startApp(members, false, own, { shardId, replicaId: i + 1, ...config }));
    }
    const takesPart = ({ host }: SimMachine): boolean => host?.getShardInfo(shardId).waiting === "";
    await this.world.when("all members take part", () => this.machines.slice(0, count).every(takesPart));
  }

  /** Number of the host whose replica leads in the highest term; -1 if there is no leader. */
  leaderNow(shardId = SHARD): number {
    let best = { number: -1, term: -1 };
    for (const { number, host } of this.machines) {
      const info = host?.getNodeHostInfo({ skipLogInfo: true }).clusterInfo.find((c) => c.shardId === shardId);
      if (info?.isLeader === true && info.term > best.term) best = { number, term: info.term };
    }
    return best.number;
  }

  async leader(shardId = SHARD): Promise<number> {
    await this.world.when("a leader", () => this.leaderNow(shardId) !== -1);
    return this.leaderNow(shardId);
  }

  /** Writes through host `number` until acknowledged. Retries only failures that certainly had no effect. */
  async put(number: number, key: string, value: string, shardId = SHARD): Promise<void> {
    for (;;) {
      const { completed } = this.host(number).propose(noOpSession(shardId), kvPut(key, value));
      const { code, error } = await this.world.until(completed);
      if (code === "completed") return;
      if (error === undefined || error.outcome !== "rejected" || !error.retryable) throw error;
      await this.world.run(10);
    }
  }

  /** Reads linearizably through host `number`. */
  async get(number: number, key: string, shardId = SHARD): Promise<string | undefined> {
    for (;;) {
      const query = encodeKvQuery({ op: "get", key: encodeKvText(key) });
      const state = this.host(number).readIndex(shardId);
      const { code, error } = await this.world.until(state.completed);
      if (code === "completed") {
        const answer = this.host(number).readLocalNode(state, query);
        if (!(answer instanceof Uint8Array)) throw new TypeError("kv answers bytes");
        const { found, bytes } = decodeKvAnswer(answer);
        return found ? Buffer.from(bytes).toString("utf8") : undefined;
      }
      if (error === undefined || !error.retryable) throw error;
      await this.world.run(10);
    }
  }

  async close(): Promise<void> {
    for (const { host } of this.machines) if (host !== undefined) await this.world.until(host.close());
  }
}

export function kvPut(key: string, value: string): Uint8Array {
  return encodeKvCommand({ op: "put", key: encodeKvText(key), value: encodeKvText(value) });
}
