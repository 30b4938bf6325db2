/**
 * Client sessions, as callers see them. Within a session, a proposal with an unknown outcome can be retried through any
 * host until it is answered. Despite the retries, it is applied once. nodehost/rsm/session-table.ts has the state that a
 * shard keeps.
 *
 *   const session = await host.syncGetSession(shardId)
 *   const result = await host.syncPropose(session, command)   // after outcome "unknown": repeat this call
 *   session.proposalCompleted()                               // the next proposal may follow
 *   await host.syncCloseSession(session)
 *
 * A series is one command together with its retries, and has its own `seriesId`.
 *
 * Invariant: a session has at most one proposal in flight. A series keeps its command until it is answered or given up.
 */
import { OpError } from "../../../shared/errors.js";
import { isSafeUint, type ShardId } from "../../../shared/types/ids.js";
import {
  isClientId,
  NO_CLIENT_ID,
  SERIES_ID_CLOSE_SESSION,
  SERIES_ID_MAX,
  SERIES_ID_NO_SESSION,
  SERIES_ID_OPEN_SESSION,
  type SessionState,
} from "../../../shared/types/session.js";

/** The next permitted use of the session. */
type Phase = "none" | "register" | "propose" | "unregister" | "closed";

/**
 * The client's side of a session. A command that is retried within the session is applied once. Only one caller at a
 * time may use the session.
 */
export class Session implements SessionState {
  readonly shardId: ShardId;
  /** 16 hexadecimal digits; all zeros for a no-op session. */
  readonly clientId: string;
  #phase: Phase;
  #seriesId = SERIES_ID_NO_SESSION;
  #respondedTo = 0;
  #inFlight = false;
  /**
   * Checksum of the current command, which ensures that a retry repeats the same command. It is set from the first
   * attempt until the outcome is certain.
   */
  #command: string | undefined;
  #answered = false;

  private constructor(shardId: ShardId, clientId: string, phase: Phase) {
    this.shardId = shardId;
    this.clientId = clientId;
    this.#phase = phase;
    if (phase === "register") this.#seriesId = SERIES_ID_OPEN_SESSION;
  }

  /** A session without deduplication: a proposal that is retried after an unknown outcome may apply twice. */
  static noOp(shardId: ShardId): Session {
    return new Session(shardId, NO_CLIENT_ID, "none");
  }

  /** A session that the shard does not know yet. `proposeSession` opens it. */
  static prepared(shardId: ShardId, clientId: string): Session {
    if (!isClientId(clientId))
      throw invalidSession(`client id ${JSON.stringify(clientId)}, expected 16 hexadecimal digits`);
    return new Session(shardId, clientId, "register");
  }

  /** Continues an open session that was used elsewhere before. Throws DL_ERR_INVALID_SESSION. */
  static resume(state: SessionState): Session {
    return Session.resumeWithin(state, 1);
  }

  /** @internal Like `resume`, for one proposal of a remote client that may have `inFlightMax` proposals in flight. */
  static resumeWithin(state: SessionState, inFlightMax: number): Session {
    const { shardId, clientId, seriesId, respondedTo } = state;
    if (!isClientId(clientId))
      throw invalidSession(`client id ${JSON.stringify(clientId)}, expected 16 hexadecimal digits`);
    if (
      !isSafeUint(seriesId) ||
      seriesId <= SERIES_ID_NO_SESSION ||
      seriesId > SERIES_ID_MAX ||
      !isSafeUint(respondedTo) ||
      respondedTo >= seriesId ||
      respondedTo < seriesId - inFlightMax
    ) {
      const expected = inFlightMax === 1 ? "= seriesId - 1" : `1 to ${inFlightMax} below it`;
      throw invalidSession(
        `seriesId is ${seriesId} and respondedTo is ${respondedTo}, expected a valid seriesId and respondedTo ${expected}`,
      );
    }
    const session = new Session(shardId, clientId, "propose");
    session.#seriesId = seriesId;
    session.#respondedTo = respondedTo;
    return session;
  }

  /** The sequence number that identifies the next proposal and its retries (a "series"); 0 for a no-op session. */
  get seriesId(): number {
    return this.#seriesId;
  }

  get respondedTo(): number {
    return this.#respondedTo;
  }

  /** Lets `JSON.stringify` store the session, for a later `Session.resume`. */
  toJSON(): SessionState {
    return { shardId: this.shardId, clientId: this.clientId, seriesId: this.#seriesId, respondedTo: this.#respondedTo };
  }

  get isNoOp(): boolean {
    return this.#phase === "none";
  }

  /**
   * Ends the current series, which is one command with its retries, so that the next proposal gets a new series. Call
   * it when the command's answer has arrived or is no longer needed. Throws DL_ERR_INVALID_SESSION while the proposal
   * is in flight.
   *
   * If you call it while the command's outcome is unknown, the command may still be applied. It is then applied at most
   * once, and never after the session's next command.
   */
  proposalCompleted(): void {
    this.#mustBe("propose");
    if (this.#seriesId >= SERIES_ID_MAX) throw invalidSession("it has no series left");
    this.#respondedTo = this.#seriesId;
    this.#seriesId += 1;
    this.#command = undefined;
    this.#answered = false;
  }

  /** Prepares an open session for `proposeSession`, which then closes it. `syncCloseSession` performs both steps. */
  prepareForUnregister(): void {
    this.#mustBe("propose");
    this.#phase = "unregister";
    this.#seriesId = SERIES_ID_CLOSE_SESSION;
  }

  /** True after `prepareForUnregister`. */
  get isClosing(): boolean {
    return this.#phase === "unregister";
  }

  /**
   * @internal Begins an attempt to propose. Returns true if an earlier attempt of the same command may have been
   * applied.
   */
  beginProposal(command: string): boolean {
    this.#mustBe("propose");
    if (this.#answered) throw invalidSession(`series ${this.#seriesId} is answered: call proposalCompleted first`);
    const repeats = this.#command !== undefined;
    if (repeats && this.#command !== command) {
      throw invalidSession(
        `series ${this.#seriesId} has another command, of unknown outcome: call proposalCompleted first`,
      );
    }
    this.#command = command;
    this.#inFlight = true;
    return repeats;
  }

  /** @internal Ends an attempt. `repeats` is the result of `beginProposal`. */
  endProposal(error: OpError | undefined, repeats: boolean): void {
    this.#inFlight = false;
    if (error === undefined || error.outcome === "applied") this.#answered = true;
    else if (error.outcome === "rejected" && !repeats) this.#command = undefined;
  }

  /** @internal Begins to open or close the session. */
  beginTransition(): void {
    if (this.#phase !== "register" && this.#phase !== "unregister") throw this.#misused("opened or closed");
    if (this.#inFlight) throw invalidSession("another request of this session is in flight");
    this.#inFlight = true;
  }

  /**
   * @internal Ends the request that opens or closes the session. `registeredAt` is the shard's answer; undefined if the
   * request failed or its outcome is unknown.
   */
  endTransition(registeredAt: number | undefined): void {
    this.#inFlight = false;
    if (registeredAt === undefined) return;
    if (this.#phase === "unregister") {
      this.#phase = "closed";
      return;
    }
    this.#phase = "propose";
    this.#respondedTo = registeredAt;
    this.#seriesId = registeredAt + 1;
  }

  #mustBe(phase: "propose"): void {
    if (this.#phase !== phase) throw this.#misused("proposed with");
    if (this.#inFlight) throw invalidSession(`its proposal of series ${this.#seriesId} is in flight`);
  }

  #misused(what: string): OpError {
    const is = { none: "no session", register: "not open yet", propose: "open", unregister: "being closed" };
    const phase = this.#phase === "closed" ? "closed" : is[this.#phase];
    return invalidSession(`it is ${phase}, it cannot be ${what}`);
  }
}

/** Returns a session without deduplication. The same as `Session.noOp`. */
export function noOpSession(shardId: ShardId): Session {
  return Session.noOp(shardId);
}

function invalidSession(what: string): OpError {
  return new OpError("DL_ERR_INVALID_SESSION", what);
}
