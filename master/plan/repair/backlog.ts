/** Explains that repairs wait for a limit of copies, and estimates how long all of them will take. */

import { spanText } from "../../../shared/codec/duration.js";
import { type Operation, targetOf } from "../../db/index.js";
import type { PlanView, Reason } from "../types.js";

/** Number of finished copies whose mean duration is used. Older ones may have had other sizes or limits. */
const SAMPLES_MAX = 20;
const SAMPLE_AGE_MS_MAX = 3_600_000;

/** Numbers of operations that were not opened in this pass. */
export interface Backlog {
  /** Held back by the limit for the whole deployment. */
  inAll: number;
  /** Held back because the hosts that could take them are at their limit. */
  perHost: number;
}

/** `running`: open operations. `max`: the limit for the whole deployment that applies now. */
export function backlogNotes(view: PlanView, backlog: Backlog, running: number, max: number): Reason[] {
  const waiting = backlog.inAll + backlog.perHost;
  if (waiting === 0) return [];
  const { repairsMax, repairsPerHostMax } = view.db.limits;
  const lowered = max < repairsMax ? `, lowered from ${repairsMax} during this outage` : "";
  const limit =
    backlog.inAll > 0
      ? `the limit of copies (${max} at a time${lowered}; scheduler limits --copies)`
      : `the limit of copies to one host (${repairsPerHostMax}; scheduler limits --copies-per-host)`;
  const meanMs = meanCopyMs(view);
  const rounds = Math.ceil((waiting + running) / Math.max(1, running));
  const time =
    meanMs === undefined
      ? "the time is estimated once one has ended"
      : `at the recent pace all are done in about ${roughly(rounds * meanMs)}`;
  return [
    { shardId: 0, text: `${waiting === 1 ? "1 repair waits" : `${waiting} repairs wait`} for ${limit}; ${time}` },
  ];
}

function meanCopyMs({ db, wallClockMs }: PlanView): number | undefined {
  const isSample = (operation: Operation): boolean =>
    operation.state === "done" &&
    targetOf(operation, "join") !== undefined &&
    wallClockMs - operation.updatedAtMs < SAMPLE_AGE_MS_MAX;
  const samples = db.history.filter(isSample).slice(-SAMPLES_MAX);
  const sumMs = samples.reduce((sum, { createdAtMs, updatedAtMs }) => sum + updatedAtMs - createdAtMs, 0);
  return samples.length === 0 ? undefined : sumMs / samples.length;
}

function roughly(ms: number): string {
  return ms < 90_000 ? `${Math.max(1, Math.ceil(ms / 5_000)) * 5} s` : spanText(ms);
}
