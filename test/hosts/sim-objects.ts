/** Replicated objects on three simulated hosts: a keyspace of two shards, a client, and faults. */

import assert from "node:assert/strict";
import type { AttachedObjects } from "../../nodehost/api/host-calls.js";
import { isOpError, OpError } from "../../nodehost/index.js";
import { ObjectMachine } from "../../nodehost/objects/state/machine.js";
import {
  encodeValue,
  type ObjectAnswer,
  type ObjectCall,
  type ObjectDefinition,
  objectApp,
  objectCalls,
} from "../../nodehost/objects.js";
import { slotOf } from "../../shared/codec/slots.js";
import { isOperationCall } from "../../shared/objects/port.js";
import { SimBatch } from "./sim-batch.js";
import { SimCluster } from "./sim-cluster.js";

export const SHARDS = [1, 2];
const ATTEMPT_MS = 400;
/** Short logs, so that replicas that were away get snapshots. */
const CONFIG = { snapshotEntries: 40, compactionOverhead: 5 };

export function shardOf(key: string): number {
  return 1 + (slotOf(key) % SHARDS.length);
}

export class SimObjects {
  readonly #batches: SimBatch[] = [];
  readonly cluster: SimCluster;
  readonly #definition: ObjectDefinition;
  #number = 0;

  private constructor(cluster: SimCluster, definition: ObjectDefinition) {
    this.cluster = cluster;
    this.#definition = definition;
  }

  static async open(seed: number, definition: ObjectDefinition): Promise<SimObjects> {
    const objects = new SimObjects(await SimCluster.open({ seed }), definition);
    const { world, machines } = objects.cluster;
    for (const { number } of machines) await world.until(objects.#start(number, definition));
    for (const shardId of SHARDS) await objects.cluster.leader(shardId);
    await world.when("all replicas have announced their versions", () =>
      objects.machines().every((m) => m.announced.size === 3),
    );
    return objects;
  }

  pause(ms: number): Promise<void> {
    return new Promise((resolve) => void this.cluster.env.timers.after(ms, resolve));
  }

  /** Opens a crashed host again, with its replicas. */
  async reopen(number: number, definition = this.#definition): Promise<void> {
    await this.cluster.openHost(number);
    await this.#start(number, definition);
  }

  /** The state machines of all running replicas of these shards. */
  machines(shardIds = SHARDS): ObjectMachine[] {
    const all = this.cluster.machines.flatMap(({ host }) => shardIds.map((shardId) => host?.machineOf(shardId)));
    return all.filter((machine) => machine instanceof ObjectMachine);
  }

  /** Calls until the outcome is certain, on one host after the other, always with the same id. */
  async call(key: string, name: string, args: readonly unknown[] = [], first = 0): Promise<ObjectAnswer> {
    const { world } = this.cluster;
    this.#number += 1;
    const id = { client: "client", number: this.#number, latestMs: Math.floor(world.nowMs) + 300_000, confirmed: 0 };
    const call = {
      shardId: shardOf(key),
      type: this.#definition.name,
      key,
      name,
      args: encodeValue(args, "arguments"),
      id,
    };
    for (let at = first; ; at = (at + 1) % 3) {
      try {
        return await this.#attempt(at, call);
      } catch (error) {
        if (!isOpError(error) || !(error.retryable || error.code === "DL_ERR_SHARD_NOT_FOUND")) throw error;
      }
      await this.pause(10 + world.random.int(40));
    }
  }

  /** Injects faults until `running` is false, then ends them. */
  async trouble(running: () => boolean): Promise<void> {
    const {
      world: { random },
      network,
    } = this.cluster;
    while (running()) {
      await this.pause(100 + random.int(500));
      const shardId = 1 + random.int(SHARDS.length);
      const leader = this.cluster.leaderNow(shardId);
      const number = leader === -1 ? random.int(3) : leader;
      const kind = random.int(3);
      if (kind === 0) {
        this.cluster.crash(number);
        await this.pause(random.int(600));
        await this.reopen(number);
      } else if (kind === 1) {
        this.isolate(number);
        await this.pause(300 + random.int(900));
        network.heal();
      } else this.cluster.host(number).requestLeaderTransfer(shardId, 1 + random.int(3));
    }
  }

  isolate(number: number): void {
    const addresses = this.cluster.machines.map(({ address }) => address);
    this.cluster.network.partition(addresses.splice(number, 1), addresses);
  }

  /** Waits until all alarms and messages have run, and compares the replicas. */
  async settle(): Promise<void> {
    const isIdle = ({ tasks, outbox }: ObjectMachine): boolean => tasks.all.size + outbox.all.size === 0;
    const isEven = (shardId: number): boolean => new Set(this.machines([shardId]).map(({ index }) => index)).size === 1;
    await this.cluster.world.when(
      "all alarms and messages have run",
      () => this.machines().every(isIdle) && SHARDS.every(isEven),
    );
    for (const shardId of SHARDS) {
      const hashes = await Promise.all(this.machines([shardId]).map((machine) => machine.getHash()));
      assert.equal(new Set(hashes).size, 1, `the replicas of shard ${shardId} are equal`);
    }
  }

  async #start(number: number, definition: ObjectDefinition): Promise<void> {
    const host = this.cluster.host(number);
    const app = objectApp("objects", [definition], { giveWay: async () => {} });
    objectCalls(host, {
      commandLimitMs: 0,
      peers: { shardOf: (_, key) => shardOf(key), call: (call) => this.#deliver(call) },
    });
    for (const shardId of SHARDS) {
      await host.startApp(this.cluster.members(3), false, app, { shardId, replicaId: number + 1, ...CONFIG });
    }
  }

  /** A fifth of the deliveries fail for their sender, and half of these arrive much later. */
  async #deliver(call: ObjectCall): Promise<ObjectAnswer> {
    const { random } = this.cluster.world;
    const fate = random.int(10);
    if (fate > 1) return await this.#attempt(random.int(3), call);
    if (fate === 1)
      this.pause(random.int(1000))
        .then(() => this.#attempt(random.int(3), call))
        .catch(() => {});
    throw new OpError("DL_ERR_TIMEOUT");
  }

  async #attempt(number: number, call: ObjectCall): Promise<ObjectAnswer> {
    // Half of the commands, and all queries, arrive as those of a block do.
    const isAlone = isOperationCall(call) || (call.id?.number ?? 0) % 2 === 1;
    const objects = this.cluster.machine(number).host?.objects;
    const called =
      objects && (isAlone ? objects.call(call, { timeoutMs: ATTEMPT_MS }) : this.#callInBatch(objects, call));
    // A crashed host never answers.
    const answer = await Promise.race([called, this.pause(ATTEMPT_MS)]);
    if (answer === undefined) throw new OpError("DL_ERR_TIMEOUT");
    return answer;
  }

  /** The calls of one moment for one replica share a batch. Each must end at most once, or the simulation stops. */
  #callInBatch(objects: AttachedObjects, call: ObjectCall): Promise<ObjectAnswer> {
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
