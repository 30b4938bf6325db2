/**
 * Proposes the outcomes of slow commands and tasks. Slow commands and tasks block their host, so the other replicas may
 * elect a new leader meanwhile, and the entry with the outcomes is lost. If the new leader ran the same commands again,
 * it would lose its term in the same way, and so on forever. So the replica that has the outcomes forwards them to the
 * current leader.
 *
 * That is as safe as any other case in which two replicas run the same command: an outcome applies only to the object
 * revision on which it ran, and only if its calls and tasks are still open.
 */
import type { ErrorCode } from "../../../shared/errors.js";
import type { RequestResult } from "../../engine/index.js";
import type { ReplicaPort } from "../ports/replica-port.js";

/**
 * How long the proposal is retried. The time is long because the shard may have no leader for most of it: a slow task
 * blocks its host, so another replica is elected, which runs the task again. The task may thus block each host in turn.
 */
const KEEP_MS = 60_000;
const PAUSE_MS = 20;
/**
 * The errors that an election can cause, after which the proposal is retried. DL_ERR_TIMEOUT is among them: if this
 * replica catches up from the new leader's snapshot instead of applying the entry, the proposal ends with a timeout.
 */
const TRANSIENT_CODES: readonly ErrorCode[] = [
  "DL_ERR_DROPPED",
  "DL_ERR_NOT_LEADER",
  "DL_ERR_SHARD_NOT_READY",
  "DL_ERR_TIMEOUT",
];

/** A log entry with the outcomes of slow commands or tasks, and the options for proposing it. */
export interface SlowOutcomeProposal {
  readonly entry: Uint8Array;
  /** Timeout of each attempt. */
  readonly timeoutMs: number;
  readonly onlyDeletes: boolean;
  isClosed(): boolean;
}

/** Proposes the entry, and proposes it again after the transient errors of a leader election, for up to `KEEP_MS`. */
export function proposeAcrossTerms(
  replica: Pick<ReplicaPort, "env" | "propose">,
  { entry, timeoutMs, onlyDeletes, isClosed }: SlowOutcomeProposal,
  settled: (result: RequestResult) => void,
): void {
  const { env } = replica;
  const endMs = env.now() + KEEP_MS;
  /**
   * The result of an attempt that may have been applied. A later attempt may be refused, or its outcomes may be
   * rejected as stale precisely because this attempt was applied. Reporting that would wrongly suggest that nothing was
   * applied, so this result is reported instead.
   */
  let uncertain: RequestResult | undefined;
  const onResult = (result: RequestResult): void => {
    const { error } = result;
    if (error?.outcome === "unknown") uncertain = result;
    const end = (): void => settled(result.result?.value === 0 ? result : (uncertain ?? result));
    if (error === undefined || !TRANSIENT_CODES.includes(error.code) || env.now() >= endMs) end();
    else env.timers.after(PAUSE_MS, () => (isClosed() ? end() : propose()));
  };
  const propose = (): void => replica.propose(entry, timeoutMs, onResult, onlyDeletes);
  propose();
}
