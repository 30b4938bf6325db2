/**
 * Encodes an effect's result or refusal. The effect has already done its work, so its result should be kept even if it
 * is not plain data: a class instance is stored as its `toJSON`, or else as its enumerable data properties.
 *
 * Invariants:
 * - A value that a state can hold is stored unchanged.
 * - A value that cannot be data, such as a stream, causes an error that names its path, and never becomes an empty
 *   object. So does an instance that hides its data, for example in private fields.
 * - If an instance refers to an API client or a request, those are not stored, because they hold credentials.
 */
import { types } from "node:util";
import type { OpError } from "../../../shared/errors.js";
import { invalidArgument } from "../../../shared/input/arguments.js";
import { isBytes, isError } from "../../../shared/kinds.js";
import { LIMITS } from "../../../shared/limits.js";
import { extractRefusalCodeAndData } from "../../../shared/objects/refusal.js";
import { detectThenableAndIgnoreRejection } from "../../../shared/objects/schemas.js";
import { PORTABLE_ENCODING, VALUE_DEPTH_MAX, ValueWriter } from "../../../shared/objects/value.js";
import {
  epochMsOfDate,
  formatPropertyPath,
  isDate,
  isMap,
  isPlain,
  isSet,
  type PlainObject,
} from "../../../shared/objects/value-kinds.js";
import { truncateText } from "../../../shared/text/thrown.js";
import { takeBytesWithinLimit } from "../commands/context.js";
import { drumlineErrorMessageOf, ERROR_CHARS_MAX, thrownValueText } from "../method-runs/failure-recorder.js";
import { type Answer, AnswerKind } from "../state/formats/outcome.js";

/** Methods of Node's streams and sockets, of web streams, and of the streams of generated API clients. */
const STREAM_METHODS = ["pipe", "getReader", "getWriter", "toReadableStream"];
/** Objects from an SDK often refer to these parts of the HTTP exchange that produced them, which are not their data. */
const TRANSPORT_TAGS: readonly unknown[] = ["Response", "Headers", "AbortController", "AbortSignal"];
const PRIVATE_FIELD = /#[\w$]+\s*[;=]/;
const CREDENTIAL = /api_?key|token|secret|password|credentials|^_?auth$/i;

/**
 * Encodes an effect's result. `what` names the effect. Throws an error with the path of any part that cannot be
 * stored.
 */
export function encodeEffectResult(value: unknown, what: string): Uint8Array {
  return encodeData(value, `the result of ${what}`, LIMITS.objectResultBytesMax);
}

/**
 * Returns the answer for an effect that has thrown a `Refusal`, or has tried to construct a `Refusal` with an invalid
 * code. Returns undefined for any other error.
 *
 * A refusal must not be retried. So if its data cannot be stored, it still counts as a refusal, and the data is
 * replaced by `{ notStored: reason }`.
 */
export function answerOfThrownRefusal(error: unknown): Answer | undefined {
  const refusal = extractRefusalCodeAndData(error);
  if (refusal === undefined) return undefined;
  const { code } = refusal;
  const encode = (data: unknown) => encodeData(data, `the data of refusal ${code}`, LIMITS.objectCallBytesMax);
  try {
    return { kind: AnswerKind.Refused, code, value: encode(refusal.data) };
  } catch (cause) {
    return {
      kind: AnswerKind.Refused,
      code,
      value: encode({ notStored: truncateText(drumlineErrorMessageOf(cause), ERROR_CHARS_MAX) }),
    };
  }
}

function encodeData(value: unknown, what: string, bytesMax: number): Uint8Array {
  const writer = new ValueWriter(2 * bytesMax);
  try {
    writer.begin(what, PORTABLE_ENCODING).value(value);
  } catch {
    writer.begin(what, PORTABLE_ENCODING).value(new DataCopier(what, bytesMax).copy(value, false));
  }
  return takeBytesWithinLimit(bytesMax, writer);
}

/**
 * Copies a value, and replaces class instances with their data. Any other part that cannot be stored is left for the
 * `ValueWriter` to reject when it encodes the copy.
 */
class DataCopier {
  readonly #what: string;
  readonly #bytesMax: number;
  readonly #path: unknown[] = [];
  readonly #owners: object[] = [];
  /**
   * The number of values copied so far. Each value takes at least one byte, so the copy stops when this count exceeds
   * the byte limit. That bounds the work for a value that references the same parts many times.
   */
  #parts = 0;

  constructor(what: string, bytesMax: number) {
    this.#what = what;
    this.#bytesMax = bytesMax;
  }

  /**
   * Copies one value. The application has no control over the fields of a class instance (`inInstance`), so those
   * follow JSON's rules: functions are dropped, and NaN becomes null.
   */
  copy(value: unknown, inInstance: boolean): unknown {
    if (++this.#parts > this.#bytesMax) throw this.#refusal(`makes the value larger than ${this.#bytesMax} bytes`);
    if (inInstance && isCode(value)) return undefined;
    if (inInstance && typeof value === "number" && !Number.isFinite(value)) return null;
    if (typeof value !== "object" || value === null || isBytes(value)) return value;
    if (isDate(value)) return Number.isNaN(epochMsOfDate(value)) ? null : value;
    if (this.#owners.includes(value)) throw this.#refusal("refers to a value that contains it, which is a cycle");
    if (this.#owners.length > 2 * VALUE_DEPTH_MAX)
      throw this.#refusal(`is nested deeper than ${VALUE_DEPTH_MAX} levels`);
    this.#owners.push(value);
    const copy = this.#object(value, inInstance);
    this.#owners.pop();
    return copy;
  }

  #object(value: object, inInstance: boolean): unknown {
    const part = (item: unknown, key: unknown): unknown => this.#part(key, item, inInstance);
    if (Array.isArray(value)) return this.#items(value, inInstance);
    if (isMap(value)) return new Map(Array.from(value, ([key, item]) => [part(key, key), part(item, key)]));
    if (isSet(value)) return new Set(Array.from(value, part));
    if (!isPlain(value)) return this.#instance(value, inInstance);
    // Treat a plain object with its own `toJSON` like a class instance. Libraries without classes give each object such
    // a method.
    const hasToJson = Object.prototype.propertyIsEnumerable.call(value, "toJSON") && has(value, "toJSON");
    return hasToJson ? this.#instance(value, inInstance) : this.#record(Object.entries(value), inInstance);
  }

  #instance(value: object, inInstance: boolean): unknown {
    const kind = liveKindOf(value);
    if (kind !== undefined) throw this.#refusal(`is ${kind} (${value.constructor?.name ?? "without a class"})`);
    if (isClient("", value)) throw this.#refusal(`is a client with credentials (${value.constructor?.name})`);
    if (types.isAnyArrayBuffer(value)) return new Uint8Array(value);
    if (types.isDataView(value)) return new Uint8Array(value.buffer, value.byteOffset, value.byteLength);
    if (types.isTypedArray(value)) return this.#items(value, true);
    if (types.isBoxedPrimitive(value)) return this.copy(value.valueOf(), true);
    const json = has(value, "toJSON") ? this.#jsonOf(value) : value;
    if (json !== value && !isPlain(json)) return this.copy(json, true);
    const entries = json === value ? dataOf(value) : Object.entries(json as PlainObject);
    const isInternal = inInstance && (this.#path.some(isPrivateKey) || TRANSPORT_TAGS.includes(tagOf(value)));
    const hidden = json === value && !isInternal ? hiddenDataOf(value, entries.length === 0) : undefined;
    if (hidden !== undefined)
      throw this.#refusal(`keeps ${hidden} in private fields (${value.constructor?.name}), which cannot be stored`);
    return this.#record(
      entries.filter(([key, item]) => !isClient(key, item) && !isRequest(key, item)),
      true,
    );
  }

  #jsonOf(value: object): unknown {
    try {
      return (value as { toJSON(key: string): unknown }).toJSON(String(this.#path.at(-1) ?? ""));
    } catch (error) {
      throw this.#refusal(`has a toJSON that throws ${truncateText(thrownValueText(error), 200)}`);
    }
  }

  #items(list: ArrayLike<unknown>, inInstance: boolean): unknown[] {
    const items: unknown[] = [];
    for (let index = 0; index < list.length; index++) items.push(this.#part(index, list[index], inInstance));
    return items;
  }

  #record(entries: readonly (readonly [string, unknown])[], inInstance: boolean): PlainObject {
    const kept = inInstance ? entries.filter(([, item]) => !isCode(item)) : entries;
    return Object.fromEntries(kept.map(([key, item]) => [key, this.#part(key, item, inInstance)]));
  }

  #part(key: unknown, value: unknown, inInstance: boolean): unknown {
    this.#path.push(key);
    const copy = this.copy(value, inInstance);
    this.#path.pop();
    return copy;
  }

  #refusal(reason: string): OpError {
    const place = this.#path.length === 0 ? "" : `: the value at ${formatPropertyPath(this.#path)}`;
    return invalidArgument(`${this.#what}${place} ${reason}: return only the data that you need`);
  }
}

function isCode(value: unknown): boolean {
  return typeof value === "function" || typeof value === "symbol";
}

function has(value: object, method: string | symbol): boolean {
  return typeof Reflect.get(value, method) === "function";
}

/**
 * Returns an instance's enumerable data properties. For an error it adds `name`, `message`, `cause` and `errors`, which
 * are not enumerable but matter most.
 */
function dataOf(instance: object): (readonly [string, unknown])[] {
  const entries = Object.entries(Object.getOwnPropertyDescriptors(instance)).flatMap(([key, property]) => {
    const isShown = property.enumerable === true || (isError(instance) && (key === "cause" || key === "errors"));
    return isShown && "value" in property ? [[key, property.value] as const] : [];
  });
  return isError(instance) ? [["name", instance.name], ["message", instance.message], ...entries] : entries;
}

function tagOf(value: object): unknown {
  return Reflect.get(value, Symbol.toStringTag);
}

/** True for a name such as `_cache`, under which a library keeps its internals. */
function isPrivateKey(key: unknown): boolean {
  return typeof key === "string" && key.startsWith("_");
}

/**
 * Names the data that a copy of the instance's properties would lack. Undefined if there is no sign of such data.
 * `isEmpty` is true if the copy has no properties.
 *
 * Private fields cannot be listed. But a getter that reads one fails on a stand-in with the same class and properties,
 * whereas a getter that only computes its value works there.
 */
function hiddenDataOf(instance: object, isEmpty: boolean): string | undefined {
  if (isError(instance)) return undefined;
  const standIn = Object.create(Object.getPrototypeOf(instance), Object.getOwnPropertyDescriptors(instance));
  let hasMembers = Reflect.ownKeys(instance).length > 0;
  // The walk ends before `Object.prototype`, of whichever realm.
  for (
    let type = Object.getPrototypeOf(instance);
    type && Object.getPrototypeOf(type);
    type = Object.getPrototypeOf(type)
  ) {
    for (const key of Reflect.ownKeys(type)) {
      const get = Object.getOwnPropertyDescriptor(type, key)?.get;
      if (get !== undefined && throwsOn(standIn, get) && !throwsOn(instance, get)) return `its "${String(key)}"`;
      hasMembers ||= key !== "constructor" || PRIVATE_FIELD.test(String(type.constructor));
    }
  }
  return isEmpty && hasMembers ? "all its data" : undefined;
}

function throwsOn(receiver: object, get: () => unknown): boolean {
  try {
    detectThenableAndIgnoreRejection(get.call(receiver));
    return false;
  } catch {
    return true;
  }
}

/** Names the kind of an instance whose content has not arrived yet, such as a stream. Undefined for all others. */
function liveKindOf(value: object): string | undefined {
  if (has(value, "then")) return "a promise that was not awaited";
  if (has(value, "send") && has(value, "close")) return "a socket";
  if (STREAM_METHODS.some((method) => has(value, method))) return "a stream or socket";
  if (has(value, "next") && (has(value, Symbol.iterator) || has(value, Symbol.asyncIterator))) return "an iterator";
  // A page of an API listing is async-iterable too, but already contains its items.
  if (has(value, Symbol.asyncIterator) && !dataOf(value).some(([, item]) => Array.isArray(item))) return "a stream";
  const tag = tagOf(value);
  // A `Request` counts as a stream, and also holds credentials. A `Response` counts as a stream only while it has an
  // unread body. Otherwise no page of results from OpenAI's SDK could be stored, because each page contains the
  // `Response` from which it was read.
  const isUnread = tag === "Response" && Reflect.get(value, "body") !== null && Reflect.get(value, "bodyUsed") !== true;
  return isUnread || tag === "Request" || tag === "Blob" || tag === "File" ? "a stream" : undefined;
}

/**
 * True if the value under this key looks like a service's API client. A private key such as `_client` is enough.
 * Otherwise two of three signs must be present: a key that ends in "client", a method `request` or `fetch`, and a field
 * for credentials. Each sign alone also matches data: the `client` of an invoice, a record that can `fetch` itself, or
 * a newly issued `token`.
 */
function isClient(key: string, value: unknown): boolean {
  if (typeof value !== "object" || value === null) return false;
  if (/^_\w*client$/i.test(key)) return true;
  if (isPlain(value) || has(value, "toJSON") || has(value, Symbol.iterator)) return false;
  const hasCredentials = Object.keys(value).some((name) => CREDENTIAL.test(name));
  const signs = [/client$/i.test(key), has(value, "request") || has(value, "fetch"), hasCredentials];
  return signs.filter(Boolean).length >= 2;
}

/**
 * True if the value looks like the original HTTP request, including its headers. Both axios errors and result pages
 * from OpenAI's SDK keep such a request.
 */
function isRequest(key: string, value: unknown): boolean {
  return (
    (key === "options" || key === "config") &&
    isPlain(value) &&
    "method" in value &&
    ("url" in value || "path" in value)
  );
}
