/**
 * Changes the settings of a running replica. `RELOADABLE` lists those that can change: they concern snapshots, the
 * checks on membership changes, and the Raft protocol.
 *
 * The replica's ids and its kind (voter, non-voting member or witness) are fixed. With `leaseRead` the election
 * settings are fixed as well, because the leader relies on read leases that were granted under the current values.
 */
import { OpError } from "../../../shared/errors.js";
import type { ReplicaConfig } from "../../../shared/types/replica-config.js";
import type { RaftCore } from "../../raft/types.js";
import { completeReplicaConfig, type FullReplicaConfig, toUserConfig } from "../ports/config.js";
import type { ReplicaDeps } from "../ports/ports.js";
import type { Snapshotter } from "../snapshots/snapshotter.js";
import { toTunableRaftConfig } from "./raft-config.js";

const RELOADABLE = [
  "snapshotEntries",
  "compactionOverhead",
  "disableAutoCompaction",
  "orderedConfigChange",
  "electionTicks",
  "heartbeatTicks",
  "preVote",
  "checkQuorum",
  "quiesce",
  "quiesceTicks",
  "maxInMemLogBytes",
  "promotionMaxLagEntries",
  "strictReconfig",
] as const;
/** The settings on which granted read leases depend. They cannot change while `leaseRead` is on. */
const OF_LEASES = ["electionTicks", "checkQuorum"] as const;

/** The settings that can change while a replica runs. Omitted ones stay as they are. */
export type ReloadableConfig = Pick<ReplicaConfig, (typeof RELOADABLE)[number]>;

export interface ReloadableReplica {
  config: FullReplicaConfig;
  readonly raft: Pick<RaftCore, "reconfigure">;
  readonly snapshotter: Pick<Snapshotter, "reschedule">;
}

/**
 * Applies `changes` to the settings of a running replica, either all of them or none. Throws DL_ERR_INVALID_CONFIG,
 * which names the field.
 */
export function reloadReplicaConfig(
  replica: ReloadableReplica,
  changes: ReloadableConfig,
  { env, rttMs }: Pick<ReplicaDeps, "env" | "rttMs">,
): void {
  for (const name of Object.keys(changes)) {
    if (RELOADABLE.some((reloadable) => reloadable === name)) continue;
    const what = `${name} cannot change while the replica runs, expected ${RELOADABLE.join(", ")}`;
    throw new OpError("DL_ERR_INVALID_CONFIG", what);
  }
  const { autoPromote, ...config } = replica.config;
  const full = completeReplicaConfig({
    ...toUserConfig(config),
    ...(autoPromote === undefined ? {} : { autoPromote }),
    ...changes,
  });
  for (const name of OF_LEASES) {
    if (!full.leaseRead || full[name] === replica.config[name]) continue;
    throw new OpError("DL_ERR_INVALID_CONFIG", `${name} cannot change while leaseRead is on, expected a restart`);
  }
  replica.config = full;
  replica.raft.reconfigure(toTunableRaftConfig(full, rttMs), env.now());
  replica.snapshotter.reschedule();
}
