/**
 * Sends the snapshots of one replica: the newest snapshot file, or a stream of the current state, which is read while
 * the state machine writes it. An on-disk state machine is always streamed. log-retention.ts keeps the entries that the
 * receiver needs after the snapshot.
 */

import { errorText, hasErrorCode, OpError } from "../../../shared/errors.js";
import { type SnapshotMeta, toWitnessSnapshotMeta } from "../../../shared/raft/message.js";
import type { Index, ReplicaId, TimeMs } from "../../../shared/types/ids.js";
import { memberAddressOf } from "../../../shared/types/membership.js";
import type { SnapshotTransferProgress } from "../../../shared/types/replica-report.js";
import type { ReplicaKey } from "../../logdb/port.js";
import type { RaftCore, SnapshotSendRequest } from "../../raft/types.js";
import { isCorruptionError } from "../../rsm/index.js";
import type { ReplicaStateMachine, SnapshotStream } from "../../rsm/types.js";
import type { SnapshotRange } from "../../transport/port.js";
import type { FullReplicaConfig } from "../ports/config.js";
import type { ReplicaDeps } from "../ports/ports.js";
import { isSystemBusyError } from "../snapshot-limits/send-slots.js";
import { SnapshotTransferMeter } from "../snapshot-limits/transfer-meter.js";
import { LogRetention } from "./log-retention.js";

/**
 * The longest pause, in election timeouts, before sending again to a receiver that had no disk space. The pause is
 * limited because a receiver that has space again must still wait for the pause to end.
 */
const DISK_FULL_TIMEOUTS_MAX = 8;

/** The part of a replica that its snapshots need. */
export interface SnapshottingReplica extends ReplicaKey {
  readonly config: FullReplicaConfig;
  readonly raft: RaftCore;
  readonly rsm: ReplicaStateMachine;
  readonly working: boolean;
  /** Schedules the replica for the engine's next turn, its batched pass over replicas (engine/turn.ts). */
  ready(): void;
}

interface Sending {
  index: Index;
  /** Size of the snapshot; 0 if unknown. */
  totalBytes: number;
  readonly meter: SnapshotTransferMeter;
}

/** A pause in sending snapshots to one receiver, because it had no disk space or the local state machine is damaged. */
interface Backoff {
  readonly timeouts: number;
  readonly untilMs: TimeMs;
}

interface Source extends Omit<SnapshotStream, "chunks"> {
  /** The snapshot's bytes: a stream or, for a file, a range that can be read again from any position. */
  readonly chunks: AsyncIterable<Uint8Array> | SnapshotRange;
}

/** The snapshot for a witness: only the index, the term and the membership. */
function nothingOf(newest: SnapshotMeta): Source {
  return { meta: toWitnessSnapshotMeta(newest), chunks: noChunks(), close: async () => {} };
}

async function* noChunks(): AsyncGenerator<Uint8Array> {}

/** What a `SnapshotOutbox` gets from its owner: a signal that aborts its transfers, and a callback for damage. */
export interface SnapshotOutboxHooks {
  readonly signal: AbortSignal;
  /** Called if the snapshot file is damaged. */
  readonly damaged: (meta: SnapshotMeta, why: string) => void;
}

/** Sends the snapshots of one replica to the members that need them, with at most one transfer per receiver. */
export class SnapshotOutbox {
  readonly pins: LogRetention;
  readonly #replica: SnapshottingReplica;
  readonly #deps: ReplicaDeps;
  readonly #signal: AbortSignal;
  readonly #damaged: (meta: SnapshotMeta, why: string) => void;
  /** Transfers in progress. */
  readonly #sending = new Map<ReplicaId, Sending>();
  readonly #backoffs = new Map<ReplicaId, Backoff>();
  /** After a failure, the next transfer sends the file if it can, because only a file can be resumed. */
  #hasFailed = false;

  constructor(replica: SnapshottingReplica, deps: ReplicaDeps, hooks: SnapshotOutboxHooks) {
    this.#replica = replica;
    this.#deps = deps;
    this.#signal = hooks.signal;
    this.#damaged = hooks.damaged;
    const { shardId, replicaId } = replica;
    this.pins = new LogRetention({
      now: deps.env.now,
      status: () => replica.raft.status(),
      electionTimeoutMs: () => this.#electionTimeoutMs,
      onBehind: (to, why) =>
        deps.logger.warn(
          { shardId, replicaId, to, why },
          "the log is not kept any longer for a member that catches up",
        ),
    });
  }

  /**
   * Sends a snapshot, `newest` or a newer one, unless the receiver is already getting one or recently had no disk space
   * for one. Reports to the core how the stream ended. `isStale` asks for the current state instead of the file.
   */
  send(request: SnapshotSendRequest, newest: SnapshotMeta | undefined, isStale = false): void {
    const { to } = request;
    if (this.#sending.has(to)) return;
    const backoff = this.#backoffs.get(to);
    if (newest === undefined || (backoff !== undefined && this.#deps.env.now() < backoff.untilMs)) {
      this.#replica.raft.snapshotSent(to, 0, false);
      return;
    }
    this.#backoffs.delete(to);
    const sending: Sending = {
      index: newest.index,
      totalBytes: 0,
      meter: new SnapshotTransferMeter(this.#deps.env.now, this.#deps.sendRate),
    };
    this.#sending.set(to, sending);
    this.pins.sending(to, newest.index);
    const stream = (): Promise<void> => this.#stream(request, newest, sending, isStale && !this.#hasFailed);
    this.#deps.sendSlots.run(stream, this.#signal).then(
      () => {
        this.pins.sent(to);
        this.#ended(to, sending.index, true);
      },
      (error: unknown) => {
        this.pins.delete(to);
        const { damage, onDisk } = this.#replica.rsm;
        const isFull = hasErrorCode(error, "DL_ERR_DISK_FULL");
        if (isFull || damage !== undefined) this.#backOff(to, backoff);
        this.#failed(to, sending.index, error);
        // `#damaged` reports a damaged snapshot file. Skip the report for an on-disk state machine: it streams its own
        // data, so the damage is not in a snapshot file.
        if (isCorruptionError(error) && !onDisk) this.#damaged(newest, errorText(error));
      },
    );
  }

  get #electionTimeoutMs(): number {
    return this.#replica.config.electionTicks * this.#deps.rttMs;
  }

  #backOff(to: ReplicaId, last: Backoff | undefined): void {
    const timeouts = Math.min(2 * (last?.timeouts ?? 1), DISK_FULL_TIMEOUTS_MAX);
    this.#backoffs.set(to, { timeouts, untilMs: this.#deps.env.now() + timeouts * this.#electionTimeoutMs });
  }

  /** Progress of the transfer to this member; undefined if there is none. */
  progressTo(to: ReplicaId): SnapshotTransferProgress | undefined {
    const sending = this.#sending.get(to);
    return sending?.meter.progress(sending.totalBytes);
  }

  async #stream(request: SnapshotSendRequest, newest: SnapshotMeta, sending: Sending, isStale: boolean): Promise<void> {
    const { shardId, replicaId, raft } = this.#replica;
    const { to, term } = request;
    const { events, transport, logger } = this.#deps;
    const target = memberAddressOf(raft.membership, to);
    if (target === undefined) throw new OpError("DL_ERR_INVALID_TARGET", `replica ${to} is not a member`);
    const source = request.witness ? nothingOf(newest) : await this.#open(newest, true, isStale);
    try {
      const { meta, chunks } = source;
      this.pins.advance(to, meta.index);
      sending.index = meta.index;
      sending.totalBytes = meta.sizeBytes;
      const { lineage } = meta.membership;
      const header = { shardId, from: replicaId, to, term, lineage, snapshot: meta };
      events({ type: "snapshotSendStarted", shardId, replicaId, to, index: meta.index, why: "" });
      const beganMs = this.#deps.env.now();
      const { meter } = sending;
      const paced =
        Symbol.asyncIterator in chunks
          ? meter.count(chunks)
          : { from: (at: number) => meter.count(chunks.from(at), at) };
      // The size of a streamed snapshot is not known in advance.
      const totalBytes = meta.sizeBytes || undefined;
      const about = () => ({ shardId, replicaId, to, index: meta.index, ...meter.progress(0), totalBytes });
      meter.onProgress = () => logger.info(about(), "sending a snapshot, because the log lacks the member's entries");
      await transport.sendSnapshot(target, header, paced, this.#signal);
      logger.info(about(), "sent a snapshot");
      this.#deps.latency.sendSnapshot.observe(this.#deps.env.now() - beganMs);
    } finally {
      await source.close();
    }
  }

  /** Opens a complete snapshot that is read once, from its beginning. */
  async open(newest: SnapshotMeta): Promise<SnapshotStream> {
    const { meta, chunks, close } = await this.#open(newest, false);
    return { meta, chunks: Symbol.asyncIterator in chunks ? chunks : chunks.from(0), close };
  }

  /** Opens a complete snapshot: the file of `newest`, or the current state if that file is stale or has no data. */
  async #open(newest: SnapshotMeta, isUrgent: boolean, isStale = false): Promise<Source> {
    const { rsm } = this.#replica;
    if (rsm.onDisk || isStale) {
      const stream = await rsm.streamSnapshot(this.#signal, isUrgent);
      return { meta: stream.meta, chunks: stream.chunks, close: () => stream.close() };
    }
    const { snapshots } = this.#deps;
    const close = async (): Promise<void> => {};
    return { meta: newest, chunks: { from: (at) => snapshots.readFile(newest, at) }, close };
  }

  #failed(to: ReplicaId, index: Index, error: unknown): void {
    const { shardId, replicaId } = this.#replica;
    const why = errorText(error);
    // A busy receiver is normal while many shards are repaired, and the transfer is retried.
    const level = isSystemBusyError(error) ? "debug" : "warn";
    this.#deps.logger[level]({ shardId, replicaId, to, error: why }, "sending a snapshot failed");
    this.#ended(to, index, false, why);
  }

  #ended(to: ReplicaId, index: Index, ok: boolean, why = ""): void {
    const { shardId, replicaId, working, raft } = this.#replica;
    this.#sending.delete(to);
    this.#hasFailed = !ok;
    const type = ok ? "snapshotSendCompleted" : "snapshotSendAborted";
    this.#deps.events({ type, shardId, replicaId, to, index, why });
    if (!working) return;
    raft.snapshotSent(to, index, ok);
    this.#replica.ready();
  }
}
