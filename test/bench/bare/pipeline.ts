/**
 * The bare pipeline: three processes connected by TCP. Each cycle packs the waiting commands, sends them to both
 * peers, writes them and the received entries with one O_DSYNC write, acknowledges, and applies the committed entries.
 * Input that arrives during a write waits for the next cycle. It has none of Raft's safety rules, so it is an upper
 * bound for the speed of this design on this machine.
 */
import type { Socket } from "node:net";
import type { Plan } from "../plan.js";
import { leaderOf } from "../plan.js";
import { ENTRIES_HEAD, Framer, KIND, MARK_BYTES, Out } from "./frames.js";
import { Group } from "./group.js";
import { BareWal } from "./wal.js";

const PROCESSES = 3;

/** Entries of a peer that are acknowledged once they are written. */
interface Received {
  readonly from: number;
  readonly group: Group;
  readonly index: number;
}

export class Pipeline {
  readonly groups: Group[];
  readonly wal: BareWal;
  readonly #index: number;
  readonly #sockets = new Map<number, Socket>();
  readonly #outs = [new Out(), new Out(), new Out()];
  /** Led groups with commands or a commit index to send, and followed groups with unwritten entries. */
  #active = new Set<Group>();
  #received: Received[] = [];
  #receivedParts: Uint8Array[] = [];
  #scheduled = false;
  #closed = false;

  constructor(index: number, plan: Plan, walPath: string) {
    this.#index = index;
    this.wal = new BareWal(walPath, plan.fsyncDelayMs);
    const objects = plan.shape === "api" || plan.shape === "batch";
    this.groups = Array.from({ length: plan.groups }, (_, i) => new Group(i + 1, plan.payloadBytes, objects));
  }

  leads(groupId: number): boolean {
    return leaderOf(groupId, PROCESSES) === this.#index;
  }

  connect(peer: number, socket: Socket): void {
    socket.setNoDelay(true);
    this.#sockets.set(peer, socket);
    const framer = new Framer((frame) => this.#receive(peer, frame));
    socket.on("data", (chunk: Buffer) => {
      framer.push(chunk);
      this.#schedule();
    });
    socket.on("error", (error) => {
      if (!this.#closed) throw error;
    });
  }

  get connected(): boolean {
    return this.#sockets.size === PROCESSES - 1;
  }

  /** Queues a command of a group that is led here; `settle` is called with its result once it is applied. */
  propose(groupId: number, command: Uint8Array, settle: (value: number) => void): void {
    const group = this.groups[groupId - 1];
    if (group === undefined) throw new Error(`no group ${groupId}`);
    group.propose(command, settle);
    this.#active.add(group);
    this.#schedule();
  }

  close(): void {
    this.#closed = true;
    for (const socket of this.#sockets.values()) socket.destroy();
    this.wal.close();
  }

  #schedule(): void {
    if (this.#scheduled || this.wal.busy || this.#closed) return;
    this.#scheduled = true;
    setImmediate(() => {
      this.#scheduled = false;
      this.#cycle();
    });
  }

  #cycle(): void {
    if (this.wal.busy || this.#closed) return;
    const active = this.#active;
    this.#active = new Set();
    const packed: Group[] = [];
    const parts = this.#receivedParts;
    for (const group of active) this.#tell(group, packed, parts);
    for (const [peer, socket] of this.#sockets) this.#outs[peer]?.flush(socket);
    if (parts.length === 0) return;
    const received = this.#received;
    this.#received = [];
    this.#receivedParts = [];
    const lasts = packed.map((group) => group.last);
    this.wal.write(parts, () => this.#durable(packed, lasts, received));
  }

  /** Sends a led group's new commands, or only its commit index, to both peers. */
  #tell(group: Group, packed: Group[], parts: Uint8Array[]): void {
    if (!group.waiting) {
      if (group.toldCommit === group.committed) return;
      group.toldCommit = group.committed;
      for (const peer of this.#sockets.keys()) this.#outs[peer]?.mark(KIND.commit, group.id, group.committed);
      return;
    }
    const { bytes, count } = group.measure();
    const record = Buffer.allocUnsafe(ENTRIES_HEAD + bytes);
    record[0] = KIND.entries;
    record.writeUInt32LE(group.id, 1);
    record.writeUInt32LE(group.last + 1, 5);
    record.writeUInt32LE(group.committed, 9);
    record.writeUInt32LE(count, 13);
    record.writeUInt32LE(bytes, 17);
    group.pack(record, ENTRIES_HEAD);
    group.toldCommit = group.committed;
    for (const peer of this.#sockets.keys()) this.#outs[peer]?.add(record);
    parts.push(record);
    packed.push(group);
  }

  #durable(packed: readonly Group[], lasts: readonly number[], received: readonly Received[]): void {
    if (this.#closed) return;
    for (let i = 0; i < packed.length; i++) {
      const group = packed[i];
      if (group === undefined) continue;
      group.durable = lasts[i] ?? 0;
      group.acked[this.#index] = group.durable;
      this.#advance(group);
    }
    for (const { from, group, index } of received) {
      group.durable = index;
      this.#outs[from]?.mark(KIND.ack, group.id, index);
      group.apply();
    }
    this.#cycle();
  }

  #advance(group: Group): void {
    const before = group.committed;
    group.count();
    group.apply();
    if (group.committed > before) this.#active.add(group);
  }

  #receive(from: number, frame: Buffer): void {
    const touched = new Set<Group>();
    for (let at = 0; at < frame.length; ) {
      const kind = frame[at];
      const group = this.groups[frame.readUInt32LE(at + 1) - 1];
      if (group === undefined) throw new Error("a record of an unknown group");
      if (kind === KIND.entries) {
        at = this.#entries(from, group, frame, at);
        continue;
      }
      const index = frame.readUInt32LE(at + 5);
      at += MARK_BYTES;
      if (kind === KIND.ack) {
        group.acked[from] = index;
        touched.add(group);
      } else {
        group.committed = index;
        group.apply();
      }
    }
    for (const group of touched) this.#advance(group);
  }

  #entries(from: number, group: Group, frame: Buffer, at: number): number {
    const end = at + ENTRIES_HEAD + frame.readUInt32LE(at + 17);
    group.committed = frame.readUInt32LE(at + 9);
    group.apply();
    group.add(frame.subarray(at + ENTRIES_HEAD, end), frame.readUInt32LE(at + 13));
    this.#receivedParts.push(frame.subarray(at, end));
    this.#received.push({ from, group, index: group.last });
    return end;
  }
}
