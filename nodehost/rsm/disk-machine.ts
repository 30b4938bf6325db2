/**
 * Operations that only on-disk state machines need: opening and checking against the log, syncing, and recovering from
 * a received snapshot.
 *
 * Invariants: at most one sync runs at a time. The payload of a received snapshot is removed only after the state
 * machine holds its state durably. Until then, the state machine is recovered from that payload after a crash (P30 in
 * docs/internals/pitfalls.md).
 */
import { OpError } from "../../shared/errors.js";
import type { SnapshotMeta } from "../../shared/raft/message.js";
import type { Index } from "../../shared/types/ids.js";
import { checkStateMachineOpenIndex, type DiskProgress } from "./disk-progress.js";
import type { GuardedSource } from "./guarded-source.js";
import { openResultProblem } from "./results.js";
import type { OnDiskSnapshotInfo, SnapshotHeader } from "./snapshot-format.js";
import type { OnDiskStateMachine } from "./state-machine.js";
import type { SnapshotStore } from "./types.js";

/** Opens, syncs and recovers an on-disk state machine. */
export class DiskMachine {
  /** It is replaced when a split retires the shard. */
  machine: OnDiskStateMachine;
  readonly #progress: DiskProgress;
  readonly #store: SnapshotStore;
  #syncing: Promise<void> | undefined;

  constructor(machine: OnDiskStateMachine, progress: DiskProgress, store: SnapshotStore) {
    this.machine = machine;
    this.#progress = progress;
    this.#store = store;
  }

  /**
   * Opens the state machine. Rejects with DL_ERR_MACHINE_AHEAD, DL_ERR_MACHINE_BEHIND, DL_ERR_APP_INVALID, or the state
   * machine's own error.
   */
  async open(last: Index, snapshot: SnapshotHeader | undefined, signal: AbortSignal): Promise<void> {
    const recorded = snapshot && { ...diskInfoOf(snapshot), index: snapshot.index };
    const index = await this.machine.open(signal);
    const problem = openResultProblem(index);
    if (problem !== undefined) throw new OpError("DL_ERR_APP_INVALID", problem);
    checkStateMachineOpenIndex(index, { last, snapshot: recorded });
    this.#progress.opened(index);
  }

  /** Resolves when the state machine has durably stored all entries that it was given before this call. */
  async sync(): Promise<void> {
    const wanted = this.#progress.machineIndex;
    while (!this.#progress.isDurable(wanted)) {
      // Clear `#syncing` in a callback, and not inside `#syncOnce`. If the state machine's `sync` throws synchronously,
      // `#syncing` would otherwise be cleared before it is assigned, and then stay set.
      this.#syncing ??= this.#syncOnce().finally(() => {
        this.#syncing = undefined;
      });
      await this.#syncing;
    }
  }

  /** Waits for the sync in flight and ignores its outcome. */
  async settled(): Promise<void> {
    while (this.#syncing !== undefined) await this.#syncing.catch(() => {});
  }

  /**
   * Ensures that the state machine durably holds the recorded snapshot's state. Afterwards `shrink` may be called to
   * remove the snapshot's payload. `source` is the snapshot's payload and is always read to its end, to verify its
   * checksums.
   */
  async recover(meta: SnapshotHeader, source: GuardedSource, signal: AbortSignal): Promise<void> {
    const { machineIndex, shrunk } = diskInfoOf(meta);
    if (machineIndex > this.#progress.machineIndex) {
      if (shrunk) throw new OpError("DL_ERR_MACHINE_BEHIND", `snapshot ${meta.index} holds no state`);
      await this.machine.recoverFromSnapshot(source, signal);
      await source.finish();
      await this.machine.sync();
      this.#progress.opened(machineIndex);
      return;
    }
    await source.finish();
    // The state machine has this state already, but maybe not durably. Sync it, because the log entries that led to
    // this state are gone and could not be replayed after a crash.
    await this.sync();
  }

  /**
   * Removes the payload of the snapshot. Ignores errors, because their only effect is that the file stays large, and
   * the next start tries again.
   */
  async shrink(meta: SnapshotMeta): Promise<void> {
    await this.#store.shrink(meta).catch(() => {});
  }

  async #syncOnce(): Promise<void> {
    const at: Index = this.#progress.machineIndex;
    await this.machine.sync();
    this.#progress.synced(at);
  }
}

function diskInfoOf({ disk, index }: SnapshotHeader): OnDiskSnapshotInfo {
  if (disk !== undefined) return disk;
  throw new OpError("DL_ERR_LOGDB_CORRUPT", `snapshot ${index} is not of an on-disk machine`);
}
