/**
 * Public interface of master/api: the gRPC admin service of a master, and the code that calls the master's planner
 * module.
 */
export { type AdminService, startAdminService } from "./admin-service.js";
export { PlannerModulePoller, type PlannerModuleRunner } from "./planner/module-poller.js";
