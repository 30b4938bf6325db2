/**
 * Faults at the moments where they find most bugs. A node loses power at a named point of a turn, or crashes, freezes
 * or is isolated just as it saves a snapshot, compacts its log, evicts a session or handles a membership change. In a
 * siege a node that votes, appends, leads, commits or transfers leadership does not crash but freezes or is isolated.
 */
import type { Fault } from "./fault-counts.js";
import type { AmbushPort, CrashPointNumber, Occasion, Siege, SimNode, World } from "./model.js";
import type { Prng } from "./prng.js";
import { EventKind } from "./queue.js";

const CRASH_POINTS = [1, 2, 3, 4, 5, 6] as const;

export class Ambush implements AmbushPort {
  readonly #world: World;
  readonly #random: Prng;
  readonly #sieges: Prng;
  /** Probability of a crash at each crash point; the slot is the number of the point. */
  readonly #points: readonly number[];
  /** Highest index at which each (occasion, node) pair was already seen. */
  readonly #newest = new Map<string, number>();
  readonly #chances: Readonly<Record<Occasion, number>>;

  constructor(world: World, random: Prng) {
    this.#world = world;
    this.#random = random;
    this.#sieges = world.stream(19);
    const { options } = world;
    this.#points = [0, ...CRASH_POINTS.map((point) => options[`crashPoint${point}`])];
    const { onSnapshotPhase, onCompaction, onSessionEvict, onConfChange } = options;
    this.#chances = {
      atSnapshot1: onSnapshotPhase,
      atSnapshot2: onSnapshotPhase,
      atSnapshot3: onSnapshotPhase,
      atSnapshot4: onSnapshotPhase,
      atSnapshot5: onSnapshotPhase,
      atCompaction: onCompaction,
      atEviction: onSessionEvict,
      atChangeProposed: onConfChange,
      atChangeAppended: onConfChange,
      atChangeCommitted: onConfChange,
      atChangeApplied: onConfChange,
    };
  }

  at(point: CrashPointNumber): boolean {
    const { faults, ledger } = this.#world;
    if (!faults || !this.#random.chance(this.#points[point] ?? 0)) return false;
    ledger.faults.add(`crashPoint${point}`);
    return true;
  }

  crashAt(point: CrashPointNumber, node: SimNode): boolean {
    if (!this.at(point)) return false;
    this.#world.nemesis.crash(node, `at point ${point} of a turn`);
    return true;
  }

  /** With the occasion's probability, crashes, freezes or isolates the node 0 to 2 ms later. */
  occasion(node: SimNode, occasion: Occasion): void {
    const { faults, ledger } = this.#world;
    const r = this.#random;
    if (!faults || this.#seenBefore(node, occasion) || !r.chance(this.#chances[occasion])) return;
    const fault: Fault = occasion;
    ledger.faults.add(fault);
    const attack = r.pick(["crash", "crash", "freeze", "isolate"]);
    this.#world.after(r.int(3), EventKind.Nemesis, node, () => {
      if (attack === "crash") this.#world.nemesis.crash(node, occasion);
      else this.#besiege(node, attack === "freeze", r, occasion);
    });
  }

  siege(node: SimNode, siege: Siege): void {
    const { faults, ledger, options } = this.#world;
    const r = this.#sieges;
    if (!faults || options[siege] === 0 || !r.chance(options[siege])) return;
    const freezes = r.chance(0.5);
    ledger.faults.add(siege);
    ledger.faults.add(freezes ? "siegeFreezes" : "siegeIsolations");
    this.#world.after(r.int(3), EventKind.Nemesis, node, () => this.#besiege(node, freezes, r, siege));
  }

  /** Entries that are applied again after a restart do not count as a new occasion. */
  #seenBefore(node: SimNode, occasion: Occasion): boolean {
    if (occasion !== "atChangeCommitted" && occasion !== "atChangeApplied") return false;
    const index = occasion === "atChangeApplied" ? node.applier.applied : (node.core?.commit ?? 0);
    const slot = `${occasion} ${node.id}`;
    if (index <= (this.#newest.get(slot) ?? 0)) return true;
    this.#newest.set(slot, index);
    return false;
  }

  #besiege(node: SimNode, freezes: boolean, r: Prng, why: string): void {
    const { network, now, trace, options } = this.#world;
    const forMs = r.int(4 * options.electionTimeoutMs);
    const what = freezes ? "freeze" : "isolate";
    trace.note(now, node.id, EventKind.Nemesis, `${what} for ${forMs} ms (${why})`);
    if (freezes) node.frozenUntil = Math.max(node.frozenUntil, now + forMs);
    else network.isolate(node.id, forMs);
  }
}
