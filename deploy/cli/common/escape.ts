/** Makes text from other sources safe for terminals and shells. */

export { escapeControlChars } from "../../../shared/text/escape.js";

/** Quotes a string if a shell would need that. It is used for commands that people copy into a shell. */
export function quoteForShell(text: string): string {
  return /^[\w./:=@%+,-]+$/.test(text) ? text : `'${text.replaceAll("'", "'\\''")}'`;
}
