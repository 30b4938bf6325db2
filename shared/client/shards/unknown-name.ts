/**
 * Tracks one call of a command or query that some hosts do not know, as happens during a rolling deployment. A host
 * normally finds out by itself whether others have the name (nodehost/objects/calls/rollout.ts). One of version 0.2 does not,
 * so the client asks each other replica once before it believes that the name is a mistake.
 */
import { PHRASES } from "../../codec/older-peers.js";
import { isOpError, OpError } from "../../errors.js";

export class UnknownName {
  /** Hosts that have refused the name without asking the others. */
  readonly #refusing: string[] = [];
  #isRepeated = false;
  /** A host checks the name first, so one that complains about the leader has it. */
  #isKnown = false;
  #deploying: OpError | undefined;

  note(address: string, error: unknown): void {
    if (!isOpError(error)) return;
    if (error.code === "DL_ERR_NOT_LEADER") this.#isKnown = true;
    else if (error.reason === "deploying") this.#deploying = error;
    else if (isUnchecked(error)) {
      if (this.#refusing.includes(address)) this.#isRepeated = true;
      else this.#refusing.push(address);
    }
  }

  /** True if the error blames the name, and the call should go on nevertheless. */
  doubts(error: OpError): boolean {
    return isUnchecked(error) && (this.#isKnown || !this.#isRepeated);
  }

  /** Returns the error for the caller. The hosts that have the name can only say that they do not lead. */
  explain(error: unknown): unknown {
    if (!isOpError(error) || (error.code !== "DL_ERR_NOT_LEADER" && !this.doubts(error))) return error;
    const [address] = this.#refusing;
    if (address === undefined || !this.#isKnown) return this.#deploying ?? error;
    const detail = `${PHRASES.deploying}: ${address} lacks a name that other hosts have`;
    return new OpError("DL_ERR_SHARD_NOT_READY", detail, { fields: { reason: "deploying" } });
  }
}

function isUnchecked({ reason }: OpError): boolean {
  return reason === "unknownHere" || reason === "browsersUnsupported";
}
