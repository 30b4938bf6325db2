/**
 * Client sessions in the form in which log entries and clients carry them. A series id numbers the proposals of a
 * session. Special series ids register and unregister a session; the format is in docs/internals/formats.md.
 */
import type { ShardId } from "./ids.js";

/**
 * The series id of a proposal without a session. Such a proposal may be applied twice if it is retried after an unknown
 * outcome.
 */
export const SERIES_ID_NO_SESSION = 0;
/** The highest series id of an ordinary proposal. */
export const SERIES_ID_MAX: number = Number.MAX_SAFE_INTEGER - 2;
/** The series id (2^53 − 2) of the entry that opens a session. Its command is empty. */
export const SERIES_ID_OPEN_SESSION: number = Number.MAX_SAFE_INTEGER - 1;
/** The series id (2^53 − 1) of the entry that closes a session. Its command is empty. */
export const SERIES_ID_CLOSE_SESSION: number = Number.MAX_SAFE_INTEGER;

/** Client id of entries without a session. */
export const NO_CLIENT_ID = "0000000000000000";

/** True for 16 hexadecimal digits in lower case that are not all zero. */
export function isClientId(text: string): boolean {
  return /^[0-9a-f]{16}$/.test(text) && text !== NO_CLIENT_ID;
}

/** An open session, as clients and hosts exchange it. */
export interface SessionState {
  readonly shardId: ShardId;
  /** 16 hexadecimal digits. */
  readonly clientId: string;
  /** The sequence number of the current proposal within the session. */
  readonly seriesId: number;
  /** The highest series id whose result the client has received, which is seriesId − 1. */
  readonly respondedTo: number;
}

/** Why an entry of a session was not applied and has no result. The codes are from shared/errors.ts. */
export type SessionErrorCode =
  "DL_ERR_SESSION_NOT_FOUND" | "DL_ERR_SESSION_STALE" | "DL_ERR_INVALID_SESSION" | "DL_ERR_SESSION_RESULT_LOST";
