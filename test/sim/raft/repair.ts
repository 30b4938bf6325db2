/**
 * The operator of a run. It removes a replica that can never run again (its disk is damaged, lost or stale) by a
 * membership change and adds a new one, as the master does with real hosts. Until then there are no other membership
 * changes and no other damage: the fault budget is a minority at a time (storage-nemesis.ts).
 */
import { EntryType } from "../../../shared/raft/block.js";
import { encodeConfigChange } from "../../../shared/raft/membership-codec.js";
import type { ReplicaId } from "../../../shared/types/ids.js";
import { type ConfigChange, isInJointPair, type Membership } from "../../../shared/types/membership.js";
import { isTextbookQuorum } from "../../kit/majority.js";
import { NODES_MAX, type RepairPort, type SimNode, type World } from "./model.js";
import type { Prng } from "./prng.js";
import { EventKind } from "./queue.js";

export class Repair implements RepairPort {
  readonly #world: World;
  readonly #random: Prng;
  /** Lost replica → its replacement. */
  readonly #successors = new Map<ReplicaId, ReplicaId>();
  #armed = false;

  constructor(world: World, random: Prng) {
    this.#world = world;
    this.#random = random;
  }

  get needed(): boolean {
    return this.#members().some((node) => node.refused !== undefined || node.disk.damaged !== undefined);
  }

  /** No replica that can still run could be elected, so the shard must stop. */
  get hopeless(): boolean {
    if (!this.#canServe(this.#world.ledger.membership, undefined)) return true;
    return this.#views().every((membership) => !this.#canServe(membership, undefined));
  }

  /**
   * True if the shard could continue without `node`. Membership changes take effect at apply, so the quorum must hold
   * in the view of each replica, not only in the newest membership. In a shard with witnesses no voter may be lost: it
   * may be the only one that holds committed entries, or become so when its damage is noticed.
   */
  canDoWithout(node: SimNode): boolean {
    if (this.#able().some(forgetsMembers)) return false;
    return [this.#world.ledger.membership, ...this.#views()].every((membership) => {
      const needed = membership.witnesses.size > 0 && membership.voters.has(node.id);
      return !needed && this.#canServe(membership, node);
    });
  }

  /**
   * True if some voter could win an election, judging by the logs on the disks. A node that never started has an empty
   * log.
   */
  #canServe(membership: Membership, without: SimNode | undefined): boolean {
    const { voters, witnesses } = membership;
    const able = [...voters.keys(), ...witnesses.keys()].filter((id) => {
      const node = this.#world.node(id);
      // A replica that was removed and has stopped does not vote either.
      return node !== without && node?.refused === undefined && (node?.retired !== true || node.alive);
    });
    const canWin = (id: ReplicaId): boolean =>
      isTextbookQuorum(membership, (other) => able.includes(other) && this.#isUpToDate(id, other));
    return able.some((id) => voters.has(id) && canWin(id));
  }

  #isUpToDate(candidate: ReplicaId, voter: ReplicaId): boolean {
    const [a, b] = [this.#lastOf(candidate), this.#lastOf(voter)];
    return a.term > b.term || (a.term === b.term && a.index >= b.index);
  }

  #lastOf(id: ReplicaId): { readonly term: number; readonly index: number } {
    const log = this.#world.node(id)?.disk.log;
    return { term: log?.term(log.last) ?? 0, index: log?.last ?? 0 };
  }

  /** The memberships that the voters able to run have applied. */
  #views(): Membership[] {
    return this.#able()
      .map((node) => node.membership)
      .filter((membership) => membership.voters.size > 0);
  }

  #able(): SimNode[] {
    return this.#members().filter((node) => node.refused === undefined);
  }

  /** Starts periodic repair, because a replica refused to run. */
  begin(): void {
    if (this.#armed) return;
    this.#armed = true;
    const { electionTimeoutMs } = this.#world.options;
    this.#world.after(1 + this.#random.int(electionTimeoutMs), EventKind.Nemesis, undefined, () => {
      this.#armed = false;
      this.#act();
      if (this.needed) this.begin();
    });
  }

  #members(): SimNode[] {
    const { voters, nonVotings, witnesses } = this.#world.ledger.membership;
    const ids = [...voters.keys(), ...nonVotings.keys(), ...witnesses.keys()];
    return ids.map((id) => this.#world.node(id)).filter((node) => node !== undefined);
  }

  #act(): void {
    const lost = this.#members().find((node) => node.refused !== undefined);
    const leader = this.#world.leader();
    if (lost === undefined || leader === undefined) return;
    const { voters, witnesses, joint } = this.#world.ledger.membership;
    const r = this.#random;
    if (joint !== undefined) {
      // No other change of the votes is accepted until the joint configuration has ended.
      const replicaId = isInJointPair({ joint }, lost.id) ? lost.id : r.pick([joint.outgoing, joint.incoming]);
      this.#propose(leader, { kind: "remove", replicaId, target: "" });
      return;
    }
    const successor = this.#successors.get(lost.id) ?? this.#freshId();
    if (successor !== undefined && this.#world.node(successor) === undefined && r.chance(0.5)) {
      this.#successors.set(lost.id, successor);
      const like = voters.has(lost.id) ? "addVoter" : witnesses.has(lost.id) ? "addWitness" : "addNonVoting";
      const kind = r.chance(0.5) ? like : "addNonVoting";
      this.#propose(leader, { kind, replicaId: successor, target: `host-${successor}` });
    } else this.#propose(leader, { kind: "remove", replicaId: lost.id, target: "" });
  }

  #propose(leader: SimNode, change: Pick<ConfigChange, "kind" | "replicaId" | "target">): void {
    const full: ConfigChange = { ...change, expectedConfigChangeIndex: 0, bootstrap: false };
    leader.desk.propose(EntryType.ConfigChange, [encodeConfigChange(full)]);
  }

  #freshId(): ReplicaId | undefined {
    for (let id = 1; id <= NODES_MAX; id++) {
      if (this.#world.node(id) === undefined && !this.#world.ledger.membership.removed.has(id)) return id;
    }
    return undefined;
  }
}

/** True if a crash would revert the node's membership: its durable commit index is below the last applied change. */
function forgetsMembers({ membership, disk }: SimNode): boolean {
  const known = Math.max(disk.hardState.commit, disk.snapshot?.index ?? 0);
  return membership.configChangeIndex > known;
}
