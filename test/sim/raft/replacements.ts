/**
 * The operator who replaces voters and witnesses by joint consensus. It begins, finishes and abandons replacements, and
 * makes mistakes that must be refused without any effect: invalid pairs, and third changes during a joint configuration.
 */
import { EntryType } from "../../../shared/raft/block.js";
import { encodeConfigChange } from "../../../shared/raft/membership-codec.js";
import type { ReplicaId } from "../../../shared/types/ids.js";
import { type ConfigChangeKind, isInJointPair, type JointPair, roleOf } from "../../../shared/types/membership.js";
import { NODES_MAX, type SimNode, type World } from "./model.js";
import type { Prng } from "./prng.js";
import { freshId } from "./witnesses.js";

type Change = readonly [kind: ConfigChangeKind, replicaId: ReplicaId | undefined, replaces?: ReplicaId | undefined];

export class Replacements {
  readonly #world: World;
  readonly #random: Prng;
  #newWitness: ReplicaId | undefined;

  constructor(world: World, random: Prng) {
    this.#world = world;
    this.#random = random;
  }

  act(node: SimNode): void {
    const { ledger, repair } = this.#world;
    const r = this.#random;
    // While a replica is lost only repair.ts changes the membership.
    if (repair.needed) return;
    const { joint, configChangeIndex } = ledger.membership;
    if (joint !== undefined && r.chance(0.15)) {
      node.desk.transfer(r.pick([joint.outgoing, joint.incoming]));
      return;
    }
    const [kind, replicaId, replaces] = joint === undefined ? this.#drawBeginning() : this.#drawDuring(joint);
    if (replicaId === undefined) return;
    const target = kind === "remove" ? "" : `host-${replicaId}`;
    const expectedConfigChangeIndex = r.chance(0.5) ? configChangeIndex : 0;
    const change = { kind, replicaId, target, replaces, expectedConfigChangeIndex, bootstrap: false };
    node.desk.propose(EntryType.ConfigChange, [encodeConfigChange(change)]);
  }

  #drawBeginning(): Change {
    const r = this.#random;
    const { voters, nonVotings, witnesses } = this.#world.ledger.membership;
    if (r.chance(0.15)) return this.#drawInvalidPair();
    if (witnesses.size > 0 && r.chance(0.4)) return ["addWitness", this.#startWitness(), this.#any(witnesses.keys())];
    if (nonVotings.size === 0) return ["addNonVoting", freshId(this.#world)];
    const leader = r.chance(0.3) ? this.#world.leader()?.id : undefined;
    return ["addVoter", this.#any(nonVotings.keys()), leader ?? this.#any(voters.keys())];
  }

  #drawInvalidPair(): Change {
    const { voters, nonVotings, witnesses, removed } = this.#world.ledger.membership;
    const [voter, nonVoting, fresh] = [this.#any(voters.keys()), this.#any(nonVotings.keys()), freshId(this.#world)];
    return this.#random.pick<Change>([
      ["addVoter", nonVoting, this.#any([...witnesses.keys(), ...nonVotings.keys(), ...removed])],
      ["addVoter", fresh, voter],
      ["addVoter", voter, voter],
      ["addWitness", fresh, voter],
      ["addNonVoting", fresh, voter],
      ["remove", voter, this.#any(voters.keys())],
    ]);
  }

  #drawDuring(joint: JointPair): Change {
    const r = this.#random;
    if (r.chance(this.#world.options.replaceEnd)) return ["remove", r.chance(0.65) ? joint.outgoing : joint.incoming];
    const { voters, nonVotings, witnesses } = this.#world.ledger.membership;
    const third = this.#any([...voters.keys(), ...witnesses.keys()].filter((id) => !isInJointPair({ joint }, id)));
    const [nonVoting, fresh] = [this.#any(nonVotings.keys()), freshId(this.#world)];
    return r.pick<Change>([
      ["remove", third],
      ["addVoter", nonVoting ?? fresh],
      ["addVoter", nonVoting, this.#any(voters.keys())],
      witnesses.size > 0 ? ["addWitness", fresh] : ["remove", third],
      // Changes of non-voting members stay allowed.
      nonVoting === undefined ? ["addNonVoting", fresh] : ["remove", nonVoting],
    ]);
  }

  /**
   * Returns a witness that runs but is no member yet. Its id is the highest free one, because the other operators take
   * the lowest, and a change that they have proposed for it may still be applied.
   */
  #startWitness(): ReplicaId | undefined {
    const world = this.#world;
    const { membership } = world.ledger;
    const known = this.#newWitness;
    if (known !== undefined && roleOf(membership, known) === undefined && !membership.removed.has(known)) return known;
    const free = Array.from({ length: NODES_MAX }, (_, i) => i + 1).filter((id) => world.node(id) === undefined);
    this.#newWitness = free.slice(1).at(-1);
    if (this.#newWitness !== undefined) world.ensureNode(this.#newWitness, true);
    return this.#newWitness;
  }

  #any(ids: Iterable<ReplicaId>): ReplicaId | undefined {
    const all = [...ids];
    return all.length === 0 ? undefined : this.#random.pick(all);
  }
}
