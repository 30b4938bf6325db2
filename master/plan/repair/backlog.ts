/** Explains that repairs are queued behind a limit, and estimates how long all of them will take. */

import { pluralize } from "../../../shared/text/count.js";
import { roundedDurationText } from "../../../shared/text/duration.js";
import { type Operation, stepTargetOf } from "../../db/index.js";
import type { PlanContext } from "../pass/plan-context.js";
import type { PlanView } from "../pass/types.js";
import type { WaitReason } from "../pass/waits.js";

/**
 * The estimate of the remaining repair time uses the mean duration of at most this many recently finished transfers.
 * Older transfers may have had other sizes or limits.
 */
const SAMPLES_MAX = 20;
const SAMPLE_AGE_MS_MAX = 3_600_000;

/** The numbers of operations that this pass could not open because of a limit. */
export interface RepairBacklog {
  /** The number of operations that wait because the whole deployment is at its limit on repairs. */
  inAll: number;
  /** The number of operations that wait because the hosts that should take the new replica are at their limit. */
  perHost: number;
}

/**
 * Returns the `WaitReason` (an explanation for the status) that describes the queued repairs, if any. `max` is the
 * current limit for the whole deployment.
 */
export function explainRepairBacklog(ctx: PlanContext, backlog: RepairBacklog, max: number): WaitReason[] {
  const { view, repairsOpen: running, repairsWeight } = ctx;
  const waiting = backlog.inAll + backlog.perHost;
  if (waiting === 0) return [];
  const { repairsMax, repairsPerHostMax } = view.db.limits;
  const lowered = max < repairsMax ? `, lowered from ${repairsMax} during this outage` : "";
  const small =
    repairsWeight < running ? ", with small shards counted as fractions while the limits are unchanged" : "";
  const limit =
    backlog.inAll > 0
      ? `the limit of copies (${max} at a time${lowered}${small}; scheduler limits --copies)`
      : `the limit of copies to one host (${repairsPerHostMax}${small}; scheduler limits --copies-per-host)`;
  const meanMs = meanCopyMs(view);
  const rounds = Math.ceil((waiting + running) / Math.max(1, running));
  const time =
    meanMs === undefined
      ? "an estimate follows when the first repair has finished"
      : `at the recent pace all are done in about ${roughly(rounds * meanMs)}`;
  return [{ kind: "backlog", text: `${pluralize(waiting, "repair waits", "repairs wait")} for ${limit}; ${time}` }];
}

function roughly(ms: number): string {
  return ms < 90_000 ? `${Math.max(1, Math.ceil(ms / 5_000)) * 5} s` : roundedDurationText(ms);
}

function meanCopyMs({ db, wallClockMs }: PlanView): number | undefined {
  const isSample = (operation: Operation): boolean =>
    operation.state === "done" &&
    stepTargetOf(operation, "join") !== undefined &&
    wallClockMs - operation.updatedAtMs < SAMPLE_AGE_MS_MAX;
  const samples = db.history.filter(isSample).slice(-SAMPLES_MAX);
  const sumMs = samples.reduce((sum, { createdAtMs, updatedAtMs }) => sum + updatedAtMs - createdAtMs, 0);
  return samples.length === 0 ? undefined : sumMs / samples.length;
}
