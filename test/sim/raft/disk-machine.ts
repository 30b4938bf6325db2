/**
 * The on-disk state machine of a simulated node: a digest over the applied entries and the index of the last one. Like
 * a real database it may persist states without being asked: a crash keeps any one whole state since the last sync, so
 * the machine is often ahead of the recorded snapshot. The object outlives crashes, as the disk does.
 */
import type { Index } from "../../../shared/types/ids.js";
import { mix, type Prng } from "./prng.js";

/** State of a machine; immutable. */
export interface MachineContent {
  readonly index: Index;
  readonly digest: number;
}

/** With more unsynced states than this, the oldest ones count as synced. */
const STATES_MAX = 512;

export class ModelMachine {
  #now: MachineContent = { index: 0, digest: 0 };
  /** States that a crash may leave, oldest first. The first one is durable since the last sync. */
  #possible: MachineContent[] = [this.#now];

  get content(): MachineContent {
    return this.#now;
  }

  update(index: Index, fingerprint: number): void {
    this.#become({ index, digest: mix(mix(this.#now.digest, index), fingerprint) });
  }

  /** Replaces the state by another one, which is not durable yet. */
  recover(content: MachineContent): void {
    this.#become(content);
  }

  /** Completes a sync that began at state `content`: a crash cannot leave an older state. */
  synced(content: MachineContent): void {
    const at = this.#possible.lastIndexOf(content);
    if (at > 0) this.#possible = this.#possible.slice(at);
  }

  crash(random: Prng): void {
    // Half of the crashes keep the oldest or the newest state, because these extremes find more bugs.
    const among = random.chance(0.5) ? this.#possible : [this.#possible[0], this.#possible.at(-1)];
    this.#now = random.pick(among) ?? this.#now;
    this.#possible = [this.#now];
  }

  #become(content: MachineContent): void {
    this.#now = content;
    this.#possible.push(content);
    if (this.#possible.length > STATES_MAX) this.#possible.splice(0, STATES_MAX / 2);
  }
}
