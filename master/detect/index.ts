/** Public interface of master/detect: which hosts are alive, what they reported, and whether the master may act. */
export { eventKindForHostState, findLoggedHostSilences } from "./announced-silence.js";
export { CurrentReports } from "./current-reports.js";
export { CLOCK_JUMP_ACCEPT_AFTER_MS, type ClockJumpEvent, DeploymentClock } from "./deployment-clock.js";
export { FailureDetector } from "./failure-detector.js";
export { HOST_STATE_TRAITS } from "./host-states.js";
export { type LoadCurves, writeLatencyWeight } from "./load-history.js";
export {
  type HostLevelReport,
  type LeaderClaim,
  type ReplicaObservation,
  type ReportChecksumMismatch,
  ReportStore,
  type ReportView,
} from "./report-store.js";
export { type DetectorTiming, deriveDetectorTiming, detectorTimingProblems } from "./timing.js";
export type { ReportVerdict } from "./tracked-host.js";
export {
  type ApiProbeResult,
  type DetectorHostView,
  type DetectorMode,
  type DetectorModeReason,
  type DetectorView,
  type HostLiveness,
  type HostState,
  type RegisteredHost,
  registeredHosts,
} from "./types.js";
