/**
 * A model of the heartbeats between hosts that watch over quiescent shards, reduced to one shard. Each node sends every
 * other one a pulse with the number of its start and the term in which it leads the receiver while quiescent. Three
 * things wake the shard: silence, a new start, and a claimed term that differs from the receiver's twice in a row.
 * Pulses are lost, delayed and reordered like messages. None are sent if `quiesceAfterMs` is 0.
 */

import type { MemberHostLiveness } from "../../../nodehost/raft/types.js";
import type { ReplicaId, Term, TimeMs } from "../../../shared/types/ids.js";
import { roleOf } from "../../../shared/types/membership.js";
import type { Pulse, PulsePort, SimNode, World } from "./model.js";
import { EventKind } from "./queue.js";

interface Heard {
  /** 0 = no pulse received from this node yet. */
  epoch: number;
  atMs: TimeMs;
  silent: boolean;
}

/** Sends and receives the pulses of one node, from one start to the next. */
export class PulseWatch implements PulsePort {
  readonly #node: SimNode;
  readonly #everyMs: number;
  readonly #heard = new Map<ReplicaId, Heard>();
  /** Members that this leader told to become quiescent. */
  #notified = new Set<ReplicaId>();
  /**
   * Nodes whose last pulse did not match. One mismatch proves nothing: in the simulator a pulse can overtake the
   * message that explains it, which it cannot on a real connection.
   */
  readonly #doubted = new Set<ReplicaId>();
  #lastMs: TimeMs;

  constructor(node: SimNode) {
    this.#node = node;
    this.#everyMs = Math.ceil(node.world.options.electionTimeoutMs / 5);
    this.#lastMs = node.clock();
  }

  begin(): void {
    const { world } = this.#node;
    if (world.options.quiesceAfterMs === 0) return;
    world.after(this.#everyMs, EventKind.Pulse, this.#node, () => {
      this.#beat();
      this.begin();
    });
  }

  get notified(): ReadonlySet<ReplicaId> {
    return this.#notified;
  }

  #hostOf(id: ReplicaId): MemberHostLiveness {
    const heard = this.#heard.get(id);
    if (heard === undefined || heard.silent || this.#node.clock() - heard.atMs >= this.#timeoutMs) return "silent";
    return heard.epoch === 0 ? "heard" : "watching";
  }

  /** A leader that may become quiescent does so instead of sending another heartbeat. */
  tryQuiesce(): void {
    const { core, world } = this.#node;
    if (core?.role !== "leader" || world.options.quiesceAfterMs === 0) return;
    const notified = new Set([...this.#heard.keys()].filter((id) => this.#hostOf(id) === "watching"));
    if (!core.quiesce(this.#node.clock(), (id) => this.#hostOf(id))) return;
    this.#notified = notified;
    world.ledger.rests += 1;
  }

  get #timeoutMs(): number {
    return this.#node.world.options.electionTimeoutMs;
  }

  #beat(): void {
    const node = this.#node;
    const { core, world } = node;
    if (core === undefined) return;
    const nowMs = node.clock();
    if (nowMs - this.#lastMs > 2 * this.#everyMs) for (const heard of this.#heard.values()) heard.atMs = nowMs;
    this.#lastMs = nowMs;
    for (const [id, heard] of this.#heard) {
      if (heard.silent || nowMs - heard.atMs <= this.#timeoutMs + 2 * this.#everyMs) continue;
      heard.silent = true;
      this.#lost(id);
    }
    const leads = core.quiesced && core.role === "leader";
    for (const to of world.nodes.keys()) {
      if (to === node.id) continue;
      const claim = leads && this.#notified.has(to) ? core.term : 0;
      const pulse = { from: node.id, epoch: node.epoch, claim };
      world.network.carry(node.id, to, (receiver) => receiver.pulse?.onPulse(pulse));
    }
    node.touched();
  }

  /**
   * Any message proves that its sender is alive, so a follower that is told to become quiescent has heard its leader.
   */
  onMessage(from: ReplicaId): void {
    const heard = this.#heard.get(from);
    const atMs = this.#node.clock();
    if (heard === undefined) this.#heard.set(from, { epoch: 0, atMs, silent: false });
    else Object.assign(heard, { atMs, silent: false });
  }

  /** The host of `id` is silent or was restarted. */
  #lost(id: ReplicaId): void {
    const { core } = this.#node;
    if (core === undefined) return;
    const nowMs = this.#node.clock();
    if (core.role === "leader") core.wake(nowMs);
    else if (core.leaderId === id && core.quiesced) {
      this.#node.world.checks.evidence(this.#node, id);
      core.leaderGone(nowMs);
    }
  }

  onPulse(pulse: Pulse): void {
    const node = this.#node;
    const { core } = node;
    if (core === undefined) return;
    const nowMs = node.clock();
    const { from, epoch, claim } = pulse;
    const heard = this.#heard.get(from);
    if (heard !== undefined && epoch < heard.epoch) return;
    this.#heard.set(from, { epoch, atMs: nowMs, silent: false });
    if (heard !== undefined && heard.epoch !== 0 && epoch > heard.epoch) this.#lost(from);
    if (core.role === "leader" && this.#notified.has(from)) core.heardAtRest(from, nowMs);
    // The member is reachable (again) and does not know that the others are quiescent.
    const member = roleOf(core.membership, from) !== undefined;
    if (member && core.role === "leader" && !this.#notified.has(from)) core.wake(nowMs);
    const believed = core.quiesced && core.role === "follower" && core.leaderId === from ? core.term : 0;
    if (believed === claim) {
      this.#doubted.delete(from);
      if (claim !== 0) core.heardAtRest(from, nowMs);
    } else if (this.#doubted.delete(from)) this.#differ(from, believed, claim);
    else this.#doubted.add(from);
    node.touched();
  }

  #differ(leader: ReplicaId, believed: Term, claim: Term): void {
    const node = this.#node;
    if (believed !== 0) node.core?.wake(node.clock());
    if (claim === 0) return;
    node.world.network.carry(node.id, leader, (receiver) => {
      const { core } = receiver;
      if (core?.quiesced !== true || core.role !== "leader" || core.term !== claim) return;
      core.wake(receiver.clock());
      receiver.touched();
    });
  }
}

/** True if every member is quiescent. */
export function allQuiesced(world: World): boolean {
  for (const node of world.nodes.values()) {
    if (roleOf(world.ledger.membership, node.id) !== undefined && node.core?.quiesced !== true) return false;
  }
  return true;
}
