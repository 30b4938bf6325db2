/**
 * Tracks in which directions messages pass between this host and its peers. Each host sends on connections that it
 * opens itself, so one direction can work without the other, as when a DNS cache still holds a pod's old address.
 */
import { type OpError, systemErrorCode } from "../../shared/errors.js";
import type { HostId, Target, TimeMs } from "../../shared/types/ids.js";

/**
 * Connection errors which show that the peer is not running: nothing listens on the port, or the name does not exist,
 * as for a pod that has not been created.
 */
const STOPPED_CODES: readonly string[] = ["ECONNREFUSED", "ENOTFOUND"];
/** A peer that sent something this recently is running. */
const RECENT_MS = 3_000;

/**
 * The state of the connections between this host and a peer:
 * - `connected`: messages pass in both directions.
 * - `outboundOnly`: the peer accepts this host's connection, but has never sent a message to this process. Every host
 *   answers the identity query of a starting replica, so this state lasts only if the peer cannot connect back.
 * - `inboundOnly`: the peer's messages arrive, but this host cannot connect to it.
 * - `stopped`: the network reports that the peer is not running.
 * - `unresolved`: the lookup of the peer's name fails or hangs. This happens with Docker's resolver for a container
 *   that has not started. It also happens with any resolver if this host is cut off from the network.
 * - `silent`: nothing is known. Either the peer's machine is off, or this host is partitioned from it.
 */
export type PeerConnectionState = "connected" | "outboundOnly" | "inboundOnly" | "stopped" | "unresolved" | "silent";

export interface PeerReachabilityDeps {
  readonly env: { readonly now: () => TimeMs };
  readonly transport: { hostAt(target: Target): HostId | undefined };
  readonly hosts: { heardMs(target: Target): TimeMs };
  readonly addressOf: (target: Target) => string | undefined;
}

/** Tracks, for each peer, in which directions messages pass between it and this host. */
export class PeerReachability {
  readonly #deps: PeerReachabilityDeps;
  readonly #senders = new Set<HostId>();
  readonly #failures = new Map<Target, "stopped" | "unresolved">();

  constructor(deps: PeerReachabilityDeps) {
    this.#deps = deps;
  }

  onMessages(from: HostId): void {
    this.#senders.add(from);
  }

  onUnreachable(target: Target, error: OpError | undefined): void {
    if (STOPPED_CODES.includes(systemErrorCode(error?.cause) ?? "")) this.#failures.set(target, "stopped");
    else if (isLookupError(error?.cause)) this.#failures.set(target, "unresolved");
    else this.#failures.delete(target);
  }

  stateOf(target: Target): PeerConnectionState {
    const { transport, hosts, env } = this.#deps;
    const hostId = transport.hostAt(target);
    if (hostId !== undefined) return this.#senders.has(hostId) ? "connected" : "outboundOnly";
    if (env.now() - hosts.heardMs(target) < RECENT_MS) return "inboundOnly";
    return this.#failures.get(target) ?? "silent";
  }

  /** Describes the connection problem with a peer for operators. Empty if the peer is connected or stopped. */
  problemOf(target: Target): string {
    const state = this.stateOf(target);
    const peer = `peer ${this.#deps.addressOf(target) ?? target}`;
    if (state === "outboundOnly") return `${peer} has not connected back to this process: check DNS and firewalls`;
    if (state === "inboundOnly") return `${peer} is running, but cannot be reached from here: check DNS and firewalls`;
    if (state === "unresolved") return `the name of ${peer} cannot be resolved: check DNS and the network`;
    return state === "silent" ? `${peer} does not answer: check its machine, the network and the certificates` : "";
  }
}

function isLookupError(error: unknown): boolean {
  return error instanceof Error && "syscall" in error && error.syscall === "getaddrinfo";
}
