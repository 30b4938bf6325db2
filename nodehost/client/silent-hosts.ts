/**
 * Tracks the hosts that stopped responding during one call of an object. A command that hangs or crashes its host would
 * do the same to the next host, so after `HOSTS_MAX` silent hosts the call is retried only on those. A host that was
 * only late, such as a leader without a quorum, stops counting when it answers again.
 */
import { isOpError, OpError } from "../../shared/errors.js";
import { errorWithOutcome } from "../../shared/wire/index.js";

const HOSTS_MAX = 2;

export class SilentHosts {
  readonly #addresses = new Set<string>();
  /** Silent hosts that lost their connection. The command may have crashed them, so later answers prove nothing. */
  readonly #ended = new Set<string>();
  /** An attempt may have been applied. */
  #isUnknown = false;

  /** Throws if the call must not be sent to this host. */
  check(address: string): void {
    if (this.#addresses.size < HOSTS_MAX || this.#addresses.has(address)) return;
    throw this.#tooMany();
  }

  #tooMany(): OpError {
    const what = `${[...this.#addresses].join(" and ")} fell silent during this call, which may be the reason`;
    return new OpError("DL_ERR_UNREACHABLE", what, { outcome: "unknown" });
  }

  note(address: string, error: unknown): void {
    if (!isOpError(error)) return;
    const { code, outcome } = error;
    this.#isUnknown ||= outcome === "unknown";
    if (outcome === "unknown" && (code === "DL_ERR_UNREACHABLE" || code === "DL_ERR_TIMEOUT")) {
      this.#addresses.add(address);
    }
    if (code === "DL_ERR_UNREACHABLE" && this.#addresses.has(address)) this.#ended.add(address);
    if (code === "DL_ERR_NOT_LEADER" && !this.#ended.has(address)) this.#addresses.delete(address);
  }

  /**
   * Returns the error for the caller. After an attempt with an unknown outcome, a later refusal does not make it known,
   * unless the refusal is the answer of the command itself.
   */
  explain(error: unknown): unknown {
    if (!this.#isUnknown || !isOpError(error) || error.code === "DL_ERR_COMMAND_FAILED") return error;
    // The last error often only says that a host is not the leader, so name the silent hosts at `HOSTS_MAX`.
    return this.#addresses.size < HOSTS_MAX ? errorWithOutcome(error, "unknown") : this.#tooMany();
  }
}
