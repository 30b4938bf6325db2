/**
 * Attacks a leader's lease. Some voters are cut off from the leader until they campaign. Then the rest of the quorum,
 * with whose help the leader keeps renewing its lease, is restarted or told to campaign.
 */
import type { SimNode, World } from "./model.js";
import type { Prng } from "./prng.js";
import { EventKind } from "./queue.js";

export class LeaseTroubles {
  readonly #world: World;
  readonly #random: Prng;

  constructor(world: World, random: Prng) {
    this.#world = world;
    this.#random = random;
  }

  act(): void {
    const { ledger, network, options, trace, now } = this.#world;
    const r = this.#random;
    const leader = this.#world.leader();
    const T = options.electionTimeoutMs;
    const others = [...ledger.membership.voters.keys()].filter((id) => id !== leader?.id);
    if (leader === undefined || others.length < 2) return;
    // The most voters that the leader can lose and still renew its lease.
    const apart = new Set(shuffled(others, r).slice(0, Math.floor(others.length / 2)));
    trace.note(now, leader.id, EventKind.Nemesis, `cut off from ${[...apart].join(",")}`);
    for (const id of apart) {
      network.cut(leader.id, id);
      network.cut(id, leader.id);
    }
    const rest = others.filter((id) => !apart.has(id));
    this.#later(T + r.int(T), () => this.#disturb(rest));
    this.#later(2 * T + r.int(2 * T), () => network.heal());
  }

  #disturb(ids: readonly number[]): void {
    const r = this.#random;
    for (const id of ids) {
      const node = this.#world.node(id);
      if (node?.core === undefined) continue;
      if (r.chance(0.6)) this.#restart(node);
      else {
        node.core.campaign(node.clock());
        node.touched();
      }
    }
  }

  #restart(node: SimNode): void {
    node.crash("lease");
    this.#later(1 + this.#random.int(3), () => {
      if (!node.retired && node.refused === undefined) node.start();
    });
  }

  #later(delayMs: number, call: () => void): void {
    this.#world.after(delayMs, EventKind.Nemesis, undefined, () => {
      if (this.#world.faults) call();
    });
  }
}

function shuffled(ids: readonly number[], r: Prng): number[] {
  return ids
    .map((id) => ({ id, at: r.float() }))
    .sort((a, b) => a.at - b.at)
    .map(({ id }) => id);
}
