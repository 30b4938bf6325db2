/** A JSON parser that never alters a value silently, and a function that escapes JSON so that it is safe to display. */
import { MalformedError } from "./bytes.js";

const NUMBER = /-?(?:0|[1-9]\d*)(?:\.\d+)?(?:[eE][+-]?\d+)?/y;
const ESCAPE = /\\(?:["\\/bfnrt]|u[0-9a-fA-F]{4})/y;
const WORDS: readonly (readonly [string, unknown])[] = [
  ["true", true],
  ["false", false],
  ["null", null],
];
/** A double holds every decimal number of up to this many digits, unless it is extremely large or small. */
const EXACT_DIGITS = 15;
/** The most digits that `toExponential` writes. */
const DIGITS_MAX = 101;
const SHOWN_CHARS_MAX = 40;
const QUOTE = 0x22;
const BACKSLASH = 0x5c;

/**
 * Like `JSON.parse`, but rejects input that `JSON.parse` would silently alter: a duplicate name in an object, or a
 * number that would be rounded. Throws a MalformedError that gives the position in the text.
 */
export function parseJsonStrictly(text: string, depthMax: number): unknown {
  const names = countNames(text, depthMax);
  if (names !== undefined) {
    try {
      const value: unknown = JSON.parse(text);
      if (countProperties(value) === names) return value;
    } catch {
      // The reader below reports the syntax error with its line and column.
    }
  }
  return new JsonReader(text, depthMax).whole();
}

/**
 * Counts the property names in valid JSON, in order to detect duplicates: the result of `JSON.parse` has fewer
 * properties than this count if and only if a name is duplicated. Returns undefined if the text is nested too deeply,
 * or has a number that would be rounded.
 */
function countNames(text: string, depthMax: number): number | undefined {
  let [names, depth] = [0, 0];
  for (let at = 0; at < text.length; at++) {
    const character = text[at] ?? "";
    if (character === '"') at = findClosingQuote(text, at);
    else if (character === ":") names += 1;
    else if (character === "[" || character === "{") depth += 1;
    else if (character === "]" || character === "}") depth -= 1;
    else if (character >= "0" && character <= "9") {
      NUMBER.lastIndex = at;
      const written = NUMBER.exec(text)?.[0] ?? character;
      if (!isLossless(written, Number(written))) return undefined;
      at += written.length - 1;
    }
    if (depth > depthMax) return undefined;
  }
  return names;
}

function findClosingQuote(text: string, opening: number): number {
  let at = opening + 1;
  for (; at < text.length; at++) {
    const code = text.charCodeAt(at);
    if (code === QUOTE) break;
    if (code === BACKSLASH) at += 1;
  }
  return at;
}

function countProperties(value: unknown): number {
  if (typeof value !== "object" || value === null) return 0;
  const items: unknown[] = Array.isArray(value) ? value : Object.values(value);
  let count = items === value ? 0 : items.length;
  for (const item of items) count += countProperties(item);
  return count;
}

/**
 * `JSON.stringify` leaves some characters unescaped that are unsafe to display. This function escapes them. They are
 * the characters that control a terminal, end a line for some readers, or reverse the writing direction. The JSON keeps
 * its meaning.
 */
export function escapeJsonForDisplay(json: string): string {
  return json.replace(
    /[\u007f-\u009f\u2028-\u202e\u2066-\u2069]/g,
    (character) => `\\u${character.charCodeAt(0).toString(16).padStart(4, "0")}`,
  );
}

/**
 * A strict JSON parser that reports the position of an error. It is several times slower than `JSON.parse`, so it only
 * runs to locate an error.
 */
class JsonReader {
  readonly #text: string;
  readonly #depthMax: number;
  #at = 0;

  constructor(text: string, depthMax: number) {
    this.#text = text;
    this.#depthMax = depthMax;
  }

  whole(): unknown {
    const value = this.#value(0);
    if (this.#peek() !== "") throw this.#unexpected("the end");
    return value;
  }

  #value(depth: number): unknown {
    const first = this.#peek();
    if (first === '"') return this.#string();
    if (first === "[" || first === "{") {
      if (depth === this.#depthMax) throw this.#refusal("it is nested too deeply");
      this.#at += 1;
      return first === "[" ? this.#array(depth + 1) : this.#object(depth + 1);
    }
    for (const [word, value] of WORDS) {
      if (!this.#text.startsWith(word, this.#at)) continue;
      this.#at += word.length;
      return value;
    }
    return this.#number();
  }

  #array(depth: number): unknown[] {
    const items: unknown[] = [];
    if (this.#takes("]")) return items;
    do items.push(this.#value(depth));
    while (this.#takes(","));
    if (!this.#takes("]")) throw this.#unexpected("a comma or ]");
    return items;
  }

  #object(depth: number): object {
    if (this.#takes("}")) return {};
    const properties = new Map<string, unknown>();
    do {
      if (this.#peek() !== '"') throw this.#unexpected("a name in double quotes");
      const start = this.#at;
      const name = this.#string();
      if (properties.has(name)) throw this.#refusal(`the name ${cut(JSON.stringify(name))} occurs twice`, start);
      if (!this.#takes(":")) throw this.#unexpected("a colon");
      properties.set(name, this.#value(depth));
    } while (this.#takes(","));
    if (!this.#takes("}")) throw this.#unexpected("a comma or }");
    // Unlike an assignment, this makes "__proto__" an ordinary property.
    return Object.fromEntries(properties);
  }

  #string(): string {
    const start = this.#at;
    for (this.#at += 1; this.#text[this.#at] !== '"';) {
      const character = this.#text[this.#at] ?? "";
      if (character < " ") throw this.#unexpected("the closing quote, or an escape such as \\n");
      const length = character === "\\" ? this.#match(ESCAPE).length : 1;
      if (length === 0) throw this.#refusal("a backslash begins no escape: write it as \\\\");
      this.#at += length;
    }
    this.#at += 1;
    return JSON.parse(this.#text.slice(start, this.#at));
  }

  #number(): number {
    const written = this.#match(NUMBER);
    if (written === "") throw this.#unexpected("a value");
    const value = Number(written);
    if (!isLossless(written, value)) {
      const remedy = /[.eE]/.test(written) ? "a string" : 'a string, or as {"$bigint":"…"}';
      throw this.#refusal(`the number ${cut(written)} would become ${value}: write it as ${remedy}`);
    }
    this.#at += written.length;
    return value;
  }

  #match(pattern: RegExp): string {
    pattern.lastIndex = this.#at;
    return pattern.exec(this.#text)?.[0] ?? "";
  }

  /** Skips blanks, and returns the next character; "" at the end. */
  #peek(): string {
    for (; ; this.#at += 1) {
      const next = this.#text[this.#at] ?? "";
      if (next !== " " && next !== "\n" && next !== "\r" && next !== "\t") return next;
    }
  }

  #takes(character: string): boolean {
    if (this.#peek() !== character) return false;
    this.#at += 1;
    return true;
  }

  #unexpected(expected: string): MalformedError {
    const code = this.#text.codePointAt(this.#at);
    if (code === undefined) return this.#refusal(`the text ends, expected ${expected}`);
    const character = String.fromCodePoint(code);
    const found = /[\p{C}\p{Z}]/u.test(character) ? `U+${code.toString(16).toUpperCase().padStart(4, "0")}` : character;
    return this.#refusal(`found ${found}, expected ${expected}`);
  }

  #refusal(what: string, at = this.#at): MalformedError {
    const lines = this.#text.slice(0, at).split("\n");
    const line = lines.length > 1 ? `line ${lines.length}, ` : "";
    return new MalformedError(`at ${line}column ${(lines.at(-1)?.length ?? 0) + 1}, ${what}`);
  }
}

/**
 * True if the double `value` represents the literal `written` without loss. For an integer literal, `value` must print
 * with the same digits, because the integer may be an id. Any other literal may also spell out more digits of the
 * double, as C's %.17g format does: 0.10000000000000001 is accepted for 0.1.
 */
function isLossless(written: string, value: number): boolean {
  if (written.length <= EXACT_DIGITS && !/[eE]/.test(written)) return true;
  if (!Number.isFinite(value)) return false;
  const digits = digitsOf(written);
  if (digits === digitsOf(String(value))) return true;
  if (!/[.eE]/.test(written) || digits.length > DIGITS_MAX) return false;
  const printed = (count: number): string => digitsOf(value.toExponential(count - 1));
  // If the double lies exactly halfway between two numbers with this many digits, JavaScript rounds up, whereas C may
  // round down. The second comparison accepts C's digits: with a 5 appended, they are the digits of the double.
  return digits === printed(digits.length) || `${digits}5` === printed(DIGITS_MAX);
}

/** The significant digits of a number, without zeros at either end. */
function digitsOf(number: string): string {
  const digits = number.replace(/[eE].*|[-.]/g, "");
  let end = digits.length;
  while (digits[end - 1] === "0") end -= 1;
  return digits.slice(0, end).replace(/^0+/, "");
}

function cut(text: string): string {
  return text.length > SHOWN_CHARS_MAX ? `${text.slice(0, SHOWN_CHARS_MAX).toWellFormed()}…` : text;
}
