/**
 * Summarizes the recent and open operations that add a replica, and what they show about their target hosts. Operations
 * are replicated state, so a new leading master knows them, too. The summary is built at most once per planning pass.
 */

import type { HostId, ShardId } from "../../../shared/types/ids.js";
import type { SnapshotTransferProgress } from "../../../shared/types/replica-report.js";
import { type Operation, stepTargetOf } from "../../db/index.js";
import type { CurrentReports } from "../../detect/index.js";
import type { PlanView } from "./types.js";

/** An operation that adds a replica. */
export interface ReplicaAddition {
  readonly operation: Operation;
  readonly to: HostId;
  /** The time since the operation began. */
  readonly ageMs: number;
  /** The time since the operation ended, or 0 while the operation is open. */
  readonly endedMs: number;
}

/** A snapshot transfer in flight. */
interface Stream extends SnapshotTransferProgress {
  readonly shardId: ShardId;
  readonly from: HostId;
  readonly to: HostId;
}

/**
 * The speed of a finished transfer. `tookMs` is the duration of the whole operation that added the replica, so it
 * includes the steps before and after the transfer.
 */
interface Sample {
  readonly to: HostId;
  readonly tookMs: number;
  readonly bytesPerSecond: number;
}

/**
 * How long a finished transfer counts as evidence of its host's speed, as a multiple of `downMs`. The evidence expires
 * because the speed changes with the load.
 */
const SAMPLE_AGE = 6;
/** How long a host is avoided as a target after the first failed transfer to it, as a multiple of `downMs`. */
const AVOIDED_FIRST = 4;

/** A summary of the recent and open operations that add a replica, and of what they show about their target hosts. */
export class ReplicaAdditions {
  readonly streams: Stream[] = [];
  readonly samples: Sample[] = [];
  /**
   * The hosts to which a transfer has recently failed, each with the note of the failed operation. Each further failure
   * doubles the time for which a host stays in this map.
   */
  readonly badTargets = new Map<HostId, string>();
  /** For each host, the time since a transfer to it last succeeded. */
  readonly lastDoneMs = new Map<HostId, number>();
  readonly #byShard = new Map<ShardId, ReplicaAddition[]>();

  constructor(view: PlanView, current: CurrentReports) {
    const { db, config, wallClockMs } = view;
    const { downMs, failCoolMaxMs } = config.timing;
    const failures = new Map<HostId, ReplicaAddition & { readonly count: number }>();
    for (const operation of [...db.history, ...db.operations.values()]) {
      const { state, shardId, createdAtMs, updatedAtMs } = operation;
      const to = stepTargetOf(operation, "join")?.hostId;
      const [ageMs, endedMs] = [wallClockMs - createdAtMs, state === "open" ? 0 : wallClockMs - updatedAtMs];
      if (to === undefined || endedMs < 0 || endedMs > failCoolMaxMs) continue;
      const copy = { operation, to, ageMs, endedMs };
      this.#byShard.set(shardId, [...this.of(shardId), copy]);
      if (state === "open") this.#noteStream(current, copy);
      if (state === "done" && endedMs <= SAMPLE_AGE * downMs) this.#noteSample(view, copy);
      if (state === "done") this.lastDoneMs.set(to, endedMs);
      if (state !== "failed") continue;
      const last = failures.get(to);
      // Transfers that ran concurrently failed for the same reason, so they count as one failure.
      failures.set(to, { count: last === undefined ? 1 : last.count + Number(ageMs <= last.endedMs), ...copy });
    }
    for (const [hostId, { count, endedMs, operation }] of failures) {
      if (endedMs < downMs * AVOIDED_FIRST * 2 ** (count - 1)) this.badTargets.set(hostId, operation.note);
    }
  }

  #noteStream(current: CurrentReports, { operation, to }: ReplicaAddition): void {
    const { shardId } = operation;
    const leader = current.leaderOf(shardId);
    const newMember = stepTargetOf(operation, "join")?.replicaId;
    const copy = leader?.info.progress.find(({ replicaId }) => replicaId === newMember)?.copy;
    if (leader !== undefined && copy?.sentBytes) this.streams.push({ shardId, from: leader.hostId, to, ...copy });
  }

  #noteSample({ reports, config }: PlanView, { operation, to, ageMs, endedMs }: ReplicaAddition): void {
    if (stepTargetOf(operation, "addWitness") !== undefined) return;
    const sizeBytes = reports.lastLeaderOf(operation.shardId)?.info.load?.sizeBytes ?? 0;
    const tookMs = Math.max(config.timing.reportIntervalMs, ageMs - endedMs);
    this.samples.push({ to, tookMs, bytesPerSecond: (1_000 * sizeBytes) / tookMs });
  }

  /** Returns the shard's additions that are open, or have ended in any state within the last `failCoolMaxMs`. */
  of(shardId: ShardId): readonly ReplicaAddition[] {
    return this.#byShard.get(shardId) ?? [];
  }
}
