/** The planner's latest input and result, from which the leading master answers admin requests. */
import type { Plan, PlanView } from "../plan/index.js";

export interface LeaderState {
  readonly view: PlanView;
  readonly plan: Plan;
}
