/**
 * The clients of one process: closed loops at the leader of each group, or an open loop with a fixed arrival rate.
 *
 * In an open loop the latency of an operation counts from its scheduled time, not from its actual start. A system that
 * stalls is charged for everything that would have arrived meanwhile (no coordinated omission).
 */
import { performance } from "node:perf_hooks";
import type { Plan, Window } from "../plan.js";
import { type Counts, Meter, TIMED_EVERY } from "./meter.js";
import { payloadPool } from "./slots.js";
import type { Ended, System } from "./system.js";

const OPEN_LOOP_STEP_MS = 1;
const ARRIVAL_BATCH_SIZE = 500;
/** Maximum number of open operations per process; above it the client itself drops new arrivals. */
const OPEN_LOOP_MOST = 200_000;
const AGAIN_MS = 20;
const STALL_MS = 30_000;
/** Fraction of the open loop's rate at the beginning of the warm-up. */
const LEAST_PART = 0.05;
/** Reads and writes alternate in cycles of this many operations; `readShare` of each cycle are reads. */
const MIX = 10;

/** The parts of a system that the load uses. */
export type Loaded<Outcome> = Pick<System<Outcome>, "led" | "put" | "putBatch" | "ended" | "read" | "drive">;

export class Load<Outcome> {
  readonly meter = new Meter();
  readonly #system: Loaded<Outcome>;
  readonly #plan: Plan;
  readonly #payloads: Uint8Array[];
  #stopped = false;
  #open = 0;

  constructor(system: Loaded<Outcome>, plan: Plan, seed: number) {
    this.#system = system;
    this.#plan = plan;
    this.#payloads = payloadPool(plan.payloadBytes, seed);
  }

  /** Runs the load; calls `edge` when measuring begins and ends. Resolves when every operation has ended. */
  async run(window: Window, edge: (begins: boolean) => void): Promise<Counts> {
    this.#stopped = false;
    const groups = this.#system.led();
    const clients =
      this.#plan.ratePerSecond > 0 ? [this.#openLoop(groups, window.warmupMs)] : groups.map((id) => this.#closed(id));
    if (groups.includes(1)) for (let i = 0; i < this.#plan.hot; i++) clients.push(this.#loop(1, i, false));
    await pause(window.warmupMs);
    edge(true);
    this.meter.measuring = true;
    await pause(window.measureMs);
    const endMs = performance.now() + STALL_MS;
    while (!this.#hasMeasured(groups.length) && performance.now() < endMs) await pause(AGAIN_MS);
    this.meter.measuring = false;
    edge(false);
    this.#stopped = true;
    await Promise.all(clients);
    return this.meter.counts();
  }

  /** A window that a stall has filled measures nothing. It is extended until operations have begun and ended in it. */
  #hasMeasured(groups: number): boolean {
    const { completed, histogram } = this.meter;
    return groups === 0 || (completed > groups * this.#plan.inFlight && histogram.totalCount > 0);
  }

  async #closed(groupId: number): Promise<void> {
    const { inFlight, batch, shape } = this.#plan;
    const { length } = this.#payloads;
    if (shape === "callback") return this.#callbacks(groupId);
    if (shape === "batch") {
      const loops = Array.from({ length: inFlight / batch }, (_, i) => {
        const from = (groupId * 7 + i * batch) % (length - batch);
        return this.#batchLoop(groupId, this.#payloads.slice(from, from + batch));
      });
      await Promise.all(loops);
      return;
    }
    await Promise.all(Array.from({ length: inFlight }, (_, i) => this.#loop(groupId, i)));
  }

  /** One client: starts its next operation when the last one has ended. */
  async #loop(groupId: number, client: number, timed = this.#isTimed(groupId, client)): Promise<void> {
    const { meter } = this;
    const payloads = this.#payloads;
    const system = this.#system;
    const reads = Math.round(this.#plan.readShare * MIX);
    let n = client;
    let at = (groupId * 31 + client) % payloads.length;
    let startedMs = 0;
    while (!this.#stopped) {
      if (timed) startedMs = performance.now();
      const isRead = n++ % MIX < reads;
      const ended = isRead
        ? await system.read(groupId)
        : system.ended(await system.put(groupId, payloads[at] ?? EMPTY));
      at = (at + 1) % payloads.length;
      if (ended === "done") {
        meter.done(1);
        if (!isRead) meter.acked += 1;
        if (timed) meter.took(performance.now() - startedMs);
      } else await this.#missed(ended, 1);
    }
  }

  #isTimed(groupId: number, client: number): boolean {
    return client % TIMED_EVERY === 0 && (this.#plan.hot === 0 || groupId !== 1);
  }

  async #batchLoop(groupId: number, payloads: readonly Uint8Array[]): Promise<void> {
    const { meter } = this;
    const { length } = payloads;
    while (!this.#stopped) {
      const startedMs = performance.now();
      const ended = this.#system.ended(await this.#system.putBatch(groupId, payloads));
      if (ended === "done") {
        meter.done(length);
        meter.acked += length;
        meter.took(performance.now() - startedMs);
      } else await this.#missed(ended, length);
    }
  }

  /** After a refusal or a lost leader the client pauses briefly, as a real one would. */
  async #missed(ended: Exclude<Ended, "done">, count: number): Promise<void> {
    this.meter.missed(ended, count);
    await pause(AGAIN_MS);
  }

  /** Clients without promises: `done` starts the next operation of the client. */
  async #callbacks(groupId: number): Promise<void> {
    const { meter } = this;
    const started = new Float64Array(this.#plan.inFlight);
    let open = started.length;
    this.#system.drive?.(groupId, {
      count: this.#plan.inFlight,
      payloads: this.#payloads,
      stopped: () => this.#stopped,
      done: (client) => {
        open -= this.#stopped ? 1 : 0;
        meter.acked += 1;
        meter.done(1);
        if (client % TIMED_EVERY !== 0) return;
        const nowMs = performance.now();
        const startedMs = started[client] ?? 0;
        started[client] = nowMs;
        if (startedMs > 0) meter.took(nowMs - startedMs);
      },
    });
    while (open > 0) await pause(AGAIN_MS);
  }

  /**
   * The rate grows during the warm-up, because a process without any load so far handles only a fraction of its
   * capacity. With `batch` that many commands are due at the same time.
   */
  async #openLoop(groups: readonly number[], warmupMs: number): Promise<void> {
    const perMs = this.#plan.ratePerSecond / 1000 / this.#plan.batch;
    const reads = Math.round(this.#plan.readShare * MIX);
    const startMs = performance.now();
    let dueMs = startMs;
    let n = 0;
    while (!this.#stopped && groups.length > 0) {
      const nowMs = performance.now();
      for (let begun = 0; dueMs <= nowMs && begun < ARRIVAL_BATCH_SIZE; begun++) {
        const groupId = groups[n % groups.length] ?? 1;
        this.#arrive(groupId, n, { dueMs, isRead: n % MIX < reads });
        n += 1;
        const part = Math.min(1, Math.max(LEAST_PART, (dueMs - startMs) / warmupMs));
        dueMs += 1 / (perMs * part);
      }
      // Behind schedule: continue as soon as the host has had its turn, as requests waiting in sockets would.
      if (dueMs <= performance.now()) await new Promise((resolve) => setImmediate(resolve));
      else await pause(OPEN_LOOP_STEP_MS);
    }
    while (this.#open > 0) await pause(AGAIN_MS);
  }

  #arrive(groupId: number, n: number, { dueMs, isRead }: { dueMs: number; isRead: boolean }): void {
    const { meter } = this;
    const { batch } = this.#plan;
    if (meter.measuring) meter.offered += batch;
    if (this.#open >= OPEN_LOOP_MOST) {
      meter.missed("heldBack", batch);
      return;
    }
    this.#open += batch;
    const system = this.#system;
    const ended = isRead ? system.read(groupId) : this.#write(groupId, n).then((outcome) => system.ended(outcome));
    ended.then(
      (how) => {
        this.#open -= batch;
        if (how === "done") {
          meter.done(batch);
          if (!isRead) meter.acked += batch;
          if (batch > 1 || n % TIMED_EVERY === 0) meter.took(performance.now() - dueMs);
        } else meter.missed(how, batch);
      },
      () => {
        this.#open -= batch;
        meter.failed += batch;
      },
    );
  }

  #write(groupId: number, n: number): Promise<Outcome> {
    const { batch } = this.#plan;
    if (batch === 1) return this.#system.put(groupId, this.#payloads[n % this.#payloads.length] ?? EMPTY);
    const from = (n * 7) % (this.#payloads.length - batch);
    return this.#system.putBatch(groupId, this.#payloads.slice(from, from + batch));
  }
}

const EMPTY = new Uint8Array(0);

export function pause(ms: number): Promise<void> {
  return new Promise((resolve) => setTimeout(resolve, ms));
}
