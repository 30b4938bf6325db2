/** Exports of this folder: calls to the masters, names of shards and hosts, and replies as plain objects. */
export { callerName } from "./caller.js";
export { type MasterCallOptions, MasterCalls } from "./calls.js";
export { type ChangedShard, changeShards, type ShardSelection } from "./change-many.js";
export { INITIAL_DEFAULTS, MEMBER_FIELDS, membersToWire } from "./members.js";
export { type Ask, hostIdsOf, shardIdOf } from "./names.js";
export type { Planner, PlannerInput } from "./planner.js";
export * from "./views.js";
