/**
 * Transfers the leadership to the next master if the leading master is cut off from the hosts. Such a leader repairs
 * nothing, either because it receives no reports, or because its NATS connection keeps failing and each failure
 * restarts the timeout after which a host counts as down. Raft does not notice either problem, and would let that
 * master lead forever.
 *
 * If no master receives reports, the leadership rotates slowly. That does no harm, because no master could repair anyway.
 */
import type { Env } from "../../shared/env/env.js";
import { errorText } from "../../shared/errors.js";
import type { DetectorTiming, FailureDetector } from "../detect/index.js";
import { JOIN_MS, type MasterStore, transferLeadershipToNextMaster } from "../members/index.js";

export interface CutOffHandoverOptions {
  readonly env: Pick<Env, "now" | "logger">;
  readonly store: MasterStore;
  readonly detector: Pick<FailureDetector, "hears">;
  readonly timing: DetectorTiming;
}

/** Transfers the leadership to the next master if the leading master receives no reports from the hosts. */
export class CutOffHandover {
  readonly #options: CutOffHandoverOptions;
  #notReceivingAtMs = Number.NEGATIVE_INFINITY;
  /**
   * The last time at which there was no reason to hand over the leadership. Either this master was not the leader, or
   * it had been receiving reports without interruption for long enough to detect a dead host.
   */
  #usefulAtMs: number;

  constructor(options: CutOffHandoverOptions) {
    this.#options = options;
    this.#usefulAtMs = options.env.now();
  }

  /** Must be called at least once a second. */
  poll(): void {
    const { env, store, detector, timing } = this.#options;
    const nowMs = env.now();
    if (!detector.hears) this.#notReceivingAtMs = nowMs;
    if (!store.leadership().leading || nowMs - this.#notReceivingAtMs > timing.steadyMs) this.#usefulAtMs = nowMs;
    // A replacement waits `JOIN_MS` for a silent new master, and each new leader begins that wait again.
    const waitMs = timing.downMs + (store.view().requestedReplacement === undefined ? 0 : JOIN_MS);
    if (detector.hears || nowMs - this.#usefulAtMs < waitMs) return;
    this.#usefulAtMs = nowMs;
    transferLeadershipToNextMaster(store).then(
      (to) =>
        to !== undefined &&
        env.logger.warn({ to }, "this master is not receiving the hosts' reports, so it has transferred leadership"),
      (error: unknown) => env.logger.debug({ error: errorText(error) }, "no other master took the leadership"),
    );
  }
}
