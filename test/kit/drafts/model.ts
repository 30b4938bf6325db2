/** What a state must be, told without the product's code: the reference of differential.ts. */

export type Loose = Record<string | symbol, unknown>;

const STORABLE = ["Object", "Dictionary", "Array", "Map", "Set", "Uint8Array", "Date"];

/** Marks in a description what no state can hold. */
export const UNSTORABLE = /<\w+>/;

export function isMap(value: object): value is Map<unknown, unknown> {
  return (value as Loose)[Symbol.toStringTag] === "Map";
}

export function isSet(value: object): value is Set<unknown> {
  return (value as Loose)[Symbol.toStringTag] === "Set";
}

export function isDate(value: object): value is Date {
  return Object.prototype.toString.call(value) === "[object Date]";
}

export function partsOf(value: object): unknown[] {
  if (isMap(value)) return [...value.keys(), ...value.values()];
  return isSet(value) ? [...value] : [];
}

function kindOf(value: object): string {
  const prototype: object | null = Object.getPrototypeOf(value);
  if (prototype === null) return "Dictionary";
  const name = Object.hasOwn(prototype, "constructor") ? prototype.constructor.name : "Unknown";
  return name === "Buffer" ? "Uint8Array" : name;
}

/** Everything that code can observe of a value, with the order of keys, apart from identity, realm and freezing. */
export function describe(value: unknown, owners: object[] = []): string {
  if (typeof value === "string") return JSON.stringify(value);
  if (typeof value === "symbol" || typeof value === "function") return `<${typeof value}>`;
  if (typeof value === "number" && !Number.isFinite(value)) return "<infinite>";
  if (typeof value === "bigint") return `${value}n`;
  if (typeof value !== "object" || value === null) return Object.is(value, -0) ? "-0" : String(value);
  if (owners.includes(value)) return "<cycle>";
  const kind = kindOf(value);
  if (!STORABLE.includes(kind)) return `<${kind}>`;
  owners.push(value);
  let text = `${kind}(${isDate(value) ? describe(value.getTime()) : ""}`;
  for (const part of partsOf(value)) text += `${describe(part, owners)},`;
  for (const key of Reflect.ownKeys(value)) text += `${describeProperty(value, kind, key, owners)},`;
  owners.pop();
  return `${text})`;
}

function describeProperty(owner: object, kind: string, key: string | symbol, owners: object[]): string {
  const property = Object.getOwnPropertyDescriptor(owner, key) ?? {};
  if (kind === "Array" && key === "length") return `length ${property.value}`;
  if (typeof key === "symbol" || key === "__proto__" || !key.isWellFormed()) return "<key>";
  if (!("value" in property) || property.enumerable !== true) return "<hidden>";
  const isAllowed =
    kind === "Object" ||
    kind === "Dictionary" ||
    (kind !== "Date" && /^(0|[1-9]\d*)$/.test(key) && Number(key) < 2 ** 32 - 1);
  if (!isAllowed) return "<extra>";
  return `${key}:${describe(property.value, owners)}`;
}

/**
 * A storable value as the next command finds it, by the manual: a part that is in it twice becomes two.
 */
export function stored(value: unknown): unknown {
  if (typeof value !== "object" || value === null) return value;
  if (Buffer.isBuffer(value)) return Buffer.from(value);
  if (ArrayBuffer.isView(value)) return new Uint8Array(value as Uint8Array);
  if (isDate(value)) return new Date(value.getTime());
  if (isMap(value)) return new Map([...value].map(([key, part]) => [stored(key), stored(part)]));
  if (isSet(value)) return new Set([...value].map(stored));
  const isDictionary = kindOf(value) === "Dictionary";
  const copy: Loose = Array.isArray(value) ? new Array(value.length) : isDictionary ? Object.create(null) : {};
  for (const key of Object.keys(value)) copy[key] = stored((value as Loose)[key]);
  return copy;
}

/** Says where and how two values differ for which `isSame` is false. */
export function differenceOf(found: unknown, expected: unknown, place = "state"): string {
  const whole = `${place} is ${describe(found)}, expected ${describe(expected)}`;
  if (typeof found !== "object" || found === null || typeof expected !== "object" || expected === null) return whole;
  if (kindOf(found) !== kindOf(expected)) return whole;
  const [keys, wanted] = [Object.keys(found), Object.keys(expected)];
  if (!isSame(keys.toSorted(), wanted.toSorted())) return whole;
  if (!isSame(keys, wanted)) return `${place} has its keys in the order ${keys}, expected ${wanted}`;
  const key = keys.find((one) => !isSame((found as Loose)[one], (expected as Loose)[one]));
  if (key === undefined) return whole;
  return differenceOf((found as Loose)[key], (expected as Loose)[key], `${place}[${JSON.stringify(key)}]`);
}

/** Compares two results of `stored` or of decoding, with the order of keys. Much faster than describing both. */
export function isSame(a: unknown, b: unknown): boolean {
  if (typeof a !== "object" || a === null || typeof b !== "object" || b === null) return Object.is(a, b);
  if (Object.getPrototypeOf(a) !== Object.getPrototypeOf(b)) return false;
  if (Array.isArray(a) && Array.isArray(b)) {
    for (let i = 0; i < a.length; i++) if (i in a !== i in b || !isSame(a[i], b[i])) return false;
    return a.length === b.length;
  }
  if (isDate(a) && isDate(b)) return Object.is(a.getTime(), b.getTime());
  if (Symbol.iterator in a) return isSame([...(a as Iterable<unknown>)], [...(b as Iterable<unknown>)]);
  const keys = Object.keys(a);
  return isSame(keys, Object.keys(b)) && keys.every((key) => isSame((a as Loose)[key], (b as Loose)[key]));
}
