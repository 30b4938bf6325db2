/**
 * Classifies an application's values, and finds what their encoding (value.ts) would lose.
 *
 * Invariant: no check depends on the identity of a class or prototype, because a value may come from another realm,
 * such as the `vm` context of a test runner. A comparison with this realm's class is only a shortcut.
 */
import { isDeepStrictEqual, types } from "node:util";
import { isBytes } from "../kinds.js";

/** A plain object, whose properties have not been validated. */
export type PlainObject = Record<string, unknown>;
/** A plain object or an array: the parts of a state that are changed in place. */
export type PlainObjectOrArray = PlainObject | unknown[];

/** What the encoding of a value would lose. */
export interface EncodingLoss {
  /** The property that would be lost. Undefined if the problem is the value itself, such as its class. */
  readonly key?: string | symbol;
  readonly reason: string;
}

/** The highest possible array index. A greater number is the name of an ordinary property. */
const INDEX_MAX = 2 ** 32 - 2;
/**
 * An error message shows only `STEPS_SHOWN` steps at each end of a long property path, and `STEP_CHARS_MAX` characters
 * per step. Error messages are truncated, so a long path would push out the text that follows it.
 */
const STEPS_SHOWN = 5;
const STEP_CHARS_MAX = 40;

/** True for a plain object of any realm, and for an object without a prototype. */
export function isPlain(value: unknown): value is PlainObject {
  if (typeof value !== "object" || value === null) return false;
  const prototype: object | null = Object.getPrototypeOf(value);
  if (prototype === Object.prototype || prototype === null) return true;
  return Object.getPrototypeOf(prototype) === null && classNameOf(prototype) === "Object";
}

/** True for an object without a prototype, as `Object.create(null)` makes it. */
export function hasNullPrototype(value: object): boolean {
  return Object.getPrototypeOf(value) === null;
}

/** The handlers of the proxies that stand for large objects in stored states. */
const HANDLERS = new WeakMap<object, KeyLister>();

/** The handler of a proxy whose properties are all enumerable. */
export interface KeyLister {
  ownKeys(): string[];
}

/** Lets `keysOf` ask the handler of a proxy directly. */
export function registerKeyLister(proxy: PlainObject, handler: KeyLister): void {
  HANDLERS.set(proxy, handler);
}

/** Equals `Object.keys`, which is several times slower for a proxy, because it calls a trap for each key. */
export function keysOf(record: PlainObject): string[] {
  return HANDLERS.get(record)?.ownKeys() ?? Object.keys(record);
}

export function isMap(value: unknown): value is Map<unknown, unknown> {
  return value instanceof Map || types.isMap(value);
}

export function isSet(value: unknown): value is Set<unknown> {
  return value instanceof Set || types.isSet(value);
}

/** True for a Date of any realm or class, even an invalid one. */
export function isDate(value: unknown): value is Date {
  return typeof value === "object" && types.isDate(value);
}

/** Returns the milliseconds of a Date, even if a subclass overrides `getTime`. NaN for an invalid Date. */
export function epochMsOfDate(date: Date): number {
  return Date.prototype.getTime.call(date);
}

/** True if the key names an element of an array. */
export function isArrayIndexKey(key: string): boolean {
  const index = Number(key) >>> 0;
  return index <= INDEX_MAX && String(index) === key;
}

function classNameOf(prototype: object | null): unknown {
  return prototype && Object.getOwnPropertyDescriptor(prototype, "constructor")?.value?.name;
}

/**
 * Returns what would be lost if this value were encoded. Only the value itself is checked, not its nested parts.
 * Returns undefined if nothing would be lost, or if the value is of an unsupported kind.
 */
export function findEncodingLoss(value: object): EncodingLoss | undefined {
  if (Array.isArray(value)) return classLoss(value, Array) ?? propertyLoss(value, true);
  if (isPlain(value)) return propertyLoss(value, false);
  if (isBytes(value)) return (Buffer.isBuffer(value) ? undefined : classLoss(value, Uint8Array)) ?? bytesLoss(value);
  if (isDate(value)) return dateLoss(value);
  const type = isMap(value) ? Map : isSet(value) ? Set : undefined;
  return type && (classLoss(value, type) ?? extra(Reflect.ownKeys(value)[0], `a ${type.name}`));
}

function classLoss(
  value: object,
  type: { readonly name: string; readonly prototype: unknown },
): EncodingLoss | undefined {
  const prototype: object | null = Object.getPrototypeOf(value);
  if (prototype === type.prototype || classNameOf(prototype) === type.name) return undefined;
  return { reason: `has a class of its own, which is not stored: use a plain ${type.name}` };
}

/**
 * Returns what would be lost if this Date were encoded. Fake timers replace the global Date class by a subclass, whose
 * instances must count as plain Dates, even after the fake timers are removed. The fake dates of Sinon, Jest and Vitest
 * are recognized by a non-enumerable property `constructor` that refers to the real Date class.
 */
function dateLoss(date: Date): EncodingLoss | undefined {
  const own = Object.getOwnPropertyDescriptor(date, "constructor");
  const isFaked = own?.enumerable === false && own.value?.name === "Date";
  const loss = isFaked ? undefined : classLoss(date, { name: "Date", prototype: Date.prototype });
  const key = Reflect.ownKeys(date).find((one) => !isFaked || one !== "constructor");
  return (
    loss ?? (key === undefined ? undefined : { key, reason: "is a property of a Date, which stores only its time" })
  );
}

function propertyLoss(value: object, isArray: boolean): EncodingLoss | undefined {
  const names = Object.getOwnPropertyNames(value);
  // The keys of an array are its indexes, then "length", then all others. So if the last key is not "length", it is an
  // extra property.
  if (isArray && names.at(-1) !== "length") return extra(names.at(-1), "an array");
  if (isArray) names.pop();
  for (const key of names) {
    const property = Object.getOwnPropertyDescriptor(value, key) ?? {};
    if (!("value" in property)) return { key, reason: "is a getter or setter, which is not stored: assign a value" };
    if (property.enumerable !== true) return { key, reason: "is not enumerable, so it is not stored" };
  }
  const [key] = Object.getOwnPropertySymbols(value);
  return key && { key, reason: "has a symbol as its key, which is not stored: use a string" };
}

/**
 * Finds extra properties of a byte array, which encoding would lose. It compares the array with a plain view of the
 * same bytes, because listing the keys would create a string for each byte.
 */
function bytesLoss(bytes: Uint8Array): EncodingLoss | undefined {
  const bare = new Uint8Array(bytes.buffer, bytes.byteOffset, bytes.byteLength);
  if (isDeepStrictEqual(bytes, Object.setPrototypeOf(bare, Object.getPrototypeOf(bytes)))) return undefined;
  return extra(Reflect.ownKeys(bytes)[bytes.byteLength], "a Uint8Array");
}

function extra(key: string | symbol | undefined, owner: string): EncodingLoss | undefined {
  return key === undefined ? undefined : { key, reason: `is a property of ${owner}, which stores only its elements` };
}

/** Formats the path from a value to one of its parts like code: `.items[2].due`. */
export function formatPropertyPath(keys: readonly unknown[]): string {
  if (keys.length <= 2 * STEPS_SHOWN + 1) return keys.map(stepOf).join("");
  return `${formatPropertyPath(keys.slice(0, STEPS_SHOWN))}…${formatPropertyPath(keys.slice(-STEPS_SHOWN))}`;
}

function stepOf(key: unknown): string {
  if (typeof key === "number") return `[${key}]`;
  if (typeof key === "function" || (typeof key === "object" && key !== null)) return "[an object]";
  const text = String(key);
  const shown = text.length > STEP_CHARS_MAX ? `${text.slice(0, STEP_CHARS_MAX)}…` : text;
  return typeof key === "string" && /^[\w$]+$/.test(shown) ? `.${shown}` : `[${JSON.stringify(shown)}]`;
}
