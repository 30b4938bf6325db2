/**
 * Replaces dead masters, if the operator has configured spares (setting `spareMasters`). The leader adds a spare as a
 * non-voting member. When the spare has caught up, it is promoted (master-members.ts) and the dead master is removed. A
 * spare that does not join is abandoned for another spare.
 *
 * Invariants:
 * - The membership changes by one member at a time.
 * - A dead master is removed only when its replacement has caught up, or if there are more masters than configured.
 * - If the promotion would raise the quorum, the removal comes first. Otherwise three voters of which one is dead would
 *   become four with a quorum of three, and shard 0 would depend on the spare (see master/plan/repair/replacement.ts).
 */

import type { Env } from "../../shared/env/env.js";
import { errorText } from "../../shared/errors.js";
import type { ReplicaId, TimeMs } from "../../shared/types/ids.js";
import { type Membership, membersOf } from "../../shared/types/membership.js";
import { totalVotes, wouldRaiseQuorum } from "../../shared/types/quorum.js";
import type { ClusterInfo } from "../../shared/types/replica-report.js";
import {
  addMaster,
  isCaughtUp,
  masterSilenceMs,
  mayStillBeJoining,
  promoteCaughtUpMaster,
  removeMaster,
  silentVoters,
  whyMasterReplacementIsBlocked,
} from "./master-members.js";
import type { MasterStore } from "./store.js";

/** Interval at which a waiting spare asks the masters whether it is needed. */
export const SPARE_MASTER_POLL_MS = 5_000;
/** A spare counts as running for this long after its last poll. */
const RUNNING_MS = 3 * SPARE_MASTER_POLL_MS;
/**
 * Spares that are known to run are normally tried first. A spare that was abandoned because it did not join loses that
 * preference for this long. Otherwise the leader would alternate quickly between two spares that run but cannot join.
 */
const RETRY_MS = 120_000;

/** The options for replacing dead masters with spare masters. */
export interface DeadMasterReplacerOptions {
  readonly env: Env;
  readonly store: MasterStore;
  /** Raft addresses of the spare masters. */
  readonly spares: readonly string[];
  /** Number of configured masters. */
  readonly wanted: number;
  /** A master counts as dead after it has been silent for this long. */
  readonly deadMs: number;
}

/** One step in replacing a dead master by a spare: the addition or removal of the master at an address. */
export interface SpareMasterStep {
  readonly kind: "add" | "remove";
  readonly raftAddress: string;
  readonly why: string;
}

/** The state of one spare, which is a standby master that can take the place of a dead one. */
export interface SpareMasterState {
  readonly raftAddress: string;
  /**
   * A `ready` spare is running and waiting. A `silent` spare is not a member of shard 0, and has not polled recently. A
   * spare in the state `joining` or `voter` is a member.
   */
  readonly state: "ready" | "silent" | "joining" | "voter";
}

interface Rules extends Pick<DeadMasterReplacerOptions, "spares" | "wanted" | "deadMs"> {
  /**
   * Spares that are known to run, because they have polled recently. They are tried first. Spares of versions before
   * 0.3 do not announce themselves, so they are never listed here, and the leader tries them one after another.
   */
  readonly running?: readonly string[];
  /**
   * The addresses that this master has added to shard 0 or removed from it. If no free spare is known to run, the
   * leader prefers a spare that is not in this list.
   */
  readonly tried?: readonly string[];
  /**
   * The member that was added to replace a master without data (empty-master-replacer.ts). If it does not join, it is abandoned
   * like a spare.
   */
  readonly successorId?: ReplicaId | undefined;
}

/** Returns the leader's next step in replacing a dead master by a spare, or undefined if none is needed or possible. */
export function nextSpareMasterStep(info: ClusterInfo, rules: Rules): SpareMasterStep | undefined {
  const { membership } = info;
  const { spares, wanted, running = [], tried = [] } = rules;
  if (!info.isLeader || membership === undefined || spares.length === 0) return undefined;
  const { voters, nonVotings } = membership;
  const dead = deadMaster(info, rules);
  const joining = [...nonVotings.keys()].filter((id) => mayStillBeJoining(info, id));
  const isSucceeded = wouldRaiseQuorum(totalVotes(membership)) && joining.some((id) => isCaughtUp(info, id));
  if (dead !== undefined && (voters.size > wanted || isSucceeded)) return { kind: "remove", ...dead };

  const isCandidate = (id: ReplicaId, at: string): boolean => spares.includes(at) || id === rules.successorId;
  const [, raftAddress] = [...nonVotings].find(([id, at]) => !joining.includes(id) && isCandidate(id, at)) ?? [];
  const failed =
    raftAddress === undefined ? undefined : { raftAddress, why: `the new master at ${raftAddress} does not answer` };
  // A spare that failed to join stays a member until the next spare is added, as a sign that the replacement is
  // unfinished. If the dead master has been removed already, a newly elected leader has no other way to know that.
  const need = dead ?? (voters.size < wanted ? failed : undefined);
  if (failed !== undefined && (need === undefined ? tried.includes(failed.raftAddress) : joining.length > 0)) {
    return { kind: "remove", ...failed };
  }
  if (need === undefined || joining.length > 0) return undefined;
  const free = freeSpares(membership, spares);
  const promising = free.find((at) => running.includes(at)) ?? free.find((at) => !tried.includes(at));
  const next = promising ?? (failed === undefined ? free[0] : undefined);
  return next === undefined ? undefined : { kind: "add", raftAddress: next, why: need.why };
}

function deadMaster(info: ClusterInfo, { deadMs }: Rules): Omit<SpareMasterStep, "kind"> | undefined {
  for (const [replicaId, raftAddress] of info.membership?.voters ?? []) {
    const forMs = masterSilenceMs(info, replicaId);
    if (replicaId === info.replicaId || forMs < deadMs) continue;
    return { raftAddress, why: `master ${replicaId} at ${raftAddress} is silent for ${Math.round(forMs / 1_000)} s` };
  }
  return undefined;
}

function freeSpares(membership: Membership, spares: readonly string[]): string[] {
  const used = new Set([...membersOf(membership)].map(([, target]) => target));
  return spares.filter((spare) => !used.has(spare));
}

/**
 * True if the promotion of a spare must wait, because the promotion would raise the quorum while a voter is silent. The
 * wait ends when that voter returns or is removed. After a change of leader the removal takes longer, because the new
 * leader has to wait `deadMs` again before it considers the voter dead.
 */
export function mustDelaySparePromotion(info: ClusterInfo): boolean {
  const { membership } = info;
  return membership !== undefined && wouldRaiseQuorum(totalVotes(membership)) && silentVoters(info).length > 0;
}

/** Replaces dead masters by spares, which are the standby masters of the setting `spareMasters`. */
export class DeadMasterReplacer {
  readonly #options: DeadMasterReplacerOptions;
  /** Maps a spare's address to the time at which the spare last polled. */
  readonly #askedMs = new Map<string, TimeMs>();
  /** Maps the address of a spare or a dead master to the time at which this master last added or removed it. */
  readonly #triedMs = new Map<string, TimeMs>();

  constructor(options: DeadMasterReplacerOptions) {
    this.#options = options;
  }

  /**
   * Records that the spare at this address is running and waiting. The record only decides which spare is tried first.
   */
  onAsked(raftAddress: string): void {
    if (this.#options.spares.includes(raftAddress)) this.#askedMs.set(raftAddress, this.#options.env.now());
  }

  list(): SpareMasterState[] {
    const { voters, nonVotings } = this.#options.store.membership() ?? {};
    return this.#options.spares.map((raftAddress) => {
      if ([...(voters?.values() ?? [])].includes(raftAddress)) return { raftAddress, state: "voter" };
      if ([...(nonVotings?.values() ?? [])].includes(raftAddress)) return { raftAddress, state: "joining" };
      return { raftAddress, state: this.#isRecent(this.#askedMs, raftAddress, RUNNING_MS) ? "ready" : "silent" };
    });
  }

  /** On the leader: describes what the replacement of a master waits for, or returns "" if nothing is pending. */
  waiting(): string {
    const info = this.#options.store.info();
    if (!info.isLeader || this.#options.spares.length === 0) return "";
    const dead = deadMaster(info, this.#options);
    const texts = dead === undefined ? [] : [dead.why];
    for (const [replicaId, raftAddress] of info.membership?.nonVotings ?? []) {
      const silent = silentVoters(info).join(", ");
      if (!isCaughtUp(info, replicaId)) texts.push(`waiting for the master at ${raftAddress} to start and catch up`);
      else if (mustDelaySparePromotion(info))
        texts.push(`${raftAddress} becomes a voter when master ${silent} is back or removed`);
    }
    if (dead === undefined) return texts.join("; ");
    const whyNot = whyMasterReplacementIsBlocked(this.#options.store);
    if (whyNot !== "") texts.push(whyNot);
    else if (texts.length === 1 && nextSpareMasterStep(info, this.#options) === undefined)
      texts.push("no spare is free");
    return texts.join("; ");
  }

  /**
   * On the leader: takes the next step in replacing a dead master, and promotes a new master that has caught up. The
   * promotion also applies to a master that an operator has added.
   */
  async advance(): Promise<void> {
    const { store, spares } = this.#options;
    await this.#replace();
    await promoteCaughtUpMaster(
      store,
      (info, raftAddress) => !(spares.includes(raftAddress) && mustDelaySparePromotion(info)),
    );
  }

  #isRecent(times: ReadonlyMap<string, TimeMs>, raftAddress: string, withinMs: number): boolean {
    return this.#options.env.now() - (times.get(raftAddress) ?? Number.NEGATIVE_INFINITY) < withinMs;
  }

  /** Adds a spare or removes a master, if that is due. A failure is retried in the next cycle. */
  async #replace(): Promise<void> {
    const { env, store, ...rules } = this.#options;
    if (rules.spares.length === 0 || whyMasterReplacementIsBlocked(store) !== "") return;
    const running = rules.spares.filter(
      (at) => this.#isRecent(this.#askedMs, at, RUNNING_MS) && !this.#isRecent(this.#triedMs, at, RETRY_MS),
    );
    const successorId = store.view().masterReplacement?.newId;
    const step = nextSpareMasterStep(store.info(), {
      ...rules,
      running,
      tried: [...this.#triedMs.keys()],
      successorId,
    });
    if (step === undefined) return;
    const { kind, raftAddress, why } = step;
    try {
      const { replicaId } = await (kind === "add" ? addMaster : removeMaster)(store, raftAddress);
      this.#triedMs.set(raftAddress, env.now());
      const text = `${kind === "add" ? "spare " : ""}master ${replicaId} at ${raftAddress}: ${why}`;
      const event = kind === "add" ? "masters.added" : "masters.removed";
      const base = { kind: "appendEvent", severity: "warning", event, subject: "" } as const;
      await store.commit({ ...base, text, atMs: env.wallClockMs() });
    } catch (error) {
      env.logger.debug({ error: errorText(error), ...step }, "a dead master is not replaced yet");
    }
  }
}
