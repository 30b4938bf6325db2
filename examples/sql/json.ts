/**
 * Calls and rows as JSON that keeps the types of SQLite: `1` is an INTEGER with all its 64 bits, `1.0` a REAL, and
 * `{"$blob":"AQI="}` a BLOB in base64.
 */
import type { SqlValue } from "./sqlite.js";

/** Far more would overflow the stack, and so stop every replica. */
const PARAMETERS_MAX = 1_000;
const USAGE = `a call must be a JSON array: a name, and then up to ${PARAMETERS_MAX} values or one object of named values`;

/** The types of Node 20 lack these features. */
const json = JSON as unknown as {
  parse(text: string, revive: (key: string, value: unknown, context: { source?: string }) => unknown): unknown;
  rawJSON(text: string): unknown;
};

/** A call that every replica refuses alike. */
export class WrongCall extends Error {}

export interface Call {
  readonly name: string;
  /** For `?`, as in `["lend", 7]`. */
  readonly values: readonly SqlValue[];
  /** For `:id`, as in `["lend", {"id": 7}]`. The keys have the colon. */
  readonly named: Readonly<Record<string, SqlValue>>;
}

/** Throws WrongCall. */
export function parseCall(call: unknown): Call {
  let parts: unknown;
  try {
    parts = json.parse(call instanceof Uint8Array ? Buffer.from(call).toString() : String(call), revive);
  } catch {
    throw new WrongCall(USAGE);
  }
  const [name, ...values] = Array.isArray(parts) ? parts : [];
  const isNamed = values.length === 1 && values[0] !== null && Object.getPrototypeOf(values[0]) === Object.prototype;
  const named = Object.fromEntries(Object.entries(isNamed ? values.pop() : {}).map(([key, one]) => [`:${key}`, one]));
  const all = [...values, ...Object.values(named)];
  if (typeof name !== "string" || all.length > PARAMETERS_MAX || !all.every(isValue)) throw new WrongCall(USAGE);
  return { name, values, named: named as Call["named"] };
}

export function toJson(rows: unknown): string {
  return JSON.stringify(rows, (_key, value: unknown) => {
    if (value instanceof Uint8Array) return { $blob: Buffer.from(value).toString("base64") };
    if (typeof value === "bigint") return json.rawJSON(String(value));
    if (typeof value !== "number") return value;
    return json.rawJSON(
      String(value)
        .replace(/^-?\d+$/, "$&.0")
        .replace("Infinity", "9e999"),
    );
  });
}

/** `node:sqlite` binds every number as a REAL. As in SQL, digits that exceed 64 bits are a REAL, too. */
function revive(_key: string, value: unknown, { source = "" }: { source?: string }): unknown {
  if (/^-?\d{1,19}$/.test(source) && BigInt.asIntN(64, BigInt(source)) === BigInt(source)) return BigInt(source);
  const { $blob } = Object(value);
  if (typeof $blob !== "string") return value;
  const bytes = Buffer.from($blob, "base64");
  if (bytes.toString("base64") !== $blob) throw new WrongCall(USAGE);
  // An empty buffer without memory behind it would be bound as NULL.
  return bytes.length > 0 ? bytes : Buffer.alloc(1).subarray(0, 0);
}

function isValue(value: unknown): value is SqlValue {
  return value === null || value instanceof Uint8Array || ["string", "number", "bigint"].includes(typeof value);
}
