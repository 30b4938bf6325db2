/** When the certificates of the masters expire. The leader asks the others again and again, to see renewals. */
import { type Env, noMetrics } from "../../../shared/env/env.js";
import { ExpiryWatch, type MutualTls } from "../../../shared/tls/index.js";
import type { CertificateExpiry } from "../../../shared/types/control.js";
import { MASTER_SERVICE } from "../../../shared/wire/index.js";
import type { MasterPeers } from "./master-peers.js";

const ASK_MS = 10_000;
/** After a master has not answered. A new leader has not heard all masters yet. */
const ASK_AGAIN_MS = 2_000;

export class MasterCertificates {
  readonly #env: Env;
  readonly #peers: MasterPeers;
  readonly #own: ExpiryWatch | undefined;
  /** The last answers stay, because a master whose certificate has expired cannot be asked. */
  readonly #others = new Map<number, CertificateExpiry>();
  #askAtMs = 0;

  constructor(env: Env, mutualTls: MutualTls | undefined, peers: MasterPeers) {
    this.#env = env;
    this.#peers = peers;
    // The replica of shard 0 has the metric.
    this.#own = mutualTls && new ExpiryWatch(mutualTls, { ...env, metrics: noMetrics });
  }

  /** Undefined without certificates. */
  get own(): CertificateExpiry | undefined {
    return this.#own?.current;
  }

  /** Undefined if that master has not answered this one. */
  of(replicaId: number): CertificateExpiry | undefined {
    return this.#others.get(replicaId);
  }

  /** Asks the other masters, unless it has just done so. Never rejects. */
  async refresh(): Promise<void> {
    if (this.#own === undefined || this.#env.now() < this.#askAtMs) return;
    this.#askAtMs = Number.POSITIVE_INFINITY;
    const answers = await Promise.all(this.#peers.askEach(MASTER_SERVICE.describeMaster, {}));
    for (const { master, reply } of answers) {
      if (reply === undefined || reply.certificateExpiresAtMs === 0) continue;
      const { certificateExpiresAtMs: expiresAtMs, caExpiresAtMs } = reply;
      this.#others.set(master.replicaId, { expiresAtMs, caExpiresAtMs });
    }
    this.#askAtMs = this.#env.now() + (answers.every(({ reply }) => reply !== undefined) ? ASK_MS : ASK_AGAIN_MS);
  }

  close(): void {
    this.#own?.close();
  }
}
