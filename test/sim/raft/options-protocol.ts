/**
 * Options of the Raft core beyond the basic timing. Drawn from a random stream of their own; add new options at the
 * end, so that they do not shift the other draws.
 */
import type { PromotionPolicy } from "../../../nodehost/raft/types.js";
import { Prng } from "./prng.js";

export interface ProtocolOptions {
  /** A leader refuses to promote a non-voting member that lags by more entries. */
  readonly promotionLagEntriesMax: number;
  /** 0 = non-voting members are not promoted by policy. */
  readonly autoPromoteRounds: number;
  readonly autoPromoteLagEntries: number;
  readonly autoPromoteTimeoutMs: number;
  /** 0 turns the memory limit off. */
  readonly maxInMemLogBytes: number;
  /** If bit n is set, node n runs with the opposite of `preVote` or `checkQuorum`. */
  readonly preVoteFlips: number;
  readonly checkQuorumFlips: number;
  /** If bit n is set, node n compresses the entries that it proposes. */
  readonly compressFlips: number;
  /**
   * Enables reads by lease on nodes that check their quorum and have no bit set in `leaseOff`, if the clocks are good
   * enough.
   */
  readonly leaseRead: boolean;
  readonly leaseOff: number;
  /** Interval of the attacks on leases (lease-faults.ts); 0 = none. */
  readonly leaseTroubleEveryMs: number;
  /** Probability that a lease promise arrives late, by up to an election timeout. */
  readonly leaseLate: number;
  /** Probability that a clock runs at the limit of the allowed skew instead of anything between. */
  readonly extremeClocks: number;
  /** A leader removes a voter only if it hears a quorum of the remaining members. */
  readonly strictReconfig: boolean;
  /** Bytes of unapplied entries in memory above which every proposal is refused; 0 = the core's default. */
  readonly busyBytesMax: number;
  /** Probability that a node gets evidence of another node's crash (evidence.ts). */
  readonly evidenceChance: number;
  /** Interval of false evidence; 0 = none. */
  readonly falseEvidenceEveryMs: number;
}

/** All options that the configuration of a node depends on. */
interface NodeOptions extends ProtocolOptions {
  readonly preVote: boolean;
  readonly checkQuorum: boolean;
  readonly clockSkew: number;
}

export function drawProtocol(seed: number, T: number): ProtocolOptions {
  const r = new Prng(seed, 5);
  return {
    ...drawPromotion(r, T),
    ...drawMemory(r),
    ...drawFlips(r),
    ...drawLease(r, T),
    ...drawCompression(seed),
    ...drawReconfig(seed),
    ...drawBusy(seed),
    ...drawEvidence(seed, T),
  };
}

function drawEvidence(seed: number, T: number) {
  const r = new Prng(seed, 60);
  // Nearly half of the runs have none, because the ordinary election timer must be enough. Every tenth seed is among
  // them, so that a planted bug can name a seed whose run depends on that timer.
  if (seed % 10 === 0 || r.chance(0.4)) return { evidenceChance: 0, falseEvidenceEveryMs: 0 };
  return {
    evidenceChance: r.chance(0.5) ? 1 : r.float(),
    falseEvidenceEveryMs: r.chance(0.7) ? r.logRange(T, 20 * T) : 0,
  };
}

function drawCompression(seed: number) {
  const r = new Prng(seed, 14);
  return { compressFlips: r.chance(0.4) ? r.int(65_536) : 0 };
}

function drawReconfig(seed: number) {
  return { strictReconfig: new Prng(seed, 41).chance(0.5) };
}

function drawBusy(seed: number) {
  const r = new Prng(seed, 42);
  return { busyBytesMax: r.chance(0.3) ? r.logRange(100, 20_000) : 0 };
}

function drawPromotion(r: Prng, T: number) {
  const promotionLagEntriesMax = r.chance(0.5) ? 1_000_000_000 : r.logRange(1, 300);
  return {
    promotionLagEntriesMax,
    autoPromoteRounds: r.chance(0.4) ? r.range(1, 6) : 0,
    autoPromoteLagEntries: Math.min(promotionLagEntriesMax, r.logRange(1, 100) - 1),
    autoPromoteTimeoutMs: r.logRange(T, 40 * T),
  };
}

function drawMemory(r: Prng) {
  return { maxInMemLogBytes: r.chance(0.4) ? r.logRange(100, 20_000) : 0 };
}

function drawFlips(r: Prng) {
  const flips = (): number => (r.chance(0.4) ? r.int(65_536) : 0);
  return { preVoteFlips: flips(), checkQuorumFlips: flips() };
}

function drawLease(r: Prng, T: number) {
  const leaseRead = r.chance(0.5);
  const leaseOff = r.chance(0.2) ? r.int(65_536) : 0;
  const leaseTroubleEveryMs = r.logRange(4 * T, 30 * T);
  const leaseLate = r.chance(0.4) ? r.float() : 0;
  const extremeClocks = r.chance(0.5) ? r.float() : 0;
  if (!leaseRead) return { leaseRead, leaseOff, leaseTroubleEveryMs: 0, leaseLate: 0, extremeClocks };
  return { leaseRead, leaseOff, leaseTroubleEveryMs, leaseLate, extremeClocks };
}

/** With a higher clock skew leases would be too short to be useful. */
const SKEW_MAX = 0.3;

/** Some nodes may use leases; clocks then never jump. */
export function usesLeases(o: NodeOptions): boolean {
  return o.leaseRead && o.clockSkew <= SKEW_MAX;
}

/** True if `id` uses leases. */
export function leaseOf(o: NodeOptions, id: number): boolean {
  return usesLeases(o) && flipped(o.checkQuorum, o.checkQuorumFlips, id) && flipped(true, o.leaseOff, id);
}

/** The promotion policy of all nodes. */
export function policyOf(o: ProtocolOptions): PromotionPolicy | undefined {
  const { autoPromoteRounds: rounds, autoPromoteLagEntries: maxLagEntries, autoPromoteTimeoutMs: timeoutMs } = o;
  return rounds === 0 ? undefined : { rounds, maxLagEntries, timeoutMs };
}

/** The protocol options of node `id`. */
export function protocolConfig(o: NodeOptions, id: number) {
  return {
    preVote: flipped(o.preVote, o.preVoteFlips, id),
    checkQuorum: flipped(o.checkQuorum, o.checkQuorumFlips, id),
    leaseRead: leaseOf(o, id) ? { clockDriftRatio: o.clockSkew } : undefined,
    maxInMemLogBytes: o.maxInMemLogBytes,
    promotionLagEntriesMax: o.promotionLagEntriesMax,
    strictReconfig: o.strictReconfig,
    ...(o.busyBytesMax === 0 ? {} : { busyBytesMax: o.busyBytesMax }),
    autoPromote: policyOf(o),
  };
}

function flipped(value: boolean, flips: number, id: number): boolean {
  return value !== (((flips >>> id) & 1) === 1);
}
