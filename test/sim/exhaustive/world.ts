/**
 * A small world whose states explore.ts visits: every order of elections, proposals, reads, membership changes,
 * deliveries, writes and crashes within bounds. Every message sent is kept for ever and may be delivered at any time,
 * any number of times, or never; this covers loss, duplication, delay and reordering. Much time passes between two
 * events, so no lease holds, and only the leader's heartbeat timer fires.
 *
 * Every state is checked for the invariants of the network below (R1, R4, R6–R10, R14) and for R2 (log matching), R3 (a
 * new leader holds every committed entry), R5 (a committed entry is durable on a quorum and has the leader's term) and
 * R16 (reads), and R12 (the quorums of consecutive memberships intersect).
 */

import type { RaftConfig, RaftRole } from "../../../nodehost/raft/types.js";
import { assert } from "../../../shared/assert.js";
import { type Message, MessageType } from "../../../shared/raft/message.js";
import type { Index, ReplicaId, Term } from "../../../shared/types/ids.js";
import type { ConfigChangeKind, JointPair, Membership } from "../../../shared/types/membership.js";
import { haveDisjointQuorums, isTextbookQuorum } from "../../kit/majority.js";
import { describeMessage } from "../../kit/raft/describe.js";
import { fingerprint } from "../../kit/raft/invariants.js";
import { members } from "../../kit/raft/raft-disk.js";
import { fillDisk, type InitialDisk } from "../../kit/raft/raft-logs.js";
import { membershipOf, Net, T, type TestNode } from "../../kit/raft/raft-net.js";

export interface WorldBounds {
  readonly disks: readonly InitialDisk[];
  /** The replicas with these ids are no voters at the start. All others that have a disk are. */
  readonly nonVotings?: readonly ReplicaId[];
  readonly witnesses?: readonly ReplicaId[];
  /** The world begins in this joint configuration. */
  readonly joint?: JointPair;
  /** This replica has won an election before the first event, and all members know that its entry is committed. */
  readonly leader?: ReplicaId;
  /** These members fail permanently before the first event. */
  readonly lost?: readonly ReplicaId[];
  readonly config?: Partial<RaftConfig>;
  /** Replicas that join later: they know the initial members, and their disk is empty. */
  readonly joining?: readonly ReplicaId[];
  /** Like `joining`, for witnesses. */
  readonly joiningWitnesses?: readonly ReplicaId[];
  /** No replica campaigns beyond this term. */
  readonly termMax: Term;
  readonly proposals?: number;
  readonly reads?: number;
  readonly crashes?: number;
  /** Only these replicas may crash; by default all. */
  readonly crashing?: readonly ReplicaId[];
  /** Number of heartbeat rounds of all leaders together; lost entries are sent again after one. */
  readonly heartbeats?: number;
  /** Each change is appended at most once, in any order, proposed by any leader. */
  readonly changes?: readonly (readonly [kind: ConfigChangeKind, id: ReplicaId, replaces?: ReplicaId])[];
  /** Number of leadership transfers, to any target. */
  readonly transfers?: number;
  /** Writes become durable by a separate event, at any later time. */
  readonly slowDisks?: boolean;
  /** Only these replicas may campaign; by default all. */
  readonly candidates?: readonly ReplicaId[];
  /** Maximum number of states; a run that reaches it was not exhaustive. */
  readonly statesMax: number;
}

/** Equal for states with the same possible futures. */
export interface Summary {
  readonly replicas: ReadonlyMap<ReplicaId, ReplicaSummary>;
  /** Everything that the checks and the bounds remember. */
  readonly history: string;
  readonly messages: ReadonlyMap<string, Message>;
}

export interface ReplicaSummary {
  /** The whole state of the replica and its disk. */
  readonly text: string;
  readonly alive: boolean;
  readonly role: RaftRole;
  readonly term: Term;
  readonly durableTerm: Term;
}

/** Roles in which an answer may still have an effect. (A heartbeat's answer also reaches a leader of a lower term.) */
const USEFUL_TO: Readonly<Partial<Record<MessageType, readonly RaftRole[]>>> = {
  [MessageType.VoteResp]: ["candidate"],
  [MessageType.ReplicateResp]: ["candidate", "leader"],
  [MessageType.HeartbeatResp]: ["candidate", "leader"],
};

/**
 * True if the message can never have an effect again: its receiver is lost, or it is for a candidate or leader of a term
 * in which its receiver is neither.
 */
export function isDead(m: Message, to: Omit<ReplicaSummary, "text"> | undefined): boolean {
  if (to?.alive !== true) return true;
  const roles = USEFUL_TO[m.type];
  if (roles === undefined || to.durableTerm < m.term) return false;
  return to.durableTerm > m.term || to.term !== m.term || !roles.includes(to.role);
}

export class World {
  readonly net: Net;
  /** The messages that the last event has sent. */
  sent: ReadonlyMap<string, Message> = new Map();
  readonly #bounds: WorldBounds;
  readonly #messages = new Map<string, Message>();
  /** Terms of all entries ever committed, by index. */
  readonly #committed: Term[] = [];
  /** The term in which the entry at each index was first committed. */
  readonly #committedIn: Term[] = [];
  readonly #commits = new Map<ReplicaId, Index>();
  readonly #leaders = new Map<Term, ReplicaId>();
  /** State before the last event, because applying entries may end a leadership and change the membership. */
  #before = new Map<ReplicaId, { readonly leads: boolean; readonly membership: Membership }>();
  /** Sequence of a read → the lowest index allowed in its answer. */
  readonly #floors = new Map<number, Index>();
  readonly #used = { proposals: 0, reads: 0, crashes: 0, heartbeats: 0, transfers: 0 };
  /** For each change that a leader has appended, the index and the term of its entry. */
  readonly #changesAt: string[] = [];

  constructor(bounds: WorldBounds) {
    this.#bounds = bounds;
    this.net = createNet(bounds);
    for (const node of this.net.nodes.values()) {
      node.slowDisk = bounds.slowDisks === true;
      for (let index = 1; index <= node.raft.commit; index++) this.#committed[index] = node.disk.term(index) ?? 0;
      this.#commits.set(node.id, node.raft.commit);
    }
    this.#settle();
  }

  /** All events that may happen next. */
  actions(): string[] {
    const b = this.#bounds;
    const actions: string[] = [];
    for (const { id, raft, unwritten, alive } of this.net.nodes.values()) {
      if (!alive) continue;
      const leads = raft.role === "leader";
      if (!leads && raft.term < b.termMax && (b.candidates ?? [id]).includes(id)) actions.push(`campaign ${id}`);
      if (unwritten.length > 0) actions.push(`persist ${id}`);
      if (this.#used.crashes < (b.crashes ?? 0) && (b.crashing ?? [id]).includes(id)) actions.push(`crash ${id}`);
      if (!leads) continue;
      if (this.#used.heartbeats < (b.heartbeats ?? 0)) actions.push(`heartbeat ${id}`);
      if (this.#used.proposals < (b.proposals ?? 0)) actions.push(`propose ${id}`);
      if (this.#used.reads < (b.reads ?? 0)) actions.push(`read ${id}`);
      for (const [i] of (b.changes ?? []).entries()) {
        if (this.#changesAt[i] === undefined) actions.push(`change ${id} ${i}`);
      }
      if (this.#used.transfers >= (b.transfers ?? 0)) continue;
      for (const to of this.net.nodes.keys()) if (to !== id) actions.push(`transfer ${id} ${to}`);
    }
    actions.push(...this.#messages.keys());
    return actions;
  }

  act(action: string): void {
    const { net } = this;
    // Longer than any lease or round trip.
    net.nowMs += 10 * T;
    for (const { id, raft } of net.nodes.values()) {
      this.#before.set(id, { leads: raft.role === "leader", membership: raft.membership });
    }
    const message = this.#messages.get(action);
    if (message !== undefined) net.deliver(message);
    else this.#actOf(action);
    this.#settle();
  }

  #actOf(action: string): void {
    const { net } = this;
    const [name, who, what] = action.split(" ");
    const node = net.node(Number(who));
    const { raft } = node;
    if (name === "campaign") raft.campaign(net.nowMs);
    else if (name === "heartbeat") {
      this.#used.heartbeats += 1;
      raft.tick(net.nowMs);
    } else if (name === "persist") {
      const later = node.unwritten.splice(1);
      net.flush(node.id);
      node.unwritten.push(...later);
    } else if (name === "propose") {
      this.#used.proposals += 1;
      net.propose(node.id, `p${this.#used.proposals}`);
    } else if (name === "read") {
      this.#used.reads += 1;
      this.#floors.set(net.read(node.id), this.#committed.length - 1);
    } else if (name === "change") {
      const [kind, id, replaces] = this.#bounds.changes?.[Number(what)] ?? ["remove", 0];
      const { last } = raft;
      // After the long pause every peer would be silent, and the leader would refuse most changes.
      for (const peer of raft.inspected.peers.values()) peer.lastContactMs = net.nowMs;
      net.change(node.id, kind, id, replaces);
      if (raft.last > last) this.#changesAt[Number(what)] = `${raft.last}/${raft.term}`;
    } else if (name === "transfer") {
      this.#used.transfers += 1;
      raft.transferLeadership(Number(what), net.nowMs);
    } else {
      assert(name === "crash", `no such action: ${action}`);
      this.#used.crashes += 1;
      net.restart(node.id);
      this.#commits.set(node.id, node.raft.commit);
    }
  }

  #settle(): void {
    const { net } = this;
    for (const node of net.nodes.values()) while (net.step(node));
    this.sent = new Map(net.messages.splice(0).map((m) => [describeMessage(m), m]));
    for (const [key, m] of this.sent) this.#messages.set(key, m);
    for (const [key, m] of this.#messages) if (isDead(m, positionOf(net.node(m.to)))) this.#messages.delete(key);
    for (const node of net.nodes.values()) this.#checkNode(node);
    this.#checkLogs();
  }

  #checkNode(node: TestNode): void {
    const { role, term, commit } = node.raft;
    for (let index = (this.#commits.get(node.id) ?? 0) + 1; index <= commit; index++) this.#checkCommit(node, index);
    this.#commits.set(node.id, commit);
    const [before, after] = [this.#before.get(node.id)?.membership, node.raft.membership];
    // Only a leader applies one change at a time, and it is the first to apply it.
    if (role === "leader" && before !== undefined && before !== after) {
      assert(!haveDisjointQuorums(before, after), `R12: the last two memberships of ${node.id} have disjoint quorums`);
    }
    for (const { key, index } of node.readStates.splice(0)) {
      const floor = this.#floors.get(key.sequence) ?? 0;
      assert(index >= floor, `R16: ${node.id} answers a read with ${index}, committed before it was ${floor}`);
    }
    if (role !== "leader" || this.#leaders.get(term) === node.id) return;
    this.#leaders.set(term, node.id);
    for (let index = 1; index < this.#committed.length; index++) {
      if ((this.#committedIn[index] ?? 0) >= term) continue;
      const own = termIn(node, index);
      assert(own === this.#committed[index], `R3: ${node.id} leads term ${term} with ${own} at ${index}`);
    }
  }

  #checkCommit(node: TestNode, index: Index): void {
    const term = termIn(node, index);
    const known = this.#committed[index];
    if (known !== undefined) {
      assert(known === term, `R4: ${node.id} commits ${index}/t${term}, it was ${index}/t${known}`);
      return;
    }
    this.#committed[index] = term;
    this.#committedIn[index] = node.raft.term;
    const before = this.#before.get(node.id);
    const leads = before?.leads === true || node.raft.role === "leader";
    assert(leads, `R5: ${node.id}, a ${node.raft.role}, is the first to commit ${index}`);
    const last = node.raft.commit;
    assert(termIn(node, last) === node.raft.term, `R5: ${node.id} commits ${last}, of an older term, by counting`);
    const holds = (id: ReplicaId) => this.net.nodes.get(id)?.disk.term(index) === term;
    // A membership change is committed by a quorum of the previous membership, so either membership counts.
    const enough = [before?.membership, node.raft.membership].some((m) => m && isTextbookQuorum(m, holds));
    assert(enough, `R5: ${node.id} commits ${index}, not durable on a quorum`);
  }

  /** R2: if two disks have the same term at an index, they are equal up to that index. */
  #checkLogs(): void {
    const nodes = [...this.net.nodes.values()];
    for (const [i, a] of nodes.entries()) {
      for (const b of nodes.slice(i + 1)) {
        let same = false;
        for (let index = Math.min(a.disk.last, b.disk.last); index > 0; index--) {
          const equal = a.disk.term(index) === b.disk.term(index);
          assert(equal || !same, `R2: ${a.id} and ${b.id} agree above ${index} and not there`);
          same ||= equal;
        }
      }
    }
  }

  summary(): Summary {
    const replicas = new Map<ReplicaId, ReplicaSummary>();
    for (const node of this.net.nodes.values()) {
      const { disk, raft, unwritten, membership } = node;
      const writes = unwritten.map((u) => `${u.hardState.term},${u.hardState.vote},${textOf(u.blocks)}`);
      const { term, vote, commit } = disk.hardState;
      const parts = [fingerprint(raft), `${term},${vote},${commit}`, textOf(disk.blocks), writes.join("/")];
      replicas.set(node.id, { ...positionOf(node), text: `${parts.join(";")};${membership.configChangeIndex}` });
    }
    const commits = [this.#committed, this.#committedIn];
    const history = [commits, [...this.#leaders], [...this.#floors.values()], this.#used, this.#changesAt];
    return { replicas, history: JSON.stringify(history), messages: this.#messages };
  }

  /** The leaders that have committed an entry of their term, each as "2 leads 1 2 3 4, 4 replaces 1". */
  *leaderships(): Generator<string> {
    for (const { id, raft } of this.net.nodes.values()) {
      if (raft.role !== "leader" || raft.commit < raft.inspected.termStart) continue;
      const { voters, witnesses, joint } = raft.membership;
      const pair = joint === undefined ? "" : `, ${joint.incoming} replaces ${joint.outgoing}`;
      yield `${id} leads ${[...voters.keys(), ...witnesses.keys()].sort().join(" ")}${pair}`;
    }
  }
}

function positionOf({ alive, raft, disk }: TestNode): Omit<ReplicaSummary, "text"> {
  return { alive, role: raft.role, term: raft.term, durableTerm: disk.hardState.term };
}

function createNet(bounds: WorldBounds): Net {
  const { disks, nonVotings = [], witnesses = [], joiningWitnesses = [], joint } = bounds;
  const voters = disks.map((_, i) => i + 1).filter((id) => !nonVotings.includes(id) && !witnesses.includes(id));
  const others = { nonVotings: members(nonVotings), witnesses: members(witnesses) };
  const base = membershipOf(voters, { ...others, ...(joint && { joint }) });
  const net = new Net({ voters: [], config: { preVote: false, checkQuorum: false, ...bounds.config } });
  for (const [i, initial] of disks.entries()) {
    net.add(i + 1, base, (disk) => {
      disk.witness = witnesses.includes(i + 1);
      fillDisk(disk, initial);
    });
  }
  for (const id of bounds.joining ?? []) net.add(id, base);
  for (const id of joiningWitnesses) net.add(id, base, (disk) => Object.assign(disk, { witness: true }));
  net.run();
  if (bounds.leader !== undefined) net.elect(bounds.leader);
  for (const id of bounds.lost ?? []) net.crash(id);
  return net;
}

function textOf(blocks: readonly { first: Index; last: Index; term: Term }[]): string {
  return blocks.map((b) => `${b.first}-${b.last}:${b.term}`).join(" ");
}

/** Term at `index` in the log as the replica sees it, including entries not yet durable. */
function termIn({ disk, unwritten }: TestNode, index: Index): Term {
  for (const update of unwritten.toReversed()) {
    const first = update.blocks[0]?.first;
    if (first === undefined || index < first) continue;
    return update.blocks.find((b) => b.first <= index && index <= b.last)?.term ?? 0;
  }
  return disk.term(index) ?? 0;
}
