/** Options of asynchronous calls. */
export interface CallOptions {
  /** Time limit in milliseconds. Default 10,000. */
  readonly timeoutMs?: number;
  /** Cancels the call. A command that was already sent may still take effect. */
  readonly signal?: AbortSignal;
  /** The caller can turn to another host, so the call waits for no stalled replica and no leader transfer. @internal */
  readonly isRemote?: boolean;
}

/** Options of a read. */
export interface ReadOptions extends CallOptions {
  /**
   * Allows an answer that lacks the writes of the last milliseconds. A replica then needs a round of messages only once
   * in this time. Default 0: the answer has every write that was acknowledged before the read.
   */
  readonly maxAgeMs?: number;
}

/** Options of a proposal. */
export interface ProposalOptions extends CallOptions {
  /** Makes `committed` of the request resolve at the commit, also on a host that was opened without `notifyCommit`. */
  readonly notifyCommit?: boolean;
  /** The caller has made sure that the command adds nothing, which its bytes may not show. @internal */
  readonly onlyDeletes?: boolean;
  /** Only the local replica may append the command, as the leader of this term. @internal */
  readonly leaderTerm?: number;
}
