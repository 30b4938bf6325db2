/**
 * A keyspace of objects in a simulated system: its clients, and the operator who has its shards split. Each client
 * counts in one object, which tells its neighbour of every step. Calls and messages go through the real object client.
 * With `isCustom`, the keyspace has a custom state machine, and journal-clients.ts calls it.
 */

import { type KeyspaceRecord, listOpenSplits, slotRangesOfKeyspace } from "../../../master/db/index.js";
import { explainKeyspaceGrowth } from "../../../master/plan/index.js";
import { type App, isOpError, type NodeHost } from "../../../nodehost/index.js";
import { DiskObjectMachine } from "../../../nodehost/objects/state/disk-machine.js";
import { TableCache } from "../../../nodehost/objects/table/table-cache.js";
import { type CommandContext, defineObject, objectApp, objectCalls } from "../../../nodehost/objects.js";
import { defined } from "../../../shared/assert.js";
import { connectWithAccess } from "../../../shared/client/objects/connect.js";
import type { ObjectClient } from "../../../shared/client/objects/object-client.js";
import { type Env, pause } from "../../../shared/env/env.js";
import type { ObjectHandle } from "../../../shared/objects/define.js";
import { MASTER_SERVICE } from "../../../shared/wire/index.js";
import { SimLmdb } from "../hosts/sim-lmdb.js";
import { mayRepeat, type Range } from "../hosts/sim-registry.js";
import { adminOf } from "./admin.js";
import { JournalClients } from "./journal-clients.js";
import { journalApp } from "./journal-machine.js";
import type { SimSystem } from "./system.js";

export const OBJECTS_APP = "counters";
const NAME = "main";
const KEYS = Array.from({ length: 6 }, (_, i) => `counter-${i}`);
/** The masters choose an id for each 0. */
const FIRST_SHARD_IDS = [0, 0];
const SHARDS_MAX = 6;
const CACHE_BYTES = 8_000;

interface Counts {
  own: number;
  heard: number;
  /** Messages that came twice, or out of order. */
  wrong: number;
}

const Counter = defineObject("counter", {
  initial: (): Counts => ({ own: 0, heard: 0, wrong: 0 }),
  commands: {
    add(context: CommandContext<Counts>, neighbour: string): number {
      (context.send as (...all: unknown[]) => void)(Counter, neighbour, "hear", ++context.state.own);
      return context.state.own;
    },
    hear({ state }: CommandContext<Counts>, number: number): void {
      if (number !== ++state.heard) state.wrong += 1;
    },
    counts: ({ state }: CommandContext<Counts>): Counts => ({ ...state }),
  },
});

export class SimKeyspace {
  readonly #system: SimSystem;
  readonly #note: (text: string) => void;
  readonly #lmdbs = new Map<number, SimLmdb>();
  #newestRanges: readonly Range[] = [];
  readonly #counted = new Map<string, number>();
  readonly #problems: string[] = [];
  #client: ObjectClient | undefined;
  #journals: JournalClients | undefined;
  #isRunning = true;
  #open = 0;
  #calls = 0;

  constructor(system: SimSystem, note: (text: string) => void) {
    this.#system = system;
    this.#note = note;
  }

  /** Number of published splits. */
  get splits(): number {
    return Math.max(0, this.#ranges().length - FIRST_SHARD_IDS.length);
  }

  get acknowledged(): number {
    return [...this.#counted.values()].reduce((sum, count) => sum + count, this.#journals?.acknowledged ?? 0);
  }

  appOf(number: number, env: Env): App {
    const {
      options: { keyspace, isCustom },
      cluster,
    } = this.#system;
    if (isCustom) return journalApp(OBJECTS_APP, keyspace === "disk" ? cluster.machine(number).disk : undefined);
    if (keyspace === "memory") return objectApp(OBJECTS_APP, [Counter]);
    const lmdb = this.#lmdbs.get(number) ?? new SimLmdb();
    this.#lmdbs.set(number, lmdb);
    const options = { cache: new TableCache(CACHE_BYTES), openLmdb: lmdb.openerOf(env) };
    const types = new Map([[Counter.name, Counter]]);
    return {
      name: OBJECTS_APP,
      kind: "onDisk",
      create: (_, replicaId, { dataDir }) =>
        new DiskObjectMachine(replicaId, types, { ...options, directory: dataDir }),
    };
  }

  serve(host: NodeHost): void {
    objectCalls(host, { commandLimitMs: 0 });
  }

  /** Why the keyspace does not exist yet; "" if it does. Asks the masters for it. */
  create(): string {
    const master = this.#system.leader()?.master;
    if (this.#ranges().length > 0) return "";
    if (master === undefined || master.store.view().featureLevel < 4) return "V1: no master has feature level 4";
    const { seed, snapshotEntries, hosts } = this.#system.options;
    const settings = { electionTicks: 6, heartbeatTicks: 2, snapshotEntries, compactionOverhead: 5 };
    const members = { voters: seed % 5 === 0 ? 1 : 3, nonVotings: seed % 3 === 0 && hosts > 4 ? 1 : 0, witnesses: 0 };
    const spec = { name: NAME, app: OBJECTS_APP, ...members, placement: [], region: "", settings };
    master.store.propose({ kind: "createKeyspace", spec, shardIds: FIRST_SHARD_IDS, atMs: 0 }).catch(() => {});
    return "V1: the keyspace is not made";
  }

  async startClients(): Promise<void> {
    const system = this.#system;
    if (system.options.isCustom) {
      this.#journals = await JournalClients.start(system, NAME);
      return;
    }
    this.#client = await system.world.until(connectWithAccess(system.clientAccess(), system.apiAddresses, {}));
    for (const [at, key] of KEYS.entries()) void this.#count(key, KEYS[(at + 1) % KEYS.length] ?? key);
  }

  stop(): void {
    this.#isRunning = false;
    if (this.#journals !== undefined) this.#journals.isRunning = false;
  }

  /** Asks for the split of one shard, or for one more shard. Resolves to false if the masters refuse. */
  async requestSplit(mayGrow = true): Promise<boolean> {
    const { random } = this.#system.world;
    const ranges = this.#ranges();
    if (ranges.length >= SHARDS_MAX) return false;
    const ask = adminOf(this.#system);
    const { shardId = 0 } = ranges[random.int(ranges.length)] ?? {};
    const more = { name: NAME, fields: ["shards"], shards: ranges.length + 1 };
    const asked =
      !mayGrow || random.int(8) > 0
        ? ask(MASTER_SERVICE.splitShard, { shardId })
        : ask(MASTER_SERVICE.changeKeyspace, more);
    return await this.#isTaken("split", asked);
  }

  cancelSplit(): void {
    const db = this.#system.leader()?.master.store.view();
    for (const { splitId: operationId } of db === undefined ? [] : listOpenSplits(db)) {
      void this.#isTaken("cancel", adminOf(this.#system)(MASTER_SERVICE.cancelOperation, { operationId }));
    }
  }

  /** V9: why the splits or the calls have not ended; "" if they have. */
  whyBusy(): string {
    const view = this.#system.leader()?.master.loop.view();
    const record = view?.db.keyspaces.get(NAME);
    const growth = view === undefined || record === undefined ? "no master leads" : explainKeyspaceGrowth(view, record);
    if (growth !== "") return `V9: ${growth}`;
    const open = this.#journals?.open ?? this.#open;
    return this.#isRunning || open === 0 ? "" : `V9: ${open} calls get no answer`;
  }

  /** V6 for objects: every call and every message has counted once. */
  async problems(): Promise<readonly string[]> {
    if (this.#journals !== undefined) return [...(await this.#journals.problems()), ...this.#problems];
    const { world, timing } = this.#system;
    for (const [at, key] of KEYS.entries()) {
      const expected = {
        own: this.#counted.get(key) ?? 0,
        heard: this.#counted.get(KEYS.at(at - 1) ?? "") ?? 0,
        wrong: 0,
      };
      let found = "";
      for (let tries = 0; tries < 20 && found !== JSON.stringify(expected); tries++) {
        if (tries > 0) await world.run(timing.downMs);
        found = JSON.stringify(await world.until(this.#call(key, (counter) => counter.counts())));
      }
      if (found !== JSON.stringify(expected)) return [`${key} has ${found}, expected ${JSON.stringify(expected)}`];
    }
    return this.#problems;
  }

  async #isTaken(what: string, asked: Promise<unknown>): Promise<boolean> {
    try {
      await asked;
      this.#note(`${what}: ok`);
      return true;
    } catch (error) {
      if (!isOpError(error)) this.#problems.push(`${what}: ${String(error)}`);
      return false;
    }
  }

  #ranges(): readonly Range[] {
    for (const { store } of this.#system.masters.values()) {
      const record: KeyspaceRecord | undefined = store.view().keyspaces.get(NAME);
      if (record === undefined || record.ranges.some(({ shardId }) => shardId === 0)) continue;
      if (record.ranges.length <= this.#newestRanges.length) continue;
      this.#newestRanges = slotRangesOfKeyspace(record).map(([shardId, slots]) => ({ shardId, ...slots }));
    }
    return this.#newestRanges;
  }

  async #count(key: string, neighbour: string): Promise<void> {
    const { world, options } = this.#system;
    this.#open += 1;
    try {
      for (let count = 1; this.#isRunning; count++) {
        const answer = await this.#call(key, (counter) => counter.add(neighbour));
        if (answer !== count) this.#problems.push(`call ${count} of ${key} was answered with ${answer}`);
        this.#counted.set(key, count);
        await this.#pause(world.random.next() * 30 * options.rttMs);
      }
    } catch (error) {
      // After so long an outage the call may or may not have run, and its client cannot continue.
      if (isOpError(error) && error.code === "DL_ERR_CALL_EXPIRED") await this.#recount(key);
      else this.#problems.push(`a call of ${key} failed: ${String(error)}`);
    }
    this.#open -= 1;
  }

  async #recount(key: string): Promise<void> {
    const { own } = await this.#call(key, (counter) => counter.counts());
    if (own === (this.#counted.get(key) ?? 0) + 1) this.#counted.set(key, own);
  }

  /** Repeats the call under one idempotency key until it is answered. */
  async #call<T>(key: string, call: (counter: ObjectHandle<typeof Counter>) => Promise<T>): Promise<T> {
    const { world, options } = this.#system;
    const idempotencyKey = `call-${++this.#calls}`;
    for (;;) {
      try {
        return await call(defined(this.#client, "a connected client").object(Counter, key, { idempotencyKey }));
      } catch (error) {
        const isGone = isOpError(error) && error.code === "DL_ERR_REPLICA_REMOVED";
        if (!mayRepeat(error) && !isGone) throw error;
      }
      await this.#pause(world.random.next() * 4 * options.rttMs);
    }
  }

  async #pause(ms: number): Promise<undefined> {
    await pause(this.#system.cluster.env.timers, ms);
  }
}
