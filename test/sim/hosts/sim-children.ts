/** Stands in for the agents of simulated hosts in a split: each makes its replicas of the children from its own parent. */
import { createSplitChildReplicas, runSplitPhaseRequest } from "../../../nodehost/agent/split-requests.js";
import { type App, isOpError, type NodeHost } from "../../../nodehost/index.js";
import { hostEnvOrDefault } from "../../../nodehost/objects/host-objects.js";
import { defined } from "../../../shared/assert.js";
import { emptyMembership } from "../../../shared/types/membership.js";
import type { NewChild } from "../../../shared/types/split.js";
import { replicaIdOf } from "./object-faults.js";
import { CONFIG, type SimObjects } from "./sim-objects.js";
import { mayRepeat, type Range, type SimRegistry } from "./sim-registry.js";

const SETTINGS = { electionTicks: 10, heartbeatTicks: 1, ...CONFIG };
/** The split has ended just now, the host stops, or it has no room for a split. */
const PASSING = [
  "DL_ERR_HEAP_FULL",
  "DL_ERR_INVALID_OPERATION",
  "DL_ERR_CANCELED",
  "DL_ERR_CLOSED",
  "DL_ERR_SHARD_NOT_STOPPED",
];

export interface Birth {
  readonly parentShardId: number;
  readonly splitId: number;
  readonly children: readonly Range[];
  fate: "open" | "published" | "deleted";
}

export class SimChildren {
  readonly #objects: SimObjects;
  readonly #registry: SimRegistry;
  readonly #births = new Set<Birth>();
  readonly #apps = new WeakMap<NodeHost, App>();

  constructor(objects: SimObjects, registry: SimRegistry) {
    this.#objects = objects;
    this.#registry = registry;
  }

  /** Call it when a host has started. */
  async start(number: number, app: App): Promise<void> {
    const host = this.#objects.cluster.host(number);
    for (const birth of this.#births) {
      for (const { shardId, replicaId } of this.#replicasOf(birth, number)) {
        if (birth.fate !== "deleted" && host.hasNodeInfo(shardId, replicaId))
          await host.restartReplica(shardId, replicaId, new Map([[app.name, app]]));
      }
    }
    this.#apps.set(host, app);
  }

  /** Resolves when the host runs a replica of both children, or has none because they were deleted. */
  async create(birth: Birth, number: number): Promise<void> {
    this.#births.add(birth);
    const children = this.#replicasOf(birth, number);
    const create = (host: NodeHost) => this.#create(birth, children, host);
    for (let isDone = false; !isDone && birth.fate !== "deleted";) isDone = await this.#onHost(number, create);
    while (birth.fate === "open") await this.#objects.pause(20);
    // A host with data that it does not run never becomes ready.
    const remove = async (host: NodeHost): Promise<void> => {
      for (const { shardId, replicaId } of children) {
        await host.stopReplica(shardId, replicaId).catch(() => {});
        if (host.hasNodeInfo(shardId, replicaId)) await host.syncRemoveData(shardId, replicaId);
      }
    };
    for (let isGone = false; !isGone && birth.fate === "deleted";) isGone = await this.#onHost(number, remove);
  }

  /** Does what the host of the parent's leader does at the masters' request to freeze. False if it cannot complete the children. */
  async freeze({ parentShardId, splitId }: Birth): Promise<boolean> {
    const number = this.#objects.cluster.leaderNow(parentShardId);
    let isLost = false;
    const freeze = async (host: NodeHost): Promise<void> => {
      const on = { host, apps: new Map(), env: hostEnvOrDefault(host) };
      await runSplitPhaseRequest(on, parentShardId, { kind: "freeze", replicaId: 0, splitId }).catch((error) => {
        isLost = isOpError(error) && error.code === "DL_ERR_INVALID_OPERATION";
        throw error;
      });
    };
    if (number !== -1) await this.#onHost(number, freeze);
    return !isLost;
  }

  #replicasOf({ children }: Birth, number: number): NewChild[] {
    const { machines } = this.#objects.cluster;
    return children.map((range, at) => {
      const voters = new Map(machines.map((one) => [replicaIdOf(range.shardId, one.number), one.address]));
      const membership = { ...emptyMembership(), configChangeIndex: 1, voters };
      return { ...range, replicaId: replicaIdOf(range.shardId, number), membership, leadsFirst: at === number };
    });
  }

  /** False if the host is down, or the work must be repeated. */
  async #onHost(number: number, work: (host: NodeHost) => Promise<void>): Promise<boolean> {
    const machine = this.#objects.cluster.machine(number);
    const { host } = machine;
    try {
      if (host !== undefined && this.#apps.has(host)) {
        await this.#registry.unless(() => machine.host !== host, work(host));
        return machine.host === host;
      }
    } catch (error) {
      const isPassing = mayRepeat(error) || (isOpError(error) && PASSING.includes(error.code));
      if (machine.host === host && !isPassing) throw error;
    }
    await this.#objects.pause(20);
    return false;
  }

  async #create({ parentShardId, splitId, fate }: Birth, children: readonly NewChild[], host: NodeHost): Promise<void> {
    const app = defined(this.#apps.get(host), "the app of a host");
    if (fate === "open") {
      const on = { host, apps: new Map([[app.name, app]]), env: hostEnvOrDefault(host) };
      const request = { kind: "createChildren", replicaId: 0, parentShardId, splitId, settings: SETTINGS } as const;
      return await createSplitChildReplicas(on, { ...request, children });
    }
    // A host that has missed the split gets a snapshot from the leader.
    for (const { shardId, replicaId } of children.filter((child) => host.machineOf(child.shardId) === undefined)) {
      if (host.hasNodeInfo(shardId, replicaId))
        await host.restartReplica(shardId, replicaId, new Map([[app.name, app]]));
      else await host.startApp(new Map(), true, app, { shardId, replicaId, ...SETTINGS });
    }
  }
}
