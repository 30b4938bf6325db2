/**
 * One seeded run of the whole system: clients, operator requests and faults for a number of events, then a phase
 * without faults, then the final checks. The invariants in invariants/ must hold at every moment, and the conditions in
 * calm.ts at the end. With `isLasting` some faults never end, and the condition in lasting.ts takes their place.
 */

import { type HostListeners, isOpError } from "../../../nodehost/index.js";
import type { HostId, ShardId } from "../../../shared/types/ids.js";
import { reportsAssertion } from "../../kit/assertions.js";
import type { SimMachine } from "../hosts/sim-cluster.js";
import { SlowRestores } from "../hosts/slow-restores.js";
import { AdminRequests } from "./admin-requests.js";
import {
  canBeRelieved,
  leftovers,
  movedTooMuch,
  needed,
  openOperations,
  records,
  whyLacksSpace,
  whyNotWhole,
} from "./calm.js";
import { Clients } from "./clients.js";
import { allInvariants, type Invariant, type Sight } from "./invariants/index.js";
import { OBJECTS_APP, SimKeyspace } from "./keyspace.js";
import { deadlineMs, isPromised, whyNotBegun, whyUnderReplicated } from "./lasting.js";
import { drawLasting, type Lasting, LastingFaults } from "./lasting-faults.js";
import { Ledger } from "./ledger.js";
import { Nemesis } from "./nemesis.js";
import { drawOptions, drawWitnesses, type Fault, LAST_FIXED_SEED, type SystemOptions } from "./options.js";
import { drawSizes } from "./sizes.js";
import { SimSystem } from "./system.js";
import { type SeenRequest, Tap } from "./tap.js";

export interface SystemResult {
  readonly seed: number;
  readonly options: SystemOptions;
  /** The first violation; "" if there is none. */
  readonly problem: string;
  /** Checksum of everything that happened. */
  readonly trace: string;
  readonly events: number;
  readonly virtualMs: number;
  readonly acknowledged: number;
  /** Number of membership changes, of requests sent, and of each fault. */
  readonly changes: number;
  readonly requests: number;
  readonly faults: ReadonlyMap<Fault, number>;
  /** Number of splits that were published, and of those that were aborted. */
  readonly splits: number;
  readonly abortedSplits: number;
  /** Only with `isLasting`. */
  readonly lasting: LastingResult | undefined;
  /** The last events, oldest first. */
  readonly log: readonly string[];
}

export interface LastingResult {
  /** By machine. */
  readonly faults: ReadonlyMap<number, Lasting>;
  /** Number of shards that met the conditions of the promise, and of all shards. */
  readonly promised: number;
  readonly shards: number;
  /** Time until the promised shards were fully replicated, as a multiple of `downAfter`. */
  readonly took: number;
}

const LOG_MAX = 400;
/** Faults that make a host look slow to the masters. */
const SLOWING: ReadonlySet<Fault> = new Set<Fault>(["slowDisk", "stall"]);

class Broken extends Error {}

export class SystemRun {
  readonly options: SystemOptions;
  readonly system: SimSystem;
  readonly ledger: Ledger;
  readonly clients: Clients;
  readonly nemesis: Nemesis;
  readonly tap: Tap;
  readonly keyspace: SimKeyspace | undefined;
  readonly #restores: SlowRestores;
  readonly #invariants: readonly Invariant[];
  readonly #log: string[] = [];
  #problem = "";
  #changes = 0;
  #requests = 0;
  /** Time at which the last request was sent. */
  #sentMs = 0;
  /** The same without the transfers of leader balancing, which may follow whenever the backoff of a host ends. */
  #changedMs = 0;
  #lasting: LastingResult | undefined;

  constructor(options: SystemOptions) {
    this.options = options;
    this.tap = new Tap({
      onRequest: (seen) => {
        this.#requests += 1;
        const { nowMs } = this.system.world;
        if (!this.#leavesSlowHost(seen)) this.#sentMs = nowMs;
        if (!this.#leavesSlowHost(seen) && !seen.request.requestId.startsWith("balance.")) this.#changedMs = nowMs;
        for (const each of this.#invariants) each.onRequest?.(seen);
      },
      onDelivered: (host, request) => {
        for (const each of this.#invariants) each.onDelivered?.(host, request);
      },
      onResult: (seen) => {
        for (const each of this.#invariants) each.onResult?.(seen);
      },
      note: (text) => this.note(text),
    });
    const restores = { seed: options.seed, lastFixedSeed: LAST_FIXED_SEED, electionMs: 6 * options.rttMs };
    this.#restores = new SlowRestores(restores, (text) => this.fail(text));
    this.system = new SimSystem(options, {
      tap: (process) => this.tap.of(process),
      hostListeners: (machine) => this.#hostListeners(machine),
      masterStep: (number, step) => {
        if (step === "planned") this.#planned(number);
        this.nemesis.masterStep(number, step);
      },
      masterMembership: (membership) => {
        for (const each of this.#invariants) each.onMasterMembership?.(membership);
      },
      failed: (machine, error) => this.#failed(machine, error),
    });
    const { system } = this;
    const { timing } = system;
    this.ledger = new Ledger(system, (what) => this.fail(`R17: ${what}`));
    const blindMs = timing.suspectMs + 4 * timing.reportIntervalMs;
    const sight: Sight = { system, ledger: this.ledger, blindMs, fail: (text) => this.fail(text) };
    this.#invariants = allInvariants(sight);
    this.clients = new Clients(system, this.ledger);
    this.keyspace = options.keyspace && new SimKeyspace(system, (what) => this.note(what));
    system.objects = this.keyspace;
    this.nemesis = new Nemesis({
      keyspace: this.keyspace,
      system,
      ledger: this.ledger,
      tap: this.tap,
      note: (what) => this.note(what),
      kill: (number) => this.kill(number),
    });
    const every = (): void => {
      this.#sample();
      system.cluster.env.timers.after(timing.reportIntervalMs, every);
    };
    every();
  }

  #planned(number: number): void {
    const loop = this.system.masters.get(number)?.loop;
    const [view, plan] = [loop?.view(), loop?.lastPlan];
    if (view !== undefined && plan !== undefined) for (const each of this.#invariants) each.onPlan?.({ view, plan });
  }

  /** A host reports slowness of the last minute, so leaders may still be moved off it after the faults have ended. */
  #leavesSlowHost({ request }: SeenRequest): boolean {
    return request.action.kind === "transferLeader" && this.options.faults.some((fault) => SLOWING.has(fault));
  }

  note(what: string): void {
    this.system.world.note(what);
    this.#log.push(`${this.system.world.nowMs.toFixed(0)} ${what}`);
    if (this.#log.length > 2 * LOG_MAX) this.#log.splice(0, LOG_MAX);
  }

  /** Simulates a power loss of a machine. */
  kill(number: number): void {
    this.system.crash(number);
    for (const each of this.#invariants) each.onCrash?.(number);
  }

  /** Records a violation; only the first one is kept. */
  fail(text: string): void {
    if (this.#problem !== "") return;
    this.#problem = text;
    this.note(`BROKEN ${text}`);
  }

  #failed(machine: SimMachine, error: unknown): void {
    if (
      isOpError(error) &&
      error.code === "DL_ERR_REPLICA_REMOVED" &&
      this.system.replacedMasters.has(machine.address)
    ) {
      this.note(`machine ${machine.number} exits, because it was replaced`);
      this.system.cluster.env.timers.after(1, () => this.kill(machine.number));
      return;
    }
    this.fail(
      `machine ${machine.number} failed: ${error instanceof Error ? (error.stack ?? error.message) : String(error)}`,
    );
    this.nemesis.failed(machine, error);
  }

  #hostListeners(machine: SimMachine): HostListeners {
    return {
      // Hosts with declared sizes only pretend that their disks are full, which the check cannot see.
      ...(this.options.sizes === undefined && this.#restores.listenersOf(machine)),
      membershipChanged: ({ shardId }) => {
        const seen = this.ledger.applied(this.system.hostIdOf(machine.number), shardId);
        if (seen === undefined) return;
        if (seen.before !== undefined) this.#changes += 1;
        this.note(`shard ${shardId} is at ${seen.now.configChangeIndex}`);
        if (!this.#holdsObjects(machine, shardId)) this.clients.serve(shardId);
        for (const each of this.#invariants) each.onMembership?.(seen);
      },
      leaderUpdated: ({ shardId }) => this.ledger.elected(this.system.hostIdOf(machine.number), shardId),
      replicaFaulted: ({ shardId, replicaId, fault }) => {
        const text = `replica ${replicaId} of ${shardId}: ${fault}`;
        this.note(text);
        if (reportsAssertion(fault)) this.fail(text);
      },
    };
  }

  #holdsObjects({ host }: SimMachine, shardId: ShardId): boolean {
    return (
      this.system.objects !== undefined && host?.getShardInfo(shardId, { skipStateHash: true }).app === OBJECTS_APP
    );
  }

  #aborted(): ShardId[] {
    return (records(this) ?? []).flatMap(({ shardId, spec, tombstone }) =>
      tombstone && spec.app === OBJECTS_APP ? [shardId] : [],
    );
  }

  #sample(): void {
    if (this.keyspace !== undefined) for (const shardId of this.#aborted()) this.ledger.forget(shardId);
    this.ledger.sample();
    for (const each of this.#invariants) each.sample?.();
  }

  /** Starts all processes and creates the first shards. */
  async begin(): Promise<void> {
    const { system, options } = this;
    for (const { number } of system.cluster.machines) system.start(number);
    const limitMs = 20 * system.timing.downMs;
    await this.#until(() => {
      const view = system.leader()?.master.loop.view();
      if (view === undefined || !view.detector.mayPlan) return "V1: no master plans";
      return view.db.hosts.size === options.hosts ? "" : "V1: hosts are not registered";
    }, limitMs);
    const admin = new AdminRequests({ system, note: (what) => this.note(what) });
    await this.#until(() => {
      const master = system.leader()?.master;
      const made = master?.store.view().shards.size ?? 0;
      if (master !== undefined && made < options.shards) admin.create(master);
      return made < options.shards ? "V1: shards are not made" : "";
    }, limitMs);
    await this.#until(() => this.keyspace?.create() || whyNotWhole(this), limitMs);
    await this.keyspace?.startClients();
    if (options.isLasting === true && system.sizes === undefined) await this.clients.fill(this.#living());
    await this.#fill(limitMs);
  }

  /**
   * Waits until the masters know the sizes, compacts the logs so that a copy is a snapshot, and takes the free space
   * away.
   */
  async #fill(limitMs: number): Promise<void> {
    const { sizes, hostMachines, heaps, world, timing } = this.system;
    if (sizes === undefined) return;
    const sizeOf = (shardId: ShardId): number =>
      this.system.leader()?.master.reports.leaderOf(shardId, () => true)?.info.load?.sizeBytes ?? 0;
    await this.#until(() => (this.#living().every(sizeOf) ? "" : "V1: sizes are not reported"), limitMs);
    // All hosts fill up in one moment. The masters must have heard of all before they move a replica from one to another.
    const pause = (paused: boolean) =>
      world.until(
        this.system.leader()?.master.store.commit({ kind: "setScheduler", paused, reason: "filling", atMs: 0 }) ??
          Promise.resolve(0),
      );
    await pause(true);
    for (const machine of hostMachines) {
      for (const { shardId } of machine.host?.getNodeHostInfo().clusterInfo ?? []) {
        machine.host?.requestSnapshot(shardId, { compactionOverhead: 0 });
      }
      sizes.fill(machine, heaps.get(machine.number));
    }
    await world.run(3 * timing.reportIntervalMs);
    await pause(false);
  }

  /** Gives the hosts their free space back, except the fullest one if the masters can relieve it. Returns that host. */
  #free(): number | undefined {
    const { sizes, heaps } = this.system;
    const shareOf = (number: number): number => this.options.sizes?.hosts[number]?.share ?? 0;
    const short = sizes?.shortHosts.sort((a, b) => shareOf(b) - shareOf(a)) ?? [];
    const kept = short.slice(0, 1).find((number) => canBeRelieved(this, number, this.nemesis.gone));
    for (const number of short) if (number !== kept) sizes?.free(number, heaps.get(number));
    return kept;
  }

  /** Runs the configured number of events with faults. */
  async trouble(): Promise<void> {
    const { world, api } = this.system;
    this.nemesis.start();
    // The timers of clients do not count, because they would shorten the phase.
    const events = (): number => world.fired - api.events;
    // Heaps and copies use up events, and a run with sizes should meet as many faults as one without.
    const until = events() + this.options.events * (this.options.sizes === undefined ? 1 : 1.5);
    while (events() < until && this.#problem === "")
      await world.runEvents(world.fired + Math.min(until - events(), 256));
    this.#restores.isOn = false;
    this.#stopIfBroken();
  }

  /** Ends all faults, and checks that the system recovers and then stays as it is. */
  async calm(): Promise<void> {
    const { system, clients } = this;
    const { world, timing } = system;
    const { drained, unhealthyHosts } = this.nemesis;
    const needs = needed(this, new Set([drained, ...unhealthyHosts, ...(system.sizes?.shortHosts ?? [])]));
    const failing = new Set<HostId>();
    const watch = system.cluster.env.timers.every(timing.downMs / 2, () => {
      for (const host of system.leader()?.master.loop.view()?.detector.hosts.values() ?? [])
        if (host.fails) failing.add(host.hostId);
    });
    await this.nemesis.stop();
    const limitMs = 30 * timing.downMs;
    // Masters can see the leftovers of a missing host only after it has returned.
    await this.#until(() => this.#whyNotBack() || (records(this) ? "" : "V1: no master leads"), limitMs);
    const short = this.#free();
    // Until the masters have heard of a host's return or of its free space, they may still begin to repair or
    // relieve it.
    await world.run(10 * timing.reportIntervalMs);
    await this.#until(() => whyNotWhole(this), limitMs);
    clients.stop();
    this.keyspace?.stop();
    await this.#until(() => this.keyspace?.whyBusy() ?? "", limitMs);
    await this.#until(() => (clients.openCount === 0 ? "" : "R18: requests are open"), limitMs);
    // Balancing may continue for a while, and leftovers are kept for a while.
    await this.#until(() => this.#whyNotQuiet(), limitMs);
    // Relief has only just got its free space, and may still move replicas like balancing does.
    const movesFreely = this.options.balance || short !== undefined;
    const balanceMs = movesFreely ? 2 * timing.downMs : 0;
    const startMs = world.nowMs;
    // A master that takes over may still find a host failing by its last outages. M7 checks that this is justified.
    const leavesFailingHost = (): boolean => {
      const { operations, history } = system.leader()?.master.store.view() ?? {};
      const all = [...(operations?.values() ?? []), ...(history ?? [])];
      return all.some(({ reason, createdAtMs }) => createdAtMs >= startMs && reason.includes("keeps failing"));
    };
    await this.#until(() => {
      // Without moves no more requests may be sent, and leader transfers must come to an end.
      if (balanceMs === 0 && this.#changedMs > startMs && !leavesFailingHost())
        this.fail("V2: requests although nothing is to do");
      const quietMs = world.nowMs - Math.max(startMs, this.#sentMs);
      // The position of a nearly caught-up member may be reported only every 64 reports; a move may wait for that.
      return quietMs > balanceMs + 10 * timing.reportIntervalMs ? openOperations(this) : "V2: requests go on";
    }, limitMs);
    watch.cancel();
    const moved = movesFreely ? "" : movedTooMuch(this, needs, failing);
    const why = whyNotWhole(this) || openOperations(this) || whyLacksSpace(this) || moved;
    if (why !== "") this.fail(why);
    for (const shardId of this.#living()) {
      const [problem] = await clients.problemsOf(shardId);
      if (problem !== undefined) this.fail(`V6: ${problem}`);
    }
    for (const problem of (await this.keyspace?.problems()) ?? []) this.fail(`V6: ${problem}`);
    this.#stopIfBroken();
  }

  /**
   * Ends the faults of a healthy core, gives the other machines faults that stay, and checks the promise (V11) for all
   * shards but the `excused` ones.
   */
  async last(faults = drawLasting(this), excused: ReadonlySet<ShardId> = new Set()): Promise<void> {
    const { system, clients } = this;
    const { world, timing, sizes, heaps } = system;
    this.#lasting = { faults, promised: 0, shards: 0, took: 0 };
    // The deadline of the promise counts on healthy copies.
    this.#restores.isOn = false;
    this.nemesis.end(new Set([...faults].flatMap(([number, { kind }]) => (kind === "dead" ? number : []))));
    system.planner = async () => [];
    for (const number of sizes?.shortHosts ?? []) sizes?.free(number, heaps.get(number));
    const lasting = new LastingFaults(this);
    for (const [number, fault] of faults) lasting.begin(number, fault);
    await this.#until(() => whyNotBegun(this, faults), 10 * timing.downMs);
    const startMs = world.nowMs;
    // A host that may keep its replicas must also do no harm.
    await world.run(timing.downMs);
    await this.#until(() => whyUnderReplicated(this, faults, excused), deadlineMs(this, faults) - timing.downMs);
    const promised = this.#living().filter((shardId) => !excused.has(shardId) && isPromised(this, faults, shardId));
    const took = (world.nowMs - startMs) / timing.downMs;
    this.#lasting = { faults, promised: promised.length, shards: this.#living().length, took };
    clients.stop();
    // A leader behind a slow link may keep its shard, and would not answer in time.
    for (const { address } of system.hostMachines) system.cluster.network.throttle(address, Number.POSITIVE_INFINITY);
    // The last read must begin after every acknowledged write.
    await this.#until(() => (clients.openCount === 0 ? "" : "R18: requests are open"), 10 * timing.downMs);
    for (const shardId of promised) {
      const [problem] = await clients.problemsOf(shardId, faults);
      if (problem !== undefined) this.fail(`V6: ${problem}`);
    }
    this.#stopIfBroken();
  }

  #living(): ShardId[] {
    return (records(this) ?? [])
      .filter(({ tombstone, spec }) => !tombstone && spec.app === "kv")
      .map(({ shardId }) => shardId);
  }

  #whyNotBack(): string {
    const { gone } = this.nemesis;
    const away = this.system.hostMachines.find(({ number }) => number !== gone && this.system.deadSince.has(number));
    return away === undefined ? "" : `V1: host ${away.number} does not come back`;
  }

  #whyNotQuiet(): string {
    const shards = records(this);
    if (shards === undefined) return "V1: no master leads";
    const deleted = new Set(shards.filter(({ tombstone }) => tombstone).map(({ shardId }) => shardId));
    // The effects of a request appear in the next reports.
    const quiet = this.system.world.nowMs - this.#sentMs > 4 * this.system.timing.reportIntervalMs;
    const why = leftovers(this, deleted) || openOperations(this) || whyNotWhole(this) || whyLacksSpace(this);
    return why !== "" || quiet ? why : "V2: requests go on";
  }

  /** Checks once per report interval until `why` returns ""; it is a violation if that takes longer than `limitMs`. */
  async #until(why: () => string, limitMs: number): Promise<void> {
    const { world, timing } = this.system;
    const endMs = world.nowMs + limitMs;
    let last = why();
    while (last !== "" && world.nowMs < endMs && this.#problem === "") {
      await world.run(timing.reportIntervalMs);
      last = why();
    }
    if (last !== "") this.fail(`${last}, after ${limitMs} ms`);
    this.#stopIfBroken();
  }

  #stopIfBroken(): void {
    if (this.#problem !== "") throw new Broken(this.#problem);
  }

  async run(): Promise<SystemResult> {
    try {
      await this.begin();
      await this.trouble();
      await (this.options.isLasting === true ? this.last() : this.calm());
    } catch (error) {
      if (!(error instanceof Broken))
        this.fail(error instanceof Error ? (error.stack ?? error.message) : String(error));
    }
    return this.result();
  }

  result(): SystemResult {
    const { world } = this.system;
    const appends = this.clients.history.operations.filter((o) => o.kind === "append" && o.outcome === "ok");
    return {
      seed: this.options.seed,
      options: this.options,
      problem: this.#problem,
      trace: world.trace,
      events: world.fired,
      virtualMs: world.nowMs,
      acknowledged: appends.length + (this.keyspace?.acknowledged ?? 0),
      changes: this.#changes,
      requests: this.#requests,
      faults: this.nemesis.counts,
      splits: this.keyspace?.splits ?? 0,
      abortedSplits: this.#aborted().length / 2,
      lasting: this.#lasting,
      log: this.#log.slice(-LOG_MAX),
    };
  }
}

export function systemRun(seed: number, given: Partial<SystemOptions> = {}): Promise<SystemResult> {
  const options = drawOptions(seed, given);
  const extras = options.keyspace === undefined && { ...drawSizes(options), ...drawWitnesses(seed) };
  return new SystemRun({ ...options, ...extras, ...given }).run();
}
