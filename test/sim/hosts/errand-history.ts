/** Everything that is known about a run of errands.ts after all work has ended. */
import type { Note, Run } from "./errands.js";
import { type Incident, RECOVERY_MS } from "./object-faults.js";

/** What a run must meet for its invariants to mean something. The checks count these. */
export const SITUATIONS = [
  "done",
  "ring",
  "reply",
  "retry after a death",
  "retry after a stop",
  "attempts used up",
  "only attempt stopped",
  "canceled",
  "call after removal",
  "visit after expiry",
  "overdue effect done",
  "overdue effect unfinished",
  "old work",
  "old row",
  "old state",
  "refused",
  "work waits",
  "effect replaced",
  "restore",
  "split published",
  "split aborted",
] as const;
export type Situation = (typeof SITUATIONS)[number];

/** A query or the first answer of a watch. */
export interface Observation {
  readonly key: string;
  readonly calledMs: number;
  readonly life: number;
}

/** All times are times of day. */
export interface History {
  readonly runs: readonly Run[];
  readonly observations: readonly Observation[];
  readonly incidents: readonly Incident[];
  /** By the key of the object. */
  readonly ledgers: ReadonlyMap<string, readonly Note[]>;
  /** The `life` of each object at the end. */
  readonly lives: ReadonlyMap<string, number>;
  /** The tokens of the effects that the shards list as ended by an expiry. */
  readonly expired: ReadonlySet<unknown>;
  readonly nowMs: number;
  count(situation: Situation): void;
}

/** The faults and stops that were in progress between these times, or had ended shortly before. */
export function incidentsBetween({ incidents }: History, fromMs: number, toMs: number): Incident[] {
  return incidents.filter((one) => one.fromMs <= toMs && fromMs <= one.toMs + RECOVERY_MS);
}

export function runsOf({ runs }: History, token: number | undefined): Run[] {
  return runs.filter((run) => run.token === token);
}
