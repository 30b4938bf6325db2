/** Stands in for the agents of simulated hosts in a split: each makes its replicas of the children from its own parent. */

import { childPayload, type ExportDescription, SnapshotReader, writeExport } from "../../nodehost/backups.js";
import { type App, isOpError, type NodeHost } from "../../nodehost/index.js";
import { defined } from "../../shared/assert.js";
import { CONFIG, type SimObjects } from "./sim-objects.js";
import { mayRepeat, type Range, type SimRegistry } from "./sim-registry.js";

const NO_MEMBERS = { lineage: 0, configChangeIndex: 1, voters: new Map(), nonVotings: new Map(), witnesses: new Map() };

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
    this.#apps.set(host, app);
    for (const child of this.#all.filter(({ hosts }) => hosts.has(number))) await this.#start(child, host, number);
  }

  /** Resolves when the host has a replica, or the child was deleted. */
  async create(child: Child, number: number): Promise<void> {
    const machine = this.#objects.cluster.machine(number);
    if (!this.#all.includes(child)) this.#all.push(child);
    while (child.fate !== "deleted" && !child.hosts.has(number)) {
      const { host } = machine;
      try {
        if (host !== undefined && this.#apps.has(host))
          await this.#registry.unless(() => machine.host !== host, this.#create(child, host, number));
      } catch (error) {
        const isLate = child.fate !== "open" && isOpError(error) && error.code === "DL_ERR_INVALID_OPERATION";
        if (machine.host === host && !isLate && !mayRepeat(error)) throw error;
      }
      await this.#objects.pause(20);
    }
  }

  delete(child: Child): void {
    child.fate = "deleted";
    for (const { host, number } of this.#objects.cluster.machines) this.#stop(child, host, number);
  }

  #stop({ shardId }: Child, host: NodeHost | undefined, number: number): void {
    // Most hosts have no such replica.
    host?.stopReplica(shardId, number + 1).catch(() => {});
  }

  async #create(child: Child, host: NodeHost, number: number): Promise<void> {
    const { cluster } = this.#objects;
    const machine = cluster.machine(number);
    const isRepair = this.#objects
      .machines([child.parentId])
      .some((one) => one.replicaId === number + 1 && one.split.children.length > 0);
    const made = isRepair ? defined(child.made, "the export of a child") : await this.#make(child, host);
    child.made ??= made;
    if (machine.host !== host) return;
    const from = `/child-${++this.#exports}`;
    await writeExport(machine.disk, from, made.description, streamOf(made.chunks));
    if (machine.host !== host) return;
    await host.importReplica({ from, replicaId: number + 1, members: cluster.members(3) });
    if (machine.host !== host) return;
    child.hosts.add(number);
    if (isRepair) this.repairs += 1;
    await this.#start(child, host, number);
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

  async #start(child: Child, host: NodeHost, number: number): Promise<void> {
    const isDeleted = (): boolean => child.fate === "deleted";
    if (isDeleted()) return;
    const config = { shardId: child.shardId, replicaId: number + 1, ...CONFIG };
    try {
      await host.startApp(new Map(), false, defined(this.#apps.get(host), "the app of a host"), config);
    } catch (error) {
      if (!isDeleted()) throw error;
    }
    if (isDeleted()) this.#stop(child, host, number);
  }
}

async function* streamOf(chunks: readonly Uint8Array[]): AsyncGenerator<Uint8Array> {
  yield* chunks;
}
