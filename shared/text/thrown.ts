/**
 * Describes a value that an application has thrown: its message, `code` and `status`, and the same for its causes.
 *
 * Invariants: no function in this file throws, regardless of what the value's getters and proxies do. Every result has
 * a limited size. Only the properties named in this file are followed, because the error of an HTTP client may contain
 * the whole request, including secret keys.
 */
import { isError } from "../kinds.js";

/** Maximum number of errors in one description, counting the thrown error, its causes and AggregateError members. */
export const ERRORS_PER_DESCRIPTION_MAX = 8;
/**
 * A description shows at most this many members of one AggregateError, so that the AggregateError's cause also fits.
 */
const MEMBERS_MAX = 3;
/** Maximum number of causes that are visited in search of the root cause. */
const DEPTH_MAX = 100;
const CODE_CHARS_MAX = 60;
const LOGGED = { lineChars: 1_000, textChars: 10_000, stackChars: 20_000, properties: 20, propertyChars: 200 };
/** The properties in which database and HTTP clients put the error message when they throw a plain object. */
const REASONS = ["message", "reason", "detail", "description", "error_description", "title", "statusText"];
const UNREADABLE = "a value that cannot be converted to a string";

/**
 * One of the errors in a description, with the text that goes before and after its message. Only the message is
 * shortened.
 */
interface Link {
  readonly before: string;
  readonly message: string;
  readonly after: string;
}

/** Truncates a string to `charsMax` characters, and marks the truncation with "…". */
export function truncateText(text: string, charsMax: number): string {
  return (text.length <= charsMax ? text : `${text.slice(0, charsMax - 1)}…`).toWellFormed();
}

/**
 * Describes a thrown value and its causes in one line, such as "TypeError: fetch failed; caused by Error: connect
 * ECONNREFUSED (code ECONNREFUSED)". To fit `charsMax`, the longest messages are shortened first, so that a long
 * message does not push out a cause.
 */
export function describeThrown(thrown: unknown, charsMax: number): string {
  const links: Link[] = [];
  addLinks(links, thrown, "", new Set());
  let charsLeft = charsMax - links.reduce((sum, { before, after }) => sum + before.length + after.length, 0);
  const lengths = links.map(({ message }) => message.length).sort((a, b) => a - b);
  let share = charsMax;
  for (const [at, length] of lengths.entries()) {
    share = Math.max(1, Math.floor(charsLeft / (lengths.length - at)));
    if (length > share) break;
    charsLeft -= length;
  }
  return truncateText(
    links.map(({ before, message, after }) => before + truncateText(message, share) + after).join(""),
    charsMax,
  );
}

/** Returns the stack trace as the JavaScript engine wrote it, or an empty string if there is none. */
export function stackOf(thrown: unknown): string {
  const stack = read(thrown, "stack");
  return typeof stack === "string" ? stack : "";
}

/** The fields of a log line about an exception. */
export function errorLogFields(thrown: unknown): { readonly err: Error; readonly text: string } {
  return { err: loggableError(thrown), text: describeThrown(thrown, LOGGED.lineChars) };
}

/**
 * Returns a copy of the thrown value that a logger can safely serialize. The copy has the stack, the causes and short
 * primitive properties, but refers to no other objects.
 */
function loggableError(thrown: unknown, seen = new Set<unknown>()): Error {
  seen.add(thrown);
  const message = isErrorSafely(thrown) ? read(thrown, "message") : undefined;
  const copy = new Error(truncateText(typeof message === "string" ? message : messageOf(thrown), LOGGED.textChars));
  const name = read(thrown, "name");
  const hide = (key: string, value: unknown): unknown =>
    Object.defineProperty(copy, key, { value, writable: true, configurable: true, enumerable: false });
  if (typeof name === "string") {
    // Loggers take the type of an error from its constructor.
    hide("constructor", Object.defineProperty(class extends Error {}, "name", { value: classOf(thrown) ?? name }));
    hide("name", truncateText(name, CODE_CHARS_MAX));
  }
  hide("stack", truncateText(stackOf(thrown), LOGGED.stackChars));
  const properties = isErrorSafely(thrown) ? keysOf(thrown).slice(0, LOGGED.properties) : [];
  for (const [key, value] of [...properties.map((key) => [key, read(thrown, key)] as const), ...codesOf(thrown)]) {
    if (key in copy) continue;
    if (typeof value === "string") Reflect.set(copy, key, truncateText(value, LOGGED.propertyChars));
    else if (typeof value === "number" || typeof value === "boolean") Reflect.set(copy, key, value);
  }
  const copyOf = (inner: unknown): Error[] =>
    inner === undefined || seen.has(inner) || seen.size >= ERRORS_PER_DESCRIPTION_MAX
      ? []
      : [loggableError(inner, seen)];
  const [cause] = copyOf(causeOf(thrown));
  if (cause !== undefined) hide("cause", cause);
  const errors = membersOf(thrown).first.flatMap(copyOf);
  if (errors.length > 0) hide("errors", errors);
  return copy;
}

function addLinks(links: Link[], thrown: unknown, before: string, seen: Set<unknown>): void {
  if (isObject(thrown)) seen.add(thrown);
  const { first, count } = membersOf(thrown);
  const facts = codesOf(thrown).map(([name, value]) => `${name} ${truncateText(String(value), CODE_CHARS_MAX)}`);
  if (count > first.length) facts.push(`${count} errors`);
  links.push({ before, message: messageOf(thrown), after: facts.length === 0 ? "" : ` (${facts.join(", ")})` });
  for (const [at, member] of first.entries()) {
    if (links.length < ERRORS_PER_DESCRIPTION_MAX - 1 && !seen.has(member))
      addLinks(links, member, `; error ${at + 1}: `, seen);
  }
  let cause = causeOf(thrown);
  if (cause === undefined || seen.has(cause) || links.length >= ERRORS_PER_DESCRIPTION_MAX) return;
  let skipped = 0;
  // If the description has space for only one more error, skip ahead to the root cause.
  while (links.length === ERRORS_PER_DESCRIPTION_MAX - 1 && skipped < DEPTH_MAX) {
    const next = causeOf(cause);
    if (next === undefined || seen.add(cause).has(next)) break;
    cause = next;
    skipped += 1;
  }
  addLinks(links, cause, skipped === 0 ? "; caused by " : `; ${skipped} more; caused by `, seen);
}

function messageOf(thrown: unknown): string {
  const own = safely(() => (Array.isArray(thrown) ? "a list" : String(thrown)));
  if (!isObject(thrown)) return own ?? UNREADABLE;
  if (own !== undefined && !own.includes("[object ") && typeof thrown !== "function") return own;
  const [name, message] = [read(thrown, "name"), read(thrown, "message")];
  // An Error gets here if `String(error)` contains "[object ...]". If its message is a string, an object was converted
  // to that string earlier and is lost, so there is nothing better to show. If the message is itself an object, the
  // code below looks into it.
  if (isErrorSafely(thrown) && own !== undefined && typeof message === "string") return own;
  const reason = [thrown, message]
    .flatMap((holder) => REASONS.map((key) => read(holder, key)))
    .find((value) => typeof value === "string" && value !== "");
  if (typeof reason === "string") return typeof name === "string" ? `${name}: ${reason}` : reason;
  const keys = keysOf(thrown).slice(0, LOGGED.properties);
  if (keys.length === 0 && own === undefined) return UNREADABLE;
  const what = `a thrown ${classOf(thrown) ?? "Object"} without a message`;
  return keys.length === 0 ? what : `${what}, with the properties ${keys.join(", ")}`;
}

/** The `code` and `status` of the thrown value, if present. */
function codesOf(thrown: unknown): (readonly [string, string | number])[] {
  const isShown = (value: unknown): value is string | number =>
    typeof value === "number" || (typeof value === "string" && value !== "");
  const code = read(thrown, "code");
  const status = [thrown, read(thrown, "response")]
    .flatMap((holder) => [read(holder, "status"), read(holder, "statusCode")])
    .find(isShown);
  return [
    ...(isShown(code) ? [["code", code] as const] : []),
    ...(status === undefined ? [] : [["status", status] as const]),
  ];
}

/**
 * Returns the cause of a thrown value. If the value is not an Error, its property `error` also counts as a cause:
 * applications often throw the body of an HTTP error response unchanged, and such bodies keep the reason there.
 */
function causeOf(thrown: unknown): unknown {
  return read(thrown, "cause") ?? (isErrorSafely(thrown) ? undefined : read(thrown, "error")) ?? undefined;
}

function membersOf(thrown: unknown): { readonly first: readonly unknown[]; readonly count: number } {
  const members = safely(() => {
    const list = Array.isArray(thrown) ? thrown : read(thrown, "errors");
    if (!Array.isArray(list)) return undefined;
    const count = Number(list.length);
    return { first: Array.from({ length: Math.min(count, MEMBERS_MAX) }, (_, at): unknown => list[at]), count };
  });
  return members ?? { first: [], count: 0 };
}

function classOf(thrown: unknown): string | undefined {
  const name = read(read(thrown, "constructor"), "name");
  return typeof name === "string" && name !== "" ? truncateText(name, CODE_CHARS_MAX) : undefined;
}

function keysOf(thrown: unknown): string[] {
  return safely(() => Object.keys(Object(thrown))) ?? [];
}

function isObject(value: unknown): value is object {
  return (typeof value === "object" && value !== null) || typeof value === "function";
}

function isErrorSafely(value: unknown): boolean {
  return safely(() => isError(value)) === true;
}

function read(holder: unknown, key: string): unknown {
  return isObject(holder) ? safely(() => Reflect.get(holder, key)) : undefined;
}

function safely<T>(get: () => T): T | undefined {
  try {
    return get();
  } catch {
    return undefined;
  }
}
