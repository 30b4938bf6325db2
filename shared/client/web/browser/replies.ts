/** Turns the server's replies into what the application gets: values, refusals and errors. */
import { isErrorCode, OpError, type Outcome } from "../../../errors.js";
import { Refusal } from "../../../objects/refusal.js";
import type { Answer, FailureReply, WelcomeMessage } from "./protocol.js";
import { decodeBrowserValue } from "./values.js";

/** Returns what the method returned, or throws its `Refusal`. */
export function decodeAnswerOrThrow({ value, refusal }: Answer): unknown {
  if (refusal === undefined) return decodeBrowserValue(value);
  throw new Refusal(refusal, decodeBrowserValue(value) as Refusal["data"] | undefined);
}

/**
 * Converts a failure reply to an OpError. A newer server may send a code that this client does not know, which becomes
 * DL_ERR_INTERNAL.
 */
export function errorFromFailureReply({ code, detail }: FailureReply, outcome: Outcome): OpError {
  return new OpError(isErrorCode(code) ? code : "DL_ERR_INTERNAL", detail, { outcome });
}

/** Returns an error if the request is so large that the server would close the connection, and otherwise undefined. */
export function oversizedRequestError(
  { length }: Uint8Array,
  welcome: WelcomeMessage | undefined,
): OpError | undefined {
  if (welcome === undefined || length <= welcome.messageBytes) return undefined;
  return new OpError("DL_ERR_PAYLOAD_TOO_BIG", `the request has ${length} bytes, at most ${welcome.messageBytes}`);
}
