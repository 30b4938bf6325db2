/**
 * Seeded faults of host processes and of the links between them. Two series run at the same time: one kills and freezes
 * processes and transfers leadership, the other one cuts links. Every fault ends, so the shard repeatedly has a quorum.
 */
import { setTimeout as pause } from "node:timers/promises";
import { isOpError } from "../../../shared/errors.js";
import { generator } from "../../kit/linearizability/generate.js";
import { type ChaosHosts, type HostProcess, SHARD } from "./hosts.js";
import type { Links } from "./links.js";

/** One in this many freezes lasts longer than the deadline of a log write. */
const LONG_STOPS = 12;
const LONG_STOP_MS = 12_000;
const TRANSFER_TIMEOUT_MS = 1000;
/** Pause between two faults of a series, long enough that the shard is available most of the time. */
const PAUSE_MS_MIN = 500;
const PAUSE_MS_MORE = 5000;

export interface FaultLine {
  readonly atMs: number;
  readonly text: string;
}

export interface FaultOptions {
  readonly hosts: ChaosHosts;
  readonly links: Links;
  readonly seed: number;
  readonly onFault: (line: FaultLine) => void;
}

type Random = () => number;

export class Faults {
  readonly #options: FaultOptions;
  readonly #all: readonly number[];
  readonly #killed = new WeakSet<HostProcess>();
  /** Number of faults of each kind. */
  readonly counts = new Map<string, number>();
  /** Rejects when a host ends without being killed, or does not start again. */
  readonly failed: Promise<never>;
  #fail: (error: unknown) => void = () => {};
  #stopped = false;
  #running: Promise<unknown> = Promise.resolve();

  constructor(options: FaultOptions) {
    this.#options = options;
    this.#all = Array.from({ length: options.hosts.count }, (_, i) => i);
    this.failed = new Promise((_, reject) => {
      this.#fail = reject;
    });
    this.failed.catch(() => {});
  }

  start(): void {
    const { seed } = this.#options;
    for (const i of this.#all) this.#watch(i);
    this.#running = Promise.all([
      this.#series(generator(2 * seed), (random) => this.#processFault(random)),
      this.#series(generator(2 * seed + 1), (random) => this.#linkFault(random)),
    ]).catch(this.#fail);
  }

  /** Resolves when every fault has ended. */
  async stop(): Promise<void> {
    this.#stopped = true;
    await this.#running;
  }

  async #series(random: Random, fault: (random: Random) => Promise<void>): Promise<void> {
    while (!this.#stopped) {
      await fault(random);
      await pause(PAUSE_MS_MIN + random() * PAUSE_MS_MORE);
    }
  }

  #say(kind: string, detail: string): void {
    this.counts.set(kind, (this.counts.get(kind) ?? 0) + 1);
    this.#options.onFault({ atMs: performance.now(), text: `${kind} ${detail}` });
  }

  #watch(i: number): void {
    const process = this.#options.hosts.process(i);
    process.exited.then(({ code, signal }) => {
      if (this.#killed.has(process)) return;
      this.#fail(new Error(`host ${i} ended by itself (${signal ?? `exit code ${code}`}): ${process.stderr}`));
    }, this.#fail);
  }

  async #processFault(random: Random): Promise<void> {
    const { hosts } = this.#options;
    const roll = random();
    const leader = await this.#leader();
    if (roll < 0.2) {
      await this.#transfer(leader, random);
      return;
    }
    const victims = this.#victims(random, leader);
    if (roll < 0.6) {
      const downMs = Math.round(random() ** 2 * 4000);
      this.#say("kill", `${namesOf(victims, leader)}, down for ${downMs} ms`);
      await this.#kill(victims, downMs);
      return;
    }
    const stoppedMs = Math.floor(random() * LONG_STOPS) === 0 ? LONG_STOP_MS : Math.round(50 + random() * 3000);
    this.#say("stop", `${namesOf(victims, leader)} for ${stoppedMs} ms`);
    for (const i of victims) hosts.process(i).signal("SIGSTOP");
    await pause(stoppedMs);
    for (const i of victims) hosts.process(i).signal("SIGCONT");
  }

  /** The leader in half of the faults, all hosts in one of eight, otherwise one or two random hosts. */
  #victims(random: Random, leader: number | undefined): readonly number[] {
    const roll = random();
    const first = Math.floor(random() * this.#all.length);
    if (roll < 0.125) return this.#all;
    if (roll < 0.625 && leader !== undefined) return [leader];
    return roll < 0.85 ? [first] : [first, (first + 1) % this.#all.length];
  }

  /** The leader according to the hosts that answer. */
  async #leader(): Promise<number | undefined> {
    const infos = await Promise.all(this.#all.map((i) => this.#options.hosts.shardInfo(i)));
    const at = infos.findIndex((info) => info?.isLeader === true);
    return at === -1 ? undefined : at;
  }

  async #kill(victims: readonly number[], downMs: number): Promise<void> {
    const { hosts } = this.#options;
    for (const i of victims) {
      const process = hosts.process(i);
      this.#killed.add(process);
      process.signal("SIGKILL");
    }
    await Promise.all(victims.map((i) => hosts.process(i).exited));
    await pause(downMs);
    await Promise.all(victims.map((i) => hosts.open(i)));
    for (const i of victims) this.#watch(i);
  }

  async #transfer(leader: number | undefined, random: Random): Promise<void> {
    const target = Math.floor(random() * this.#all.length);
    if (leader === undefined || target === leader) return;
    this.#say("transfer", `leadership from host ${leader} to host ${target}`);
    try {
      const limit = { timeoutMs: TRANSFER_TIMEOUT_MS };
      await this.#options.hosts.client(leader).transferLeader(SHARD, target + 1, limit);
    } catch (error) {
      // While links are cut the target may be unable to take over.
      if (!isOpError(error)) throw error;
    }
  }

  async #linkFault(random: Random): Promise<void> {
    const { links } = this.#options;
    const leader = await this.#leader();
    const one = (random() < 0.5 ? leader : undefined) ?? Math.floor(random() * this.#all.length);
    const others = this.#all.filter((i) => i !== one);
    const cutMs = Math.round(100 + random() ** 2 * 4000);
    const reset = random() < 0.5;
    const roll = random();
    const name = namesOf([one], leader);
    const end = `for ${cutMs} ms${reset ? ", connections reset" : ""}`;
    if (roll < 0.4) {
      this.#say("cut", `${name} off ${end}`);
      for (const other of others) links.cut(one, other);
      for (const other of others) links.cut(other, one);
    } else if (roll < 0.6) {
      this.#say("cut", `what ${name} dials ${end}`);
      for (const other of others) links.cut(one, other);
    } else if (roll < 0.8) {
      this.#say("cut", `what dials ${name} ${end}`);
      for (const other of others) links.cut(other, one);
    } else {
      const other = others[0] ?? one;
      this.#say("cut", `${name} and host ${other} from each other ${end}`);
      links.cut(one, other);
      links.cut(other, one);
    }
    await pause(cutMs);
    links.heal(reset);
  }
}

function namesOf(hosts: readonly number[], leader: number | undefined): string {
  return hosts.map((i) => `host ${i}${i === leader ? " (leader)" : ""}`).join(", ");
}
