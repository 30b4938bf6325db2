/**
 * Checks the connections between this host and its peers, even if they share no shard: this host keeps a connection to
 * a few registered hosts, and reports which of them accept the connection. Masters cannot see a wrong certificate or a
 * firewall between two hosts, because the masters reach all hosts through NATS.
 *
 * Each host connects to the `CONTACTS` hosts that follow it in the order of host ids, so each host also receives the
 * same number of connections. Invariant: the cost does not grow with the size of the deployment, and a host without
 * masters connects to nobody.
 */
import type { Env } from "../../shared/env/env.js";
import type { PeerContact } from "../../shared/types/host-report.js";
import type { HostId, Target, TimeMs } from "../../shared/types/ids.js";
import type { RegistryView } from "../../shared/types/registry.js";
import type { Transport } from "../transport/index.js";

const CONTACTS = 3;

export interface PeerConnectivityOptions {
  readonly env: Pick<Env, "now">;
  readonly hostId: HostId;
  readonly transport: Pick<Transport, "beat" | "flush" | "hostAt" | "roundTripMs">;
}

interface Failure {
  readonly sinceMs: TimeMs;
  why: string;
}

/**
 * Keeps connections to a few other hosts, even if they share no shard with this one, and reports which of them respond.
 */
export class PeerContacts {
  readonly #options: PeerConnectivityOptions;
  readonly #known = new Set<HostId>();
  /** Hosts that do not respond, with the time and reason. */
  readonly #failures = new Map<HostId, Failure>();
  #called: readonly HostId[] = [];

  constructor(options: PeerConnectivityOptions) {
    this.#options = options;
  }

  /** Updates the known hosts from one page of the masters' host registry, which lists current and removed hosts. */
  learn({ hosts, removedHostIds }: Pick<RegistryView, "hosts" | "removedHostIds">): void {
    const before = this.#known.size;
    const removed = removedHostIds.filter((hostId) => this.#known.delete(hostId));
    for (const { hostId } of hosts) if (hostId !== this.#options.hostId) this.#known.add(hostId);
    if (removed.length > 0 || this.#known.size !== before) this.#choose();
  }

  #choose(): void {
    const { hostId: own } = this.#options;
    const ordered = [...this.#known].sort();
    const after = ordered.findIndex((hostId) => hostId > own);
    const from = after < 0 ? 0 : after;
    this.#called = [...ordered.slice(from), ...ordered.slice(0, from)].slice(0, CONTACTS);
    for (const hostId of this.#failures.keys()) if (!this.#called.includes(hostId)) this.#failures.delete(hostId);
  }

  onUnreachable(target: Target, why = ""): void {
    const failure = this.#failures.get(target);
    if (failure !== undefined) failure.why = why;
  }

  /** Returns the state of each connection, and tries all of them again. Called once per report. */
  poll(): PeerContact[] {
    const { env, transport } = this.#options;
    const nowMs = env.now();
    const contacts = this.#called.map((hostId): PeerContact => {
      if (transport.hostAt(hostId) !== undefined) {
        this.#failures.delete(hostId);
        const contact = { hostId, connected: true, failingMs: 0, why: "" };
        const roundTripMs = transport.roundTripMs?.(hostId);
        return roundTripMs === undefined ? contact : { ...contact, roundTripMicros: Math.ceil(1_000 * roundTripMs) };
      }
      const failure = this.#failures.getOrInsert(hostId, { sinceMs: nowMs, why: "" });
      return { hostId, connected: false, failingMs: Math.round(nowMs - failure.sinceMs), why: failure.why };
    });
    for (const hostId of this.#called) transport.beat(hostId);
    if (this.#called.length > 0) transport.flush();
    return contacts;
  }
}
