/**
 * Finds an edit that a command has made to the copy of a row, and has then forgotten, as in `coupons.get(code).used =
 * true`. The same line works on the state, so it would otherwise be acknowledged and lost.
 *
 * A command may edit a copy for its own use, such as sorting it. Only watching the command tells the two apart, but
 * proxies would slow down every read, and `structuredClone` rejects them. So a command gets plain copies, which are
 * compared with their rows when it ends. If one differs, the command runs again with an `EditWatcher`, only to be watched.
 *
 * Invariant: in doubt, the command passes.
 */
import { decodeRowKey } from "../../../shared/objects/order.js";
import { EXACT_ENCODING, encodeValue, encodeWith, type ValueWriter } from "../../../shared/objects/value.js";
import { bytesOfRow } from "../state/formats/stored-object.js";
import { EditWatcher } from "./edit-watcher.js";
import type { MethodRunResult } from "./method.js";

/** Once a command has fetched this much, further rows are not checked. That bounds the time and memory of the check. */
const CHECKED_MAX = { rows: 64, bytes: 256 * 1024 };

/** A row as a command has received it. */
interface FetchedRow {
  readonly collection: string;
  readonly key: string;
  /** The row as it was fetched, or as this copy was last stored. `writes` is the number of the run's writes until then. */
  bytes: Uint8Array;
  writes: number;
  readonly value: unknown;
  /** `value`, or its proxy in a watched run. */
  given: unknown;
  /** The same for all rows of one `list`. A command may edit them all, and then use only some. */
  readonly call: number;
}

/** The rows that one run of a command has fetched and written. */
export class FetchedRows {
  readonly #fetched: FetchedRow[] = [];
  /** `at` is the position in this list. A write without a key clears the collection. */
  readonly #written: { collection: string; key: string | undefined; row: string; at: number }[] = [];
  /** The watchers by call. Undefined in the run that counts. */
  readonly #watchers: Map<number, EditWatcher> | undefined;
  #bytes = 0;
  #call = 0;

  constructor(isWatched: boolean) {
    this.#watchers = isWatched ? new Map() : undefined;
  }

  /** Must be called at the start of each `get` and `list`. */
  beginCall(): void {
    this.#call += 1;
  }

  /** Notes a row, and returns the value for the command. */
  add(collection: string, key: string, bytes: Uint8Array, value: unknown): unknown {
    const isFull = this.#fetched.length === CHECKED_MAX.rows || this.#bytes > CHECKED_MAX.bytes;
    if (isFull || typeof value !== "object") return value;
    const row = {
      collection,
      key,
      bytes,
      writes: this.#written.length,
      value,
      given: value as unknown,
      call: this.#call,
    };
    this.#bytes += bytes.length;
    this.#fetched.push(row);
    row.given = this.#watchers?.getOrInsertComputed(row.call, () => new EditWatcher()).watch(value, row) ?? value;
    return row.given;
  }

  onWrite(collection: string, key: string | undefined, row: string): void {
    if (this.#fetched.length > 0) this.#written.push({ collection, key, row, at: this.#written.length });
  }

  /** Called after the write of a `set`. If that has stored a fetched copy, further edits of the copy need another `set`. */
  onSet(collection: string, key: string, row: string, value: unknown): void {
    const stored = this.#fetched.findLast((one) => one.given === value);
    if (stored?.key !== key || stored.collection !== collection) return;
    if (this.#fetched.some((other) => other.call === stored.call && other !== stored)) return;
    stored.bytes = bytesOfRow(row);
    stored.writes = this.#written.length;
    this.#watchers?.get(stored.call)?.clear();
  }

  /** True if the run has edited a row, and has neither written its key nor passed on the whole edited value. */
  hasUnstoredEdit(result: MethodRunResult, writer: ValueWriter): boolean {
    if (this.#fetched.length === 0) return false;
    let outputs: Buffer | undefined;
    for (const { value, bytes } of this.#unwritten()) {
      try {
        if (writer.begin("a row", EXACT_ENCODING).value(value).equals(bytes)) continue;
      } catch {
        // Only an edit can give a row a part that cannot be encoded.
        return true;
      }
      outputs ??= this.#outputsOf(result);
      if (!outputs.includes(encodeWith(value, "a row", EXACT_ENCODING))) return true;
    }
    return false;
  }

  /** After a watched run, names a row whose edit has reached nothing. */
  findLostEdit(result: MethodRunResult): string | undefined {
    const outputs = this.#outputsOf(result);
    const lost = this.#unwritten().find((row) => {
      const watcher = this.#watchers?.get(row.call);
      if (watcher === undefined || watcher.isEditRead || !watcher.editedRoots.has(row)) return false;
      // `return ++row.count` passes the edit on without reading it.
      return !watcher.assigned.some((value) => outputs.includes(encodeValue(value, "an edit")));
    });
    return lost && `row ${JSON.stringify(decodeRowKey(lost.key))} of ${lost.collection}`;
  }

  /** The fetched rows that the command has not set or deleted afterwards. */
  #unwritten(): readonly FetchedRow[] {
    const written = this.#written;
    if (written.length === 0) return this.#fetched;
    // Most commands write one row, for which building a Map would cost more than the rest of the check.
    const byKey = written.length > 1 ? Map.groupBy(written, ({ key }) => key) : undefined;
    return this.#fetched.filter(({ collection, key, writes: before }) => {
      const writes = byKey === undefined ? written : [...(byKey.get(key) ?? []), ...(byKey.get(undefined) ?? [])];
      return !writes.some((one) => one.at >= before && one.collection === collection && (one.key ?? key) === key);
    });
  }

  /** All that the run has stored, answered or sent, in encoded form. */
  #outputsOf({ answer, changes, sent = [], taskChanges = [], alarmMs }: MethodRunResult): Buffer {
    const names = [alarmMs, sent.map(({ key }) => key), taskChanges.map(({ label, dueMs }) => [label, dueMs])];
    return Buffer.concat([
      answer.value,
      ...(changes === undefined ? [] : [changes]),
      ...[...sent, ...taskChanges].map(({ args }) => args),
      ...this.#written.map(({ row }) => bytesOfRow(row)),
      encodeValue(names, "the names and times of tasks"),
    ]);
  }
}
