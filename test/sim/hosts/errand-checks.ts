/**
 * The invariants of the objects of errands.ts. attempt-checks.ts has those of a single effect.
 *
 * - Effects, timers and questions end once, in the incarnation of the object that started them, unless that object is
 *   removed first.
 * - An effect that an expiry ends is listed as given up, and no effect that has ended is.
 * - No removed object returns through the calls of its effects.
 * - No caller reaches an object that is long past its expiry.
 * - Timers that are due before the expiry run before it, also after a downtime. The expiry then waits for their effects,
 *   at most for `timeoutMs`, and only these effects reach the object.
 */
import assert from "node:assert/strict";
import { errorText } from "../../../shared/errors.js";
import { checkEffect, type Effect } from "./attempt-checks.js";
import { type History, incidentsBetween, runsOf } from "./errand-history.js";
import { type Note, TIMEOUT_MS } from "./errands.js";

/** Longer than any outage of a run but a downtime. */
const LONG_MS = 60_000;
/** Time in which hosts without faults turn a result into `done`, or carry out an expiry. */
const PROMPT_MS = 300;

/** One object between its creation and its removal. */
class Life {
  readonly token: number;
  readonly effects = new Map<number | undefined, Effect>();
  /** The timers and questions that it still waits for. */
  readonly timers = new Map<string | undefined, Note>();
  readonly questions = new Map<number | undefined, Note>();
  /** The effects that timers have started long after the expiry. */
  readonly overdue: Effect[] = [];
  expiresMs = Number.POSITIVE_INFINITY;
  isRemoved = false;

  constructor(token: number) {
    this.token = token;
  }

  isLongExpired(atMs: number): boolean {
    return atMs > this.expiresMs + LONG_MS;
  }
}

/** Throws at the first broken invariant. */
export function checkErrands(history: History): void {
  const notes = [...history.ledgers.values()].flat();
  const started = new Set(notes.filter(({ kind }) => kind === "start").map(({ token }) => token));
  const tokens = new Map(history.runs.map(({ id, token }) => [id, token]));
  for (const { token, id } of history.runs) {
    assert.ok(started.has(token), `effect ${token} ran, and its start was not committed`);
    assert.equal(tokens.get(id), token, `effect ${token} shares its id with another`);
  }
  for (const { token = 0 } of notes.filter(({ kind }) => kind === "ask")) {
    const served = notes.filter((one) => one.kind === "serve" && one.token === token);
    assert.equal(served.length, token % 3 === 0 ? 0 : 1, `question ${token} is served once`);
  }
  for (const [key, last] of history.lives) {
    try {
      checkObject(key, last, history);
    } catch (error) {
      const ledger = (history.ledgers.get(key) ?? []).map((one) => JSON.stringify(one));
      throw new Error([errorText(error), `the ledger of ${key}:`, ...ledger].join("\n"), { cause: error });
    }
  }
}

function checkObject(key: string, last: number, history: History): void {
  const lives = replay(history.ledgers.get(key) ?? [], history);
  for (const life of lives) for (const effect of life.effects.values()) checkEffect(effect, history);
  checkObservations(key, lives, history);
  const life = lives.at(-1) ?? new Life(0);
  const isGone = life.isRemoved || life.expiresMs <= history.nowMs;
  assert.equal(last, isGone ? 0 : life.token, `${key} is gone if and only if it was removed or has expired`);
  if (isGone) checkGone(life, history.nowMs, history);
  else {
    assert.deepEqual(unfinished(life.effects.values()), [], "all effects end");
    assert.deepEqual([...life.timers.values()], [], "all timers run");
    assert.deepEqual([...life.questions.values()], [], "all questions get their reply");
  }
}

function unfinished(effects: Iterable<Effect>): Effect[] {
  return [...effects].filter(({ end }) => end === undefined);
}

function replay(ledger: readonly Note[], history: History): Life[] {
  const lives: Life[] = [];
  for (const one of ledger) {
    const what = JSON.stringify(one);
    assert.notEqual(one.life, 0, `something runs for an object that was removed: ${what}`);
    let life = lives.at(-1);
    if (one.life !== life?.token) {
      assert.notEqual(one.kind, "progress", `a removed object returns through the call of its effect: ${what}`);
      if (life !== undefined) {
        assert.ok(life.isRemoved || life.expiresMs <= one.now, `the object vanished before its expiry: ${what}`);
        if (!life.isRemoved && life.isLongExpired(one.now)) history.count("visit after expiry");
        checkGone(life, one.now, history);
      }
      life = new Life(one.life);
      lives.push(life);
    }
    assert.ok(!life.isRemoved, `the object outlived its removal: ${what}`);
    assert.ok(!life.isLongExpired(one.calledMs ?? 0), `a command runs on a long-expired object: ${what}`);
    apply(life, one, history);
  }
  return lives;
}

function apply(life: Life, one: Note, history: History): void {
  const { kind, token, name } = one;
  if (kind === "start") {
    const effect = { start: one };
    life.effects.set(token, effect);
    if (life.isLongExpired(one.now)) life.overdue.push(effect);
  } else if (kind === "cancel") {
    for (const effect of unfinished(life.effects.values())) if (effect.start.name === name) effect.cancel ??= one;
  } else if (kind === "end") {
    const effect = life.effects.get(token);
    assert.ok(effect !== undefined && effect.end === undefined, notAwaited(one));
    effect.end = one;
  } else if (kind === "progress") checkProgress(life, one);
  else if (kind === "schedule") life.timers.set(name, one);
  else if (kind === "unschedule") life.timers.delete(name);
  else if (kind === "ring") checkRing(life, one, history);
  else if (kind === "expire") life.expiresMs = one.atMs ?? Number.POSITIVE_INFINITY;
  else if (kind === "remove") life.isRemoved = true;
  else if (kind === "ask") life.questions.set(token, one);
  else if (kind === "reply") checkReply(take(life.questions, token, one), one, history);
}

function notAwaited(one: Note): string {
  return `this ran twice, was cancelled, or belongs to a removed object: ${JSON.stringify(one)}`;
}

function take<Key>(awaited: Map<Key, Note>, key: Key, one: Note): Note {
  const found = awaited.get(key);
  awaited.delete(key);
  return found ?? assert.fail(notAwaited(one));
}

function checkProgress(life: Life, one: Note): void {
  const what = JSON.stringify(one);
  const effect = life.effects.get(one.token);
  assert.ok(effect !== undefined, `the effect of a removed object reaches the next one: ${what}`);
  const mayReach = !life.isLongExpired(one.now) || effect.start.calledMs === undefined;
  assert.ok(mayReach, `an effect that no timer has started reaches a long-expired object: ${what}`);
}

function checkRing(life: Life, one: Note, history: History): void {
  const { token, atMs = 0 } = take(life.timers, one.name, one);
  assert.equal(one.token, token, `timer ${one.token} ran after it was replaced`);
  assert.ok(one.now >= atMs, `timer ${token} ran early`);
  assert.ok(!life.isLongExpired(atMs), `timer ${token} ran, and its time was long after the expiry`);
  history.count("ring");
}

function checkReply(question: Note, { token = 0, name = "", result }: Note, history: History): void {
  assert.equal(name, question.name, `the reply to ${token} names who was asked`);
  const served = history.ledgers.get(name)?.find((one) => one.kind === "serve" && one.token === token);
  assert.equal(result, served?.result ?? `refused ${token} {"token":${token}}`, `the reply to ${token}`);
  history.count("reply");
}

function checkObservations(key: string, lives: readonly Life[], history: History): void {
  for (const read of history.observations.filter((one) => one.key === key)) {
    const seen = lives.find(({ token }) => token === read.life);
    assert.ok(seen?.isLongExpired(read.calledMs) !== true, `a long-expired object answers: ${JSON.stringify(read)}`);
    if (lives.some((life) => life.isLongExpired(read.calledMs))) history.count("visit after expiry");
  }
}

/** The life had ended by `goneMs`. */
function checkGone(life: Life, goneMs: number, history: History): void {
  if (life.isRemoved) {
    const runs = unfinished(life.effects.values()).flatMap(({ start }) => runsOf(history, start.token));
    for (const { failedCalls } of runs) if (failedCalls > 0) history.count("call after removal");
    return;
  }
  // A time in the past counts as `now`.
  const lost = [...life.timers.values()].filter(({ atMs = 0, now }) => Math.max(atMs, now) < life.expiresMs);
  assert.equal(lost.length, 0, `the expiry at ${life.expiresMs} overtakes an earlier timer: ${JSON.stringify(lost)}`);
  for (const { start, end } of life.effects.values()) {
    const what = `either ended or listed as given up: ${JSON.stringify(start)}`;
    assert.equal(history.expired.has(start.token), end === undefined, what);
  }
  for (const effect of life.overdue) checkOverdue(effect, goneMs, history);
}

function checkOverdue({ start, end }: Effect, goneMs: number, history: History): void {
  const runs = runsOf(history, start.token);
  const what = `${JSON.stringify(start)} with the attempts ${JSON.stringify(runs)}`;
  const limitMs = start.now + TIMEOUT_MS;
  history.count(end === undefined ? "overdue effect unfinished" : "overdue effect done");
  assert.ok(end !== undefined || goneMs >= limitMs, `the expiry does not wait for an overdue effect: ${what}`);
  // The downtime itself is over when the timer runs.
  const incidents = incidentsBetween(history, start.now, limitMs + PROMPT_MS);
  if (incidents.some(({ fault, fromMs }) => fault !== "downtime" || fromMs > start.now)) return;
  assert.ok(runs.length > 0, `the effect of an overdue timer never runs: ${what}`);
  const hasResult = runs.some((run) => run.end?.how === "returned" && run.end.atMs < limitMs - PROMPT_MS);
  assert.ok(end !== undefined || !hasResult, `the result of an overdue effect is lost: ${what}`);
  const isCutShort = runs.some((run) => run.end?.how === "aborted" && run.end.atMs < limitMs);
  assert.ok(!isCutShort, `the expiry aborts an overdue effect before its timeout: ${what}`);
  const isLate = runs.some(({ beganMs }) => beganMs > limitMs + PROMPT_MS);
  assert.ok(!isLate, `the expiry waits longer than the timeout of an overdue effect: ${what}`);
}
