/**
 * Times for failure detection and repair. Hosts and masters must agree on these times. All are derived from one
 * setting, `downAfter`: how long a host may send no reports before its replicas are replaced. Separate settings could
 * contradict each other, and then masters would consider all hosts dead.
 *
 * | downAfter | report | suspect | disconnected | peer evidence | warm-up | zombie hold |
 * |-----------|--------|---------|--------------|---------------|---------|-------------|
 * | 5 s       | 0.5 s  | 1.5 s   | 3 s          | 3 s           | 3 s     | 5 s         |
 * | 5 min     | 3 s    | 10 s    | 30 s         | 60 s          | 30 s    | 60 s        |
 */
export interface ControlPlaneTiming {
  /** Interval of the hosts' reports (± 10 %). */
  readonly reportIntervalMs: number;
  /** A host that has not reported for this long gets no new replicas. */
  readonly suspectMs: number;
  /**
   * A host that has not reported for this long counts as disconnected. The masters count such hosts to detect an
   * outage, and operations that need the host wait for it.
   */
  readonly disconnectedMs: number;
  /**
   * A host's replicas are replaced if the host has not reported for this long and shard leaders cannot reach it either.
   */
  readonly downMs: number;
  /**
   * How long a shard leader must have been unable to reach a host before that counts as evidence that the host is down.
   */
  readonly peerEvidenceMs: number;
  /**
   * A master that has just become leader plans no changes for this long. It may start planning earlier if at most one
   * machine is silent and the shards have leaders.
   */
  readonly warmUpMs: number;
  /** Time between stopping a replica that is not a member of its shard (a zombie) and deleting its data. */
  readonly zombieHoldMs: number;
}

export const DOWN_AFTER_DEFAULT_MS = 300_000;
/** The lowest allowed `downAfter`. With a lower value, one late report would make a host count as down. */
export const DOWN_AFTER_MIN_MS = 2_000;
export const DOWN_AFTER_MAX_MS = 86_400_000;

export function deriveControlPlaneTiming(downAfterMs: number): ControlPlaneTiming {
  // `suspectMs` must cover three report intervals, each up to a tenth of `downAfterMs`. So round up to whole
  // milliseconds here, whereas the report interval is rounded down.
  const threeTenths = Math.ceil((downAfterMs * 3) / 10);
  return {
    reportIntervalMs: clamp(Math.floor(downAfterMs / 10), 200, 3_000),
    suspectMs: Math.min(threeTenths, 10_000),
    disconnectedMs: Math.min(2 * threeTenths, 30_000),
    downMs: downAfterMs,
    peerEvidenceMs: Math.min(2 * threeTenths, 60_000),
    warmUpMs: clamp(2 * threeTenths, 3_000, 30_000),
    zombieHoldMs: clamp(downAfterMs, 5_000, 60_000),
  };
}

/** Returns one line for each contradiction; empty if the times are valid. Works for derived and for explicit times. */
export function findControlPlaneTimingProblems(t: ControlPlaneTiming): string[] {
  const problems: string[] = [];
  const need = (holds: boolean, problem: string) => {
    if (!holds) problems.push(problem);
  };
  need(t.reportIntervalMs > 0, "reportIntervalMs must be above 0");
  need(t.suspectMs >= 3 * t.reportIntervalMs, "suspectMs must be at least 3 report intervals");
  need(t.disconnectedMs > t.suspectMs, "disconnectedMs must be above suspectMs");
  need(t.downMs > t.disconnectedMs, "downMs must be above disconnectedMs");
  need(t.peerEvidenceMs <= t.downMs, "peerEvidenceMs must be at most downMs");
  need(t.warmUpMs >= 3_000, "warmUpMs must be at least 3 s");
  need(t.warmUpMs >= 2 * t.reportIntervalMs, "warmUpMs must be at least 2 report intervals");
  need(t.zombieHoldMs >= t.suspectMs, "zombieHoldMs must be at least suspectMs");
  return problems;
}

function clamp(value: number, low: number, high: number): number {
  return Math.min(high, Math.max(low, value));
}
