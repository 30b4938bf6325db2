/**
 * Encodes timers and effects for the log: the task changes in an outcome (outcome.ts), and two kinds of log entries,
 * `fire` and `effects`.
 *
 *   changes  varint count, each: u8 kind (task.ts), possibly provenance, text label, varint time (0: cancels the timer,
 *            otherwise its time + 1), text name of the task, bytes of the arguments
 *            From feature level 4 on, kind 8 (`CANCEL_EFFECTS`) cancels the effects whose task has this name
 *   fire     varint time. The earliest timers that are due at this time become tasks
 *   effects  varint replica; varint count, claims; varint count, reports; from feature level 4 on possibly a stall
 *   stall    varint milliseconds, varint time until which this stall extends the lease (see `EventLoopStall`)
 *   claim    varint task id, varint number of the attempt. A replica claims an effect attempt before it runs the
 *            attempt, and repeats the claim to say that the attempt still runs
 *   report   the fields of a claim, and then one of these forms, which say how the attempt has ended:
 *            - u8 0: the effect has ended, and no handler takes its result
 *            - u8 1, completion (task.ts): the effect has ended with this result
 *            - u8 2, varint time of the next attempt, text of the failure: the effect is retried
 *            - u8 3, varint replica: that replica's attempt is requeued (from feature level 4 on)
 *            - u8 4, failure (given-up-effects.ts): the effect is given up (from feature level 4 on)
 */

import { MalformedError } from "../../../../shared/codec/bytes.js";
import { DATE_MAX_MS } from "../../../../shared/objects/define.js";
import type { ValueReader, ValueWriter } from "../../../../shared/objects/value.js";
import { type Infer, record, text, varint } from "./codecs.js";
import { beginEntry, EntryKind } from "./entry.js";
import { HAS_PROVENANCE_BIT, readProvenance, type TaskProvenance, writeKindAndProvenance } from "./provenance.js";
import {
  ALARM_TASK_NAME,
  type EffectOrAskResult,
  readEffectOrAskResult,
  TaskKind,
  writeEffectOrAskResult,
} from "./task.js";

/** The stored kind of a change that cancels effects. It is the next free number after those of `TaskKind`. */
const CANCEL_EFFECTS = 8;

/** A change that sets or cancels a timer, starts an effect, or cancels the effects of one name. */
export interface TaskChange {
  readonly kind: typeof TaskKind.Timer | typeof TaskKind.Expiry | typeof TaskKind.Effect;
  /** The name of the timer, or the id of the effect. */
  readonly label: string;
  /** The time at which the timer or effect is due. `null` cancels it. */
  readonly dueMs: number | null;
  readonly name: string;
  readonly args: Uint8Array;
  readonly provenance?: TaskProvenance | undefined;
}

/** Identifies one attempt of an effect, which a replica claims in the log before it runs the attempt. */
export interface EffectAttemptClaim {
  readonly id: number;
  readonly attempt: number;
}

/**
 * Reports the end of an attempt. If none of the optional fields is set, the effect has ended and the application has no
 * handler for its result.
 */
export interface EffectAttemptReport extends EffectAttemptClaim {
  readonly completion?: EffectOrAskResult | undefined;
  readonly retry?: { readonly dueMs: number; readonly error: string } | undefined;
  /**
   * The id of the replica whose attempt was interrupted by a planned stop. The attempt does not count, and the next one
   * is due immediately.
   */
  readonly requeuedBy?: number | undefined;
  /** Set if the effect has failed permanently, and has no `failed` handler. */
  readonly givenUp?: GiveUpCause | undefined;
}

/**
 * Reports that a host's event loop was blocked for `ms` while the host ran effect attempts. An attempt has a lease: it
 * is given up if its host stays silent for too long. A blocked host is silent too, so up to the time `untilMs`, the
 * lease is made longer to allow for such a stall.
 */
export interface EventLoopStall {
  readonly ms: number;
  readonly untilMs: number;
}

/**
 * The content of an `Effects` log entry. With `claims`, a replica says which effect attempts it runs. With `reports`,
 * it says how attempts have ended.
 */
export interface EffectAttemptBatch {
  readonly replicaId: number;
  readonly claims: readonly EffectAttemptClaim[];
  readonly reports: readonly EffectAttemptReport[];
  readonly stall?: EventLoopStall | undefined;
}

export function writeTaskChanges(w: ValueWriter, taskChanges: readonly TaskChange[] = []): void {
  w.varint(taskChanges.length);
  for (const { kind, label, dueMs, name, args, provenance } of taskChanges) {
    writeKindAndProvenance(w, kind === TaskKind.Effect && dueMs === null ? CANCEL_EFFECTS : kind, provenance).text(
      label,
    );
    w.varint(dueMs === null ? 0 : dueMs + 1);
    w.text(name).blob(args);
  }
}

export function readTaskChange(r: ValueReader): TaskChange {
  const first = r.u8();
  const stored = first & ~HAS_PROVENANCE_BIT;
  const provenance = stored === first ? undefined : readProvenance(r);
  const [label, time, name] = [r.text(), r.varint(), r.text()];
  const kind = stored === CANCEL_EFFECTS && time === 0 ? TaskKind.Effect : stored;
  const isKnown = kind === TaskKind.Timer || kind === TaskKind.Expiry || kind === TaskKind.Effect;
  if (!isKnown || name === ALARM_TASK_NAME || time > DATE_MAX_MS + 1) {
    throw new MalformedError(`invalid change of a task: kind ${kind}, time ${time}`);
  }
  // For a timer, the stored time 0 means a cancellation. But a stored kind of Effect always starts an effect, even with
  // time 0, because the cancellation of effects is stored as CANCEL_EFFECTS.
  const dueMs = time > 0 ? time - 1 : stored === TaskKind.Effect ? 0 : null;
  return { kind, label, dueMs, name, args: new Uint8Array(r.blob()), provenance };
}

/**
 * Builds a `Fire` log entry, which turns the timers that are due at `timeMs` into tasks. One entry fires only a limited
 * number of timers, the earliest first.
 */
export function encodeFireTimersEntry(timeMs: number): Uint8Array {
  return beginEntry(EntryKind.Fire).varint(timeMs).finish();
}

/** Builds the log entry with a replica's claims and reports of effect attempts. */
export function encodeEffectAttemptsEntry({ replicaId, claims, reports, stall }: EffectAttemptBatch): Uint8Array {
  const w = beginEntry(EntryKind.Effects).varint(replicaId).varint(claims.length);
  for (const { id, attempt } of claims) w.varint(id).varint(attempt);
  w.varint(reports.length);
  for (const { id, attempt, completion, retry, requeuedBy, givenUp } of reports) {
    w.varint(id).varint(attempt);
    if (completion !== undefined) writeEffectOrAskResult(w.u8(1), completion);
    else if (retry !== undefined) w.u8(2).varint(retry.dueMs).text(retry.error);
    else if (requeuedBy !== undefined) w.u8(3).varint(requeuedBy);
    else if (givenUp !== undefined) GiveUpCause.write(w.u8(4), givenUp);
    else w.u8(0);
  }
  if (stall !== undefined) w.varint(stall.ms).varint(stall.untilMs);
  return w.finish();
}

export function readEffectAttemptBatch(r: ValueReader): EffectAttemptBatch {
  const replicaId = r.varint();
  const claims = r.items(() => ({ id: r.varint(), attempt: r.varint() }));
  const reports = r.items(readReport);
  return { replicaId, claims, reports, stall: r.isAtEnd ? undefined : { ms: r.varint(), untilMs: r.varint() } };
}

function readReport(r: ValueReader): EffectAttemptReport {
  const [id, attempt, form] = [r.varint(), r.varint(), r.u8()];
  if (form === 3) return { id, attempt, requeuedBy: r.varint() };
  if (form === 4) return { id, attempt, givenUp: GiveUpCause.read(r) };
  if (form > 4) throw new MalformedError(`unknown form ${form} of a report`);
  const completion = form === 1 ? readEffectOrAskResult(r) : undefined;
  return { id, attempt, completion, retry: form === 2 ? { dueMs: r.varint(), error: r.text() } : undefined };
}

/** Why and when an effect was given up. */
export const GiveUpCause = record({
  timeMs: varint,
  /** "refused", "replaced", or the code that `failed` would have received. */
  reason: text,
  error: text,
});
export type GiveUpCause = Infer<typeof GiveUpCause>;
