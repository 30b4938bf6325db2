/**
 * Snapshot transfers between nodes with real files. The sender's file is read and cut into chunks, and the receiver's
 * store writes it; only then does its core receive InstallSnapshot, as in the engine. Faults that a real connection
 * rules out (an altered byte; a chunk lost, duplicated or moved) also happen: the store must refuse such a file.
 */
import type { SnapshotSendRequest } from "../../../nodehost/raft/types.js";
import { type InstallSnapshotMessage, MessageType, type SnapshotMeta } from "../../../shared/raft/message.js";
import { SHARD_ID, type SimNode, Violation, type World } from "./model.js";
import type { Prng } from "./prng.js";
import { EventKind } from "./queue.js";

/**
 * In this order: the stream ends early; a bit changes; a chunk arrives twice; a chunk arrives last; the file arrives
 * twice at once; the file arrives so late that a newer snapshot may exist.
 */
const TRANSIT = [
  "snapshotCut",
  "snapshotFlipped",
  "snapshotDoubled",
  "snapshotMoved",
  "snapshotTwice",
  "snapshotLate",
] as const;
type Transit = (typeof TRANSIT)[number];

interface Landing {
  readonly from: SimNode;
  readonly to: SimNode;
  /** The sender's start (its epoch) that sends the snapshot. */
  readonly epoch: number;
  readonly request: SnapshotSendRequest;
  readonly meta: SnapshotMeta;
}

interface Sending {
  readonly meta: SnapshotMeta;
  readonly file: Uint8Array;
  readonly sent: (ok: boolean) => void;
}

export class SnapshotStreams {
  readonly #world: World;
  readonly #random: Prng;

  constructor(world: World, random: Prng) {
    this.#world = world;
    this.#random = random;
  }

  /** Sends a recorded snapshot over an open connection. Both ends may crash at any time. */
  send(node: SimNode, request: SnapshotSendRequest, meta: SnapshotMeta): void {
    const sent = this.#once(node, request, meta);
    node.snapshots.read(meta, (file) => {
      if (file === undefined) sent(false);
      else this.#carry(node, request, { meta, file, sent });
    });
  }

  /** Sends a snapshot file that is stored nowhere. */
  sendFile(node: SimNode, request: SnapshotSendRequest, what: { meta: SnapshotMeta; file: Uint8Array }): void {
    this.#carry(node, request, { ...what, sent: this.#once(node, request, what.meta) });
  }

  /** Returns a function that reports the result to the sender, at most once. */
  #once(node: SimNode, request: SnapshotSendRequest, meta: SnapshotMeta): (ok: boolean) => void {
    const world = this.#world;
    const epoch = node.epoch;
    let ended = false;
    const sent = (ok: boolean): void => {
      if (!ended && node.epoch === epoch) node.snapshotSent(request.to, meta.index, ok);
      ended = true;
    };
    // A receiver that crashes does not answer; after this time the connection counts as broken.
    world.after(4 * world.options.electionTimeoutMs, EventKind.Snapshot, node, () => sent(false));
    return sent;
  }

  /** Transfers the file, possibly with a fault. */
  #carry(node: SimNode, request: SnapshotSendRequest, { meta, file, sent }: Sending): void {
    const world = this.#world;
    const target = world.node(request.to);
    const commit = target?.core?.commit;
    if (target === undefined || commit === undefined || meta.index <= commit) {
      // As in the engine, a snapshot at or below the receiver's commit index is skipped and reported as sent.
      sent(commit !== undefined);
      return;
    }
    const landing = { from: node, to: target, epoch: node.epoch, request, meta };
    const fault = this.#fault();
    if (fault === "snapshotLate") {
      const delayMs = this.#random.int(8 * world.options.electionTimeoutMs);
      world.after(delayMs, EventKind.Snapshot, target, () => this.#land(landing, file, undefined, sent));
      return;
    }
    if (fault === "snapshotTwice") this.#land(landing, file, undefined, sent);
    this.#land(landing, file, fault, sent);
  }

  #fault(): Transit | undefined {
    const { options, faults, ledger } = this.#world;
    if (!faults || !this.#random.chance(options.snapshotFault)) return undefined;
    const fault = this.#random.pick(TRANSIT);
    ledger.faults.add(fault);
    return fault;
  }

  #land(landing: Landing, file: Uint8Array, fault: Transit | undefined, sent: (ok: boolean) => void): void {
    const { from, to, epoch, meta } = landing;
    const chunks = this.#onTheWay(file, fault);
    to.snapshots.land(meta, chunks, (landed) => {
      if (landed === undefined) {
        const stored = meta.directory !== "";
        if (stored && from.epoch === epoch && from.alive) from.snapshots.verify(meta);
      } else if (Buffer.compare(Buffer.concat(chunks), file) !== 0) {
        throw new Violation("W2", `node ${to.id} lands snapshot ${meta.index}, which was changed on the way`);
      } else {
        this.#world.ambush.occasion(to, "atSnapshot4");
        this.#report(landing, landed);
      }
      sent(landed !== undefined);
    });
  }

  /**
   * Delivers InstallSnapshot inside the receiver's process. A crash loses the message and the file, which no record
   * names yet.
   */
  #report({ from, to: receiver, request: { to, term } }: Landing, snapshot: SnapshotMeta): void {
    const { queue, now, checks } = this.#world;
    const { lineage } = snapshot.membership;
    const type = MessageType.InstallSnapshot;
    const message: InstallSnapshotMessage = { type, shardId: SHARD_ID, from: from.id, to, term, lineage, snapshot };
    checks.sent(from, message);
    queue.push({ time: now, kind: EventKind.Message, nodeId: to, epoch: receiver.epoch, message, call: undefined });
  }

  /** Cuts the file into chunks and applies the fault to them. */
  #onTheWay(file: Uint8Array, fault: Transit | undefined): Uint8Array[] {
    const r = this.#random;
    const size = 1 + r.int(file.length);
    const chunks: Uint8Array[] = [];
    for (let at = 0; at < file.length; at += size) chunks.push(file.subarray(at, at + size));
    const at = r.int(chunks.length);
    const chunk = chunks[at];
    if (chunk === undefined) return chunks;
    if (fault === "snapshotCut") chunks.length = at;
    else if (fault === "snapshotDoubled") chunks.splice(at, 0, chunk);
    else if (fault === "snapshotMoved") chunks.push(...chunks.splice(at, 1));
    else if (fault === "snapshotFlipped") {
      const changed = chunk.slice();
      const place = r.int(changed.length);
      changed[place] = (changed[place] ?? 0) ^ (1 << r.int(8));
      chunks[at] = changed;
    }
    return chunks;
  }
}
