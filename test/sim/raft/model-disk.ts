/**
 * The fast disk of a simulated node: a model of the durable state and of the appends in flight. An append is
 * all-or-nothing, and appends become durable in order. At a crash the random stream decides how many appends in flight
 * survive (always the oldest); writes not yet given to the disk are lost. With group commit one append is in flight and
 * later writes join the next one, as in the engine. Snapshots are references to the state they hold.
 */
import type { LogReader, RaftUpdate } from "../../../nodehost/raft/types.js";
import type { EntryBlock } from "../../../shared/raft/block.js";
import type { SnapshotMeta } from "../../../shared/raft/message.js";
import type { Term } from "../../../shared/types/ids.js";
import { type DiskWrite, DurableState, type NodeDisk, type NodeSnapshots } from "./disk.js";
import type { MachineState } from "./machine.js";
import { SHARD_ID, type SimNode, Violation } from "./model.js";
import { EventKind } from "./queue.js";

interface Append {
  readonly writes: DiskWrite[];
}

export interface DiskPort {
  readonly groupCommit: boolean;
  now(): number;
  /** Time until an append that starts now is durable. */
  latency(): number;
  schedule(delayMs: number, call: () => void): void;
  /** Called for each update before it changes the durable state. */
  beforeDurable(update: RaftUpdate): void;
  /** Asked at a crash for each append in flight, oldest first, until one is lost. */
  survives(): boolean;
  reader(): LogReader;
}

export class ModelDisk extends DurableState implements NodeDisk {
  incarnation = 0;
  readonly full = false;
  readonly #port: DiskPort;
  #inFlight: Append[] = [];
  #waiting: DiskWrite[] = [];
  #busyUntil = 0;

  constructor(port: DiskPort) {
    super();
    this.#port = port;
  }

  bootstrap(block: EntryBlock): void {
    this.hardState = { term: 1, vote: 0, commit: block.last };
    this.log.append([block]);
  }

  open(ready: () => void): void {
    this.incarnation += 1;
    ready();
  }

  reader(): LogReader {
    return this.#port.reader();
  }

  write(write: DiskWrite): void {
    if (this.#port.groupCommit && this.#inFlight.length > 0) {
      this.#waiting.push(write);
      return;
    }
    this.#start([write], this.#port.now());
  }

  #start(writes: DiskWrite[], nowMs: number): void {
    this.#inFlight.push({ writes });
    const at = Math.max(this.#busyUntil, nowMs + this.#port.latency());
    this.#busyUntil = at;
    this.#port.schedule(at - nowMs, () => this.#complete(at));
  }

  #complete(nowMs: number): void {
    const append = this.#inFlight.shift();
    if (append === undefined) return;
    for (const write of append.writes) this.#makeDurable(write);
    if (this.#waiting.length > 0 && this.#inFlight.length === 0) {
      const next = this.#waiting;
      this.#waiting = [];
      this.#start(next, nowMs);
    }
    for (const write of append.writes) write.done();
  }

  /** This disk has no size. */
  fill(): void {}

  heal(): void {}

  /** This disk has no files, so they cannot be damaged. */
  readonly damaged = undefined;

  damage(): undefined {}

  lose(): void {}

  image(): () => void {
    return () => undefined;
  }

  proven(): void {}

  crash(): void {
    for (const append of this.#inFlight) {
      if (!this.#port.survives()) break;
      for (const write of append.writes) this.#makeDurable(write);
    }
    this.#inFlight = [];
    this.#waiting = [];
    this.#busyUntil = 0;
  }

  #makeDurable(write: DiskWrite): void {
    if (write.update !== undefined) this.#port.beforeDurable(write.update);
    this.apply(write);
  }
}

/** Snapshots as references: the ledger holds the state of each. */
export class ModelSnapshots implements NodeSnapshots {
  readonly #node: SimNode;
  #count = 0;

  constructor(node: SimNode) {
    this.#node = node;
  }

  save(state: MachineState, term: Term, done: (meta: SnapshotMeta) => void): void {
    const { world, random } = this.#node;
    const meta = this.#register(state, term);
    const delay = world.faults ? random.int(world.options.electionTimeoutMs) : 1;
    world.after(delay, EventKind.Snapshot, this.#node, () => done(meta));
  }

  #register(state: MachineState, term: Term): SnapshotMeta {
    const { id, world, incarnation } = this.#node;
    this.#count += 1;
    const directory = `n${id}-${incarnation}-${this.#count}`;
    world.ledger.snapshots.set(directory, state);
    const { applied: index, membership } = state;
    return { shardId: SHARD_ID, replicaId: id, index, term, membership, sizeBytes: 100, directory };
  }

  stream(state: MachineState, term: Term, done: (meta: SnapshotMeta, file: Uint8Array) => void): void {
    done(this.#register(state, term), new Uint8Array(0));
  }

  shrink(meta: SnapshotMeta, done: () => void): void {
    const { snapshots } = this.#node.world.ledger;
    const state = snapshots.get(meta.directory);
    if (state?.disk !== undefined) {
      snapshots.set(meta.directory, { ...state, disk: { ...state.disk, content: undefined } });
    }
    done();
  }

  load(meta: SnapshotMeta, done: (state: MachineState) => void): void {
    const state = this.#node.world.ledger.snapshots.get(meta.directory);
    if (state === undefined) throw new Violation("R7", `no snapshot ${meta.directory}`);
    done(state);
  }

  /** The file is empty: the meta, which names the state, is all that is sent. */
  read(_meta: SnapshotMeta, done: (file: Uint8Array | undefined) => void): void {
    done(new Uint8Array(0));
  }

  verify(): void {}

  land(meta: SnapshotMeta, _chunks: readonly Uint8Array[], done: (landed: SnapshotMeta | undefined) => void): void {
    done(meta);
  }

  prune(_newest: SnapshotMeta): void {}
}
