/** Data from which a leading master computes its answers. */
import type { Plan, PlanView } from "../plan/index.js";

export interface Leading {
  readonly view: PlanView;
  readonly plan: Plan;
}
