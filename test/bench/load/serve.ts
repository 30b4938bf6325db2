/**
 * A measured Node process: reads commands from its parent (plan.ts), runs the load on a System, and reports. It ends
 * when its input ends, so that no process remains if the parent is killed.
 */
import { monitorEventLoopDelay, performance } from "node:perf_hooks";
import { createInterface } from "node:readline";
import type { Answer, Command, Counters, Plan, Report, Window } from "../plan.js";
import { Load, pause } from "./load.js";
import { newHistogram, packHistogram } from "./meter.js";
import type { System, SystemFactory } from "./system.js";

const WATCH_STEP_MS = 1;

interface Edge extends Counters {
  readonly cpuMs: number;
  readonly nowMs: number;
}

class Served<Outcome> {
  readonly #system: System<Outcome>;
  readonly #plan: Plan;
  readonly #index: number;
  readonly #delay = monitorEventLoopDelay({ resolution: 1 });
  #begin: Edge | undefined;
  #end: Edge | undefined;

  constructor(system: System<Outcome>, plan: Plan, index: number) {
    this.#system = system;
    this.#plan = plan;
    this.#index = index;
  }

  async run(window: Window): Promise<Report> {
    const terms = this.#system.terms?.() ?? [];
    const edge = (begins: boolean): void => {
      // The timer of this measurement would show in an idle process, so it runs only under load.
      if (begins) this.#delay.enable();
      this.#edge(begins);
      if (!begins) this.#delay.disable();
    };
    const seed = this.#index + 1;
    const apart = this.#system.runApart?.(window, seed, edge);
    const counts = await (apart ?? new Load(this.#system, this.#plan, seed).run(window, edge));
    const leadersLost = (this.#system.terms?.() ?? []).filter((term, i) => term !== terms[i]).length;
    return { ...this.#window(), ...counts, leadersLost };
  }

  /** Like `run`, but without any load. */
  async idle(window: Window): Promise<Report> {
    await pause(window.warmupMs);
    this.#edge(true);
    await pause(window.measureMs);
    this.#edge(false);
    const none = packHistogram(newHistogram());
    return { ...this.#window(), completed: 0, failed: 0, shed: 0, acked: 0, histogram: none };
  }

  /**
   * Reads the counters before the window begins and after it ends, so that reading them costs nothing inside the
   * window.
   */
  #edge(begins: boolean): void {
    if (begins) {
      const counters = this.#system.counters();
      this.#begin = { ...used(), ...counters };
    } else this.#end = { ...used(), ...this.#system.counters() };
  }

  #window(): Pick<Report, "cpuMs" | keyof Counters | "rssBytes" | "measuredMs" | "loopDelayP99Ms"> {
    const begin = this.#begin;
    const end = this.#end;
    if (begin === undefined || end === undefined) throw new Error("nothing was measured");
    return {
      cpuMs: end.cpuMs - begin.cpuMs,
      fsyncs: end.fsyncs - begin.fsyncs,
      walBytes: end.walBytes - begin.walBytes,
      snapshots: (end.snapshots ?? 0) - (begin.snapshots ?? 0),
      rssBytes: process.memoryUsage.rss(),
      measuredMs: end.nowMs - begin.nowMs,
      loopDelayP99Ms: this.#delay.percentile(99) / 1e6,
    };
  }
}

function used(): Pick<Edge, "cpuMs" | "nowMs"> {
  const { user, system } = process.cpuUsage();
  return { cpuMs: (user + system) / 1000, nowMs: performance.now() };
}

export async function serve<Outcome>(factory: SystemFactory<Outcome>): Promise<void> {
  say({ kind: "listening", address: factory.address });
  let system: System<Outcome> | undefined;
  let served: Served<Outcome> | undefined;
  const handle = async (command: Command): Promise<void> => {
    if (command.kind === "start") {
      system = await factory.start(command.index, command.members, command.plan, command.again);
      served = new Served(system, command.plan, command.index);
      say({ kind: "ready" });
      return;
    }
    if (served === undefined || system === undefined) throw new Error(`${command.kind} before start`);
    if (command.kind === "run") say({ kind: "report", report: await served.run(command.window) });
    else if (command.kind === "idle") say({ kind: "report", report: await served.idle(command.window) });
    else if (command.kind === "check") say({ kind: "state", state: await system.state() });
    else if (command.kind === "watch") say(await led(system, command.without));
    else if (command.kind === "trace") say({ kind: "times", times: (await system.trace?.(command.commands)) ?? [] });
    else if (command.kind === "flushed") say({ kind: "times", times: system.flushed?.() ?? [] });
    else {
      await system.close();
      process.exit(0);
    }
  };
  for await (const line of createInterface({ input: process.stdin })) {
    await handle(JSON.parse(line)).catch((error: unknown) => {
      say({ kind: "failed", error: error instanceof Error ? (error.stack ?? error.message) : String(error) });
    });
  }
  process.exit(0);
}

async function led<Outcome>(system: System<Outcome>, without: number): Promise<Answer> {
  if (system.leader === undefined) throw new Error("this system does not say who leads");
  for (;;) {
    const index = system.leader(1);
    if (index !== undefined && index !== without) return { kind: "led", index, atMs: Date.now() };
    await pause(WATCH_STEP_MS);
  }
}

function say(answer: Answer): void {
  process.stdout.write(`${JSON.stringify(answer)}\n`);
}
