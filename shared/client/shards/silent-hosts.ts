/**
 * Tracks the hosts that stopped responding during one call to an object.
 *
 * A command that hangs or crashes its host would do the same to the next host. So once `HOSTS_MAX` hosts have fallen
 * silent, the call is retried only on those silent hosts. They may come back, for example after a power cut.
 *
 * - A slow host does not count as silent. A host is slow if it answers the call late or with a timeout error, or if it
 *   responds to other requests while the call is pending.
 * - If host A forwards an attempt to host B and no answer comes, B counts as silent, because A runs no application
 *   code.
 */
import { isOpError, OpError } from "../../errors.js";
import { errorWithOutcome } from "../../wire/index.js";
import { SilenceError } from "../hosts/call-stream.js";

const HOSTS_MAX = 2;

/** Records which hosts stopped responding during one call, and limits the hosts on which the call is retried. */
export class SilentHosts {
  /** The hosts that have not answered an attempt, and the errors of these attempts. */
  readonly #silent = new Map<string, OpError>();
  /**
   * Silent hosts that lost their connection. The command may have crashed them, so they count as silent even if they
   * answer a later attempt.
   */
  readonly #ended = new Set<string>();
  /**
   * True if an attempt may have been applied. This flag does not cover the attempts that the client abandoned because
   * their host was silent. Those attempts are in `#abandoned`, and a late answer can still say that such an attempt had
   * no effect.
   */
  #isUnknown = false;
  readonly #abandoned: SilenceError[] = [];

  /**
   * True if the call should wait for late answers, because they can still show that it had no effect. That requires
   * that the only attempts in doubt are those in `#abandoned`, that they are still unanswered, and that their hosts
   * respond to other requests.
   */
  get awaitsRejections(): boolean {
    const open = this.#abandoned.filter(({ lateRejection }) => lateRejection === undefined);
    return !this.#isUnknown && open.length > 0 && open.every((error) => !error.isAnswered && error.isHostResponsive);
  }

  /** True unless every attempt so far has certainly had no effect. */
  get mayBeApplied(): boolean {
    return this.#isUnknown || this.#abandoned.some(({ lateRejection }) => lateRejection === undefined);
  }

  /** False if the call must not be sent to this host. */
  allows(address: string): boolean {
    return !this.#areTooMany() || this.#silent.has(address);
  }

  /**
   * True if the host at `address` should answer a ping before it gets the call. That is the case when another host has
   * already fallen silent, and this host has not. If this host were down already, sending it the call would bring the
   * silent hosts to `HOSTS_MAX`, and the call could not be tried on any further host.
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
   * Turns `error`, the error of the last attempt, into the error for the caller. If an earlier attempt may have been
   * applied, the result has the outcome `unknown`, even if the last attempt was rejected. The exception is an error
   * from running the command itself (DL_ERR_COMMAND_FAILED), which is returned unchanged.
   */
  explain(error: unknown): unknown {
    const isUnknown = this.mayBeApplied;
    if (!isOpError(error) || error.code === "DL_ERR_COMMAND_FAILED") return error;
    // Prefer a late rejection to DL_ERR_NOT_LEADER. A late rejection arrives after the client has abandoned an attempt,
    // and says that the attempt had no effect. It is more informative than the followers' errors: while a command waits
    // on the leader, the followers can only say that they do not lead.
    if (!isUnknown) return (error.code === "DL_ERR_NOT_LEADER" && this.#abandoned.at(-1)?.lateRejection) || error;
    const isAbort = error.code === "DL_ERR_ABORTED" || error.code === "DL_ERR_CANCELED";
    if (isAbort || !this.#areTooMany()) return errorWithOutcome(error, "unknown");
    // Name the silent hosts instead of passing on the last error, which often only says that a host is not the leader.
    const what = `${this.#unresponsive().join(" and ")} fell silent during this call, which may be the reason`;
    return new OpError("DL_ERR_UNREACHABLE", what, { outcome: "unknown" });
  }

  #areTooMany(): boolean {
    if (this.#silent.size < HOSTS_MAX) return false;
    this.#forgetAnswered();
    return this.#unresponsive().length >= HOSTS_MAX;
  }

  /**
   * Returns the hosts that count toward `HOSTS_MAX`: those in `#silent` that do not respond to other requests either. A
   * host that does respond is left out of the result. It still stays in `#silent`, because it may yet run the call and
   * then hang.
   */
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
