/** Exports of this folder: calls to the masters, names of shards and hosts, and replies as plain objects. */

export { type MasterCallOptions, MasterCalls } from "./calls.js";
export { type ChangedShard, changeShards, type ShardSelection } from "./change-many.js";
export { INITIAL_SHARD_DEFAULTS, MEMBER_FIELDS, membersToWire } from "./members.js";
export { callerName, hostIdsOf, type MastersCaller, shardIdOf } from "./names.js";
export * from "./views.js";
