/**
 * Values of objects as JSON, for HTTP and for exports. A value that JSON lacks is an object with one property:
 * {"$bigint": "12"}, {"$bytes": base64}, {"$map": [[key, value]]}, {"$set": […]}, {"$undefined": true}. A plain object
 * that looks like one of these is written as {"$object": …}, so every value comes back as it was.
 */
import { errorText } from "../../shared/errors.js";
import { invalid } from "./define.js";
import { DEPTH_MAX, isPlain, type Plain } from "./value.js";

const TAGS: readonly string[] = ["$bigint", "$bytes", "$map", "$set", "$undefined", "$object"];

/** Writes a state, argument or answer as one line of JSON. */
export function valueToJson(value: unknown): string {
  const list = (items: Iterable<unknown>): string => `[${Array.from(items, valueToJson).join(",")}]`;
  if (value === undefined) return '{"$undefined":true}';
  if (typeof value === "bigint") return `{"$bigint":"${value}"}`;
  if (value instanceof Uint8Array) return `{"$bytes":"${Buffer.from(value).toString("base64")}"}`;
  if (value instanceof Map) return `{"$map":${list(value)}}`;
  if (value instanceof Set) return `{"$set":${list(value)}}`;
  if (Array.isArray(value)) return list(value);
  if (!isPlain(value)) return Object.is(value, -0) ? "-0" : JSON.stringify(value);
  const properties = Object.entries(value).map(([key, item]) => `${JSON.stringify(key)}:${valueToJson(item)}`);
  return tagOf(value) === undefined ? `{${properties.join(",")}}` : `{"$object":{${properties.join(",")}}}`;
}

/** Reads what `valueToJson` writes. `what` names the text in messages. Throws DL_ERR_INVALID_ARGUMENT. */
export function valueFromJson(text: string, what: string): unknown {
  try {
    return revive(JSON.parse(text), 0);
  } catch (error) {
    throw invalid(`${what} is no valid JSON: ${errorText(error)}`);
  }
}

function tagOf(value: Plain): string | undefined {
  const keys = Object.keys(value);
  return keys.length === 1 ? TAGS.find((tag) => tag === keys[0]) : undefined;
}

function revive(json: unknown, depth: number): unknown {
  // One extra level, because a line of an export wraps the state in a record.
  if (depth > DEPTH_MAX + 1) throw new Error(`it is nested deeper than ${DEPTH_MAX} levels`);
  const inner = (item: unknown): unknown => revive(item, depth + 1);
  if (Array.isArray(json)) return json.map(inner);
  if (!isPlain(json)) return json;
  const tag = tagOf(json);
  const content = tag === undefined ? json : json[tag];
  if ((tag === undefined || tag === "$object") && isPlain(content)) {
    return Object.fromEntries(Object.entries(content).map(([key, item]) => [key, inner(item)]));
  }
  if (tag === "$undefined") return undefined;
  if (tag === "$bigint" && typeof content === "string" && /^-?\d+$/.test(content)) return BigInt(content);
  if (tag === "$bytes" && typeof content === "string" && /^[\w+/-]*={0,2}$/.test(content)) {
    return new Uint8Array(Buffer.from(content, "base64"));
  }
  if (tag === "$set" && Array.isArray(content)) return new Set(content.map(inner));
  if (tag === "$map" && Array.isArray(content) && content.every((pair) => Array.isArray(pair) && pair.length === 2)) {
    return new Map(content.map(([key, item]) => [inner(key), inner(item)]));
  }
  throw new Error(
    `${tag} has a wrong value, expected digits as $bigint, base64 as $bytes, a list as $set, pairs as $map`,
  );
}
