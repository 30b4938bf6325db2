/** The read-only results of failure detection. */
import type { RunningReplica } from "../../shared/types/host-answer.js";
import type { DataSetId, HostId, Incarnation, ShardId } from "../../shared/types/ids.js";
import type { MasterStateView } from "../db/index.js";
import type { RoundTripEstimate } from "./round-trip.js";

/**
 * The state of a host, as the failure detector sees it:
 * - Up: the host reports regularly.
 * - Restarted: it is Up, and started a moment ago.
 * - Suspect: its report is overdue, or it returned from a silence a moment ago.
 * - Disconnected: it has been silent for `disconnectedMs`. It stays Disconnected after `downMs` if no peer reports it
 *   as unreachable.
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

/**
 * How alive a host appears. Unlike HostState, it depends only on the age of the last report and on evidence from peers,
 * and not on anything that an operator or the host itself has set.
 */
export type HostLiveness = "unknown" | "up" | "suspect" | "disconnected" | "down";

/** The result of probing a silent host on its API port, both directly and through other hosts. */
export type ApiProbeResult =
  | { readonly kind: "pending" }
  | { readonly kind: "unanswered"; readonly why: string }
  | {
      readonly kind: "answered";
      readonly dataSetId: DataSetId;
      readonly replicas: ReadonlyMap<ShardId, RunningReplica>;
    };

/**
 * What the failure detector knows about one host. "Effective" times are on a clock that advances only while this master
 * can receive reports (listening-clock.ts).
 */
export interface DetectorHostView {
  readonly hostId: HostId;
  readonly state: HostState;
  readonly liveness: HostLiveness;
  /** True if the last report is younger than `suspectMs`, so that its content counts as current. */
  readonly fresh: boolean;
  /**
   * True if the host has no fresh report, but is not known to be silent either. The host was reporting, and this master
   * has been waiting for its next report for less than `disconnectedMs`. That time counts from the host's last report,
   * or from when the master's own connection came back.
   */
  readonly unheard: boolean;
  /**
   * True if the host has been silent for longer than `outageWindowMs`. A report from the host resets the flag. There
   * are two exceptions:
   * - During a large outage, in which many hosts are silent together, no host becomes long silent. A host that was long
   *   silent before the outage stays so.
   * - The flag is false while the masters wait for the host's failed zone to return (zone-outages.ts).
   */
  readonly longSilent: boolean;
  /**
   * True if the host keeps crashing, freezing or losing its links, whatever its state at this moment. Its replicas must
   * be moved to other hosts.
   */
  readonly fails?: boolean;
  /**
   * True if the host has recently crashed or been unreachable more than once, or had one long outage while it was
   * running. That is not necessarily enough to count as failing.
   */
  readonly isUnsteady?: boolean;
  /**
   * The effective time (listening-clock.ts) at which the host's last series of crashes began; undefined if it had none recently.
   */
  readonly crashingSinceMs?: number | undefined;
  /**
   * The effective time at which the host came back from the last crash in its series of crashes (see
   * `crashingSinceMs`).
   */
  readonly lastCrashMs?: number | undefined;
  /** The effective time at which the host came back from its last crash, even if that was not part of a series. */
  readonly crashedMs?: number | undefined;
  /**
   * The effective time of the host's last restart, or of the end of its last maintenance. Its first start does not
   * count.
   */
  readonly returnedMs?: number | undefined;
  /**
   * The result of probing the silent host's API port. Undefined while the host is fresh, or if it is not registered.
   */
  readonly apiProbe?: ApiProbeResult | undefined;
  readonly ageMs: number;
  /** Effective time at which `state` was entered. */
  readonly sinceMs: number;
  /** The incarnation in the host's last report. Undefined if the host has not reported. */
  readonly incarnation: Incarnation | undefined;
  /** The data set in the host's last report. Undefined if the host has not reported. */
  readonly dataSetId: DataSetId | undefined;
  /**
   * True if this host is silent, and its peers cannot reach it either: shard leaders do not hear from it, or all
   * attempts to connect to it fail.
   */
  readonly unreachableForPeers: boolean;
  /**
   * True if the host has connections with peers in both directions, or if no peer tries to connect (as with older
   * versions).
   */
  readonly reached: boolean;
  /** The round-trip times from this host to the few peers that it probes. */
  readonly roundTrips?: ReadonlyMap<HostId, RoundTripEstimate>;
  readonly reason: string;
}

/**
 * How far this master may act, as decided by its failure detector:
 * - standby: it is not the leader.
 * - warming, observer: it plans no changes. `DetectorView.reasons` says why.
 * - braked: it runs only a few repairs at a time, because many hosts are silent.
 * - normal: it runs repairs at the full rate, except those that `DetectorView.reasons` suspends.
 */
export type DetectorMode = "standby" | "warming" | "normal" | "braked" | "observer";

/**
 * Why the failure detector makes the masters stop or limit their changes (see `DetectorMode`). The planner shows these
 * reasons in its list of what it is waiting for (master/plan/pass/waits.ts).
 */
export type DetectorModeReason =
  | { readonly kind: "standby" | "reconnected" | "warmUp" | "braked" }
  | { readonly kind: "deaf"; readonly cause: "link" | "probes" }
  /**
   * A large outage, with the silent hosts that the masters still wait for: those in `running` answer on their API port,
   * and those in `gone` do not. Both lists are empty once all hosts are back.
   */
  | { readonly kind: "outage"; readonly gone: readonly HostId[]; readonly running: readonly HostId[] }
  | { readonly kind: "failingAlike"; readonly hostIds: readonly HostId[] }
  | { readonly kind: "zoneDown"; readonly zone: string; readonly leftMs: number };

/** The result of failure detection: the state of every host, and how far this master may act. */
export interface DetectorView {
  /**
   * Current time on the effective clock, which advances only while this master can receive reports. It is the planner's
   * `nowMs`.
   */
  readonly effectiveMs: number;
  readonly mode: DetectorMode;
  /** Why the mode is not "normal", and which failed zones the masters are waiting for. */
  readonly reasons: readonly DetectorModeReason[];
  /** This master leads, and its connection to NATS works. */
  readonly connected: boolean;
  /** This master has led for less than `warmUpMs`. Hosts that start together with it may not be registered yet. */
  readonly isNew: boolean;
  /** True if the planner may restart stopped replicas on the hosts that have their data. */
  readonly mayRestart: boolean;
  /** True if the planner may repair shards, create shards, and remove zombies (replicas that are not members). */
  readonly mayPlan: boolean;
  /** Fraction of the normal number of concurrent repairs, 0 to 1. */
  readonly repairFraction: number;
  /**
   * The affected hosts, while so many hosts crash or freeze that the failures probably share a cause. The replicas on
   * these hosts are not replaced during that time.
   */
  readonly failingAlike?: readonly HostId[];
  readonly hosts: ReadonlyMap<HostId, DetectorHostView>;
}

/** The part of a host record that detection needs. */
export interface RegisteredHost {
  readonly hostId: HostId;
  readonly raftAddress: string;
  readonly dataSetId: DataSetId;
  readonly pastDataSets: readonly DataSetId[];
  readonly incarnation: Incarnation;
  readonly maintenance: boolean;
  /** The value of the host's label `zone`. Empty if the host has no such label. */
  readonly zone: string;
  /** The value of the host's label `machine`. Empty if the host has no such label. */
  readonly machine: string;
  /** True if the host is recorded as lost, by an operator or after a long silence. */
  readonly acknowledged: boolean;
  /** True if no shard has a member on the host, and no shard is adding a member there. Default: false. */
  readonly empty?: boolean;
  readonly removed: boolean;
}

/**
 * Converts the host records into the input of FailureDetector.setHosts. `wallClockMs` is only used to determine whether
 * a maintenance has ended.
 */
export function* registeredHosts(db: MasterStateView, wallClockMs: number): Generator<RegisteredHost> {
  for (const host of db.hosts.values()) {
    const { hostId, raftAddress, dataSetId, pastDataSets, incarnation, removed } = host;
    const maintenance = host.maintenanceUntilMs > wallClockMs;
    const acknowledged = host.acknowledgedAtMs > 0;
    const { zone = "", machine = "" } = host.labels;
    // No spread here: a literal is faster, and this runs for every host.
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
