/**
 * The small replicated state machine of a simulated node: a hash per index and a count of updates. Membership and
 * sessions use the real code (members.ts and session-table.ts in nodehost/rsm/). Each block is decoded once for all nodes,
 * which keeps applying cheap.
 */

import { decompressedEntriesOf } from "../../../nodehost/rsm/index.js";
import type { Result } from "../../../nodehost/rsm/state-machine.js";
import { EntryBlock, type EntrySession, EntryType } from "../../../shared/raft/block.js";
import { decodeConfigChange } from "../../../shared/raft/membership-codec.js";
import type { SnapshotMeta } from "../../../shared/raft/message.js";
import type { Index, ReplicaId, RequestKey } from "../../../shared/types/ids.js";
import type { ConfigChange, Membership } from "../../../shared/types/membership.js";
import type { SessionErrorCode } from "../../../shared/types/session.js";
import type { MachineContent } from "./disk-machine.js";
import { mix } from "./prng.js";

export interface DecodedEntry {
  readonly type: EntryType;
  readonly key: RequestKey;
  /** The request key as one number; 0 for entries without a request. */
  readonly keyNumber: number;
  readonly fingerprint: number;
  readonly change: ConfigChange | undefined;
  /** Only on application entries. */
  readonly session: EntrySession | undefined;
}

/** The outcome of a session entry. */
export interface SessionOutcome {
  readonly kind: "applied" | "answered" | SessionErrorCode;
  /** Undefined if the entry was refused. */
  readonly result: Result | undefined;
}

/** Text for comparison: equal outcomes have equal texts. */
export function outcomeText({ kind, result }: SessionOutcome): string {
  return result === undefined ? kind : `${kind} ${result.value}:${result.data?.join(",") ?? ""}`;
}

/** Packs a request key into one safe integer. In a simulation ids are < 256 and incarnations < 8192. */
export function keyNumber(key: RequestKey): number {
  return (key.replicaId * 8192 + key.incarnation) * 4294967296 + key.sequence;
}

/** Decodes each block once for all nodes. */
export class BlockDecoder {
  readonly #known = new WeakMap<Uint8Array, readonly DecodedEntry[]>();

  /** All entries of the whole block, also of a clipped one; the entry of index i is at i − baseIndex. */
  decode(block: EntryBlock): readonly DecodedEntry[] {
    const known = this.#known.get(block.bytes);
    if (known !== undefined) return known;
    const whole = block.baseIndex + block.baseCount - 1;
    const base = { index: block.baseIndex, count: block.baseCount };
    const clip = { first: block.baseIndex, last: whole };
    const all =
      block.count === block.baseCount
        ? block
        : new EntryBlock(block.bytes, block.term, block.hasConfigChange, base, clip);
    const entries: DecodedEntry[] = [];
    for (const { type, key, cmd, term, session } of decompressedEntriesOf(all)) {
      let print = mix(mix(type, term), key.sequence);
      print = mix(print, key.replicaId * 8192 + key.incarnation);
      for (const byte of cmd) print = mix(print, byte);
      if (session !== undefined) print = mix(mix(print, session.seriesId), session.respondedTo);
      const change = type === EntryType.ConfigChange ? decodeConfigChange(cmd) : undefined;
      const asked = type === EntryType.Application || (change !== undefined && !change.bootstrap);
      entries.push({ type, key, keyNumber: asked ? keyNumber(key) : 0, fingerprint: print, change, session });
    }
    this.#known.set(block.bytes, entries);
    return entries;
  }
}

/** The state at one index. Immutable, so a snapshot is a reference. */
export interface MachineState {
  readonly applied: Index;
  readonly hash: number;
  readonly membership: Membership;
  /** Number of application entries that changed the machine. */
  readonly updates: number;
  /** Encoded as in a snapshot file. */
  readonly sessions: Uint8Array;
  /** Set only for an on-disk machine. */
  readonly disk?: DiskState;
}

export interface DiskState {
  /** Last entry that the machine was given. */
  readonly machineIndex: Index;
  /** Present only while the snapshot is sent to another node, and there until the machine has recovered from it. */
  readonly content: MachineContent | undefined;
}

/** The whole state of a witness: its position and the membership. */
export function witnessState(meta: SnapshotMeta): MachineState {
  return { applied: meta.index, hash: 0, membership: meta.membership, updates: 0, sessions: new Uint8Array(0) };
}

/** Canonical text of a membership, for comparing replicas. */
export function membershipText(m: Membership): string {
  const ids = (group: { keys(): Iterable<ReplicaId> }): string => [...group.keys()].sort((a, b) => a - b).join(",");
  const groups = `v=${ids(m.voters)} n=${ids(m.nonVotings)} w=${ids(m.witnesses)} r=${ids(m.removed)}`;
  return `${m.configChangeIndex} ${groups}${m.joint === undefined ? "" : ` j=${m.joint.outgoing}→${m.joint.incoming}`}`;
}
