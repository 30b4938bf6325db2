/** The answer of an operator's planner module for one shard. */

/**
 * Where the members of a shard should be, by host id. Each list has as many hosts as the shard has such members. An
 * absent field leaves these members, or the leadership, where they are.
 */
export interface ShardPlacement {
  readonly shardId: number;
  readonly voters?: readonly string[] | undefined;
  readonly nonVoters?: readonly string[] | undefined;
  readonly witnesses?: readonly string[] | undefined;
  /** The host of a voter. */
  readonly leader?: string | undefined;
  /** Shown in operations and events; at most 200 characters on one line. */
  readonly reason?: string | undefined;
}
