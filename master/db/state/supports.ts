/**
 * Decides which newer commands and rules may be used in shard 0. If a master did not know a command, it would refuse
 * that log entry while the other masters apply it. That master's state would then differ permanently.
 *
 * To add a command, add a row with its kind to REQUIRED_FEATURE_LEVELS (shared/types/features.ts). Store.propose then
 * refuses the command below that feature level. Call `isFeatureEnabled` first if your code has a fallback, or needs to
 * explain the refusal.
 */
import { OpError } from "../../../shared/errors.js";
import { type Feature, REQUIRED_FEATURE_LEVELS, versionOfLevel } from "../../../shared/types/features.js";
import type { MasterStateView } from "./state.js";

type Levelled = Pick<MasterStateView, "featureLevel">;

/**
 * True if the feature level allows the feature. Then every master supports the feature, and a master that does not
 * support it cannot join.
 */
export function isFeatureEnabled(state: Levelled, feature: Feature): boolean {
  return state.featureLevel >= REQUIRED_FEATURE_LEVELS[feature];
}

/** Throws DL_ERR_VERSION if the feature level is too low for this kind of command. */
export function checkCommandFeatureLevel(state: Levelled, kind: string): void {
  if (!isFeature(kind) || isFeatureEnabled(state, kind)) return;
  const version = versionOfLevel(REQUIRED_FEATURE_LEVELS[kind]);
  const what = `${kind} needs feature level ${REQUIRED_FEATURE_LEVELS[kind]}, ${state.featureLevel} is in force`;
  throw new OpError("DL_ERR_VERSION", `${what}: install version ${version} or later on all masters and hosts`);
}

function isFeature(name: string): name is Feature {
  return Object.hasOwn(REQUIRED_FEATURE_LEVELS, name);
}
