/**
 * A turn is one pass of the engine over all replicas that have something to do. They go through the same phases
 * together, so that one log append and one buffer per peer carry the output of all of them. A turn never waits for the
 * log.
 */
import { SLOW_CALL_RUN_TIME_MS, type SlowCallLogger } from "../../shared/scheduling/slow-calls.js";
import type { TimeMs } from "../../shared/types/ids.js";
import type { Transport } from "../transport/port.js";
import type { Replica } from "./replica/replica.js";
import type { WalQueue } from "./wal/wal-queue.js";

/**
 * A turn processes its replicas in groups of this size. A group is small enough that its replicas stay in the CPU
 * caches from the first phase of the turn to the last.
 */
const GROUP_REPLICAS = 128;

/** The part of a replica that is used in a turn (the engine's pass over its replicas). */
export interface EngineTurnReplica extends Pick<Replica, "shardId" | "scheduled" | "step" | "emit" | "apply"> {
  readonly rsm: { readonly backlog: number };
  chargeApply?(tookMs: number): void;
}

/** What all replicas of a turn share: the clock, the log, the transport and the time budgets. */
export interface EngineTurnContext {
  readonly now: () => TimeMs;
  readonly wal: Pick<WalQueue, "start" | "writing">;
  readonly transport: Pick<Transport, "flush">;
  /** Time that each replica may spend applying entries in one turn. */
  readonly applyBudgetMs: number;
  /**
   * Time that all replicas together may spend applying entries in one turn. The budget grows by the time that the other
   * phases of the turn took. With a fixed budget, a turn of thousands of replicas would apply entries for only a few,
   * and run the other phases for all the rest again and again.
   */
  readonly turnBudgetMs: number;
  readonly slowCalls: Pick<SlowCallLogger, "log">;
}

/**
 * Runs the phases of a turn, then `settle` for each replica. The phases are:
 * - step: passes messages, ticks, proposals and reads to each Raft core.
 * - emit: passes each core's output on: updates to the WAL queue, messages to the transport, committed entries to the
 *   state machine.
 * - send: flushes one buffer per peer, so that the peers write to their logs at the same time as this host.
 * - persist: starts the next append, unless one is in progress. Updates that arrive during an append share the next
 *   append (group commit).
 * - apply: applies committed and durable entries within a time budget, and completes requests.
 *
 * Votes, acknowledgements and the leader's own match index depend on the append. The Raft core creates these when the
 * append is durable, and the next turn sends them.
 *
 * A large turn runs the phases for one group of replicas after the other, and persists with the last group.
 *
 * Returns the replicas with more entries to apply. Those that got no time in this turn come first. The next turn keeps
 * that order, because otherwise a slow `update` would starve the shards behind it.
 */
export function runEngineTurn<R extends EngineTurnReplica>(
  ready: readonly R[],
  context: EngineTurnContext,
  settle: (part: R) => void,
): R[] {
  const skipped: R[] = [];
  const unfinished: R[] = [];
  const startMs = context.now();
  let nowMs = startMs;
  let leftMs = context.turnBudgetMs;
  // A turn without replicas still flushes heartbeats.
  for (let from = 0; from === 0 || from < ready.length; from += GROUP_REPLICAS) {
    const group = ready.slice(from, from + GROUP_REPLICAS);
    for (const replica of group) replica.scheduled = false;
    // Pass the turn's start time, not the current time. No message is read during a turn, so the time since its start
    // must not count as time in which the peers were silent.
    for (const replica of group) replica.step(startMs);
    for (const replica of group) replica.emit();
    context.transport.flush();
    if (from + GROUP_REPLICAS >= ready.length) {
      // Start the append only with the last group. An earlier append would make the later groups wait for a second
      // append.
      context.wal.start();
    }

    const steppedMs = nowMs;
    nowMs = context.now();
    const endMs = nowMs + leftMs + (nowMs - steppedMs);
    for (const replica of group) {
      const takesTime = replica.rsm.backlog > 0;
      const late = nowMs > endMs;
      if (late) skipped.push(replica);
      else if (replica.apply(context.applyBudgetMs)) unfinished.push(replica);
      if (takesTime && !late) nowMs = endOfApply(replica, nowMs, context);
    }
    leftMs = endMs - nowMs;
    for (const replica of group) settle(replica);
  }
  return skipped.length === 0 ? unfinished : [...skipped, ...unfinished];
}

/**
 * Records how long a replica spent applying entries, logs it if that was slow, and returns the current time.
 *
 * The log message blames the state machine's `update` method. The replica checks its time budget between calls of
 * `update`, so only a single slow call can take it far over the budget.
 */
function endOfApply(replica: EngineTurnReplica, startMs: TimeMs, { now, slowCalls }: EngineTurnContext): TimeMs {
  const { shardId } = replica;
  const endMs = now();
  replica.chargeApply?.(endMs - startMs);
  if (endMs - startMs >= SLOW_CALL_RUN_TIME_MS)
    slowCalls.log({ shardId, method: "update", runMs: Math.round(endMs - startMs) }, endMs);
  return endMs;
}
