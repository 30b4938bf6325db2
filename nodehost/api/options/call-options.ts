/** The options of the calls of a host. */
import { ANY, BOOLEAN, CALL_RULES, internal, NUMBER, OptionTable } from "../../../shared/input/option-table.js";

/** Options of asynchronous calls. */
export interface CallOptions {
  /** Time limit in milliseconds. Default 10,000. */
  readonly timeoutMs?: number;
  /** Cancels the call. A command that was already sent may still take effect. */
  readonly signal?: AbortSignal;
  /**
   * True if the caller can retry on another host, as a network client or any caller of an object can. The call then
   * fails instead of waiting for a stalled replica or for the end of a leader transfer. @internal
   */
  readonly isRemote?: boolean;
  /** True if the masters request this leader transfer. Balancing may then move the new leader again. @internal */
  readonly isPlanned?: boolean;
  /** True for a read that a sealed shard answers too, because it serves an export or the shard's upkeep. @internal */
  readonly readsSealed?: boolean;
}

/** Options of a read. */
export interface ReadOptions extends CallOptions {
  /**
   * Allows an answer that lacks the writes of the last `maxAgeMs` milliseconds. The replica then has to confirm its
   * read index with the other members only once in this time. Default 0: the answer has every write that was
   * acknowledged before the read.
   */
  readonly maxAgeMs?: number;
  /**
   * True if the caller can get this answer from any replica. A replica that is not ready then refuses the read while
   * another voter is ready. @internal
   */
  readonly anyReplica?: boolean;
}

/** Options of a proposal. */
export interface ProposalOptions extends CallOptions {
  /**
   * Resolves the request's `committed` promise when the command is committed, even if the host was opened without
   * `notifyCommit`.
   */
  readonly notifyCommit?: boolean;
  /**
   * True if the caller has verified that the command adds no data beyond a little bookkeeping, so that the command is
   * allowed even when only deletions are accepted. The host cannot always tell from the command's bytes whether it adds
   * data. @internal
   */
  readonly onlyDeletes?: boolean;
  /** If set, the command is appended only if the local replica is the leader in this term. @internal */
  readonly leaderTerm?: number;
}

/** Checks `CallOptions`. The calls of objects pass on their own options, which also have `lookUp`. */
export const HOST_CALL_OPTIONS = new OptionTable<CallOptions & { lookUp?: unknown }>({
  ...CALL_RULES,
  isRemote: internal(BOOLEAN),
  isPlanned: internal(BOOLEAN),
  readsSealed: internal(BOOLEAN),
  lookUp: internal(ANY),
});
/** Checks `ReadOptions`. */
export const READ_OPTIONS = new OptionTable<ReadOptions>({
  ...HOST_CALL_OPTIONS.rules,
  maxAgeMs: NUMBER,
  anyReplica: internal(BOOLEAN),
});
/** Checks `ProposalOptions`. */
export const PROPOSAL_OPTIONS = new OptionTable<ProposalOptions>({
  ...HOST_CALL_OPTIONS.rules,
  notifyCommit: BOOLEAN,
  onlyDeletes: internal(BOOLEAN),
  leaderTerm: internal(NUMBER),
});
