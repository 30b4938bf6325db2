/** The names and types of a replica's configuration. The host checks the values when it completes the configuration. */
import { invalidConfig } from "../input/arguments.js";
import { BOOLEAN, NUMBER, nested, OptionTable, STRING } from "../input/option-table.js";
import type { AutoPromote, ReplicaConfig } from "./replica-config.js";

const REFUSAL = { error: invalidConfig };

export const AUTO_PROMOTE = new OptionTable<AutoPromote>(
  { maxLagEntries: NUMBER, rounds: NUMBER, timeoutMs: NUMBER },
  REFUSAL,
);

export const REPLICA_CONFIG = new OptionTable<ReplicaConfig>(
  {
    shardId: NUMBER,
    replicaId: NUMBER,
    electionTicks: NUMBER,
    heartbeatTicks: NUMBER,
    preVote: BOOLEAN,
    checkQuorum: BOOLEAN,
    quiesce: BOOLEAN,
    quiesceTicks: NUMBER,
    snapshotEntries: NUMBER,
    compactionOverhead: NUMBER,
    snapshotCompression: STRING,
    disableAutoCompaction: BOOLEAN,
    orderedConfigChange: BOOLEAN,
    entryCompression: STRING,
    isNonVoting: BOOLEAN,
    isWitness: BOOLEAN,
    leaseRead: BOOLEAN,
    clockDriftRatio: NUMBER,
    maxInMemLogBytes: NUMBER,
    promotionMaxLagEntries: NUMBER,
    strictReconfig: BOOLEAN,
    autoPromote: nested<AutoPromote>(AUTO_PROMOTE.rules),
    managed: BOOLEAN,
    assumeNew: BOOLEAN,
  },
  REFUSAL,
);
