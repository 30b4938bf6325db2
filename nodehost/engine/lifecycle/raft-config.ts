/** Converts the settings of a replica into those of its Raft core: times in milliseconds instead of ticks. */
import { LIMITS } from "../../../shared/limits.js";
import type { RaftConfig, TunableRaftConfig } from "../../raft/types.js";
import type { FullReplicaConfig } from "../ports/config.js";

/**
 * Converts a replica's settings to those of its Raft core. The result is written out field by field: with a spread, V8
 * would keep a separate object shape for each result.
 */
export function toRaftConfig(config: FullReplicaConfig, rttMs: number): RaftConfig {
  return {
    shardId: config.shardId,
    replicaId: config.replicaId,
    electionTimeoutMs: config.electionTicks * rttMs,
    heartbeatIntervalMs: config.heartbeatTicks * rttMs,
    witness: config.isWitness,
    preVote: config.preVote,
    checkQuorum: config.checkQuorum,
    quiesceAfterMs: config.quiesce ? config.quiesceTicks * rttMs : 0,
    inflightBytesMax: LIMITS.inflightBytesMax,
    inflightMessagesMax: LIMITS.inflightMessagesMax,
    replicateBytesMax: LIMITS.replicateBytesMax,
    cacheBytesMax: LIMITS.logCacheBytesMax,
    leaseRead: config.leaseRead ? { clockDriftRatio: config.clockDriftRatio } : undefined,
    maxInMemLogBytes: config.maxInMemLogBytes,
    promotionLagEntriesMax: config.promotionMaxLagEntries,
    strictReconfig: config.strictReconfig,
    autoPromote: config.autoPromote,
  };
}

/** The settings that can change while the replica runs. */
export function toTunableRaftConfig(config: FullReplicaConfig, rttMs: number): TunableRaftConfig {
  const { electionTimeoutMs, heartbeatIntervalMs, quiesceAfterMs, ...rest } = toRaftConfig(config, rttMs);
  const { preVote, checkQuorum, maxInMemLogBytes, promotionLagEntriesMax, strictReconfig } = rest;
  const times = { electionTimeoutMs, heartbeatIntervalMs, quiesceAfterMs };
  return { ...times, preVote, checkQuorum, maxInMemLogBytes, promotionLagEntriesMax, strictReconfig };
}
