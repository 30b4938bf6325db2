/**
 * Test helper: the data plane of the small world. Shards follow the membership rules (one change at a time, by a leader
 * with a quorum, compare-and-set on the config change index). Hosts check fences and execute each request once.
 * Forbidden events are collected in `violations`.
 */

import { MasterState, type ShardRecord, type ShardSpec, stepTargetOf as stepTarget } from "../../../master/db/index.js";
import { deriveDetectorTiming } from "../../../master/detect/index.js";
import { matchesHostFilters, parsePlacementRules } from "../../../master/plan/costs/placement-rules.js";
import { derivePlanConfig, type PlanConfig } from "../../../master/plan/index.js";
import type { WriteRefusal } from "../../../shared/types/capacity.js";
import { FEATURE_LEVEL_MAX } from "../../../shared/types/features.js";
import type { NodeHostInfo, PeerContact } from "../../../shared/types/host-report.js";
import {
  HOST_REQUEST_PROTOCOL_LEVEL,
  type HostAction,
  type HostRequest,
  type HostResult,
} from "../../../shared/types/host-request.js";
import type { HostId, ReplicaId, ShardId } from "../../../shared/types/ids.js";
import { type Membership, memberAddressOf, membersOf, roleOf } from "../../../shared/types/membership.js";
import type { ApplyTrouble, ClusterInfo, ShardLoad } from "../../../shared/types/replica-report.js";
import { VERSION } from "../../../shared/version.js";
import { isTextbookQuorum } from "../../kit/majority.js";
import { newlyFatal } from "../../kit/survival.js";

export const TIMING = deriveDetectorTiming(5_000);
export const CONFIG = derivePlanConfig(TIMING);
export const DEPLOYMENT = 77;
const CATCH_UP_PER_STEP = 40;

function everybody(m: Membership): ReadonlyMap<ReplicaId, HostId> {
  return new Map([...m.voters, ...m.nonVotings, ...m.witnesses]);
}

export class WorldReplica {
  match = 0;
  running = true;
  fault = "";
  waiting = "";
  /** The replica's applied config change index. */
  cci = 0;
  /** Set while the leader sends this replica a snapshot; the replica has no entries yet. */
  copiedBytes?: number;
  /** The speed that the leader reports for that snapshot. */
  bytesPerSecond?: number;
  trouble?: ApplyTrouble;
  unchecked?: boolean;
  refusal?: WriteRefusal;
  /** The lag that the leader reports. */
  behindMs?: number;
  /** The replica has acknowledged its first snapshot, and its state machine is still reading it. */
  restoring?: boolean;
  /** What the leader reports about its catch-up. */
  catchUp?: Pick<ClusterInfo["progress"][number], "restoring" | "afterCopy" | "log"> | undefined;
}

export class WorldHost {
  readonly hostId: HostId;
  up = true;
  /** Connected to the bus. */
  linked = true;
  stopping = false;
  /** Time since which peers cannot reach this host; undefined while it is reachable. */
  isolatedMs: number | undefined;
  directoryFault = "";
  version: string = VERSION;
  disk = {
    ...{ diskUsedBytes: 0, diskFreeBytes: 0, diskSizeBytes: 0, diskFull: false, writesPerSecond: 0 },
    ...{ rssBytes: 0, diskWriteMs: 0, loopDelayMs: 0, cpuPercent: 0 },
  };
  incarnation = 1;
  dataSet = 1;
  sequence = 0;
  apps: readonly string[] = ["kv"];
  labels: Readonly<Record<string, string>> = {};
  /** The label for which the host is reserved, such as `pool=big`. The host must also have it in `labels`. */
  reserved: string | undefined;
  /** Stored replicas by shard and replica id. */
  readonly replicas = new Map<ShardId, Map<ReplicaId, WorldReplica>>();
  readonly done = new Map<string, HostResult>();
  highestTerm = 0;
  diedMs = -1e9;
  startedMs = -1e9;
  /** Number of requests that are refused as busy before one is executed. */
  refuseNext = 0;

  constructor(hostId: HostId) {
    this.hostId = hostId;
  }

  get dataSetId(): string {
    return `${this.hostId}-data-${this.dataSet}`;
  }

  /** True unless the host is reserved for a label that no rule of the shard ends with. */
  admits({ placement }: Pick<ShardSpec, "placement">): boolean {
    const { reserved } = this;
    return reserved === undefined || placement.some((rule) => [";", "="].some((at) => rule.endsWith(at + reserved)));
  }

  replica(shardId: ShardId, replicaId: ReplicaId): WorldReplica | undefined {
    return this.replicas.get(shardId)?.get(replicaId);
  }
}

export interface WorldShard {
  membership: Membership;
  commit: number;
  term: number;
  leader: ReplicaId;
  readonly heardMs: Map<ReplicaId, number>;
  /** Load that the shard's leader reports; undefined if the leader's host does not measure it. */
  writesPerSecond?: number;
  /** Reported with the load; default 1,000. */
  sizeBytes?: number;
  heapBytes?: number;
  items?: number;
}

type ChangeAction = Extract<HostAction, { readonly kind: "addNonVoting" | "addWitness" | "promote" | "remove" }>;

export class WorldModel {
  nowMs = 0;
  /** Settings of masters and data plane. Tests may replace CONFIG to use other times. */
  readonly config: PlanConfig;
  readonly state = new MasterState();
  readonly hosts = new Map<HostId, WorldHost>();
  readonly shards = new Map<ShardId, WorldShard>();
  readonly violations: string[] = [];
  /** Removals of replicas that led their shard. */
  readonly removedLeaders: string[] = [];
  readonly transfers: { readonly shardId: ShardId; readonly from: HostId; readonly to: HostId }[] = [];
  readonly #born = new Set<string>();
  readonly #byHand = new Set<string>();

  constructor(config: PlanConfig = CONFIG) {
    this.config = config;
  }

  execute(host: WorldHost, request: HostRequest): HostResult {
    const { fence } = request;
    const answer = (code: string): HostResult => {
      return { requestId: request.requestId, hostId: host.hostId, ok: code === "", code, detail: "" };
    };
    if (fence.incarnation !== host.incarnation || fence.dataSetId !== host.dataSetId) return answer("DL_ERR_FENCED");
    if (fence.deploymentId !== DEPLOYMENT || fence.masterTerm < host.highestTerm) return answer("DL_ERR_FENCED");
    host.highestTerm = fence.masterTerm;
    if (host.refuseNext > 0) {
      host.refuseNext -= 1;
      return answer("DL_ERR_SYSTEM_BUSY");
    }
    return answer(this.#act(host, request.shardId, request.action));
  }

  #act(host: WorldHost, shardId: ShardId, action: HostAction): string {
    const shard = this.shards.get(shardId);
    const replica = host.replica(shardId, action.replicaId);
    switch (action.kind) {
      case "create":
        if (shard === undefined) this.#found(shardId, action.initial);
        return this.#begin(host, shardId, action.replicaId);
      case "goOnAlone":
        return goOnAlone(shard, replica, action);
      case "restore":
        return this.#restore(host, shardId, action);
      case "transferLeader":
        return this.#transfer(host, shardId, action.replicaId);
      case "joinWitness":
        if (replica !== undefined) replica.running = true;
        return this.#begin(host, shardId, action.replicaId);
      case "join":
        return this.#begin(host, shardId, action.replicaId);
      case "restart":
        if (replica === undefined) return "DL_ERR_SHARD_NOT_FOUND";
        replica.running = true;
        return "";
      case "stop":
      case "removeData":
        this.#mustBeNoMember(host, shardId, action.replicaId);
        if (replica !== undefined) replica.running = false;
        if (action.kind === "removeData") host.replicas.get(shardId)?.delete(action.replicaId);
        if (host.replicas.get(shardId)?.size === 0) host.replicas.delete(shardId);
        return "";
      case "freeze":
      case "thaw":
      case "retire":
      case "createChildren":
        return "DL_ERR_INVALID_OPERATION";
      default:
        return this.#change(host, shardId, action);
    }
  }

  /** The state of the export does not matter here: the shard starts again with a higher lineage. */
  #restore(host: WorldHost, shardId: ShardId, action: Extract<HostAction, { readonly kind: "restore" }>): string {
    const { replicaId, lineage } = action;
    const shard = this.shards.get(shardId);
    if (shard === undefined) return "DL_ERR_SHARD_NOT_FOUND";
    const error = this.#begin(host, shardId, replicaId);
    const replica = host.replica(shardId, replicaId);
    if (error !== "" || replica === undefined || shard.membership.voters.has(replicaId)) return error;
    const m = shard.membership;
    const survives = [...membersOf(m)].some(([id, hostId]) => {
      const other = this.hosts.get(hostId);
      return other?.up === true && other.replica(shardId, id) !== undefined;
    });
    if (survives) this.violations.push(`shard ${shardId} is restored although a member has its data`);
    const removed = new Set([...m.removed, ...[...membersOf(m)].map(([id]) => id)]);
    const alone = { voters: new Map([[replicaId, host.hostId]]), nonVotings: new Map(), witnesses: new Map(), removed };
    shard.membership = { ...alone, configChangeIndex: m.configChangeIndex, lineage: Math.max(m.lineage + 1, lineage) };
    replica.match = shard.commit;
    return "";
  }

  #found(shardId: ShardId, initial: ReadonlyMap<ReplicaId, HostId>): void {
    const voters = new Map(initial);
    const cci = voters.size;
    const empty = { nonVotings: new Map(), witnesses: new Map(), removed: new Set<number>() };
    const membership: Membership = { lineage: 0, configChangeIndex: cci, voters, ...empty };
    this.shards.set(shardId, { membership, commit: cci, term: 0, leader: 0, heardMs: new Map() });
  }

  #begin(host: WorldHost, shardId: ShardId, replicaId: ReplicaId): string {
    const here = host.replicas.get(shardId) ?? new Map<ReplicaId, WorldReplica>();
    if (here.has(replicaId)) return "";
    const name = `${shardId}.${replicaId}`;
    if (this.#born.has(name)) this.violations.push(`M3: replica ${name} started a second time without its data`);
    this.#born.add(name);
    if (this.nowMs - (host.isolatedMs ?? this.nowMs) > 2 * this.config.timing.disconnectedMs) {
      this.violations.push(`replica ${name} is placed on ${host.hostId}, which its peers do not reach`);
    }
    const record = this.state.shards.get(shardId);
    // An operation from before the host's start was planned without knowing of the reservation.
    const openedMs = this.state.operations.get(record?.operationId ?? 0)?.createdAtMs ?? this.nowMs;
    if (record !== undefined && !host.admits(record.spec) && openedMs > host.startedMs)
      this.violations.push(`B11: replica ${name} is placed on ${host.hostId}, which is reserved for ${host.reserved}`);
    if (here.size > 0) this.violations.push(`M3: two replicas of shard ${shardId} on ${host.hostId}`);
    here.set(replicaId, new WorldReplica());
    host.replicas.set(shardId, here);
    return "";
  }

  #mustBeNoMember(host: WorldHost, shardId: ShardId, replicaId: ReplicaId): void {
    const record = this.state.shards.get(shardId);
    if (record?.tombstone === true || this.state.quarantines.get(shardId)?.replicaIds.includes(replicaId)) return;
    const m = this.shards.get(shardId)?.membership;
    if (m !== undefined && memberAddressOf(m, replicaId) === host.hostId) {
      this.violations.push(`member ${replicaId} of shard ${shardId} stopped as a zombie`);
    }
  }

  #change(host: WorldHost, shardId: ShardId, action: ChangeAction): string {
    const shard = this.shards.get(shardId);
    const leads = shard !== undefined && shard.leader !== 0 && host.replica(shardId, shard.leader)?.running === true;
    if (shard === undefined || !leads) return "DL_ERR_SHARD_NOT_READY";
    const m = shard.membership;
    if (action.configChangeIndex !== m.configChangeIndex) return "DL_ERR_REJECTED";
    const voters = new Map(m.voters);
    const nonVotings = new Map(m.nonVotings);
    const witnesses = new Map(m.witnesses);
    const removed = new Set(m.removed);
    const { replicaId } = action;
    if (removed.has(replicaId)) return "DL_ERR_REPLICA_REMOVED";
    if (action.kind === "addNonVoting" || action.kind === "addWitness") {
      const used = [...everybody(m).values()].includes(action.target);
      if (used) return "DL_ERR_INVALID_TARGET";
      (action.kind === "addWitness" ? witnesses : nonVotings).set(replicaId, action.target);
      shard.heardMs.set(replicaId, this.nowMs);
    } else if (action.kind === "promote") {
      if (!nonVotings.delete(replicaId)) return "DL_ERR_REJECTED";
      voters.set(replicaId, action.target);
    } else {
      voters.delete(replicaId);
      nonVotings.delete(replicaId);
      if (replicaId === shard.leader) this.removedLeaders.push(`${replicaId} of shard ${shardId}`);
      witnesses.delete(replicaId);
      if (this.#byHand.has(`${shardId}.${replicaId}`))
        this.violations.push(`witness ${replicaId} of shard ${shardId} is removed`);
      removed.add(replicaId);
    }
    const joint = this.#pairAfter(shardId, m, action);
    const groups = { voters, nonVotings, witnesses, removed };
    const next = { lineage: m.lineage, configChangeIndex: shard.commit + 1, ...groups, ...(joint && { joint }) };
    this.#checkSafe(shardId, shard, next, action.kind);
    this.#checkNotWeaker(shardId, m, next, action.kind);
    shard.membership = next;
    shard.commit += 1;
    return "";
  }

  /** The planner must not ask for anything that the real state machine would refuse because of a pair. */
  #pairAfter(shardId: ShardId, m: Membership, action: ChangeAction): Membership["joint"] {
    const { kind, replicaId } = action;
    const fail = (what: string) => this.violations.push(`${kind} of replica ${replicaId} of shard ${shardId} ${what}`);
    if (m.joint !== undefined) {
      if (kind === "remove" && Object.values(m.joint).includes(replicaId)) return undefined;
      fail("during a joint configuration");
    }
    if (kind === "remove" || action.replaces === undefined) return m.joint;
    if (!(kind === "promote" ? m.voters : m.witnesses).has(action.replaces)) fail("replaces another role");
    if (this.hosts.get(action.target)?.replica(shardId, replicaId) === undefined)
      fail("shares a vote before its start");
    return { outgoing: action.replaces, incoming: replicaId };
  }

  #transfer(host: WorldHost, shardId: ShardId, replicaId: ReplicaId): string {
    const shard = this.shards.get(shardId);
    if (shard === undefined || host.replica(shardId, shard.leader)?.running !== true) return "DL_ERR_NOT_LEADER";
    const target = this.hosts.get(shard.membership.voters.get(replicaId) ?? "");
    const replica = target?.up === true ? target.replica(shardId, replicaId) : undefined;
    if (replica?.running !== true || replica.match !== shard.commit) return "DL_ERR_TIMEOUT";
    this.transfers.push({ shardId, from: host.hostId, to: target?.hostId ?? "" });
    shard.leader = replicaId;
    shard.term += 1;
    return "";
  }

  /** Simulates an operator who adds a witness manually and starts it. */
  addWitness(shardId: ShardId, replicaId: ReplicaId, host: WorldHost): void {
    const shard = this.shards.get(shardId);
    if (shard === undefined) throw new Error(`no shard ${shardId}`);
    const witnesses = new Map([...shard.membership.witnesses, [replicaId, host.hostId]]);
    shard.commit += 1;
    shard.membership = { ...shard.membership, witnesses, configChangeIndex: shard.commit };
    this.#byHand.add(`${shardId}.${replicaId}`);
    this.#begin(host, shardId, replicaId);
  }

  /**
   * Checks M1 against the real state, not the master's view. A failure that the master cannot have noticed yet is
   * excused.
   */
  #checkSafe(shardId: ShardId, shard: WorldShard, next: Membership, kind: string): void {
    const live = new Set<ReplicaId>();
    const counting = new Map([...next.voters, ...next.witnesses]);
    for (const [id, hostId] of counting) {
      const host = this.hosts.get(hostId);
      const replica = host?.replica(shardId, id);
      const goneMs = host?.up === false ? host.diedMs : (host?.isolatedMs ?? Number.NEGATIVE_INFINITY);
      const unnoticed = this.nowMs - goneMs < this.config.timing.suspectMs + 1_000;
      const works =
        host?.up === true && host.isolatedMs === undefined && replica?.running === true && replica.fault === "";
      if (unnoticed || (works && replica.match + this.config.catchUpEntries >= shard.commit)) live.add(id);
    }
    if (!isTextbookQuorum(next, (id) => live.has(id)))
      this.violations.push(`M1: ${kind} leaves ${live.size} live of ${counting.size} voters of shard ${shardId}`);
  }

  /** M9: while a lost voter is replaced, each step survives all further failures that the shard survived before it. */
  #checkNotWeaker(shardId: ShardId, before: Membership, next: Membership, kind: string): void {
    const operation = this.state.operations.get(this.state.shards.get(shardId)?.operationId ?? 0);
    const old = operation === undefined ? undefined : stepTarget(operation, "remove");
    const lost = [...before.voters].filter(([id, hostId]) => this.isLost(shardId, id, hostId)).map(([id]) => id);
    const fatal = old !== undefined && lost.includes(old.replicaId) ? newlyFatal(before, next, lost) : undefined;
    if (fatal === undefined) return;
    this.violations.push(`M9: after ${kind}, a failure of ${fatal} costs shard ${shardId} its quorum; lost: ${lost}`);
  }

  /** True if the replica has failed, its data is gone, or its host has been dead long enough for masters to notice. */
  isLost(shardId: ShardId, replicaId: ReplicaId, hostId: HostId): boolean {
    const host = this.hosts.get(hostId);
    if (host?.replica(shardId, replicaId)?.fault !== "") return true;
    return !host.up && this.nowMs - host.diedMs >= this.config.timing.suspectMs + 1_000;
  }

  /** Simulates elections, replication, and contact between members. */
  raft(shardId: ShardId, shard: WorldShard): void {
    const m = shard.membership;
    const runs = (id: ReplicaId): WorldReplica | undefined => {
      const host = this.hosts.get(memberAddressOf(m, id) ?? "");
      const reached = host?.up === true && host.isolatedMs === undefined;
      const replica = reached ? host.replica(shardId, id) : undefined;
      return replica?.running === true && replica.fault === "" ? replica : undefined;
    };
    const voting = [...m.voters.keys()].filter((id) => runs(id) !== undefined);
    if (!isTextbookQuorum(m, (id) => runs(id) !== undefined) || voting.length === 0) {
      shard.leader = 0;
      return;
    }
    if (!voting.includes(shard.leader)) {
      const best = voting.sort((a, b) => (runs(b)?.match ?? 0) - (runs(a)?.match ?? 0) || a - b)[0];
      shard.leader = best ?? 0;
      shard.term += 1;
      for (const id of everybody(m).keys()) shard.heardMs.set(id, this.nowMs);
    }
    for (const id of everybody(m).keys()) {
      const replica = runs(id);
      if (replica === undefined) continue;
      shard.heardMs.set(id, this.nowMs);
      if (replica.copiedBytes !== undefined) continue;
      replica.match = id === shard.leader ? shard.commit : Math.min(shard.commit, replica.match + CATCH_UP_PER_STEP);
      if (replica.match === shard.commit) replica.cci = m.configChangeIndex;
    }
  }

  *replicasOn(host: WorldHost): Generator<WorldReplica> {
    for (const replicas of host.replicas.values()) yield* replicas.values();
  }

  reportOf(host: WorldHost): NodeHostInfo {
    host.sequence += 1;
    const clusterInfo: ClusterInfo[] = [];
    const logInfo: { shardId: ShardId; replicaId: ReplicaId }[] = [];
    const silent = new Map<HostId, number>();
    for (const [shardId, replicas] of host.replicas) {
      for (const [replicaId, replica] of replicas) {
        logInfo.push({ shardId, replicaId });
        if (replica.running || replica.fault !== "")
          clusterInfo.push(this.#clusterInfo(shardId, replicaId, replica, silent));
      }
    }
    return {
      deploymentId: DEPLOYMENT,
      hostId: host.hostId,
      dataSetId: host.dataSetId,
      incarnation: { counter: host.incarnation, nonce: `${host.dataSet}.${host.incarnation}` },
      sequence: host.sequence,
      stateVersion: 0,
      digest: "",
      raftAddress: `${host.hostId}:1`,
      apiAddress: `${host.hostId}:2`,
      region: "",
      labels: host.labels,
      ...(host.reserved !== undefined && { reserved: host.reserved }),
      apps: host.apps,
      clusterInfo,
      logInfoIncluded: host.sequence % 4 === 1,
      logInfo: host.sequence % 4 === 1 ? logInfo : [],
      silentPeers: [...silent].map(([target, silentMs]) => ({ target, silentMs })),
      contacts: this.#contactsOf(host),
      stopping: host.stopping,
      highestMasterLineage: 0,
      highestMasterTerm: host.highestTerm,
      directoryFault: host.directoryFault,
      recoveredSequence: 0,
      durableSequence: 0,
      controlLevel: HOST_REQUEST_PROTOCOL_LEVEL,
      version: host.version,
      featureLevel: FEATURE_LEVEL_MAX,
      uptimeMs: this.nowMs - host.startedMs,
      load: { ...host.disk, replicas: clusterInfo.length, leaders: clusterInfo.filter((c) => c.isLeader).length },
    };
  }

  #contactsOf(host: WorldHost): PeerContact[] {
    const others = [...this.hosts.values()].filter((other) => other !== host);
    return others.map(({ hostId, isolatedMs, up, diedMs }) => {
      const sinceMs = Math.min(host.isolatedMs ?? this.nowMs, isolatedMs ?? this.nowMs, up ? this.nowMs : diedMs);
      const connected = host.isolatedMs === undefined && isolatedMs === undefined && up;
      return { hostId, connected, failingMs: this.nowMs - sinceMs, why: connected ? "" : "refused" };
    });
  }

  #clusterInfo(
    shardId: ShardId,
    replicaId: ReplicaId,
    replica: WorldReplica,
    silent: Map<HostId, number>,
  ): ClusterInfo {
    const shard = this.shards.get(shardId);
    const m = shard?.membership;
    const isLeader = shard !== undefined && shard.leader === replicaId && replica.running;
    const progress: ClusterInfo["progress"][number][] = [];
    if (isLeader && m !== undefined) {
      for (const [id, hostId] of everybody(m)) {
        const silentMs = this.nowMs - (shard.heardMs.get(id) ?? this.nowMs);
        const member = this.hosts.get(hostId)?.replica(shardId, id);
        const sentBytes = member?.copiedBytes;
        const copy =
          sentBytes === undefined
            ? {}
            : { copy: { sentBytes, totalBytes: 9e9, bytesPerSecond: member?.bytesPerSecond ?? 1e6 } };
        progress.push({
          replicaId: id,
          match: member?.match ?? 0,
          silentMs,
          ...copy,
          ...member?.catchUp,
          ...(member?.behindMs && { behindMs: member.behindMs }),
        });
        // A host that sends anything is not silent, even if one of its replicas does not run.
        const isHeard =
          member?.running === false && this.hosts.get(hostId)?.linked === false && this.hosts.get(hostId)?.up;
        if (silentMs > 1_000 && !isHeard) silent.set(hostId, silentMs);
      }
    }
    return {
      shardId,
      replicaId,
      app: "kv",
      isLeader,
      leaderId: shard?.leader ?? 0,
      term: shard?.term ?? 0,
      role: (m && roleOf(m, replicaId)) ?? "voter",
      membership: isLeader ? m : undefined,
      configChangeIndex: isLeader ? (m?.configChangeIndex ?? 0) : replica.cci,
      lineage: m?.lineage ?? 0,
      pending: replica.match === 0 || replica.restoring === true,
      incomplete: !isLeader,
      ...(replica.trouble && { trouble: replica.trouble }),
      ...(replica.unchecked && { unchecked: true }),
      ...(replica.refusal && { refusal: replica.refusal }),
      applied: replica.match,
      commit: isLeader ? shard.commit : replica.match,
      progress,
      fault: replica.fault,
      stateHash: "",
      waiting: replica.waiting,
      ...(isLeader && shard.writesPerSecond !== undefined ? { load: loadOf(shard) } : {}),
      ...(shard?.items !== undefined && { split: { splitId: 0, phase: "open" } }),
      ...(replica.match === 0 ? {} : { logEnd: { index: replica.match, term: shard?.term ?? 0 } }),
    };
  }

  /** Number of non-voting members that the shard should have, by its placement rules or its spec. */
  readersWanted({ spec }: ShardRecord, m: Membership): number {
    const { groups, cover } = parsePlacementRules(spec.placement).rules;
    let wanted = groups.length === 0 ? spec.nonVotings : groups.reduce((sum, group) => sum + group.count, 0);
    for (const host of this.state.hosts.values()) {
      const covered =
        cover.some((filters) => matchesHostFilters(host, filters)) && ![...m.voters.values()].includes(host.hostId);
      const real = this.hosts.get(host.hostId);
      if (covered && !host.draining && real?.up === true && real.admits(spec)) wanted += 1;
    }
    return wanted;
  }

  /** True if every shard has all wanted members, each one running, caught up, and on its own live host. */
  get whole(): boolean {
    for (const record of this.state.shards.values()) {
      if (!record.tombstone && !this.isWhole(record.shardId)) return false;
    }
    return true;
  }

  isWhole(shardId: ShardId): boolean {
    const shard = this.shards.get(shardId);
    const record = this.state.shards.get(shardId);
    if (shard === undefined || record === undefined || record.operationId !== 0) return false;
    const m = shard.membership;
    if (m.voters.size !== record.spec.voters || m.nonVotings.size !== this.readersWanted(record, m)) return false;
    if (record.spec.witnesses > 0 && m.witnesses.size !== record.spec.witnesses) return false;
    const all = [...everybody(m)];
    if (new Set(all.map(([, hostId]) => hostId)).size !== all.length) return false;
    return all.every(([id, hostId]) => {
      const host = this.hosts.get(hostId);
      const replica = host?.replica(shardId, id);
      return host?.up === true && replica?.running === true && replica.fault === "" && replica.match === shard.commit;
    });
  }
}

function loadOf({ writesPerSecond = 0, sizeBytes = 1_000, heapBytes, items }: WorldShard): ShardLoad {
  return {
    writesPerSecond,
    readsPerSecond: 0,
    bytesPerSecond: 100 * writesPerSecond,
    sizeBytes,
    ...(items && { items }),
    ...(heapBytes && { heapBytes }),
  };
}

type GoOnAlone = Extract<HostAction, { readonly kind: "goOnAlone" }>;

/**
 * Makes `replica` the only member of its shard. Returns an error code, or "" on success. Entries that the replica lacks
 * are lost, so the shard's commit index may go back.
 */
function goOnAlone(
  shard: WorldShard | undefined,
  replica: WorldReplica | undefined,
  { replicaId, lineage, logEnd }: GoOnAlone,
): string {
  if (shard === undefined || replica === undefined) return "DL_ERR_SHARD_NOT_FOUND";
  const m = shard.membership;
  const target = memberAddressOf(m, replicaId);
  const moved = logEnd.index !== replica.match || logEnd.term !== shard.term || lineage < m.lineage;
  if (moved || target === undefined) return "DL_ERR_FENCED";
  const others = [...membersOf(m)].map(([id]) => id).filter((id) => id !== replicaId);
  const alone = { voters: new Map([[replicaId, target]]), nonVotings: new Map(), witnesses: new Map() };
  shard.membership = {
    ...alone,
    lineage: lineage + 1,
    configChangeIndex: m.configChangeIndex,
    removed: new Set([...m.removed, ...others]),
  };
  replica.match += 1;
  shard.commit = replica.match;
  return "";
}

export function specOf(spec: Partial<ShardSpec> = {}): ShardSpec {
  const settings = { electionTicks: 10, heartbeatTicks: 1, snapshotEntries: 0, compactionOverhead: 0 };
  return { name: "", app: "kv", voters: 3, nonVotings: 0, witnesses: 0, placement: [], region: "", settings, ...spec };
}
