/**
 * How serious each state is that operators are shown. The `drumline` command and the dashboard take their colours from
 * this table. master/views does not compile if a state of a host, a shard or the masters is missing here.
 */

/**
 * - ok: as it should be.
 * - busy: a change that an operator or the masters intend.
 * - warn: needs attention.
 * - bad: has failed.
 * - idle: neither good nor bad, or not known.
 */
export type StateLevel = "ok" | "busy" | "warn" | "bad" | "idle";

export const STATE_LEVELS = {
  unknown: "idle",
  // Shards.
  healthy: "ok",
  creating: "busy",
  moving: "busy",
  degraded: "warn",
  unavailable: "bad",
  tombstoned: "idle",
  // The planner's finer states of shards.
  noLeader: "bad",
  quorumLost: "bad",
  unplaceable: "bad",
  inconsistent: "bad",
  deleting: "idle",
  deleted: "idle",
  // What the limits of a shard do.
  limited: "idle",
  blocked: "idle",
  full: "warn",
  // Hosts.
  up: "ok",
  restarted: "busy",
  stopping: "busy",
  maintenance: "busy",
  draining: "busy",
  drained: "idle",
  removed: "idle",
  suspect: "warn",
  cloned: "warn",
  failing: "warn",
  isolated: "bad",
  disconnected: "bad",
  down: "bad",
  wiped: "bad",
  refused: "bad",
  // Modes of the masters.
  running: "ok",
  warmingUp: "busy",
  following: "idle",
  paused: "warn",
  observeOnly: "bad",
  // Operations.
  open: "busy",
  done: "ok",
  canceled: "warn",
  failed: "bad",
  // Severities of events.
  info: "idle",
  warning: "warn",
  alert: "bad",
} as const satisfies Record<string, StateLevel>;

/** A state that has a level. */
export type ShownState = keyof typeof STATE_LEVELS;

/** Returns the level of a state. A state that only a newer master knows needs attention, so that it is never green. */
export function levelOfState(state: string): StateLevel {
  return Object.hasOwn(STATE_LEVELS, state) ? STATE_LEVELS[state as ShownState] : "warn";
}
