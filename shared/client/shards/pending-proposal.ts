/**
 * One proposal of a `PipelinedSession`: a single write or a command batch, with what its attempts have shown so far.
 *
 * Invariant (P38 in docs/internals/pitfalls.md): a retry uses the series id of the first attempt. Once an attempt has
 * had an unknown outcome, the proposal's outcome stays unknown until the shard returns the proposal's result. The
 * rejection of a later attempt does not change that, because the earlier attempt may still have been applied.
 */
import { decodeBatchedResults, encodeCommandBatch } from "../../codec/command-batch.js";
import { copyError, isOpError, OpError } from "../../errors.js";
import type { ShardId, TimeMs } from "../../types/ids.js";
import type { ProposeAnswer } from "../hosts/host-client.js";
import type { SeriesWindow } from "./series-window.js";
import { mayRetryInSession } from "./session-calls.js";
import type { Write } from "./write-queue.js";

/**
 * A replica of an on-disk state machine loses results when its host restarts. The other replicas may still have them, so
 * a proposal whose result is lost is retried this often.
 */
const LOST_RESULT_RETRIES = 4;

/** A proposal that is in flight, or is parked until it can be sent again. */
export class PendingProposal {
  readonly writes: readonly Write[];
  command: Uint8Array;
  /** The latest deadline of the writes. */
  readonly endMs: TimeMs = 0;
  /** Aborts when no caller waits any more. It exists only if every write has a signal. */
  readonly signal: AbortSignal | undefined;
  /** The session in which the proposal has `seriesId`. Undefined while it has no series. */
  window: SeriesWindow | undefined;
  seriesId = 0;
  /** Set once the proposal has followed a split, to a shard that has inherited its session. */
  childShardId: ShardId | undefined;
  /** The host that has the proposal. Undefined before it is sent, and once an attempt has failed. */
  address: string | undefined;
  /** The last error, while the proposal is parked. Its outcome covers all attempts. */
  parkedBy: OpError | undefined;
  /** True if an attempt may have been applied. */
  isUncertain = false;
  isProbe = false;
  #lost: OpError | undefined;
  #lostRetries = 0;

  constructor(writes: readonly Write[]) {
    const single = writes.length === 1 ? writes[0] : undefined;
    this.writes = writes;
    this.command = single?.command ?? encodeCommandBatch(writes.map(({ command }) => command));
    this.signal = single === undefined ? signalOfAll(writes) : single.signal;
    for (const write of writes) {
      write.isSent = true;
      this.endMs = Math.max(this.endMs, write.endMs);
    }
  }

  /**
   * Replaces a batch by an empty one, which no size limit rejects. Under the same series, it returns the results of the
   * batch if that was applied. Otherwise it is applied in its place, and so proves that the batch never will be.
   */
  becomeProbe(): void {
    this.isProbe = true;
    this.command = encodeCommandBatch([]);
  }

  /** Records the error of an attempt, and returns whether another attempt can succeed. */
  onAttemptFailed(error: OpError): boolean {
    this.isUncertain ||= error.outcome === "unknown";
    if (error.code !== "DL_ERR_SESSION_RESULT_LOST")
      return mayRetryInSession(error) || (this.isProbe && error.code === "DL_ERR_RATE_LIMIT");
    // The lost result may be that of the probe.
    this.#lost = this.isProbe ? copyError(error, { outcome: "unknown" }) : error;
    return this.#lostRetries++ < LOST_RESULT_RETRIES;
  }

  /** Turns the error of the last attempt into one whose outcome covers all attempts. */
  explain(error: unknown): unknown {
    if (this.#lost !== undefined) return this.#lost;
    if (!this.isUncertain || !isOpError(error) || error.outcome !== "rejected") return error;
    if (error.code === "DL_ERR_ABORTED") return new OpError("DL_ERR_CANCELED");
    const what = `an earlier attempt may have been applied; the last attempt failed: ${error.message}`;
    return new OpError(error.code, what, { outcome: "unknown", cause: error });
  }

  /** Gives each write its result. Throws MalformedError. */
  resolve(answer: ProposeAnswer): void {
    const { writes } = this;
    const results = writes.length === 1 ? [answer] : decodeBatchedResults(answer, writes.length);
    for (const [at, result] of results.entries()) writes[at]?.resolve(result);
  }

  reject(error: unknown): void {
    for (const write of this.writes) write.reject(error);
  }
}

function signalOfAll(writes: readonly Write[]): AbortSignal | undefined {
  if (writes.some(({ signal }) => signal === undefined)) return undefined;
  const abandoned = new AbortController();
  let waiting = writes.length;
  for (const write of writes) write.onAbort = () => --waiting === 0 && abandoned.abort();
  return abandoned.signal;
}
