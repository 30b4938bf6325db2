/** Settings of one replica, with their defaults and valid ranges. */

import { OpError } from "../../../shared/errors.js";
import { isObject } from "../../../shared/kinds.js";
import { isSafeUint } from "../../../shared/types/ids.js";
import type { AutoPromote, ReplicaConfig } from "../../../shared/types/replica-config.js";
import type { PromotionPolicy } from "../../raft/types.js";
import { isCompression } from "../../rsm/index.js";

/** The default of `electionTicks`. */
export const DEFAULT_ELECTION_TICKS = 10;

/** The highest allowed `clockDriftRatio`. With less accurate clocks a read lease would be too short to be useful. */
const CLOCK_DRIFT_RATIO_MAX = 0.3;
const FLAGS = [
  "preVote",
  "checkQuorum",
  "strictReconfig",
  "quiesce",
  "disableAutoCompaction",
  "orderedConfigChange",
  "isNonVoting",
  "isWitness",
  "leaseRead",
  "managed",
  "assumeNew",
] as const;

/** The values of the two snapshot settings if the user does not specify them. */
export const SNAPSHOT_DEFAULTS = { snapshotEntries: 10_000, compactionOverhead: 1_000 } as const;

type SnapshotSetting = keyof typeof SNAPSHOT_DEFAULTS;
const SNAPSHOT_SETTINGS: readonly SnapshotSetting[] = ["snapshotEntries", "compactionOverhead"];

/** The complete configuration. It is also stored as JSON in the replica's bootstrap record. */
export type FullReplicaConfig = Required<Omit<ReplicaConfig, "autoPromote">> & {
  readonly autoPromote: PromotionPolicy | undefined;
  /**
   * The snapshot settings that the user has explicitly set to their default value. Without this list,
   * `isSnapshotSettingUserSpecified` could not tell them from omitted settings. Absent if there are none.
   */
  readonly givenDefaults?: readonly SnapshotSetting[];
};

type MaybeFull = ReplicaConfig & Pick<FullReplicaConfig, "givenDefaults">;

/**
 * True if the user specified the snapshot setting. Both settings are numbers of entries. If the user did not specify
 * one, snapshots and compaction may go by the size of the log in bytes, rather than by the default number of entries.
 */
export function isSnapshotSettingUserSpecified(
  config: Pick<MaybeFull, SnapshotSetting | "givenDefaults">,
  name: SnapshotSetting,
): boolean {
  return config[name] !== SNAPSHOT_DEFAULTS[name] || config.givenDefaults?.includes(name) === true;
}

/**
 * Turns a completed configuration back into input for `completeReplicaConfig`, by removing the snapshot settings that
 * the user did not specify.
 */
export function toUserConfig(full: MaybeFull): ReplicaConfig {
  const { givenDefaults: _, ...config } = full;
  for (const name of SNAPSHOT_SETTINGS) if (!isSnapshotSettingUserSpecified(full, name)) delete config[name];
  return config;
}

/**
 * Fills in defaults and checks every field. An invalid field throws DL_ERR_INVALID_CONFIG, which names the field, its
 * value and the valid values.
 */
export function completeReplicaConfig(config: ReplicaConfig): FullReplicaConfig {
  // Masters always send both snapshot settings, so for a managed replica a default value does not show that an operator
  // specified it.
  const givenDefaults = SNAPSHOT_SETTINGS.filter((name) => !config.managed && config[name] === SNAPSHOT_DEFAULTS[name]);
  const full: FullReplicaConfig = {
    shardId: config.shardId,
    replicaId: config.replicaId,
    electionTicks: config.electionTicks ?? DEFAULT_ELECTION_TICKS,
    heartbeatTicks: config.heartbeatTicks ?? 1,
    preVote: config.preVote ?? true,
    checkQuorum: config.checkQuorum ?? true,
    quiesce: config.quiesce ?? true,
    quiesceTicks: config.quiesceTicks ?? defaultQuiesceTicks(config),
    snapshotEntries: config.snapshotEntries ?? SNAPSHOT_DEFAULTS.snapshotEntries,
    compactionOverhead: config.compactionOverhead ?? SNAPSHOT_DEFAULTS.compactionOverhead,
    snapshotCompression: config.snapshotCompression ?? "none",
    disableAutoCompaction: config.disableAutoCompaction ?? false,
    orderedConfigChange: config.orderedConfigChange ?? false,
    entryCompression: config.entryCompression ?? "none",
    isNonVoting: config.isNonVoting ?? false,
    isWitness: config.isWitness ?? false,
    leaseRead: config.leaseRead ?? false,
    clockDriftRatio: config.clockDriftRatio ?? 0.01,
    maxInMemLogBytes: config.maxInMemLogBytes ?? 0,
    promotionMaxLagEntries: config.promotionMaxLagEntries ?? 1_000,
    strictReconfig: config.strictReconfig ?? true,
    autoPromote:
      config.autoPromote === undefined ? undefined : completePromotionPolicy("autoPromote", config.autoPromote),
    managed: config.managed ?? false,
    assumeNew: config.assumeNew ?? false,
    ...(givenDefaults.length > 0 && { givenDefaults }),
  };
  checkField("shardId", full.shardId, 0, "a shard id, an integer from 0 to 2^53 - 1");
  checkField("replicaId", full.replicaId, 1, "a replica id, an integer from 1 to 2^53 - 1");
  checkField("heartbeatTicks", full.heartbeatTicks, 1, "at least 1 tick");
  checkField("electionTicks", full.electionTicks, 1, "at least 1 tick");
  checkField("quiesceTicks", full.quiesceTicks, 1, "at least 1 tick (quiesce: false is off)");
  checkField("snapshotEntries", full.snapshotEntries, 0, "0 (off) or a number of entries");
  checkField("compactionOverhead", full.compactionOverhead, 0, "a number of entries");
  checkCompression("snapshotCompression", full.snapshotCompression);
  checkCompression("entryCompression", full.entryCompression);
  checkField("maxInMemLogBytes", full.maxInMemLogBytes, 0, "0 (off) or a number of bytes");
  checkField("promotionMaxLagEntries", full.promotionMaxLagEntries, 0, "a number of entries");
  for (const name of FLAGS) {
    const value: unknown = full[name];
    if (typeof value === "boolean") continue;
    throw new OpError("DL_ERR_INVALID_CONFIG", `${name} is ${String(value)}, expected true or false`);
  }
  checkLease(full);
  if (full.autoPromote !== undefined) {
    const refusal = full.managed
      ? managedShardPromotionError(full.shardId)
      : checkAutoPromoteMaxLag(full.autoPromote, full);
    if (refusal !== undefined) throw refusal;
  }
  if (full.isWitness && full.isNonVoting) {
    throw new OpError("DL_ERR_INVALID_CONFIG", "isWitness and isNonVoting are true, expected at most one of them");
  }
  if (full.electionTicks <= 2 * full.heartbeatTicks) {
    const why = "more than 2 x heartbeatTicks, or one late heartbeat starts an election";
    throw new OpError("DL_ERR_INVALID_CONFIG", `electionTicks is ${full.electionTicks}, expected ${why}`);
  }
  return full;
}

function checkLease({ leaseRead, clockDriftRatio, checkQuorum }: FullReplicaConfig): void {
  if (!Number.isFinite(clockDriftRatio) || clockDriftRatio < 0 || clockDriftRatio > CLOCK_DRIFT_RATIO_MAX) {
    const what = `clockDriftRatio is ${String(clockDriftRatio)}, expected 0 to ${CLOCK_DRIFT_RATIO_MAX}`;
    throw new OpError("DL_ERR_INVALID_CONFIG", what);
  }
  if (!leaseRead || checkQuorum) return;
  throw new OpError("DL_ERR_INVALID_CONFIG", "leaseRead needs checkQuorum: a leader must know that it lost its lease");
}

/** Fills in defaults and checks every field. An invalid field throws DL_ERR_INVALID_CONFIG, which names the field. */
export function completePromotionPolicy(name: string, policy: AutoPromote): PromotionPolicy {
  if (!isObject(policy)) {
    throw new OpError("DL_ERR_INVALID_CONFIG", `${name} is ${String(policy)}, expected an object`);
  }
  const { maxLagEntries = 100, rounds = 3, timeoutMs = 600_000 } = policy;
  checkField(`${name}.maxLagEntries`, maxLagEntries, 0, "a number of entries");
  checkField(`${name}.rounds`, rounds, 1, "at least 1 round");
  checkField(`${name}.timeoutMs`, timeoutMs, 1, "at least 1 millisecond");
  return { maxLagEntries, rounds, timeoutMs };
}

/** Returns an error if the automatic promotion policy allows a larger lag than a manually requested promotion does. */
export function checkAutoPromoteMaxLag(policy: PromotionPolicy, config: FullReplicaConfig): OpError | undefined {
  const { promotionMaxLagEntries: max } = config;
  if (policy.maxLagEntries <= max) return undefined;
  const what = `maxLagEntries is ${policy.maxLagEntries}, expected at most promotionMaxLagEntries, ${max}`;
  return new OpError("DL_ERR_INVALID_CONFIG", what);
}

/** Returns the error for an attempt to promote a member of a shard that the masters manage. */
export function managedShardPromotionError(shardId: number): OpError {
  return new OpError("DL_ERR_INVALID_OPERATION", `shard ${shardId} is managed by a master, which promotes its members`);
}

function checkCompression(name: string, value: unknown): void {
  if (isCompression(value)) return;
  throw new OpError("DL_ERR_INVALID_CONFIG", `${name} is ${String(value)}, expected none or snappy`);
}

function checkField(name: string, value: unknown, min: number, expected: string): void {
  if (isSafeUint(value) && value >= min) return;
  throw new OpError("DL_ERR_INVALID_CONFIG", `${name} is ${String(value)}, expected ${expected}`);
}

/**
 * Returns the default idle time after which a shard quiesces, that is, stops its heartbeats and timers.
 *
 * After a write, the leader normally skips heartbeats for a third of an election timeout (raft/replication.ts). By
 * default, a shard without `leaseRead` quiesces before that pause ends, so its heartbeats do not resume while it is
 * idle. The periodic liveness messages between hosts take their place.
 */
function defaultQuiesceTicks({ electionTicks = 10, heartbeatTicks = 1, leaseRead }: ReplicaConfig): number {
  if (leaseRead === true) return Math.ceil(electionTicks / 2);
  return Math.max(1, Math.floor(electionTicks / 3) - heartbeatTicks);
}
