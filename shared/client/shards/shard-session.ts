/**
 * A session of a ShardClient. Each proposal has a series id, a sequence number by which the shard recognizes a retry.
 * The session retries each proposal through any host until the proposal is answered. Every retry has the same series
 * id, so the proposal is applied once. Proposals run one after the other.
 *
 * Invariant (P38 in docs/internals/pitfalls.md): a retry uses the series id of the first attempt. Once an attempt has
 * had an unknown outcome, the proposal's outcome stays unknown until the shard returns the proposal's result. The
 * rejection of a later attempt does not change that, because the earlier attempt may still have been applied.
 */

import { isOpError, OpError } from "../../errors.js";
import { type BytesInput, copyInputBytes } from "../../input/input-bytes.js";
import { CALL_OPTIONS } from "../../input/option-table.js";
import { canRetryOnAnotherHost } from "../../retry.js";
import type { SessionState } from "../../types/session.js";
import type { ClientCallOptions, ProposeAnswer } from "../hosts/host-client.js";

type Again = (error: OpError) => boolean;
type Limit = ClientCallOptions | undefined;

/**
 * The requests that open a session on one shard, propose in it, and close it. Each request tries one host after the
 * other as long as `again` returns true.
 */
export interface SessionCalls {
  open(limit: Limit, again: Again): Promise<SessionState>;
  propose(attempt: SessionProposal, limit: Limit, again: Again): Promise<ProposeAnswer>;
  close(session: SessionState, limit: Limit, again: Again): Promise<void>;
}

/** A command, and the session state with which it is proposed and retried. That state includes the series id. */
export interface SessionProposal {
  readonly session: SessionState;
  readonly command: Uint8Array;
  /** See `AttemptPolicy.stallMs`. */
  readonly stallMs?: () => number;
  /** Called with the host of each attempt. */
  onAttempt?(address: string): void;
  /** Called before each retry. If it returns false, the proposal fails with this error instead. */
  mayRetry?(error: OpError): boolean;
}

/**
 * A replica of an on-disk state machine loses results when its host restarts. The other replicas may still have them, so
 * a proposal whose result is lost is retried this often.
 */
const LOST_RESULT_RETRIES = 4;

/**
 * A session on a shard. Each proposal has a series id, a sequence number by which the shard recognizes a retry. The
 * proposal is retried with the same series id until it is answered, so it is applied once. Proposals run one at a time;
 * later ones wait.
 */
export class ShardSession {
  readonly #calls: SessionCalls;
  /** The session state with the series id for the next proposal. Undefined if a new session must be opened first. */
  #session: SessionState | undefined;
  /**
   * The last proposal, if its outcome is unknown. It stays here until a `retry` settles it, `propose` gives it up, or
   * the shard answers that it no longer knows what was applied in this session.
   */
  #pending: SessionProposal | undefined;
  #last: Promise<unknown> = Promise.resolve();
  #closed = false;

  private constructor(calls: SessionCalls, session: SessionState) {
    this.#calls = calls;
    this.#session = session;
  }

  static async open(calls: SessionCalls, options: Limit): Promise<ShardSession> {
    CALL_OPTIONS.check("withSession", options);
    return new ShardSession(calls, await calls.open(options, mayRetryInSession));
  }

  /**
   * Proposes a command and resolves to its result when it is applied. `timeoutMs` counts from the end of the previous
   * proposals. After a timeout, the call rejects with the outcome `unknown`. You can then call `retry` to continue this
   * proposal, or call `propose` to give it up. A proposal that is given up is applied at most once, and never after the
   * next proposal.
   */
  async propose(given: BytesInput, options?: ClientCallOptions): Promise<ProposeAnswer> {
    CALL_OPTIONS.check("propose", options);
    const command = copyInputBytes(given, "command");
    return await this.#enqueue(() => this.#proposeNext(command, options));
  }

  /**
   * Continues the proposal whose outcome is unknown. Rejects with DL_ERR_INVALID_SESSION if there is no such proposal.
   */
  async retry(options?: ClientCallOptions): Promise<ProposeAnswer> {
    CALL_OPTIONS.check("retry", options);
    return await this.#enqueue(() => {
      const pending = this.#pending;
      if (pending === undefined)
        throw new OpError(
          "DL_ERR_INVALID_SESSION",
          "there is nothing to retry: no proposal of this session has an unknown outcome",
        );
      return this.#attempt(pending, options, true);
    });
  }

  /**
   * Closes the session after all previous proposals. Sessions that are not closed stay in the shard until it evicts
   * them.
   */
  async close(options?: ClientCallOptions): Promise<void> {
    CALL_OPTIONS.check("close", options);
    return await this.#enqueue(async () => {
      this.#closed = true;
      const session = this.#session ?? this.#pending?.session;
      if (session === undefined) return;
      try {
        await this.#calls.close(session, options, mayRetryInSession);
      } catch (error) {
        if (!isOpError(error) || error.code !== "DL_ERR_SESSION_NOT_FOUND") throw error;
      }
    });
  }

  #enqueue<T>(call: () => Promise<T>): Promise<T> {
    const turn = this.#last.then(() => {
      if (this.#closed) throw new OpError("DL_ERR_INVALID_SESSION", "the session is closed: open a new one");
      return call();
    });
    this.#last = turn.catch(() => {});
    return turn;
  }

  async #proposeNext(command: Uint8Array, options: Limit): Promise<ProposeAnswer> {
    if (this.#pending !== undefined) this.#session = nextSessionState(this.#pending.session);
    this.#pending = undefined;
    const known = this.#session;
    const session = known ?? (await this.#calls.open(options, mayRetryInSession));
    this.#session = session;
    try {
      return await this.#attempt({ session, command }, options, false);
    } catch (error) {
      // The session was evicted while it was idle. This proposal was never applied, so it is safe to send it in a new
      // session.
      const idle = known !== undefined && isOpError(error) && error.outcome === "rejected" && isSessionGone(error);
      if (!idle) throw error;
      return await this.#proposeNext(command, options);
    }
  }

  /**
   * Sends the proposal, and updates the session from the result. `isUncertain` is true if an earlier attempt may have
   * been applied.
   */
  async #attempt(proposal: SessionProposal, options: Limit, isUncertain: boolean): Promise<ProposeAnswer> {
    try {
      const answer = await proposeWithSessionRetries(this.#calls, proposal, options, isUncertain);
      this.#pending = undefined;
      this.#session = nextSessionState(proposal.session);
      return answer;
    } catch (error) {
      const outcome = isOpError(error) ? error.outcome : "unknown";
      this.#pending = outcome === "unknown" && !isSessionGone(error) ? proposal : undefined;
      if (isSessionGone(error)) this.#session = undefined;
      else if (outcome === "applied") this.#session = nextSessionState(proposal.session);
      throw error;
    }
  }
}

/**
 * Sends a proposal, and retries it with the same series id (its sequence number in the session), so that it is applied
 * at most once. If the proposal fails, the error's outcome covers all attempts: it is `rejected` only if no attempt can
 * have been applied.
 *
 * `wasUncertain` is true if the caller has sent this same proposal before, and it may have been applied then.
 */
export function proposeWithSessionRetries(
  calls: Pick<SessionCalls, "propose">,
  proposal: SessionProposal,
  options: Limit,
  wasUncertain: boolean,
): Promise<ProposeAnswer> {
  let isUncertain = wasUncertain;
  let lost: OpError | undefined;
  let lostRetries = 0;
  const again = (error: OpError): boolean => {
    if (error.outcome === "unknown") isUncertain = true;
    if (error.code === "DL_ERR_SESSION_RESULT_LOST") lost = error;
    const isUseful = error === lost ? lostRetries++ < LOST_RESULT_RETRIES : mayRetryInSession(error);
    return isUseful && proposal.mayRetry?.(error) !== false;
  };
  return calls.propose(proposal, options, again).catch((error: unknown) => {
    if (lost !== undefined) throw lost;
    if (!isUncertain || !isOpError(error) || error.outcome !== "rejected") throw error;
    if (error.code === "DL_ERR_ABORTED") throw new OpError("DL_ERR_CANCELED");
    const what = `an earlier attempt may have been applied; the last attempt failed: ${error.message}`;
    throw new OpError(error.code, what, { outcome: "unknown", cause: error });
  });
}

/** True if the error means that the shard no longer knows what was applied in this session. */
export function isSessionGone(error: unknown): boolean {
  return isOpError(error) && (error.code === "DL_ERR_SESSION_NOT_FOUND" || error.code === "DL_ERR_SESSION_STALE");
}

/**
 * True if a call within a session may be retried after this error. A retry is safe even after an unknown outcome,
 * because the shard applies each series id only once.
 */
export function mayRetryInSession(error: OpError): boolean {
  return error.outcome === "unknown" || error.retryable || canRetryOnAnotherHost(error);
}

/** Returns the session state for the next proposal: it has the next series id, and acknowledges the current one. */
export function nextSessionState({ shardId, clientId, seriesId }: SessionState): SessionState {
  return { shardId, clientId, seriesId: seriesId + 1, respondedTo: seriesId };
}
