/** Data from which a leading master computes its answers. */
import type { Plan, PlanView } from "../plan/index.js";

export interface LeaderState {
  readonly view: PlanView;
  readonly plan: Plan;
}
