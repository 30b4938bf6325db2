/** Interface of the planner module that an operator gives to the masters (setting `planner`). */
import type { ShardPlacement } from "../../types/placement.js";
import type { ManagedHost, ManagedShard } from "./views.js";

/** The deployment as a planner sees it. */
export interface PlannerInput {
  /** All hosts, also those that are down. */
  readonly hosts: readonly ManagedHost[];
  /** The shards with the rule `balance=planner`. */
  readonly shards: readonly ManagedShard[];
}

/**
 * The export `plan` of a planner module. The leading master calls it every few seconds, in a separate process, and
 * takes the safe steps towards its latest answer. A shard that the answer omits stays where it is.
 */
export type Planner = (input: PlannerInput) => readonly ShardPlacement[] | Promise<readonly ShardPlacement[]>;
