/** The condition of one member of a shard. member-facts.ts derives it. */
import type { ApplyTrouble } from "../../../shared/types/replica-report.js";

export type MemberCondition =
  /** The member runs, and the shard's leader hears from it. */
  | "running"
  /** The member's host reports it as running, but no leader confirms that. */
  | "unconfirmed"
  /** The member's host is alive and has its data, but the replica does not run. */
  | "stopped"
  /** The member's host is alive, but does not have the member's data. */
  | "absent"
  /** The member's host has a new data set, so the member's data is gone. */
  | "wiped"
  /** The data directory of the member's host is an old copy, or is used by two processes. */
  | "refused"
  /** The member's host reports a fault that keeps the replica from running. */
  | "faulty"
  /** The member's host is silent, but the silence is still too short for the member to count as lost. */
  | "silent"
  /** The member's host is Down, and the shard's leader does not hear from the member either. */
  | "down"
  /** An operator has removed the member's host. */
  | "removed"
  /** The member's host is silent and in maintenance. */
  | "maintenance"
  /** The member's state differs from the majority's (see quarantine.ts). */
  | "diverged";

/**
 * True if the member currently applies no entries or serves no requests. False for a member that is merely slow, and
 * for a member that still serves although its data is damaged.
 */
export function isNotApplyingOrServing({ trouble }: { readonly trouble?: ApplyTrouble | undefined }): boolean {
  return trouble !== undefined && trouble.kind !== "slow" && trouble.servesOn !== true;
}
