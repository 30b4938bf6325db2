/** Public interface of master/api: the gRPC admin service of a master, and the calls of its planner module. */
export { type AdminService, startAdminService } from "./admin-service.js";
export { PlannerModulePoller, type PlannerRunner } from "./planner/planner-rounds.js";
