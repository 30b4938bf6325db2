/**
 * Measures the planner alone with very many hosts and shards: when everything is healthy, when every shard is examined,
 * and when a host dies. Run `node dist/test/bench/master/plan-cost.js [hosts] [shards]` after `npm run build`; it
 * prints a line per case with the CPU time of its plans.
 */
import { applyEncodedMasterCommand, encodeMasterCommand, MasterState } from "../../../master/db/index.js";
import { deriveDetectorTiming, FailureDetector, ReportStore, registeredHosts } from "../../../master/detect/index.js";
import {
  DirtyShards,
  derivePlanConfig,
  EMPTY_PLAN_MEMORY,
  type Plan,
  type PlanMemory,
  runPlanningPassInSteps,
} from "../../../master/plan/index.js";
import type { Bus } from "../../../shared/bus/port.js";
import { silentLogger } from "../../../shared/env/env.js";
import type { NodeHostInfo } from "../../../shared/types/host-report.js";
import { VirtualWorld } from "../../kit/virtual-world.js";
import { hostsOf, type Size } from "./layout.js";
import { fillCommands } from "./prepare.js";
import { SimHost } from "./sim-host.js";

const DOWN_AFTER_MS = 5_000;
const WALL_CLOCK_MS = 1e12;

interface Cost {
  readonly cpuMs: number;
  /** Longest time without a break for the event loop. */
  readonly sliceMs: number;
  readonly opened: number;
}

class Planner {
  readonly #size: Size;
  readonly #world = new VirtualWorld(1);
  readonly #state = new MasterState();
  readonly #timing = deriveDetectorTiming(DOWN_AFTER_MS);
  readonly #config = derivePlanConfig(this.#timing);
  readonly #detector = new FailureDetector(this.#timing, 0);
  readonly #reports = new ReportStore(this.#timing.reportIntervalMs, (id) => this.#state.shards.get(id));
  readonly #dirtyShards = new DirtyShards();
  readonly #dead = new Map<number, number>();
  readonly #hosts: readonly SimHost[];
  /** Last report of each host, without the rows of its replicas. */
  readonly #heads: NodeHostInfo[] = [];
  #memory: PlanMemory = EMPTY_PLAN_MEMORY;
  #sequence = 0;
  #bereaved: Set<number> = new Set();

  constructor(size: Size) {
    this.#size = size;
    for (const command of fillCommands(size, WALL_CLOCK_MS))
      applyEncodedMasterCommand(this.#state, encodeMasterCommand(command));
    const shardsOf = Array.from({ length: size.hosts }, (): number[] => []);
    for (let id = 1; id <= size.shards; id++) for (const host of hostsOf(size, id)) shardsOf[host]?.push(id);
    const { env } = this.#world.hostEnv(silentLogger);
    const times = { reportIntervalMs: this.#timing.reportIntervalMs, peerEvidenceMs: this.#timing.peerEvidenceMs };
    const options = { env, size, dead: this.#dead, onRequest: () => {}, bus: noOpBus(), ...times };
    this.#hosts = shardsOf.map((shardIds, host) => new SimHost({ ...options, host, shardIds }));
    this.#detector.onLink(true, 0);
    this.#detector.onLeadership(true, 0);
    for (const host of this.#hosts.keys()) this.#report(host);
  }

  /** Kills a host; the hosts that share a shard with it report the loss. */
  lose(host: number): void {
    this.#dead.set(host, this.#world.nowMs);
    this.#bereaved = new Set();
    for (let id = 1; id <= this.#size.shards; id++) {
      const hosts = hostsOf(this.#size, id);
      if (hosts.includes(host)) for (const other of hosts) if (other !== host) this.#bereaved.add(other);
    }
  }

  /** Makes the next plan examine every shard, as after a change of the leading master. */
  forget(): void {
    this.#dirtyShards.clear();
  }

  /** Advances half a second: all hosts report, then a plan is made, and its changes of shard 0 are applied. */
  async step(): Promise<Cost> {
    await this.#world.run(500);
    this.#sequence += 1;
    for (const host of this.#hosts.keys()) if (!this.#dead.has(host)) this.#report(host);
    const nowMs = this.#world.nowMs;
    this.#detector.onProbe(nowMs);
    this.#detector.setHosts(registeredHosts(this.#state.view(), WALL_CLOCK_MS + nowMs));
    this.#detector.tick(nowMs);
    const before = process.cpuUsage();
    const { plan, sliceMs } = this.#plan(WALL_CLOCK_MS + nowMs);
    const { user, system } = process.cpuUsage(before);
    let opened = 0;
    for (const action of plan.actions) {
      if (action.kind !== "commit") continue;
      if (action.command.kind === "openOperation") opened += 1;
      applyEncodedMasterCommand(this.#state, encodeMasterCommand(action.command));
    }
    return { cpuMs: (user + system) / 1_000, sliceMs, opened };
  }

  #plan(wallClockMs: number): { readonly plan: Plan; readonly sliceMs: number } {
    let sliceMs = 0;
    let startMs = performance.now();
    const fence = { masterLineage: 0, masterTerm: 1, observeOnly: "", balanceUntilMs: Number.POSITIVE_INFINITY };
    const seen = { db: this.#state.view(), detector: this.#detector.view(), reports: this.#reports };
    const view = { ...seen, ...fence, config: this.#config, memory: this.#memory, refusals: new Map(), wallClockMs };
    const shardsToCheck = this.#dirtyShards.shardsToCheck(view, this.#reports.takeChanged());
    const slices = runPlanningPassInSteps(
      { ...view, shardsToCheck, waiting: this.#dirtyShards.waiting },
      view.detector.effectiveMs,
      1,
    );
    for (;;) {
      const slice = slices.next();
      const endMs = performance.now();
      sliceMs = Math.max(sliceMs, endMs - startMs);
      startMs = endMs;
      if (slice.done !== true) continue;
      this.#dirtyShards.settle(slice.value);
      this.#memory = slice.value.memory;
      this.#detector.onCoverage(slice.value.coverage.led, slice.value.coverage.shards);
      return { plan: slice.value, sliceMs };
    }
  }

  /** Sends a full report the first time and while the host misses a peer; otherwise only a sign of life. */
  #report(host: number): void {
    const nowMs = this.#world.nowMs;
    const known = this.#heads[host];
    const info =
      known === undefined || this.#bereaved.has(host) ? this.#hosts[host]?.infoNow(this.#sequence) : undefined;
    if (info !== undefined) {
      this.#reports.onReport(info);
      this.#heads[host] = { ...info, clusterInfo: [], logInfo: [] };
    }
    const head = this.#heads[host];
    if (head !== undefined) this.#detector.onReport({ ...head, sequence: this.#sequence }, nowMs);
  }
}

/** A bus without messages, because reports are passed directly. */
function noOpBus(): Bus {
  return {
    status: () => ({ connected: true, connects: 1, lost: 0 }),
    onStatus: () => () => {},
    publish: () => {},
    subscribe: () => ({ close: () => {} }),
    request: () => new Promise(() => {}),
    ready: async () => {},
    close: async () => {},
  };
}

const [hosts = 1_000, shards = 333_000] = process.argv.slice(2).map(Number);
const planner = new Planner({ hosts, shards });

/** Runs `settle` plans until the state is stable, then measures `count` plans. */
async function tell(what: string, settle: number, count: number): Promise<void> {
  for (let n = 0; n < settle; n++) await planner.step();
  const costs: Cost[] = [];
  for (let n = 0; n < count; n++) costs.push(await planner.step());
  const mean = costs.reduce((sum, { cpuMs }) => sum + cpuMs, 0) / count;
  const most = Math.max(...costs.map(({ cpuMs }) => cpuMs));
  console.log(`${what}: ${mean.toFixed(0)} ms a plan, the longest ${most.toFixed(0)}; ${slices(costs)}`);
}

/** Garbage collections fall into some plans, so the median is shown. */
function slices(costs: readonly Cost[]): string {
  const sorted = costs.map(({ sliceMs }) => sliceMs).sort((a, b) => a - b);
  return `up to ${(sorted[costs.length >> 1] ?? 0).toFixed(1)} ms without a break`;
}

console.log(`${hosts} hosts, ${shards} shards; processor time`);
await tell("all is well, the hosts' balance looked at", 60, 24);
planner.forget();
await tell("a new leader looks at every shard", 0, 1);
planner.lose(Math.floor(hosts / 2));
for (;;) {
  const cost = await planner.step();
  if (cost.opened === 0) continue;
  console.log(`a host is Down, ${cost.opened} repairs are begun: ${cost.cpuMs.toFixed(0)} ms, ${slices([cost])}`);
  break;
}
await tell("they go on", 0, 10);
