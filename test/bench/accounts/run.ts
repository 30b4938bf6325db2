/**
 * Starts all systems, and lets them take turns in each row. The others are idle meanwhile.
 *
 * Every round has its own warm-up, because an idle client process may lose its optimized code. Without the warm-up, a
 * round would measure how long its system has waited for its turn.
 */
import { type ChildProcess, fork } from "node:child_process";
import { once } from "node:events";
import { mkdtemp } from "node:fs/promises";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { removeUnlessCrashed } from "../crashes.js";
import type { Check, Load, Operation, Request } from "./plan.js";
import type { Defer, Servers, System } from "./servers.js";
import { memoryMiB, usageOf } from "./usage.js";

export interface Row {
  readonly id: string;
  readonly operation: Operation;
  readonly callers: number;
  /** If set, calls start at this fixed rate, and `callers` is ignored. */
  readonly perSecond?: number;
  /** A leader is killed during this row, so it runs once, and last. */
  readonly kills?: boolean;
}

export interface RunOptions {
  readonly systems: readonly System[];
  readonly rows: readonly Row[];
  readonly rounds: number;
  readonly roundMs: number;
  /** Load before each round that does not count. A system's first round gets three times as much. */
  readonly warmupMs: number;
  /** The idle time between rounds. */
  readonly pauseMs?: number;
  readonly under: string;
  readonly note: (text: string) => void;
}

/** One round of one system. CPU time, write calls and sleeps are those for one call. */
export interface Round extends Load {
  readonly perSecond: number;
  readonly serverUs: number;
  readonly clientUs: number;
  readonly writes: number;
  readonly sleeps: number;
  readonly serverMiB: number;
  readonly clientMiB: number;
}

/** A round after its warm-up. */
export interface WarmRound extends Round {
  /** Calls per second at the beginning of the warm-up. */
  readonly coldPerSecond: number;
  /** Calls a second in each second of the warm-up. */
  readonly warmup: readonly number[];
}

/** The rounds by row and system. */
export type Results = Map<string, Map<string, WarmRound[]>>;

const SECOND_MS = 1_000;

/** The servers of one system, with their client process. */
export class Running {
  readonly name: string;
  readonly servers: Servers;
  readonly #client: ChildProcess;
  readonly #ended: Promise<never>;
  #isNew = true;

  constructor(name: string, servers: Servers, defer: Defer) {
    this.name = servers.version === undefined ? name : `${name} ${servers.version}`;
    this.servers = servers;
    this.#client = fork(new URL("client.js", import.meta.url), [JSON.stringify(servers.access)]);
    this.#ended = once(this.#client, "exit").then(() => Promise.reject(new Error(`the client of ${name} ended`)));
    const ended = this.#ended.catch(() => {});
    defer(() => this.#client.kill() && ended);
  }

  async warmRound(row: Row, { warmupMs, roundMs }: RunOptions): Promise<WarmRound> {
    const warmup: number[] = [];
    for (let leftMs = (this.#isNew ? 3 : 1) * warmupMs; leftMs > 0; leftMs -= SECOND_MS) {
      const { calls, tookMs } = await this.load(row, Math.min(leftMs, SECOND_MS));
      warmup.push((1000 * calls) / tookMs);
    }
    this.#isNew = false;
    return { ...(await this.#round(row, roundMs)), coldPerSecond: warmup[0] ?? 0, warmup };
  }

  load({ operation, callers, perSecond }: Row, forMs: number): Promise<Load> {
    return this.#ask<Load>({ type: "load", operation, callers, perSecond, forMs });
  }

  /** The CPU time that the servers and the client have used so far. */
  cpuMs(): { readonly servers: number; readonly client: number } {
    return { servers: usageOf(this.servers.pids).cpuMs, client: usageOf([this.#client.pid ?? 0]).cpuMs };
  }

  async #round(row: Row, forMs: number): Promise<Round> {
    const { pids, killLeader } = this.servers;
    const own = [this.#client.pid ?? 0];
    const [servers, client] = [usageOf(pids), usageOf(own)];
    const killed = row.kills === true ? sleep(forMs / 4).then(killLeader) : undefined;
    const [load] = await Promise.all([this.load(row, forMs), killed]);
    const after = usageOf(pids);
    return {
      ...load,
      perSecond: (1000 * load.calls) / load.tookMs,
      serverUs: (1000 * (after.cpuMs - servers.cpuMs)) / load.calls,
      clientUs: (1000 * (usageOf(own).cpuMs - client.cpuMs)) / load.calls,
      writes: (after.writes - servers.writes) / load.calls,
      sleeps: (after.sleeps - servers.sleeps) / load.calls,
      serverMiB: memoryMiB(pids),
      clientMiB: memoryMiB(own),
    };
  }

  async check(): Promise<void> {
    checkSum(this.name, await this.#ask<Check>({ type: "check" }));
  }

  async #ask<T>(request: Request): Promise<T> {
    this.#client.send(request);
    return (await Promise.race([once(this.#client, "message"), this.#ended]))[0];
  }
}

export function checkSum(name: string, { acknowledged, failed, sum }: Check): void {
  if (sum >= acknowledged && sum <= acknowledged + failed) return;
  throw new Error(`${name} has a sum of ${sum} after ${acknowledged} acknowledged and ${failed} failed deposits`);
}

/** Rejects if the sum of a system is wrong after a row. */
export function runAccounts(options: RunOptions): Promise<Results> {
  return withSystems(options, async (running) => {
    const results: Results = new Map();
    for (const row of options.rows) results.set(row.id, await runRow(row, running, options));
    return results;
  });
}

/** Starts the systems in their order, and stops them when `use` has ended. */
export async function withSystems<T>(
  options: Pick<RunOptions, "systems" | "under" | "note">,
  use: (running: readonly Running[]) => Promise<T>,
): Promise<T> {
  const directory = await mkdtemp(join(options.under, "drumline-accounts-"));
  const undo: (() => unknown)[] = [() => removeUnlessCrashed(directory)];
  const defer: Defer = (step) => void undo.unshift(step);
  try {
    const running: Running[] = [];
    for (const { name, start } of options.systems) {
      const servers = await start(await mkdtemp(join(directory, "system-")), defer);
      if (typeof servers === "string") options.note(`skipped ${name}: ${servers}`);
      else running.push(new Running(name, servers, defer));
    }
    return await use(running);
  } finally {
    for (const step of undo) await step();
  }
}

async function runRow(row: Row, all: readonly Running[], options: RunOptions): Promise<Map<string, WarmRound[]>> {
  options.note(row.id);
  const rows = new Map<Running, WarmRound[]>();
  for (const system of all) {
    const takesPart = row.kills !== true || system.servers.killLeader !== undefined;
    // Valkey's client waits for one flush at a time, so at a fixed rate its backlog would grow without limit.
    if (row.perSecond !== undefined && system.servers.access.kind === "valkey") continue;
    if (takesPart && (await system.servers.offer(row.operation))) rows.set(system, []);
  }
  for (let left = row.kills === true ? 1 : options.rounds; left > 0; left--) {
    if (left < options.rounds && row.kills !== true) await sleep(options.pauseMs ?? 0);
    for (const [system, done] of rows) done.push(await system.warmRound(row, options));
  }
  for (const system of rows.keys()) await system.check();
  return new Map([...rows].map(([{ name }, done]) => [name, done]));
}
