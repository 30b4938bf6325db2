/**
 * Decides which event to drop when the event log is full. Dropping the oldest is not good enough: a large repair
 * records two events for each of thousands of shards, which would push out the host failure that caused the repair.
 *
 * Invariant: the log is replicated state, so these rules must never change. A different rule needs a new feature level.
 */
import { LIMITS } from "../../shared/limits.js";
import { OUTAGE_BEGUN_EVENT, OUTAGE_ENDED_EVENT } from "./state/outages.js";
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

interface Group {
  readonly keeps: number;
  readonly has: (event: EventRecord) => boolean;
}

/**
 * When the event log is full, these groups are checked in order. The first group that has more than `keeps` events
 * loses its oldest event. If no group has that many, the oldest event of the whole log is dropped. Below the feature
 * level of `commandsOf09`, the groups are ignored, and the oldest event is always dropped.
 */
const GROUPS: readonly Group[] = [
  { keeps: 500, has: ({ kind }) => ROUTINE_KINDS.has(kind) },
  // One outage can cause a non-routine event for every shard. Limit all events about shards, routine or not, so that
  // they cannot push out the other events.
  { keeps: 750, has: ({ subject }) => subject.startsWith("shard:") },
];

/** From the feature level of `recordOutages` on, a flapping network cannot fill the log with outages either. */
const GROUPS_WITH_OUTAGES: readonly Group[] = [
  ...GROUPS,
  { keeps: 250, has: ({ kind }) => kind === OUTAGE_BEGUN_EVENT || kind === OUTAGE_ENDED_EVENT },
];

/** The most shards and hosts that all events list together. Older events keep only their text. */
const LISTED_MAX = 50_000;

/** Returns the event log with the new event at its end. */
export function appendToEventLog(state: MasterState, event: EventRecord): readonly EventRecord[] {
  const events = [...state.events, event];
  if (event.outages !== undefined) dropOldOutageLists(events);
  if (events.length <= LIMITS.eventRingEntriesMax) return events;
  const groups = isFeatureEnabled(state, "recordOutages") ? GROUPS_WITH_OUTAGES : GROUPS;
  events.splice(isFeatureEnabled(state, "commandsOf09") ? leastImportant(events, groups) : 0, 1);
  return events;
}

function dropOldOutageLists(events: EventRecord[]): void {
  let listed = 0;
  for (let at = events.length - 1; at >= 0; at--) {
    const event = events[at];
    if (event?.outages === undefined) continue;
    const { outages, ...rest } = event;
    listed += outages.shards.length + outages.hostIds.length;
    if (listed > LISTED_MAX) events[at] = rest;
  }
}

function leastImportant(events: readonly EventRecord[], groups: readonly Group[]): number {
  for (const { keeps, has } of groups) {
    let count = 0;
    for (const event of events) if (has(event) && ++count > keeps) return events.findIndex(has);
  }
  return 0;
}
