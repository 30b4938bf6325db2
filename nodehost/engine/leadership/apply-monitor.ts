/**
 * Finds the replicas of this host that do not keep up with applying their committed entries, and moves their
 * leaderships away. Raft does not notice such replicas, because they keep sending heartbeats and acknowledging entries.
 * This works without a master.
 *
 * If a replica makes no progress on its committed entries, or often applies them late, it asks the other voters for
 * their progress. The answers are compared in applying/diagnosis.ts. A replica also asks the other voters when its
 * state machine is damaged (applying/healthy-voters.ts), or when it is not ready to lead (applying/willing-successors.ts).
 * Healthy replicas send nothing, and the queries do not wake a quiesced shard.
 */

import { type ApplyQueryMessage, type ApplyRespMessage, HostMessageType } from "../../../shared/raft/message.js";
import type { ShardId, TimeMs } from "../../../shared/types/ids.js";
import type { ApplyTrouble } from "../../../shared/types/replica-report.js";
import type { StateMachineCorruption } from "../../rsm/index.js";
import type { Hello } from "../../transport/port.js";
import { ApplyDiagnosis, type ApplyMeasurements } from "../applying/diagnosis.js";
import { HealthyVoters } from "../applying/healthy-voters.js";
import { WillingSuccessors } from "../applying/willing-successors.js";
import type { Replica, ReplicaEngineDeps } from "../replica/replica.js";

const POLL_MS = 500;
/**
 * Pause between two attempts to transfer a leadership, in election timeouts. The shard accepts no proposal during an
 * attempt.
 */
const RETRY_TIMEOUTS = 10;
/**
 * After a replica has given up its leadership for being slow, it waits this long before it offers to lead again. The
 * wait doubles with each repetition. Without the wait, if the load of leading is what makes a replica slow, the
 * leadership would keep rotating between the replicas.
 */
const LEADER_BACKOFF_MS = 60_000;
const LEADER_BACKOFF_MS_MAX = 3_600_000;
/**
 * Clients cannot reach a host that is still starting its replicas, so the leaders on that host look for another voter
 * to take over. Only this many leaders do so at a time. Without the limit, in a cold start with thousands of shards,
 * their progress queries would slow the start, and the first host to finish starting would get every leader.
 */
const OPENING_CASES_MAX = 32;
/**
 * If no replica has started for this long, the host's startup may not finish soon. The limit `OPENING_CASES_MAX` then
 * no longer applies, so that all leaders on the host may look for a successor.
 */
const OPENING_STALLED_MS = 5_000;

interface Case {
  readonly diagnosis: ApplyDiagnosis;
  /** Set once the state machine is damaged. This tracker is then used instead of `diagnosis`. */
  damaged?: HealthyVoters;
  unready?: WillingSuccessors | undefined;
  nextHandOverMs: TimeMs;
}

/**
 * Finds the replicas of this host that do not keep up with applying their entries, and moves their leaderships away.
 */
export class ApplyMonitor {
  /** True until clients can reach this host. */
  isOpening = false;
  readonly #deps: ReplicaEngineDeps;
  readonly #replicas: ReadonlyMap<ShardId, Replica>;
  readonly #cases = new Map<Replica, Case>();
  readonly #backoffs = new WeakMap<Replica, { readonly forMs: number; readonly untilMs: TimeMs }>();
  #polledMs: TimeMs = Number.NEGATIVE_INFINITY;
  #steps = 0;
  #lastStartMs: TimeMs = 0;

  constructor(deps: ReplicaEngineDeps, replicas: ReadonlyMap<ShardId, Replica>) {
    this.#deps = deps;
    this.#replicas = replicas;
  }

  /** Must be called for every replica that starts. */
  started(): void {
    this.#lastStartMs = this.#runningMs(this.#deps.env.now());
  }

  /**
   * Checks the replicas; called on the host's tick. `steps` counts how often the engine has processed any replica.
   * While `steps` does not change, the host is idle. The monitor then does not look for more replicas to watch, unless
   * the host is still starting.
   */
  tick(nowMs: TimeMs, steps: number): void {
    if (nowMs - this.#polledMs < POLL_MS) return;
    this.#polledMs = nowMs;
    if (steps !== this.#steps || this.isOpening) this.#openCases(nowMs);
    this.#steps = steps;
    let hasAsked = false;
    for (const [replica, open] of this.#cases) hasAsked = this.#poll(replica, open, nowMs) || hasAsked;
    if (hasAsked) this.#deps.transport.flush();
  }

  #openCases(nowMs: TimeMs): void {
    const isStalled = this.#runningMs(nowMs) - this.#lastStartMs >= OPENING_STALLED_MS;
    for (const replica of this.#replicas.values()) {
      const mayAsk = isStalled || this.#cases.size < OPENING_CASES_MAX || replica.rsm.isUnchecked === true;
      if (!(isSuspect(replica, nowMs) || (mayAsk && this.#isUnready(replica))) || this.#cases.has(replica)) continue;
      this.#cases.set(replica, { diagnosis: new ApplyDiagnosis(), nextHandOverMs: 0 });
    }
  }

  /**
   * Answers another voter's query about the apply progress of `replica`. A damaged replica does not answer, because an
   * answer would count as evidence of a healthy voter that can serve better. The caller flushes the transport, once for
   * all queries that arrived in one network frame.
   */
  onQuery(replica: Replica, from: Hello, query: ApplyQueryMessage): void {
    if (!replica.serving || replica.rsm.damage !== undefined) return;
    const { env, transport } = this.#deps;
    const nowMs = env.now();
    const isBackingOff = nowMs < (this.#backoffs.get(replica)?.untilMs ?? 0);
    const isFit = !replica.avoidsLeadership && !replica.lacksRoom && replica.rsm.isSnapshotting !== true;
    transport.send(from.hostId, {
      ...header(replica, query.from),
      type: HostMessageType.ApplyResp,
      applied: replica.rsm.applied,
      delayMs: Math.round(replica.applyDelay?.peakDelayMs(nowMs) ?? 0),
      mayLead: isFit && !isBackingOff && !this.isOpening && replica.rsm.isUnchecked !== true,
    });
  }

  /**
   * Records another voter's answer to a progress query of `replica`. Answers from another lineage are ignored, because
   * their indexes belong to a different log.
   */
  onAnswer(replica: Replica, answer: ApplyRespMessage): void {
    const { voters, lineage } = replica.raft.membership;
    if (!voters.has(answer.from) || answer.lineage !== lineage) return;
    const open = this.#cases.get(replica);
    const runningMs = this.#runningMs(this.#deps.env.now());
    (open?.damaged ?? open?.diagnosis)?.onAnswer(answer.from, answer, runningMs);
    open?.unready?.onAnswer(answer.from, answer, runningMs);
  }

  /** Re-evaluates a suspect replica and acts on the result. Returns true if it has sent queries to the other voters. */
  #poll(replica: Replica, open: Case, nowMs: TimeMs): boolean {
    const { diagnosis } = open;
    this.#pollUnready(replica, open, nowMs);
    if (!replica.serving) {
      this.#cases.delete(replica);
      return false;
    }
    const { damage } = replica.rsm;
    if (damage !== undefined) {
      this.#pollDamaged(replica, open, damage, nowMs);
      this.#ask(replica);
      return true;
    }
    const symptoms = symptomsOf(replica, nowMs);
    diagnosis.update(symptoms, this.#runningMs(nowMs));
    const { kind } = diagnosis;
    if (kind !== replica.trouble?.kind) {
      const { applied, lastIndex } = symptoms;
      const canRestart = replica.rsm.isReplaceable === true;
      this.#tell(replica, kind && { kind, index: applied + 1, lastIndex, canRestart });
    }
    if (kind !== undefined && symptoms.isLeader && nowMs >= open.nextHandOverMs)
      this.#handOver(replica, open, symptoms);
    const asks = diagnosis.needsEvidence || open.unready !== undefined;
    if (asks) this.#ask(replica);
    else if (!isSuspect(replica, nowMs)) this.#cases.delete(replica);
    return asks;
  }

  /**
   * True if the replica should let another voter lead: its data is not checked yet after a crash, or its host is still
   * starting. A starting host counts as a reason only for leaders, because such a host may have thousands of followers,
   * which would all send queries.
   */
  #isUnready({ rsm, raft }: Replica): boolean {
    return rsm.isUnchecked === true || (this.isOpening && raft.role === "leader");
  }

  #pollUnready(replica: Replica, open: Case, nowMs: TimeMs): void {
    const { rsm } = replica;
    const lasts = (): boolean => replica.serving && this.#isUnready(replica);
    open.unready = lasts() ? (open.unready ?? new WillingSuccessors(rsm.applied)) : undefined;
    const successors = open.unready?.poll(rsm.applied, this.#runningMs(nowMs)) ?? [];
    replica.deferToReady(successors.length > 0);
    if (successors.length === 0 || replica.raft.role !== "leader" || nowMs < open.nextHandOverMs) return;
    open.nextHandOverMs = nowMs + RETRY_TIMEOUTS * replica.electionTimeoutMs;
    this.#deps.handovers.begin(replica, {
      lasts,
      successors,
      stepsDown: false,
      what: this.isOpening ? "is on a host that is still starting" : "is not checked yet after a crash",
    });
  }

  #pollDamaged(replica: Replica, open: Case, damage: StateMachineCorruption, nowMs: TimeMs): void {
    const { shardId, replicaId, raft, rsm, trouble } = replica;
    open.damaged ??= new HealthyVoters(rsm.applied, this.#runningMs(nowMs));
    open.damaged.poll(damage, rsm.applied, this.#runningMs(nowMs));
    if (damage.verdict === "undecided") return;
    const isHalted = rsm.isHalted === true;
    const servesOn = damage.verdict === "servesOn" && !isHalted;
    const index = rsm.applied + (isHalted ? 1 : 0);
    if (trouble?.servesOn !== servesOn) {
      replica.setTrouble({
        kind: "damaged",
        index,
        lastIndex: index,
        canRestart: false,
        damage: damage.what,
        servesOn,
      });
      const what = servesOn
        ? "keeps serving, because no other voter is healthy"
        : "serves no more calls, and only votes";
      this.#deps.logger.warn({ shardId, replicaId }, `the damaged replica ${what}`);
    } else if (isHalted) {
      // The replica may have stopped serving calls first, and its state machine may have halted only later. Call
      // `setTrouble` again, which fails the requests of remote callers that still wait for the state machine.
      replica.setTrouble(trouble);
    }
    if (servesOn || raft.role !== "leader" || nowMs < open.nextHandOverMs) return;
    open.nextHandOverMs = nowMs + RETRY_TIMEOUTS * replica.electionTimeoutMs;
    const healthy = open.damaged.successors();
    // Without a healthy voter, try every voter: a leader whose state machine has halted serves nothing, so even a
    // damaged voter does better. A voter that has halted too refuses the leadership.
    const successors = healthy.length > 0 ? healthy : [...raft.membership.voters.keys()];
    this.#deps.handovers.begin(replica, { lasts: () => replica.yields, successors, stepsDown: healthy.length > 0 });
  }

  #tell(replica: Replica, trouble: ApplyTrouble | undefined): void {
    const { shardId, replicaId } = replica;
    const { logger } = this.#deps;
    replica.setTrouble(trouble);
    if (trouble === undefined) logger.info({ shardId, replicaId }, "the replica keeps up with its shard again");
    else logger.warn({ shardId, replicaId, waiting: replica.waiting }, "the replica does not keep up with its shard");
  }

  #handOver(replica: Replica, open: Case, symptoms: ApplyMeasurements): void {
    const successors = open.diagnosis.successors(symptoms);
    if (successors.length === 0) return;
    const { kind } = open.diagnosis;
    const nowMs = this.#deps.env.now();
    open.nextHandOverMs = nowMs + RETRY_TIMEOUTS * replica.electionTimeoutMs;
    if (kind === "slow") {
      const last = this.#backoffs.get(replica);
      const isRepeated = last !== undefined && nowMs < last.untilMs + LEADER_BACKOFF_MS_MAX;
      const forMs = isRepeated ? Math.min(2 * last.forMs, LEADER_BACKOFF_MS_MAX) : LEADER_BACKOFF_MS;
      this.#backoffs.set(replica, { forMs, untilMs: nowMs + forMs });
    }
    const lasts = (): boolean => replica.trouble !== undefined;
    this.#deps.handovers.begin(replica, { lasts, successors, stepsDown: kind !== "slow" });
  }

  #ask(replica: Replica): void {
    const { transport } = this.#deps;
    for (const [to, target] of replica.raft.membership.voters) {
      if (to === replica.replicaId) continue;
      // Two followers may have no connection yet. Skip such a voter, and let `beat` connect to it for the next query.
      if (transport.peerAt?.(target) === undefined) transport.beat(target);
      else transport.send(target, { ...header(replica, to), type: HostMessageType.ApplyQuery });
    }
  }

  /**
   * The current time minus all time for which the process was stalled. An update cannot finish during a stall, so that
   * time must not count against the state machine.
   */
  #runningMs(nowMs: TimeMs): TimeMs {
    return nowMs - this.#deps.lostMs();
  }
}

function isSuspect({ raft, rsm, applyDelay }: Replica, nowMs: TimeMs): boolean {
  return raft.commit > rsm.applied || rsm.damage !== undefined || applyDelay?.isOftenLate(nowMs) === true;
}

function symptomsOf({ raft, rsm, applyDelay, lacksRoom, isHoldingBack }: Replica, nowMs: TimeMs): ApplyMeasurements {
  return {
    applied: rsm.applied,
    lastIndex: Math.max(rsm.applied + 1, rsm.updatingTo ?? 0),
    isBehind: raft.commit > rsm.applied && !lacksRoom,
    isSnapshotting: rsm.isSnapshotting === true,
    isLeader: raft.role === "leader",
    isHoldingBack,
    delayMs: applyDelay?.delayMs(nowMs) ?? 0,
    isOftenLate: applyDelay?.isOftenLate(nowMs) === true,
    sinceLateMs: nowMs - (applyDelay?.lastLateMs ?? Number.NEGATIVE_INFINITY),
  };
}

function header({ shardId, replicaId, raft }: Replica, to: number): Omit<ApplyQueryMessage, "type"> {
  return { shardId, from: replicaId, to, term: raft.term, lineage: raft.membership.lineage };
}
