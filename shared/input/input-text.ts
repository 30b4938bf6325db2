/**
 * Reads text files as editors save them: UTF-8 or UTF-16 with a byte-order mark, and any line ends. Other encodings are
 * refused, because characters in names and passwords would silently be replaced by U+FFFD.
 */
import { OpError } from "../errors.js";

const UTF_16: ReadonlyMap<string, string> = new Map([
  ["fffe", "utf-16le"],
  ["feff", "utf-16be"],
]);

/** Magic numbers of formats that users often pass instead of plain text. */
const NON_TEXT_FORMATS: readonly (readonly [RegExp, string])[] = [
  [/^1f8b/, "compressed with gzip"],
  [/^28b52ffd/, "compressed with zstd"],
  [/^504b0304/, "a zip archive"],
  [/^(fffe0000|0000feff|..000000|000000..)/, "UTF-32"],
  [/^(..00..00|00..00..)/, "UTF-16 without a byte-order mark"],
];

function hexOf(bytes: Uint8Array, count: number): string {
  return [...bytes.subarray(0, count)].map((byte) => byte.toString(16).padStart(2, "0")).join("");
}

/** Returns the name of the file's format, if the first bytes show that `textDecoderFor` cannot read the file. */
export function detectUnreadableFormat(bytes: Uint8Array): string | undefined {
  const first = hexOf(bytes, 4);
  return NON_TEXT_FORMATS.find(([mark]) => mark.test(first))?.[1];
}

/** The decoder for a file that begins with these bytes. It throws a TypeError for bytes of another encoding. */
export function textDecoderFor(bytes: Uint8Array): InstanceType<typeof TextDecoder> {
  return new TextDecoder(UTF_16.get(hexOf(bytes, 2)) ?? "utf-8", { fatal: true });
}

/**
 * Returns the text with "\n" as line end and without byte-order mark. `name` is the file's name in the message.
 * Throws DL_ERR_INVALID_CONFIG for another encoding.
 */
export function decodeTextFile(bytes: Uint8Array, name: string): string {
  try {
    const text = textDecoderFor(bytes).decode(bytes);
    return text.replace(/\r\n?/g, "\n");
  } catch {
    throw new OpError("DL_ERR_INVALID_CONFIG", `${name} is not UTF-8: save it as UTF-8`);
  }
}

/** Control and format characters are invisible in messages, and never intended in a name, address or path. */
const INVISIBLE = /[\p{Cc}\p{Cf}]/u;
const QUOTES = /^(["'“”„‘’]).*["'“”‘’]$/su;

/** Describes a likely mistake in the text of a setting; undefined if there is none. */
export function findSettingTextMistake(value: string): string | undefined {
  const invisible = INVISIBLE.exec(value)?.[0].codePointAt(0);
  if (invisible !== undefined) {
    return `it holds the invisible character U+${invisible.toString(16).toUpperCase().padStart(4, "0")}: remove it`;
  }
  if (value !== value.trim()) return "it begins or ends with whitespace: remove it";
  if (QUOTES.test(value)) return "its quotes are taken as part of it: remove them";
  if (value.startsWith("~/")) return "~ is not replaced here: give the whole path";
  if (value.startsWith("--")) return "that is the next option: the value is missing before it";
  return undefined;
}
