/** Limits of the Raft core that are not configurable. Sizes are in bytes. */
import { LIMITS } from "../../shared/limits.js";

/** Highest term, lineage and index accepted from a peer. Far enough below 2^53 that additions to them stay exact. */
export const TERM_LINEAGE_AND_INDEX_MAX = 2 ** 52;
/** Approximate maximum size of `RaftOutput.committed`; further entries follow with the next outputs. */
export const OUTPUT_COMMITTED_BYTES_MAX = 4 * 1024 * 1024;
/** Default of `RaftConfig.busyBytesMax`. */
export const DEFAULT_BUSY_LOG_BYTES_MAX = 2 * LIMITS.proposalQueueBytesMax;
/** Maximum number of messages that wait until the current term is durable. */
export const DEFERRED_MESSAGES_MAX = 1024;
/** Maximum number of unconfirmed heartbeat rounds for ReadIndex. Further reads wait until a new round can start. */
export const READ_ROUNDS_MAX = 64;
/**
 * Maximum number of ReadIndex requests that a leader keeps open. The same limit applies to the forwarded requests that
 * a follower remembers.
 */
export const READ_REQUESTS_MAX = LIMITS.readIndexQueueMax;
/** Maximum size of `noticesSentMs`, the map that rate-limits RemovedNotice and Superseded messages. */
export const REMOVAL_NOTICE_RECIPIENTS_MAX = 1024;
/**
 * Heartbeat interval, in election timeouts, of a leader that has lost contact with its quorum but does not step down. A
 * follower's randomized timeout is at most 2 election timeouts. This interval must be longer, so that a follower times
 * out even if it still gets the heartbeats. The followers can then elect another leader.
 */
export const CUT_OFF_HEARTBEAT_INTERVAL_IN_ELECTION_TIMEOUTS = 3;
/**
 * The rate at which a leader repeats unanswered probes. A peer whose memory or disk is full drops entries but answers
 * heartbeats, and would otherwise be sent a full message after each of them.
 */
export const PROBE_BYTES_PER_ELECTION_TIMEOUT = 1024 * 1024;
/** A leader abandons a snapshot stream that has not ended after this number of election timeouts. */
export const SNAPSHOT_SEND_ELECTION_TIMEOUTS_MAX = 600;

/**
 * A replica that should lead only as a last resort (`RaftState.avoidsLeadership`) waits this many extra election
 * timeouts before it campaigns. That is enough for two or three campaigns of other members.
 */
export const AVOID_LEADERSHIP_ELECTION_TIMEOUTS = 4;
