/**
 * R36: evidence that a member has failed acts only on the node that has it.
 * (a) A node begins a succession only on its own evidence about its own leader, and only with pre-vote and check-quorum.
 * (b) A follower that has heard its leader within an election timeout grants no pre-vote until it has evidence itself.
 * (c) Evidence leaves a lease promise as it is.
 * (d) Evidence takes effect: a follower forgets its leader, a voter campaigns within two heartbeat intervals per voter
 *     unless it stands back for another, and a leader stops handing over to the failed member.
 */
import { type Message, MessageType } from "../../../../shared/raft/message.js";
import type { ReplicaId, TimeMs } from "../../../../shared/types/ids.js";
import { type Invariant, type SimNode, Violation, type World } from "../model.js";
import { protocolConfig } from "../options-protocol.js";

interface Life {
  successorExpectedMs: TimeMs;
  /** The evidence of the current input, and what the node must do about it. */
  input: { readonly member: ReplicaId; readonly succeeds: boolean; readonly promisedUntilMs: TimeMs } | undefined;
  /** Pre-vote requests, as "candidate term", that the node must ignore for now, and those that it may grant. */
  readonly ignored: Set<string>;
  readonly grantable: Set<string>;
}

export function evidenceStaysLocal(world: World): Invariant {
  const lives = new Map<ReplicaId, Life>();
  return {
    id: "R36",
    text: "evidence of a failure moves only the node that has it, and breaks no promise",
    onStart(node) {
      const successorExpectedMs = Number.NEGATIVE_INFINITY;
      lives.set(node.id, { successorExpectedMs, input: undefined, ignored: new Set(), grantable: new Set() });
    },
    onEvidence({ core, id }, member) {
      const life = lives.get(id);
      if (core === undefined || life === undefined) return;
      const { preVote, checkQuorum } = protocolConfig(world.options, id);
      const succeeds = preVote && checkQuorum && core.role === "follower" && core.leaderId === member;
      life.input = { member, succeeds, promisedUntilMs: core.promisedUntilMs };
      if (!succeeds) return;
      if (core.quiesced) world.ledger.faults.add("successionsOfQuiescent");
      for (const request of life.ignored) life.grantable.add(request);
    },
    onDeliver(node, message) {
      if (message.type !== MessageType.PreVote) return;
      lives.get(node.id)?.[isSticky(node, message) ? "ignored" : "grantable"].add(`${message.from} ${message.term}`);
    },
    onSend(node, message) {
      if (message.type !== MessageType.PreVoteResp || !message.granted) return;
      if (lives.get(node.id)?.grantable.has(`${message.to} ${message.term}`) === true) return;
      throw new Violation("R36", `node ${node.id} hears its leader, and grants ${message.to} a pre-vote`);
    },
    afterInput(node) {
      const life = lives.get(node.id);
      if (node.core === undefined || life === undefined) return;
      const { successorExpectedMs } = node.core;
      const hasBegun = successorExpectedMs > life.successorExpectedMs;
      const { input } = life;
      life.successorExpectedMs = successorExpectedMs;
      life.input = undefined;
      if (hasBegun && input?.succeeds !== true) {
        throw new Violation("R36", `node ${node.id} begins a succession without evidence that allows it`);
      }
      if (input !== undefined) hasActed(node, input);
    },
  };
}

function isSticky(node: SimNode, { from }: Message): boolean {
  const { core, world } = node;
  if (core?.role !== "follower" || core.leaderId === 0 || core.leaderId === from) return false;
  return node.clock() - core.leaderContactMs < world.options.electionTimeoutMs;
}

function hasActed(node: SimNode, { member, succeeds, promisedUntilMs }: NonNullable<Life["input"]>): void {
  const { core, world, id } = node;
  if (core === undefined) return;
  const who = `node ${id} has evidence against ${member}`;
  if (core.promisedUntilMs < promisedUntilMs) throw new Violation("R36", `${who}, and withdraws its lease promise`);
  if (core.transferTarget === member) throw new Violation("R36", `${who}, and keeps handing over to it`);
  if (!succeeds) return;
  world.ledger.faults.add("successions");
  if (promisedUntilMs > node.clock()) world.ledger.faults.add("successionsUnderLease");
  if (node.witness) world.ledger.faults.add("successionsOfWitnesses");
  if (core.leaderId === member) throw new Violation("R36", `${who}, and still follows it`);
  const { voters } = core.membership;
  // A voter that may not campaign yet, or is the only one left, is on its ordinary election timer again.
  if (!voters.has(id) || core.role === "candidate" || core.counters.campaignsSkipped > 0) return;
  const waitMs = core.deadlineMs - Math.max(node.clock(), promisedUntilMs);
  const standBackSteps = 3;
  if (waitMs <= Math.max(voters.size, standBackSteps) * 2 * world.options.heartbeatIntervalMs) return;
  throw new Violation("R36", `${who}, and waits ${waitMs} ms to campaign`);
}
