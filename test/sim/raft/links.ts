/** State of the links between nodes, one per direction: open, cut, or clogged. */
import type { ReplicaId } from "../../../shared/types/ids.js";
import { NODES_MAX } from "./model.js";

const SIDE = NODES_MAX + 1;

export class Links {
  readonly #cut = new Uint8Array(SIDE * SIDE);
  /** Time until which a clogged link holds messages back. */
  readonly #cloggedUntil = new Float64Array(SIDE * SIDE);

  cut(from: ReplicaId, to: ReplicaId): void {
    this.#cut[from * SIDE + to] = 1;
  }

  mend(from: ReplicaId, to: ReplicaId): void {
    this.#cut[from * SIDE + to] = 0;
  }

  isCut(from: ReplicaId, to: ReplicaId): boolean {
    return this.#cut[from * SIDE + to] === 1;
  }

  clog(from: ReplicaId, to: ReplicaId, untilMs: number): void {
    const link = from * SIDE + to;
    this.#cloggedUntil[link] = Math.max(this.#cloggedUntil[link] ?? 0, untilMs);
  }

  /** Arrival time of a message that would arrive at `atMs` without the clog. */
  arrival(from: ReplicaId, to: ReplicaId, atMs: number): number {
    return Math.max(atMs, this.#cloggedUntil[from * SIDE + to] ?? 0);
  }

  heal(): void {
    this.#cut.fill(0);
    this.#cloggedUntil.fill(0);
  }
}
