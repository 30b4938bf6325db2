/** The heap of a simulated process: what its kv machines hold, and what a test adds. */
import type { App } from "../../../nodehost/rsm/index.js";
import type { Env, Heap } from "../../../shared/env/env.js";
import { MEMORY_USE, type MemoryReportingStateMachine } from "../../../shared/types/heap.js";

/** The machines take this much more than they estimate. */
const ESTIMATE_ERROR = 1.08;
const COLLECTION_MS = 30;
const POLL_MS = 100;

export class SimHeap implements Heap {
  /** The runtime, and the data of the application. */
  otherBytes: number;
  /** Number of collections that the host has asked for. */
  requested = 0;
  /** Set it before the host opens. */
  process?: NonNullable<Heap["process"]>;
  readonly #limitBytes: number;
  readonly #timers: Env["timers"];
  readonly #machines = new Map<MemoryReportingStateMachine, number>();
  readonly #listeners = new Set<(liveBytes: number) => void>();
  #collectedBytes = 0;
  #usedBytes = 0;

  constructor(timers: Env["timers"], limitBytes: number, otherBytes: number) {
    this.#timers = timers;
    this.#limitBytes = limitBytes;
    this.otherBytes = otherBytes;
    // Like V8, it collects by itself only when half of the remaining free space is used.
    timers.every(POLL_MS, () => this.usedBytes() >= (this.#collectedBytes + limitBytes) / 2 && this.#collect());
  }

  /** Counts the machines of the app until they are closed. */
  holding(app: App): App {
    if (app.kind !== "concurrent") throw new TypeError("only concurrent machines are supported");
    const create: typeof app.create = (shardId, replicaId) => {
      const machine = app.create(shardId, replicaId);
      if (machine instanceof Promise) throw new TypeError("only machines that are created synchronously are supported");
      const close = machine.close.bind(machine);
      machine.close = () => {
        this.#machines.delete(machine as MemoryReportingStateMachine);
        return close();
      };
      this.#machines.set(machine as MemoryReportingStateMachine, shardId);
      return machine;
    };
    return { ...app, create };
  }

  /** What the replica of this shard takes; 0 if there is none. */
  bytesOf(shardId: number): number {
    const machines = [...this.#machines].filter(([, id]) => id === shardId);
    return machines.reduce((sum, [machine]) => sum + ESTIMATE_ERROR * (machine[MEMORY_USE]?.().heapBytes ?? 0), 0);
  }

  get liveBytes(): number {
    return [...new Set(this.#machines.values())].reduce((sum, id) => sum + this.bytesOf(id), this.otherBytes);
  }

  limitBytes(): number {
    return this.#limitBytes;
  }

  /** What was freed stays as garbage until the next collection. */
  usedBytes(): number {
    this.#usedBytes = Math.max(this.#usedBytes, this.liveBytes);
    return this.#usedBytes;
  }

  collect(): void {
    this.requested += 1;
    this.#timers.after(COLLECTION_MS, () => this.#collect());
  }

  onCollected(call: (liveBytes: number) => void) {
    this.#listeners.add(call);
    return { cancel: () => void this.#listeners.delete(call) };
  }

  #collect(): void {
    this.#collectedBytes = this.liveBytes;
    this.#usedBytes = this.#collectedBytes;
    for (const call of this.#listeners) call(this.#collectedBytes);
  }
}
