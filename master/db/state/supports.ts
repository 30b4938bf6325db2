/**
 * Decides which newer commands and rules may be used in shard 0. A master that does not know a command would refuse an
 * entry that the other masters apply, and its state would differ permanently.
 *
 * To add a command, add a row with its kind to FEATURES (shared/types/features.ts). Store.propose then refuses the
 * command below that feature level. Code that has a fallback, or wants to explain the refusal, calls `supports` first.
 */
import { OpError } from "../../../shared/errors.js";
import { FEATURES, type Feature, FIRST_LEVEL_REQUIRING_HOSTS, versionOfLevel } from "../../../shared/types/features.js";
import type { MasterView } from "./state.js";

type Levelled = Pick<MasterView, "featureLevel">;

/**
 * True if the feature level allows the feature. Then every master supports the feature, and a master that does not
 * support it cannot join.
 */
export function supports(state: Levelled, feature: Feature): boolean {
  return state.featureLevel >= FEATURES[feature];
}

/** Throws DL_ERR_VERSION if the feature level is too low for this kind of command. */
export function checkSupported(state: Levelled, kind: string): void {
  if (!isFeature(kind) || supports(state, kind)) return;
  const version = versionOfLevel(FEATURES[kind]);
  const what = `${kind} needs feature level ${FEATURES[kind]}, ${state.featureLevel} is in force`;
  const hosts =
    FEATURES[kind] < FIRST_LEVEL_REQUIRING_HOSTS ? "" : " and hosts, or in a new deployment wait until a host is up";
  throw new OpError("DL_ERR_VERSION", `${what}: install version ${version} or later on all masters${hosts}`);
}

function isFeature(name: string): name is Feature {
  return Object.hasOwn(FEATURES, name);
}
