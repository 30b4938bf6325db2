/**
 * Packs the Raft state of a quiesced replica into one flat object, a `PackedRaftState`, which needs less memory than
 * `RaftState` with its log and queues.
 *
 * Invariant R33 (test/sim/raft/invariants/): packing changes no behaviour. So one of the following holds for each field
 * of `RaftState`:
 * - It is stored in the packed state.
 * - It need not be stored, because it has its initial value whenever `canPackRaftState` is true.
 * - It need not be stored, because it is a time that `wake` resets.
 */
import { EMPTY_LIST } from "../../shared/collections/lazy-list.js";
import type { LazyMap } from "../../shared/collections/lazy-map.js";
import type { Index, Term, TimeMs } from "../../shared/types/ids.js";
import { leaseUntilMs } from "./lease.js";
import { RaftLog } from "./log/index.js";
import { updateVoterFields } from "./membership.js";
import { isOverLogMemoryLimit } from "./memory-limit.js";
import { hasOutput } from "./output.js";
import type { Progress } from "./progress.js";
import { RaftState, type SeenProposalSequences } from "./state.js";
import type { RaftStatus } from "./types.js";

/** The fields that `RaftState` and its packed form, `PackedRaftState`, have in common. */
type Copied = Pick<
  RaftState,
  | "config"
  | "reader"
  | "random"
  | "lostMs"
  | "crc32"
  | "counters"
  | "nowMs"
  | "role"
  | "term"
  | "vote"
  | "leaderId"
  | "membership"
  | "lineage"
  | "snapshot"
  | "handedCommit"
  | "sequence"
  | "avoidsLeadership"
  | "askedTerm"
  | "leaderContactMs"
  | "verified"
  | "ackedIndex"
  | "termStart"
  | "cutOff"
  | "commitWaited"
  | "leaseRound"
  | "leaseBarred"
  | "promisedUntilMs"
  | "memoryLimited"
  | "memoryReported"
  | "ledBefore"
  | "blockedReason"
>;

/** The Raft state of a quiesced replica as one flat object, which needs less memory than `RaftState`. */
export interface PackedRaftState extends Readonly<Copied> {
  readonly packed: true;
  readonly first: Index;
  readonly precedingTerm: Term;
  /** Last index of the log, which is also the commit index and the applied index. */
  readonly last: Index;
  readonly lastTerm: Term;
  readonly lastReadRound: number;
  readonly leaseUntilMs: TimeMs;
  readonly peers: readonly Progress[];
  /** Undefined if no forwarded proposal was seen. */
  readonly forwardedSeen: SeenProposalSequences | undefined;
  readonly leaseAsked: LazyMap<number, TimeMs> | undefined;
}

/** True if the core is quiesced, and has nothing left to finish, such as output, writes, reads or promotions. */
export function canPackRaftState(s: RaftState): boolean {
  const { log, out } = s;
  if (!s.quiesced || hasOutput(s) || log.applied !== log.last || log.writesInFlight > 0) return false;
  if (s.owedVote !== 0 || s.ackOwed || out.waiting.length > 0 || s.reads.forwarded.size > 0) return false;
  return s.removed === undefined && s.promotions.size === 0 && s.joining.size === 0 && !isOverLogMemoryLimit(s);
}

/** Converts the state of a quiesced replica to its compact form. Requires `canPackRaftState`. */
export function packRaftState(s: RaftState): PackedRaftState {
  const { log } = s;
  // One literal without spreads, so that V8 stores all fields in the object itself.
  return {
    packed: true,
    config: s.config,
    reader: s.reader,
    random: s.random,
    lostMs: s.lostMs,
    crc32: s.crc32,
    counters: s.counters,
    nowMs: s.nowMs,
    role: s.role,
    term: s.term,
    vote: s.vote,
    leaderId: s.leaderId,
    membership: s.membership,
    lineage: s.lineage,
    snapshot: s.snapshot,
    handedCommit: s.handedCommit,
    sequence: s.sequence,
    avoidsLeadership: s.avoidsLeadership,
    askedTerm: s.askedTerm,
    leaderContactMs: s.leaderContactMs,
    verified: s.verified,
    ackedIndex: s.ackedIndex,
    termStart: s.termStart,
    cutOff: s.cutOff,
    commitWaited: s.commitWaited,
    leaseRound: s.leaseRound,
    leaseBarred: s.leaseBarred,
    promisedUntilMs: s.promisedUntilMs,
    memoryLimited: s.memoryLimited,
    memoryReported: s.memoryReported,
    ledBefore: s.ledBefore,
    blockedReason: s.blockedReason,
    first: log.first,
    precedingTerm: log.precedingTerm,
    last: log.last,
    lastTerm: log.lastTerm,
    lastReadRound: s.reads.lastRound,
    leaseUntilMs: leaseUntilMs(s),
    peers: s.peers.size === 0 ? EMPTY_LIST : [...s.peers.values()],
    forwardedSeen: s.forwardedSeen.size === 0 ? undefined : s.forwardedSeen,
    leaseAsked: s.leaseAsked.size === 0 ? undefined : s.leaseAsked,
  };
}

/** Rebuilds the full state of a quiesced replica from its compact form. */
export function unpackRaftState(row: PackedRaftState): RaftState {
  const { config, reader, random, lostMs, crc32, nowMs, term, vote, membership, snapshot } = row;
  const { first, precedingTerm, last, lastTerm } = row;
  const position = { first, precedingTerm, last, applied: last, commit: last };
  const { cacheBytesMax } = config;
  const log = new RaftLog({ ...position, blocks: EMPTY_LIST, blocksPrecedingTerm: lastTerm, cacheBytesMax });
  const start = { hardState: { term, vote, commit: row.handedCommit }, membership, snapshot };
  const s = new RaftState({ config, reader, random, lostMs, crc32, nowMs, start }, log);
  updateVoterFields(s);
  s.quiesced = true;
  s.counters = row.counters;
  s.role = row.role;
  s.leaderId = s.reportedLeaderId = row.leaderId;
  s.lineage = row.lineage;
  s.sequence = row.sequence;
  s.avoidsLeadership = row.avoidsLeadership;
  s.askedTerm = row.askedTerm;
  s.leaderContactMs = row.leaderContactMs;
  s.verified = row.verified;
  s.ackedIndex = row.ackedIndex;
  s.termStart = row.termStart;
  s.cutOff = row.cutOff;
  s.commitWaited = row.commitWaited;
  s.leaseRound = row.leaseRound;
  s.leaseBarred = row.leaseBarred;
  s.promisedUntilMs = row.promisedUntilMs;
  s.memoryLimited = row.memoryLimited;
  s.memoryReported = row.memoryReported;
  s.ledBefore = row.ledBefore;
  s.blockedReason = row.blockedReason;
  s.reads.lastRound = row.lastReadRound;
  for (const peer of row.peers) s.peers.set(peer.id, peer);
  s.forwardedSeen = row.forwardedSeen ?? s.forwardedSeen;
  s.leaseAsked = row.leaseAsked ?? s.leaseAsked;
  return s;
}

/**
 * Returns the status of a packed replica without unpacking it, because every report to the masters asks for the status
 * of every replica.
 */
export function statusOfPackedRaftState(row: PackedRaftState): RaftStatus {
  const { last } = row;
  return {
    shardId: row.config.shardId,
    replicaId: row.config.replicaId,
    role: row.role,
    term: row.term,
    vote: row.vote,
    leaderId: row.leaderId,
    quiesced: true,
    commit: last,
    applied: last,
    first: row.first,
    last,
    lastTerm: row.lastTerm,
    durable: last,
    membership: row.membership,
    blockedReason: row.blockedReason,
    leaderless: undefined,
    transferTarget: 0,
    memoryBytes: 0,
    memoryLimited: false,
    leaseUntilMs: row.leaseUntilMs,
    peers: row.peers.map((peer) => peer.status(true)),
    promotions: EMPTY_LIST,
  };
}
