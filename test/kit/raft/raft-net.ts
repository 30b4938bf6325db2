/**
 * A deterministic network of Raft cores for tests. Messages are in a list, each replica has a disk
 * that survives crashes, and time passes only in `elapse`. After every input the network checks the invariants of each
 * core, one leader per term (R1), equal applied entries (R2, R4), and that everything a message claims is on the
 * sender's disk (R9, R10).
 */

import { Raft } from "../../../nodehost/raft/raft.js";
import type {
  DroppedRequests,
  LeaderTransferResult,
  PromotionResult,
  RaftConfig,
  RaftOutput,
  RaftUpdate,
  ReadState,
  SnapshotSendRequest,
} from "../../../nodehost/raft/types.js";
import { assert } from "../../../shared/assert.js";
import { crc32 } from "../../../shared/codec/crc32.js";
import {
  BlockBuilder,
  buildSingleEntryBlockBody,
  type EntryBlock,
  EntryType,
  entriesOf,
} from "../../../shared/raft/block.js";
import { decodeConfigChange, encodeConfigChange } from "../../../shared/raft/membership-codec.js";
import { type Message, MessageType, type SnapshotMeta, toWitnessSnapshotMeta } from "../../../shared/raft/message.js";
import type { Index, ReplicaId, Term } from "../../../shared/types/ids.js";
import type { ConfigChangeKind, Membership } from "../../../shared/types/membership.js";
import { checkInvariants, type Inspection } from "./invariants.js";
import { bootstrapBlock, Disk, HEARTBEAT, membershipOf, randomOf, SHARD, T, withChange } from "./raft-disk.js";

export { type Disk, HEARTBEAT, membershipOf, randomOf, SHARD, T };

export class TestNode {
  readonly id: ReplicaId;
  readonly disk: Disk;
  raft: Raft;
  alive = true;
  /** Writes wait for `flush`. */
  slowDisk = false;
  /** Committed entries wait for `apply`. */
  slowApply = false;
  unwritten: RaftUpdate[] = [];
  unapplied: EntryBlock[] = [];
  restores: SnapshotMeta[] = [];
  /** Applied entries, each as "index:term:text". */
  state: string[] = [];
  applied: Index = 0;
  membership: Membership;
  readStates: ReadState[] = [];
  dropped: DroppedRequests[] = [];
  snapshotRequests: SnapshotSendRequest[] = [];
  removed: RaftOutput["removed"];
  leaders: string[] = [];
  transfers: LeaderTransferResult[] = [];
  promotions: PromotionResult[] = [];
  inspection: Inspection | undefined;

  constructor(id: ReplicaId, disk: Disk, raft: Raft) {
    this.id = id;
    this.disk = disk;
    this.raft = raft;
    this.membership = disk.base;
  }
}

export interface NetOptions {
  readonly voters: readonly ReplicaId[];
  readonly config?: Partial<RaftConfig>;
  readonly configs?: Iterable<readonly [ReplicaId, Partial<RaftConfig>]>;
  readonly seed?: number;
  /** Random numbers of one replica. By default all replicas share one generator, seeded with `seed`. */
  readonly randomOf?: (id: ReplicaId) => () => number;
  /** Fills the disks of the voters. By default they contain the initial members as committed entries. */
  readonly prepare?: (id: ReplicaId, disk: Disk) => void;
}

export class Net {
  readonly nodes = new Map<ReplicaId, TestNode>();
  readonly random: () => number;
  readonly #config: Partial<RaftConfig>;
  /** Settings of individual replicas, effective at their next start. */
  readonly configs: Map<ReplicaId, Partial<RaftConfig>>;
  readonly #randomOf: (id: ReplicaId) => () => number;
  readonly #leaderOfTerm = new Map<Term, ReplicaId>();
  readonly #appliedAt = new Map<Index, string>();
  messages: Message[] = [];
  /** All messages that were ever sent, lost ones included. */
  sent: Message[] = [];
  /** The network loses the messages for which this returns false. */
  passes: (m: Message) => boolean = () => true;
  /** Called with every update that becomes durable. */
  onWrite: (node: TestNode, update: RaftUpdate) => void = () => {};
  nowMs = 0;
  /** The part of `nowMs` during which no host could read its messages. */
  lostMs = 0;
  #sequence = 0;

  constructor(options: NetOptions) {
    this.random = randomOf(options.seed ?? 1);
    this.#config = options.config ?? {};
    this.configs = new Map(options.configs ?? []);
    this.#randomOf = options.randomOf ?? (() => this.random);
    const bootstrap = (_id: ReplicaId, disk: Disk) => {
      disk.blocks = [bootstrapBlock(options.voters)];
      disk.hardState = { term: 1, vote: 0, commit: options.voters.length };
    };
    const prepare = options.prepare ?? bootstrap;
    for (const id of options.voters) this.add(id, membershipOf(options.voters), (disk) => prepare(id, disk));
    this.run();
  }

  add(id: ReplicaId, base: Membership, prepare?: (disk: Disk) => void): TestNode {
    const disk = new Disk(base);
    prepare?.(disk);
    const node = new TestNode(id, disk, this.#make(id, disk));
    this.nodes.set(id, node);
    return node;
  }

  #make(id: ReplicaId, disk: Disk): Raft {
    const config: RaftConfig = {
      shardId: SHARD,
      replicaId: id,
      electionTimeoutMs: T,
      heartbeatIntervalMs: HEARTBEAT,
      witness: disk.witness,
      preVote: true,
      checkQuorum: true,
      quiesceAfterMs: 0,
      inflightBytesMax: 1 << 20,
      inflightMessagesMax: 8,
      replicateBytesMax: 1 << 16,
      cacheBytesMax: 1 << 20,
      leaseRead: undefined,
      maxInMemLogBytes: 0,
      ...{ promotionLagEntriesMax: 1000, strictReconfig: true },
      autoPromote: undefined,
      ...this.#config,
      ...this.configs.get(id),
    };
    const applied = disk.snapshot?.index ?? 0;
    const from = Math.max(disk.first, applied + 1);
    const start = {
      hardState: disk.hardState,
      membership: disk.snapshot?.membership ?? disk.base,
      applied,
      held: disk.held,
      first: disk.first,
      precedingTerm: disk.precedingTerm,
      blocks: disk.blocks.filter((b) => b.last >= from).map((b) => b.clip(from, b.last)),
      last: disk.last,
      snapshot: disk.snapshot,
    };
    return new Raft({
      config,
      start,
      reader: disk,
      random: this.#randomOf(id),
      crc32,
      nowMs: this.nowMs,
      lostMs: () => this.lostMs,
    });
  }

  node(id: ReplicaId): TestNode {
    const node = this.nodes.get(id);
    assert(node !== undefined, `no node ${id}`);
    return node;
  }

  /** Stops the replica. Everything that is not on its disk is lost. */
  crash(id: ReplicaId): TestNode {
    const node = this.node(id);
    node.alive = false;
    node.unwritten = [];
    node.unapplied = [];
    node.restores = [];
    return node;
  }

  restart(id: ReplicaId): TestNode {
    const node = this.crash(id);
    node.raft = this.#make(id, node.disk);
    node.alive = true;
    node.inspection = undefined;
    node.applied = node.disk.snapshot?.index ?? 0;
    node.state = [...node.disk.snapshotState];
    node.membership = node.disk.snapshot?.membership ?? node.disk.base;
    return node;
  }

  /** Takes one output of the core and processes it as the engine would. Returns false if there was none. */
  step(node: TestNode): boolean {
    if (!node.alive || !node.raft.hasOutput) return false;
    const out = node.raft.takeOutput();
    if (out.update !== undefined) node.unwritten.push(out.update);
    for (const m of out.messages) {
      if (m.type !== MessageType.CommitNews) this.#checkClaims(node, m);
      this.sent.push(m);
      if (this.passes(m)) this.messages.push(m);
    }
    node.unapplied.push(...out.committed);
    for (const b of out.committed) assert(b.last <= node.disk.last, `R9: ${node.id} hands out what is not durable`);
    node.readStates.push(...out.readStates);
    node.dropped.push(...out.dropped);
    node.snapshotRequests.push(...out.snapshotRequests);
    if (out.removed !== undefined) node.removed = out.removed;
    if (out.leader !== undefined) node.leaders.push(`${out.leader.leaderId}@${out.leader.term}`);
    if (out.transfer !== undefined) node.transfers.push(out.transfer);
    node.promotions.push(...out.promotions);
    if (out.restore !== undefined) node.restores.push(out.restore);
    if (!node.slowDisk) this.flush(node.id);
    if (!node.slowApply) this.apply(node.id);
    this.check(node);
    return true;
  }

  /** Writes all pending updates to the disk. */
  flush(id: ReplicaId): void {
    const node = this.node(id);
    for (const update of node.unwritten.splice(0)) {
      node.disk.write(update);
      this.onWrite(node, update);
      node.raft.persisted(update.sequence);
      this.check(node);
    }
  }

  apply(id: ReplicaId): void {
    const node = this.node(id);
    for (const meta of node.restores.splice(0)) {
      node.state = [...node.disk.snapshotState];
      node.applied = meta.index;
      node.membership = meta.membership;
      node.unapplied = node.unapplied.filter((b) => b.first > meta.index);
      node.raft.restored(meta);
      this.check(node);
    }
    for (const block of node.unapplied.splice(0)) this.#applyBlock(node, block);
  }

  #applyBlock(node: TestNode, block: EntryBlock): void {
    for (const entry of entriesOf(block)) {
      assert(entry.index === node.applied + 1, `R4: ${node.id} applies ${entry.index} after ${node.applied}`);
      const line = `${entry.index}:${entry.term}:${new TextDecoder().decode(entry.cmd)}`;
      const known = this.#appliedAt.get(entry.index);
      if (entry.type !== EntryType.Metadata) {
        assert(known === undefined || known === line, `R4: index ${entry.index} is ${known} and ${line}`);
        this.#appliedAt.set(entry.index, line);
      }
      node.applied = entry.index;
      node.state.push(line);
      if (entry.type !== EntryType.ConfigChange) continue;
      const change = decodeConfigChange(entry.cmd);
      node.membership = withChange(node.membership, change, entry.index);
      node.raft.configChangeApplied(entry.index, node.membership, change);
    }
    node.raft.appliedTo(block.last);
    this.check(node);
  }

  check(node: TestNode): void {
    node.inspection = checkInvariants(node.raft, node.inspection);
    if (node.raft.role !== "leader") return;
    const known = this.#leaderOfTerm.get(node.raft.term);
    assert(known === undefined || known === node.id, `R1: ${known} and ${node.id} lead term ${node.raft.term}`);
    this.#leaderOfTerm.set(node.raft.term, node.id);
  }

  #checkClaims(node: TestNode, m: Message): void {
    const { hardState } = node.disk;
    const claimsTerm = m.type !== MessageType.PreVote && !(m.type === MessageType.PreVoteResp && m.granted);
    if (claimsTerm) assert(hardState.term >= m.term, `R9: ${node.id} says term ${m.term}, durable ${hardState.term}`);
    if (m.type === MessageType.Vote)
      assert(hardState.vote === node.id, "R10: asks for votes before its own is durable");
    if (m.type === MessageType.VoteResp && m.granted) {
      assert(hardState.term === m.term && hardState.vote === m.to, "R10: answers a vote that is not durable");
    }
    if (m.type === MessageType.ReplicateResp && !m.rejected) {
      assert(m.index <= node.disk.last, `R9: ${node.id} acks ${m.index}, durable ${node.disk.last}`);
    }
  }

  deliver(m: Message): void {
    const node = this.nodes.get(m.to);
    if (node === undefined || !node.alive) return;
    node.raft.receive(m, this.nowMs);
    this.check(node);
  }

  /** Delivers messages and processes outputs until there are none left. */
  run(): void {
    for (let round = 0; round < 10_000; round++) {
      let moved = false;
      for (const node of this.nodes.values()) if (this.step(node)) moved = true;
      const batch = this.messages;
      this.messages = [];
      for (const m of batch) this.deliver(m);
      if (!moved && batch.length === 0) return;
    }
    assert(false, "the network never becomes idle");
  }

  elapse(ms: number, stepMs = 10): void {
    const end = this.nowMs + ms;
    while (this.nowMs < end) {
      this.nowMs += stepMs;
      for (const node of this.nodes.values()) {
        if (node.alive && node.raft.deadlineMs <= this.nowMs) {
          node.raft.tick(this.nowMs);
          this.check(node);
        }
      }
      this.run();
    }
  }

  elect(id: ReplicaId): TestNode {
    this.run();
    this.node(id).raft.campaign(this.nowMs);
    this.run();
    assert(this.node(id).raft.role === "leader", `${id} was not elected`);
    return this.node(id);
  }

  leader(): TestNode | undefined {
    const leaders = [...this.nodes.values()].filter((n) => n.alive && n.raft.role === "leader");
    return leaders.sort((a, b) => b.raft.term - a.raft.term)[0];
  }

  body(id: ReplicaId, ...texts: string[]) {
    const builder = new BlockBuilder();
    for (const text of texts) {
      this.#sequence += 1;
      const key = { replicaId: id, incarnation: 1, sequence: this.#sequence };
      builder.add(EntryType.Application, key, new TextEncoder().encode(text));
    }
    return builder.finish();
  }

  propose(id: ReplicaId, ...texts: string[]): void {
    this.node(id).raft.propose(this.body(id, ...texts), this.nowMs);
  }

  change(id: ReplicaId, kind: ConfigChangeKind, replicaId: ReplicaId, replaces?: ReplicaId): void {
    this.#sequence += 1;
    const target = kind === "remove" ? "" : `h${replicaId}`;
    const cmd = encodeConfigChange({
      kind,
      replicaId,
      target,
      expectedConfigChangeIndex: 0,
      bootstrap: false,
      replaces,
    });
    const key = { replicaId: id, incarnation: 1, sequence: this.#sequence };
    this.node(id).raft.propose(buildSingleEntryBlockBody(EntryType.ConfigChange, key, cmd), this.nowMs);
  }

  read(id: ReplicaId): number {
    this.#sequence += 1;
    this.node(id).raft.readIndex({ replicaId: id, incarnation: 1, sequence: this.#sequence }, this.nowMs);
    return this.#sequence;
  }

  /** Starts a witness and adds it to the membership. */
  addWitness(leader: ReplicaId, id: ReplicaId): TestNode {
    const node = this.add(id, membershipOf([]), (disk) => {
      disk.witness = true;
    });
    this.change(leader, "addWitness", id);
    this.run();
    this.elapse(2 * HEARTBEAT);
    assert(node.membership.witnesses.has(id), `${id} did not become a witness`);
    return node;
  }

  /** Creates a snapshot at the applied index and compacts the log up to it. */
  snapshot(id: ReplicaId): SnapshotMeta {
    const node = this.node(id);
    const { applied: index, membership } = node;
    const meta: SnapshotMeta = {
      shardId: SHARD,
      replicaId: id,
      index,
      term: node.disk.term(index) ?? 0,
      membership,
      sizeBytes: node.disk.witness ? 0 : 1,
      directory: `s${index}`,
    };
    node.disk.snapshot = meta;
    node.disk.snapshotState = [...node.state];
    node.disk.compact(index);
    node.raft.snapshotCreated(meta, index);
    this.check(node);
    return meta;
  }

  /** Sends the newest snapshot of `from` to every replica that needs it. */
  stream(from: ReplicaId): void {
    const node = this.node(from);
    for (const { to, term, witness } of node.snapshotRequests.splice(0)) {
      const newest = node.disk.snapshot;
      const target = this.nodes.get(to);
      assert(newest !== undefined, "a snapshot is asked for and there is none");
      const snapshot = witness ? toWitnessSnapshotMeta(newest) : newest;
      const arrives = target?.alive === true;
      if (arrives) {
        if (!witness) target.disk.arrived.set(snapshot.index, node.disk.snapshotState);
        const lineage = node.membership.lineage;
        this.deliver({ type: MessageType.InstallSnapshot, shardId: SHARD, from, to, term, lineage, snapshot });
      }
      node.raft.snapshotSent(to, snapshot.index, arrives);
    }
  }

  /** Isolates one replica; without an argument, restores all connections. */
  isolate(id?: ReplicaId): void {
    this.passes = id === undefined ? () => true : (m) => m.from !== id && m.to !== id;
  }
}
