/**
 * Link faults (clogged, flapping, cut one by one and restored in another order) and clock faults (jumps, standstills).
 */
import type { ReplicaId } from "../../../shared/types/ids.js";
import type { SimNode, World } from "./model.js";
import { usesLeases } from "./options-protocol.js";
import type { Prng } from "./prng.js";
import { EventKind } from "./queue.js";

export class LinkNemesis {
  readonly #world: World;
  readonly #random: Prng;

  constructor(world: World, random: Prng) {
    this.#world = world;
    this.#random = random;
  }

  begin(): void {
    const { clogEveryMs, flapEveryMs, swizzleEveryMs, clockJumpEveryMs } = this.#world.options;
    this.#every(clogEveryMs, () => this.#clog());
    this.#every(flapEveryMs, () => this.#flap());
    this.#every(swizzleEveryMs, () => this.#swizzle());
    // Leases are only safe with clocks that keep their rate, so clocks do not jump in runs with leases.
    if (!usesLeases(this.#world.options)) this.#every(clockJumpEveryMs, () => this.#jump());
  }

  #every(meanMs: number, call: () => void): void {
    if (meanMs === 0) return;
    this.#world.after(1 + this.#random.exponential(meanMs), EventKind.Nemesis, undefined, () => {
      if (!this.#world.faults) return;
      call();
      this.#every(meanMs, call);
    });
  }

  /** Calls later, unless faults have ended by then. */
  #later(delayMs: number, call: () => void): void {
    this.#world.after(delayMs, EventKind.Nemesis, undefined, () => {
      if (this.#world.faults) call();
    });
  }

  #someone(): SimNode | undefined {
    const running = this.#world.running();
    const leader = this.#world.leader();
    if (leader !== undefined && this.#random.chance(0.5)) return leader;
    return running.length === 0 ? undefined : this.#random.pick(running);
  }

  /** Both directions of every link of the node. */
  #linksOf(node: SimNode): [ReplicaId, ReplicaId][] {
    const links: [ReplicaId, ReplicaId][] = [];
    for (const id of this.#world.nodes.keys()) {
      if (id !== node.id) links.push([id, node.id], [node.id, id]);
    }
    return links;
  }

  #clog(): void {
    const { now, network, trace, options, ledger } = this.#world;
    const node = this.#someone();
    const r = this.#random;
    if (node === undefined) return;
    const all = this.#linksOf(node);
    const links = r.chance(0.5) || all.length === 0 ? all : [r.pick(all)];
    const forMs = r.logRange(1, 8 * options.electionTimeoutMs);
    trace.note(now, node.id, EventKind.Nemesis, `${links.length} links clog for ${forMs} ms`);
    ledger.faults.add("clogs");
    for (const [from, to] of links) network.clog(from, to, now + forMs);
  }

  #flap(): void {
    const { now, network, trace, options, ledger } = this.#world;
    const node = this.#someone();
    const r = this.#random;
    if (node === undefined) return;
    trace.note(now, node.id, EventKind.Nemesis, "its links flap");
    ledger.faults.add("flaps");
    let at = 0;
    for (let rounds = r.range(2, 12); rounds > 0; rounds--) {
      const cutMs = r.logRange(1, options.electionTimeoutMs);
      this.#later(at, () => network.isolate(node.id, cutMs));
      at += cutMs + r.logRange(1, options.electionTimeoutMs);
    }
  }

  #swizzle(): void {
    const { now, network, trace, options, ledger } = this.#world;
    const node = this.#someone();
    const r = this.#random;
    if (node === undefined) return;
    trace.note(now, node.id, EventKind.Nemesis, "its links go one by one");
    ledger.faults.add("swizzles");
    const stepMs = r.logRange(1, options.electionTimeoutMs);
    let at = 0;
    for (const [from, to] of this.#shuffled(this.#linksOf(node))) {
      this.#later(at, () => network.cut(from, to));
      at += r.int(stepMs + 1);
    }
    for (const [from, to] of this.#shuffled(this.#linksOf(node))) {
      this.#later(at, () => network.mend(from, to));
      at += r.int(stepMs + 1);
    }
  }

  #shuffled<T>(items: T[]): T[] {
    for (let i = items.length - 1; i > 0; i--) {
      const other = this.#random.int(i + 1);
      const [a, b] = [items[i], items[other]];
      if (a === undefined || b === undefined) continue;
      items[i] = b;
      items[other] = a;
    }
    return items;
  }

  #jump(): void {
    const { options, ledger, now } = this.#world;
    const node = this.#someone();
    if (node === undefined || node.frozenUntil > now) return;
    const byMs = 1 + this.#random.int(options.clockJumpMs);
    const ahead = this.#random.chance(0.5);
    ledger.faults.add(ahead ? "clockJumps" : "clockHalts");
    node.jumpClock(ahead ? byMs : -byMs);
  }
}
