/** What the failover benchmark needs of a system with three servers. */

export const FAULTS = ["kill", "crash", "freeze", "transfer"] as const;
export type Fault = (typeof FAULTS)[number];

/** One kind of call. */
export interface Lane {
  readonly shardIds: readonly number[];
  /** A write adds 1 to a counter of its shard. */
  readonly isWrite: boolean;
  call(shardId: number): Promise<unknown>;
}

/** The server that a fault is about to hit. */
export interface Victim {
  /** The shards that it leads. */
  readonly shardIds: readonly number[];
  inflict(fault: Fault): Promise<void> | void;
  /** Brings the server back. */
  recover(fault: Fault): Promise<void> | void;
}

export interface Subject {
  readonly lanes: readonly Lane[];
  /** Waits until all servers take part, spreads the leaders, and chooses a server that leads. */
  nextVictim(): Promise<Victim>;
  /** The number of writes that the shard has applied. */
  countWrites(shardId: number): Promise<number>;
}
