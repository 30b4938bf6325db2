/**
 * Decides when a host or master that has just opened is ready. Being ready means that a rolling restart may stop the
 * next process. A process is ready when two conditions hold: each replica with data here runs and is ready to serve
 * (engine/leadership/unready-replicas.ts), and messages pass to and from the process's peers.
 *
 * A replica without a leader cannot catch up. There are two cases. If its shard has lost the quorum, the host must not
 * wait, because that would block every rollout. If this host is cut off from the leader, the host must wait, because
 * the shard would lose its quorum when the next host stops. `#leaderWaitMs` distinguishes the two cases.
 *
 * Invariant: a host that was ready stays ready. So failures of other hosts, masters or NATS never make it unready.
 */
import type { Env, TimerHandle } from "../../shared/env/env.js";
import { abridge } from "../../shared/text/count.js";
import type { ReplicaId, ShardId, Target, TimeMs } from "../../shared/types/ids.js";
import { memberAddressOf } from "../../shared/types/membership.js";
import { isQuorum } from "../../shared/types/quorum.js";
import type { Engine, PeerConnectionState, Replica } from "../engine/index.js";
import type { LogDb } from "../logdb/port.js";

const CHECK_MS = 100;
/** With more pending replicas than this, checks are proportionally less frequent. */
const REPLICAS_PER_CHECK = 1_000;
/**
 * The minimum time to wait for a leader, in election timeouts. An election begins within two timeouts, and the third
 * leaves time for it to finish.
 */
const LEADERLESS_TIMEOUTS = 3;
/**
 * How long the host stays unready for a problem that may be caused by a peer instead of this host. For example, a peer
 * may use this host's old address until its DNS cache expires. The wait is therefore longer than the usual DNS cache
 * time of 30 s.
 */
export const READINESS_PEER_WAIT_MS = 60_000;
const NAMED_MAX = 20;
/** These faults mean that a replica is no longer a member of its shard. */
const LEFT = ["removed", "superseded"];

export interface HostReadinessOptions {
  readonly engine: Pick<Engine, "replica" | "restarts" | "closed" | "isBusy" | "isSuperseded" | "reachability">;
  readonly logDb: Pick<LogDb, "list" | "state">;
  readonly env: Pick<Env, "now" | "timers" | "logger">;
  /** Why the replica of a shard could not be started. */
  readonly failures: ReadonlyMap<ShardId, string> | undefined;
  /** Returns true only if there is evidence that this host's network works. Default: always true. */
  readonly hasNetwork?: (() => boolean) | undefined;
}

/** A replica that has not caught up yet. */
interface Pending {
  readonly shardId: ShardId;
  readonly replicaId: ReplicaId;
  /** When the replica was first seen running, or last had contact with a leader. Undefined until it runs. */
  contactMs: TimeMs | undefined;
}

/** Tracks whether a host that has just opened is ready, and why not. */
export class Readiness {
  /** Resolves when the host is ready. */
  readonly whenReady: Promise<void>;
  readonly #options: HostReadinessOptions;
  readonly #pending = new Set<Pending>();
  readonly #starting = new Set<ShardId>();
  /** The hosts of the other voters and witnesses, collected from every shard in which this host has a vote. */
  readonly #peers = new Set<Target>();
  readonly #sinceMs: TimeMs;
  readonly #timer: TimerHandle;
  #onReady = (): void => {};
  #why = "";
  #skippedChecks = 0;

  constructor(options: HostReadinessOptions) {
    this.#options = options;
    this.#sinceMs = options.env.now();
    for (const { shardId, replicaId } of options.logDb.list().present) {
      this.#pending.add({ shardId, replicaId, contactMs: undefined });
    }
    this.whenReady = new Promise((resolve) => {
      this.#onReady = resolve;
    });
    this.#timer = options.env.timers.every(CHECK_MS, () => {
      if (++this.#skippedChecks * REPLICAS_PER_CHECK >= this.#pending.size) this.#check();
    });
    this.#check();
  }

  /**
   * One line for each replica and peer that the host waits for. Replicas that cannot start are listed first. Empty if
   * the host is ready.
   */
  get why(): string {
    return this.#why;
  }

  /** True if the shard's replica is stored, and appears in `why` only because its start is still in progress. */
  isStarting(shardId: ShardId): boolean {
    return this.#starting.has(shardId);
  }

  #check(): void {
    this.#skippedChecks = 0;
    this.#starting.clear();
    if (this.#options.engine.closed) {
      this.#timer.cancel();
      return;
    }
    const failed: string[] = [];
    const behind: string[] = [];
    const { reachability } = this.#options.engine;
    const isIsolated = ![...this.#peers].some((peer) => reachability.stateOf(peer) === "connected");
    for (const pending of this.#pending) {
      const { shardId, replicaId } = pending;
      const replica = this.#options.engine.replica(shardId);
      if (!this.#shouldRun(pending, replica)) {
        this.#pending.delete(pending);
        continue;
      }
      const why =
        replica?.working === true ? this.#whyBehind(pending, replica, isIsolated) : this.#whyDown(pending, replica);
      if (why !== "")
        (replica?.working === true ? behind : failed).push(`shard ${shardId} replica ${replicaId} ${why}`);
    }
    this.#conclude([...failed, ...behind]);
  }

  /** Updates `why`, or declares the host ready. `lines` has one line for each replica that the host waits for. */
  #conclude(lines: readonly string[]): void {
    const { engine, env } = this.#options;
    const peers = [...this.#peers];
    const problems = peers.map((peer) => engine.reachability.problemOf(peer)).filter((problem) => problem !== "");
    // Also wait, for a limited time, if messages to a peer pass in only one direction. A replica catches up through its
    // leader alone, but needs the other followers once that leader stops.
    const waitsForPeer =
      env.now() - this.#sinceMs < READINESS_PEER_WAIT_MS && peers.some((peer) => this.#isOneWay(peer));
    if (lines.length > 0 || waitsForPeer) {
      this.#why = [...abridge(lines, NAMED_MAX, " replicas"), ...problems.slice(0, NAMED_MAX)].join("\n");
      return;
    }
    if (this.#pending.size > 0 || problems.length > 0) {
      const fields = { leaderlessShards: this.#pending.size, peers: problems.slice(0, NAMED_MAX) };
      env.logger.warn(fields, "ready despite leaderless shards or unreachable peers: check drumline status");
    }
    this.#why = "";
    this.#timer.cancel();
    this.#pending.clear();
    this.#onReady();
  }

  /**
   * True if the replica is expected to run. False if it was deleted, removed from its shard, replaced by another
   * replica, or stopped on request, whether by the masters, an operator or the application.
   */
  #shouldRun(pending: Pending, replica: Replica | undefined): boolean {
    const { logDb, engine } = this.#options;
    const stored = logDb.state(pending);
    if (stored === undefined || stored.fence !== undefined || engine.isSuperseded(pending.shardId)) return false;
    if (replica !== undefined) return replica.replicaId === pending.replicaId && !LEFT.includes(replica.fault);
    return pending.contactMs === undefined || engine.restarts.has(pending.shardId);
  }

  #whyDown({ shardId }: Pending, replica: Replica | undefined): string {
    const { engine, failures } = this.#options;
    const why = replica?.fault ?? engine.restarts.get(shardId)?.code ?? failures?.get(shardId);
    if (why !== undefined) return `cannot start: ${why.replace(/\s+/g, " ")}`;
    if (!engine.isBusy(shardId)) return "cannot start: it has no app here";
    this.#starting.add(shardId);
    return "is starting";
  }

  /**
   * Returns why a running replica keeps the host unready, or "" if it does not. The result is also "" once the wait for
   * a leader has timed out. The replica then stays in `#pending`, because a leader may still appear.
   */
  #whyBehind(pending: Pending, replica: Replica, isIsolated: boolean): string {
    const nowMs = this.#options.env.now();
    const knowsLeader = replica.serving && replica.raft.leaderId !== 0;
    for (const peer of votingPeers(replica)) this.#peers.add(peer);
    pending.contactMs = Math.max(pending.contactMs ?? nowMs, replica.leaderContactMs(nowMs));
    // An unchecked replica holds up the host only while checked voters serve in its place. Otherwise a sole replica, or
    // a crash of all hosts, would leave clients without a ready host for the whole check.
    const isBehind =
      replica.isCatchingUp || (replica.rsm.appliedTerm !== replica.raft.term && !replica.config.isWitness);
    if (knowsLeader && !isBehind && !replica.defersReads) {
      this.#pending.delete(pending);
      return "";
    }
    const leaderlessMs = nowMs - pending.contactMs;
    const isOverdue = leaderlessMs > LEADERLESS_TIMEOUTS * replica.electionTimeoutMs;
    if (isOverdue && leaderlessMs > this.#leaderWaitMs(replica, isIsolated)) return "";
    return knowsLeader ? `is ${replica.whyUnready || "catching up"}` : "is looking for its leader";
  }

  /**
   * How long a replica without a leader keeps the host unready. `isIsolated` is true if no peer of any shard is
   * connected.
   */
  #leaderWaitMs(replica: Replica, isIsolated: boolean): number {
    const peers = votingPeers(replica);
    if (peers.length === 0) return 0;
    const { membership } = replica.raft;
    const states = new Map(peers.map((peer) => [peer, this.#stateOf(peer)]));
    // This replica has no entry in `states`.
    const stateOf = (id: ReplicaId) => states.get(memberAddressOf(membership, id) ?? "");
    const isAnyStopped = [...states.values()].includes("stopped");
    // Do not wait if so many peers are stopped that no leader can exist. When a whole cluster starts, those peers may
    // be started only after this host is ready, so waiting would be a deadlock.
    //
    // A single stopped peer can cause the same deadlock if `replica.hold` is set. At its first start, a replica may be
    // kept out of Raft until its identity is checked, and that check may need an answer from every member.
    if (!isQuorum(membership, (id) => stateOf(id) !== "stopped") || (isAnyStopped && replica.hold !== "")) return 0;
    const isRunningPeer = (id: ReplicaId): boolean =>
      id !== replica.replicaId && stateOf(id) !== "stopped" && stateOf(id) !== "silent";
    const isCutOffFromLeader = isQuorum(membership, isRunningPeer) && peers.some((peer) => this.#isOneWay(peer));
    return isIsolated || isCutOffFromLeader ? Number.POSITIVE_INFINITY : READINESS_PEER_WAIT_MS;
  }

  /**
   * Returns the peer's state. If its name cannot be resolved although the network works, the peer counts as stopped.
   */
  #stateOf(peer: Target): PeerConnectionState {
    const { engine, hasNetwork } = this.#options;
    const state = engine.reachability.stateOf(peer);
    if (state !== "unresolved") return state;
    return hasNetwork?.() === false ? "silent" : "stopped";
  }

  #isOneWay(peer: Target): boolean {
    const state = this.#options.engine.reachability.stateOf(peer);
    return state === "outboundOnly" || state === "inboundOnly";
  }
}

/**
 * The hosts of the other voters and witnesses. Empty if this replica has no vote, because then no quorum depends on
 * this replica.
 */
function votingPeers({ replicaId, raft }: Replica): Target[] {
  const { voters, witnesses } = raft.membership;
  if (!voters.has(replicaId) && !witnesses.has(replicaId)) return [];
  return [...voters, ...witnesses].filter(([id]) => id !== replicaId).map(([, target]) => target);
}
