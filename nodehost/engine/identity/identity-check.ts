/**
 * Asks the other members whether they knew a starting replica on another data directory (IdentityQuery, see
 * peer-data-dirs.ts).
 *
 * The replica may have cast a vote that its current directory does not record: its earlier directory may be lost, or
 * the current directory may be an old copy. If such a vote is possible, the replica must not vote, campaign or
 * acknowledge anything before the others have answered. If a member answers "known" (on another directory), at any
 * time, the replica stops with DL_ERR_DATA_LOST. The exception is an answer from a stranger: a host of another cluster
 * that has taken over a member's address, and has a shard with the same ids.
 */

import { createOncePerMinuteLogLimiter } from "../../../shared/env/log-rate-limiter.js";
import type { ErrorCode } from "../../../shared/errors.js";
import { HostMessageType, type IdentityRespMessage, type WireMessage } from "../../../shared/raft/message.js";
import { backoffMs } from "../../../shared/retries/backoff.js";
import type { ReplicaId, ShardId, Target, TimeMs } from "../../../shared/types/ids.js";
import type { Membership } from "../../../shared/types/membership.js";
import { isQuorum, toleratedLosses } from "../../../shared/types/quorum.js";
import type { Hello } from "../../transport/port.js";
import type { ReplicaDeps } from "../ports/ports.js";

const RETRY_MS = 200;
const RETRY_MAX_MS = 10_000;
/**
 * Minimum time between two passes of `tick` over the open checks. A pass can be costly: while a host is down, thousands
 * of replicas may wait for its answer.
 */
const POLL_MS = 50;
/** A wait longer than this is logged. */
const LONG_WAIT_MS = 5_000;
const NONCE_BOUND = 2 ** 48;

/** The part of a replica that the identity check needs. */
export interface IdentityCheckedReplica {
  readonly shardId: ShardId;
  readonly replicaId: ReplicaId;
  readonly working: boolean;
  readonly electionTimeoutMs: number;
  readonly raft: { readonly membership: Membership };
  /** Why the replica does not take part yet; empty if it does. */
  hold: string;
  admit(nowMs: TimeMs): void;
  fence(why: string, code: ErrorCode): void;
}

/**
 * How a replica starts. This determines which answers the replica waits for before it takes part in Raft:
 * - unproven: an initial member starts on a directory that has no data for it. The replica may have run before and
 *   voted, on a disk that is lost (P49 in docs/internals/pitfalls.md). It waits, also across restarts, until enough of
 *   the other initial members have answered that they never knew it (see below).
 * - again: the replica restarts from its data on this host. It waits until every member has answered or could not be
 *   reached, for an election timeout at most. If a peer knows that this directory is an old copy, the peer refuses the
 *   connection during that wait, and then the whole directory is refused (Engine.refuseDirectory).
 * - free: the replica takes part immediately. The other members only learn its data directory.
 *
 * An unproven replica needs n − q + 1 answers, for n voters and a quorum of q. With three voters, both others must
 * answer. The number is chosen so that any quorum that the replica was once part of includes an answering member. Each
 * answer also says whether its sender is *active*, that is, has voted or acknowledged something:
 * - If no answering member is active, the replica was never part of a quorum, and these answers are enough.
 * - If any answering member is active, all other members must answer too. One of them may have counted the replica's
 *   vote or acknowledgement, and then remembers the replica.
 *
 * The only member of a shard needs no answers. Neither does a replica that starts with `assumeNew`, or that the masters
 * create with a request that is valid only for this data directory.
 */
export type IdentityCheckKind = "unproven" | "again" | "free";

interface Introduction {
  readonly replica: IdentityCheckedReplica;
  /** The kind of start, which says why the replica must wait. With "free", it already takes part in Raft. */
  kind: IdentityCheckKind;
  readonly nonce: number;
  readonly sinceMs: TimeMs;
  /** Members that have not answered. */
  readonly waiting: Map<ReplicaId, Target>;
  /** The members in `waiting` that the transport has not reported as unreachable yet. */
  readonly untried: Set<ReplicaId>;
  /** For an initial member that starts without data ("unproven"): the number of answers that it needs. */
  needed: number;
  answers: number;
  retryAtMs: TimeMs;
  tries: number;
  isReported: boolean;
}

export interface IdentityCheckOptions {
  readonly deps: Pick<ReplicaDeps, "env" | "logger" | "peers" | "send">;
  readonly replica: (shardId: ShardId) => IdentityCheckedReplica | undefined;
  readonly flush: () => void;
}

/**
 * Asks the other members whether they know a starting replica on another data directory. `IdentityCheckKind` says which
 * answers the replica waits for before it takes part in Raft.
 */
export class IdentityCheck {
  readonly #options: IdentityCheckOptions;
  readonly #open = new Map<ShardId, Introduction>();
  #dueMs: TimeMs = Number.POSITIVE_INFINITY;
  /** Number of restarted replicas (kind "again") that are still waiting for answers. */
  #asking = 0;
  readonly #askedWaiters: (() => void)[] = [];
  #polledMs: TimeMs = Number.NEGATIVE_INFINITY;
  readonly #mayLog: (kind: string) => boolean;

  constructor(options: IdentityCheckOptions) {
    this.#options = options;
    this.#mayLog = createOncePerMinuteLogLimiter(options.deps.env.now);
  }

  /** Starts the identity check of a replica that is about to run. `members` are all members that it knows of. */
  begin(replica: IdentityCheckedReplica, members: ReadonlyMap<ReplicaId, Target>, kind: IdentityCheckKind): void {
    const others = new Map(members);
    others.delete(replica.replicaId);
    if (others.size === 0) {
      if (kind === "unproven") this.#prove(replica);
      return;
    }
    const introduction = this.#add(replica, others, kind);
    introduction.needed = Math.min(others.size, toleratedLosses(members.size) + 1);
    if (kind !== "free") this.#hold(introduction);
    this.#ask(introduction);
  }

  /**
   * Sends an identity query to a member that may not know this replica yet, so that the member records the replica's
   * data directory.
   */
  introduce(replica: IdentityCheckedReplica, replicaId: ReplicaId, target: Target): void {
    if (replicaId === replica.replicaId || !replica.working) return;
    const open = this.#open.get(replica.shardId);
    if (open?.replica !== replica) {
      this.#ask(this.#add(replica, new Map([[replicaId, target]]), "free"));
      return;
    }
    if (open.waiting.has(replicaId) || open.kind === "unproven") return;
    open.waiting.set(replicaId, target);
    open.retryAtMs = this.#now();
    this.#dueMs = Math.min(this.#dueMs, open.retryAtMs);
  }

  /** Called when the replica has stopped or failed. */
  end(replica: IdentityCheckedReplica): void {
    const open = this.#open.get(replica.shardId);
    if (open?.replica !== replica) return;
    this.#open.delete(replica.shardId);
    this.#free(open);
  }

  onAnswer(from: Hello, answer: IdentityRespMessage): void {
    const replica = this.#options.replica(answer.shardId);
    if (replica?.replicaId !== answer.to || !replica.working) return;
    const open = this.#open.get(answer.shardId);
    const isAsked = open?.replica === replica && open.nonce === answer.nonce && open.waiting.has(answer.from);
    if (answer.verdict === "known") {
      // Nonce 0 marks an unsolicited reply: the peer has refused a message, because it remembers the replica on another
      // directory.
      if (!isAsked && answer.nonce !== 0) return;
      if (this.#isStranger(replica, from, answer)) this.#ignore(replica, from, answer.from);
      else this.#refuse(replica, from, "knows it on another data directory");
      return;
    }
    if (!isAsked) return;
    if (answer.verdict === "removed" && open.kind === "unproven") {
      this.#refuse(replica, from, "knows that it was removed from the shard");
      return;
    }
    open.waiting.delete(answer.from);
    open.untried.delete(answer.from);
    open.answers += 1;
    if (answer.verdict === "unknownButActive") open.needed = Math.max(open.needed, open.answers + open.waiting.size);
    this.#checkAnswers(open);
  }

  /**
   * True if the host that answers for a member cannot be taken for that member. This is the case if the member is
   * recorded on another data directory. It is also the case if the member has never contacted this host, although a
   * quorum has.
   *
   * A replica that has lost its data has lost these records too, so it believes any member. Once a quorum has contacted
   * it, the members that remember it are either recorded, or become so with their first message.
   */
  #isStranger(replica: IdentityCheckedReplica, from: Hello, answer: IdentityRespMessage): boolean {
    const { peers } = this.#options.deps;
    const { shardId, replicaId, raft } = replica;
    if (peers.isUnproven(shardId, replicaId)) return false;
    const origin = peers.originOf(shardId, answer.from);
    if (origin?.dataSetId === from.dataSetId) return false;
    if (origin !== undefined && answer.lineage <= origin.lineage) return true;
    const isInContact = (id: ReplicaId): boolean =>
      id === replicaId || (id !== answer.from && peers.originOf(shardId, id) !== undefined);
    return isQuorum(raft.membership, isInContact);
  }

  /** Treats a member as unreachable, because a stranger answers at its address. The queries to that member continue. */
  #ignore({ shardId }: IdentityCheckedReplica, { hostId, raftAddress }: Hello, member: ReplicaId): void {
    if (this.#mayLog(hostId)) {
      const todo = "stop that host or replace the member, and give each cluster its own deploymentId";
      const about = { shardId, member, hostId, raftAddress, todo };
      this.#options.deps.logger.warn(about, "a host of another cluster seems to have the address of a member");
    }
    const open = this.#open.get(shardId);
    if (open?.untried.delete(member) === true) this.#checkAnswers(open);
  }

  /** Repeats the unanswered queries to `target`, to which a connection was just established. */
  onConnected(target: Target): void {
    for (const open of this.#open.values()) {
      for (const [replicaId, at] of open.waiting) if (at === target) this.#send(open, replicaId, at);
    }
    this.#options.flush();
  }

  onUnreachable(target: Target): void {
    for (const open of [...this.#open.values()]) {
      if (open.untried.size === 0) continue;
      for (const [replicaId, at] of open.waiting) if (at === target) open.untried.delete(replicaId);
      this.#checkAnswers(open);
    }
  }

  /** Resolves when no restarted replica (kind "again") is waiting for answers any more. */
  whenAsked(): Promise<void> {
    if (this.#asking === 0) return Promise.resolve();
    return new Promise((resolve) => this.#askedWaiters.push(resolve));
  }

  /** Marks the check as no longer blocking its replica, because the replica may take part or has stopped. */
  #free(open: Introduction): void {
    if (open.kind === "again") this.#asking -= 1;
    open.kind = "free";
    if (this.#asking === 0) for (const resolve of this.#askedWaiters.splice(0)) resolve();
  }

  /** Repeats unanswered questions, and ends waits that have timed out. */
  tick(nowMs: TimeMs): void {
    if (nowMs < Math.max(this.#dueMs, this.#polledMs + POLL_MS)) return;
    this.#polledMs = nowMs;
    this.#dueMs = Number.POSITIVE_INFINITY;
    for (const open of [...this.#open.values()]) {
      if (!open.replica.working) {
        this.end(open.replica);
        continue;
      }
      if (open.kind === "again" && nowMs - open.sinceMs >= open.replica.electionTimeoutMs) this.#admit(open);
      if (open.kind !== "free" && !open.isReported && nowMs - open.sinceMs >= LONG_WAIT_MS) this.#tell(open);
      if (open.retryAtMs <= nowMs) this.#ask(open);
      else this.#plan(open);
    }
  }

  #add(replica: IdentityCheckedReplica, waiting: Map<ReplicaId, Target>, kind: IdentityCheckKind): Introduction {
    const nonce = 1 + Math.floor(this.#options.deps.env.random.next() * (NONCE_BOUND - 1));
    const untried = new Set(waiting.keys());
    const sinceMs = this.#now();
    const counts = { needed: 0, answers: 0, retryAtMs: sinceMs, tries: 0, isReported: false };
    const added: Introduction = { replica, kind, nonce, sinceMs, waiting, untried, ...counts };
    this.#open.set(replica.shardId, added);
    if (kind === "again") this.#asking += 1;
    return added;
  }

  #ask(open: Introduction): void {
    if (open.kind === "free") forgetRemoved(open);
    if (open.waiting.size === 0) {
      this.end(open.replica);
      return;
    }
    for (const [replicaId, target] of open.waiting) this.#send(open, replicaId, target);
    open.retryAtMs = this.#now() + backoffMs(RETRY_MS, RETRY_MAX_MS, open.tries);
    open.tries += 1;
    this.#plan(open);
    this.#options.flush();
  }

  #send({ replica, nonce }: Introduction, to: ReplicaId, target: Target): void {
    const { shardId, replicaId: from, raft } = replica;
    const { lineage } = raft.membership;
    const identityQuery: WireMessage = {
      type: HostMessageType.IdentityQuery,
      shardId,
      from,
      to,
      term: 0,
      lineage,
      nonce,
    };
    this.#options.deps.send(target, identityQuery);
  }

  #plan(open: Introduction): void {
    let dueMs = open.retryAtMs;
    if (open.kind === "again") dueMs = Math.min(dueMs, open.sinceMs + open.replica.electionTimeoutMs);
    if (open.kind !== "free" && !open.isReported) dueMs = Math.min(dueMs, open.sinceMs + LONG_WAIT_MS);
    this.#dueMs = Math.min(this.#dueMs, dueMs);
  }

  /** After an answer: checks whether the replica may take part, and whether all members have answered. */
  #checkAnswers(open: Introduction): void {
    if (open.kind === "unproven" && open.answers >= open.needed) this.#admit(open);
    if (open.kind === "again" && open.untried.size === 0) this.#admit(open);
    if (open.kind !== "free") this.#hold(open);
    if (open.waiting.size === 0) this.end(open.replica);
  }

  #hold(open: Introduction): void {
    const names = [...open.waiting].map(([id, target]) => `replica ${id} at ${target}`).join(", ");
    open.replica.hold =
      open.kind === "again"
        ? `asks ${names} whether this directory is the newest`
        : `waits for answers of ${names}: the first start needs them, as it may have voted on a lost disk`;
  }

  #admit(open: Introduction): void {
    const { replica, kind } = open;
    this.#free(open);
    if (kind === "unproven") this.#prove(replica);
    replica.admit(this.#now());
  }

  #prove(replica: IdentityCheckedReplica): void {
    const { peers, logger } = this.#options.deps;
    const { shardId, replicaId } = replica;
    // Do not wait for this write. If it is lost, the next start asks the members again, which is harmless.
    peers
      .setUnproven(shardId, replicaId, false)
      .catch((error: unknown) => logger.warn({ error }, "could not record the identity check"));
  }

  #refuse(replica: IdentityCheckedReplica, from: Hello, what: string): void {
    const who = `host ${from.hostId} at ${from.raftAddress}`;
    const todo = "remove this member from the shard and add one under a new replica id";
    replica.fence(`${who} ${what}, so what it voted and acknowledged is lost here; ${todo}`, "DL_ERR_DATA_LOST");
    this.end(replica);
  }

  #tell(open: Introduction): void {
    open.isReported = true;
    const { shardId, replicaId, hold } = open.replica;
    const todo = "start those hosts; only if this replica certainly never ran before, start it with assumeNew";
    this.#options.deps.logger.warn({ shardId, replicaId, hold, todo }, "a new replica may not take part yet");
  }

  #now(): TimeMs {
    return this.#options.deps.env.now();
  }
}

/** Stops waiting for answers from removed members, which need not know the replica. */
function forgetRemoved({ replica, waiting }: Introduction): void {
  const { removed } = replica.raft.membership;
  for (const replicaId of waiting.keys()) if (removed.has(replicaId)) waiting.delete(replicaId);
}
