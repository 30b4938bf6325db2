/** Exports of this folder: calls to the masters, names of shards and hosts, and replies as plain objects. */

export { type MasterCallOptions, MasterCallSender } from "./calls.js";
export { type ChangedShard, changeShards, type ShardSelection } from "./change-many.js";
export { INITIAL_SHARD_DEFAULTS, MEMBER_FIELDS, membersToWire } from "./members.js";
export { localUserAtHostname, lookUpHostIds, lookUpShardId, type MastersCaller } from "./names.js";
export * from "./views.js";
