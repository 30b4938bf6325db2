/** The timers in an export and an import. If an object has many, most of them come before it, in records of their own. */
import { invalid } from "../../codec/arguments.js";
import { LIMITS } from "../../limits.js";
import { optionsOf } from "../../objects/collection.js";
import { checkKey, TIME_MAX_MS } from "../../objects/define.js";
import {
  type EncodedRecord,
  type EncodedTimer,
  type ObjectRecord,
  type ObjectTimer,
  type Operate,
  PAGE,
  sizeOfTimer,
  type TimerPage,
} from "../../objects/operations.js";
import { shown } from "../../objects/order.js";
import { decodeValue, encodeValue, holdsDate } from "../../objects/value.js";
import type { ShardId } from "../../types/ids.js";

type Named = Pick<ObjectRecord, "type" | "key">;

/** The fields of a record or an inspection that these timers make. */
export function timerFields(encoded: readonly EncodedTimer[] = []): Pick<ObjectRecord, "timers" | "expireAt"> {
  const expiry = encoded.find(({ name }) => name === "");
  const timers = encoded
    .filter((timer) => timer !== expiry)
    .map((timer): ObjectTimer => ({ ...timer, args: decodeValue(timer.args) as unknown[] }));
  return { ...(expiry && { expireAt: expiry.time }), ...(timers.length > 0 && { timers }) };
}

/** Yields the timers of an object that its own record lacks. */
export async function* timerRecords(
  operate: Operate,
  shardId: ShardId,
  { type, key, timers = [], hasMoreTimers }: EncodedRecord,
): AsyncGenerator<ObjectRecord> {
  for (let page: TimerPage = { timers, hasMore: hasMoreTimers === true }; page.hasMore; ) {
    page = await operate(shardId, "timers", { type, key, after: page.timers.at(-1)?.name });
    if (page.timers.length > 0) yield { type, key, ...timerFields(page.timers) };
  }
}

/** True for a record that has nothing but timers. */
export function isTimerPart(record: ObjectRecord): boolean {
  return Array.isArray(record?.timers) && record.state === undefined;
}

/** The timers of one pass over the records of an import. */
export class TimerImport {
  readonly #operate: Operate;
  /** Timers that wait for their object. */
  readonly #ahead = new Map<string, EncodedTimer[]>();
  /** The commands that a shard has accepted. */
  readonly #accepted = new Set<string>();

  constructor(operate: Operate) {
    this.#operate = operate;
  }

  addPart(record: ObjectRecord): void {
    const what = nameOf(record);
    const { version, wakeAt, expireAt, collections } = record;
    if ((version ?? wakeAt ?? expireAt ?? collections ?? null) !== null) throw invalid(`${what} has no state`);
    checkKey(record.key);
    const ahead = this.#ahead.get(what) ?? [];
    for (const timer of encodeTimers(record)) ahead.push(timer);
    this.#ahead.set(what, ahead);
  }

  /** All timers of an object's record, in pages. */
  async pagesOf(shardId: ShardId, record: ObjectRecord): Promise<EncodedTimer[][]> {
    const what = nameOf(record);
    const timers = (this.#ahead.get(what) ?? []).concat(encodeTimers(record));
    this.#ahead.delete(what);
    const names = new Set<string>();
    const pages: EncodedTimer[][] = [];
    let bytes = Number.POSITIVE_INFINITY;
    for (const timer of timers) {
      if (names.size === names.add(timer.name).size) throw invalid(`timer "${timer.name}" of ${what} occurs twice`);
      // A host of version 0.2 would ignore the timers in a record, but refuses this call. One of 0.3 would store a Date
      // in the bytes of the arguments unread, but refuses it in a field of the call.
      const dated = holdsDate(timer.args) ? { decoded: decodeValue(timer.args) } : undefined;
      const kind = `${shardId} ${record.type} ${dated !== undefined} ${timer.command}`;
      const check = { type: record.type, timers: [timer], ...dated };
      if (!this.#accepted.has(kind)) await this.#operate(shardId, "setTimers", check);
      this.#accepted.add(kind);
      if (bytes >= PAGE.bytes) {
        pages.push([]);
        bytes = 0;
      }
      pages.at(-1)?.push(timer);
      bytes += sizeOfTimer(timer);
    }
    return pages;
  }

  /** Throws if timers are left whose object has not come. */
  end(): void {
    for (const what of this.#ahead.keys())
      throw invalid(`there are timers of ${what}, but no record with its state after them`);
  }
}

function nameOf({ type, key }: Named): string {
  return `${String(type)} ${JSON.stringify(key)}`;
}

/** A null, as databases give it, means that the field is missing. */
function encodeTimers(record: ObjectRecord): EncodedTimer[] {
  const what = nameOf(record);
  const timers = record.timers ?? [];
  if (!Array.isArray(timers))
    throw invalid(`the timers of ${what} must be a list, such as [{ name, time, command, args }]`);
  const encoded = timers.map((timer) => encodeTimer(timer, `a timer of ${what}`));
  if ((record.expireAt ?? null) === null) return encoded;
  return [
    { name: "", time: timeOf(record.expireAt, `expireAt of ${what}`), command: "", args: new Uint8Array(0) },
    ...encoded,
  ];
}

function encodeTimer(timer: unknown, what: string): EncodedTimer {
  const { name, time, command, args = [] } = optionsOf(timer, what, ["name", "time", "command", "args"]);
  const charsMax = LIMITS.objectOrderedCharsMax;
  if (typeof name !== "string" || name === "" || name.length > charsMax) {
    throw invalid(`the name of ${what} is ${shown(name)}, expected a string of 1 to ${charsMax} characters`);
  }
  if (typeof command !== "string" || !Array.isArray(args)) throw invalid(`${what} needs a command, and a list as args`);
  const bytes = encodeValue(args, `the arguments of ${what}`);
  if (bytes.length > LIMITS.objectCallBytesMax) {
    throw invalid(`the arguments of ${what} have ${bytes.length} bytes, at most ${LIMITS.objectCallBytesMax}`);
  }
  return { name, time: timeOf(time, `the time of ${what}`), command, args: bytes };
}

function timeOf(time: unknown, what: string): number {
  if (typeof time === "number" && time <= TIME_MAX_MS) return Math.max(0, Math.ceil(time));
  throw invalid(`${what} is ${shown(time)}, expected a number of milliseconds since 1970`);
}
