/** The answer of an operator's planner module for one shard. */

/**
 * Where the members of a shard should be, by host id. Each list must have one host for every member of that kind. If a
 * field is absent, those members, or the leadership, stay where they are.
 */
export interface ShardPlacement {
  readonly shardId: number;
  readonly voters?: readonly string[] | undefined;
  readonly nonVoters?: readonly string[] | undefined;
  readonly witnesses?: readonly string[] | undefined;
  /** The host that should lead the shard. It must be the host of a voter. */
  readonly leader?: string | undefined;
  /** The reason for this placement, which is shown in operations and events. At most 200 characters, on one line. */
  readonly reason?: string | undefined;
}
