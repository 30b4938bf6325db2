/**
 * A fast path that passes heartbeats and their responses to the Raft core immediately, without waiting for a turn, the
 * engine's batched pass over its replicas (turn.ts). In a busy shard, heartbeats and their responses are most of the
 * messages. Handling such a message rarely needs more than sending one further message. Any other resulting work is
 * done in a turn. If the replica is already scheduled for a turn, its heartbeats wait for that turn too, so that no
 * message overtakes an earlier message.
 */
import { errorText } from "../../shared/errors.js";
import { type Message, MessageType } from "../../shared/raft/message.js";
import type { TimeMs } from "../../shared/types/ids.js";
import type { QuiescenceHostWatch } from "./quiesce/host-watch.js";
import type { Replica } from "./replica/replica.js";
import type { StallDetector } from "./stall-detector.js";

/** The parts of the engine that are needed to handle heartbeats on the fast path, without waiting for a turn. */
export interface HeartbeatFastPathDeps {
  readonly hosts: QuiescenceHostWatch;
  readonly stall: StallDetector;
  /** Schedules the replica for the engine's next turn, its batched pass over replicas (engine/turn.ts). */
  ready(replica: Replica): void;
  /**
   * Called after the replica has handled a message or an expired deadline on the fast path. The replica's deadline has
   * changed, and its messages must be flushed.
   */
  settled(replica: Replica): void;
}

/** Passes heartbeats and their responses to the Raft core immediately, instead of queuing them for the engine. */
export class HeartbeatFastPath {
  readonly #deps: HeartbeatFastPathDeps;
  /**
   * Election deadlines that were already extended because this process stalled. They are not extended again: on a host
   * that is starved of CPU time every deadline expires during a stall, and no shard would ever elect a leader.
   */
  readonly #excused = new WeakMap<Replica, TimeMs>();

  constructor(deps: HeartbeatFastPathDeps) {
    this.#deps = deps;
  }

  /**
   * Passes a heartbeat or its response directly to the Raft core, and likewise the messages that accompany them:
   * LeaseAsk, LeaseGrant and MemoryReport. Returns false if the message must instead be queued for the engine's next
   * turn.
   */
  take(replica: Replica, message: Message, nowMs: TimeMs): boolean {
    if (!isBeat(message) || replica.scheduled || replica.raft.quiesced) return false;
    try {
      replica.raft.receive(message, nowMs);
      this.#settle(replica);
    } catch (error) {
      replica.fence(errorText(error));
    }
    return true;
  }

  /**
   * Handles an expired deadline of the Raft core. A leader sends its heartbeats immediately; anything else is left to
   * the engine's next turn.
   */
  tick(replica: Replica, nowMs: TimeMs): void {
    if (replica.scheduled) return;
    if (replica.raft.role !== "leader") {
      this.#deps.ready(replica);
      return;
    }
    try {
      this.tickCore(replica, nowMs);
      this.#settle(replica);
    } catch (error) {
      replica.fence(errorText(error));
    }
  }

  tickCore(replica: Replica, nowMs: TimeMs): void {
    const { raft, electionTimeoutMs } = replica;
    const { deadlineMs } = raft;
    if (deadlineMs > nowMs) return;
    if (raft.role === "leader" && this.#deps.hosts.tryQuiesce(replica, nowMs)) return;
    const wasExcused = this.#excused.get(replica) === deadlineMs;
    const isExcused = !wasExcused && this.#deps.stall.excuses(deadlineMs, electionTimeoutMs);
    if (isExcused) raft.yieldElection(nowMs);
    if (raft.deadlineMs <= nowMs) raft.tick(nowMs);
    if (isExcused || wasExcused) this.#excused.set(replica, raft.deadlineMs);
  }

  #settle(replica: Replica): void {
    replica.sendReady();
    if (replica.raft.hasOutput) this.#deps.ready(replica);
    this.#deps.settled(replica);
  }
}

function isBeat({ type }: Message): boolean {
  if (type === MessageType.Heartbeat || type === MessageType.HeartbeatResp) return true;
  return type === MessageType.LeaseAsk || type === MessageType.LeaseGrant || type === MessageType.MemoryReport;
}
