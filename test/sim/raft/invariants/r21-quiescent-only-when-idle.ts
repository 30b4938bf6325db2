/**
 * R21: a shard is quiescent only while it has nothing to do. (a) A leader becomes quiescent only if its whole log is
 * committed and durable, it has told a quorum (itself included), and every member it told holds the same log. A
 * follower does so only if a Quiesce for its term and last index was sent to it. In both cases no membership change is
 * unapplied. (b) A quiescent node has no work and no timers. On waking a follower has a full election timeout, unless
 * it has evidence that its leader has failed (R36); a leader contacts every member by its next heartbeat, so that none waits for a pulse that will not come, and does not step
 * down before they had time to answer. quiescence.ts checks that a quiescent shard elects a new leader when its leader
 * is gone.
 */

import { MessageType } from "../../../../shared/raft/message.js";
import type { ReplicaId, Term, TimeMs } from "../../../../shared/types/ids.js";
import { roleOf } from "../../../../shared/types/membership.js";
import { isTextbookQuorum } from "../../../kit/majority.js";
import { unappliedChange } from "../changes.js";
import { type Invariant, type SimNode, Violation, type World } from "../model.js";

interface Life {
  quiesced: boolean;
  /** Time and term of the last time that a quiescent leader woke. */
  wokeMs: TimeMs;
  wokeTerm: Term;
  /** Members that the leader has not contacted since it woke, and whether a heartbeat was due since. */
  waiting: Set<ReplicaId>;
  overdue: boolean;
}

export function quiescentOnlyWhenIdle(world: World): Invariant {
  const lives = new Map<ReplicaId, Life>();
  /** Term and index of every Quiesce ever sent, by receiver. */
  const notified = new Set<string>();
  const lifeOf = (node: SimNode): Life => {
    let life = lives.get(node.id);
    if (life === undefined) {
      life = { quiesced: false, wokeMs: 0, wokeTerm: 0, waiting: new Set(), overdue: false };
      lives.set(node.id, life);
    }
    return life;
  };
  return {
    id: "R21",
    text: "a shard quiesces only with everything committed, durable and told, and whoever wakes has its time",
    onStart(node) {
      lives.delete(node.id);
    },
    onSend(node, message) {
      const isContact = message.type === MessageType.Heartbeat || message.type === MessageType.Replicate;
      if (isContact) lives.get(node.id)?.waiting.delete(message.to);
      if (message.type === MessageType.Quiesce) notified.add(`${message.to} ${message.term} ${message.index}`);
    },
    afterInput(node) {
      const { core } = node;
      if (core === undefined || world.options.quiesceAfterMs === 0) return;
      const life = lifeOf(node);
      const wasQuiesced = life.quiesced;
      life.quiesced = core.quiesced;
      if (core.quiesced) {
        if (!wasQuiesced && core.role === "leader") mayLead(world, node);
        else if (!wasQuiesced) mayFollow(node, notified);
        const change = wasQuiesced ? undefined : unappliedChange(world, node);
        if (change !== undefined)
          throw new Violation("R21", `node ${node.id} quiesces with the change ${change} unapplied`);
        isStill(node);
      } else if (wasQuiesced) {
        hasTime(node);
        if (core.role === "leader") {
          const waiting = new Set(node.pulse.notified);
          Object.assign(life, { wokeMs: node.clock(), wokeTerm: core.term, waiting, overdue: false });
        }
      }
    },
    afterOutput(node) {
      hasContacted(node, lifeOf(node));
    },
    afterTick(node) {
      const life = lives.get(node.id);
      const { core } = node;
      if (core === undefined || life === undefined || life.wokeTerm !== core.term) return;
      life.overdue = node.clock() >= life.wokeMs + world.options.heartbeatIntervalMs;
      hasContacted(node, life);
      if (core.role === "leader") return;
      if (node.clock() - life.wokeMs >= world.options.electionTimeoutMs) return;
      throw new Violation("R21", `leader ${node.id} woke at ${life.wokeMs} and gives up at ${node.clock()}`);
    },
  };
}

function hasContacted({ core, id }: SimNode, life: Life): void {
  if (!life.overdue || core?.role !== "leader" || core.term !== life.wokeTerm || core.quiesced || core.hasOutput)
    return;
  for (const member of life.waiting) {
    if (roleOf(core.membership, member) === undefined) continue;
    throw new Violation("R21", `leader ${id} woke at ${life.wokeMs} and has not contacted ${member}`);
  }
}

function mayLead(world: World, node: SimNode): void {
  const { core, view, disk } = node;
  if (core === undefined) return;
  const who = `leader ${node.id} quiesces`;
  const { notified } = node.pulse;
  if (!isTextbookQuorum(core.membership, (id) => id === node.id || notified.has(id))) {
    throw new Violation("R21", `${who} without a quorum`);
  }
  if (core.commit !== view.last || disk.log.last !== view.last) {
    throw new Violation("R21", `${who} with commit ${core.commit}, durable ${disk.log.last} of ${view.last}`);
  }
  for (const id of notified) {
    const other = world.node(id)?.disk;
    if (other === undefined || roleOf(core.membership, id) === undefined) continue;
    if (other.hardState.term > core.term) continue;
    if (other.log.last !== view.last || other.log.term(view.last) !== view.term(view.last)) {
      throw new Violation("R21", `${who} at ${view.last} while ${id} is at ${other.log.last}`);
    }
  }
}

function mayFollow(node: SimNode, notified: ReadonlySet<string>): void {
  const { core } = node;
  if (core === undefined) return;
  if (notified.has(`${node.id} ${core.term} ${core.last}`)) return;
  throw new Violation("R21", `node ${node.id} quiesces in term ${core.term} at ${core.last}, which nobody told it`);
}

function isStill(node: SimNode): void {
  const { core, disk, view } = node;
  if (core === undefined) return;
  const who = `node ${node.id} (${core.role}) is quiescent`;
  if (core.role !== "leader" && core.role !== "follower") throw new Violation("R21", who);
  if (core.commit !== core.last) throw new Violation("R21", `${who} with commit ${core.commit}, last ${core.last}`);
  if (disk.log.last !== view.last) throw new Violation("R21", `${who} with durable ${disk.log.last} of ${view.last}`);
  if (disk.hardState.term !== core.term) throw new Violation("R21", `${who}: its term is not durable`);
  if (core.role === "leader" && core.status().transferTarget !== 0) throw new Violation("R21", `${who} hands over`);
  if (Number.isFinite(core.deadlineMs)) throw new Violation("R21", `${who} has a timer`);
}

function hasTime(node: SimNode): void {
  const { core, world } = node;
  if (core === undefined || !core.membership.voters.has(node.id)) return;
  // R36 checks when a succession may begin, and the timer of a successor.
  if (Number.isFinite(core.successorExpectedMs)) return;
  const { electionTimeoutMs, heartbeatIntervalMs } = world.options;
  const leftMs = core.deadlineMs - node.clock();
  const fits = core.role === "leader" ? leftMs <= heartbeatIntervalMs : leftMs >= electionTimeoutMs;
  if (!fits) throw new Violation("R21", `node ${node.id} (${core.role}) wakes with ${leftMs} ms until its next act`);
}
