/**
 * A program's choice of a shard's leader. The replica that transferred the leadership reports the choice to the
 * masters, so that leader balancing does not undo it.
 */
import type { ReplicaId, Term, TimeMs } from "../../../shared/types/ids.js";
import type { RequestState } from "./requests.js";

/** How long a choice is reported. */
const LIFETIME_MS = 600_000;

/** A leader transfer that a program has requested from this replica while it was the leader of `fromTerm`. */
export interface LeaderChoice {
  readonly request: RequestState;
  readonly target: ReplicaId;
  readonly fromTerm: Term;
  readonly atMs: TimeMs;
}

/**
 * Returns the replica that was chosen to lead in `term`, or undefined. The choice counts before its transfer has ended,
 * because the new leader's report may reach the masters before this replica has heard from that leader.
 */
export function chosenLeaderOf(choice: LeaderChoice | undefined, term: Term, nowMs: TimeMs): ReplicaId | undefined {
  if (choice === undefined || nowMs >= choice.atMs + LIFETIME_MS) return undefined;
  const { leader, error } = choice.request.outcome ?? {};
  return error?.outcome !== "rejected" && term === (leader?.term ?? choice.fromTerm + 1) ? choice.target : undefined;
}
