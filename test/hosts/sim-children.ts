/** Stands in for the agents of simulated hosts in a split: each makes its replicas of the children from its own parent. */

import { childPayload, type ExportDescription, SnapshotReader, writeExport } from "../../nodehost/backups.js";
import { type App, isOpError, type NodeHost } from "../../nodehost/index.js";
import { defined } from "../../shared/assert.js";
import { replicaIdOf } from "./object-faults.js";
import { CONFIG, type SimObjects } from "./sim-objects.js";
import { mayRepeat, type Range, type SimRegistry } from "./sim-registry.js";

const NO_MEMBERS = { lineage: 0, configChangeIndex: 1, voters: new Map(), nonVotings: new Map(), witnesses: new Map() };

/** The parent was thawed or retired just now, or the host stops. */
const PASSING = ["DL_ERR_INVALID_OPERATION", "DL_ERR_CLOSED", "DL_ERR_SHARD_NOT_STOPPED"];

export interface Child extends Range {
  readonly parentId: number;
  readonly splitId: number;
  readonly sealedIndex: number;
  /** The hosts that have its data. */
  readonly hosts: Set<number>;
  fate: "open" | "published" | "deleted";
  /** The first export that a host has made. It repairs a host whose parent was retired too early. */
  made?: Made;
}

interface Made {
  readonly description: ExportDescription;
  readonly chunks: readonly Uint8Array[];
}

export class SimChildren {
  readonly #objects: SimObjects;
  readonly #registry: SimRegistry;
  readonly #all: Child[] = [];
  readonly #apps = new WeakMap<NodeHost, App>();
  #exports = 0;
  repairs = 0;

  constructor(objects: SimObjects, registry: SimRegistry) {
    this.#objects = objects;
    this.#registry = registry;
  }

  /** Call it when a host has started. */
  async start(number: number, app: App): Promise<void> {
    const host = this.#objects.cluster.host(number);
    for (const child of this.#all) {
      if (child.fate === "deleted" || !host.hasNodeInfo(child.shardId, replicaIdOf(child.shardId, number))) continue;
      child.hosts.add(number);
      await this.#start(child, host, number, app);
    }
    this.#apps.set(host, app);
  }

  /** Resolves when the host has a replica, or has none because the child was deleted. */
  async create(child: Child, number: number): Promise<void> {
    if (!this.#all.includes(child)) this.#all.push(child);
    const isOver = (): boolean => child.fate === "deleted" || child.hosts.has(number);
    while (!isOver()) await this.#onHost(number, (host) => this.#create(child, host, number));
    while (child.fate === "open") await this.#objects.pause(20);
    if (child.fate === "published") return;
    // A host with data that it does not run never becomes ready.
    for (let isGone = false; !isGone; ) {
      isGone = await this.#onHost(number, async (host) => {
        await host.stopReplica(child.shardId, replicaIdOf(child.shardId, number)).catch(() => {});
        if (host.hasNodeInfo(child.shardId, replicaIdOf(child.shardId, number)))
          await host.syncRemoveData(child.shardId, replicaIdOf(child.shardId, number));
      });
    }
  }

  /** False if the host is down, or the work must be repeated. */
  async #onHost(number: number, work: (host: NodeHost) => Promise<void>): Promise<boolean> {
    const machine = this.#objects.cluster.machine(number);
    const { host } = machine;
    try {
      if (host !== undefined && this.#apps.has(host)) {
        await this.#registry.unless(() => machine.host !== host, work(host));
        return true;
      }
    } catch (error) {
      const isPassing = mayRepeat(error) || (isOpError(error) && PASSING.includes(error.code));
      if (machine.host === host && !isPassing) throw error;
    }
    await this.#objects.pause(20);
    return false;
  }

  async #create(child: Child, host: NodeHost, number: number): Promise<void> {
    const { cluster } = this.#objects;
    const machine = cluster.machine(number);
    const isRepair = this.#objects
      .machines([child.parentId])
      .some((one) => one.replicaId === replicaIdOf(child.parentId, number) && one.split.children.length > 0);
    const made = isRepair ? defined(child.made, "the export of a child") : await this.#make(child, host);
    child.made ??= made;
    if (machine.host !== host) return;
    const from = `/child-${++this.#exports}`;
    await writeExport(machine.disk, from, made.description, streamOf(made.chunks));
    if (machine.host !== host) return;
    const members = new Map(cluster.machines.map((one) => [replicaIdOf(child.shardId, one.number), one.address]));
    await host.importReplica({ from, replicaId: replicaIdOf(child.shardId, number), members });
    if (machine.host !== host) return;
    child.hosts.add(number);
    if (isRepair) this.repairs += 1;
    await this.#start(child, host, number, defined(this.#apps.get(host), "the app of a host"));
  }

  async #make(child: Child, host: NodeHost): Promise<Made> {
    const { shardId, sealedIndex: index } = child;
    const pinned = await host.pinState(child.parentId, { timeoutMs: 400 });
    const parts = [];
    for await (const { description, data } of pinned.stream()) parts.push({ description, data: new Uint8Array(data) });
    const parent: ExportDescription = JSON.parse(parts[0]?.description ?? "");
    const disk = parent.kind === "onDisk" && { disk: { machineIndex: index, shrunk: false } };
    const header = { shardId, index, term: 1, membership: { ...NO_MEMBERS, removed: new Set<number>() }, ...disk };
    const chunks: Uint8Array[] = [];
    const reader = new SnapshotReader(
      streamOf(parts.slice(1).map(({ data }) => data)),
      this.#objects.cluster.env.crc32,
      "parent",
    );
    await reader.copyTo(async (bytes) => void chunks.push(new Uint8Array(bytes)), {
      header,
      payload: (payload) => childPayload(payload, { ...child, giveWay: async () => {} }),
    });
    return { description: { ...parent, shardId, index, term: 1 }, chunks };
  }

  async #start(child: Child, host: NodeHost, number: number, app: App): Promise<void> {
    await host.startApp(new Map(), false, app, {
      shardId: child.shardId,
      replicaId: replicaIdOf(child.shardId, number),
      ...CONFIG,
    });
  }
}

async function* streamOf(chunks: readonly Uint8Array[]): AsyncGenerator<Uint8Array> {
  yield* chunks;
}
