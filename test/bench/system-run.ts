/**
 * Runs one system with one plan: starts its three processes, runs the load, and stops them. At the end every process
 * must have applied all acknowledged commands, and all states must be equal.
 */
import { type ChildProcessByStdio, spawn } from "node:child_process";
import { mkdtemp } from "node:fs/promises";
import * as path from "node:path";
import { createInterface } from "node:readline";
import type { Readable, Writable } from "node:stream";
import { removeUnlessCrashed } from "./crashes.js";
import { mergeHistograms, newHistogram, packHistogram } from "./load/meter.js";
import type { Answer, Command, Plan, Report, StateReport, Times, Window } from "./plan.js";

const PROCESSES = 3;
const START_LIMIT_MS = 90_000;
const EQUAL_LIMIT_MS = 20_000;
const EQUAL_POLL_MS = 50;

/** Command that starts a process of a system; the data directory is appended to the arguments. */
export interface Program {
  readonly name: string;
  readonly command: string;
  readonly args: readonly string[];
  readonly env?: Readonly<Record<string, string>>;
}

/** Results of one run, for all processes together. */
export interface Measured {
  readonly opsPerSecond: number;
  /** Throughput at the beginning of the warm-up, in rows with `firstMs`. */
  readonly firstOpsPerSecond?: number;
  readonly p50Ms: number;
  readonly p90Ms: number;
  readonly p99Ms: number;
  readonly p999Ms: number;
  readonly maxMs: number;
  readonly cpuSecondsPerMillion: number;
  readonly cores: number;
  /** Memory of the largest process. */
  readonly rssMiB: number;
  readonly fsyncsPerSecond: number;
  readonly walBytesPerOp: number;
  /** Bytes written to the logs of all processes within the window. */
  readonly walBytes: number;
  readonly loopDelayP99Ms: number;
  readonly failed: number;
  readonly shedPerSecond: number;
  /** The part of `shedPerSecond` that the client refused. */
  readonly heldBackPerSecond: number;
  /** Only Drumline reports this count; see Report. */
  readonly snapshots: number;
  readonly leadersLost: number;
  /** Only in a repair: the p99 before the host was killed. */
  readonly p99BeforeMs?: number;
  /** Arrival rate of an open loop; 0 for a closed one. */
  readonly offeredPerSecond: number;
  readonly acked: number;
  readonly applied: number;
}

type Of<K extends Answer["kind"]> = Extract<Answer, { readonly kind: K }>;

/** One process and its protocol lines. */
class Child {
  readonly #process: ChildProcessByStdio<Writable, Readable, null>;
  #waiting: { readonly resolve: (answer: Answer) => void; readonly reject: (error: Error) => void } | undefined;
  readonly #early: Answer[] = [];
  readonly #name: string;
  readonly exited: Promise<void>;

  /** `again` contains the arguments after the directory. */
  constructor(program: Program, dir: string, again: readonly string[]) {
    this.#name = program.name;
    const env = { ...process.env, ...program.env };
    const args = [...program.args, dir, ...again];
    this.#process = spawn(program.command, args, { stdio: ["pipe", "pipe", "inherit"], env });
    createInterface({ input: this.#process.stdout }).on("line", (line) => {
      if (line.startsWith("{")) this.#take(JSON.parse(line));
    });
    this.exited = new Promise((resolve) => {
      const gone = (why: string): void => {
        this.#waiting?.reject(new Error(`a process of ${program.name} ended: ${why}`));
        resolve();
      };
      this.#process.once("exit", (code, signal) => gone(signal ?? String(code)));
      this.#process.once("error", (error) => gone(error.message));
    });
    this.#process.stdin.on("error", () => {});
  }

  get pid(): number {
    return this.#process.pid ?? 0;
  }

  send(command: Command): void {
    this.#process.stdin.write(`${JSON.stringify(command)}\n`);
  }

  async next<K extends Answer["kind"]>(kind: K, limitMs = START_LIMIT_MS): Promise<Of<K>> {
    const answer = this.#early.shift() ?? (await this.#wait(kind, limitMs));
    if (answer.kind === "failed") throw new Error(`${this.#name}: ${answer.error}`);
    if (!isKind(answer, kind)) throw new Error(`${this.#name} answered ${answer.kind}, expected ${kind}`);
    return answer;
  }

  kill(signal: NodeJS.Signals): void {
    this.#process.kill(signal);
  }

  async stop(): Promise<void> {
    if (this.#process.exitCode !== null || this.#process.signalCode !== null) return;
    this.send({ kind: "stop" });
    const killed = setTimeout(() => this.kill("SIGKILL"), 10_000);
    await this.exited;
    clearTimeout(killed);
  }

  #wait(kind: string, limitMs: number): Promise<Answer> {
    return new Promise((resolve, reject) => {
      const late = setTimeout(() => reject(new Error(`${this.#name}: no ${kind} within ${limitMs} ms`)), limitMs);
      const end = (): void => {
        clearTimeout(late);
        this.#waiting = undefined;
      };
      this.#waiting = {
        resolve: (answer) => {
          end();
          resolve(answer);
        },
        reject: (error) => {
          end();
          reject(error);
        },
      };
    });
  }

  #take(answer: Answer): void {
    if (this.#waiting === undefined) this.#early.push(answer);
    else this.#waiting.resolve(answer);
  }
}

function isKind<K extends Answer["kind"]>(answer: Answer, kind: K): answer is Of<K> {
  return answer.kind === kind;
}

/** Three processes of one system with the same plan. */
export class Running {
  readonly #program: Program;
  readonly #dir: string;
  readonly #plan: Plan;
  readonly children: Child[];
  #members: readonly string[] = [];
  /** Commands of all runs so far, because the state machines keep counting from one run to the next. */
  #acked = 0;
  #failed = 0;

  private constructor(program: Program, dir: string, plan: Plan) {
    this.#program = program;
    this.#dir = dir;
    this.#plan = plan;
    this.children = Array.from({ length: PROCESSES }, (_, index) => this.#child(index, []));
  }

  static async start(program: Program, plan: Plan, under: string): Promise<Running> {
    const dir = await mkdtemp(path.join(under, "drumline-bench-"));
    const env = { ...program.env, BENCH_RTT_MS: String(plan.rttMs) };
    const running = new Running({ ...program, env }, dir, plan);
    const { children } = running;
    try {
      const members = (await all(children, (child) => child.next("listening"))).map((answer) => answer.address);
      running.#members = members;
      for (const [index, child] of children.entries())
        child.send({ kind: "start", index, members, plan, again: false });
      await all(children, (child) => child.next("ready"));
    } catch (error) {
      await running.stop();
      throw error;
    }
    return running;
  }

  /** Runs the load on several systems at the same time, and measures them as one. */
  static async run(systems: readonly Running[], window: Window): Promise<Measured> {
    const runs = await Promise.all(systems.map((system) => system.#run(window)));
    const sum = (key: keyof Counts): number => runs.reduce((total, run) => total + run[key], 0);
    const counts = { acked: sum("acked"), applied: sum("applied"), offeredPerSecond: sum("offeredPerSecond") };
    return summary(
      runs.flatMap(({ reports }) => reports),
      counts,
    );
  }

  async #run(window: Window): Promise<Counts & { readonly reports: Report[] }> {
    const reports = await this.#ask({ kind: "run", window });
    const sum = (pick: (r: Report) => number): number => reports.reduce((total, r) => total + pick(r), 0);
    this.#acked += sum((r) => r.acked);
    this.#failed += sum((r) => r.failed);
    const { applied } = await this.#equal(this.#acked, this.#failed);
    const { ratePerSecond } = this.#plan;
    const offeredPerSecond = sum((r) => (r.offered === undefined ? ratePerSecond : (1000 * r.offered) / r.measuredMs));
    return { reports, acked: this.#acked, applied, offeredPerSecond };
  }

  async idle(window: Window): Promise<Measured> {
    return summary(await this.#ask({ kind: "idle", window }), NO_COUNTS);
  }

  /**
   * Measures the time from killing the leader of the only group until another process knows a new leader, `count`
   * times.
   */
  async kills(count: number): Promise<Measured> {
    const latency = newHistogram();
    for (let n = 0; n < count; n++) latency.recordValue(Math.max(1, Math.round((await this.#kill()) * 1000)));
    return summary([{ ...NOTHING, histogram: packHistogram(latency) }], NO_COUNTS);
  }

  async times(command: Extract<Command, { readonly kind: "trace" | "flushed" }>): Promise<Times[]> {
    for (const child of this.children) child.send(command);
    return (await all(this.children, (child) => child.next("times"))).map((answer) => answer.times);
  }

  async #kill(): Promise<number> {
    const { index, child } = await this.#leader();
    const others = this.children.filter((one) => one !== child);
    for (const one of others) one.send({ kind: "watch", without: index });
    // Kill at a random time within an election timeout.
    await new Promise((resolve) => setTimeout(resolve, Math.random() * this.#plan.rttMs * this.#plan.electionRtt));
    const killedMs = Date.now();
    child.kill("SIGKILL");
    const led = await all(others, (one) => one.next("led"));
    await child.exited;
    await this.#restart(index);
    const durationMs = Math.min(...led.map((answer) => answer.atMs)) - killedMs;
    if (durationMs < 0) throw new Error("the leader moved before it was killed");
    return durationMs;
  }

  /** The leader of group 1, once all processes agree. */
  async #leader(): Promise<{ readonly index: number; readonly child: Child }> {
    const limitMs = performance.now() + START_LIMIT_MS;
    for (;;) {
      for (const child of this.children) child.send({ kind: "watch", without: -1 });
      const [{ index } = { index: -1 }, ...rest] = await all(this.children, (child) => child.next("led"));
      const child = this.children[index];
      if (child !== undefined && rest.every((answer) => answer.index === index)) return { index, child };
      if (performance.now() > limitMs) throw new Error(`no agreement on a leader within ${START_LIMIT_MS} ms`);
    }
  }

  async #restart(index: number): Promise<void> {
    const child = this.#child(index, [this.#members[index] ?? ""]);
    this.children[index] = child;
    await child.next("listening");
    child.send({ kind: "start", index, members: this.#members, plan: this.#plan, again: true });
    await child.next("ready");
  }

  #child(index: number, again: readonly string[]): Child {
    return new Child(this.#program, path.join(this.#dir, `host-${index}`), again);
  }

  async stop(): Promise<void> {
    await Promise.all(this.children.map((child) => child.stop()));
    removeUnlessCrashed(this.#dir);
  }

  async #ask(command: Extract<Command, { readonly window: Window }>): Promise<Report[]> {
    for (const child of this.children) child.send(command);
    const limitMs = command.window.warmupMs + command.window.measureMs + START_LIMIT_MS;
    return (await all(this.children, (child) => child.next("report", limitMs))).map((answer) => answer.report);
  }

  /**
   * Waits until all three processes have the same state. Throws unless it contains every acknowledged command exactly
   * once.
   */
  async #equal(acked: number, failed: number): Promise<StateReport> {
    const limitMs = performance.now() + EQUAL_LIMIT_MS;
    for (;;) {
      for (const child of this.children) child.send({ kind: "check" });
      const states = (await all(this.children, (child) => child.next("state"))).map((answer) => answer.state);
      const [first] = states;
      const equal = first !== undefined && states.every((s) => s.hash === first.hash && s.applied === first.applied);
      if (equal && first.applied >= acked && first.applied <= acked + failed) return first;
      if (performance.now() > limitMs) {
        const found = states.map((s) => `${s.applied} (${s.hash.slice(0, 8)})`).join(", ");
        throw new Error(`${acked} commands acknowledged, ${failed} failed, applied: ${found} (${this.#plan.shape})`);
      }
      await new Promise((resolve) => setTimeout(resolve, EQUAL_POLL_MS));
    }
  }
}

const NO_COUNTS = { acked: 0, applied: 0, offeredPerSecond: 0 };

const NOTHING: Report = {
  completed: 0,
  failed: 0,
  shed: 0,
  acked: 0,
  histogram: "",
  cpuMs: 0,
  rssBytes: 0,
  measuredMs: 1,
  loopDelayP99Ms: 0,
  fsyncs: 0,
  walBytes: 0,
};

/** All figures are 0. */
export function unmeasured(): Measured {
  return summary([{ ...NOTHING, histogram: packHistogram(newHistogram()) }], NO_COUNTS);
}

function all<T>(children: readonly Child[], ask: (child: Child) => Promise<T>): Promise<T[]> {
  return Promise.all(children.map(ask));
}

type Counts = Pick<Measured, "acked" | "applied" | "offeredPerSecond">;

function summary(reports: readonly Report[], counts: Counts): Measured {
  const sum = (pick: (r: Report) => number): number => reports.reduce((total, r) => total + pick(r), 0);
  const most = (pick: (r: Report) => number): number => Math.max(...reports.map(pick));
  const latency = mergeHistograms(reports.map((r) => r.histogram));
  const ms = (percentile: number): number =>
    latency.totalCount === 0 ? 0 : latency.getValueAtPercentile(percentile) / 1000;
  const seconds = most((r) => r.measuredMs) / 1000;
  const completed = sum((r) => r.completed);
  const perOp = (value: number): number => (completed === 0 ? 0 : value / completed);
  const cpuMs = sum((r) => r.cpuMs);
  return {
    opsPerSecond: completed / seconds,
    p50Ms: ms(50),
    p90Ms: ms(90),
    p99Ms: ms(99),
    p999Ms: ms(99.9),
    maxMs: latency.totalCount === 0 ? 0 : latency.maxValue / 1000,
    cpuSecondsPerMillion: perOp(cpuMs * 1000),
    cores: cpuMs / 1000 / seconds,
    rssMiB: most((r) => r.rssBytes) / 1024 / 1024,
    fsyncsPerSecond: sum((r) => r.fsyncs) / seconds,
    walBytesPerOp: perOp(sum((r) => r.walBytes)),
    walBytes: sum((r) => r.walBytes),
    loopDelayP99Ms: most((r) => r.loopDelayP99Ms),
    failed: sum((r) => r.failed),
    shedPerSecond: sum((r) => r.shed) / seconds,
    heldBackPerSecond: sum((r) => r.heldBack ?? 0) / seconds,
    snapshots: sum((r) => r.snapshots ?? 0),
    leadersLost: most((r) => r.leadersLost ?? 0),
    ...counts,
  };
}
