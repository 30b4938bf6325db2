/**
 * The consistency scrub compares the state hashes of all replicas of a shard at one log index. The shard's leader
 * appends a marker entry to the log, every replica hashes its state at that entry (nodehost/rsm/state-checks.ts), and
 * the master collects the hashes. A replica that differs from an agreeing majority in two comparisons is quarantined
 * (master/db/update-scrub.ts) and replaced like a lost replica. Without a majority nothing is changed, and an event
 * alerts the operators.
 *
 * A state machine may return a stored hash without reading its data, so every replica also verifies its data against
 * the checksums (nodehost/background/data-verifier.ts). A replica that finds damage reports it by itself, and the scrub
 * only lists that replica.
 *
 * The load is limited: the scrub checks two shards at a time, and after each comparison it pauses for as long as the
 * comparison took. Hosts limit their own rate of reading. A scrub ends when the master that started it loses the
 * leadership.
 */

import type { Access, ClientAccess } from "../../shared/access/index.js";
import { HostClient } from "../../shared/client/index.js";
import { type Env, pause } from "../../shared/env/env.js";
import { errorText, isOpError, OpError } from "../../shared/errors.js";
import { pluralize } from "../../shared/text/count.js";
import type { HostId, Index, ReplicaId, ShardId } from "../../shared/types/ids.js";
import { findSplitThatRetiredShard, type MasterCommand, type MasterStateView, type ShardRecord } from "../db/index.js";
import { CurrentReports } from "../detect/index.js";
import { compareStateHashes, type PlanView, type ReplicaStateHash, type StateHashVerdict } from "../plan/index.js";

const CALL_MS = 5_000;

/** The calls that a scrub makes to hosts. A host is identified by its API address. The calls reject with OpError. */
export interface ScrubHostCalls {
  mark(apiAddress: string, shardId: ShardId): Promise<Index>;
  stateAt(
    apiAddress: string,
    shardId: ShardId,
    index: Index,
  ): Promise<{ readonly replicaId: ReplicaId; readonly state: string; readonly hash: string; readonly error?: string }>;
  /**
   * Asks a replica to verify its stored data against the checksums. `kind` is the kind of the host's `DataCheckResult`,
   * or empty if the host's version does not support the verification.
   */
  readDataAt(
    apiAddress: string,
    shardId: ShardId,
    index: Index,
  ): Promise<{ readonly replicaId: ReplicaId; readonly kind: string; readonly problem: string }>;
}

export interface ScrubOptions {
  readonly env: Env;
  /** Undefined while this master does not lead. */
  readonly view: () => PlanView | undefined;
  readonly commit: (command: MasterCommand) => Promise<unknown>;
  readonly source: ScrubHostCalls;
}

/** A problem that a scrub has found in one shard, or the reason why the shard could not be checked. */
export interface ScrubFinding {
  readonly shardId: ShardId;
  readonly verdict: Exclude<StateHashVerdict["kind"], "equal"> | "damaged";
  readonly text: string;
  /** The log index at which the hashes were compared; 0 if nothing was compared. */
  readonly index: Index;
  readonly replicaIds: readonly ReplicaId[];
}

/** Progress of the latest scrub. */
export interface ScrubProgress {
  readonly running: boolean;
  /** The wall-clock time at which the scrub started; 0 if no scrub has started. */
  readonly startedAtMs: number;
  /** The wall-clock time at which the scrub ended; 0 if it has not ended. */
  readonly endedAtMs: number;
  readonly total: number;
  readonly checked: number;
  readonly equal: number;
  /**
   * Counts the replies in which a host says that it is still verifying its data, so that clients see progress within a
   * large shard.
   */
  readonly steps: number;
  readonly findings: readonly ScrubFinding[];
}

const AT_ONCE = 2;
const PAUSE_MIN_MS = 10;
/**
 * A replica is left out of the comparison if it has not applied the marker entry within this time. The marker entry is
 * the log entry at which all replicas hash their state.
 */
const TIMEOUT_MS = 30_000;
const ASK_AGAIN_MS = 10;
const ASK_AGAIN_MAX_MS = 2_000;
/**
 * Maximum pause between two polls of a replica that verifies its data. It is short because a replica that finds damage
 * is removed within seconds, and must be polled before that.
 */
const ASK_READER_MAX_MS = 250;
/**
 * Maximum number of findings that are kept. The limit applies to failures and to unchecked shards separately, so that
 * many unchecked shards cannot use up the limit and hide a failure.
 */
const FINDINGS_MAX = 1_000;

const NEVER: ScrubProgress = {
  running: false,
  startedAtMs: 0,
  endedAtMs: 0,
  total: 0,
  checked: 0,
  equal: 0,
  steps: 0,
  findings: [],
};

interface Checked extends StateHashVerdict {
  readonly index: Index;
}

type Finding = Omit<ScrubFinding, "shardId">;

/** Runs scrubs on the leading master: it compares the replicas of each shard, and quarantines those that differ. */
export class Scrubber {
  readonly #options: ScrubOptions;
  #progress = NEVER;
  #run: Promise<void> = Promise.resolve();
  #stopped = false;
  #term = 0;

  constructor(options: ScrubOptions) {
    this.#options = options;
  }

  get progress(): ScrubProgress {
    return this.#progress;
  }

  /**
   * Starts a scrub of these shards, or of all if the list is empty. Throws DL_ERR_NOT_LEADER, DL_ERR_SYSTEM_BUSY (a
   * scrub is in progress) or DL_ERR_SHARD_NOT_FOUND.
   */
  begin(shardIds: readonly ShardId[], by: string): void {
    const view = this.#options.view();
    if (view === undefined || this.#stopped) throw new OpError("DL_ERR_NOT_LEADER", "this master is not the leader");
    if (this.#progress.running) throw new OpError("DL_ERR_SYSTEM_BUSY", "a scrub is already in progress");
    const { shards } = view.db;
    for (const shardId of shardIds) {
      if (shards.get(shardId)?.tombstone !== false) throw new OpError("DL_ERR_SHARD_NOT_FOUND", `shard ${shardId}`);
    }
    const ids = shardIds.length === 0 ? livingShards(view.db) : [...new Set(shardIds)];
    const startedAtMs = Math.floor(this.#options.env.wallClockMs());
    this.#progress = { ...NEVER, running: true, startedAtMs, total: ids.length };
    this.#term = view.masterTerm;
    this.#run = this.#go(ids, by);
  }

  /** Resolves when the current run has ended. */
  ended(): Promise<void> {
    return this.#run;
  }

  async stop(): Promise<void> {
    this.#stopped = true;
    await this.#run;
  }

  async #go(shardIds: readonly ShardId[], by: string): Promise<void> {
    const { env } = this.#options;
    const next = shardIds.values();
    const work = async (): Promise<void> => {
      for (const shardId of next) {
        if (this.#view() === undefined) return;
        const begunMs = env.now();
        const readMs = await this.#scrub(shardId);
        await this.#wait(Math.max(PAUSE_MIN_MS, env.now() - begunMs - readMs));
      }
    };
    await Promise.all(Array.from({ length: AT_ONCE }, work));
    this.#progress = { ...this.#progress, running: false, endedAtMs: Math.floor(env.wallClockMs()) };
    await this.#tellEnd(by);
  }

  /**
   * Returns the leader's current view, or undefined if this master no longer leads in the term in which the scrub
   * started.
   */
  #view(): PlanView | undefined {
    const view = this.#stopped ? undefined : this.#options.view();
    return view?.masterTerm === this.#term ? view : undefined;
  }

  /** Scrubs one shard. Resolves to the milliseconds that the hosts took to verify their data. */
  async #scrub(shardId: ShardId): Promise<number> {
    const { env } = this.#options;
    let readMs = 0;
    let verdict: Checked;
    let ofData: Finding[] = [];
    try {
      verdict = await this.#check(shardId);
      const comparedMs = env.now();
      ofData = await this.#readData(shardId, verdict.index);
      readMs = env.now() - comparedMs;
      // Check again: only a difference that persists counts.
      if (verdict.kind === "diverged") {
        const again = await this.#check(shardId);
        const same = again.kind === "diverged" && String(again.replicaIds) === String(verdict.replicaIds);
        verdict = same ? again : { ...again, kind: "unchecked", text: `two checks disagree: ${again.text}` };
      }
      if (verdict.kind === "diverged") await this.#quarantine(shardId, verdict);
      if (verdict.kind === "poisoned") await this.#tell("alert", "shard.poisoned", shardId, verdict.text);
    } catch (error) {
      verdict = { kind: "unchecked", replicaIds: [], text: errorText(error), index: 0 };
    }
    this.#note(shardId, verdict, ofData);
    return readMs;
  }

  #note(shardId: ShardId, { kind, text, index, replicaIds }: Checked, ofData: readonly Finding[]): void {
    const { checked, equal, findings } = this.#progress;
    const ofHashes = kind === "equal" ? [] : [{ verdict: kind, text, index, replicaIds }];
    const found = [...ofData, ...ofHashes].map((finding) => ({ shardId, ...finding }));
    const fits = ({ verdict }: ScrubFinding): boolean =>
      findings.filter((other) => (other.verdict === "unchecked") === (verdict === "unchecked")).length < FINDINGS_MAX;
    this.#progress = {
      ...this.#progress,
      checked: checked + 1,
      equal: equal + (found.length === 0 ? 1 : 0),
      findings: [...findings, ...found.filter(fits)],
    };
  }

  async #check(shardId: ShardId): Promise<Checked> {
    const view = this.#view();
    const shard = view?.db.shards.get(shardId);
    const unchecked = (text: string): Checked => ({ kind: "unchecked", replicaIds: [], text, index: 0 });
    if (view === undefined) return unchecked("this master is no longer the leader");
    if (shard?.confirmed === undefined || shard.tombstone) return unchecked("it is being created or deleted");
    const leader = new CurrentReports(view).leaderOf(shardId);
    const apiAddress = leader === undefined ? undefined : apiOf(view, leader.hostId);
    if (apiAddress === undefined) return unchecked("no reachable leader");
    const index = await this.#options.source.mark(apiAddress, shardId);
    const answers = await Promise.all(
      dataMembers(shard).map((member) => this.#ask(view, shardId, { ...member, index })),
    );
    const verdict = compareStateHashes(answers);
    // If the application's `getHash` failed on one replica, report the shard as unchecked instead of healthy, even if
    // the hashes of the other replicas agree.
    const isHidden = verdict.kind === "equal" && answers.some(({ hasFailed }) => hasFailed === true);
    return { ...verdict, kind: isHidden ? "unchecked" : verdict.kind, index };
  }

  /**
   * Makes all replicas verify their stored data. Returns at most one finding for the damaged replicas, and one for
   * those that could not read their data.
   */
  async #readData(shardId: ShardId, index: Index): Promise<Finding[]> {
    const shard = this.#view()?.db.shards.get(shardId);
    if (shard === undefined || index === 0) return [];
    const read = async (member: Member) => ({ ...member, ...(await this.#awaitData(shardId, member, index)) });
    const answers = await Promise.all(dataMembers(shard).map(read));
    return (["damaged", "unchecked"] as const).flatMap((verdict) => {
      const found = answers.filter(({ kind }) => kind === (verdict === "damaged" ? "damaged" : "unread"));
      const what = verdict === "damaged" ? "is damaged" : "has not read its data";
      const text = found.map((a) => `replica ${a.replicaId} on ${a.hostId} ${what}: ${a.problem}`).join("; ");
      return found.length === 0 ? [] : { verdict, text, index, replicaIds: found.map(({ replicaId }) => replicaId) };
    });
  }

  /**
   * Polls one replica until it has verified its data. There is no time limit as long as the replica answers, because
   * its host aborts the verification if reading makes no progress.
   *
   * If even the first poll fails, the result has an empty `kind` and produces no finding. The comparison of hashes also
   * leaves out a replica that cannot be reached.
   */
  async #awaitData(shardId: ShardId, { replicaId, hostId }: Member, index: Index): Promise<DataAnswer> {
    const { env, source } = this.#options;
    let heardMs: number | undefined;
    for (let pauseMs = ASK_AGAIN_MS; ; pauseMs = Math.min(2 * pauseMs, ASK_READER_MAX_MS)) {
      const view = this.#view();
      if (view === undefined) return { kind: "unread", problem: "this master is no longer the leader" };
      try {
        const apiAddress = apiOf(view, hostId);
        if (apiAddress === undefined) throw new OpError("DL_ERR_UNREACHABLE", `host ${hostId} cannot be asked`);
        const { kind, problem, ...answer } = await source.readDataAt(apiAddress, shardId, index);
        if (answer.replicaId !== replicaId) throw new OpError("DL_ERR_REPLICA_REMOVED", `replica ${replicaId}`);
        if (kind !== "reading") return { kind, problem };
        heardMs = env.now();
        this.#progress = { ...this.#progress, steps: this.#progress.steps + 1 };
      } catch (error) {
        if (heardMs === undefined) return { kind: "", problem: "" };
        const mayPass = isOpError(error) && error.retryable && env.now() - heardMs < TIMEOUT_MS;
        if (!mayPass) return { kind: "unread", problem: errorText(error) };
      }
      await this.#wait(pauseMs);
    }
  }

  async #ask(view: PlanView, shardId: ShardId, member: Member & { readonly index: Index }): Promise<Answer> {
    const { replicaId, hostId, votes, index } = member;
    const { env, source } = this.#options;
    const none = (why: string): ReplicaStateHash => ({ replicaId, votes, hash: undefined, why });
    const apiAddress = apiOf(view, hostId);
    if (apiAddress === undefined) return none(`host ${hostId} cannot be asked`);
    const endMs = env.now() + TIMEOUT_MS;
    let pauseMs = ASK_AGAIN_MS;
    while (!this.#stopped) {
      try {
        const answer = await source.stateAt(apiAddress, shardId, index);
        if (answer.replicaId !== replicaId) return none(`host ${hostId} runs replica ${answer.replicaId}`);
        if (answer.state === "hashed") return { replicaId, votes, hash: answer.hash, why: "" };
        if (answer.error !== undefined) return { ...none(`its getHash failed: ${answer.error}`), hasFailed: true };
        if (answer.state === "unhashed") return none("its state machine provides no hash");
        if (answer.state !== "pending") return none(`it went past index ${index} without a hash`);
      } catch (error) {
        if (!isOpError(error) || !error.retryable) return none(errorText(error));
      }
      if (env.now() >= endMs) break;
      await this.#wait(pauseMs);
      pauseMs = Math.min(2 * pauseMs, ASK_AGAIN_MAX_MS);
    }
    return none(`it did not reach index ${index} in time`);
  }

  /**
   * Quarantines the diverged replicas. If shard 0 rejects the command (master/db/update-scrub.ts) or the command fails
   * for another reason, an alert is recorded instead.
   */
  async #quarantine(shardId: ShardId, { replicaIds, text: reason, index }: Checked): Promise<void> {
    const m = this.#view()?.db.shards.get(shardId)?.confirmed;
    if (m === undefined) return;
    const atMs = Math.floor(this.#options.env.wallClockMs());
    const { lineage, configChangeIndex: cci } = m;
    try {
      await this.#options.commit({ kind: "quarantine", shardId, replicaIds, index, lineage, cci, reason, atMs });
    } catch (error) {
      const text = `replicas ${replicaIds.join(", ")} differ and are not replaced: ${errorText(error)}`;
      await this.#tell("alert", "shard.diverged", shardId, text);
    }
  }

  async #tellEnd(by: string): Promise<void> {
    const { total, checked, equal, findings } = this.#progress;
    const count = (kind: ScrubFinding["verdict"]): number => findings.filter((f) => f.verdict === kind).length;
    const bad = count("diverged") + count("poisoned") + count("damaged");
    const counts = `${equal} equal, ${bad} not, ${count("unchecked")} unchecked`;
    const text = `${checked} of ${pluralize(total, "shard")} compared (${by}): ${counts}`;
    await this.#tell(bad === 0 ? "info" : "warning", "scrub.ended", 0, text).catch((error: unknown) => {
      this.#options.env.logger.debug({ error: errorText(error) }, "could not record the end of a scrub as an event");
    });
  }

  async #tell(severity: "info" | "warning" | "alert", event: string, shardId: ShardId, text: string): Promise<void> {
    const subject = shardId === 0 ? "" : `shard:${shardId}`;
    const atMs = Math.floor(this.#options.env.wallClockMs());
    await this.#options.commit({ kind: "appendEvent", severity, event, subject, text, atMs });
  }

  #wait(forMs: number): Promise<void> {
    return pause(this.#options.env.timers, this.#stopped ? 0 : forMs);
  }
}

type Answer = ReplicaStateHash & { readonly hasFailed?: boolean };

interface DataAnswer {
  readonly kind: string;
  readonly problem: string;
}

interface Member {
  readonly replicaId: ReplicaId;
  readonly hostId: HostId;
  readonly votes: boolean;
}

/**
 * Returns the ids of all shards to scrub, in ascending order. Deleted shards are left out, and so are shards that a
 * split has retired, which have no objects to compare.
 */
function livingShards(db: MasterStateView): ShardId[] {
  const living: ShardId[] = [];
  for (let shardId = 1; shardId < db.nextShardId; shardId++) {
    if (db.shards.get(shardId)?.tombstone === false && findSplitThatRetiredShard(db, shardId) === undefined)
      living.push(shardId);
  }
  return living;
}

/** All members except witnesses. */
function dataMembers({ confirmed }: ShardRecord): Member[] {
  const of = (group: ReadonlyMap<ReplicaId, HostId> | undefined, votes: boolean): Member[] =>
    [...(group ?? [])].map(([replicaId, hostId]) => ({ replicaId, hostId, votes }));
  return [...of(confirmed?.voters, true), ...of(confirmed?.nonVotings, false)];
}

/** Returns the API address of a host, or undefined if the host is not reporting. */
function apiOf(view: PlanView, hostId: HostId): string | undefined {
  return new CurrentReports(view).of(hostId)?.apiAddress || undefined;
}

/** Reads state hashes from hosts over gRPC. A scrub makes few calls, so each call opens its own connection. */
export function grpcScrubHostCalls(access: ClientAccess | Access): ScrubHostCalls {
  const call = async <T>(apiAddress: string, ask: (client: HostClient) => Promise<T>): Promise<T> => {
    const client = new HostClient(apiAddress, access);
    try {
      return await ask(client);
    } finally {
      client.close();
    }
  };
  return {
    mark: (apiAddress, shardId) => call(apiAddress, (c) => c.markState(shardId, { timeoutMs: CALL_MS })),
    stateAt: (apiAddress, shardId, index) => call(apiAddress, (c) => c.stateAt(shardId, index, { timeoutMs: CALL_MS })),
    readDataAt: (apiAddress, shardId, index) =>
      call(apiAddress, (c) => c.readDataAt(shardId, index, { timeoutMs: CALL_MS })),
  };
}
