/**
 * Finds stray characters in a YAML file that was copied from a web page, a chat or a word processor. The parser treats
 * these characters as ordinary text, so its error messages point at something else. Use this check only to explain why
 * a file is rejected, not to reject it.
 */

const FENCE = /^[ \t]*(```|~~~)/;
const QUOTED_OR_COMMENT = /"(?:[^"\\]|\\.)*"|'[^']*'|(?<=^|[ \t])#.*/g;
const UNUSUAL_SPACE = /(?! )[\p{Z}\p{Cf}]/u;
const TYPOGRAPHIC_DASH = /(?<=^[ \t]*)[‐‑‒–—−•](?=\s)/;

/**
 * Describes the first copy-and-paste mistake in the text, as "line 3, column 1: …". The result never quotes the file.
 */
export function findPasteMistake(text: string): string | undefined {
  const lines = text.replace(/^\uFEFF/, "").split("\n");
  for (const [at, whole] of lines.entries()) {
    const line = whole.replace(QUOTED_OR_COMMENT, (part) => " ".repeat(part.length));
    const place = (index: number): string => `line ${at + 1}, column ${index + 1}`;
    if (FENCE.test(line)) return `${place(0)}: this line is a Markdown code fence: remove the fences`;
    const space = UNUSUAL_SPACE.exec(line);
    if (space !== null) return `${place(space.index)}: ${describeSpace(space[0])}`;
    const dash = TYPOGRAPHIC_DASH.exec(line);
    if (dash !== null) return `${place(dash.index)}: this list item begins with ${codeOf(dash[0])}: use a plain "-"`;
  }
  return undefined;
}

function describeSpace(character: string): string {
  const code = codeOf(character);
  if (/\p{Cf}/u.test(character)) return `this is the invisible character ${code}: remove it`;
  const name = /[\u00A0\u2007\u202F]/.test(character) ? "a no-break space" : "a special space";
  return `this is ${name} (${code}), which YAML does not treat as a space: use an ordinary space`;
}

function codeOf(character: string): string {
  return `U+${(character.codePointAt(0) ?? 0).toString(16).toUpperCase().padStart(4, "0")}`;
}
