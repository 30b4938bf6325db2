/**
 * Decides whether a peer's process has ended, from the way in which connections to it fail. The peer has ended if its
 * own message connection to this host has closed, and it refuses new connections. A proxy in front of the peer accepts
 * each connection and then closes it, which counts as a refusal when it happens several times in a row.
 *
 * The verdict can be wrong, for example behind a firewall that rejects packets. It may speed up an election, but no
 * safety rule may depend on it.
 */
import { systemErrorCode } from "../../shared/errors.js";
import type { HostId, Target, TimeMs } from "../../shared/types/ids.js";
import type { ConnectionCloseReason } from "./connection.js";
import type { TransportCore } from "./core.js";

/** After an open connection has closed, the peer is dialed up to this many times without a backoff. */
const QUICK_DIALS = 5;
const QUICK_DIAL_PAUSE_MS = 2;
/** Nothing listens on the port, or the name is gone, like that of a deleted pod. */
const REFUSAL_CODES: readonly string[] = ["ECONNREFUSED", "ENOTFOUND"];

/** Follows the outgoing message connections to one target, and reports each end of its process once. */
export class EndDetector {
  readonly #core: TransportCore;
  readonly #target: Target;
  readonly #hearsFrom: (hostId: HostId) => boolean;
  /** The host that last answered at the target. Undefined before that, and once its end is reported. */
  #hostId: HostId | undefined;
  #isOpen = false;
  /** How many more dials in a row must be closed before the handshake. 0 means that the peer refuses connections. */
  #hangUpsLeft = QUICK_DIALS;
  #quickDialsLeft = 0;
  #quickDialsBeganMs: TimeMs = Number.NEGATIVE_INFINITY;

  /** `hearsFrom` tells whether a message connection from that host to this host is open. */
  constructor(core: TransportCore, target: Target, hearsFrom: (hostId: HostId) => boolean) {
    this.#core = core;
    this.#target = target;
    this.#hearsFrom = hearsFrom;
  }

  /** Called when the peer has accepted an outgoing connection. */
  opened(hostId: HostId): void {
    this.#isOpen = true;
    this.seen(hostId);
  }

  /** Called when the peer has completed a handshake in either direction, so it is alive. */
  seen(hostId: HostId): void {
    this.#hostId = hostId;
    this.#hangUpsLeft = QUICK_DIALS;
  }

  /**
   * Called when an outgoing connection has closed, or a dial has failed. Returns the pause after which the peer must be
   * dialed again even if there is nothing to send, or undefined if the usual backoff applies.
   */
  closed({ error, hasHungUp }: Pick<ConnectionCloseReason, "error" | "hasHungUp">): number | undefined {
    const wasOpen = this.#isOpen;
    this.#isOpen = false;
    if (REFUSAL_CODES.includes(systemErrorCode(error.cause) ?? "")) this.#hangUpsLeft = 0;
    else if (hasHungUp === true && !wasOpen) this.#hangUpsLeft = Math.max(0, this.#hangUpsLeft - 1);
    else this.#hangUpsLeft = QUICK_DIALS;
    this.check();
    if (wasOpen) this.#allowQuickDials();
    if (hasHungUp !== true || this.#hangUpsLeft === 0) this.#quickDialsLeft = 0;
    if (this.#quickDialsLeft === 0) return undefined;
    this.#quickDialsLeft -= 1;
    return wasOpen ? 0 : QUICK_DIAL_PAUSE_MS;
  }

  /** Reports the end of the peer if the evidence is complete. Call it also when an incoming connection has closed. */
  check(): void {
    if (this.#hangUpsLeft > 0 || this.#hostId === undefined || this.#hearsFrom(this.#hostId)) return;
    this.#hostId = undefined;
    this.#core.ended(this.#target);
  }

  /** A peer that accepts every connection and then drops it must not be dialed in a tight loop. */
  #allowQuickDials(): void {
    const { env, limits } = this.#core;
    const isRecent = env.now() - this.#quickDialsBeganMs < limits.reconnectMaxMs;
    this.#quickDialsLeft = isRecent ? 0 : QUICK_DIALS;
    if (!isRecent) this.#quickDialsBeganMs = env.now();
  }
}
