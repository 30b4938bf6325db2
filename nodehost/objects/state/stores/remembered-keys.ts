/**
 * The answers of commands with an idempotency key, which a shard remembers far beyond the call's deadline. Part of the
 * replicated state, from feature level 11 on. They are kept in the table of rows:
 *
 *   keys       id → varint slot, varint fingerprint, varint log index, answer (outcome.ts)
 *   keyOrder   number → varint slot, varint bytes, varint time, text id
 *   keyTotals  "" → varints of `KeyTotals`
 *
 * The id is a hash of the caller and the call's client id. The number increases with each key. The slot is the hash
 * slot of the called object, by which a split divides the rows. The log entry `forgetKeys` has a varint number, and
 * removes the keys up to that number.
 *
 * Invariants:
 * - Only that entry removes a key, so replicas agree although their hosts have different budgets.
 * - These rows are copies. Until its deadline, a call's answer is also among the stored answers (stored-answers.ts),
 *   so forgetting a key early never lets the retries of one call run twice.
 */
import { hash } from "node:crypto";
import { hashKeyToSlot } from "../../../../shared/codec/slots.js";
import { LIMITS } from "../../../../shared/limits.js";
import { decodeSortableNumber, encodeSortableNumber } from "../../../../shared/objects/order.js";
import { ValueReader, ValueWriter } from "../../../../shared/objects/value.js";
import type { Table } from "../../table/port.js";
import { beginEntry, EntryKind } from "../formats/entry.js";
import { type AnsweredCall, AnswerKind } from "../formats/outcome.js";
import { bytesOfRow, latin1Of } from "../formats/stored-object.js";

/** The prefix, in the table of rows, for the answers. The top of this file describes the rows under each prefix. */
export const KEY_ROW_PREFIX = "keys";
/** The prefix for the rows that order the keys by age. */
export const KEY_ORDER_ROW_PREFIX = "keyOrder";
/** The prefix for the one row with the totals. */
export const KEY_TOTALS_ROW_PREFIX = "keyTotals";

/** The memory that a key uses in addition to its answer. It is stored in the totals, so it must never change. */
const KEY_BYTES = 300;
/** The maximum number of keys that one entry removes. All replicas must apply an entry alike, so it must never change. */
const FORGOTTEN_KEYS_MAX = 1024;
/** `onGrown` is called each time the keys have grown by this much. */
const GROWTH_STEP_BYTES = 64 * 1024;
/** The size of a key's two records in LMDB, besides its answer. */
const KEY_RECORD_BYTES = 132;
const ID_BYTES = 16;
/** A key that has expired by one host's clock must not look like an early removal to a host whose clock is behind. */
const CLOCK_SKEW_MS = 60_000;

/** The totals of a shard's remembered keys. */
export interface KeyTotals {
  readonly lastNumber: number;
  readonly bytes: number;
  /** The time at which the most recently forgotten key was stored; 0 if no key has been forgotten. */
  readonly forgottenMs: number;
}

/** A row under `keyOrder`. */
export interface KeyAge {
  readonly slot: number;
  readonly bytes: number;
  readonly timeMs: number;
  readonly id: string;
}

/** Reads and writes the rows in which a shard remembers idempotency keys. */
export class RememberedKeys {
  readonly #rows: Table<string>;
  readonly #onGrown: () => void;
  readonly #writer = new ValueWriter();
  #totals: KeyTotals = { lastNumber: 0, bytes: 0, forgottenMs: 0 };

  constructor(rows: Table<string>, onGrown: () => void) {
    this.#rows = rows;
    this.#onGrown = onGrown;
    const row = rows.get(KEY_TOTALS_ROW_PREFIX, "");
    if (row !== undefined) this.#totals = readKeyTotals(readerOf(row));
  }

  /** Approximate memory of all keys. */
  get bytes(): number {
    return this.#totals.bytes;
  }

  /** The size of the keys' records in a shard on disk. */
  get recordBytes(): number {
    return this.#totals.bytes - (KEY_BYTES - KEY_RECORD_BYTES) * (this.#rows.counts().get(KEY_ROW_PREFIX) ?? 0);
  }

  /** Returns how far back the shard remembers every key, or undefined if it does so for the full period. */
  shortenedPeriodMs(nowMs: number): number | undefined {
    const periodMs = Math.max(LIMITS.objectCallLatestMs, nowMs - this.#totals.forgottenMs);
    return this.#totals.forgottenMs > 0 && periodMs < LIMITS.objectKeyMs - CLOCK_SKEW_MS ? periodMs : undefined;
  }

  find(client: string, caller: string): AnsweredCall | undefined {
    const row = this.#totals.bytes === 0 ? undefined : this.#rows.get(KEY_ROW_PREFIX, idOf(client, caller));
    if (row === undefined) return undefined;
    const r = readerOf(row);
    r.varint();
    const call = { client, caller, isKeyed: true, number: 1, latestMs: 0, confirmed: 0 };
    return { ...call, fingerprint: r.varint(), index: r.varint(), kind: r.u8(), code: r.text(), value: r.latin1() };
  }

  /**
   * Remembers the answer of the object with this `key`, unless the command has failed. A failed command has changed
   * nothing, and a sender that repeats it after the code was corrected must not get the old error.
   */
  add({ client, caller = "", fingerprint, index, kind, code, value }: AnsweredCall, key: string, timeMs: number): void {
    if (kind !== AnswerKind.Returned && kind !== AnswerKind.Refused) return;
    const [id, slot, bytes] = [idOf(client, caller), hashKeyToSlot(key), KEY_BYTES + code.length + value.length];
    const before = this.#totals;
    const after = { ...before, lastNumber: before.lastNumber + 1, bytes: before.bytes + bytes };
    this.#set(KEY_ROW_PREFIX, id, (w) =>
      w.varint(slot).varint(fingerprint).varint(index).u8(kind).text(code).blob(bytesOfRow(value)),
    );
    this.#set(KEY_ORDER_ROW_PREFIX, encodeSortableNumber(after.lastNumber), (w) =>
      w.varint(slot).varint(bytes).varint(timeMs).text(id),
    );
    this.#setTotals(after);
    if (Math.ceil(after.bytes / GROWTH_STEP_BYTES) > Math.ceil(before.bytes / GROWTH_STEP_BYTES)) this.#onGrown();
  }

  /** Yields the oldest keys, by default as many as one entry can remove. */
  *oldest(limit = FORGOTTEN_KEYS_MAX): Iterable<KeyAge & { readonly number: number }> {
    for (const key of this.#rows.keys(KEY_ORDER_ROW_PREFIX, {}, limit)) {
      const age = readKeyAge(readerOf(this.#rows.get(KEY_ORDER_ROW_PREFIX, key) ?? ""));
      yield { ...age, number: decodeSortableNumber(key, 0) };
    }
  }

  /** Applies the entry `forgetKeys`. Several replicas may propose the same entry, and a repetition changes nothing. */
  forget(lastNumber: number): void {
    let totals = this.#totals;
    for (const { number, id, bytes, timeMs } of this.oldest()) {
      if (number > lastNumber) break;
      this.#rows.delete(KEY_ROW_PREFIX, id);
      this.#rows.delete(KEY_ORDER_ROW_PREFIX, encodeSortableNumber(number));
      totals = { ...totals, bytes: totals.bytes - bytes, forgottenMs: timeMs };
    }
    if (totals !== this.#totals) this.#setTotals(totals);
  }

  #setTotals(totals: KeyTotals): void {
    this.#totals = totals;
    this.#set(KEY_TOTALS_ROW_PREFIX, "", (w) => writeKeyTotals(w, totals));
  }

  #set(prefix: string, key: string, write: (w: ValueWriter) => ValueWriter): void {
    this.#rows.set(prefix, key, latin1Of(write(this.#writer.begin("an idempotency key")).since(0)));
  }
}

function idOf(client: string, caller: string): string {
  return hash("sha256", `${client.length} ${client}${caller}`, "buffer").toString("base64url", 0, ID_BYTES);
}

function readerOf(row: string): ValueReader {
  return new ValueReader(bytesOfRow(row));
}

export function readKeyAge(r: ValueReader): KeyAge {
  return { slot: r.varint(), bytes: r.varint(), timeMs: r.varint(), id: r.text() };
}

export function readKeyTotals(r: ValueReader): KeyTotals {
  return { lastNumber: r.varint(), bytes: r.varint(), forgottenMs: r.varint() };
}

export function writeKeyTotals(w: ValueWriter, { lastNumber, bytes, forgottenMs }: KeyTotals): ValueWriter {
  return w.varint(lastNumber).varint(bytes).varint(forgottenMs);
}

/** Builds the log entry that removes the remembered keys up to this number. */
export function encodeForgetKeysEntry(lastNumber: number): Uint8Array {
  return beginEntry(EntryKind.ForgetKeys).varint(lastNumber).finish();
}
