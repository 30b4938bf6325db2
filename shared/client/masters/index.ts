/** Exports of this folder: calls to the masters, names of shards and hosts, and replies as plain objects. */

export { type MasterCallOptions, MasterCallSender } from "./call-sender.js";
export { type ChangedShard, type ShardSelection, updateSelectedShards } from "./change-many.js";
export { INITIAL_SHARD_DEFAULTS, MEMBER_AND_PLACEMENT_FIELDS, membersAndPlacementToWire } from "./members.js";
export { type CallMastersFunction, localUserAtHostname, lookUpHostIds, lookUpShardId } from "./names.js";
export * from "./views.js";
