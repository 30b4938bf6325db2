/**
 * Decides whether this replica is the runner of its shard. The runner is the leader, unless another replica has an
 * older version of the object types. Then that replica runs the commands, so that no state is migrated while the
 * upgrade can still be rolled back. Leadership itself stays free for the masters to balance.
 *
 * Replicas announce their type versions in the log. If the runner is not the leader, the runner repeats its
 * announcement every second, and the leader removes an announcement that is not repeated. Two runners at a time are
 * safe: only one of their conflicting outcomes applies. The last replica with the old version withdraws its
 * announcement when its host closes, so that commands need not wait until the leader removes it.
 *
 * The child of a split begins with the announcements of its parent's replicas, as placeholders for the announcements of
 * its own replicas. Nobody repeats the placeholders, so the leader removes them like the announcements of silent
 * replicas.
 *
 * The runner also raises the shard's feature level as soon as its host may, before it runs another command. Likewise,
 * it first records its release (release.ts).
 */

import { pause, type Random } from "../../../shared/env/env.js";
import { errorText, isOpError, OpError } from "../../../shared/errors.js";
import { FEATURE_LEVEL_MAX } from "../../../shared/types/features.js";
import type { CallOptions } from "../../api/options/call-options.js";
import { shardSealedError } from "../../rsm/index.js";
import { BackgroundJob } from "../admission/background-job.js";
import { canRunInShardState } from "../admission/gate.js";
import {
  canRaiseFeatureLevel,
  commitEntry,
  INTERNAL_REQUEST_OPTIONS,
  type ReplicaPort,
  raiseFeatureLevel,
} from "../ports/replica-port.js";
import { encodeVersionAnnouncementEntry, type TypeVersions } from "../state/formats/entry.js";
import { isInheritedReplicaId } from "../state/formats/split.js";
import { typeAndIndexVersionsOf } from "./declarations.js";
import { encodeReleaseEntry } from "./release.js";

const ROUND_MS = 1_000;
/**
 * The leader checks once per `ROUND_MS` whether a replica has repeated the announcement of its type versions. After
 * this many checks without a repetition, the leader removes the announcement. Newer code may then migrate states, which
 * ends the chance to roll back.
 *
 * The limit is a number of checks, and not a time. Otherwise it could run out while the leader is stalled or the quorum
 * is lost, when even a healthy replica cannot get its announcement through.
 */
const MISSED_ROUNDS_MAX = 5;
const TIME_POLL_MS = 50;
/**
 * When the host of the last replica with the old type versions closes, that replica keeps running commands for at least
 * this long. Once the host's effects have also ended, the replica withdraws its announcement, and so lets the new
 * version take over. The delay matters if all hosts are being stopped, for example to roll back: the hosts with the new
 * version are gone by then, so they migrate no states.
 */
const LINGER_MS = 2_000;
/**
 * The longest time that `RunnerElection.withdraw` takes to withdraw a closing replica's announcement of its type
 * versions, counted from when the host's effects have ended.
 */
export const WITHDRAW_VERSIONS_MAX_MS = LINGER_MS + INTERNAL_REQUEST_OPTIONS.timeoutMs;

/** Each outcome with index values has a `RunnerElection.code`, which takes at most four bytes. */
const CODE_MAX = 2 ** 28 - 1;
const STAND_IN_CODE = 1;

/** Decides whether this replica is the runner of its shard, and announces the replica's type versions in the log. */
export class RunnerElection {
  readonly #replica: ReplicaPort;
  readonly #job: BackgroundJob;
  /** The background work that only the runner does. */
  #runnerJobs: readonly BackgroundJob[] = [];
  /** The latest term in which the state machine is known to have applied all entries of earlier terms. */
  #caughtUpTerm = -1;
  /**
   * The latest term in which this replica has recorded its release. It does so only once per term, because two runners
   * with different code would otherwise overwrite each other's record forever.
   */
  #recordedTerm = -1;
  /** The feature level at that time. A higher level records more. */
  #recordedLevel = 0;
  #recording: Promise<unknown> | undefined;
  /** The replicas that take precedence over this replica as the runner. */
  #preferred: readonly number[] = [];
  /** The replicas over which this replica takes precedence as the runner. */
  #standsInFor: readonly number[] = [];
  /**
   * For each announcement of type versions, the number of checks in which the leader has found it unchanged. An
   * unchanged announcement is one that its replica has not repeated. The key is the announcement's log index. See
   * `MISSED_ROUNDS_MAX`.
   */
  #missed = new Map<number, number>();
  #nextRoundMs = 0;
  #isClosing = false;
  readonly #random: Random;
  #code: number | undefined;

  constructor(replica: ReplicaPort, random: Random) {
    this.#random = random;
    this.#replica = replica;
    this.#job = new BackgroundJob(replica, "the versions of objects cannot be announced", () => this.#step());
  }

  get #own(): TypeVersions {
    return typeAndIndexVersionsOf(this.#replica.machine.definitions);
  }

  /**
   * A number from 1 that stands for the code of this replica. It is random, because only their results show whether two
   * processes have the same code: an index function may call any other function.
   *
   * All replicas that stand in for the leader share one number. Several of them run commands at the same time, and each
   * would otherwise restart the scan of the other.
   */
  get code(): number {
    if (this.#standsInFor.length > 0 && this.#standsInFor.includes(this.#replica.leader()?.leaderId ?? 0))
      return STAND_IN_CODE;
    this.#code ??= STAND_IN_CODE + 1 + this.#random.int(CODE_MAX - STAND_IN_CODE);
    return this.#code;
  }

  /**
   * Registers the jobs that only the runner does. They are woken whenever this replica may have become the runner, and
   * `stop` stops them.
   */
  drive(jobs: readonly BackgroundJob[]): void {
    this.#runnerJobs = jobs;
  }

  wakeJobs(): void {
    for (const job of this.#runnerJobs) job.wake();
  }

  /**
   * Recomputes which replica takes precedence as the runner. Must be called after each change of the leader or of the
   * shard's versions.
   */
  review(): void {
    const { announced, written, replicaId } = this.#replica.machine;
    const others = [...announced].filter(([id]) => id !== replicaId);
    const preferred = others
      .filter(([, other]) => takesPrecedence(other.versions, this.#own, written))
      .map(([id]) => id);
    // A closing host may be about to be rolled back, so it must not take over as the runner and migrate states. An
    // empty `#preferred` would let it take over, so a closing host keeps the last list that was not empty.
    if (preferred.length > 0 || !this.#isClosing) this.#preferred = preferred;
    this.#standsInFor = others
      .filter(([, other]) => takesPrecedence(this.#own, other.versions, written))
      .map(([id]) => id);
    this.#replica.keepLevel(this.#replica.machine.level);
    this.#job.wake();
  }

  /**
   * Throws an OpError unless this replica is the runner; a sealed shard has none. Returns true if it may run commands now, and false if it must
   * call `catchUp` first.
   */
  check(): boolean {
    if (this.#replica.machine.isSealed) throw shardSealedError(this.#replica.shardId);
    const leader = this.#replica.leader();
    if (leader === undefined) throw new OpError("DL_ERR_NOT_LEADER", "no leader is known");
    const { leaderId, term } = leader;
    if (leaderId !== this.#replica.machine.replicaId) {
      if (!this.#standsInFor.includes(leaderId)) throw new OpError("DL_ERR_NOT_LEADER", `replica ${leaderId} leads`);
    } else if (this.#preferred.length > 0) {
      const what = `replica ${this.#preferred.join(" or ")} runs the commands while the versions of objects differ`;
      throw new OpError("DL_ERR_NOT_LEADER", what);
    }
    // Do not run commands with an unverified clock: if it is ahead, it advances the shard's time permanently.
    if (!this.#replica.knowsTime())
      throw new OpError("DL_ERR_SHARD_NOT_READY", "this host waits for the time from the masters or from most voters");
    return term === this.#caughtUpTerm && !canRaiseFeatureLevel(this.#replica) && !this.#mustRecord(term);
  }

  /** Must be called after the object definitions were replaced. */
  redefine(): void {
    this.#recordedTerm = -1;
    this.#code = undefined;
  }

  #mustRecord(term: number): boolean {
    const { machine } = this.#replica;
    const isRecorded = term === this.#recordedTerm && machine.level === this.#recordedLevel;
    return !isRecorded && !canRaiseFeatureLevel(this.#replica) && canRunInShardState("upkeep", machine);
  }

  /** True if this replica is the runner, or will be once it has caught up. */
  #isChosen(): boolean {
    const leaderId = this.#replica.leader()?.leaderId ?? 0;
    return leaderId === this.#replica.machine.replicaId
      ? this.#preferred.length === 0
      : this.#standsInFor.includes(leaderId);
  }

  async #recordRelease(term: number): Promise<void> {
    // The entry is ignored if another replica has changed the record meanwhile, so compare again afterwards.
    while (this.#mustRecord(term) && this.#isChosen() && term === this.#replica.leader()?.term) {
      this.#replica.checkReadable();
      const entry = encodeReleaseEntry(this.#replica.machine);
      if (entry === undefined) [this.#recordedTerm, this.#recordedLevel] = [term, this.#replica.machine.level];
      else {
        // After a start, many calls catch up at the same time. They share one proposal.
        this.#recording ??= commitEntry(this.#replica, entry).finally(() => {
          this.#recording = undefined;
        });
        await this.#recording;
      }
    }
  }

  get isRunner(): boolean {
    // Fast path for followers, which read `isRunner` after each entry with tasks. On a follower `check` would throw,
    // and creating that error costs more than applying the entry.
    if (this.#standsInFor.length === 0 && this.#replica.leader()?.leaderId !== this.#replica.machine.replicaId)
      return false;
    try {
      return this.check();
    } catch (error) {
      if (isOpError(error)) return false;
      throw error;
    }
  }

  async catchUp(options: CallOptions): Promise<void> {
    const term = this.#replica.leader()?.term ?? -1;
    await this.#replica.readPoint(options);
    if (canRaiseFeatureLevel(this.#replica)) await raiseFeatureLevel(this.#replica, options.timeoutMs);
    this.#caughtUpTerm = Math.max(this.#caughtUpTerm, term);
    await this.#recordRelease(term);
  }

  /**
   * Must be called when the host begins to close. If this is the last replica with the old type versions, it withdraws
   * its announcement once `effects` has resolved, so that the new version takes over. Returns undefined for any other
   * replica. Never rejects.
   */
  withdraw(effects: Promise<void> | undefined): Promise<void> | undefined {
    this.#isClosing = true;
    return !this.#replica.machine.isSealed && this.#isLastOld() ? this.#withdraw(effects) : undefined;
  }

  #isLastOld(): boolean {
    const { announced, replicaId } = this.#replica.machine;
    // Ignore removed replicas, whose announcements of type versions can linger, because the leader removes only those
    // that `#awaited` lists. For example, if a replica was replaced during the rollout of a new version, its
    // announcement stays for as long as a replica with the old version leads.
    const others = [...announced.keys()].filter(
      (id) => id !== replicaId && !isInheritedReplicaId(id) && !this.#replica.wasRemoved(id),
    );
    return others.length > 0 && others.every((id) => this.#standsInFor.includes(id));
  }

  async #withdraw(effects: Promise<void> | undefined): Promise<void> {
    const { env, machine, shardId } = this.#replica;
    await Promise.all([pause(env.timers, LINGER_MS), effects]);
    if (!this.#isLastOld()) return;
    this.#job.stop();
    try {
      await commitEntry(this.#replica, encodeVersionAnnouncementEntry(machine.replicaId, new Map()));
    } catch (error) {
      // The failure is harmless, because the leader later drops the announcement by itself.
      env.logger.debug({ shardId, error: errorText(error) }, "the versions of objects were not withdrawn");
    }
  }

  stop(): void {
    for (const job of [this.#job, ...this.#runnerJobs]) job.stop();
  }

  async #step(): Promise<number | undefined> {
    const { machine, env } = this.#replica;
    const leader = this.#replica.leader();
    if (leader === undefined) return undefined;
    if (leader.term !== this.#caughtUpTerm || canRaiseFeatureLevel(this.#replica))
      await this.catchUp(INTERNAL_REQUEST_OPTIONS);
    else await this.#recordRelease(leader.term);
    this.wakeJobs();
    if (!isEqual(machine.announced.get(machine.replicaId)?.versions ?? new Map(), this.#own)) await this.#announce();
    const isWaiting = leader.leaderId === machine.replicaId && this.#awaited().length > 0;
    const isMixed = isWaiting || this.#standsInFor.includes(leader.leaderId);
    if (!isWaiting) this.#missed.clear();
    if (isMixed && env.now() >= this.#nextRoundMs) {
      await (isWaiting ? this.#forgetSilent() : this.#announce());
      this.#nextRoundMs = env.now() + ROUND_MS;
    }
    if (!this.#replica.knowsTime()) return TIME_POLL_MS;
    this.wakeJobs();
    if (isMixed) return Math.max(1, this.#nextRoundMs - env.now());
    return machine.level < FEATURE_LEVEL_MAX ? ROUND_MS : undefined;
  }

  async #announce(): Promise<void> {
    await commitEntry(this.#replica, encodeVersionAnnouncementEntry(this.#replica.machine.replicaId, this.#own));
  }

  /**
   * Returns the replicas that must repeat their announcements of type versions, or else the leader removes those
   * announcements. These are the replicas that take precedence as the runner, and the placeholders that this shard has
   * inherited from its parent in a split.
   */
  #awaited(): number[] {
    return [
      ...new Set([...this.#preferred, ...[...this.#replica.machine.announced.keys()].filter(isInheritedReplicaId)]),
    ];
  }

  async #forgetSilent(): Promise<void> {
    const { machine, env, shardId } = this.#replica;
    await this.#replica.readPoint(INTERNAL_REQUEST_OPTIONS);
    const before = this.#missed;
    this.#missed = new Map();
    for (const replicaId of this.#awaited()) {
      const index = machine.announced.get(replicaId)?.index ?? 0;
      const missed = before.get(index) ?? 0;
      this.#missed.set(index, missed + 1);
      if (missed < MISSED_ROUNDS_MAX && !this.#replica.wasRemoved(replicaId)) continue;
      await commitEntry(this.#replica, encodeVersionAnnouncementEntry(replicaId, new Map()));
      if (isInheritedReplicaId(replicaId)) continue;
      env.logger.info(
        { shardId, replicaId },
        "a replica with other versions of the objects is silent, so the leader stops waiting for it",
      );
    }
  }
}

/**
 * True if code with versions `a` takes precedence over code with `b` as the runner. That needs two things. First, `a`
 * can read all written states. Second, `b` either cannot read them all, or is newer than `a`.
 */
function takesPrecedence(a: TypeVersions, b: TypeVersions, written: TypeVersions): boolean {
  return !hasLower(a, written) && (hasLower(b, written) || (hasLower(a, b) && !hasLower(b, a)));
}

function hasLower(versions: TypeVersions, others: TypeVersions): boolean {
  return [...versions].some(([type, version]) => version < (others.get(type) ?? 0));
}

function isEqual(a: TypeVersions, b: TypeVersions): boolean {
  return a.size === b.size && [...a].every(([type, version]) => b.get(type) === version);
}
