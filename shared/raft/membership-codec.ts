/** Encoding of memberships, config changes and snapshot records, in entries, WAL records and snapshot headers. */

import { ByteReader, ByteWriter, MalformedError } from "../codec/bytes.js";
import type { Target } from "../types/ids.js";
import {
  type ConfigChange,
  type ConfigChangeKind,
  hasValidJointPair,
  type JointPair,
  type Membership,
  NO_MEMBERS,
  NO_REMOVED_REPLICAS,
} from "../types/membership.js";
import type { SnapshotMeta } from "./message.js";

/** Maximum number of members of each role, or of removed replica ids, that the decoder accepts for one shard. */
const MEMBERS_MAX = 100_000;
/**
 * Stands in place of the number of voters, and announces the pair of a joint configuration. It exceeds `MEMBERS_MAX`, so
 * a version that does not know joint consensus fails to decode the membership, instead of counting a wrong quorum.
 */
const JOINT_MARK = 0xffff_ffff;
const KINDS: readonly ConfigChangeKind[] = ["addVoter", "addNonVoting", "addWitness", "remove", "shrink"];

export function encodeConfigChange(change: ConfigChange): Uint8Array {
  const w = new ByteWriter(64)
    .u8(KINDS.indexOf(change.kind))
    .u8(change.bootstrap ? 1 : 0)
    .u64(change.replicaId)
    .u64(change.expectedConfigChangeIndex)
    .text(change.target);
  if (change.replaces !== undefined) w.u64(change.replaces);
  return w.finish();
}

export function decodeConfigChange(bytes: Uint8Array): ConfigChange {
  const r = new ByteReader(bytes);
  const kind = KINDS[r.u8()];
  if (kind === undefined) throw new MalformedError("unknown kind of config change");
  const bootstrap = r.bool();
  const replicaId = r.u64();
  const expectedConfigChangeIndex = r.u64();
  const target = r.text();
  const change = { kind, bootstrap, replicaId, expectedConfigChangeIndex, target };
  if (r.remaining === 0) return change;
  const replaces = r.u64();
  r.end();
  return { ...change, replaces };
}

export function writeMembership(w: ByteWriter, m: Membership): void {
  w.u64(m.lineage).u64(m.configChangeIndex);
  if (m.joint !== undefined) w.u32(JOINT_MARK).u64(m.joint.outgoing).u64(m.joint.incoming);
  for (const group of [m.voters, m.nonVotings, m.witnesses]) {
    w.u32(group.size);
    for (const [id, target] of sorted(group)) w.u64(id).text(target);
  }
  w.u32(m.removed.size);
  for (const id of [...m.removed].sort((a, b) => a - b)) w.u64(id);
}

export function readMembership(r: ByteReader): Membership {
  const lineage = r.u64();
  const configChangeIndex = r.u64();
  const countOrMark = r.u32();
  const joint = countOrMark === JOINT_MARK ? { outgoing: r.u64(), incoming: r.u64() } : undefined;
  const voters = readMembers(r, joint === undefined ? countOrMark : r.u32());
  const nonVotings = readMembers(r, r.u32());
  const witnesses = readMembers(r, r.u32());
  return withJointPair({ lineage, configChangeIndex, voters, nonVotings, witnesses, removed: readRemoved(r) }, joint);
}

/** Adds a decoded pair to a decoded membership. Throws MalformedError if the pair does not fit the members. */
export function withJointPair(m: Membership, joint: JointPair | undefined): Membership {
  if (joint === undefined) return m;
  const withPair = { ...m, joint };
  if (hasValidJointPair(withPair)) return withPair;
  throw new MalformedError(`the joint pair ${joint.outgoing}, ${joint.incoming} is not two voters or two witnesses`);
}

function readRemoved(r: ByteReader): ReadonlySet<number> {
  const count = checkCount(r.u32());
  if (count === 0) return NO_REMOVED_REPLICAS;
  const removed = new Set<number>();
  for (let i = 0; i < count; i++) removed.add(r.u64());
  return removed;
}

function readMembers(r: ByteReader, count: number): ReadonlyMap<number, Target> {
  if (checkCount(count) === 0) return NO_MEMBERS;
  const members = new Map<number, Target>();
  for (let i = 0; i < count; i++) {
    const id = r.u64();
    members.set(id, r.text());
  }
  return members;
}

function checkCount(count: number): number {
  if (count > MEMBERS_MAX) throw new MalformedError(`${count} members, at most ${MEMBERS_MAX}`);
  return count;
}

export function encodeMembership(m: Membership): Uint8Array {
  const w = new ByteWriter(256);
  writeMembership(w, m);
  return w.finish();
}

export function writeSnapshotMeta(w: ByteWriter, s: SnapshotMeta): void {
  w.u64(s.shardId).u64(s.replicaId).u64(s.index).u64(s.term).u64(s.sizeBytes).text(s.directory);
  writeMembership(w, s.membership);
}

export function readSnapshotMeta(r: ByteReader): SnapshotMeta {
  const shardId = r.u64();
  const replicaId = r.u64();
  const index = r.u64();
  const term = r.u64();
  const sizeBytes = r.u64();
  const directory = r.text();
  return { shardId, replicaId, index, term, sizeBytes, directory, membership: readMembership(r) };
}

function sorted(group: ReadonlyMap<number, Target>): [number, Target][] {
  return [...group].sort((a, b) => a[0] - b[0]);
}
