/**
 * Tells nodes that another node's host has failed, as a transport does. True evidence follows a crash, but reaches each
 * node at another time or never, and may overtake the last messages of the crashed node. False evidence is about a
 * running node, mostly the leader, and reaches any subset of the others.
 */
import type { ReplicaId } from "../../../shared/types/ids.js";
import type { EvidencePort, SimNode, World } from "./model.js";
import type { Prng } from "./prng.js";
import { EventKind } from "./queue.js";

export class Evidence implements EvidencePort {
  readonly #world: World;
  readonly #random: Prng;

  constructor(world: World, random: Prng) {
    this.#world = world;
    this.#random = random;
  }

  begin(): void {
    const world = this.#world;
    const { falseEvidenceEveryMs } = world.options;
    if (falseEvidenceEveryMs === 0) return;
    world.after(1 + this.#random.exponential(falseEvidenceEveryMs), EventKind.Nemesis, undefined, () => {
      if (!world.faults) return;
      this.#accuse();
      this.begin();
    });
  }

  crashed(node: SimNode): void {
    const { evidenceChance } = this.#world.options;
    if (evidenceChance > 0) this.#spread(node.id, evidenceChance, "trueEvidence");
  }

  #accuse(): void {
    const r = this.#random;
    const running = this.#world.running();
    if (running.length === 0) return;
    const accused = (r.chance(0.8) ? this.#world.leader() : undefined) ?? r.pick(running);
    this.#spread(accused.id, r.chance(0.3) ? 1 : r.float(), "falseEvidence");
  }

  #spread(member: ReplicaId, chance: number, fault: "trueEvidence" | "falseEvidence"): void {
    const world = this.#world;
    const r = this.#random;
    for (const node of world.running()) {
      if (node.id === member || !r.chance(chance)) continue;
      const delayMs = r.int(r.chance(0.7) ? 10 : world.options.electionTimeoutMs);
      world.after(delayMs, EventKind.Nemesis, node, () => {
        world.ledger.faults.add(fault);
        world.trace.note(world.now, node.id, EventKind.Nemesis, `has evidence that ${member} has failed`);
        world.checks.evidence(node, member);
        node.core?.memberFailed(member, node.clock());
        node.touched();
      });
    }
  }
}
