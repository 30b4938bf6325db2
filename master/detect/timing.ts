/**
 * The timeouts for failure detection and repair. All are derived from one setting: how long a host may be silent before
 * its replicas are replaced. shared/config defines the timeouts that both hosts and masters need. This file adds the
 * timeouts that only masters use.
 */
import {
  type ControlPlaneTiming,
  DOWN_AFTER_DEFAULT_MS,
  DOWN_AFTER_MAX_MS,
  DOWN_AFTER_MIN_MS,
  deriveControlPlaneTiming,
  findControlPlaneTimingProblems,
} from "../../shared/config/timing.js";

export interface DetectorTiming extends ControlPlaneTiming {
  /** Maximum time for which a new leader waits for reports. Hosts that are gone must not stop repairs permanently. */
  readonly warmUpCapMs: number;
  /**
   * If the event loop stalls for longer than this, the stall is excluded from the effective clock (listening-clock.ts), so it
   * does not count as silence of hosts. The detector's `tick` must be called at least twice within this time.
   */
  readonly loopLagMs: number;
  /**
   * A master checks its connection by sending probe messages to itself over NATS. If none comes back within this time,
   * the master assumes that it receives no messages at all.
   */
  readonly probeTimeoutMs: number;
  /**
   * If the NATS connection was interrupted for longer than this, the master makes no changes for `reconnectQuietMs`
   * afterwards, because the hosts reconnect at different moments.
   */
  readonly linkGapMs: number;
  readonly reconnectQuietMs: number;
  /** Hosts that become silent within this time probably share a cause, and count as one outage. */
  readonly outageWindowMs: number;
  /** If a whole zone becomes silent, its replicas are not replaced for this long: zones usually return. */
  readonly zoneHoldMs: number;
  /** A large outage ends early when 90 % of the hosts have been back for this long. */
  readonly outageExitMs: number;
  /**
   * A host that returns from Disconnected stays Suspect for this long. The time doubles with each repetition within
   * `flapWindowMs`.
   */
  readonly flapCoolMs: number;
  readonly flapWindowMs: number;
  /**
   * A host that is failing, or is repeatedly Down, gets no replicas for 4 × `downMs`. The next time, the penalty lasts
   * 16 × `downMs`, and so on up to this limit. The penalty is reset once the host has been healthy for this long.
   */
  readonly failCoolMaxMs: number;
  /** The crashes and outages of a host within this time decide whether it is failing. */
  readonly failureWindowMs: number;
  /** After this long without a crash or an outage, a host has stopped failing. */
  readonly steadyMs: number;
  /**
   * If two running hosts have not connected within this time, the masters assume that the hosts cannot connect. The
   * time covers a connect timeout, a backoff and two reports.
   */
  readonly reachMs: number;
}

export function deriveDetectorTiming(downMs: number = DOWN_AFTER_DEFAULT_MS): DetectorTiming {
  const control = deriveControlPlaneTiming(downMs);
  return {
    ...control,
    warmUpCapMs: Math.max(2 * control.warmUpMs, Math.min(300_000, downMs * 1.2)),
    loopLagMs: 1_000,
    probeTimeoutMs: 3_000,
    linkGapMs: 1_000,
    reconnectQuietMs: Math.min(10_000, downMs * 0.6),
    outageWindowMs: Math.max(downMs, Math.min(300_000, downMs * 12)),
    zoneHoldMs: Math.min(1_800_000, 6 * downMs),
    outageExitMs: Math.min(60_000, downMs),
    flapCoolMs: Math.min(30_000, downMs * 0.6),
    flapWindowMs: downMs * 2,
    failureWindowMs: downMs * 4,
    steadyMs: downMs * 2,
    reachMs: Math.max(control.suspectMs, 4_000),
    failCoolMaxMs: Math.min(86_400_000, downMs * 24),
  };
}

/** Validates the timeouts, and returns one message for each problem. The result is empty if they are valid. */
export function detectorTimingProblems(t: DetectorTiming): string[] {
  const problems = findControlPlaneTimingProblems(t);
  if (!(t.downMs >= DOWN_AFTER_MIN_MS && t.downMs <= DOWN_AFTER_MAX_MS)) {
    problems.push(`downMs ${t.downMs}, expected ${DOWN_AFTER_MIN_MS} to ${DOWN_AFTER_MAX_MS}`);
  }
  if (t.warmUpMs < t.suspectMs) problems.push("warmUpMs must be at least suspectMs");
  if (t.warmUpCapMs < t.warmUpMs) problems.push("warmUpCapMs must be at least warmUpMs");
  return problems;
}
