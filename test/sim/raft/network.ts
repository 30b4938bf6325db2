/**
 * The network between simulated nodes: heavy-tailed delay, loss, duplicates, replay of old messages, and links that are
 * cut in one or both directions.
 */

import type { SnapshotSendRequest } from "../../../nodehost/raft/types.js";
import {
  type InstallSnapshotMessage,
  type Message,
  MessageType,
  type SnapshotMeta,
  toWitnessSnapshotMeta,
} from "../../../shared/raft/message.js";
import type { ReplicaId } from "../../../shared/types/ids.js";
import type { Fault } from "./fault-counts.js";
import { Links } from "./links.js";
import { type NetworkPort, SHARD_ID, type SimNode, type World } from "./model.js";
import type { Prng } from "./prng.js";
import { EventKind } from "./queue.js";
import { SnapshotStreams } from "./snapshot-streams.js";

const OLD_MESSAGES = 128;
const ANCIENT_MESSAGES = 256;

export class Network implements NetworkPort {
  readonly #world: World;
  readonly #random: Prng;
  readonly #links = new Links();
  readonly #misrouting: Prng;
  readonly #old: Message[] = [];
  /** A uniform sample of all messages ever sent. */
  readonly #ancient: Message[] = [];
  readonly #streams: SnapshotStreams;
  #sent = 0;

  constructor(world: World, random: Prng) {
    this.#world = world;
    this.#random = random;
    this.#streams = new SnapshotStreams(world, world.stream(14));
    this.#misrouting = world.stream(30);
  }

  send(message: Message): void {
    const { options, faults, ledger } = this.#world;
    if (this.#isCut(message.from, message.to)) {
      this.#lost(message, "cut");
      if (faults && this.#random.chance(options.unreachableChance)) this.#noticed(message);
      return;
    }
    if (!faults) {
      this.#push(message, 1 + this.#random.int(3));
      return;
    }
    const r = this.#random;
    if (message.type === MessageType.TimeoutNow && r.chance(options.transferLoss)) {
      this.#lost(message, "dropped");
      return;
    }
    this.#old[this.#sent++ % OLD_MESSAGES] = message;
    const late = message.type === MessageType.LeaseGrant && r.chance(options.leaseLate);
    if (late) this.#push(message, r.int(options.electionTimeoutMs));
    else if (!r.chance(options.dropChance)) this.#push(message, this.#delay());
    else {
      ledger.faults.add("drops");
      this.#lost(message, "dropped");
      if (r.chance(options.unreachableChance)) this.#noticed(message);
    }
    if (r.chance(options.duplicateChance)) this.#again(message, "duplicates");
    if (r.chance(options.replayChance)) this.#again(r.pick(this.#old), "replays");
    if (options.oldReplayChance > 0) this.#replayAncient(message);
    if (options.misrouteChance > 0) this.#misroute(message);
  }

  #again(message: Message, fault: Fault): void {
    this.#world.ledger.faults.add(fault);
    this.#push(message, this.#delay());
  }

  /** Reservoir sampling: every message ever sent is equally likely to be kept. */
  #replayAncient(message: Message): void {
    const { options } = this.#world;
    const r = this.#random;
    if (this.#ancient.length < ANCIENT_MESSAGES) this.#ancient.push(message);
    else {
      const slot = r.int(this.#sent);
      if (slot < ANCIENT_MESSAGES) this.#ancient[slot] = message;
    }
    if (r.chance(options.oldReplayChance)) this.#again(r.pick(this.#ancient), "oldReplays");
  }

  /** Delivers a message for a witness to a replica with data, or the other way round. */
  #misroute(message: Message): void {
    const { nodes, options } = this.#world;
    const r = this.#misrouting;
    if (message.type !== MessageType.Replicate && message.type !== MessageType.InstallSnapshot) return;
    // Snapshots are rare, and rarely newer than what the wrong receiver has, so they are misrouted more often.
    const chance = message.type === MessageType.InstallSnapshot ? 0.5 : options.misrouteChance;
    if (!r.chance(chance)) return;
    const witness = nodes.get(message.to)?.witness;
    const others = [...nodes.values()].filter((node) => node.witness !== witness && node.id !== message.from);
    if (others.length > 0) this.#push({ ...message, to: r.pick(others).id }, 1 + r.int(20));
  }

  /** Hands a message to its node. Returns false if it was lost. */
  deliver(message: Message): boolean {
    const { nodes, trace, now } = this.#world;
    const node = nodes.get(message.to);
    if (node === undefined || node.core === undefined || this.#isCut(message.from, message.to)) {
      this.#lost(message, node?.core === undefined ? "down" : "cut");
      return false;
    }
    trace.event(now, EventKind.Message, node.id, message);
    node.receive(fresh(message));
    return true;
  }

  /** Sends the newest recorded snapshot of `node`, and reports the result to the sender. */
  sendSnapshot(node: SimNode, request: SnapshotSendRequest, meta: SnapshotMeta | undefined): void {
    const world = this.#world;
    const r = this.#random;
    const delay = world.faults ? this.#delay() + r.int(1 + world.options.electionTimeoutMs) : 2;
    world.after(delay, EventKind.Snapshot, node, () => {
      const reached =
        meta !== undefined && !this.#isCut(node.id, request.to) && world.node(request.to)?.core !== undefined;
      const ok = reached && !(world.faults && r.chance(world.options.dropChance));
      if (!ok || meta === undefined) node.snapshotSent(request.to, meta?.index ?? 0, false);
      else if (request.witness) this.#install(node, request, toWitnessSnapshotMeta(meta));
      else if (world.options.onDisk) this.#stream(node, request);
      else if (world.options.wal) this.#streams.send(node, request, meta);
      else this.#install(node, request, meta);
    });
  }

  /** An on-disk machine has no complete snapshot file, so its present state is sent. */
  #stream(node: SimNode, request: SnapshotSendRequest): void {
    const state = node.applier.streamState();
    if (state === undefined) {
      node.snapshotSent(request.to, 0, false);
      return;
    }
    node.snapshots.stream(state, node.applier.appliedTerm, (meta, file) => {
      if (this.#world.options.wal) this.#streams.sendFile(node, request, { meta, file });
      else this.#install(node, request, meta);
    });
  }

  #install(node: SimNode, request: SnapshotSendRequest, meta: SnapshotMeta): void {
    const { term, to } = request;
    const { lineage } = meta.membership;
    const type = MessageType.InstallSnapshot;
    const message: InstallSnapshotMessage = {
      type,
      shardId: SHARD_ID,
      from: node.id,
      to,
      term,
      lineage,
      snapshot: meta,
    };
    this.#world.checks.sent(node, message);
    this.send(message);
    node.snapshotSent(to, meta.index, true);
  }

  /** The sender learns a little later that the connection is broken. */
  #noticed(message: Message): void {
    const node = this.#world.node(message.from);
    if (node === undefined) return;
    this.#world.after(this.#random.int(20), EventKind.Unreachable, node, () => node.unreachable(message.to));
  }

  #lost(message: Message, why: string): void {
    this.#world.trace.lost(this.#world.now, message, why);
  }

  carry(from: number, to: number, call: (receiver: SimNode) => void): void {
    const world = this.#world;
    const r = this.#random;
    const receiver = world.node(to);
    if (receiver === undefined || this.#isCut(from, to) || (world.faults && r.chance(world.options.dropChance))) return;
    // Without faults the constant delay keeps the order of messages, as on one connection.
    const arrives = this.#links.arrival(from, to, world.now + (world.faults ? this.#delay() : 3));
    world.after(arrives - world.now, EventKind.Pulse, receiver, () => {
      if (!this.#isCut(from, to)) call(receiver);
    });
  }

  cut(from: ReplicaId, to: ReplicaId): void {
    this.#links.cut(from, to);
  }

  mend(from: ReplicaId, to: ReplicaId): void {
    this.#links.mend(from, to);
  }

  clog(from: ReplicaId, to: ReplicaId, untilMs: number): void {
    this.#links.clog(from, to, untilMs);
  }

  isolate(id: ReplicaId, forMs: number): void {
    this.#cutAll(id, forMs, true);
  }

  blockIncoming(id: ReplicaId, forMs: number): void {
    this.#cutAll(id, forMs, false);
  }

  #cutAll(id: ReplicaId, forMs: number, both: boolean): void {
    const { nodes } = this.#world;
    for (const other of nodes.keys()) {
      if (other === id) continue;
      if (both) this.cut(id, other);
      this.cut(other, id);
    }
    this.#world.after(forMs, EventKind.Nemesis, undefined, () => {
      for (const other of nodes.keys()) {
        if (both) this.mend(id, other);
        this.mend(other, id);
      }
    });
  }

  heal(): void {
    this.#links.heal();
  }

  #isCut(from: ReplicaId, to: ReplicaId): boolean {
    return this.#links.isCut(from, to);
  }

  #push(message: Message, delayMs: number): void {
    const { queue, now } = this.#world;
    queue.push({
      time: this.#links.arrival(message.from, message.to, now + delayMs),
      kind: EventKind.Message,
      nodeId: message.to,
      epoch: 0,
      message,
      call: undefined,
    });
  }

  #delay(): number {
    const { options, ledger } = this.#world;
    const r = this.#random;
    let delay = options.latencyMs;
    if (options.jitterMs > 0) delay += r.exponential(options.jitterMs);
    if (!r.chance(options.tailChance)) return delay;
    ledger.faults.add("longDelays");
    return delay + r.int(8 * options.electionTimeoutMs);
  }
}

/** The receiver of a forwarded proposal writes into its bytes, so every delivery gets a copy. */
function fresh(message: Message): Message {
  if (message.type !== MessageType.Propose) return message;
  return { ...message, body: { ...message.body, bytes: message.body.bytes.slice() } };
}
