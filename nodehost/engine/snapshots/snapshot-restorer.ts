/**
 * Restores snapshots of a leader into the state machine, one at a time. If several arrive during a restore, only the
 * newest one is restored.
 */
import type { SnapshotMeta } from "../../../shared/raft/message.js";
import type { ReplicaStateMachine } from "../../rsm/types.js";

/** The callbacks through which a `SnapshotRestorer` reports the result of restoring a snapshot. */
export interface SnapshotRestoreListener {
  /** The state machine has the state of `meta`. Not called if a newer snapshot is waiting. */
  onRestored(meta: SnapshotMeta): void;
  onFailed(error: unknown): void;
}

/** Restores the snapshots that a replica receives into its state machine, one at a time. */
export class SnapshotRestorer {
  readonly #rsm: ReplicaStateMachine;
  readonly #owner: SnapshotRestoreListener;
  #busy = false;
  #next: SnapshotMeta | undefined;

  constructor(rsm: ReplicaStateMachine, owner: SnapshotRestoreListener) {
    this.#rsm = rsm;
    this.#owner = owner;
  }

  /** True during a restore. No entry may be applied then. */
  get busy(): boolean {
    return this.#busy;
  }

  begin(meta: SnapshotMeta): void {
    if (this.#busy) {
      this.#next = meta;
      return;
    }
    this.#busy = true;
    this.#rsm
      .restore(meta, new AbortController().signal)
      .then(() => {
        this.#busy = false;
        const next = this.#next;
        this.#next = undefined;
        if (next === undefined) this.#owner.onRestored(meta);
        else this.begin(next);
      })
      .catch((error: unknown) => this.#owner.onFailed(error));
  }
}
