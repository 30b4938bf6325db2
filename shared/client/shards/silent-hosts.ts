/**
 * Tracks the hosts that stopped responding during one call of an object. A command that hangs or crashes its host would
 * do the same to the next host, so after `HOSTS_MAX` silent hosts the call is retried only on those, which may
 * come back, as after a power cut. A host that answers the call late, or responds while it has the call, does not
 * count. A forwarded attempt counts for the host that it was meant for: the forwarder runs no code of the application.
 */
import { isOpError, OpError } from "../../errors.js";
import { errorWithOutcome } from "../../wire/index.js";
import { SilenceError } from "../hosts/call-stream.js";

const HOSTS_MAX = 2;

export class SilentHosts {
  /** The hosts that have not answered an attempt, and the errors of these attempts. */
  readonly #silent = new Map<string, OpError>();
  /** Silent hosts that lost their connection. The command may have crashed them, so later answers prove nothing. */
  readonly #ended = new Set<string>();
  /** An attempt may have been applied, apart from the abandoned ones, whose hosts can still say that they were not. */
  #isUnknown = false;
  readonly #abandoned: SilenceError[] = [];

  /** True if the answers that responsive hosts owe can still show that the call had no effect. */
  get awaitsRejections(): boolean {
    const open = this.#abandoned.filter(({ lateRejection }) => lateRejection === undefined);
    return !this.#isUnknown && open.length > 0 && open.every((error) => !error.isAnswered && error.isHostResponsive);
  }

  /** False if the call must not be sent to this host. */
  allows(address: string): boolean {
    return !this.#areTooMany() || this.#silent.has(address);
  }

  /**
   * True if one more silent host would reach `HOSTS_MAX`, so that the call should only go to a host that answers pings.
   */
  needsCheck(address: string): boolean {
    return this.#silent.size > 0 && !this.#silent.has(address);
  }

  note(address: string, error: unknown): void {
    if (!isOpError(error)) return;
    const { code, outcome } = error;
    if (error instanceof SilenceError) this.#abandoned.push(error);
    else this.#isUnknown ||= outcome === "unknown";
    this.#forgetAnswered();
    if (this.#ended.has(address)) return;
    if (code === "DL_ERR_UNREACHABLE") {
      if (outcome === "unknown") this.#silent.set(address, error);
      if (this.#silent.has(address)) this.#ended.add(address);
    } else if (error instanceof SilenceError) this.#silent.set(address, error);
    else if (code === "DL_ERR_NOT_LEADER") this.#silent.delete(address);
  }

  /**
   * Returns the error for the caller. After an attempt with an unknown outcome, a later refusal does not make it known,
   * unless the refusal is the answer of the command itself.
   */
  explain(error: unknown): unknown {
    const isUnknown = this.#isUnknown || this.#abandoned.some(({ lateRejection }) => lateRejection === undefined);
    if (!isOpError(error) || error.code === "DL_ERR_COMMAND_FAILED") return error;
    // While a command waits on the leader, the followers can only say that they do not lead.
    if (!isUnknown) return (error.code === "DL_ERR_NOT_LEADER" && this.#abandoned.at(-1)?.lateRejection) || error;
    const isAbort = error.code === "DL_ERR_ABORTED" || error.code === "DL_ERR_CANCELED";
    if (isAbort || !this.#areTooMany()) return errorWithOutcome(error, "unknown");
    // The last error often only says that a host is not the leader.
    const what = `${this.#unresponsive().join(" and ")} fell silent during this call, which may be the reason`;
    return new OpError("DL_ERR_UNREACHABLE", what, { outcome: "unknown" });
  }

  #areTooMany(): boolean {
    if (this.#silent.size < HOSTS_MAX) return false;
    this.#forgetAnswered();
    return this.#unresponsive().length >= HOSTS_MAX;
  }

  /** A responsive host stays in `#silent`, because it may still run the call, and hang then. */
  #unresponsive(): string[] {
    return [...this.#silent].flatMap(([address, error]) =>
      error instanceof SilenceError && error.isHostResponsive ? [] : address,
    );
  }

  #forgetAnswered(): void {
    for (const [address, error] of this.#silent) {
      if (!(error instanceof SilenceError) || !error.isAnswered) continue;
      this.#silent.delete(address);
      this.#ended.delete(address);
    }
  }
}
