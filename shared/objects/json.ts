/**
 * Converts the values of objects to and from JSON, for HTTP and for exports. A value that JSON cannot represent is
 * written as an object with one property, whose name is called a tag: {"$bigint": "12"}, {"$bytes": base64},
 * {"$map": [[key, value]]}, {"$set": […]}, {"$undefined": true}. A plain object that looks like one of these is written
 * as {"$object": …}, so every value comes back as it was.
 *
 * An object without a prototype is written as {"$object": [[key, value]]}. A hole in an array is written as
 * {"$undefined": "hole"}, a Date as {"$object": "2030-01-01T00:00:00.000Z"}, and a Buffer as
 * {"$bytes": {"buffer": base64}}. These four forms reuse existing tags, because a new tag would change the meaning of
 * existing exports, and older versions would read the new tag as a plain object.
 */

import { escapeJsonForDisplay, parseJsonStrictly } from "../codec/json-text.js";
import { errorText } from "../errors.js";
import { invalidArgument } from "../input/arguments.js";
import { isBytes } from "../kinds.js";
import { isPlain, type PlainObject, VALUE_DEPTH_MAX } from "./value.js";
import { epochMsOfDate, hasNullPrototype, isDate, isMap, isSet } from "./value-kinds.js";

/** Each tag, with a description of its valid content for error messages. */
const TAGS: ReadonlyMap<string, string> = new Map([
  ["$bigint", "a string of digits"],
  ["$bytes", 'a string in base64, or {"buffer": such a string}'],
  ["$map", "an array of [key, value] in which no key occurs twice"],
  ["$set", "an array in which no value occurs twice"],
  ["$undefined", "true"],
  [
    "$object",
    'an object, or an array of [name, value] in which no name occurs twice, or a time such as "2030-01-31T12:00:00.000Z"',
  ],
]);
const HOLE = "hole";
/**
 * Matches the day, the time, a fraction of a second, and the hours and minutes of the time zone. The zone is required,
 * because the result would otherwise depend on the host.
 */
const TIME = /^((?:\d{4}|[+-]\d{6})-\d\d-\d\d)[T ](\d\d:\d\d:\d\d)(?:\.(\d+))?(?:Z|([+-]\d\d)(?::?(\d\d))?)$/i;
/**
 * Maximum nesting depth when parsing. A line of an export wraps a value in up to five more levels, as in
 * `collections.name.rows[0].value`. The depth of the value itself is checked when it is encoded.
 */
const LEVELS_MAX = VALUE_DEPTH_MAX + 5;
/** Maximum nesting depth of the JSON. One level of a Map takes three levels in JSON: the tag, the list and the pair. */
const JSON_LEVELS_MAX = 3 * (LEVELS_MAX + 1);

/** Thrown if the text is valid JSON, but a tag has invalid content. */
class WrongValue extends Error {}

/** Writes a state, argument or answer as one line of JSON. */
export function valueToJson(value: unknown): string {
  return escapeJsonForDisplay(isOrdinaryJson(value) ? JSON.stringify(value) : jsonOf(value, true));
}

/** Like `valueToJson`, but writes a Buffer like any other byte array, because callers over HTTP know no difference. */
export function answerToJson(value: unknown): string {
  return escapeJsonForDisplay(isOrdinaryJson(value) ? JSON.stringify(value) : jsonOf(value, false));
}

/** True if `JSON.stringify`, which is much faster, returns the same text as `jsonOf`. */
function isOrdinaryJson(value: unknown): boolean {
  if (typeof value === "number") return !Object.is(value, -0);
  if (typeof value !== "object") return typeof value === "string" || typeof value === "boolean";
  if (value === null) return true;
  if ("toJSON" in value) return false;
  const isList = Array.isArray(value);
  if (!isList && (!isPlain(value) || hasNullPrototype(value) || tagOf(value) !== undefined)) return false;
  for (const item of isList ? value : Object.values(value)) if (!isOrdinaryJson(item)) return false;
  return true;
}

function jsonOf(value: unknown, keepsBuffers: boolean): string {
  const inner = (item: unknown): string => jsonOf(item, keepsBuffers);
  const list = (items: Iterable<unknown>): string => `[${Array.from(items, inner).join(",")}]`;
  if (value === undefined) return '{"$undefined":true}';
  if (typeof value === "bigint") return `{"$bigint":"${value}"}`;
  if (keepsBuffers && Buffer.isBuffer(value)) return `{"$bytes":{"buffer":"${value.toString("base64")}"}}`;
  if (isBytes(value)) return `{"$bytes":"${Buffer.from(value).toString("base64")}"}`;
  if (isMap(value)) return `{"$map":${list(value)}}`;
  if (isSet(value)) return `{"$set":${list(value)}}`;
  if (Array.isArray(value)) {
    return `[${Array.from(value, (item, at) => (at in value ? inner(item) : `{"$undefined":"${HOLE}"}`)).join(",")}]`;
  }
  if (isDate(value)) return Number.isNaN(epochMsOfDate(value)) ? "null" : `{"$object":"${isoOf(value)}"}`;
  if (!isPlain(value)) return Object.is(value, -0) ? "-0" : JSON.stringify(value);
  if (hasNullPrototype(value)) return `{"$object":${list(Object.entries(value))}}`;
  const properties = Object.entries(value).map(([key, item]) => `${JSON.stringify(key)}:${inner(item)}`);
  return tagOf(value) === undefined ? `{${properties.join(",")}}` : `{"$object":{${properties.join(",")}}}`;
}

/**
 * Parses the JSON that `valueToJson` writes. Rejects input that cannot be read exactly, such as a number that would be
 * rounded or a property name that occurs twice. `what` names the input in error messages. Throws
 * DL_ERR_INVALID_ARGUMENT, whose message says where the problem is.
 */
export function valueFromJson(text: string, what: string): unknown {
  try {
    return revive(parseJsonStrictly(text, JSON_LEVELS_MAX), []);
  } catch (error) {
    throw invalidArgument(`${what}${error instanceof WrongValue ? "" : " is not valid JSON"}: ${errorText(error)}`);
  }
}

function tagOf(value: PlainObject): string | undefined {
  const keys = Object.keys(value);
  return keys.length === 1 ? keys.find((key) => TAGS.has(key)) : undefined;
}

/**
 * Converts parsed JSON to the value that it represents, by resolving the tags. `path` has the keys from the outermost
 * value to this value. Plain objects in `json` are changed in place.
 */
function revive(json: unknown, path: unknown[]): unknown {
  if (path.length > LEVELS_MAX) throw new Error(`it is nested deeper than ${VALUE_DEPTH_MAX} levels`);
  const inner = (item: unknown, key: unknown): unknown => {
    path.push(key);
    const value = revive(item, path);
    path.pop();
    return value;
  };
  if (Array.isArray(json)) {
    const list = new Array<unknown>(json.length);
    for (const [at, item] of json.entries()) if (!isHole(item)) list[at] = inner(item, at);
    return list;
  }
  if (!isPlain(json)) return json;
  const tag = tagOf(json);
  const content = tag === undefined ? json : json[tag];
  if ((tag === undefined || tag === "$object") && isPlain(content)) {
    for (const key of Object.keys(content)) {
      const item = content[key];
      const revived = inner(item, key);
      if (revived !== item) content[key] = revived;
    }
    return content;
  }
  if (tag === "$undefined" && content === true) return undefined;
  if (tag === "$bytes" && isPlain(content) && Object.keys(content).length === 1) {
    const { buffer } = content;
    if (typeof buffer === "string" && isBase64(buffer)) return Buffer.from(buffer, "base64");
  }
  const value = typeof content === "string" ? scalarOf(tag, content) : collectionOf(tag, content, inner);
  if (value !== undefined) return value;
  const place = path.length === 0 ? "" : ` at ${path.map((key) => `[${JSON.stringify(key)}]`).join("")}`;
  const isTooExact = tag === "$object" && typeof content === "string" && hasPartOfMillisecond(content);
  const expected = isTooExact
    ? "whole milliseconds, as in a Date: round the time to three decimals"
    : TAGS.get(tag ?? "");
  throw new WrongValue(`${tag}${place} has a wrong value, expected ${expected}`);
}

function isHole(json: unknown): boolean {
  return isPlain(json) && json["$undefined"] === HOLE && tagOf(json) !== undefined;
}

/**
 * Decodes the string of a `$bigint`, `$bytes` or `$object` (Date) tag. Returns undefined if the string is invalid for
 * the tag.
 */
function scalarOf(tag: string | undefined, text: string): unknown {
  if (tag === "$bigint" && /^-?\d+$/.test(text)) return BigInt(text);
  if (tag === "$object") return dateOf(text);
  return tag === "$bytes" && isBase64(text) ? new Uint8Array(Buffer.from(text, "base64")) : undefined;
}

function isoOf(date: Date): string {
  return Date.prototype.toISOString.call(date);
}

/**
 * Parses a timestamp. `Date` reads February 30 as a day in March, so this checks that the day and time survive a round
 * trip.
 */
function dateOf(text: string): Date | undefined {
  const [, day, time, fraction = "", hours = "+00", minutes = "00"] = TIME.exec(text) ?? [];
  if (day === undefined || hasPartOfMillisecond(text)) return undefined;
  // ECMAScript guarantees parsing only for this exact format.
  const local = `${day}T${time}.${fraction.padEnd(3, "0").slice(0, 3)}`;
  const [date, withoutZone] = [new Date(`${local}${hours}:${minutes}`), new Date(`${local}Z`)];
  if (Number.isNaN(epochMsOfDate(date) + epochMsOfDate(withoutZone))) return undefined;
  return isoOf(withoutZone).startsWith(local) ? date : undefined;
}

function hasPartOfMillisecond(time: string): boolean {
  const [, , , fraction = ""] = TIME.exec(time) ?? [];
  return /[1-9]/.test(fraction.slice(3));
}

/**
 * Decodes the array of a `$set`, `$map` or `$object` tag. Returns undefined if the array is invalid for the tag, or has
 * a duplicate key or a duplicate member of a set.
 */
function collectionOf(
  tag: string | undefined,
  content: unknown,
  inner: (item: unknown, at: number) => unknown,
): unknown {
  if (!Array.isArray(content)) return undefined;
  if (tag === "$set") {
    const set = new Set(content.map(inner));
    return set.size === content.length ? set : undefined;
  }
  if (!content.every((pair) => Array.isArray(pair) && pair.length === 2)) return undefined;
  const map = new Map(content.map(([key, item], at) => [inner(key, at), inner(item, at)]));
  if (map.size < content.length) return undefined;
  if (tag === "$map") return map;
  const isDictionary = tag === "$object" && content.every(([key]) => typeof key === "string");
  return isDictionary ? Object.setPrototypeOf(Object.fromEntries(map), null) : undefined;
}

/**
 * True if the string is valid base64, in the standard or the URL-safe alphabet, with or without padding. `Buffer` skips
 * invalid characters, so this checks that the string survives a round trip.
 */
function isBase64(text: string): boolean {
  const written = Buffer.from(text, "base64").toString("base64");
  const standard = text.replaceAll("-", "+").replaceAll("_", "/");
  return standard === written || standard === written.replaceAll("=", "");
}
