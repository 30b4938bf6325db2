/** The current view of the deployment and the latest plan, from which the leading master answers admin requests. */
import type { Plan, PlanView } from "../plan/index.js";

export interface LeadingMasterState {
  readonly view: PlanView;
  readonly plan: Plan;
}
