/**
 * R16: the index of a linearizable read is at least the commit index when the read began. Unless the leader reads by
 * lease, a quorum has confirmed it by answering a heartbeat round that began after the leader received the read.
 */

import { MessageType } from "../../../../shared/raft/message.js";
import type { RequestKey } from "../../../../shared/types/ids.js";
import { isTextbookQuorum } from "../../../kit/majority.js";
import { keyNumber } from "../machine.js";
import { type Invariant, type SimNode, Violation, type World } from "../model.js";
import { leaseOf } from "../options-protocol.js";

/** The messages of one leader in one term. */
interface Leadership {
  readonly term: number;
  /** Highest heartbeat round sent. */
  sent: number;
  /** Highest round that each peer answered, counting only delivered answers. */
  readonly answered: Map<number, number>;
  /** For each read, the highest round sent and the membership at its arrival. */
  readonly asked: Map<number, { readonly round: number; readonly configChangeIndex: number }>;
}

export function readsAreFresh(world: World): Invariant {
  const leaderships = new Map<number, Leadership>();
  const current = (node: SimNode): Leadership => {
    const term = node.core?.term ?? 0;
    const known = leaderships.get(node.id);
    if (known?.term === term) return known;
    const fresh: Leadership = { term, sent: 0, answered: new Map(), asked: new Map() };
    leaderships.set(node.id, fresh);
    return fresh;
  };
  const asked = (node: SimNode, key: RequestKey): void => {
    if (node.core?.role !== "leader") return;
    const now = current(node);
    const { configChangeIndex } = node.core.membership;
    const number = keyNumber(key);
    if (!now.asked.has(number)) now.asked.set(number, { round: now.sent, configChangeIndex });
  };
  const mustBeConfirmed = (node: SimNode, key: RequestKey): void => {
    // A leader with a lease answers without a confirming round; R24 covers that.
    if (node.core?.role !== "leader" || leaseOf(world.options, node.id)) return;
    const { membership } = node.core;
    const now = current(node);
    const request = now.asked.get(keyNumber(key));
    if (request === undefined || request.configChangeIndex !== membership.configChangeIndex) return;
    const hasConfirmed = (id: number): boolean => id === node.id || (now.answered.get(id) ?? 0) > request.round;
    if (isTextbookQuorum(membership, hasConfirmed)) return;
    const confirmed = [...world.nodes.keys()].filter(hasConfirmed);
    throw new Violation("R16", `leader ${node.id} answers read ${key.sequence}, confirmed only by ${confirmed}`);
  };
  return {
    id: "R16",
    text: "ReadIndex ≥ every index committed before the read began, given by a confirmed leader",
    onRead: asked,
    onSend(node, message) {
      if (message.type === MessageType.Heartbeat) {
        const now = current(node);
        if (message.term === now.term && message.round > now.sent) now.sent = message.round;
      } else if (message.type === MessageType.ReadIndexResp && message.index > 0) {
        mustBeConfirmed(node, message.key);
      }
    },
    onDeliver(node, message) {
      if (message.type === MessageType.ReadIndex) asked(node, message.key);
      if (message.type !== MessageType.HeartbeatResp || message.term !== node.core?.term) return;
      const { answered } = current(node);
      if (message.round > (answered.get(message.from) ?? 0)) answered.set(message.from, message.round);
    },
    onReadState(node, read) {
      const floor = world.workload.readFloor.get(keyNumber(read.key));
      if (floor === undefined || read.key.replicaId !== node.id || read.key.incarnation !== node.incarnation) {
        throw new Violation("R16", `node ${node.id} got a read nobody asked for (sequence ${read.key.sequence})`);
      }
      if (read.index < floor) {
        throw new Violation("R16", `node ${node.id} may answer a read at ${read.index}, committed before it: ${floor}`);
      }
      if (read.index > world.ledger.commit) {
        throw new Violation("R16", `node ${node.id} got read index ${read.index}, committed is ${world.ledger.commit}`);
      }
      mustBeConfirmed(node, read.key);
    },
  };
}
