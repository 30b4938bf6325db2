/**
 * The durable state of a node, and the interfaces of the two simulated disks: model-disk.ts (synchronous and fast) and
 * wal-disk.ts (the real log and snapshot store on simulated files). Invariants read `DurableState` with either disk.
 */
import type { LogReader, RaftUpdate } from "../../../nodehost/raft/types.js";
import type { EntryBlock } from "../../../shared/raft/block.js";
import type { HardState, SnapshotMeta } from "../../../shared/raft/message.js";
import type { Index, Term } from "../../../shared/types/ids.js";
import type { Damage } from "./damage.js";
import { SimLog } from "./log.js";
import type { MachineState } from "./machine.js";
import type { Prng } from "./prng.js";

/** One write: an update of the core, or the record of the node's own snapshot. */
export interface DiskWrite {
  readonly update: RaftUpdate | undefined;
  readonly ownSnapshot: { readonly meta: SnapshotMeta; readonly compactTo: Index } | undefined;
  /** Called when the write is durable, if the node still runs. */
  readonly done: () => void;
}

/** The acknowledged state that a restart after a crash must find. */
export class DurableState {
  hardState: HardState = { term: 0, vote: 0, commit: 0 };
  log = new SimLog();
  snapshot: SnapshotMeta | undefined;
  /** Every vote that was ever durable here: term → candidate. */
  readonly votes = new Map<Term, number>();

  copy(): DurableState {
    const other = new DurableState();
    other.hardState = this.hardState;
    other.log = this.log.copy();
    other.snapshot = this.snapshot;
    for (const [term, vote] of this.votes) other.votes.set(term, vote);
    return other;
  }

  apply(write: Pick<DiskWrite, "update" | "ownSnapshot">): void {
    const { update, ownSnapshot } = write;
    if (update !== undefined) this.#applyUpdate(update);
    if (ownSnapshot !== undefined && ownSnapshot.meta.index > (this.snapshot?.index ?? 0)) {
      this.snapshot = ownSnapshot.meta;
      this.log.compactTo(ownSnapshot.compactTo);
    }
  }

  #applyUpdate(update: RaftUpdate): void {
    this.hardState = update.hardState;
    if (update.hardState.vote !== 0) this.votes.set(update.hardState.term, update.hardState.vote);
    if (update.snapshot !== undefined) {
      const { meta, reset } = update.snapshot;
      this.snapshot = meta;
      if (reset) this.log.reset(meta.index, meta.term);
      else this.log.compactTo(meta.index);
    }
    this.log.append(update.blocks);
  }
}

export interface NodeDisk extends Readonly<Pick<DurableState, "hardState" | "log" | "snapshot" | "votes">> {
  /** Number of starts so far. Survives crashes, as the disk does. */
  readonly incarnation: number;
  /** Writes the first log entries of an initial member before its first start; all of them are committed. */
  bootstrap(block: EntryBlock): void;
  /** Counts a start and reads the durable state. Calls `ready` now or later, but not if the node crashes first. */
  open(ready: () => void): void;
  /** Reads entries that the core does not hold in memory. */
  reader(): LogReader;
  write(write: DiskWrite): void;
  /** The disk is full: proposals are refused. */
  readonly full: boolean;
  /** Fills the disk until only `bytes` are free, for `forMs`. */
  fill(bytes: number, forMs: number): void;
  /** Ends lasting faults. */
  heal(): void;
  /** Simulates a power loss. */
  crash(): void;
  /** The damage done to the files, which a read may detect at any time. */
  readonly damaged: string | undefined;
  /** Damages the files. Returns undefined if there is nothing to damage or the files are in use. */
  damage(kind: Damage, r: Prng): string | undefined;
  /** Loses all data. */
  lose(): void;
  /**
   * Copies the whole disk. The returned function restores the copy, or only its log; call it while the node is down.
   */
  image(): (what: "all" | "log") => void;
  /** The node read its start state and it is correct, so earlier damage had no effect. */
  proven(): void;
}

/** Snapshot files of a node. Callbacks run immediately or later, and never after a crash. */
export interface NodeSnapshots {
  /**
   * Saves the state of the machine. Calls `done` when the file is complete and has its final name, or with undefined if
   * saving failed.
   */
  save(state: MachineState, term: Term, done: (meta: SnapshotMeta | undefined) => void): void;
  /** Reads the state in a recorded snapshot. */
  load(meta: SnapshotMeta, done: (state: MachineState) => void): void;
  /** Reads the file of a recorded snapshot for sending; undefined if it cannot be read. */
  read(meta: SnapshotMeta, done: (file: Uint8Array | undefined) => void): void;
  /** Another node refused the file. Checks it here: if it is damaged, the node refuses to run. */
  verify(meta: SnapshotMeta): void;
  /** Builds the snapshot file of an on-disk machine for sending, without saving it here. */
  stream(state: MachineState, term: Term, done: (meta: SnapshotMeta, file: Uint8Array) => void): void;
  /** Drops the machine's state from the snapshot file, once the on-disk machine holds that state durably. */
  shrink(meta: SnapshotMeta, done: () => void): void;
  /**
   * Stores a file that another node sent. Calls `done` with the meta to record, or undefined if the file was refused.
   */
  land(meta: SnapshotMeta, chunks: readonly Uint8Array[], done: (landed: SnapshotMeta | undefined) => void): void;
  /** `newest` is recorded and in use: older snapshots may be deleted. */
  prune(newest: SnapshotMeta): void;
}
