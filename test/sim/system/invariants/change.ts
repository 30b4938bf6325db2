/** Applies a master's request to a membership. */
import type { HostAction } from "../../../../shared/types/host-request.js";
import type { Membership } from "../../../../shared/types/membership.js";

/**
 * The membership after the request. Undefined if the request has no effect, because it is no membership change or was
 * meant for another membership.
 */
export function applied(m: Membership, action: HostAction): Membership | undefined {
  if (!("configChangeIndex" in action) || action.configChangeIndex !== m.configChangeIndex) return undefined;
  const { replicaId } = action;
  const voters = new Map(m.voters);
  const nonVotings = new Map(m.nonVotings);
  const witnesses = new Map(m.witnesses);
  voters.delete(replicaId);
  nonVotings.delete(replicaId);
  witnesses.delete(replicaId);
  if (action.kind === "addNonVoting") nonVotings.set(replicaId, action.target);
  else if (action.kind === "addWitness") witnesses.set(replicaId, action.target);
  else if (action.kind === "promote") voters.set(replicaId, action.target);
  const replaces = "replaces" in action ? action.replaces : undefined;
  const isOfPair = replicaId === m.joint?.outgoing || replicaId === m.joint?.incoming;
  const kept = action.kind === "remove" && isOfPair ? undefined : m.joint;
  const joint = replaces === undefined ? kept : { outgoing: replaces, incoming: replicaId };
  return { ...m, voters, nonVotings, witnesses, joint };
}
