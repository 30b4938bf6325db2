/** Shortens the reasons that tables and tooltips show. */

/**
 * Returns at most `max` characters of the text, and marks a cut with an ellipsis. A part of a clause can mean the opposite
 * of the whole, so the text is cut between clauses if possible. Otherwise it is cut between words, which keeps ids whole.
 */
export function shorten(text: string, max: number): string {
  if (text.length <= max) return text;
  const start = text.slice(0, max - 1);
  const end = [start.lastIndexOf("; ") + 1, start.lastIndexOf(" ")].find((at) => at > 0) ?? max - 2;
  return `${text.slice(0, end)} …`;
}
