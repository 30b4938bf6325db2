/**
 * Exports and imports the timers of objects. If an object has many timers, most of them are in separate records, which
 * come before the object's record.
 */
import { invalidArgument } from "../../input/arguments.js";
import { LIMITS } from "../../limits.js";
import { checkOptionsObject } from "../../objects/collection.js";
import { DATE_MAX_MS } from "../../objects/define.js";
import {
  type CallShardOperation,
  type EncodedRecord,
  type EncodedTimer,
  maxEncodedTimerBytes,
  type ObjectRecord,
  type ObjectTimer,
  type TimerPage,
} from "../../objects/operations.js";
import { describeWithoutContent } from "../../objects/order.js";
import { decodeValue, encodeValue } from "../../objects/value.js";
import type { ShardId } from "../../types/ids.js";
import { checksumOf } from "./duplicate-detector.js";
import {
  checkSeparateCount,
  formatObjectName,
  isNonNullish,
  orphanedRecordsError,
  splitIntoPages,
} from "./record-kinds.js";

const TIMER_FIELDS = ["name", "time", "command", "args", "version", "seed"];

/**
 * Decodes an object's timers into the fields `timers` and `expireAt` of an export record or an inspection. The timer
 * with an empty name is the object's expiry.
 */
export function decodeTimerFields(encoded: readonly EncodedTimer[] = []): Pick<ObjectRecord, "timers" | "expireAt"> {
  const expiry = encoded.find(({ name }) => name === "");
  const timers = encoded
    .filter((timer) => timer !== expiry)
    .map((timer): ObjectTimer => ({ ...timer, args: decodeValue(timer.args) as unknown[] }));
  return { ...(expiry && { expireAt: expiry.time }), ...(timers.length > 0 && { timers }) };
}

/** Yields separate export records for those timers that did not fit into their object's record. */
export async function* exportTimerRecords(
  operate: CallShardOperation,
  shardId: ShardId,
  { type, key, timers = [], hasMoreTimers }: EncodedRecord,
): AsyncGenerator<ObjectRecord> {
  for (let page: TimerPage = { timers, hasMore: hasMoreTimers === true }; page.hasMore;) {
    page = await operate(shardId, "timers", { type, key, after: page.timers.at(-1)?.name });
    if (page.timers.length > 0) yield { type, key, ...decodeTimerFields(page.timers) };
  }
}

/** The timers of one imported object, divided into pages. */
export interface ImportedTimers {
  readonly pages: EncodedTimer[][];
  /** The checksum of all timers. It does not depend on their order, or on how they were divided into records. */
  readonly checksum: number;
  readonly hasSeparate: boolean;
}

/** Collects and checks the timers during one pass over the records of an import. */
export class ImportTimerCollector {
  readonly #operate: CallShardOperation;
  /**
   * The timers that wait for their object's record, keyed by object. `place` is the input location of the object's
   * first timer.
   */
  readonly #ahead = new Map<string, { readonly place: string; readonly timers: EncodedTimer[] }>();
  /**
   * The kinds of timers that a shard has already checked and accepted. A kind consists of the shard, type, version and
   * command, and of the number of digits in the time, which tells its unit.
   */
  readonly #accepted = new Set<string>();

  constructor(operate: CallShardOperation) {
    this.#operate = operate;
  }

  addPart(record: ObjectRecord, place: string): void {
    const what = formatObjectName(record);
    const ahead = this.#ahead.getOrInsert(what, { place, timers: [] });
    for (const timer of encodeTimers(record)) ahead.timers.push(timer);
  }

  /** Returns all timers of an object: those in its record, and those in separate records before it. */
  async timersOf(shardId: ShardId, record: ObjectRecord): Promise<ImportedTimers> {
    if (this.#ahead.size === 0 && !isNonNullish(record.timers ?? record.separateTimers ?? record.expireAt)) {
      return { pages: [], checksum: 0, hasSeparate: false };
    }
    const what = formatObjectName(record);
    const separate = this.#ahead.get(what)?.timers ?? [];
    checkSeparateCount("timers", what, record.separateTimers ?? separate.length, separate.length);
    const timers = separate.concat(encodeTimers(record));
    this.#ahead.delete(what);
    let checksum = 0;
    const names = new Set<string>();
    for (const timer of timers) {
      if (names.size === names.add(timer.name).size)
        throw invalidArgument(`timer "${timer.name}" of ${what} occurs twice`);
      // Have the shard check one timer of each kind now, so that an unacceptable timer is found before its object is
      // written.
      const kind = `${shardId} ${record.type} ${timer.version} ${timer.command} ${String(timer.time).length}`;
      const check = { type: record.type, timers: [timer] };
      if (!this.#accepted.has(kind)) await this.#operate(shardId, "setTimers", check);
      this.#accepted.add(kind);
      checksum = (checksum + checksumOf(timer.name, `${timer.time}`, timer.command, timer.args)) | 0;
    }
    return { pages: [...splitIntoPages(timers, maxEncodedTimerBytes)], checksum, hasSeparate: separate.length > 0 };
  }

  /**
   * Must be called at the end of the input. A record with only timers must be followed by the record with their
   * object's state. Throws if that record has not followed. `hasCome` only chooses the error's advice: it says whether
   * that record was earlier in the input.
   */
  end(hasCome: (what: string) => boolean): void {
    for (const [what, { place }] of this.#ahead) throw orphanedRecordsError("timers", what, place, hasCome(what));
  }
}

/**
 * Encodes the timers of a record, and its expiry as a timer with an empty name. If `timers` or `expireAt` is null, that
 * field counts as missing, because databases return null for a missing value.
 */
function encodeTimers(record: ObjectRecord): EncodedTimer[] {
  const what = formatObjectName(record);
  const timers = record.timers ?? [];
  if (!Array.isArray(timers))
    throw invalidArgument(`the timers of ${what} must be a list, such as [{ name, time, command, args }]`);
  const encoded = timers.map((timer) => encodeTimer(timer, `a timer of ${what}`));
  if ((record.expireAt ?? null) === null) return encoded;
  return [
    { name: "", time: timeOf(record.expireAt, `expireAt of ${what}`), command: "", args: new Uint8Array(0) },
    ...encoded,
  ];
}

function encodeTimer(timer: unknown, what: string): EncodedTimer {
  const { name, time, command, args: given, version, seed } = checkOptionsObject(timer, what, TIMER_FIELDS);
  const args = given ?? [];
  const charsMax = LIMITS.objectOrderedCharsMax;
  if (typeof name !== "string" || name === "" || name.length > charsMax || !name.isWellFormed()) {
    throw invalidArgument(
      `the name of ${what} is ${describeWithoutContent(name)}, expected a string of 1 to ${charsMax} characters`,
    );
  }
  if (typeof command !== "string" || !Array.isArray(args))
    throw invalidArgument(`${what} needs a command, and a list as args`);
  const bytes = encodeValue(args, `the arguments of ${what}`);
  if (bytes.length > LIMITS.objectCallBytesMax) {
    throw invalidArgument(`the arguments of ${what} have ${bytes.length} bytes, at most ${LIMITS.objectCallBytesMax}`);
  }
  return {
    name,
    time: timeOf(time, `the time of ${what}`),
    command,
    args: bytes,
    ...checkTimerVersionAndSeed(version, seed, what),
  };
}

/**
 * Validates the version and the seed of an imported timer or alarm, and returns those of the two that are given. Throws
 * DL_ERR_INVALID_ARGUMENT.
 */
export function checkTimerVersionAndSeed(
  version: unknown,
  seed: unknown,
  what: string,
): Pick<ObjectTimer, "version" | "seed"> {
  const provenance: { version?: number; seed?: string } = {};
  if (typeof version === "number" && Number.isSafeInteger(version) && version >= 1) provenance.version = version;
  else if (isNonNullish(version))
    throw invalidArgument(
      `the version of ${what} is ${describeWithoutContent(version)}, expected a whole number from 1`,
    );
  if (typeof seed === "string" && seed.length <= LIMITS.objectSeedCharsMax && seed.isWellFormed())
    provenance.seed = seed;
  else if (isNonNullish(seed))
    throw invalidArgument(
      `the seed of ${what} is ${describeWithoutContent(seed)}, expected the string that the export wrote, or none`,
    );
  return provenance;
}

function timeOf(time: unknown, what: string): number {
  if (typeof time === "number" && time <= DATE_MAX_MS) return Math.max(-DATE_MAX_MS, Math.ceil(time));
  throw invalidArgument(`${what} is ${describeWithoutContent(time)}, expected a number of milliseconds since 1970`);
}
