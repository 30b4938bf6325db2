/**
 * Hosts and masters whose control messages have recently had no valid signature. `drumline status` lists them, so that
 * an operator sees which processes `controlSignatures: require` would cut off. A forger can add any name to the list.
 */
import type { BusMessage } from "../../shared/bus/port.js";
import { deltaReportSubject, fullReportSubject, hostRequestResultSubject } from "../../shared/bus/subjects.js";
import type { Env } from "../../shared/env/env.js";
import { LIMITS } from "../../shared/limits.js";
import type { TimeMs } from "../../shared/types/ids.js";
import { decodeHostResult, hostIdOfDeltaReport, hostIdOfReport } from "../../shared/wire/index.js";

export interface UnverifiedSender {
  /** The sender that the message claims to come from: `host <host id>` or `master <replica id>`. */
  readonly sender: string;
  readonly reason: string;
}

/** The options of `UnverifiedSenders`. */
export interface UnverifiedSendersOptions {
  readonly env: Pick<Env, "now">;
  readonly deploymentId: number;
  readonly reportIntervalMs: number;
}

const LISTED_MS = 60_000;

/** Keeps the list of hosts and masters whose control messages have recently had no valid signature. */
export class UnverifiedSenders {
  readonly #env: UnverifiedSendersOptions["env"];
  readonly #listedMs: number;
  readonly #hostIdOf: ReadonlyMap<string, (payload: Uint8Array) => string>;
  /** Ordered by the time of each sender's latest unverified message, oldest first. */
  readonly #senders = new Map<string, { readonly reason: string; readonly atMs: TimeMs }>();

  constructor({ env, deploymentId, reportIntervalMs }: UnverifiedSendersOptions) {
    this.#env = env;
    this.#listedMs = Math.max(LISTED_MS, 3 * reportIntervalMs);
    this.#hostIdOf = new Map([
      [fullReportSubject(deploymentId), hostIdOfReport],
      [deltaReportSubject(deploymentId), hostIdOfDeltaReport],
      [hostRequestResultSubject(deploymentId), (payload) => decodeHostResult(payload).hostId],
    ]);
  }

  list(): UnverifiedSender[] {
    const sinceMs = this.#env.now() - this.#listedMs;
    for (const [sender, { atMs }] of this.#senders) {
      if (atMs >= sinceMs) break;
      this.#senders.delete(sender);
    }
    return [...this.#senders].map(([sender, { reason }]) => ({ sender, reason }));
  }

  onHost(hostId: string, reason: string): void {
    this.#add(`host ${hostId}`, reason);
  }

  /**
   * Handles a probe, which is a message that a master sends to itself over NATS. If the probe has no valid signature,
   * records the master that is named in the probe's subject. Returns that master as the sender, or "" if the message is
   * not a probe.
   */
  onProbe({ subject, unverified }: BusMessage): string {
    const [, replicaId] = /\.probe\.(\d+)-\w+$/.exec(subject) ?? [];
    if (replicaId === undefined) return "";
    const sender = `master ${replicaId}`;
    if (unverified !== undefined) this.#add(sender, unverified);
    return sender;
  }

  /**
   * Records a message that the bus has dropped because it has no valid signature, or is repeated or out of order.
   * Returns its alleged sender, or "" if the message names none.
   */
  onRefused(message: BusMessage): string {
    const { subject, payload, unverified = "" } = message;
    const hostIdOf = this.#hostIdOf.get(subject);
    if (hostIdOf === undefined) return this.onProbe(message);
    try {
      const hostId = hostIdOf(payload);
      this.onHost(hostId, unverified);
      return `host ${hostId}`;
    } catch {
      return "";
    }
  }

  #add(sender: string, reason: string): void {
    this.#senders.delete(sender);
    this.#senders.set(sender, { reason, atMs: this.#env.now() });
    if (this.#senders.size <= LIMITS.registryHostsMax) return;
    for (const oldest of this.#senders.keys()) {
      this.#senders.delete(oldest);
      return;
    }
  }
}
