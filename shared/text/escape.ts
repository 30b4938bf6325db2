/**
 * Escapes text from other sources for terminals and logs, so that it can neither start a new line nor control the
 * terminal.
 */

const NAMES: Readonly<Record<string, string>> = { "\n": "\\n", "\r": "\\r", "\t": "\\t" };

/**
 * Replaces line endings, control characters and invisible characters (some of which reverse the writing direction) by
 * escape sequences.
 */
export function escapeControlChars(text: string): string {
  return text.replace(/[\p{Cc}\p{Cf}\p{Zl}\p{Zp}]/gu, (character) => {
    const digits = (character.codePointAt(0) ?? 0).toString(16).padStart(4, "0");
    return NAMES[character] ?? `\\u${digits}`;
  });
}
