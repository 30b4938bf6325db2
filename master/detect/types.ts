/** The read-only results of failure detection. */
import type { RunningReplica } from "../../shared/types/host-answer.js";
import type { DataSetId, HostId, Incarnation, ShardId } from "../../shared/types/ids.js";
import type { MasterView } from "../db/index.js";
import type { RoundTrip } from "./round-trip.js";

/**
 * - Up: the host reports regularly.
 * - Restarted: it is Up, and started a moment ago.
 * - Suspect: its report is overdue, or it returned from a silence a moment ago.
 * - Disconnected: it has been silent for `disconnectedMs`, or for `downMs` without any peer reporting it as
 *   unreachable.
 * - Down: it has been silent for `downMs` and peers cannot reach it, so its replicas count as lost.
 * - Unknown: there has been no report since this master started to listen.
 * - Wiped: it reports another data set than the registered one.
 * - Stopping, Maintenance, Removed: set by the host or an operator.
 * - Refused: its directory is an old copy, or a copy of a directory in use.
 * - Cloned: it reports, and a second process with its identity is refused.
 * - Isolated: it reports, but its peers cannot reach it.
 * - Failing: it reports, but has recently kept failing (failing.ts), and gets no replicas for a while.
 */
export type HostState =
  | "Unknown"
  | "Up"
  | "Suspect"
  | "Disconnected"
  | "Down"
  | "Restarted"
  | "Wiped"
  | "Refused"
  | "Cloned"
  | "Isolated"
  | "Failing"
  | "Stopping"
  | "Maintenance"
  | "Removed";

/** Depends only on the age of the last report and on evidence from peers, not on settings by operators or the host. */
export type Liveness = "unknown" | "up" | "suspect" | "disconnected" | "down";

/** The result of asking a silent host on its API port, directly and through other hosts. */
export type ApiProbe =
  | { readonly kind: "pending" }
  | { readonly kind: "unanswered"; readonly why: string }
  | {
      readonly kind: "answered";
      readonly dataSetId: DataSetId;
      readonly replicas: ReadonlyMap<ShardId, RunningReplica>;
    };

export interface HostView {
  readonly hostId: HostId;
  readonly state: HostState;
  readonly liveness: Liveness;
  /** The last report is younger than the Suspect time, so its content is current. */
  readonly fresh: boolean;
  /**
   * The host is not fresh, but not known to be silent either. It was reporting, and this master has listened for less
   * than `disconnectedMs` since then, or since its own link came back.
   */
  readonly unheard: boolean;
  /**
   * It was silent for longer than the window of an outage, before any large outage began, and has not reported since.
   */
  readonly longSilent: boolean;
  /** It keeps crashing, freezing or losing its links, whatever its state at this moment. Its replicas must leave. */
  readonly fails?: boolean;
  /**
   * It has recently crashed or been unreachable more than once, but not necessarily often enough to count as failing.
   */
  readonly isUnsteady?: boolean;
  /** Effective time at which its last series of crashes began; undefined if it had none recently. */
  readonly crashingSinceMs?: number | undefined;
  /** Effective time at which it came back from the last crash of that series. */
  readonly lastCrashMs?: number | undefined;
  /** Effective time at which it came back from its last crash, even a single one. */
  readonly crashedMs?: number | undefined;
  /** Effective time of its last restart, or of the end of its last maintenance. The first start does not count. */
  readonly returnedMs?: number | undefined;
  /** Undefined while the host is fresh, and if it is not registered. */
  readonly apiProbe?: ApiProbe | undefined;
  readonly ageMs: number;
  /** Effective time at which `state` was entered. */
  readonly sinceMs: number;
  /** Taken from the host's last report; undefined if there was none. */
  readonly incarnation: Incarnation | undefined;
  readonly dataSetId: DataSetId | undefined;
  /** Leaders on other hosts do not hear from it. */
  readonly unreachableForPeers: boolean;
  /** It has connections with peers in both directions, or no peer tries to connect (as with older versions). */
  readonly reached: boolean;
  /** The round-trip times to the few hosts that it probes. */
  readonly roundTrips?: ReadonlyMap<HostId, RoundTrip>;
  readonly reason: string;
}

/**
 * standby: not the leader. warming, observer: no planning, see `reasons`. braked: only a few repairs at a time.
 */
export type Mode = "standby" | "warming" | "normal" | "braked" | "observer";

/** Why the masters stop or limit their changes. These are waits of the planner (master/plan/waits.ts). */
export type ModeReason =
  | { readonly kind: "standby" | "reconnected" | "warmUp" | "braked" }
  | { readonly kind: "deaf"; readonly cause: "link" | "probes" }
  /** The hosts that are awaited: `running` answer on their API port, `gone` do not. Both are empty when all are back. */
  | { readonly kind: "outage"; readonly gone: readonly HostId[]; readonly running: readonly HostId[] }
  | { readonly kind: "failingAlike"; readonly hostIds: readonly HostId[] }
  | { readonly kind: "zoneDown"; readonly zone: string; readonly leftMs: number };

export interface DetectorView {
  /** Current time on the effective clock; the planner's `nowMs`. */
  readonly effectiveMs: number;
  readonly mode: Mode;
  /** Why the mode is not normal, and the zones that are waited for. */
  readonly reasons: readonly ModeReason[];
  /** This master leads, and its connection to the bus works. */
  readonly connected: boolean;
  /** This master has led for less than `warmUpMs`. Hosts that start together with it may not be registered yet. */
  readonly isNew: boolean;
  /** Replicas may be restarted where their data is. */
  readonly mayRestart: boolean;
  /** Repairs, new shards and the removal of zombies are allowed. */
  readonly mayPlan: boolean;
  /** Fraction of the normal number of concurrent repairs, 0 to 1. */
  readonly repairFraction: number;
  /** Set while so many hosts crash or freeze that they probably share a cause. Their replicas then stay. */
  readonly failingAlike?: readonly HostId[];
  readonly hosts: ReadonlyMap<HostId, HostView>;
}

/** The part of a host record that detection needs. */
export interface RegisteredHost {
  readonly hostId: HostId;
  readonly raftAddress: string;
  readonly dataSetId: DataSetId;
  readonly pastDataSets: readonly DataSetId[];
  readonly incarnation: Incarnation;
  readonly maintenance: boolean;
  /** Value of its label `zone`; empty = none. */
  readonly zone: string;
  /** Value of its label `machine`; empty = none. */
  readonly machine: string;
  /** It is recorded as lost, by an operator or after a long silence. */
  readonly acknowledged: boolean;
  /** No shard has a member on it, or is getting one. Default: false. */
  readonly empty?: boolean;
  readonly removed: boolean;
}

/** Input of FailureDetector.setHosts. `wallClockMs` is only used to determine whether a maintenance has ended. */
export function* registeredHosts(db: MasterView, wallClockMs: number): Generator<RegisteredHost> {
  for (const host of db.hosts.values()) {
    const { hostId, raftAddress, dataSetId, pastDataSets, incarnation, removed } = host;
    const maintenance = host.maintenanceUntilMs > wallClockMs;
    const acknowledged = host.acknowledgedAtMs > 0;
    const { zone = "", machine = "" } = host.labels;
    // No spread here: in Node 20, a spread with additional keys takes microseconds, and this runs for every host.
    yield {
      hostId,
      raftAddress,
      dataSetId,
      pastDataSets,
      incarnation,
      removed,
      maintenance,
      acknowledged,
      empty: (db.placedCounts.get(hostId) ?? 0) === 0,
      zone,
      machine,
    };
  }
}
