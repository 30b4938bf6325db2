/**
 * Passes the evidence that another host has failed to the replicas whose leader it ran, so that they elect a successor
 * immediately (raft/succession.ts). The evidence is this host's own: the transport has seen the other process end, or
 * that host has fallen silent.
 *
 * A replica gets the evidence in its next step, after its inbox, because the leader's last message would otherwise make
 * it follow that leader again. Evidence is discarded if the host has been heard from by then.
 */
import type { Counter, Env } from "../../../shared/env/env.js";
import type { ReplicaId, ShardId, Target, TimeMs } from "../../../shared/types/ids.js";
import { memberAddressOf } from "../../../shared/types/membership.js";
import type { HostFailure, WatchedReplica } from "../quiesce/host-table.js";
import type { QuiescenceHostWatch } from "../quiesce/host-watch.js";

/**
 * Quiesced shards begin their elections in batches, so that thousands of them do not delay the shards that have
 * callers. A call or a message lets a quiesced shard skip the queue.
 */
const IDLE_BATCH = { shards: 64, everyMs: 10 };

/** The part of a replica that `Successions` needs. */
export interface SucceedingReplica extends Pick<WatchedReplica, "raft" | "serving" | "ready"> {
  /** True while evidence about the leader's host waits for the replica's next step. */
  hasEvidence: boolean;
}

/** The dependencies of `Successions`. */
export interface SuccessionsDeps {
  readonly env: Pick<Env, "timers" | "metrics" | "logger">;
  readonly hosts: Pick<QuiescenceHostWatch, "failureOf">;
  readonly replicas: ReadonlyMap<ShardId, SucceedingReplica>;
}

/** Starts the elections of the shards whose leader's host has failed, and aborts leader transfers to such a host. */
export class Successions {
  readonly #deps: SuccessionsDeps;
  readonly #total: Counter;
  readonly #afterSilence: Counter;

  constructor(deps: SuccessionsDeps) {
    this.#deps = deps;
    this.#total = deps.env.metrics.counter(
      "drumline_successions_total",
      "Replicas that lost their leader because its host had ended or fallen silent",
    );
    this.#afterSilence = deps.env.metrics.counter(
      "drumline_successions_after_silence_total",
      "Successions in which the leader's host fell silent without closing its connections",
    );
  }

  /** Called when the host at `target` has ended or fallen silent. */
  onHostFailed(target: Target, evidence: HostFailure): void {
    const idle: SucceedingReplica[] = [];
    let shards = 0;
    for (const replica of this.#deps.replicas.values()) {
      const { raft } = replica;
      if (raft.transferTarget !== 0) replica.ready();
      if (!replica.serving || replica.hasEvidence || raft.role !== "follower") continue;
      if (memberAddressOf(raft.membership, raft.leaderId) !== target) continue;
      replica.hasEvidence = true;
      shards += 1;
      if (raft.quiesced) idle.push(replica);
      else replica.ready();
    }
    if (shards === 0) return;
    this.#total.add(shards);
    if (evidence === "silent") this.#afterSilence.add(shards);
    this.#deps.env.logger.info({ target, evidence, shards }, "a host that led shards seems to have failed");
    this.#wake(idle);
  }

  #wake(idle: SucceedingReplica[]): void {
    for (const replica of idle.splice(0, IDLE_BATCH.shards)) if (replica.hasEvidence) replica.ready();
    if (idle.length > 0) this.#deps.env.timers.after(IDLE_BATCH.everyMs, () => this.#wake(idle));
  }

  /** Passes the waiting evidence to the replica's Raft core, if it still holds. */
  deliver(replica: SucceedingReplica, nowMs: TimeMs): void {
    replica.hasEvidence = false;
    const { leaderId } = replica.raft;
    if (this.#failureOf(replica, leaderId) !== undefined) replica.raft.memberFailed(leaderId, nowMs);
  }

  /** Aborts the replica's leader transfer if the target's process has ended, before or after the transfer began. */
  checkTransfer(replica: SucceedingReplica, nowMs: TimeMs): void {
    const { transferTarget } = replica.raft;
    if (this.#failureOf(replica, transferTarget) === "ended") replica.raft.memberFailed(transferTarget, nowMs);
  }

  #failureOf({ raft }: SucceedingReplica, member: ReplicaId): HostFailure | undefined {
    const target = memberAddressOf(raft.membership, member);
    return target === undefined ? undefined : this.#deps.hosts.failureOf(target);
  }
}
