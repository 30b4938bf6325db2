/** Explains that repairs are queued behind a limit, and estimates how long all of them will take. */

import { type Operation, targetOf } from "../../db/index.js";
import type { PlanContext } from "../context.js";
import type { PlanView } from "../types.js";
import type { Wait } from "../waits.js";

/** Number of finished transfers whose mean duration is used. Older ones may have had other sizes or limits. */
const SAMPLES_MAX = 20;
const SAMPLE_AGE_MS_MAX = 3_600_000;

/** Numbers of operations that were not opened in this pass. */
export interface Backlog {
  /** Held back by the limit for the whole deployment. */
  inAll: number;
  /** Held back because the hosts that could take them are at their limit. */
  perHost: number;
}

/** `max`: the limit for the whole deployment that applies now. */
export function backlogWaits(ctx: PlanContext, backlog: Backlog, max: number): Wait[] {
  const { view, repairsOpen: running, repairsWeight } = ctx;
  const waiting = backlog.inAll + backlog.perHost;
  if (waiting === 0) return [];
  const { repairsMax, repairsPerHostMax } = view.db.limits;
  const limit =
    backlog.inAll > 0
      ? ({ limit: "inAll", max, usualMax: repairsMax } as const)
      : ({ limit: "perHost", max: repairsPerHostMax, usualMax: repairsPerHostMax } as const);
  const meanMs = meanCopyMs(view);
  const rounds = Math.ceil((waiting + running) / Math.max(1, running));
  return [
    {
      kind: "backlog",
      count: waiting,
      hasSmallShards: repairsWeight < running,
      ...limit,
      ...(meanMs !== undefined && { leftMs: rounds * meanMs }),
    },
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
