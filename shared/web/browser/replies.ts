/** Turns the server's replies into what the application gets: values, refusals and errors. */
import { isErrorCode, OpError, type Outcome } from "../../errors.js";
import { Refusal } from "../../objects/refusal.js";
import type { Answer, Failure, Welcome } from "./protocol.js";
import { decode, holdsDate } from "./values.js";

/** Returns what the method returned, or throws its `Refusal`. */
export function returnedBy({ value, refusal }: Answer): unknown {
  if (refusal === undefined) return decode(value);
  throw new Refusal(refusal, decode(value) as Refusal["data"] | undefined);
}

/** A newer server may have codes that this client does not know. */
export function errorOf({ code, detail }: Failure, outcome: Outcome): OpError {
  return new OpError(isErrorCode(code) ? code : "DL_ERR_INTERNAL", detail, { outcome });
}

/** The error for a request that is so large that the server would close the connection. Otherwise undefined. */
export function sizeErrorOf({ length }: Uint8Array, welcome: Welcome | undefined): OpError | undefined {
  if (welcome === undefined || length <= welcome.messageBytes) return undefined;
  return new OpError("DL_ERR_PAYLOAD_TOO_BIG", `the request has ${length} bytes, at most ${welcome.messageBytes}`);
}

/** The error for arguments that the server cannot read, and for which it would close the connection. */
export function dateErrorOf(args: Uint8Array, welcome: Welcome | undefined): OpError | undefined {
  if (welcome?.takesDates === true || !holdsDate(args)) return undefined;
  return new OpError("DL_ERR_INVALID_ARGUMENT", "a Date in arguments needs version 0.4 on the web server");
}
