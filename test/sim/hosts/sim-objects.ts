/** Replicated objects on three simulated hosts: a keyspace of two shards, a client, and faults. */

import assert from "node:assert/strict";
import { transferLeadershipsAndClose } from "../../../deploy/cli/process/open-nodehost.js";
import type { HostObjectRuntime } from "../../../nodehost/api/host-calls.js";
import { type App, isOpError, type NodeHost, OpError } from "../../../nodehost/index.js";
import { hostEnvOrDefault } from "../../../nodehost/objects/host-objects.js";
import type { ObjectPeers } from "../../../nodehost/objects/ports/replica-port.js";
import { DiskObjectMachine } from "../../../nodehost/objects/state/disk-machine.js";
import { BaseObjectMachine, ObjectMachine } from "../../../nodehost/objects/state/machine.js";
import { TableCache } from "../../../nodehost/objects/table/table-cache.js";
import {
  encodeValue,
  type ObjectAnswer,
  type ObjectCall,
  type ObjectDefinition,
  objectCalls,
} from "../../../nodehost/objects.js";
import { defined } from "../../../shared/assert.js";
import { hashKeyToSlot } from "../../../shared/codec/slots.js";
import type { Env } from "../../../shared/env/env.js";
import { createShardOperationCaller } from "../../../shared/objects/operations.js";
import { isShardOperationCall } from "../../../shared/objects/port.js";
import { decodeWatchAnswer, encodeWatchQuery } from "../../../shared/objects/watch-codec.js";
import type { ObjectStorage } from "../../../shared/types/storage.js";
import { ObjectFaults } from "./object-faults.js";
import { SimBatch } from "./sim-batch.js";
import { SimCluster, type SimClusterOptions } from "./sim-cluster.js";
import { SimLmdb } from "./sim-lmdb.js";

export const SHARDS = [1, 2];
const ATTEMPT_MS = 400;
/** A delivery that has failed for its sender may arrive this much later. */
export const LATE_MS = 1_000;
/** Short logs, so that replicas that were away get snapshots. */
export const CONFIG = { snapshotEntries: 40, compactionOverhead: 5 };
const PASSING = ["DL_ERR_SHARD_NOT_FOUND", "DL_ERR_HEAP_FULL"];
const RTT_MS = 20;
const HANDOVER_MS = 1_000;
/** Capacity for a few objects, so that most are read from the disk again. */
const CACHE_BYTES = 8_000;
/** The budgets of decoded objects in memory, by host. Replicas must agree whether they decode always, often or once. */
const DECODED_BYTES = [0, CACHE_BYTES, 64 * 1024 * 1024];

export interface SimObjectsOptions {
  readonly logger?: SimClusterOptions["logger"];
  /** Default "memory". */
  readonly storage?: ObjectStorage;
  /** How long a host that stops waits for its effects. Default: that of the product. */
  readonly effectsFinishMs?: number;
  /** Default: `SHARDS`, for ever. */
  readonly keyspace?: ((objects: SimObjects) => SimKeyspace) | undefined;
}

/** A keyspace that begins with `SHARDS`, and gets others (sim-splits.ts). */
export interface SimKeyspace {
  /** All shards that have or had slots. */
  readonly shardIds: number[];
  /** The shard to which a client sends this key. */
  shardOf(key: string): number;
  peersOf(number: number): ObjectPeers;
  /** Starts the host's replicas of the later shards. */
  start(number: number, app: App): Promise<void>;
}

/** A function is called at each start of a host, so that the code of an effect can know its process. */
type Module = ObjectDefinition | ((process: Process) => ObjectDefinition | ObjectDefinition[]);

interface Process {
  /** Its wall clock is right, whatever that of the machine says. */
  readonly env: Env;
  readonly version: number;
  /** Of its host. */
  readonly number: number;
  isStopping(): boolean;
}

export function shardOf(key: string): number {
  return 1 + (hashKeyToSlot(key) % SHARDS.length);
}

export class SimObjects {
  readonly #batches: SimBatch[] = [];
  readonly cluster: SimCluster;
  /** The version of the application with which each host starts. */
  readonly versions = [1, 1, 1];
  readonly operate = createShardOperationCaller((call) => this.send(call));
  readonly #keyspace: SimKeyspace | undefined;
  readonly #module: Module;
  readonly #options: SimObjectsOptions;
  readonly #lmdbs: readonly SimLmdb[];
  readonly #stopping = new WeakSet<NodeHost>();
  #type = "";
  #number = 0;

  private constructor(cluster: SimCluster, module: Module, options: SimObjectsOptions) {
    this.cluster = cluster;
    this.#module = module;
    this.#options = options;
    this.#lmdbs = cluster.machines.map(() => new SimLmdb());
    this.#keyspace = options.keyspace?.(this);
  }

  /** The list grows with each split. */
  get shardIds(): readonly number[] {
    return this.#keyspace?.shardIds ?? SHARDS;
  }

  static async open(seed: number, module: Module, options: SimObjectsOptions = {}): Promise<SimObjects> {
    const { logger } = options;
    const objects = new SimObjects(
      await SimCluster.open({ seed, rttMs: RTT_MS, ...(logger && { logger }) }),
      module,
      options,
    );
    const { world, machines } = objects.cluster;
    for (const { number } of machines) await world.until(objects.#start(number, module));
    for (const shardId of SHARDS) await objects.cluster.leader(shardId);
    await world.when("all replicas have announced their versions", () =>
      objects.machines().every((m) => m.announced.size === 3),
    );
    return objects;
  }

  pause(ms: number): Promise<void> {
    return new Promise((resolve) => void this.cluster.env.timers.after(ms, resolve));
  }

  /** Opens a host again after a crash or a stop, with its replicas. */
  async reopen(number: number, module = this.#module): Promise<void> {
    let host: NodeHost | undefined;
    while (host === undefined) {
      // A simulated disk has no reserve on which a host could start.
      this.cluster.machine(number).disk.capacityBytes = Number.MAX_SAFE_INTEGER;
      try {
        host = await this.cluster.openHost(number);
      } catch (error) {
        // The disk has filled up during the start. A supervisor would start the host again, too.
        if (!isOpError(error) || error.code !== "DL_ERR_DISK_FULL") throw error;
      }
    }
    if (host.clock.now() > this.cluster.world.wallClockMs) this.#tellTime(host);
    await this.#start(number, module);
  }

  /** Lets time pass immediately, while the hosts run. */
  skip(forMs: number): void {
    this.cluster.world.skip(forMs);
    for (const { number } of this.cluster.machines) this.#tellTime(this.cluster.host(number));
  }

  /** As the masters do it. test/sim/system/wrong-clocks.integration.test.ts has their vote. */
  #tellTime(host: NodeHost): void {
    host.clock.learn(this.cluster.world.wallClockMs, this.cluster.world.nowMs);
  }

  /** The state machines of all running replicas of these shards. */
  machines(shardIds = this.shardIds): BaseObjectMachine[] {
    const all = this.cluster.machines.flatMap(({ host }) => shardIds.map((shardId) => host?.machineOf(shardId)));
    return all.filter((machine) => machine instanceof BaseObjectMachine);
  }

  /** Calls until the outcome is certain, on one host after the other, always with the same id. */
  call(key: string, name: string, args: readonly unknown[] = [], first = 0): Promise<ObjectAnswer> {
    return this.send(this.callOf(key, name, args), first);
  }

  /** A call of the first type, with a new id. */
  callOf(key: string, name: string, args: readonly unknown[] = []): ObjectCall {
    const { world } = this.cluster;
    this.#number += 1;
    const id = { client: "client", number: this.#number, latestMs: world.wallClockMs + 300_000, confirmed: 0 };
    return { shardId: this.#shardOf(key), type: this.#type, key, name, args: encodeValue(args, "arguments"), id };
  }

  async send(call: ObjectCall, first = 0): Promise<ObjectAnswer> {
    return await this.#retry(first, (number) => this.attempt(number, call));
  }

  #shardOf(key: string): number {
    return this.#keyspace?.shardOf(key) ?? shardOf(key);
  }

  /** The first answer of a watch of a query without arguments. */
  watchOnce(key: string, name: string, first = 0): Promise<ObjectAnswer> {
    const query = encodeWatchQuery({ type: this.#type, key, name, args: encodeValue([], "arguments") });
    const firstOf = async (objects: HostObjectRuntime): Promise<ObjectAnswer | undefined> => {
      for await (const { value, index } of objects.watch(this.#shardOf(key), query, { timeoutMs: ATTEMPT_MS })) {
        return decodeWatchAnswer(value, index);
      }
      return undefined;
    };
    return this.#retry(first, (number) => {
      const objects = this.cluster.machine(number).host?.objects;
      return this.#inTime(objects && firstOf(objects));
    });
  }

  /** Injects crashes, partitions and moves of leaders until `running` is false, then ends them. */
  trouble(running: () => boolean): Promise<void> {
    return new ObjectFaults(this, this.shardIds).inject(["crash", "isolate", "transfer"], running);
  }

  /** Stops a host as its process does on SIGTERM. */
  async stop(number: number): Promise<void> {
    const { cluster } = this;
    const machine = cluster.machine(number);
    const host = cluster.host(number);
    this.#stopping.add(host);
    await transferLeadershipsAndClose(host, hostEnvOrDefault(host), { rttMs: RTT_MS, timeoutMs: HANDOVER_MS });
    // It may have crashed meanwhile.
    if (machine.host !== host) return;
    machine.kill();
    machine.host = undefined;
  }

  isolate(number: number): void {
    const addresses = this.cluster.machines.map(({ address }) => address);
    this.cluster.network.partition(addresses.splice(number, 1), addresses);
  }

  /** Waits until all alarms and messages have run, and compares the replicas. */
  async settle(): Promise<void> {
    const isIdle = ({ tasks, outbox }: BaseObjectMachine): boolean => tasks.all.size + outbox.all.size === 0;
    const isEven = (shardId: number): boolean => new Set(this.machines([shardId]).map(({ index }) => index)).size === 1;
    await this.cluster.world.when(
      "all alarms and messages have run",
      () => this.machines().every(isIdle) && this.shardIds.every(isEven),
    );
    for (const shardId of this.shardIds) {
      const hashes = await Promise.all(this.machines([shardId]).map((machine) => machine.getHash()));
      assert.equal(new Set(hashes).size, 1, `the replicas of shard ${shardId} are equal`);
    }
  }

  async #start(number: number, module: Module): Promise<void> {
    const host = this.cluster.host(number);
    const env = hostEnvOrDefault(host);
    const { wallClockMs } = this.cluster.env;
    const process = {
      env: { ...env, wallClockMs },
      number,
      version: this.versions[number] ?? 1,
      isStopping: () => this.#stopping.has(host),
    };
    const definitions = ["commands" in module ? module : module(process)].flat();
    const app = this.#appOf(definitions, number, env);
    this.#type = definitions[0]?.name ?? "";
    objectCalls(host, {
      commandLimitMs: 0,
      effectsFinishMs: this.#options.effectsFinishMs,
      peers: this.#keyspace?.peersOf(number) ?? {
        shardOf: (_, key) => shardOf(key),
        call: (call) => this.deliver(call),
      },
    });
    for (const shardId of SHARDS) {
      await host.startApp(this.cluster.members(3), false, app, { shardId, replicaId: number + 1, ...CONFIG });
    }
    if (this.#keyspace !== undefined) await this.#keyspace.start(number, app);
  }

  #appOf(types: ObjectDefinition[], number: number, env: Env): App {
    const definitions = new Map(types.map((type) => [type.name, type]));
    if (this.#options.storage !== "disk") {
      const cache = new TableCache(DECODED_BYTES[number % DECODED_BYTES.length] ?? 0);
      const create = async (_: number, replicaId: number) => new ObjectMachine(replicaId, definitions, { cache });
      return { name: "objects", kind: "concurrent", create };
    }
    const openLmdb = defined(this.#lmdbs[number], "the disk of a host").openerOf(env);
    const options = { cache: new TableCache(CACHE_BYTES), openLmdb };
    return {
      name: "objects",
      kind: "onDisk",
      create: (_, replicaId, { dataDir }) =>
        new DiskObjectMachine(replicaId, definitions, { ...options, directory: dataDir }),
    };
  }

  /** A fifth of the deliveries fail for their sender, and half of these arrive much later. */
  async deliver(call: ObjectCall): Promise<ObjectAnswer> {
    const { random } = this.cluster.world;
    const fate = random.int(10);
    if (fate > 1) return await this.attempt(random.int(3), call);
    if (fate === 1)
      this.pause(random.int(LATE_MS))
        .then(() => this.attempt(random.int(3), call))
        .catch(() => {});
    throw new OpError("DL_ERR_TIMEOUT");
  }

  async #retry(first: number, attempt: (number: number) => Promise<ObjectAnswer>): Promise<ObjectAnswer> {
    for (let at = first; ; at = (at + 1) % 3) {
      try {
        return await attempt(at);
      } catch (error) {
        if (!isOpError(error) || !(error.retryable || PASSING.includes(error.code))) throw error;
      }
      await this.pause(10 + this.cluster.world.random.int(40));
    }
  }

  async attempt(number: number, call: ObjectCall): Promise<ObjectAnswer> {
    // Half of the calls arrive as those of a block do.
    const isAlone = isShardOperationCall(call) || (call.id?.number ?? 0) % 2 === 1;
    const objects = this.cluster.machine(number).host?.objects;
    const called =
      objects && (isAlone ? objects.call(call, { timeoutMs: ATTEMPT_MS }) : this.#callInBatch(objects, call));
    return await this.#inTime(called);
  }

  /** A crashed host never answers. */
  async #inTime(called: Promise<ObjectAnswer | undefined> | undefined): Promise<ObjectAnswer> {
    const answer = await Promise.race([called, this.pause(ATTEMPT_MS)]);
    if (answer === undefined) throw new OpError("DL_ERR_TIMEOUT");
    return answer;
  }

  /** The calls of one moment for one replica share a batch. Each must end at most once, or the simulation stops. */
  #callInBatch(objects: HostObjectRuntime, call: ObjectCall): Promise<ObjectAnswer> {
    let batch = this.#batches.find((one) => one.objects === objects && one.shardId === call.shardId);
    if (batch === undefined) {
      batch = new SimBatch(objects, call.shardId, ATTEMPT_MS);
      if (this.#batches.push(batch) === 1) {
        void this.pause(0).then(() => {
          for (const one of this.#batches.splice(0)) one.start();
        });
      }
    }
    return batch.add(call);
  }
}
