/**
 * Replicas whose logs are described by the terms of their entries, and messages about such logs. Used by the tests of
 * the Raft paper's rules and by golden traces. The text of an entry is "e<index>t<term>".
 */

import type { RaftConfig } from "../../../nodehost/raft/types.js";
import { buildSingleEntryBlockBody, type EntryBlock, EntryType, sealBlock } from "../../../shared/raft/block.js";
import type { ReplicateRespMessage, VoteMessage, VoteRespMessage } from "../../../shared/raft/message.js";
import { type HeartbeatMessage, MessageType, type ReplicateMessage } from "../../../shared/raft/message.js";
import type { Index, ReplicaId, Term } from "../../../shared/types/ids.js";
import { type Disk, Net, SHARD } from "./raft-net.js";

/** Initial content of a disk. */
export interface InitialDisk {
  /** Terms of the entries 1, 2, … */
  readonly terms: readonly Term[];
  readonly term: Term;
  readonly vote?: ReplicaId;
  readonly commit?: Index;
}

function entryOfTerm(index: Index, term: Term): EntryBlock {
  const key = { replicaId: 1, incarnation: 1, sequence: 1000 + index };
  const body = buildSingleEntryBlockBody(EntryType.Application, key, new TextEncoder().encode(`e${index}t${term}`));
  return sealBlock(body, { shardId: SHARD, firstIndex: index, term });
}

/** Entries with these terms, from index `first` on. */
function entriesOfTerms(first: Index, terms: readonly Term[]): EntryBlock[] {
  return terms.map((term, i) => entryOfTerm(first + i, term));
}

export function fillDisk(disk: Disk, { terms, term, vote = 0, commit = 0 }: InitialDisk): void {
  disk.hardState = { term, vote, commit };
  disk.blocks = entriesOfTerms(1, terms);
}

/** A network of voters 1, 2, … with these disks. */
export function netOfDisks(disks: readonly InitialDisk[], config: Partial<RaftConfig> = {}): Net {
  const prepare = (id: ReplicaId, disk: Disk) => {
    const initial = disks[id - 1];
    if (initial !== undefined) fillDisk(disk, initial);
  };
  return new Net({ voters: disks.map((_, i) => i + 1), config, prepare });
}

/** Terms of the entries on the disk of replica `id`. */
export function termsOf(net: Net, id: ReplicaId): Term[] {
  return net.node(id).disk.blocks.flatMap((b) => Array<Term>(b.last - b.first + 1).fill(b.term));
}

/** Sender, receiver and term of a message. */
export type Way = readonly [from: ReplicaId, to: ReplicaId, term: Term];
/** Index and term of an entry. */
export type At = readonly [index: Index, term: Term];

function header([from, to, term]: Way) {
  return { shardId: SHARD, from, to, term, lineage: 0 };
}

export function voteOf(way: Way, [lastIndex, lastTerm]: At, transfer = false): VoteMessage {
  return { type: MessageType.Vote, ...header(way), lastIndex, lastTerm, transfer };
}

export function voteRespOf(way: Way, granted: boolean): VoteRespMessage {
  return { type: MessageType.VoteResp, ...header(way), granted };
}

/** A Replicate with entries of these terms after `prev`. */
export function replicateOf(way: Way, prev: At, terms: readonly Term[], commit = 0): ReplicateMessage {
  const [prevIndex, prevTerm] = prev;
  const blocks = entriesOfTerms(prevIndex + 1, terms);
  return { type: MessageType.Replicate, ...header(way), prevIndex, prevTerm, commit, blocks };
}

export function ackOf(way: Way, index: Index): ReplicateRespMessage {
  const none = { rejected: false, hintIndex: 0, hintTerm: 0 };
  return { type: MessageType.ReplicateResp, ...header(way), index, ...none };
}

export function heartbeatOf(way: Way, commit = 0): HeartbeatMessage {
  return { type: MessageType.Heartbeat, ...header(way), commit, round: 0 };
}
