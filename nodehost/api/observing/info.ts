/** Information about a host and its replicas, for callers and for reports to masters. */

import type { SilentPeer } from "../../../shared/types/host-report.js";
import type { Target, TimeMs } from "../../../shared/types/ids.js";
import { memberAddressOf, roleOf } from "../../../shared/types/membership.js";
import type { ClusterInfo, LogInfo, MemberProgress } from "../../../shared/types/replica-report.js";
import type { HostIdentity } from "../../datadir/host-dir.js";
import type { Engine, Replica, UnstartableReplica } from "../../engine/index.js";
import { chosenLeaderOf } from "../../engine/index.js";
import type { LogDb } from "../../logdb/port.js";
import type { PeerStatus } from "../../raft/types.js";
import type { Transport } from "../../transport/index.js";
import type { Parts } from "../parts/parts.js";

/** Result of `getNodeHostInfo`. */
export interface NodeHostState {
  readonly identity: HostIdentity;
  readonly raftAddress: string;
  readonly clusterInfo: readonly ClusterInfo[];
  readonly logInfo: readonly LogInfo[];
  readonly log: ReturnType<LogDb["metrics"]>;
  /** The sequence number that the host's log had reached when the host started. All its replicas share that log. */
  readonly recoveredSequence: number;
  /** The sequence number up to which the host's log is durable now. */
  readonly durableSequence: number;
  /**
   * If the data directory is outdated or used twice, no replica in it may run, and this field has the error code and
   * the reason. Otherwise it is empty.
   */
  readonly directoryFault: string;
  /**
   * True while the disk has no free space except its reserve. Each replica's `refusal` says whether that replica
   * refuses writes.
   */
  readonly diskFull: boolean;
  readonly transport: ReturnType<Transport["stats"]>;
}

/** Describes this host: its identity, its replicas, its log and its transport. */
export function collectNodeHostState(parts: Parts, options: HostInfoOptions): NodeHostState {
  const { identity, raftAddress, engine, logDb, transport, env } = parts;
  const { refusal } = engine;
  return {
    identity,
    raftAddress,
    clusterInfo: clusterInfoList(engine, env.now(), options),
    logInfo: options.skipLogInfo === true ? [] : logInfoList(logDb),
    log: logDb.metrics(),
    recoveredSequence: logDb.recovery().walSequence,
    durableSequence: logDb.durableSequence(),
    directoryFault: refusal === undefined ? "" : `${refusal.code}: ${refusal.detail}`,
    diskFull: engine.capacity.isDiskFull,
    transport: transport.stats(),
  };
}

/** Options of `getShardInfo`. */
export interface ShardInfoOptions {
  /** Leaves `stateHash` empty. A state machine may have to read its whole state to hash it. Default false. */
  readonly skipStateHash?: boolean;
}

/** Options of `getNodeHostInfo`. */
export interface HostInfoOptions extends ShardInfoOptions {
  /** Leaves `logInfo` empty. Default false. */
  readonly skipLogInfo?: boolean;
}

/** Describes a replica that runs or is fenced. */
export function collectReplicaInfo(replica: Replica, nowMs: TimeMs, options: ShardInfoOptions = {}): ClusterInfo {
  const status = replica.status();
  const { membership } = status;
  const pending = membership.configChangeIndex === 0;
  const isLeader = replica.working && status.role === "leader";
  const hash = options.skipStateHash === true ? undefined : replica.rsm.hash();
  const chosenLeaderId = chosenLeaderOf(replica.leaderChoice, status.term, nowMs);
  const info: ClusterInfo = {
    shardId: replica.shardId,
    replicaId: replica.replicaId,
    app: replica.app,
    isLeader,
    leaderId: replica.working ? status.leaderId : 0,
    term: status.term,
    role: roleOf(membership, replica.replicaId) ?? (replica.config.isWitness ? "witness" : "nonVoting"),
    membership: pending ? undefined : membership,
    configChangeIndex: membership.configChangeIndex,
    lineage: membership.lineage,
    pending,
    incomplete: false,
    applied: replica.rsm.applied,
    commit: status.commit,
    logEnd: status.last === 0 ? undefined : { index: status.last, term: status.lastTerm },
    progress: isLeader ? status.peers.map((peer) => progressOf(replica, peer, nowMs)) : [],
    fault: replica.fault,
    waiting: replica.waiting,
    stateHash: hash === undefined ? "" : `${replica.rsm.applied}:${hash}`,
    ...(replica.working && replica.isCatchingUp && { catchingUp: true }),
    ...(replica.rsm.isUnchecked === true && { unchecked: true }),
    ...(chosenLeaderId !== undefined && { chosenLeaderId }),
    ...(replica.leaderRunFailures > 0 && { leaderRunFailures: replica.leaderRunFailures }),
  };
  const { refusal } = replica;
  const trouble = replica.working ? replica.trouble : undefined;
  return trouble || refusal ? { ...info, ...(trouble && { trouble }), ...(refusal && { refusal }) } : info;
}

function progressOf({ snapshotter }: Replica, peer: PeerStatus, nowMs: TimeMs): MemberProgress {
  const { replicaId, match, lastContactMs } = peer;
  return { replicaId, match, silentMs: Math.max(0, Math.round(nowMs - lastContactMs)), ...snapshotter.catchUpOf(peer) };
}

/** All replicas of the host, including those with damaged data. */
function clusterInfoList(engine: Engine, nowMs: TimeMs, options: ShardInfoOptions): ClusterInfo[] {
  const list = [...engine.replicas()].map((replica) => collectReplicaInfo(replica, nowMs, options));
  for (const broken of engine.broken()) list.push(brokenInfo(broken));
  return list.sort((a, b) => a.shardId - b.shardId);
}

function brokenInfo({ superseded, ...broken }: UnstartableReplica): ClusterInfo {
  return {
    ...broken,
    isLeader: false,
    leaderId: 0,
    term: 0,
    role: "nonVoting",
    membership: undefined,
    configChangeIndex: 0,
    lineage: 0,
    pending: true,
    incomplete: false,
    applied: 0,
    commit: 0,
    progress: [],
    stateHash: "",
    waiting: "",
    ...superseded,
  };
}

/** Every replica with data on this host, running or not. */
function logInfoList(logDb: LogDb): LogInfo[] {
  return logDb.list().present.map(({ shardId, replicaId }) => ({ shardId, replicaId }));
}

/**
 * Returns the hosts that have sent nothing for at least `overMs`. It considers only hosts that have a member in a shard
 * that this host leads. A host that sends anything is not silent, even if one of its replicas does not run.
 */
export function findSilentPeers(engine: Engine, nowMs: TimeMs, overMs: number): { target: string; silentMs: number }[] {
  const silences = peersOfLeaders(engine).map(({ target, heardMs }) => ({
    target,
    silentMs: Math.round(nowMs - heardMs),
  }));
  return silences.filter(({ silentMs }) => silentMs >= overMs);
}

/**
 * Returns the silent peers for a report to the masters. A peer is included in two cases:
 * - It has been silent for `overMs`.
 * - It has been silent for an election timeout. The masters need these peers in order to add up short outages. If this
 *   process has stalled since it last heard from the peer, the election timeout counts from the end of the stall,
 *   because a local stall is no evidence against the peer.
 */
export function findSilentPeersForReport(engine: Leaders, nowMs: TimeMs, overMs: number): SilentPeer[] {
  return peersOfLeaders(engine).flatMap(({ target, heardMs, timeoutMs }) => {
    const silentMs = Math.round(nowMs - heardMs);
    const isMissed = nowMs - Math.max(heardMs, engine.hosts.stalledMs) >= timeoutMs;
    if (isMissed && !engine.hosts.isConnected(target)) return { target, silentMs, unreachable: true };
    return isMissed || silentMs >= overMs ? { target, silentMs } : [];
  });
}

type Leaders = Pick<Engine, "replicas" | "hosts">;

interface PeerOfLeaders {
  readonly target: Target;
  heardMs: TimeMs;
  /** The shortest election timeout among the shards that have their leader on this host and a member on the peer. */
  timeoutMs: number;
}

function peersOfLeaders(engine: Leaders): PeerOfLeaders[] {
  const found = new Map<Target, PeerOfLeaders>();
  for (const replica of engine.replicas()) {
    if (!replica.working || replica.raft.role !== "leader") continue;
    const { peers, membership } = replica.status();
    const timeoutMs = replica.electionTimeoutMs;
    for (const { replicaId, lastContactMs } of peers) {
      const target = memberAddressOf(membership, replicaId);
      if (target === undefined) continue;
      const peer = found.getOrInsertComputed(target, () => ({
        target,
        heardMs: engine.hosts.heardMs(target),
        timeoutMs,
      }));
      peer.heardMs = Math.max(peer.heardMs, lastContactMs);
      peer.timeoutMs = Math.min(peer.timeoutMs, timeoutMs);
    }
  }
  return [...found.values()].sort((a, b) => (a.target < b.target ? -1 : 1));
}
