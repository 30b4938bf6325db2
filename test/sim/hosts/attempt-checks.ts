/**
 * The invariants of one effect of errands.ts: its attempts and its end.
 *
 * - All attempts have one id, and their numbers rise.
 * - An attempt counts unless a planned stop has aborted it. None begins after `attempts` have counted.
 * - With `attempts: 1`, `run` never begins twice.
 * - An effect is given up only when `attempts` have counted. A host that dies or loses the quorum may use up an attempt
 *   that has not begun, or one that it tries to requeue, so this is demanded only while all stops are planned.
 * - After `cancel` the effect ends as canceled, unless it had its result before.
 */
import assert from "node:assert/strict";
import { type History, incidentsBetween, runsOf } from "./errand-history.js";
import { EFFECTS, type EffectName, type Note, type Run } from "./errands.js";

const USED_UP = "unknown: attempts";
const CANCELED = "unknown: canceled";
/** Time for the host of an attempt to apply an entry that is committed. */
const APPLY_MS = 200;
/** An attempt from before a split learns of its end with a heartbeat, once its replica is retired. */
const INHERITED_MS = 2_500;

/** The notes about one effect. */
export interface Effect {
  readonly start: Note;
  /** The first one before its end. */
  cancel?: Note;
  end?: Note;
}

export function checkEffect(effect: Effect, history: History): void {
  const { start, cancel, end } = effect;
  const runs = runsOf(history, start.token);
  const what = `effect ${start.token} (${start.name}) with the attempts ${JSON.stringify(runs)}`;
  const options: { timeoutMs: number; attempts?: number } = EFFECTS[start.name as EffectName];
  const { attempts = Number.POSITIVE_INFINITY } = options;
  checkAttempts(runs, attempts, what, history);
  for (const life of runs.flatMap(({ seenLives }) => seenLives)) {
    assert.equal(life, start.life, `an effect has queried its object after the removal: ${what}`);
  }
  if (cancel !== undefined) checkCanceled(cancel, runs, what, history);
  if (end === undefined) return;
  for (const run of runs) assert.equal(end.id, run.id, `an effect ends with another id than it ran with: ${what}`);
  if (end.result === CANCELED) {
    assert.ok(cancel !== undefined, `an effect ends as canceled without a cancel: ${what}`);
    history.count("canceled");
  } else if (end.result === USED_UP) {
    assert.ok(Number.isFinite(attempts), `an effect without a limit is given up: ${what}`);
    if (!isPlanned(history, start.now, end.now)) return;
    const counted = runs.filter((run) => attempts === 1 || counts(run)).length;
    assert.equal(counted, attempts, `an effect is given up with attempts left: ${what}`);
    history.count(runs.every(counts) || attempts > 1 ? "attempts used up" : "only attempt stopped");
  } else {
    const source = runs.find((run) => run.result === end.result);
    assert.ok(source !== undefined, `no attempt gave "${end.result}": ${what}`);
    const isLate = cancel !== undefined && (source.end?.atMs ?? 0) > cancel.arrivedMs;
    assert.ok(!isLate, `an effect has a result from after its cancel: ${what}`);
    history.count("done");
  }
}

function counts({ end }: Run): boolean {
  return end?.how !== "stopped";
}

/** A host that stops without a quorum cannot store a result, and requeues that attempt, too. */
function mayBeRequeued({ end }: Run, next: Run, { incidents }: History): boolean {
  if (end?.how !== "returned") return false;
  const stops = incidents.filter(({ fault }) =>
    ["downtime", "rollingRestart", "killedStop", "release", "rollback"].includes(fault),
  );
  return stops.some(({ fromMs, toMs }) => end.atMs <= toMs && fromMs <= next.beganMs);
}

function isPlanned(history: History, fromMs: number, toMs: number): boolean {
  const planned = ["transfer", "rollingRestart", "split"];
  return incidentsBetween(history, fromMs, toMs).every(({ fault }) => planned.includes(fault));
}

function checkAttempts(runs: readonly Run[], attempts: number, what: string, history: History): void {
  for (const [at, run] of runs.entries()) {
    const last = runs[at - 1];
    if (last === undefined) continue;
    assert.equal(run.id, last.id, `the attempts of an effect have different ids: ${what}`);
    assert.ok(run.attempt > last.attempt, `the number of the attempt does not rise: ${what}`);
    assert.notEqual(attempts, 1, `an effect with one attempt begins twice: ${what}`);
    const used = runs.slice(0, at).filter((one, i) => counts(one) && !mayBeRequeued(one, runs[i + 1] ?? run, history));
    assert.ok(used.length < attempts, `an effect has too many attempts: ${what}`);
    const isTakenAway = last.end?.how === "aborted" && isPlanned(history, last.beganMs, last.end.atMs);
    assert.ok(!isTakenAway, `an attempt on a healthy host is given up: ${what}`);
    if (!Number.isFinite(attempts)) continue;
    if (last.end === undefined) history.count("retry after a death");
    else if (!counts(last)) history.count("retry after a stop");
  }
}

function checkCanceled({ now, arrivedMs }: Note, runs: readonly Run[], what: string, history: History): void {
  const followsSplit = incidentsBetween(history, Math.min(now, runs.at(-1)?.beganMs ?? now), arrivedMs).some(
    ({ fault }) => fault === "split",
  );
  const knownMs = arrivedMs + (followsSplit ? INHERITED_MS : APPLY_MS);
  if (!isPlanned(history, now, knownMs)) return;
  const isOver = ({ beganMs, end }: Run): boolean => (end?.atMs ?? beganMs) <= knownMs;
  assert.ok(runs.every(isOver), `an effect runs on after its cancel at ${now}: ${what}`);
}
