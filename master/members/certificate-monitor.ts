/**
 * Tracks the expiry times of the masters' certificates, and collects the masters' warnings about access. The leader
 * polls the other masters to see changes.
 */

import { ExpiryWatch, type MutualTls } from "../../shared/access/tls/index.js";
import { type Env, noMetrics } from "../../shared/env/env.js";
import type { CertificateExpiry } from "../../shared/types/host-report.js";
import { MASTER_SERVICE } from "../../shared/wire/index.js";
import type { MasterPeers } from "./master-peers.js";

const ASK_MS = 10_000;
/**
 * The poll interval that is used instead of `ASK_MS` after a master has not answered. A missing answer is common after
 * an election, because a new leader has not heard from all masters yet.
 */
const ASK_AGAIN_MS = 2_000;

/**
 * Tracks when the certificates of all masters expire. It also collects the masters' warnings about certificate or token
 * files that they have refused to use, and about unprotected API ports.
 */
export class MasterCertificateMonitor {
  readonly #env: Env;
  readonly #peers: MasterPeers;
  readonly #own: ExpiryWatch | undefined;
  /**
   * The certificate expiry times of the other masters, by replica id. The last answer is kept, because a master whose
   * certificate has expired cannot be asked anymore.
   */
  readonly #others = new Map<number, CertificateExpiry>();
  readonly #warningsOfOthers = new Map<number, readonly string[]>();
  readonly #ports = new Set<() => string | undefined>();
  #askAtMs = 0;

  constructor(env: Env, mutualTls: MutualTls | undefined, peers: MasterPeers) {
    this.#env = env;
    this.#peers = peers;
    // The replica of shard 0 already exports the expiry metric.
    this.#own = mutualTls && new ExpiryWatch(mutualTls, { ...env, metrics: noMetrics });
  }

  /** When this master's certificates expire; undefined if it has none. */
  get own(): CertificateExpiry | undefined {
    return this.#own?.current;
  }

  /** When the certificates of another master expire; undefined if it has not answered this master yet. */
  of(replicaId: number): CertificateExpiry | undefined {
    return this.#others.get(replicaId);
  }

  /**
   * Registers an API port. `warning` returns the port's current warning, if it has one, and `warnings` includes that
   * text. Returns a function that unregisters the port.
   */
  addPort(warning: () => string | undefined): () => void {
    this.#ports.add(warning);
    return () => void this.#ports.delete(warning);
  }

  /** This master's warnings about certificate or token files that it has refused, and about unprotected ports. */
  get warnings(): string[] {
    const all = [this.#own?.refusal, ...[...this.#ports].map((warning) => warning())];
    return all.filter((warning) => warning !== undefined);
  }

  /** The `warnings` in the last answer of another master. */
  warningsOf(replicaId: number): readonly string[] {
    return this.#warningsOfOthers.get(replicaId) ?? [];
  }

  /** Polls the other masters for their expiry times and warnings, unless the last poll was recent. Never rejects. */
  async refresh(): Promise<void> {
    if (this.#own === undefined || this.#env.now() < this.#askAtMs) return;
    this.#askAtMs = Number.POSITIVE_INFINITY;
    const answers = await Promise.all(this.#peers.askEach(MASTER_SERVICE.describeMaster, {}));
    for (const { master, reply } of answers) {
      if (reply === undefined || reply.certificateExpiresAtMs === 0) continue;
      const { certificateExpiresAtMs: expiresAtMs, caExpiresAtMs } = reply;
      this.#others.set(master.replicaId, { expiresAtMs, caExpiresAtMs });
      this.#warningsOfOthers.set(master.replicaId, reply.accessWarnings);
    }
    this.#askAtMs = this.#env.now() + (answers.every(({ reply }) => reply !== undefined) ? ASK_MS : ASK_AGAIN_MS);
  }

  close(): void {
    this.#own?.close();
  }
}
