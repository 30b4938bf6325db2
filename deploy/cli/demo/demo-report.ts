/** The report of the demo, and its evaluation. */
export interface DemoReport {
  readonly hosts: number;
  readonly shards: number;
  readonly voters: number;
  readonly killed: readonly string[];
  /** Time from the kill of the host until a master shows it as Down. */
  readonly detectedMs: number;
  /** Time from the kill of the host until all shards have all their voters on other hosts. */
  readonly repairedMs: number;
  /** Time from the kill of the leading master until another master leads and is ready to plan repairs. */
  readonly masterFailoverMs: number;
  /** Number of operations that were open when the master was killed. */
  readonly operationsAtFailover: number;
  /** How many of the `operationsAtFailover` operations the next leading master finished. */
  readonly operationsContinued: number;
  /** Time from the restart of the killed host until its old replicas are removed. */
  readonly cleanedMs: number;
  /** Time from when a host's state machines begin to hang until none of that host's replicas is a member any more. */
  readonly hangRepairedMs: number;
  /** Longest time that any shard had no acknowledged write, measured once a host's state machines begin to hang. */
  readonly hangWriteGapMs: number;
  /**
   * Longest time that any shard had no acknowledged write. It covers only the steps before the one in which a host's
   * state machines hang. The goal is at most 3 election timeouts.
   */
  readonly maxWriteGapMs: number;
  /**
   * The phase of the demo in which the gap `maxWriteGapMs` ended: "start", "host kill", "master kill", "repair" or
   * "return".
   */
  readonly maxWriteGapDuring: string;
  readonly electionTimeoutMs: number;
  readonly ackedWrites: number;
  readonly unknownWrites: number;
  /** Number of writes whose outcome was unknown, but which were applied. */
  readonly unknownApplied: number;
  readonly lostWrites: number;
  readonly doubleWrites: number;
  readonly shardsAtStrength: number;
  readonly replicasEqual: boolean;
  readonly downAfterMs: number;
  readonly totalMs: number;
}

/** Whether the demo has passed, and if not, why. */
export interface DemoVerdict {
  readonly ok: boolean;
  /** One line per problem. The list is empty if `ok` is true. */
  readonly problems: readonly string[];
}

const ACKED_MIN = 1_000;

/** Decides whether the demo has passed. Durations are reported, but do not affect the result. */
export function evaluateDemoReport(report: DemoReport): DemoVerdict {
  const problems: string[] = [];
  const need = (holds: boolean, problem: string): void => {
    if (!holds) problems.push(problem);
  };
  need(report.lostWrites === 0, `${report.lostWrites} acknowledged writes are lost`);
  need(report.doubleWrites === 0, `${report.doubleWrites} writes are duplicated or unexpected`);
  need(report.ackedWrites > ACKED_MIN, `only ${report.ackedWrites} writes were acknowledged, expected > ${ACKED_MIN}`);
  need(
    report.shardsAtStrength === report.shards,
    `${report.shardsAtStrength} of ${report.shards} shards fully replicated`,
  );
  need(report.replicasEqual, "replicas of a shard differ");
  return { ok: problems.length === 0, problems };
}
