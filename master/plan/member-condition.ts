/** The condition of one member of a shard. member-facts.ts derives it. */
import type { ApplyTrouble } from "../../shared/types/control.js";

export type MemberCondition =
  /** The member runs, and its leader hears from it. */
  | "running"
  /** Its host reports it as running, but no leader confirms it. */
  | "unconfirmed"
  /** Its host is alive and has its data, but the replica does not run. */
  | "stopped"
  /** Its host is alive and has no data of it. */
  | "absent"
  /** The data set of its host was replaced. */
  | "wiped"
  /** The directory of its host is an old copy, or is used twice. */
  | "refused"
  /** Its host reports a fault that keeps it from running. */
  | "faulty"
  /** Its host is silent, but not long enough for the member to be lost. */
  | "silent"
  /** Its host is Down, and the shard's leader does not hear from the member either. */
  | "down"
  /** An operator removed its host. */
  | "removed"
  /** Its host is silent and in maintenance. */
  | "maintenance"
  /** Its state differs from the majority's (see quarantine.ts). */
  | "diverged";

/**
 * True if the member currently applies or serves nothing. False for a slow member, and for a damaged one that still
 * serves.
 */
export function makesNoProgress({ trouble }: { readonly trouble?: ApplyTrouble | undefined }): boolean {
  return trouble !== undefined && trouble.kind !== "slow" && trouble.servesOn !== true;
}
