/**
 * The answers of recent commands, so that a retried call gets its first answer. Part of a shard's replicated state.
 *
 * Invariants: an answer is kept until its client has confirmed it or the call's deadline (`latestMs`) has passed. After
 * that the call is refused, so no retry, however late, runs a command a second time. A "bound" answer is stored under
 * the name of its caller, and only that caller finds it. Answers that were stored at feature level 2 are unbound, and
 * every caller finds them until they expire.
 *
 * The answer to a command with an idempotency key is also copied to remembered-keys.ts, where it outlives the deadline.
 * Those copies do not count against the budget of this file, so they never cause a refusal.
 */

import { crc32 as zlibCrc32 } from "node:zlib";
import { crc32, crc32OfJoinedAscii, TABLE_CRC_BYTES_MAX } from "../../../../shared/codec/crc32.js";
import { OpError } from "../../../../shared/errors.js";
import { invalidArgument } from "../../../../shared/input/arguments.js";
import { LIMITS } from "../../../../shared/limits.js";
import { deadlinePassedError } from "../../../../shared/objects/deadline.js";
import type { CallId, ObjectAnswer, ObjectCall } from "../../../../shared/objects/port.js";
import { encodeValue, ValueReader, type ValueWriter } from "../../../../shared/objects/value.js";
import { isSafeUint } from "../../../../shared/types/ids.js";
import type { AnsweredCall } from "../formats/outcome.js";
import { type AnswerCallerBinding, answerOfCall, callResultOfAnswer } from "../formats/outcome.js";
import type { RememberedKeys } from "./remembered-keys.js";

/** The interval at which expired answers are removed, measured on the shard's replicated clock. */
export const ANSWER_SWEEP_INTERVAL_MS = 10_000;
/** The memory that a stored answer uses in addition to its value. */
const ANSWER_BYTES = 200;
/**
 * Calls with an idempotency key are recognized by their distant deadline (`latestMs`): a client's first call is treated
 * as having a key if its deadline is more than `KEYED_MS` ahead. An ordinary client, which confirms its answers, sets a
 * deadline at most 270 s ahead, and a call with an Idempotency-Key needs 300 s. This threshold lies between the two.
 */
const KEYED_MS = 285_000;
/** Truncates a call's fingerprint to 30 bits, because V8 stores such a number without an allocation. */
const FINGERPRINT_MASK = 2 ** 30 - 1;
/**
 * Once stored answers exceed their memory budget, calls are refused for a client or object that uses more than `SHARE`
 * of the budget.
 */
const SHARE = 1 / 64;
/**
 * Once stored answers exceed 1.5 times their memory budget, calls are also refused for a caller that uses more than
 * `CALLER_SHARE` of the budget with all its clients together.
 */
const CALLER_SHARE = 1 / 8;

interface Client {
  confirmed: number;
  /**
   * The latest deadline of this client's calls. Until that time the record must be kept, because `confirmed` (the call
   * number up to which the client has confirmed its answers) is needed to refuse late retries.
   */
  latestMs: number;
  /** The stored answers, sorted by call number. Most calls arrive in this order, so an array is cheaper than a map. */
  answers: AnsweredCall[];
  /**
   * Says who is charged for the memory of the answers. If this record stands for an idempotency key, the called object
   * is charged, and the field holds that object's type and key. For an ordinary client the field is "", and the client
   * itself is charged.
   */
  readonly object: string;
  bytes: number;
}

/** The clients of one caller, and the memory of their answers. */
class Account {
  readonly clients = new Map<string, Client>();
  readonly keyedByObject = new Map<string, number>();
  keyedBytes = 0;
  unconfirmedBytes = 0;

  find({ client, number }: Pick<CallId, "client" | "number">): AnsweredCall | "late" | undefined {
    const known = this.clients.get(client);
    if (known === undefined) return undefined;
    if (number <= known.confirmed) return "late";
    const found = known.answers[placeOf(number, known.answers)];
    return found?.number === number ? found : undefined;
  }

  charge(client: Client, bytes: number): void {
    client.bytes += bytes;
    if (client.object === "") {
      this.unconfirmedBytes += bytes;
      return;
    }
    this.keyedBytes += bytes;
    const sum = (this.keyedByObject.get(client.object) ?? 0) + bytes;
    if (sum === 0) this.keyedByObject.delete(client.object);
    else this.keyedByObject.set(client.object, sum);
  }
}

/** A copy of one client's stored answers, for a snapshot. */
export interface ClientAnswersSnapshot extends Omit<Client, "answers" | "bytes"> {
  readonly name: string;
  /**
   * The caller to which the answers belong. Undefined for answers that were stored at feature level 2: those are not
   * bound to a caller, so every caller can find them.
   */
  readonly caller: string | undefined;
  readonly answers: readonly AnsweredCall[];
}

/** A shard's stored answers, by caller and client, with the memory that they use. */
export class StoredAnswers {
  /** The accounts by caller. The key `undefined` has the answers that are not bound to a caller. */
  readonly #accounts = new Map<string | undefined, Account>();
  #timeMs = 0;
  #bytes = 0;
  #keyedBytes = 0;
  #clients = 0;
  readonly #keys: () => RememberedKeys | undefined;

  /** `keys` returns undefined below feature level 11. */
  constructor(keys: () => RememberedKeys | undefined = () => undefined) {
    this.#keys = keys;
  }

  /** Time of the shard in milliseconds since 1970. It never goes back. */
  get timeMs(): number {
    return this.#timeMs;
  }

  /** Approximate memory of all stored answers. */
  get bytes(): number {
    return this.#bytes;
  }

  /** The part of `bytes` that belongs to idempotency keys. */
  get keyedBytes(): number {
    return this.#keyedBytes;
  }

  /** Number of clients and idempotency keys that are remembered. */
  get clients(): number {
    return this.#clients;
  }

  /** Returns the stored answer of the call, "late" if the call must not run anymore, or undefined if it has not run. */
  find(id: Omit<CallId, "confirmed">, caller?: string): AnsweredCall | "late" | undefined {
    if (id.latestMs < this.#timeMs) return "late";
    const bound = caller === undefined ? undefined : this.#accounts.get(caller)?.find(id);
    const stored = bound ?? this.#accounts.get(undefined)?.find(id);
    // A command with an idempotency key always has the number 1.
    return stored ?? (id.number === 1 && caller !== undefined ? this.#keys()?.find(id.client, caller) : undefined);
  }

  /**
   * Returns the reason why this call's answer cannot be stored, or undefined if it can. Above the memory budget, the
   * largest users are refused first: a single object or client, and then its caller. Only at twice the budget is
   * everybody refused.
   */
  shortage(
    { type, key }: Pick<ObjectCall, "type" | "key">,
    id: CallId,
    binding?: AnswerCallerBinding,
    budget: number = LIMITS.objectAnswersBytesMax,
  ): string | undefined {
    if (this.#bytes <= budget) return undefined;
    if (this.#bytes > 2 * budget) return "clients have not confirmed enough answers";
    const account = this.#accounts.get(binding?.caller);
    if (account === undefined) return undefined;
    const isTight = this.#bytes > 1.5 * budget;
    if (binding?.isKeyed === true) {
      const isLarge = (account.keyedByObject.get(`${type} ${key}`) ?? 0) > SHARE * budget;
      if (!isLarge && !(isTight && account.keyedBytes > CALLER_SHARE * budget)) return undefined;
      return "this caller's idempotency keys of the last five minutes have too many answers";
    }
    const isLarge = (account.clients.get(id.client)?.bytes ?? 0) > SHARE * budget;
    if (!isLarge && !(isTight && account.unconfirmedBytes > CALLER_SHARE * budget)) return undefined;
    return "clients of this caller have not confirmed enough answers";
  }

  advance(timeMs: number): void {
    if (timeMs <= this.#timeMs) return;
    const due = Math.floor(timeMs / ANSWER_SWEEP_INTERVAL_MS) > Math.floor(this.#timeMs / ANSWER_SWEEP_INTERVAL_MS);
    this.#timeMs = timeMs;
    if (due) this.#sweep();
  }

  #sweep(): void {
    for (const [caller, account] of this.#accounts) {
      for (const [name, client] of account.clients) {
        client.answers = client.answers.filter((answer) => {
          const isKept = answer.latestMs >= this.#timeMs;
          if (!isKept) this.#charge(account, client, -sizeOf(answer));
          return isKept;
        });
        if (client.latestMs >= this.#timeMs) continue;
        account.clients.delete(name);
        this.#clients -= 1;
      }
      if (account.clients.size === 0) this.#accounts.delete(caller);
    }
  }

  /**
   * Stores an answer. With `call.confirmed`, the client may confirm that it has received earlier answers. The confirmed
   * answers are dropped. `type` and `key` name the object that answered.
   */
  store(call: AnsweredCall, { type, key }: Pick<ObjectCall, "type" | "key">): void {
    if (call.isKeyed && call.number === 1) this.#keys()?.add(call, key, this.#timeMs);
    const account = this.#account(call.caller);
    let client = account.clients.get(call.client);
    if (client === undefined) {
      client = { confirmed: 0, latestMs: 0, answers: [], object: call.isKeyed ? `${type} ${key}` : "", bytes: 0 };
      account.clients.set(call.client, client);
      this.#clients += 1;
    }
    client.latestMs = Math.max(client.latestMs, call.latestMs);
    const { answers } = client;
    const place = placeOf(call.number, answers);
    if (place === answers.length) answers.push(call);
    else answers.splice(place, 0, call);
    this.#charge(account, client, sizeOf(call));
    if (call.confirmed <= client.confirmed) return;
    client.confirmed = call.confirmed;
    let count = 0;
    for (let next = answers[0]; next !== undefined && next.number <= call.confirmed; next = answers[++count]) {
      this.#charge(account, client, -sizeOf(next));
    }
    // One call can confirm many answers. Remove them in one `splice`, since each `shift` moves a long array's elements.
    if (count === 1) answers.shift();
    else if (count > 1) answers.splice(0, count);
  }

  #account(caller: string | undefined): Account {
    let account = this.#accounts.get(caller);
    if (account === undefined) {
      account = new Account();
      this.#accounts.set(caller, account);
    }
    return account;
  }

  #charge(account: Account, client: Client, bytes: number): void {
    account.charge(client, bytes);
    this.#bytes += bytes;
    if (client.object !== "") this.#keyedBytes += bytes;
  }

  /**
   * Sets the time of a state that was restored from a snapshot. Unlike `advance`, it does not remove expired answers,
   * because the other replicas still have them until their next sweep, and all states must be equal.
   */
  startAt(timeMs: number): void {
    this.#timeMs = timeMs;
  }

  view(): readonly ClientAnswersSnapshot[] {
    return [...this.#accounts].flatMap(([caller, { clients }]) =>
      [...clients].map(([name, { confirmed, latestMs, answers, object }]) => {
        return { name, caller, object, confirmed, latestMs, answers: [...answers] };
      }),
    );
  }

  /**
   * Reads one client and its answers from a snapshot with the given format version. The child of a split may get a client
   * several times, with further answers.
   */
  restore(r: ValueReader, version: number): void {
    const name = r.text();
    const caller = version > 1 && r.u8() === 1 ? r.text() : undefined;
    const object = caller === undefined ? "" : r.text();
    const read: Client = { confirmed: r.varint(), latestMs: r.varint(), answers: [], object, bytes: 0 };
    const account = this.#account(caller);
    const client = account.clients.getOrInsert(name, read);
    if (client === read) this.#clients += 1;
    for (let left = r.varint(); left > 0; left--) {
      const id = { client: name, number: r.varint(), latestMs: r.varint(), confirmed: 0 };
      const binding = { caller, isKeyed: object !== "", fingerprint: caller === undefined ? 0 : r.varint() };
      const answer = { ...id, ...binding, index: r.varint(), kind: r.u8(), code: r.text(), value: r.latin1() };
      client.answers.push(answer);
      this.#charge(account, client, sizeOf(answer));
    }
  }
}

/**
 * Returns what ties a call's stored answer to that call: its caller, its fingerprint, and whether it has an idempotency
 * key.
 */
export function answerBindingOf(call: ObjectCall, id: CallId, nowMs: number): AnswerCallerBinding {
  const isKeyed = id.number === 1 && id.latestMs - nowMs > KEYED_MS;
  return { caller: call.caller ?? "", fingerprint: callFingerprintOf(call), isKeyed };
}

/**
 * Returns a checksum of a call's target and arguments, to detect different calls that share an id by mistake. It need
 * not resist deliberate collisions, because a caller that forges one could only mislead itself.
 */
export function callFingerprintOf({
  type,
  key,
  name,
  args,
}: Pick<ObjectCall, "type" | "key" | "name" | "args">): number {
  // Short inputs are checksummed in JavaScript, because joining the strings and calling zlib would cost more than the
  // checksum itself. zlib gives the same result, and handles long arguments and names that are not ASCII.
  const ofNames = crc32OfJoinedAscii([type, name, key]) ?? zlibCrc32(`${type} ${name} ${key}`);
  return (args.length <= TABLE_CRC_BYTES_MAX ? crc32(args, ofNames) : zlibCrc32(args, ofNames)) & FINGERPRINT_MASK;
}

/** Clients of 0.11 send a Buffer as a Uint8Array, and a key that they have used must still find its answer. */
function fingerprintWithoutBuffersOf(call: ObjectCall): number | undefined {
  const r = new ValueReader(call.args);
  r.keepsBuffers = false;
  try {
    return callFingerprintOf({ ...call, args: encodeValue(r.value(), "the arguments") });
  } catch {
    // Malformed arguments are not those of the stored call.
    return undefined;
  }
}

function sizeOf({ value }: AnsweredCall): number {
  return value.length + ANSWER_BYTES;
}

/** Returns the index of the first answer whose call number is at least `number`, by binary search. */
function placeOf(number: number, answers: readonly AnsweredCall[]): number {
  let high = answers.length;
  if ((answers[high - 1]?.number ?? 0) < number) return high;
  let low = 0;
  while (low < high) {
    const middle = (low + high) >>> 1;
    if ((answers[middle]?.number ?? 0) < number) low = middle + 1;
    else high = middle;
  }
  return low;
}

/**
 * Writes one client and its answers, in the format that `restore` reads. The fields are, in order:
 * - text name
 * - from version 2 on: u8 1, text caller and text object if the client is bound to a caller, and otherwise u8 0
 * - varint confirmed, varint `latestMs`, varint count of answers
 * - for each answer: varint number, varint `latestMs`, varint fingerprint (only if the client is bound), varint log
 *   index, and the answer itself (outcome.ts)
 */
export function writeClientAnswers(w: ValueWriter, client: ClientAnswersSnapshot, version: number): void {
  const { name, caller, object, confirmed, latestMs, answers } = client;
  w.text(name);
  if (caller !== undefined) w.u8(1).text(caller).text(object);
  else if (version > 1) w.u8(0);
  w.varint(confirmed).varint(latestMs).varint(answers.length);
  for (const { number, latestMs: latest, fingerprint, index, kind, code, value } of answers) {
    w.varint(number).varint(latest);
    if (caller !== undefined) w.varint(fingerprint);
    w.varint(index).u8(kind).text(code).blob(Buffer.from(value, "latin1"));
  }
}

/**
 * If a client is known to have called only one object, returns that object's key. Otherwise returns undefined. Reads
 * the start of the client's record, in the format that `writeClientAnswers` uses from snapshot version 2 on.
 *
 * A client's record names an object only if the call had an idempotency key, which is recognized by its distant
 * deadline. But the first call of an ordinary client whose clock is ahead looks the same, and its later calls go to any
 * object. So the named object counts only if there is no trace of a second call.
 */
export function readObjectKeyOfOneCallClient(r: ValueReader): string | undefined {
  r.text();
  if (r.u8() !== 1) return undefined;
  const [_caller, object, confirmed, _latestMs, count] = [r.text(), r.text(), r.varint(), r.varint(), r.varint()];
  const isOneCall = object !== "" && confirmed === 0 && count === 1 && r.varint() === 1;
  return isOneCall ? object.slice(object.indexOf(" ") + 1) : undefined;
}

const CLIENT_CHARS_MAX = 64;

/**
 * Returns the stored answer of a call, or the error that says why the call must not run. Returns undefined if the call
 * has not run yet and may still run.
 */
export function storedAnswerOrError(
  answers: Pick<StoredAnswers, "find">,
  { id, binding, call }: { readonly id: CallId; readonly binding: AnswerCallerBinding; readonly call?: ObjectCall },
  what: string,
  now: number,
): ObjectAnswer | OpError | undefined {
  const known =
    answers.find(id, binding.caller) ??
    (id.alias ? answers.find({ ...id, client: id.alias }, binding.caller) : undefined);
  if (known !== undefined && known !== "late") {
    const isOther = known.caller !== undefined && known.fingerprint !== binding.fingerprint;
    if (!isOther || (call !== undefined && known.fingerprint === fingerprintWithoutBuffersOf(call)))
      return callResultOfAnswer(answerOfCall(known), known.index);
    const difference = "the object, the command or the arguments differ, if only in the order of their properties";
    return new OpError("DL_ERR_CALL_ID_REUSED", `${what}: ${difference}`);
  }
  if (id.latestMs < now) return deadlinePassedError(what, id, now);
  return known && new OpError("DL_ERR_CALL_EXPIRED", `${what}, call ${id.number}: its answer was confirmed`);
}

/** Throws if a call id is invalid. */
export function checkCallId({ client, number, latestMs, confirmed }: CallId): void {
  const isNamed = typeof client === "string" && client !== "" && client.length <= CLIENT_CHARS_MAX;
  if (isNamed && number > 0 && isSafeUint(number) && isSafeUint(latestMs) && isSafeUint(confirmed)) return;
  const expected = `a client of 1 to ${CLIENT_CHARS_MAX} characters, a number from 1, and integers from 0 for the rest`;
  throw invalidArgument(`call id ${JSON.stringify({ client, number, latestMs, confirmed })} must have ${expected}`);
}
