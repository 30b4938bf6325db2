/**
 * Extra steps of the apply side for an on-disk state machine, as in nodehost/rsm: opens the machine and checks it
 * against log and snapshot, gives it only entries that it does not hold, syncs it before a snapshot is recorded, and
 * recovers it from a streamed snapshot, which is shrunk afterwards. The real rules of nodehost/rsm/disk-progress.ts run
 * here.
 */
import { checkStateMachineOpenIndex, DiskProgress } from "../../../nodehost/rsm/disk-progress.js";
import { errorText } from "../../../shared/errors.js";
import type { SnapshotMeta } from "../../../shared/raft/message.js";
import type { Index } from "../../../shared/types/ids.js";
import type { MachineContent, ModelMachine } from "./disk-machine.js";
import type { MachineState } from "./machine.js";
import { type SimNode, Violation } from "./model.js";
import { EventKind } from "./queue.js";

export class DiskSide {
  readonly machine: ModelMachine;
  readonly progress = new DiskProgress();
  readonly #node: SimNode;

  constructor(node: SimNode, machine: ModelMachine) {
    this.#node = node;
    this.machine = machine;
  }

  /** Runs at a start, synchronously, so nothing else happens on the node meanwhile. */
  open(state: MachineState | undefined): void {
    const { disk, id } = this.#node;
    const { index } = this.machine.content;
    const beside =
      state?.disk === undefined
        ? undefined
        : {
            index: state.applied,
            machineIndex: state.disk.machineIndex,
            shrunk: state.disk.content === undefined,
          };
    try {
      checkStateMachineOpenIndex(index, { last: disk.log.last, snapshot: beside });
    } catch (error) {
      throw new Violation("R4", `node ${id}: ${errorText(error)}`);
    }
    if (index > (state?.applied ?? 0)) this.#node.world.ledger.faults.add("machinesAhead");
    this.progress.opened(index);
    if (state?.disk === undefined || disk.snapshot === undefined) return;
    const content = this.#missing(state);
    if (content !== undefined) {
      this.machine.recover(content);
      this.machine.synced(content);
      this.progress.opened(content.index);
    }
    if (state.disk.content !== undefined) this.#node.snapshots.shrink(disk.snapshot, () => undefined);
  }

  /**
   * A snapshot from another node is recorded. Calls `done` once the machine holds its state durably and the file is
   * shrunk.
   */
  recover(meta: SnapshotMeta, state: MachineState, done: () => void): void {
    const content = this.#missing(state);
    if (content !== undefined) this.machine.recover(content);
    this.#sync(() => {
      if (content !== undefined) this.progress.opened(content.index);
      this.#node.snapshots.shrink(meta, done);
    });
  }

  update(index: Index, fingerprint: number): void {
    this.machine.update(index, fingerprint);
    this.progress.gave(index);
  }

  /** Calls `done` when the state that a snapshot taken at this moment relies on is durable. */
  checkpoint(machineIndex: Index, done: () => void): void {
    if (this.progress.isDurable(machineIndex)) done();
    else this.#sync(done);
  }

  /** The machine state in a snapshot, if the machine does not hold it yet. */
  #missing({ applied, disk }: MachineState): MachineContent | undefined {
    if (disk === undefined || disk.machineIndex <= this.progress.machineIndex) return undefined;
    if (disk.content !== undefined) return disk.content;
    throw new Violation("R4", `node ${this.#node.id} restores snapshot ${applied}, which has no state`);
  }

  #sync(done: () => void): void {
    const { world, random } = this.#node;
    const { content } = this.machine;
    const at = this.progress.machineIndex;
    const delay = world.faults ? random.int(world.options.machineSyncMs + 1) : 0;
    world.after(delay, EventKind.Snapshot, this.#node, () => {
      this.machine.synced(content);
      this.progress.synced(at);
      done();
    });
  }
}
