/**
 * The line of a plan that says why a command needs to be forced. The masters' client returns a plan as a list of lines,
 * so the beginning of this line is part of the admin protocol. The masters of all releases write it, and it must not change.
 */

const REFUSED = "refused: ";

/** Returns the line that names the risk `against`, or no line if that is empty. */
export function riskLines(against: string, isForced: boolean): string[] {
  return against === "" ? [] : [`${isForced ? "forced despite this risk: " : REFUSED}${against}`];
}

/** True if the plan of a dry run says that the masters would refuse the command. */
export function isRefusedPlan(plan: readonly string[]): boolean {
  return plan.some((line) => line.startsWith(REFUSED));
}
