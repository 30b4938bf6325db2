/**
 * R29: a leader that runs without check-quorum and has lost its quorum sends no entries: they would keep followers from
 * electing another leader (P17). The leader must notice at its first tick after an election timeout plus two heartbeat
 * intervals without a quorum; after waking from quiescence the time starts again. Messages prepared before that tick
 * may still go out, because a frozen leader learns the time before it collects its output.
 */

import { MessageType } from "../../../../shared/raft/message.js";
import type { ReplicaId, TimeMs } from "../../../../shared/types/ids.js";
import { isTextbookQuorum } from "../../../kit/majority.js";
import { type Invariant, type SimNode, Violation, type World } from "../model.js";
import { protocolConfig } from "../options-protocol.js";

export function cutOffLeadersAreSilent(world: World): Invariant {
  const { electionTimeoutMs, heartbeatIntervalMs } = world.options;
  /** Leaders that must have noticed the loss, and whether they took an output since. */
  const cutOff = new Map<ReplicaId, { turned: boolean }>();
  const quiesced = new Set<ReplicaId>();
  const wokeMs = new Map<ReplicaId, TimeMs>();
  const hears = (node: SimNode, withinMs: number): boolean => {
    const status = node.core?.status();
    if (status?.role !== "leader") return true;
    const sinceMs = node.clock() - withinMs;
    if ((wokeMs.get(node.id) ?? sinceMs) > sinceMs) return true;
    const heard = status.peers.filter((peer) => peer.lastContactMs >= sinceMs).map((peer) => peer.replicaId);
    return isTextbookQuorum(status.membership, (id) => id === node.id || heard.includes(id));
  };
  return {
    id: "R29",
    text: "a leader that lost its quorum feeds nobody",
    onStart(node) {
      cutOff.delete(node.id);
      quiesced.delete(node.id);
      wokeMs.delete(node.id);
    },
    onLeader(node) {
      cutOff.delete(node.id);
    },
    afterInput(node) {
      if (node.core?.quiesced === true) quiesced.add(node.id);
      else if (quiesced.delete(node.id)) wokeMs.set(node.id, node.clock());
      if (cutOff.has(node.id) && hears(node, electionTimeoutMs)) cutOff.delete(node.id);
    },
    afterTick(node) {
      if (node.core?.role !== "leader" || cutOff.has(node.id)) return;
      if (protocolConfig(world.options, node.id).checkQuorum) return;
      if (!hears(node, electionTimeoutMs + 2 * heartbeatIntervalMs)) cutOff.set(node.id, { turned: false });
    },
    afterOutput(node) {
      const since = cutOff.get(node.id);
      if (since !== undefined) since.turned = true;
    },
    onSend(node, message) {
      if (message.type !== MessageType.Replicate || cutOff.get(node.id)?.turned !== true) return;
      throw new Violation("R29", `leader ${node.id} lost its quorum and feeds ${message.to}`);
    },
  };
}
