/**
 * A deployment in which a minority of the machines has clocks that are ahead, through power cuts and starts in any
 * order, with and without its masters.
 *
 * T1: no object expires early, no alarm runs early, and neither a shard nor the masters have a time that is ahead.
 * T2: when most machines run, commands are answered, and see the true time instead of the stored time of their shard.
 */
import assert from "node:assert/strict";
import { collectKeyspaceStats } from "../../../master/views/keyspace-views.js";
import { BaseObjectMachine } from "../../../nodehost/objects/state/machine.js";
import {
  type CommandContext,
  decodeValue,
  defineObject,
  encodeValue,
  objectApp,
  objectCalls,
} from "../../../nodehost/objects.js";
import { pause } from "../../../shared/env/env.js";
import { mayRepeat } from "../hosts/sim-registry.js";
import { drawOptions } from "./options.js";
import { SimSystem } from "./system.js";
import { Tap } from "./tap.js";

export const HOUR_MS = 3_600_000;
const EPOCH_MS = 1_800_000_000_000;
const APP = "carts";
const RTT_MS = 200;
/** A host estimates the time from messages, which take up to a round trip. */
const SLACK_MS = RTT_MS;
/** Longer than the masters need to elect a leader and to wait for other clocks. */
const GAP_MS = 11_000;
const ROUNDS = 3;

export interface Layout {
  /** The machine of each host. */
  readonly machines: readonly string[];
  /** The machines whose clocks go wrong. */
  readonly wrong: readonly string[];
  readonly voters: number;
  readonly witnesses?: number;
}

export const LAYOUTS = {
  "one of three machines": { machines: ["a", "b", "c"], wrong: ["a"], voters: 3 },
  "the machine with most hosts": { machines: ["a", "a", "a", "b", "c"], wrong: ["a"], voters: 5 },
  "two of five machines": { machines: ["a", "b", "c", "d", "e"], wrong: ["a", "b"], voters: 5 },
  "one of two machines": { machines: ["a", "a", "b"], wrong: ["a"], voters: 3 },
  "one of three machines with a witness": { machines: ["a", "b", "c"], wrong: ["a"], voters: 2, witnesses: 1 },
} as const satisfies Record<string, Layout>;

interface State {
  isAlive: boolean;
  hasRung: boolean;
}

const Cart = defineObject("cart", {
  initial: (): State => ({ isAlive: false, hasRung: false }),
  commands: {
    arm({ state, now, wakeAt, expireAt }: CommandContext<State>): void {
      state.isAlive = true;
      wakeAt(now + HOUR_MS);
      expireAt(now + 2 * HOUR_MS);
    },
    look: ({ state, now }: CommandContext<State>) => ({ ...state, now }),
  },
  alarm({ state }: CommandContext<State>): void {
    state.hasRung = true;
  },
});

export class WrongClocks {
  readonly system: SimSystem;
  readonly #layout: Layout;
  #shardId = 0;
  #calls = 0;

  constructor(seed: number, layout: Layout) {
    const nothing = (): void => {};
    const tap = new Tap({ onRequest: nothing, onDelivered: nothing, onResult: nothing, note: nothing });
    const size = { hosts: layout.machines.length, masters: 1, zones: 0, balance: false };
    const options = drawOptions(seed, { ...size, machineLabels: layout.machines, rttMs: RTT_MS, downAfterMs: 10_000 });
    this.#layout = layout;
    this.system = new SimSystem(options, {
      tap: (process) => tap.of(process),
      hostListeners: () => ({}),
      masterStep: nothing,
      masterMembership: nothing,
      failed: (_, error) => assert.fail(String(error)),
    });
    this.system.objects = {
      appOf: () => objectApp(APP, [Cart]),
      serve: (host) => {
        const peers = { shardOf: (from: number) => from, call: () => Promise.reject(new Error("no route")) };
        objectCalls(host, { commandLimitMs: 0, peers });
        // Without an API the host cannot read the registry, from which its reports take the name of the keyspace.
        host.registry = { keyspaceOf: () => "main", apiAddresses: () => [] };
      },
    };
    this.system.world.skip(EPOCH_MS);
  }

  get master(): number {
    return this.#layout.machines.length;
  }

  /** Starts all processes, and makes a keyspace with one object that has an alarm and an expiry. */
  async begin(): Promise<void> {
    const { system } = this;
    const { world } = system;
    const { machines, voters, witnesses = 0 } = this.#layout;
    for (const { number } of system.cluster.machines) system.start(number);
    await world.when("all hosts are registered", () => {
      const view = system.leader()?.master.loop.view();
      return view?.detector.mayPlan === true && view.db.hosts.size === machines.length;
    });
    const { store } = system.leader()?.master ?? assert.fail();
    const settings = { electionTicks: 6, heartbeatTicks: 2, snapshotEntries: 0, compactionOverhead: 5 };
    const spec = { name: "main", app: APP, voters, nonVotings: 0, witnesses, placement: [], region: "", settings };
    await world.until(store.propose({ kind: "createKeyspace", spec, shardIds: [0], atMs: 0 }));
    const shard = () => store.view().shards.get(store.view().keyspaces.get("main")?.ranges[0]?.shardId ?? 0);
    await world.when("the shard has its members", () => {
      const members = shard()?.confirmed;
      return members?.voters.size === voters && members.witnesses.size === witnesses;
    });
    this.#shardId = shard()?.shardId ?? 0;
    await world.run(GAP_MS);
    await this.call("arm");
  }

  /** Rejects with the first violation. */
  async run(): Promise<void> {
    const { system } = this;
    const { random } = system.world;
    const { machines, wrong } = this.#layout;
    await this.begin();
    // The clocks step while their processes run.
    this.setClocks(wrong, 8 * HOUR_MS);
    await this.#pass(random.int(GAP_MS));
    for (let round = 0; round < ROUNDS; round++) {
      this.powerCut();
      const names = [...new Set(machines)];
      // The first two rounds are the worst: the wrong clocks start first and stay alone, with and without the masters.
      const isWorst = round < 2;
      const rank = new Map(names.map((name) => [name, isWorst && wrong.includes(name) ? -1 : random.next()]));
      names.sort((a, b) => (rank.get(a) ?? 0) - (rank.get(b) ?? 0));
      const masterAt = [0, -1][round] ?? random.int(names.length + 1);
      for (const [at, name] of names.entries()) {
        if (at === masterAt) system.start(this.master);
        this.start(name);
        await this.#pass(isWorst ? GAP_MS : random.int(GAP_MS));
        if (this.#isMostUp()) await this.#checkTimes();
      }
    }
  }

  setClocks(names: readonly string[], aheadMs: number): void {
    for (const number of names.flatMap((name) => this.#hostsOn(name))) {
      this.system.cluster.machine(number).clockAheadMs = aheadMs;
    }
  }

  start(name: string): void {
    for (const number of this.#hostsOn(name)) this.system.start(number);
  }

  /** It lasts a minute, so the stored time of the shard is old afterwards. */
  powerCut(): void {
    for (const { number } of this.system.cluster.machines) this.system.crash(number);
    this.system.world.skip(60_000);
  }

  /** What `status` says about the keyspace. */
  problems(): readonly string[] {
    const figures = collectKeyspaceStats(this.system.leader()?.master.loop.view() ?? assert.fail("no master leads"));
    for (;;) {
      const { done, value } = figures.next();
      if (done) return value.flatMap(({ problems }) => problems);
    }
  }

  /** Repeats a command on all hosts until one answers. It may run more than once. Undefined if no voter can lead. */
  async call(name: string): Promise<unknown> {
    const { world, hostMachines, cluster } = this.system;
    const args = encodeValue([], "arguments");
    const timeoutMs = 10 * RTT_MS;
    for (const endMs = world.nowMs + 4 * GAP_MS; world.nowMs < endMs; await world.run(RTT_MS / 4)) {
      const { host } = hostMachines[this.#calls++ % hostMachines.length] ?? {};
      const machine = host?.machineOf(this.#shardId);
      if (host?.objects === undefined || !(machine instanceof BaseObjectMachine)) continue;
      // A client takes the deadline from the shard that has refused its first one.
      const latestMs = Math.max(world.wallClockMs, machine.answers.timeMs) + 240_000;
      const id = { client: "client", number: this.#calls, latestMs, confirmed: 0 };
      const call = { shardId: this.#shardId, type: Cart.name, key: "one", name, args, id };
      try {
        const called = Promise.race([host.objects.call(call, { timeoutMs }), pause(cluster.env.timers, timeoutMs)]);
        const answer = await world.until(called);
        if (answer !== undefined) return decodeValue(answer.value);
      } catch (error) {
        assert.ok(Object(error).code !== "DL_ERR_CALL_EXPIRED", `T1: the runner is ahead: ${String(error)}`);
        if (!mayRepeat(error)) throw error;
      }
    }
    assert.ok(this.#isWitnessAhead(), `T2: ${name} gets no answer`);
    return undefined;
  }

  /** The shard then waits for the voter that has those entries, whatever the clocks say. */
  #isWitnessAhead(): boolean {
    const replicas = this.system.hostMachines.flatMap(({ host }) => host?.getNodeHostInfo().clusterInfo ?? []);
    const endOf = (role: string): number =>
      Math.max(...replicas.filter((one) => one.role === role).map(({ logEnd, commit }) => logEnd?.index ?? commit));
    return endOf("witness") > endOf("voter");
  }

  #hostsOn(name: string): number[] {
    return this.#layout.machines.flatMap((machine, number) => (machine === name ? [number] : []));
  }

  /** Most machines run, and most hosts. */
  #isMostUp(): boolean {
    const { machines } = this.#layout;
    const up = machines.filter((_, number) => this.system.isUp(number));
    return 2 * new Set(up).size > new Set(machines).size && 2 * up.length > machines.length;
  }

  async #pass(forMs: number): Promise<void> {
    const { world, hostMachines } = this.system;
    await world.run(forMs);
    // A stored time never goes back, so it shows every mistake since the last check.
    for (const { host, number } of hostMachines) {
      const machine = host?.machineOf(this.#shardId);
      const aheadMs = machine instanceof BaseObjectMachine ? machine.answers.timeMs - world.wallClockMs : 0;
      assert.ok(aheadMs <= SLACK_MS, `T1: the shard is ${aheadMs} ms ahead on host ${number}`);
      const toldMs = (host?.clock.learnedMs ?? 0) - world.wallClockMs;
      assert.ok(toldMs <= SLACK_MS, `T1: the masters have told host ${number} a time ${toldMs} ms ahead`);
    }
  }

  async #checkTimes(): Promise<void> {
    const { world } = this.system;
    const fromMs = world.wallClockMs;
    const answer = await this.call("look");
    if (answer === undefined) return;
    const { now, ...state } = Object(answer);
    assert.deepEqual(state, { isAlive: true, hasRung: false }, "T1: the alarm or the expiry came early");
    assert.ok(now <= world.wallClockMs + SLACK_MS, `T1: a command sees a time ${now - world.wallClockMs} ms ahead`);
    assert.ok(now >= fromMs - SLACK_MS, `T2: a command sees a time ${fromMs - now} ms behind`);
  }
}
