/**
 * Decides whether the host has the capacity for a write; no other code does. It collects the replica's shortages of disk, log and memory
 * from the monitors, looks them up in the table in answer.ts, and acts on the result: it returns errors to callers,
 * transfers leaderships, and drops incoming entries.
 *
 * Invariant: the result affects only what is proposed. Replicas with different disks and heaps apply the same entries.
 */
import { assert, defined } from "../../../shared/assert.js";
import { pushOrCreate } from "../../../shared/collections/lazy-list.js";
import type { Counter, Gauge } from "../../../shared/env/env.js";
import { OpError } from "../../../shared/errors.js";
import { EntryType } from "../../../shared/raft/block.js";
import { MessageType, type WireMessage } from "../../../shared/raft/message.js";
import {
  type DeletionAwareStateMachine,
  HAS_FREE_PAGES,
  IS_DELETE_ONLY_COMMAND,
  type ShardWriteAdmission,
  type WriteRefusal,
} from "../../../shared/types/capacity.js";
import type { DiskReserveState, DiskSpaceState } from "../../../shared/types/disk-state.js";
import type { ShardId, TimeMs } from "../../../shared/types/ids.js";
import type { RequestState } from "../requests/requests.js";
import {
  type Answer,
  CAPACITY_SHORTAGE_POLICIES,
  type CapacityShortage,
  decideShortagePolicy,
  type WriterKind,
} from "./answer.js";
import { HeapMonitor } from "./heap-monitor.js";
import { LogMonitor } from "./log-monitor.js";
import { LogShrinker } from "./log-shrinker.js";
import type { CapacityGuardDeps, CapacityGuardReplica } from "./ports.js";
import { SnapshotSpace } from "./snapshot-space.js";
import { WriteBudget } from "./write-budget.js";

/**
 * The pause, in election timeouts, between two attempts to transfer the leadership of a shard that accepts only
 * deletions. A leader accepts no entry during an attempt, so without a pause nothing could be deleted when all disks
 * are full.
 */
const HANDOVER_PAUSE = 5;
/**
 * A follower that is dropping incoming entries still accepts the message that begins a leader's term, if the entries in
 * that message are at most this large. Without the first entry of the term, nothing could be committed or read.
 *
 * A follower drops entries in two cases: the disk of its log has space only for terms and votes (`logFull`), or the
 * follower keeps far more than its share of a long log (`overfillsLog`).
 */
const FIRST_ENTRY_BYTES_MAX = 4096;

/** Decides which writes the replicas of this host accept while disk, log or memory is short. */
export class CapacityGuard {
  readonly heap: HeapMonitor;
  readonly copies: SnapshotSpace;
  readonly shrinker: LogShrinker;
  readonly writes: WriteBudget;
  readonly #deps: CapacityGuardDeps;
  readonly #log: LogMonitor;
  readonly #diskGauge: Gauge;
  readonly #held: Counter;
  #wasDiskFull = false;
  #reserve: DiskReserveState = "whole";
  /**
   * The replicas that have refused an object write since the disk became full, each with the earliest time for its next
   * attempt to transfer its leadership.
   */
  readonly #refusing = new Map<CapacityGuardReplica, TimeMs>();
  /** The last "only deletions" error. It is reused, because every waiting task asks for it repeatedly. */
  #onlyDeletions: { readonly shardId: ShardId; readonly error: OpError } | undefined;

  constructor(deps: CapacityGuardDeps) {
    const { env, logDb, replicas } = deps;
    this.#deps = deps;
    this.heap = new HeapMonitor(deps);
    this.writes = new WriteBudget(this.heap);
    this.copies = new SnapshotSpace(deps.giveUp);
    this.#log = new LogMonitor({
      logDb,
      logger: env.logger,
      now: env.now,
      replica: (shardId) => replicas.get(shardId),
    });
    this.shrinker = new LogShrinker({
      env,
      logDb,
      running: (key) => this.#log.running(key),
      trimAll: () => this.#log.trimAll(),
    });
    this.#diskGauge = env.metrics.gauge("drumline_disk_full", "1 while the disk is full except for its reserve");
    this.#diskGauge.set(0);
    this.#held = env.metrics.counter("drumline_writes_held_total", "Writes that hit the limit on bytes in flight");
  }

  /** True while the log refuses proposals because its disk is full. */
  get isLogFull(): boolean {
    return this.#deps.wal.room !== "ample";
  }

  get isDiskFull(): boolean {
    return this.isLogFull || this.#reserve !== "whole";
  }

  /** Called after each poll of the disk. */
  setDisk(state: DiskSpaceState): void {
    if (state.reserve === "whole" && this.#reserve !== "whole") this.#refusing.clear();
    this.#reserve = state.reserve;
    for (const replica of this.#refusing.keys()) {
      if (!replica.working || !replica.lacksRoom) this.#refusing.delete(replica);
    }
    this.shrinker.check(state);
    this.copies.setFreeBytes(state.roomBytes);
  }

  /** Called on the host's tick. */
  tick(nowMs: TimeMs): void {
    this.#reportDisk();
    this.heap.tick(nowMs);
    this.#log.check();
    this.writes.wake();
  }

  answerOf(replica: CapacityGuardReplica, writer = writerKindOf(replica)): Answer {
    const shortages = this.#shortagesOf(replica);
    return decideShortagePolicy(shortages, writer, shortages.length > 0 && this.#refusing.has(replica));
  }

  /**
   * Returns the interface through which the objects of a running replica ask whether they may write. To objects, a shard
   * at its `maxBytes` is like one on a full host. It is no shortage, though, so reports do not show it.
   */
  of(shardId: ShardId): ShardWriteAdmission {
    const replica = defined(this.#deps.replicas.get(shardId), `the replica of shard ${shardId}`);
    return {
      accepts: () => {
        const { accepts } = this.answerOf(replica);
        return accepts === "all" && replica.limiter?.isFull() === true ? "deletions" : accepts;
      },
      refuse: () => {
        const answer = this.answerOf(replica);
        return (answer.accepts === "all" && replica.limiter?.sizeError()) || this.#refuse(replica, answer);
      },
      hasRoom: (bytes) => this.#hasRoom(replica, bytes),
      fitsInLog: (call, bytes, nowMs) => replica.admission.fitsInLog(call, 1, bytes, nowMs),
      reserveLog: (bytes) => replica.admission.reserveLog(0, bytes),
      wait: (resume) => this.writes.wait(replica, resume),
    };
  }

  /** Describes which writes the replica refuses and why, for reports. Undefined if it accepts all writes. */
  refusalOf(replica: CapacityGuardReplica): WriteRefusal | undefined {
    const answer = this.answerOf(replica);
    if (answer.accepts === "all") return undefined;
    const { accepts, shortage, takesEntries } = answer;
    const { cause } = CAPACITY_SHORTAGE_POLICIES[shortage];
    return { accepts, cause, peerId: cause === "heap" ? (this.heap.fullOf(replica)?.peerId ?? "") : "", takesEntries };
  }

  /** Why the replica keeps the log from shrinking; empty if it does not. */
  whyLogGrows(replica: CapacityGuardReplica): string {
    return this.#log.why(replica);
  }

  /** The error for a request, or undefined if it may be proposed. */
  check(
    replica: CapacityGuardReplica,
    request: RequestState,
    type: EntryType,
    commands: readonly Uint8Array[],
  ): OpError | undefined {
    const isCommand = type === EntryType.Application;
    const answer = this.answerOf(replica, isCommand ? writerKindOf(replica) : "others");
    const passes =
      answer.accepts === "all" ||
      (answer.accepts === "deletions" && (!isCommand || request.onlyDeletes || !addsData(replica, commands)));
    return passes ? undefined : this.#refuse(replica, answer);
  }

  /**
   * Counts a request against the host's budget for writes in flight, or returns false if the request must wait. Writes
   * of replicated objects never wait here, because they have already checked the budget with `hasRoom`. Writes of
   * custom state machines are not counted.
   */
  reserve(replica: CapacityGuardReplica, request: RequestState, bytes: number): boolean {
    if (machineOf(replica)[IS_DELETE_ONLY_COMMAND] === undefined) {
      this.writes.requeue(replica);
      return true;
    }
    if (writerKindOf(replica) === "others" && !this.#hasRoom(replica, bytes)) return false;
    this.writes.take(replica, request, bytes);
    return true;
  }

  /**
   * True if `check` and `reserve` would accept every command of this replica, and would not have to count the command.
   */
  isUnlimited(replica: CapacityGuardReplica): boolean {
    return machineOf(replica)[IS_DELETE_ONLY_COMMAND] === undefined && this.#shortagesOf(replica).length === 0;
  }

  #hasRoom(replica: CapacityGuardReplica, bytes: number): boolean {
    const hasRoom = this.writes.hasRoom(replica, bytes);
    if (!hasRoom) this.#held.add(1);
    return hasRoom;
  }

  /**
   * Returns the error for a write that `answer` does not accept. If the disk is the cause, a leader also starts to
   * transfer its leadership to a voter with free space. While deletions are accepted, `HANDOVER_PAUSE` limits how often
   * it tries.
   */
  #refuse(replica: CapacityGuardReplica, answer: Answer): OpError {
    const { env, handovers } = this.#deps;
    assert(answer.accepts !== "all", "a refused write has a shortage");
    if (answer.accepts === "nothing" || CAPACITY_SHORTAGE_POLICIES[answer.shortage].cause !== "disk") {
      if (answer.accepts === "nothing" && answer.handover !== "never") handovers.begin(replica);
      return this.#errorOf(replica, answer.shortage);
    }
    if (env.now() >= (this.#refusing.get(replica) ?? 0)) {
      this.#refusing.set(replica, env.now() + HANDOVER_PAUSE * replica.electionTimeoutMs);
      handovers.begin(replica);
    }
    return this.#onlyDeletionsError(replica);
  }

  /**
   * Returns the incoming messages that may be delivered. A message with entries is dropped if a shortage keeps the
   * receiving replica from taking entries. The leader treats a dropped message as lost, and sends it again.
   */
  admit(messages: readonly WireMessage[]): readonly WireMessage[] {
    const { wal, replicas } = this.#deps;
    if (wal.room === "ample" && !this.#log.isShort) return messages;
    return messages.filter((message) => {
      const replica = bringsEntries(message) ? replicas.get(message.shardId) : undefined;
      return replica === undefined || this.answerOf(replica).takesEntries;
    });
  }

  /**
   * Lists the replica's current shortages. Runs for every proposal, so it allocates nothing while there is no shortage.
   */
  #shortagesOf(replica: CapacityGuardReplica): readonly CapacityShortage[] {
    let shortages = this.#log.shortagesOf(replica);
    const { room } = this.#deps.wal;
    if (room !== "ample") shortages = pushOrCreate(shortages, room === "none" ? "logFull" : "logShort");
    if (this.#reserve !== "whole" && this.#needsReserve(replica)) shortages = pushOrCreate(shortages, "onReserve");
    if (replica.isStateStuck) shortages = pushOrCreate(shortages, "stateStuck");
    const full = this.heap.fullOf(replica);
    return full === undefined ? shortages : pushOrCreate(shortages, full.limit === "heap" ? "heapFull" : "memoryFull");
  }

  #needsReserve(replica: CapacityGuardReplica): boolean {
    const hasFreePages = machineOf(replica)[HAS_FREE_PAGES]?.();
    return hasFreePages !== undefined && (this.#reserve === "low" || !hasFreePages);
  }

  #errorOf(replica: CapacityGuardReplica, shortage: CapacityShortage): OpError {
    switch (shortage) {
      case "fillsLog":
      case "overfillsLog":
      case "logCrowded":
        return this.#log.errorOf(replica);
      case "heapFull":
      case "memoryFull":
        return defined(this.heap.fullOf(replica), "a full heap").error;
      case "stateStuck":
        return replica.cannotFollowError();
      default:
        return new OpError("DL_ERR_DISK_FULL");
    }
  }

  #onlyDeletionsError({ shardId }: CapacityGuardReplica): OpError {
    if (this.#onlyDeletions?.shardId !== shardId) {
      const what = `shard ${shardId} takes only commands that delete rows or remove objects, and add nothing`;
      this.#onlyDeletions = { shardId, error: new OpError("DL_ERR_DISK_FULL", what) };
    }
    return this.#onlyDeletions.error;
  }

  #reportDisk(): void {
    const { isDiskFull } = this;
    if (isDiskFull === this.#wasDiskFull) return;
    const { logger } = this.#deps.env;
    this.#wasDiskFull = isDiskFull;
    this.#diskGauge.set(Number(isDiskFull));
    if (isDiskFull) logger.warn({ code: "DL_ERR_DISK_FULL" }, "the disk is full: writes that need space are refused");
    else logger.info({}, "the disk has free space again: writes resume");
  }
}

const NO_MACHINE: DeletionAwareStateMachine = {};

function machineOf({ rsm }: CapacityGuardReplica): DeletionAwareStateMachine {
  return rsm.machine ?? NO_MACHINE;
}

/** Returns "objects" if the replica runs replicated objects, and "others" for any other state machine. */
export function writerKindOf(replica: CapacityGuardReplica): WriterKind {
  return machineOf(replica)[HAS_FREE_PAGES] === undefined ? "others" : "objects";
}

function addsData(replica: CapacityGuardReplica, commands: readonly Uint8Array[]): boolean {
  const machine = machineOf(replica);
  return commands.some((command) => machine[IS_DELETE_ONLY_COMMAND]?.(command) === false);
}

/**
 * True if the message carries log entries, and so may be dropped during a shortage. False for a small message that
 * begins a leader's term, which is always accepted (see `FIRST_ENTRY_BYTES_MAX`).
 */
function bringsEntries(message: WireMessage): boolean {
  if (message.type !== MessageType.Replicate) return false;
  const [first] = message.blocks;
  if (first === undefined) return false;
  const beginsTerm = first.term === message.term && message.prevTerm < message.term;
  return !beginsTerm || message.blocks.reduce((sum, { bytes }) => sum + bytes.length, 0) > FIRST_ENTRY_BYTES_MAX;
}
