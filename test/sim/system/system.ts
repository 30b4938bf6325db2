/**
 * A whole Drumline deployment in one process on virtual time: NodeHosts with their agents, masters with their shard 0,
 * each on a simulated machine, and one broker. Processes die, freeze and restart; their disks survive. Only disk, log
 * store, network, broker and clock are simulated.
 */

import { PlannerModulePoller, type PlannerModuleRunner } from "../../../master/api/index.js";
import { type DetectorTiming, deriveDetectorTiming } from "../../../master/detect/index.js";
import { Master, type MasterOptions } from "../../../master/loop/index.js";
import { grpcScrubHostCalls } from "../../../master/loop/scrubber.js";
import type { ReportedMasterMembership } from "../../../master/members/index.js";
import { kvApp } from "../../../nodehost/apps/index.js";
import type { App, HostListeners, NodeHost, NodeHostOptions } from "../../../nodehost/index.js";
import { SimBroker } from "../../../nodehost/testkit/bus/sim-broker.js";
import { Access, type ApiNetwork } from "../../../shared/access/index.js";
import type { Bus } from "../../../shared/bus/port.js";
import type { Env } from "../../../shared/env/env.js";
import type { HostId } from "../../../shared/types/ids.js";
import type { Membership } from "../../../shared/types/membership.js";
import type { VirtualWorld } from "../../kit/virtual-world.js";
import { SimApi } from "../hosts/sim-api.js";
import { SimCluster, type SimMachine } from "../hosts/sim-cluster.js";
import { SimHeap } from "../hosts/sim-heap.js";
import { askHostFrom, transferLeadersFrom } from "./asking.js";
import type { SystemOptions } from "./options.js";
import { type BusTap, ProcessBus } from "./process-bus.js";
import { SimSizes } from "./sizes.js";

export const DEPLOYMENT = 77;
/** The address of the machine on which all clients run. */
export const CLIENT_MACHINE = "clients.sim:0";
const NEVER_MS = 1e12;
const ASK_AGAIN_MS = 500;
/** The last version without joint consensus. */

/** Observers of the system. */
export interface SystemListeners {
  /** Returns the tap of a process that is just starting. */
  readonly tap: (process: SimProcessName) => BusTap;
  readonly hostListeners: (machine: SimMachine) => HostListeners;
  readonly masterStep: MasterStep;
  /** A master has applied a membership of shard 0. */
  readonly masterMembership: (membership: Membership) => void;
  readonly failed: (machine: SimMachine, error: unknown) => void;
}

export type MasterStep = (number: number, step: Parameters<NonNullable<MasterOptions["onStep"]>>[0]) => void;

export interface SimProcessName {
  readonly kind: "host" | "master";
  /** Machine number; hosts come first, then masters. */
  readonly number: number;
}

export class SimSystem {
  readonly options: SystemOptions;
  readonly timing: DetectorTiming;
  readonly cluster: SimCluster;
  readonly broker: SimBroker;
  /** The connections of clients to hosts, and of hosts that call each other's API. */
  readonly api: SimApi;
  /** Added to the round trip time between clients and hosts. */
  clientRttMs = 0;
  /** Is added to the environment of each host and client that starts. */
  envMarks: object = {};
  /** Running masters by machine number. */
  readonly masters = new Map<number, Master>();
  /**
   * Time since which a machine's process is dead or frozen (`deadSince`), its network is cut (`isolatedSince`), or its
   * bus connection is cut (`unlinkedSince`).
   */
  readonly deadSince = new Map<number, number>();
  readonly isolatedSince = new Map<number, number>();
  readonly unlinkedSince = new Map<number, number>();
  brokerDownSince: number | undefined;
  /** The planner module of the masters. */
  planner: PlannerModuleRunner["ask"] = async () => [];
  /** The objects of the hosts, if there is a keyspace. */
  objects: { appOf(number: number, env: Env): App; serve(host: NodeHost): void } | undefined;
  /** The kv app of each host. */
  kvOf: (number: number) => App = () => kvApp();
  /** The addresses of the old and the new master, once an operator has run `master replace`. */
  readonly replacedMasters = new Set<string>();
  /** Masters that start without the module. */
  readonly withoutPlanner = new Set<number>();
  /** CPU time that each host has used. Only scenarios raise it. */
  readonly cpuMs = new Map<number, number>();
  /** The limit with which each host starts, and the heap of its process. Empty without `options.heapBytes`. */
  readonly heapLimits: Map<number, number>;
  readonly heaps = new Map<number, SimHeap>();
  readonly sizes: SimSizes | undefined;
  readonly #listeners: SystemListeners;
  readonly #buses = new Map<number, { readonly name: string; readonly bus: ProcessBus }>();
  readonly #opening = new Set<number>();
  /** Masters that have not run since their disk was wiped. */
  readonly #emptyMasters = new Set<number>();
  #starts = 0;
  #echo: Bus | undefined;

  constructor(options: SystemOptions, listeners: SystemListeners) {
    this.options = options;
    this.timing = deriveDetectorTiming(options.downAfterMs);
    this.#listeners = listeners;
    this.heapLimits = new Map(options.heapBytes?.entries());
    const slowest = options.rttMs / 4;
    this.cluster = new SimCluster({
      seed: options.seed,
      hosts: options.hosts + options.masters,
      rttMs: options.rttMs,
      knobs: { delayMinMs: 0.2, delayMaxMs: slowest },
      diskLatencyMs: (number, operation) =>
        this.#diskLatencyMs(number) + (this.sizes?.copyMs(number, operation, this.copyFactors.get(number)) ?? 0),
      hostOptions: (machine) => this.#hostOptions(machine),
    });
    this.broker = new SimBroker({ env: this.cluster.env, faults: { minDelayMs: 0.2, maxDelayMs: slowest } });
    this.api = new SimApi({
      env: this.cluster.env,
      reaches: (from, to) => this.cluster.network.reaches(from, to),
      delayMs: (from, to) =>
        0.2 + this.world.random.next() + (from === CLIENT_MACHINE || to === CLIENT_MACHINE ? this.clientRttMs / 2 : 0),
    });
    this.sizes = options.sizes && new SimSizes(options.sizes, () => this.world.nowMs);
    for (const machine of this.hostMachines) this.sizes?.mount(machine);
  }

  get world(): VirtualWorld {
    return this.cluster.world;
  }

  get hostMachines(): readonly SimMachine[] {
    return this.cluster.machines.slice(0, this.options.hosts);
  }

  get masterMachines(): readonly SimMachine[] {
    return this.cluster.machines.slice(this.options.hosts);
  }

  get apiAddresses(): readonly string[] {
    return this.hostMachines.map(apiAddressOf);
  }

  /** Makes a real client use the simulated network and clock. */
  clientAccess(): Access {
    const env = { ...this.cluster.env, ...this.envMarks };
    const network = this.api.networkOf({ address: CLIENT_MACHINE, env, enter: (call) => call() });
    return new Access({}, undefined, network);
  }

  #networkOf({ address, enter }: SimMachine, env: Env): ApiNetwork {
    return this.api.networkOf({ address, env, enter });
  }

  masterAt(address: string): SimMachine | undefined {
    return [...this.masterMachines, this.cluster.spare].find((machine) => machine.address === address);
  }

  isMaster(number: number): boolean {
    return number >= this.options.hosts;
  }

  /** Time at which each machine last lost its disk. */
  readonly wipedMs = new Map<number, number>();
  /** Time until which each machine's disk is slow. */
  readonly slowUntilMs = new Map<number, number>();
  /** The longest operation of a slow disk, in round trips. Default: 4. */
  readonly slowRtts = new Map<number, number>();
  /** Factor by which the arrival of a declared size takes longer on a machine. Default: 1. */
  readonly copyFactors = new Map<number, number>();

  #diskLatencyMs(number: number): number {
    const { random, nowMs } = this.world;
    const slow = (this.slowUntilMs.get(number) ?? 0) > nowMs;
    return random.next() * (slow ? (this.slowRtts.get(number) ?? 4) * this.options.rttMs : 1);
  }

  hostIdOf(number: number): HostId {
    return `00000000-0000-4000-8000-${(number + 1).toString(16).padStart(12, "0")}`;
  }

  numberOf(hostId: HostId): number {
    return Number.parseInt(hostId.slice(-12), 16) - 1;
  }

  zoneOf(number: number): string {
    return this.options.zones === 0 ? "" : `z${number % this.options.zones}`;
  }

  /**
   * The failure domains of a machine: its zone, and the machine that it shares with other instances. Each of the first
   * masters is in another domain, and the spare master is in that of the first one.
   */
  domainsOf(number: number): string[] {
    const { machineLabels = [], hosts, masters } = this.options;
    const beside = this.isMaster(number) ? (number - hosts) % masters : number;
    const [zone, machine] = [this.zoneOf(beside), machineLabels[beside]];
    return [...(zone === "" ? [] : [`zone ${zone}`]), ...(machine === undefined ? [] : [`machine ${machine}`])];
  }

  /** Time since which its peers cannot reach a machine; undefined = they can. */
  awaySince(number: number): number | undefined {
    return earlier(this.deadSince.get(number), this.isolatedSince.get(number));
  }

  /** Time since which the masters cannot hear a host; undefined = they can. */
  silentSince(number: number): number | undefined {
    return earlier(earlier(this.deadSince.get(number), this.unlinkedSince.get(number)), this.brokerDownSince);
  }

  host(hostId: HostId): NodeHost | undefined {
    return this.cluster.machines[this.numberOf(hostId)]?.host;
  }

  /** True if the process runs or is starting. */
  isUp(number: number): boolean {
    return this.#buses.has(number);
  }

  busNameOf(number: number): string | undefined {
    return this.#buses.get(number)?.name;
  }

  /** The master that believes it leads; of several the one with the highest term. */
  leader(): { readonly number: number; readonly master: Master } | undefined {
    let best: { readonly number: number; readonly master: Master; readonly term: number } | undefined;
    for (const [number, master] of this.masters) {
      const term = master.loop.fence?.term ?? 0;
      if (term > (best?.term ?? 0)) best = { number, master, term };
    }
    return best;
  }

  /** Begins to start the process of a machine. */
  start(number: number): void {
    if (this.#buses.has(number) || this.#opening.has(number)) return;
    this.#opening.add(number);
    const opening = this.isMaster(number) ? this.#openMaster(number) : this.#openHost(number);
    const mine = this.#buses.get(number);
    opening.then(
      () => {
        if (this.#buses.get(number) === mine) this.#opening.delete(number);
      },
      (error: unknown) => {
        if (this.#buses.get(number) !== mine) return;
        this.#listeners.failed(this.cluster.machine(number), error);
      },
    );
  }

  async #openHost(number: number): Promise<void> {
    const host = await this.cluster.openHost(number);
    this.objects?.serve(host);
    this.#cameUp(number);
  }

  #cameUp(number: number): void {
    if (this.isUp(number)) this.deadSince.delete(number);
  }

  #tuning(): NonNullable<MasterOptions["tuning"]> {
    const { catchUpEntries, balance } = this.options;
    const { downMs } = this.timing;
    return { catchUpEntries, coolMs: downMs / 2, calmMs: balance ? downMs : NEVER_MS };
  }

  #connect(machine: SimMachine, kind: SimProcessName["kind"]): ProcessBus {
    const { number } = machine;
    this.#starts += 1;
    const name = `${kind}-${number}.${this.#starts}`;
    const enter = (call: () => void): void => machine.enter(call);
    const bus = new ProcessBus(this.broker.createBus(name), enter, this.#listeners.tap({ kind, number }));
    this.#buses.set(number, { name, bus });
    return bus;
  }

  #hostOptions(machine: SimMachine): Partial<NodeHostOptions> {
    const { number } = machine;
    const { peerEvidenceMs, reportIntervalMs } = this.timing;
    const zone = this.zoneOf(number);
    const label = this.options.machineLabels?.[number];
    const process = this.cluster.newProcess(machine);
    const limitBytes = this.heapLimits.get(number);
    const heap = limitBytes === undefined ? undefined : new SimHeap(process.env.timers, limitBytes, limitBytes / 10);
    if (heap !== undefined) this.heaps.set(number, heap);
    const sized = this.sizes?.declaring(number, this.kvOf(number), heap) ?? this.kvOf(number);
    const kv = machine.appFaults.wrap(heap?.holding(sized) ?? sized);
    const network = this.#networkOf(machine, process.env);
    const nats = this.#connect(machine, "host");
    return {
      ...process,
      apiAddress: apiAddressOf(machine),
      factories: { ...process.factories, api: () => network },
      env: { ...process.env, ...this.envMarks, heap, cpuMs: () => this.cpuMs.get(number) ?? 0 },
      hostId: this.hostIdOf(number),
      deploymentId: DEPLOYMENT,
      apps: [kv, ...(this.objects ? [this.objects.appOf(number, process.env)] : [])],
      labels: { ...(zone !== "" && { zone }), ...(label !== undefined && { machine: label }) },
      master: { nats, reportIntervalMs, peerSilenceMs: peerEvidenceMs },
      listeners: this.#listeners.hostListeners(machine),
      onFatal: (error: unknown) => this.#listeners.failed(machine, error),
    };
  }

  async #openMaster(number: number): Promise<void> {
    const machine = this.cluster.machine(number);
    const { env, dataDir, rttMs, files, factories } = this.cluster.newProcess(machine);
    const bus = this.#connect(machine, "master");
    const members = this.masterMachines.map(({ address }, i) => {
      return { replicaId: i + 1, raftAddress: address, apiAddress: apiAddressOf({ address }) };
    });
    const isEmpty = this.#emptyMasters.has(number);
    while (isEmpty && !this.#askAsEmpty(machine.address)) {
      await new Promise<void>((resolve) => env.timers.after(ASK_AGAIN_MS, resolve));
    }
    const known = isEmpty ? this.#knownMasters() : undefined;
    const membershipChanged = (): void => {
      const membership = this.masters.get(number)?.store.membership();
      if (membership !== undefined) this.#listeners.masterMembership(membership);
    };
    const master = await Master.open({
      env,
      bus,
      deploymentId: DEPLOYMENT,
      raftAddress: machine.address,
      members,
      spares: this.options.spareMaster ? ["switched-off:7400", this.cluster.spare.address] : [],
      known: async () => (machine === this.cluster.spare ? this.#knownMasters() : known),
      dataDir,
      timing: this.timing,
      removeDownMs: this.options.removeDownMs,
      tuning: this.#tuning(),
      rttMs,
      host: { files, factories, listeners: { membershipChanged } },
      states: grpcScrubHostCalls(new Access({}, undefined, this.#networkOf(machine, env))),
      askHost: askHostFrom(this, number, env),
      transferLeaders: transferLeadersFrom(this, number),
      onFatal: (error) => this.#listeners.failed(machine, error),
      onStep: (step) => this.#listeners.masterStep(number, step),
    });
    if (this.#buses.get(number)?.bus !== bus) return;
    this.masters.set(number, master);
    this.#emptyMasters.delete(number);
    const runner: PlannerModuleRunner = { ask: (input) => this.planner(input), stop: () => {} };
    // Needs no cleanup: its timers end with the simulated process.
    new PlannerModulePoller(master, this.withoutPlanner.has(number) ? undefined : runner);
    this.#cameUp(number);
  }

  /** What the master of `drumline serve` does with an empty directory. True when it was added, and may start. */
  #askAsEmpty(raftAddress: string): boolean {
    this.leader()?.master.emptyMasters.onAsked(raftAddress);
    return this.#knownMasters()?.members.some((m) => m.raftAddress === raftAddress && m.role === "nonVoting") === true;
  }

  #knownMasters(): ReportedMasterMembership | undefined {
    const master = this.leader()?.master;
    return master && { ...master.store.info(), led: true, members: master.members() };
  }

  /** Delivers a message that was delayed for a long time. */
  replay(subject: string, payload: Uint8Array): void {
    this.#echo ??= this.broker.createBus("echo");
    try {
      this.#echo.publish(subject, payload);
    } catch {
      // The link is down: the message is lost.
    }
  }

  /**
   * Power loss of a machine: its process stops immediately, and its disk keeps everything synced and a random part of
   * the rest.
   */
  crash(number: number): void {
    const known = this.#buses.get(number);
    if (known === undefined) return;
    known.bus.kill();
    this.#buses.delete(number);
    this.#opening.delete(number);
    this.masters.delete(number);
    this.heaps.delete(number);
    this.unlinkedSince.delete(number);
    if (!this.deadSince.has(number)) this.deadSince.set(number, this.world.nowMs);
    this.cluster.crash(number);
    this.api.crash(this.cluster.machine(number).address);
  }

  /** Freezes the process of a machine. Returns false if it does not run. */
  freeze(number: number, forMs: number): boolean {
    if (!this.isUp(number) || this.deadSince.has(number)) return false;
    const sinceMs = this.world.nowMs;
    this.cluster.machine(number).stall(forMs);
    this.deadSince.set(number, sinceMs);
    this.cluster.env.timers.after(forMs, () => {
      if (this.deadSince.get(number) === sinceMs && this.isUp(number)) this.deadSince.delete(number);
    });
    return true;
  }

  /** Charges CPU time to the code that is running on a host. For its peers, a long block is the same as a freeze. */
  block(number: number, forMs: number): void {
    if (forMs > this.options.rttMs) this.freeze(number, forMs);
    this.cluster.machine(number).block(forMs);
    this.cpuMs.set(number, (this.cpuMs.get(number) ?? 0) + forMs);
  }

  /** Cuts the connection between the process of a machine and the broker, if it has one. */
  unlink(number: number, options: Parameters<SimBroker["cut"]>[1] = {}): void {
    const name = this.busNameOf(number);
    if (name === undefined || this.unlinkedSince.has(number)) return;
    this.broker.cut(name, options);
    this.unlinkedSince.set(number, this.world.nowMs);
  }

  relink(number: number): void {
    const name = this.busNameOf(number);
    if (name !== undefined && this.unlinkedSince.has(number)) this.broker.heal(name);
    this.unlinkedSince.delete(number);
  }

  /** Erases the disk of a machine whose process is dead. */
  wipe(number: number): void {
    if (this.isMaster(number)) this.#emptyMasters.add(number);
    this.wipedMs.set(number, this.world.nowMs);
    this.cluster.machine(number).restore();
  }
}

function apiAddressOf({ address }: Pick<SimMachine, "address">): string {
  return address.replace("7500", "7501");
}

function earlier(a: number | undefined, b: number | undefined): number | undefined {
  if (a === undefined || b === undefined) return a ?? b;
  return Math.min(a, b);
}
