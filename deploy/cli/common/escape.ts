/** Makes text from other sources safe for terminals and shells. */

export { escapeControlChars } from "../../../shared/text/escape.js";

/** Quotes a text where a shell needs it, for commands that people copy. */
export function shellWord(text: string): string {
  return /^[\w./:=@%+,-]+$/.test(text) ? text : `'${text.replaceAll("'", "'\\''")}'`;
}
