/**
 * One seeded run in which a shard is sealed under load, between partitions, stalls, crashes and snapshots. The seed
 * chooses the kind of state machine, and whether reads use leases.
 *
 * The invariants:
 * - No write after the seal is acknowledged. Every replica has the acknowledged writes, and none of the rejected ones.
 * - No replica answers a linearizable read that began after the seal was acknowledged.
 * - When the faults have ended, every replica refuses reads, writes and watches, and no `whileLeader` runs.
 */
import { decodeKvAnswer, encodeKvQuery, encodeKvText } from "../../../nodehost/apps/index.js";
import { type App, isOpError, type NodeHost } from "../../../nodehost/index.js";
import { type Env, pause } from "../../../shared/env/env.js";
import { diskKvApp } from "./disk-kv.js";
import { JOURNAL, linesOf } from "./journal.js";
import { KV, kvPut, SHARD, SimCluster, type SimMachine } from "./sim-cluster.js";

const FAULTS = ["transfer", "isolate", "isolate", "stall", "crash", "snapshot"] as const;
const FAULTS_BEFORE = 3;
const FAULTS_AFTER = 8;
const SEALED = "DL_ERR_SHARD_SEALED";
const LIMIT = { timeoutMs: 2_000 };

interface Write {
  readonly key: string;
  /** The log index of an acknowledged write, or the outcome of a failed one. */
  end: number | "applied" | "rejected" | "unknown";
}

export interface SealRunResult {
  readonly problems: readonly string[];
  readonly acknowledged: number;
  /** Writes and reads that failed with DL_ERR_SHARD_SEALED. */
  readonly refused: number;
}

export async function sealRun(seed: number): Promise<SealRunResult> {
  return await new SealRun(seed).run();
}

class SealRun {
  readonly #cluster: SimCluster;
  readonly #seed: number;
  readonly #writes: Write[] = [];
  readonly #problems: string[] = [];
  /** The signal of the last `whileLeader` of each machine's current process. */
  readonly #runs = new Map<number, AbortSignal>();
  /** The index of the seal, once it is acknowledged. */
  #sealedAt = 0;
  #refused = 0;
  #isOver = false;

  constructor(seed: number) {
    this.#seed = seed;
    this.#cluster = new SimCluster({ seed, knobs: { delayMinMs: 0.2, delayMaxMs: 6 } });
  }

  async run(): Promise<SealRunResult> {
    const cluster = this.#cluster;
    const { world } = cluster;
    for (const machine of cluster.machines) await this.#open(machine);
    await cluster.startKv(3, { snapshotEntries: 60, compactionOverhead: 2, leaseRead: this.#seed % 2 === 0 });
    for (let i = 0; i < FAULTS_BEFORE; i++) await this.#strike();
    // The seal lands during one of the next faults, so that some replica learns of it late, or only from a snapshot.
    const sealing = this.#seal(world.random.int(400));
    for (let i = 0; i < FAULTS_AFTER; i++) await this.#strike();
    await world.until(sealing);
    await world.run(3_000);
    this.#isOver = true;
    await world.run(LIMIT.timeoutMs);
    for (const { number } of cluster.machines) await this.#checkReplica(number);
    await cluster.close();
    const acknowledged = this.#writes.filter(({ end }) => typeof end === "number").length;
    return { problems: this.#problems, acknowledged, refused: this.#refused };
  }

  async #open(machine: SimMachine): Promise<void> {
    const { number } = machine;
    const base = [JOURNAL, KV, diskKvApp(machine.disk)][this.#seed % 3] ?? KV;
    const app: App = { ...base, whileLeader: ({ signal }) => void this.#runs.set(number, signal) };
    machine.app = app;
    this.#runs.delete(number);
    const host = await this.#cluster.world.until(this.#cluster.openHost(number, { apps: [app] }));
    void this.#load(host, host.options.env ?? this.#cluster.env);
  }

  async #load(host: NodeHost, { timers, random }: Env): Promise<void> {
    while (!this.#isOver) {
      void this.#write(host);
      void this.#read(host);
      await pause(timers, 1 + random.int(this.#sealedAt === 0 ? 8 : 40));
    }
  }

  async #write(host: NodeHost): Promise<void> {
    const write: Write = { key: `<${this.#writes.length}>`, end: "unknown" };
    this.#writes.push(write);
    const { index, error } = await host.propose(host.getNoOPSession(SHARD), kvPut(write.key, "v"), LIMIT).completed;
    write.end = error?.outcome ?? index;
    if (error?.code === SEALED) this.#refused += 1;
  }

  async #read(host: NodeHost): Promise<void> {
    const wasSealed = this.#sealedAt !== 0;
    const { error } = await host.readIndex(SHARD, LIMIT).completed;
    if (error === undefined && wasSealed) this.#problem("a read that began after the seal was answered");
    if (error?.code === SEALED) this.#refused += 1;
  }

  async #seal(afterMs: number): Promise<void> {
    const { env, world, machines } = this.#cluster;
    for (await pause(env.timers, afterMs); this.#sealedAt === 0; await pause(env.timers, 20)) {
      const sealed = machines[world.random.int(3)]?.host?.changeSeal(SHARD, "seal", { timeoutMs: 300 });
      // A crashed host never answers.
      const index = await Promise.race([sealed?.catch(() => 0), pause(env.timers, 400)]);
      this.#sealedAt = typeof index === "number" ? index : 0;
    }
  }

  async #strike(): Promise<void> {
    const cluster = this.#cluster;
    const { world, network } = cluster;
    const number = world.random.next() < 0.6 ? await cluster.leader() : world.random.int(3);
    const [machine, host] = [cluster.machine(number), cluster.host(number)];
    const forMs = 50 + world.random.int(600);
    const fault = FAULTS[world.random.int(FAULTS.length)];
    if (fault === "transfer") host.requestLeaderTransfer(SHARD, 1 + ((number + 1) % 3));
    else if (fault === "stall") machine.stall(forMs);
    else if (fault === "snapshot") host.requestSnapshot(SHARD, { compactionOverhead: 0 });
    else if (fault === "crash") cluster.crash(number);
    else {
      const others = cluster.machines.filter((other) => other !== machine).map(({ address }) => address);
      network.partition([machine.address], others);
    }
    await world.run(forMs);
    network.heal();
    if (fault === "crash") await this.#open(machine);
    await world.run(world.random.int(200));
  }

  async #checkReplica(number: number): Promise<void> {
    const cluster = this.#cluster;
    const { world } = cluster;
    const host = cluster.host(number);
    if (this.#runs.get(number)?.aborted === false) this.#problem(`host ${number} still runs whileLeader`);
    // After this restart, only the snapshot can tell the replica that its shard is sealed.
    await world.until(host.barrier(SHARD));
    await world.until(host.requestSnapshot(SHARD, { compactionOverhead: 0 }).completed);
    await world.until(host.stopShard(SHARD));
    const app = cluster.appOf(number);
    await world.until(host.restartReplica(SHARD, number + 1, new Map([[app.name, app]])));
    await world.until(host.waitReady(SHARD));
    const calls = {
      write: () => host.syncPropose(host.getNoOPSession(SHARD), kvPut("late", "v")),
      read: () => host.syncRead(SHARD, queryOf("late"), { maxAgeMs: 60_000 }),
      watch: () => host.watch(SHARD, queryOf("late"))[Symbol.asyncIterator]().next(),
    };
    for (const [name, call] of Object.entries(calls)) {
      const end = await world.until(call().then(String, (error: unknown) => (isOpError(error) ? error.code : error)));
      if (end !== SEALED) this.#problem(`a ${name} on host ${number} ended with ${String(end)}`);
    }
    const has = this.#keysOf(host);
    for (const { key, end } of this.#writes) {
      if (typeof end === "number" && end > this.#sealedAt)
        this.#problem(`write ${key} was acknowledged after the seal`);
      if (end === "unknown" || (await has(key)) === (end !== "rejected")) continue;
      this.#problem(`write ${key} ended with ${end}, but host ${number} says otherwise`);
    }
  }

  #keysOf(host: NodeHost): (key: string) => Promise<boolean> {
    if (this.#seed % 3 !== 0)
      return async (key) => decodeKvAnswer((await host.staleRead(SHARD, queryOf(key))) as Uint8Array).found;
    const keys = new Set(linesOf(host.staleRead(SHARD, "")).map(({ command }) => /<\d+>/.exec(command)?.[0]));
    return async (key) => keys.has(key);
  }

  #problem(what: string): void {
    this.#problems.push(`at ${Math.round(this.#cluster.world.nowMs)} ms: ${what}`);
  }
}

function queryOf(key: string): Uint8Array {
  return encodeKvQuery({ op: "get", key: encodeKvText(key) });
}
