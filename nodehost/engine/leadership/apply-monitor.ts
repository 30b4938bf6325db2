/**
 * Finds the replicas of this host that do not keep up with applying their committed entries, and moves their
 * leaderships away. Raft does not notice such replicas, because they keep sending heartbeats and acknowledging entries.
 * This works without a master.
 *
 * If a replica makes no progress on its committed entries, or often applies them late, it asks the other voters for
 * their progress. The answers are compared in applying/diagnosis.ts. A replica also asks the other voters when its
 * state machine is damaged (applying/healthy-voters.ts), or when it is not ready to serve (unready-replicas.ts).
 * Healthy replicas send nothing, and the queries do not wake a quiesced shard.
 */

import { type ApplyQueryMessage, type ApplyRespMessage, HostMessageType } from "../../../shared/raft/message.js";
import type { ShardId, TimeMs } from "../../../shared/types/ids.js";
import type { ApplyTrouble } from "../../../shared/types/replica-report.js";
import type { StateMachineCorruption } from "../../rsm/index.js";
import type { Hello } from "../../transport/port.js";
import { ApplyDiagnosis, type ApplyMeasurements } from "../applying/diagnosis.js";
import { HealthyVoters } from "../applying/healthy-voters.js";
import type { Replica, ReplicaEngineDeps } from "../replica/replica.js";
import { applyHeaderOf, askVoters } from "./apply-queries.js";
import { HANDOVER_RETRY_TIMEOUTS, UnreadyReplicas } from "./unready-replicas.js";

const POLL_MS = 500;
/**
 * After a replica has given up its leadership for being slow, it waits this long before it offers to lead again. The
 * wait doubles with each repetition. Without the wait, if the load of leading is what makes a replica slow, the
 * leadership would keep rotating between the replicas.
 */
const LEADER_BACKOFF_MS = 60_000;
const LEADER_BACKOFF_MS_MAX = 3_600_000;
/**
 * The delay that a replica reports until it has caught up. Its measured delay begins at 0 whatever its backlog, so that
 * busy voters would take themselves for slow, and stop offering to serve in its place.
 */
const CATCHING_UP_DELAY_MS = 3_600_000;

interface Case {
  readonly diagnosis: ApplyDiagnosis;
  /** Set once the state machine is damaged. This tracker is then used instead of `diagnosis`. */
  damaged?: HealthyVoters;
  nextHandOverMs: TimeMs;
}

/**
 * Finds the replicas of this host that do not keep up with applying their entries, and moves their leaderships away.
 */
export class ApplyMonitor {
  readonly #deps: ReplicaEngineDeps;
  readonly #replicas: ReadonlyMap<ShardId, Replica>;
  readonly #unready: UnreadyReplicas;
  readonly #cases = new Map<Replica, Case>();
  readonly #backoffs = new WeakMap<Replica, { readonly forMs: number; readonly untilMs: TimeMs }>();
  #polledMs: TimeMs = Number.NEGATIVE_INFINITY;
  #steps = 0;

  constructor(deps: ReplicaEngineDeps, replicas: ReadonlyMap<ShardId, Replica>) {
    this.#deps = deps;
    this.#replicas = replicas;
    this.#unready = new UnreadyReplicas(deps, replicas);
  }

  /** True until clients can reach this host. */
  get isOpening(): boolean {
    return this.#unready.isOpening;
  }

  set isOpening(isOpening: boolean) {
    this.#unready.isOpening = isOpening;
  }

  /** Must be called for every replica that starts. */
  started(): void {
    this.#unready.started();
  }

  /** Must be called when a replica begins to receive a snapshot. */
  needsSnapshot(replica: Replica): void {
    this.#unready.needsSnapshot(replica);
  }

  /**
   * Checks the replicas; called on the host's tick. `steps` counts how often the engine has processed any replica.
   * While `steps` does not change, the host is idle. The monitor then does not look for more replicas to watch.
   */
  tick(nowMs: TimeMs, steps: number): void {
    this.#unready.tick();
    if (nowMs - this.#polledMs < POLL_MS) return;
    this.#polledMs = nowMs;
    if (steps !== this.#steps) this.#openCases(nowMs);
    this.#steps = steps;
    let hasAsked = false;
    for (const [replica, open] of this.#cases) hasAsked = this.#poll(replica, open, nowMs) || hasAsked;
    if (hasAsked) this.#deps.transport.flush();
  }

  #openCases(nowMs: TimeMs): void {
    for (const replica of this.#replicas.values()) {
      if (!isSuspect(replica, nowMs) || this.#cases.has(replica)) continue;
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
      ...applyHeaderOf(replica, query.from),
      type: HostMessageType.ApplyResp,
      applied: replica.rsm.applied,
      delayMs: replica.isCatchingUp ? CATCHING_UP_DELAY_MS : Math.round(replica.applyDelay?.peakDelayMs(nowMs) ?? 0),
      mayLead: isFit && !isBackingOff && !this.isOpening && replica.whyUnready === "",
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
    this.#unready.onAnswer(replica, answer);
  }

  /** Re-evaluates a suspect replica and acts on the result. Returns true if it has sent queries to the other voters. */
  #poll(replica: Replica, open: Case, nowMs: TimeMs): boolean {
    const { diagnosis } = open;
    if (!replica.serving) {
      this.#cases.delete(replica);
      return false;
    }
    const { damage } = replica.rsm;
    if (damage !== undefined) {
      this.#pollDamaged(replica, open, damage, nowMs);
      askVoters(replica, this.#deps);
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
    const asks = diagnosis.needsEvidence;
    if (asks) askVoters(replica, this.#deps);
    else if (!isSuspect(replica, nowMs)) this.#cases.delete(replica);
    return asks;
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
    open.nextHandOverMs = nowMs + HANDOVER_RETRY_TIMEOUTS * replica.electionTimeoutMs;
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
    open.nextHandOverMs = nowMs + HANDOVER_RETRY_TIMEOUTS * replica.electionTimeoutMs;
    if (kind === "slow") {
      const last = this.#backoffs.get(replica);
      const isRepeated = last !== undefined && nowMs < last.untilMs + LEADER_BACKOFF_MS_MAX;
      const forMs = isRepeated ? Math.min(2 * last.forMs, LEADER_BACKOFF_MS_MAX) : LEADER_BACKOFF_MS;
      this.#backoffs.set(replica, { forMs, untilMs: nowMs + forMs });
    }
    const lasts = (): boolean => replica.trouble !== undefined;
    this.#deps.handovers.begin(replica, { lasts, successors, stepsDown: kind !== "slow" });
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
