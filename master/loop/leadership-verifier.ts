/**
 * Tracks whether this master may act as the leader. It may act once it has applied everything that was committed before
 * its term. If its process stalls, another master may be elected in the meantime. So after a stall, this master must
 * not act until shard 0 has confirmed its leadership again.
 *
 * The confirmation runs on its own timer, instead of waiting for the next cycle of the leader loop. With very many
 * shards a cycle spends seconds on planning, and hosts get no reply to their reports until the leadership is confirmed.
 */
import type { Env, TimerHandle } from "../../shared/env/env.js";
import { errorText } from "../../shared/errors.js";
import type { FencingToken } from "../../shared/types/fencing-token.js";
import type { FailureDetector } from "../detect/index.js";
import type { MasterStore } from "../members/index.js";

export interface LeadershipVerifierOptions {
  readonly env: Pick<Env, "now" | "timers" | "logger">;
  readonly store: Pick<MasterStore, "leadership" | "catchUp" | "lineage">;
  readonly detector: Pick<FailureDetector, "gapsUntil">;
}

const PROOF_INTERVAL_MS = 200;

/**
 * Tracks whether this master may act as the leader, and confirms the leadership again after the process has stalled.
 */
export class LeadershipVerifier {
  readonly #options: LeadershipVerifierOptions;
  #timer: TimerHandle | undefined;
  #taken: FencingToken | undefined;
  /**
   * How many stalls ("gaps") the failure detector had counted at the last confirmation of the leadership. If the
   * detector's count has changed since then, the leadership must be confirmed again before this master acts.
   */
  #provenGaps = -1;
  #proving = false;

  constructor(options: LeadershipVerifierOptions) {
    this.#options = options;
  }

  /** Term and lineage of the last leadership that this master took over, even if that leadership has ended. */
  get taken(): FencingToken | undefined {
    return this.#taken;
  }

  /**
   * The term and lineage under which this master may act. Undefined while it does not lead, or is not sure that it
   * does.
   */
  get fence(): FencingToken | undefined {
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

  /**
   * Catches up with shard 0, and then records the leadership of this term. Rejects if shard 0 has no leader or a
   * different leader.
   */
  async takeOver(term: number): Promise<void> {
    await this.prove();
    this.#taken = { term, lineage: this.#options.store.lineage() };
  }

  giveUp(): void {
    this.#taken = undefined;
  }

  /**
   * Confirms the leadership by a linearizable read. Resolves when this master has applied everything that was committed
   * before the read.
   */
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
