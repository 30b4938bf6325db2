/**
 * Tracks whether this master may act as the leader. It may after it has applied everything committed before its
 * leadership. After a stall another master may lead, so it may not act until shard 0 has confirmed its leadership
 * again. This check does not wait for the next plan: with very many shards a plan takes seconds, and hosts would get no
 * reply to their reports.
 */
import type { Env, TimerHandle } from "../../shared/env/env.js";
import { errorText } from "../../shared/errors.js";
import type { FailureDetector } from "../detect/index.js";
import type { Store } from "../members/index.js";

export interface Fence {
  readonly term: number;
  readonly lineage: number;
}

export interface LeadershipProofOptions {
  readonly env: Pick<Env, "now" | "timers" | "logger">;
  readonly store: Pick<Store, "leadership" | "catchUp" | "lineage">;
  readonly detector: Pick<FailureDetector, "gapsUntil">;
}

const PROOF_INTERVAL_MS = 200;

export class LeadershipProof {
  readonly #options: LeadershipProofOptions;
  #timer: TimerHandle | undefined;
  #taken: Fence | undefined;
  /** The detector's count of gaps (stalls) at the last confirmation of the leadership. */
  #provenGaps = -1;
  #proving = false;

  constructor(options: LeadershipProofOptions) {
    this.#options = options;
  }

  /** Fence of the last leadership that this master took over, even if it has ended. */
  get taken(): Fence | undefined {
    return this.#taken;
  }

  /** Undefined while this master does not lead, or is not sure that it does. */
  get fence(): Fence | undefined {
    const { store, detector, env } = this.#options;
    const { leading, term } = store.leadership();
    if (!leading || this.#taken?.term !== term) return undefined;
    return detector.gapsUntil(env.now()) === this.#provenGaps ? this.#taken : undefined;
  }

  start(): void {
    this.#timer = this.#options.env.timers.every(PROOF_INTERVAL_MS, () => void this.#proveAgain());
  }

  stop(): void {
    this.#timer?.cancel();
  }

  /** Rejects if shard 0 has no leader or another one. */
  async takeOver(term: number): Promise<void> {
    await this.prove();
    this.#taken = { term, lineage: this.#options.store.lineage() };
  }

  giveUp(): void {
    this.#taken = undefined;
  }

  /** Confirms the leadership by a linearizable read. Resolves when everything committed before is applied here. */
  async prove(): Promise<void> {
    const { store, detector, env } = this.#options;
    const gaps = detector.gapsUntil(env.now());
    await store.catchUp();
    this.#provenGaps = gaps;
  }

  async #proveAgain(): Promise<void> {
    const { store, env } = this.#options;
    const { leading, term } = store.leadership();
    if (this.#proving || !leading || this.#taken?.term !== term || this.fence !== undefined) return;
    this.#proving = true;
    try {
      await this.prove();
    } catch (error) {
      env.logger.debug({ error: errorText(error) }, "could not confirm that this master is still the leader; retrying");
    } finally {
      this.#proving = false;
    }
  }
}
