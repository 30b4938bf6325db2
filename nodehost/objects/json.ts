/**
 * Values of objects as JSON, for HTTP and for exports. A value that JSON lacks is an object with one property:
 * {"$bigint": "12"}, {"$bytes": base64}, {"$map": [[key, value]]}, {"$set": […]}, {"$undefined": true}. A plain object
 * that looks like one of these is written as {"$object": …}, so every value comes back as it was.
 */
import { escapeJson, parseJson } from "../../shared/codec/json-text.js";
import { errorText } from "../../shared/errors.js";
import { invalid } from "./define.js";
import { DEPTH_MAX, isPlain, type Plain } from "./value.js";

/** The tags, and what each one holds. */
const TAGS: ReadonlyMap<string, string> = new Map([
  ["$bigint", "a string of digits"],
  ["$bytes", "a string in base64"],
  ["$map", "a list of [key, value] in which no key occurs twice"],
  ["$set", "a list in which no value occurs twice"],
  ["$undefined", "true"],
  ["$object", "an object"],
]);
/** One extra level, because a line of an export wraps the state in a record. */
const LEVELS_MAX = DEPTH_MAX + 1;
/** One level of a Map takes three in JSON: the tag, the list and the pair. */
const JSON_LEVELS_MAX = 3 * (LEVELS_MAX + 1);

/** Writes a state, argument or answer as one line of JSON. */
export function valueToJson(value: unknown): string {
  return escapeJson(jsonOf(value));
}

function jsonOf(value: unknown): string {
  const list = (items: Iterable<unknown>): string => `[${Array.from(items, jsonOf).join(",")}]`;
  if (value === undefined) return '{"$undefined":true}';
  if (typeof value === "bigint") return `{"$bigint":"${value}"}`;
  if (value instanceof Uint8Array) return `{"$bytes":"${Buffer.from(value).toString("base64")}"}`;
  if (value instanceof Map) return `{"$map":${list(value)}}`;
  if (value instanceof Set) return `{"$set":${list(value)}}`;
  if (Array.isArray(value)) return list(value);
  if (!isPlain(value)) return Object.is(value, -0) ? "-0" : JSON.stringify(value);
  const properties = Object.entries(value).map(([key, item]) => `${JSON.stringify(key)}:${jsonOf(item)}`);
  return tagOf(value) === undefined ? `{${properties.join(",")}}` : `{"$object":{${properties.join(",")}}}`;
}

/**
 * Reads what `valueToJson` writes. Refuses what it would have to alter, such as a number that would be rounded or a
 * name that occurs twice. `what` names the text in messages. Throws DL_ERR_INVALID_ARGUMENT with the place.
 */
export function valueFromJson(text: string, what: string): unknown {
  try {
    return revive(parseJson(text, JSON_LEVELS_MAX), []);
  } catch (error) {
    throw invalid(`${what} is no valid JSON: ${errorText(error)}`);
  }
}

function tagOf(value: Plain): string | undefined {
  const keys = Object.keys(value);
  return keys.length === 1 ? keys.find((key) => TAGS.has(key)) : undefined;
}

/** `path` has the keys from the outermost value to this one. */
function revive(json: unknown, path: unknown[]): unknown {
  if (path.length > LEVELS_MAX) throw new Error(`it is nested deeper than ${DEPTH_MAX} levels`);
  const inner = (item: unknown, key: unknown): unknown => {
    path.push(key);
    const value = revive(item, path);
    path.pop();
    return value;
  };
  if (Array.isArray(json)) return json.map(inner);
  if (!isPlain(json)) return json;
  const tag = tagOf(json);
  const content = tag === undefined ? json : json[tag];
  if ((tag === undefined || tag === "$object") && isPlain(content)) {
    return Object.fromEntries(Object.entries(content).map(([key, item]) => [key, inner(item, key)]));
  }
  if (tag === "$undefined" && content === true) return undefined;
  if (tag === "$bigint" && typeof content === "string" && /^-?\d+$/.test(content)) return BigInt(content);
  if (tag === "$bytes" && typeof content === "string" && isBase64(content)) {
    return new Uint8Array(Buffer.from(content, "base64"));
  }
  if (tag === "$set" && Array.isArray(content)) {
    const set = new Set(content.map(inner));
    if (set.size === content.length) return set;
  }
  if (tag === "$map" && Array.isArray(content) && content.every((pair) => Array.isArray(pair) && pair.length === 2)) {
    const map = new Map(content.map(([key, item], at) => [inner(key, at), inner(item, at)]));
    if (map.size === content.length) return map;
  }
  const place = path.length === 0 ? "" : ` at ${path.map((key) => `[${JSON.stringify(key)}]`).join("")}`;
  throw new Error(`${tag}${place} has a wrong value, expected ${TAGS.get(tag ?? "")}`);
}

/** Either alphabet, with or without padding. `Buffer` drops what it cannot read, so the text must come back from it. */
function isBase64(text: string): boolean {
  const written = Buffer.from(text, "base64").toString("base64");
  const standard = text.replaceAll("-", "+").replaceAll("_", "/");
  return standard === written || standard === written.replaceAll("=", "");
}
