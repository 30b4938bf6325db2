/** The session that `ShardClient.withSession` returns: a `PipelinedSession` that makes one proposal at a time. */

import { hasErrorCode, OpError } from "../../errors.js";
import { type BytesInput, copyInputBytes } from "../../input/input-bytes.js";
import { CALL_OPTIONS } from "../../input/option-table.js";
import type { SessionState } from "../../types/session.js";
import type { ClientCallOptions, ProposeAnswer } from "../hosts/host-client.js";
import { PipelinedSession } from "./pipelined-session.js";
import { mayRetryInSession, type SessionCalls } from "./session-calls.js";

type Limit = ClientCallOptions | undefined;

/**
 * A session on a shard. Each proposal has a series id, a sequence number by which the shard recognizes a retry. The
 * proposal is retried with the same series id until it is answered, so it is applied once. Proposals run one at a time;
 * later ones wait.
 */
export class ShardSession {
  readonly #calls: SessionCalls;
  readonly #pipeline: PipelinedSession;
  #last: Promise<unknown> = Promise.resolve();
  #closedBy: OpError | undefined;

  private constructor(calls: SessionCalls, session: SessionState) {
    this.#calls = calls;
    this.#pipeline = new PipelinedSession(session.shardId, calls, false, session);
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
    const bytes = copyInputBytes(given, "command");
    return await this.#enqueue(() => this.#pipeline.propose({ bytes, weight: 1 }, options));
  }

  /**
   * Continues the proposal whose outcome is unknown. Rejects with DL_ERR_INVALID_SESSION if there is no such proposal.
   */
  async retry(options?: ClientCallOptions): Promise<ProposeAnswer> {
    CALL_OPTIONS.check("retry", options);
    const what = "there is nothing to retry: no proposal of this session has an unknown outcome";
    return await this.#enqueue(
      () => this.#pipeline.retry(options) ?? Promise.reject(new OpError("DL_ERR_INVALID_SESSION", what)),
    );
  }

  /**
   * Closes the session after all previous proposals. Sessions that are not closed stay in the shard until it evicts
   * them.
   */
  async close(options?: ClientCallOptions): Promise<void> {
    CALL_OPTIONS.check("close", options);
    return await this.#enqueue(async () => {
      this.#closedBy = new OpError("DL_ERR_INVALID_SESSION", "the session is closed: open a new one");
      const closing = this.#pipeline.close(this.#closedBy);
      try {
        await Promise.all(closing.map((session) => this.#calls.close(session, options, mayRetryInSession)));
      } catch (error) {
        if (!hasErrorCode(error, "DL_ERR_SESSION_NOT_FOUND")) throw error;
      }
    });
  }

  #enqueue<T>(call: () => Promise<T>): Promise<T> {
    const turn = this.#last.then(() => (this.#closedBy === undefined ? call() : Promise.reject(this.#closedBy)));
    this.#last = turn.catch(() => {});
    return turn;
  }
}
