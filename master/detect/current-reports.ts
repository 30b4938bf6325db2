/**
 * Gives access to the host reports that are still current. The report store keeps the last report of every host,
 * however old it is. Code that needs the current state reads it through this class, so that a single rule decides which
 * reports count.
 */
import type { HostId, ShardId } from "../../shared/types/ids.js";
import type { HostLevelReport, LeaderClaim, ReplicaObservation, ReportView } from "./report-store.js";
import type { DetectorView } from "./types.js";

/** What `CurrentReports` reads: the failure detector's view of the hosts, and their stored reports. */
export interface CurrentReportsSource {
  readonly detector: Pick<DetectorView, "hosts">;
  readonly reports: ReportView;
}

/** A view of the stored host reports. It leaves out overdue and untrusted reports. */
export class CurrentReports {
  readonly #observed: CurrentReportsSource;

  constructor(observed: CurrentReportsSource) {
    this.#observed = observed;
  }

  /** True if the host has a fresh report, uses its registered data set, and is not in the state Refused. */
  readonly has = (hostId: HostId): boolean => {
    const host = this.#observed.detector.hosts.get(hostId);
    return host?.fresh === true && host.state !== "Wiped" && host.state !== "Refused";
  };

  of(hostId: HostId): HostLevelReport | undefined {
    return this.has(hostId) ? this.#observed.reports.of(hostId) : undefined;
  }

  all(): HostLevelReport[] {
    return [...this.#observed.reports.all()].filter(({ hostId }) => this.has(hostId));
  }

  replicasOf(shardId: ShardId): ReplicaObservation[] {
    return this.#observed.reports.replicasOf(shardId).filter(({ hostId }) => this.has(hostId));
  }

  /**
   * Returns the shard's leader according to the current reports. The membership that this leader reports need not be
   * recorded in shard 0 (`ShardRecord.confirmed`) yet.
   */
  leaderOf(shardId: ShardId): LeaderClaim | undefined {
    return this.#observed.reports.leaderOf(shardId, this.has);
  }
}
