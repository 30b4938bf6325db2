/**
 * Decides which event to drop when the event log is full. Dropping the oldest is not good enough: a large repair
 * records two events for each of thousands of shards, which would push out the host failure that caused the repair.
 *
 * Invariant: the log is replicated state, so these rules must never change. A different rule needs a new feature level.
 */
import { LIMITS } from "../../shared/limits.js";
import type { MasterState } from "./state/state.js";
import { isFeatureEnabled } from "./state/supports.js";
import type { EventRecord } from "./state/types.js";

/**
 * The kinds of events that are dropped first. Events about hosts are not in this set. If they were, the log could keep
 * the event for a host's failure but drop the event for the host's return. Then master/loop/state-events.ts would
 * assume that the host's next failure has already been announced.
 */
const ROUTINE_KINDS: ReadonlySet<string> = new Set([
  ...["operation.opened", "operation.done", "operation.canceled"],
  ...["shard.created", "shard.changed", "shard.deleted", "shard.hold", "shard.leader", "shard.split"],
]);

/**
 * When the event log is full, these groups are checked in order. The first group that has more than `keeps` events
 * loses its oldest event. If no group has that many, the oldest event of the whole log is dropped. Below the feature
 * level of `commandsOf09`, the groups are ignored, and the oldest event is always dropped.
 */
const GROUPS: readonly { readonly keeps: number; readonly has: (event: EventRecord) => boolean }[] = [
  { keeps: 500, has: ({ kind }) => ROUTINE_KINDS.has(kind) },
  // One outage can cause a non-routine event for every shard. Limit all events about shards, routine or not, so that
  // they cannot push out the other events.
  { keeps: 750, has: ({ subject }) => subject.startsWith("shard:") },
];

/** Returns the event log with the new event at its end. */
export function appendToEventLog(state: MasterState, event: EventRecord): readonly EventRecord[] {
  const events = [...state.events, event];
  if (events.length <= LIMITS.eventRingEntriesMax) return events;
  events.splice(isFeatureEnabled(state, "commandsOf09") ? leastImportant(events) : 0, 1);
  return events;
}

function leastImportant(events: readonly EventRecord[]): number {
  for (const { keeps, has } of GROUPS) {
    let count = 0;
    for (const event of events) if (has(event) && ++count > keeps) return events.findIndex(has);
  }
  return 0;
}
