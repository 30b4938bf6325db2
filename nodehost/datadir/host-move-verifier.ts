/**
 * Distinguishes a host that has moved from a copy of its directory. Both appear as a later incarnation of a known
 * directory at another address. If the earlier incarnation still answers at its own address, the new process is a copy.
 *
 * Invariant: the new process is refused until the earlier address has been checked, which takes a few seconds.
 * Accepting a copy too early would lock out the original, because a peer that has accepted a later incarnation never
 * accepts the earlier one again.
 */
import type { Env } from "../../shared/env/env.js";
import { OpError } from "../../shared/errors.js";
import type { TimeMs } from "../../shared/types/ids.js";
import type { Hello, Transport } from "../transport/port.js";

/** If the earlier address does not answer for this long, the host has moved. This time exceeds the connect timeout. */
const MOVED_MS = 3_000;
/**
 * The check probes the earlier address by sending messages to it. If the connection is still open this long after the
 * first probe, the earlier process is alive. A connection to a dead process breaks sooner, because the probe is not
 * acknowledged within the transport's `ackTimeoutMs`.
 */
const ALIVE_MS = 6_000;
/** Maximum number of new processes that are checked at the same time. If there are more, all checks start again. */
const WAITING_MAX = 1_024;

/** The last accepted incarnation, and its address. */
export interface EarlierIncarnation {
  readonly raftAddress: string;
  readonly nonce: string;
}

type ProbeTransport = Pick<Transport, "beat" | "flush" | "peerAt">;

/** Decides whether a known host that appears at a new address has moved, or is a copy of its data directory. */
export class HostMoveVerifier {
  readonly #env: Env;
  readonly #transport: ProbeTransport;
  /**
   * When each new process first tried to connect. The key is the nonce of its incarnation: random bytes that
   * distinguish two copies of one data directory.
   */
  readonly #sinceMs = new Map<string, TimeMs>();

  constructor(env: Env, transport: ProbeTransport) {
    this.#env = env;
    this.#transport = transport;
  }

  /**
   * Returns normally if the new process is the host itself, which has moved. Throws DL_ERR_SYSTEM_BUSY while the move
   * is not yet certain, and DL_ERR_HOST_CLONED if the earlier incarnation is still alive.
   */
  check({ hostId, incarnation, raftAddress }: Hello, earlier: EarlierIncarnation): void {
    if (earlier.raftAddress === raftAddress || this.#transport.peerAt === undefined) return;
    const { nonce } = incarnation;
    const nowMs = this.#env.now();
    const sinceMs = this.#sinceMs.get(nonce) ?? nowMs;
    this.#transport.beat(earlier.raftAddress);
    this.#transport.flush();
    const answering = this.#transport.peerAt(earlier.raftAddress)?.incarnation.nonce;
    const isOtherProcess = answering !== undefined && answering !== earlier.nonce;
    if (isOtherProcess || (answering === undefined && nowMs - sinceMs >= MOVED_MS)) {
      this.#sinceMs.delete(nonce);
      return;
    }
    if (answering !== undefined && nowMs - sinceMs >= ALIVE_MS) {
      const what = `host ${hostId} runs twice: at ${earlier.raftAddress}, where it answers, and at ${raftAddress}`;
      throw new OpError("DL_ERR_HOST_CLONED", what);
    }
    if (this.#sinceMs.size >= WAITING_MAX) this.#sinceMs.clear();
    this.#sinceMs.set(nonce, sinceMs);
    const what = `host ${hostId} was at ${earlier.raftAddress}: ${raftAddress} is accepted once nobody answers there`;
    throw new OpError("DL_ERR_SYSTEM_BUSY", what);
  }
}
