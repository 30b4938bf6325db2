/** The requests with which a client uses sessions on one shard, and the meaning of their errors. */
import type { ClientEnv } from "../../env/plain-env.js";
import { hasErrorCode, type OpError } from "../../errors.js";
import { canRetryOnAnotherHost } from "../../retries/retry.js";
import type { SessionState } from "../../types/session.js";
import type { ClientCallOptions, ProposeAnswer } from "../hosts/host-client.js";

type Again = (error: OpError) => boolean;
type Limit = ClientCallOptions | undefined;

/** A session that a shard has just opened. */
export interface OpenedSession extends SessionState {
  /** True if the client has asked for command batches, and the shard applies them. */
  readonly appliesBatches?: boolean;
}

/**
 * The requests that open a session on one shard, propose in it, and close it. Each request tries one host after the
 * other as long as `again` returns true.
 */
export interface SessionCalls {
  readonly env: Pick<ClientEnv, "now" | "timers">;
  open(limit: Limit, again: Again): Promise<OpenedSession>;
  propose(attempt: SessionProposal, limit: Limit, again: Again): Promise<ProposeAnswer>;
  close(session: SessionState, limit: Limit, again: Again): Promise<void>;
  /** The host that a proposal would be sent to now, if the client knows one. */
  firstAddress(): string | undefined;
  /** Reports writes that the client has rejected for overload. */
  onShed?(count: number): void;
}

/** A command, and the session state with which it is proposed and retried. That state includes the series id. */
export interface SessionProposal {
  readonly session: SessionState;
  readonly command: Uint8Array;
  /** See `AttemptPolicy.stallMs`. */
  readonly stallMs: () => number;
  /** Called with the host of each attempt. */
  readonly onAttempt: (address: string) => void;
}

/** True if the error means that the shard no longer knows what was applied in this session. */
export function isSessionGone(error: unknown): boolean {
  return hasErrorCode(error, "DL_ERR_SESSION_NOT_FOUND", "DL_ERR_SESSION_STALE");
}

/**
 * True if a call within a session may be retried after this error. A retry is safe even after an unknown outcome,
 * because the shard applies each series id only once.
 */
export function mayRetryInSession(error: OpError): boolean {
  return error.outcome === "unknown" || error.retryable || canRetryOnAnotherHost(error);
}
