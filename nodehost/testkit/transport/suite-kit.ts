/** Helpers of the transport tests: a sample message of each type, and a handler that records events. */

import { isOpError, type OpError } from "../../../shared/errors.js";
import { BlockBuilder, type EntryBlock, EntryType, sealBlock } from "../../../shared/raft/block.js";
import { HostMessageType, MessageType, type SnapshotMeta, type WireMessage } from "../../../shared/raft/message.js";
import { type HostPulse, QUIESCENT_DIGEST_GROUP_COUNT } from "../../../shared/raft/pulse.js";
import type { Target } from "../../../shared/types/ids.js";
import type { Membership } from "../../../shared/types/membership.js";
import type { AddressBook, Hello, SnapshotChunks, SnapshotHeader, TransportHandler } from "../../transport/port.js";

/** Describes the block of log entries that `sampleEntryBlock` builds. */
export interface SampleEntryBlockSpec {
  readonly shardId: number;
  readonly firstIndex: number;
  readonly term: number;
  readonly count: number;
  readonly cmdBytes: number;
}

/**
 * Returns a block (a batch) of application entries whose commands have the same length. The block is sealed, which
 * means that its header contains the shard id, index, term and checksum.
 */
export function sampleEntryBlock(spec: SampleEntryBlockSpec): EntryBlock {
  const builder = new BlockBuilder();
  for (let i = 0; i < spec.count; i++) {
    const cmd = new Uint8Array(spec.cmdBytes).fill(i & 0xff);
    builder.add(EntryType.Application, { replicaId: 1, incarnation: 2, sequence: 100 + i }, cmd);
  }
  return sealBlock(builder.finish(), spec);
}

const sampleMembership: Membership = {
  lineage: 1,
  configChangeIndex: 7,
  voters: new Map([
    [1, "127.0.0.1:7500"],
    [2, "127.0.0.1:7501"],
  ]),
  nonVotings: new Map([[3, "127.0.0.1:7502"]]),
  witnesses: new Map(),
  removed: new Set([4]),
};

const sampleSnapshot: SnapshotMeta = {
  shardId: 5,
  replicaId: 1,
  index: 1000,
  term: 3,
  membership: sampleMembership,
  sizeBytes: 123_456,
  directory: "snapshot-1000",
};

export const SAMPLE_SNAPSHOT_HEADER: SnapshotHeader = {
  shardId: 5,
  from: 1,
  to: 2,
  term: 3,
  lineage: 1,
  snapshot: sampleSnapshot,
};

/** One message of each type, in the order in which the types were added. */
export function sampleMessages(): WireMessage[] {
  const head = { shardId: 5, from: 1, to: 2, term: 3, lineage: 0 };
  const key = { replicaId: 2, incarnation: 9, sequence: 70_000 };
  const body = new BlockBuilder();
  body.add(EntryType.Application, key, new Uint8Array([1, 2, 3]));
  const first = sampleEntryBlock({ shardId: 5, firstIndex: 8, term: 2, count: 4, cmdBytes: 3 }).clip(10, 11);
  const second = sampleEntryBlock({ shardId: 5, firstIndex: 12, term: 3, count: 1, cmdBytes: 0 });
  return [
    { ...head, type: MessageType.PreVote, lastIndex: 9, lastTerm: 2 },
    { ...head, type: MessageType.PreVoteResp, granted: true },
    { ...head, type: MessageType.Vote, lastIndex: 9, lastTerm: 2, transfer: true },
    { ...head, type: MessageType.VoteResp, granted: false },
    { ...head, type: MessageType.Replicate, prevIndex: 9, prevTerm: 2, commit: 9, blocks: [first, second] },
    { ...head, type: MessageType.ReplicateResp, index: 12, rejected: true, hintIndex: 5, hintTerm: 1 },
    { ...head, type: MessageType.Heartbeat, commit: 70_000, round: 4_294_967_296 },
    { ...head, type: MessageType.HeartbeatResp, round: 6 },
    { ...head, type: MessageType.InstallSnapshot, snapshot: sampleSnapshot },
    { ...head, type: MessageType.ReadIndex, key },
    { ...head, type: MessageType.ReadIndexResp, key, index: 12 },
    { ...head, type: MessageType.Propose, body: body.finish() },
    { ...head, type: MessageType.TimeoutNow },
    { ...head, type: MessageType.RemovedNotice },
    { ...head, type: MessageType.Superseded },
    { ...head, type: MessageType.Quiesce, index: 12 },
    { ...head, type: MessageType.ProposeRefused, incarnation: 9, firstSequence: 7, count: 3, reason: "notCaughtUp" },
    { ...head, type: MessageType.MemoryReport, bytes: 70_000 },
    { ...head, type: MessageType.LeaseAsk, round: 8 },
    { ...head, type: MessageType.LeaseGrant, round: 8, promiseMs: 500 },
    { ...head, type: MessageType.LogAhead, lastIndex: 90_000, lastTerm: 2 },
    { ...head, type: MessageType.CommitNews, index: 90_000, entryTerm: 2 },
    { ...head, type: HostMessageType.IdentityQuery, nonce: 4_294_967_297 },
    { ...head, type: HostMessageType.RecallResp, nonce: 7, verdict: "known" },
    { ...head, type: HostMessageType.ApplyQuery },
    { ...head, type: HostMessageType.ApplyResp, applied: 12, delayMs: 300, mayLead: true },
  ];
}

/** Returns one sample of each `HostPulse` kind that concerns quiescent shards. A pulse is a message between hosts. */
export function samplePulses(): HostPulse[] {
  const sums = Uint32Array.from({ length: 2 * QUIESCENT_DIGEST_GROUP_COUNT }, (_, i) => i * 0x01000193);
  const row = { shardId: 5, term: 3, leaderId: 1, memberId: 2 };
  const big = { shardId: 2 ** 52, term: 70_000, leaderId: 9, memberId: 4_294_967_296 };
  return [
    { kind: "digest", sequence: 70_000, count: 3_333, sums },
    { kind: "held", sequence: 69_999, groups: 0x8001, rows: [row, big] },
    { kind: "stale", rows: [row] },
  ];
}

/** A small message that carries `round`, so that a test can identify it with `messageNumberOf`. */
export function numberedMessage(round: number): WireMessage {
  return { type: MessageType.HeartbeatResp, shardId: 5, from: 1, to: 2, term: 3, lineage: 0, round };
}

/** Returns the number that `numberedMessage` has put into a message, or -1 for another type of message. */
export function messageNumberOf(message: WireMessage): number {
  return message.type === MessageType.HeartbeatResp ? message.round : -1;
}

/** A message that a `RecordingTransportHandler` has received, with its sender. */
export interface RecordedMessage {
  readonly from: Hello;
  readonly message: WireMessage;
  readonly durableSequence: number;
}

type Store = TransportHandler["onSnapshot"];

/** A handler that records all events. `until` waits until the recorded events meet a condition. */
export class RecordingTransportHandler implements TransportHandler {
  readonly received: RecordedMessage[] = [];
  readonly hellos: Hello[] = [];
  /** The received pulses (host-level messages). `after` is the length of `received` when the pulse arrived. */
  readonly pulses: { readonly from: Hello; readonly pulse: HostPulse; readonly after: number }[] = [];
  readonly unreachable: Target[] = [];
  /** The error message for each entry of `unreachable`. */
  readonly reasons: string[] = [];
  /** The targets whose process was reported to have ended. */
  readonly ended: Target[] = [];
  readonly connected: { readonly target: Target; readonly peer: Hello }[] = [];
  /** Frames without messages. */
  readonly beats: { readonly from: Hello; readonly durableSequence: number }[] = [];
  readonly refused: { readonly peer: Target; readonly code: string; readonly byPeer: boolean }[] = [];
  /** Called with each peer's handshake message. Throw here to refuse the peer. */
  judge: (hello: Hello) => void = () => {};
  store: Store = async (_from, _header, chunks) => {
    for await (const _ of chunks);
  };
  afterMessages: () => void = () => {};
  #waiting: { readonly met: () => boolean; readonly resolve: () => void }[] = [];

  get numbers(): number[] {
    return this.received.map((r) => messageNumberOf(r.message));
  }

  until(met: () => boolean): Promise<void> {
    if (met()) return Promise.resolve();
    return new Promise((resolve) => {
      this.#waiting.push({ met, resolve });
    });
  }

  #changed(): void {
    const waiting = this.#waiting;
    this.#waiting = waiting.filter((w) => !w.met());
    for (const w of waiting) if (!this.#waiting.includes(w)) w.resolve();
  }

  onMessages(from: Hello, messages: readonly WireMessage[], durableSequence: number): void {
    for (const message of messages) this.received.push({ from, message, durableSequence });
    if (messages.length === 0) this.beats.push({ from, durableSequence });
    this.afterMessages();
    this.#changed();
  }

  onPulse(from: Hello, pulse: HostPulse): void {
    this.pulses.push({ from, pulse, after: this.received.length });
    this.#changed();
  }

  onHello(hello: Hello): void {
    this.judge(hello);
    this.hellos.push(hello);
    this.#changed();
  }

  onConnected(target: Target, peer: Hello): void {
    this.connected.push({ target, peer });
    this.#changed();
  }

  onUnreachable(target: Target, error?: OpError): void {
    this.reasons.push(error?.message ?? "");
    this.unreachable.push(target);
    this.#changed();
  }

  onEnded(target: Target): void {
    this.ended.push(target);
    this.#changed();
  }

  onRefused(peer: Target, error: OpError, byPeer: boolean): void {
    this.refused.push({ peer, code: error.code, byPeer });
    this.#changed();
  }

  onSnapshot(from: Hello, header: SnapshotHeader, chunks: SnapshotChunks): Promise<void> {
    return this.store(from, header, chunks);
  }
}

/** An address book in memory. */
export class MemoryAddressBook implements AddressBook {
  readonly addresses = new Map<Target, string>();

  resolve(target: Target): string | undefined {
    return this.addresses.get(target);
  }

  learn(hostId: Target, raftAddress: string): void {
    this.addresses.set(hostId, raftAddress);
  }
}

/** Returns a predicate for `assert.rejects` that is true for an OpError with this code. */
export function createErrorCodeMatcher(code: string): (error: unknown) => boolean {
  return (error) => isOpError(error) && error.code === code;
}
