/**
 * Applies committed entries to the state machine. Each call of `run` has a time budget, and applies nothing while an
 * asynchronous update is in progress. Logs a warning if an update takes very long.
 */
import type { TimerHandle } from "../../../shared/env/env.js";
import { LIMITS } from "../../../shared/limits.js";
import type { ReplicaId, ShardId, TimeMs } from "../../../shared/types/ids.js";
import type { ReplicaStateMachine } from "../../rsm/types.js";
import type { ReplicaDeps } from "../ports/ports.js";

/** The replica whose entries an `ApplyLoop` applies. The loop reports its progress to this replica. */
export interface ApplyLoopListener {
  readonly shardId: ShardId;
  readonly replicaId: ReplicaId;
  /** Called when some entries may have been applied. */
  onApplied(): void;
  /** Called when an asynchronous update, prefetch or snapshot has ended. More entries may then be ready to apply. */
  onMoreToApply(): void;
  /** Called at the end of a snapshot that kept entries from being applied. The wait began at `fromMs`. */
  onSnapshotWait(fromMs: TimeMs): void;
  onFailed(error: unknown): void;
}

/** Applies one replica's committed entries to its state machine, within a time budget per call. */
export class ApplyLoop {
  readonly #rsm: ReplicaStateMachine;
  readonly #owner: ApplyLoopListener;
  readonly #deps: Pick<ReplicaDeps, "env" | "logger">;
  #busy = false;

  constructor(rsm: ReplicaStateMachine, owner: ApplyLoopListener, deps: Pick<ReplicaDeps, "env" | "logger">) {
    this.#rsm = rsm;
    this.#owner = owner;
    this.#deps = deps;
  }

  /** Applies entries for at most `budgetMs`. Returns true if more are waiting. */
  run(budgetMs: number): boolean {
    if (this.#busy) return false;
    let state: "idle" | "more" | Promise<void>;
    try {
      state = this.#rsm.run(budgetMs);
      this.#owner.onApplied();
    } catch (error) {
      this.#owner.onFailed(error);
      return false;
    }
    if (typeof state === "string") return state === "more";
    this.#busy = true;
    const watch = this.#watch();
    const isHeld = this.#rsm.isSnapshotting === true && !this.#rsm.updatingTo;
    const heldSinceMs = isHeld ? this.#deps.env.now() : undefined;
    state
      .finally(() => watch.cancel())
      .then(() => {
        this.#busy = false;
        if (heldSinceMs !== undefined) this.#owner.onSnapshotWait(heldSinceMs);
        this.#owner.onApplied();
        this.#owner.onMoreToApply();
      })
      .catch((error: unknown) => {
        this.#busy = false;
        this.#owner.onFailed(error);
      });
    return false;
  }

  #watch(): TimerHandle {
    const { env, logger } = this.#deps;
    const afterMs = LIMITS.slowMachineMs;
    return env.timers.after(afterMs, () => {
      const { shardId, replicaId } = this.#owner;
      logger.warn({ shardId, replicaId, afterMs }, "the state machine is still busy with an update or a snapshot");
    });
  }
}
