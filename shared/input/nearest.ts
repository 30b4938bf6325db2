/** Finds the word that a user probably meant, for "did you mean …?" hints. */

const DISTANCE_MAX = 2;

/** Returns the most similar known word; undefined if none is similar. */
export function closestSpelling(word: string, known: readonly string[]): string | undefined {
  const given = plain(word);
  if (given.length < 3) return undefined;
  const spelled = known.find((candidate) => plain(candidate) === given);
  if (spelled !== undefined) return spelled;
  const near = known
    .map((candidate) => ({ candidate, steps: distance(given, plain(candidate)) }))
    .sort((a, b) => a.steps - b.steps)[0];
  if (near !== undefined && near.steps <= DISTANCE_MAX) return near.candidate;
  return known.find((candidate) => given.startsWith(plain(candidate)) || plain(candidate).startsWith(given));
}

function plain(text: string): string {
  return text.toLowerCase().replace(/[^a-z0-9]/g, "");
}

/** Levenshtein distance: the number of letters to insert, delete or replace. */
function distance(a: string, b: string): number {
  let row = Array.from({ length: b.length + 1 }, (_, i) => i);
  for (const [i, letter] of [...a].entries()) {
    const next = [i + 1];
    for (const [j, other] of [...b].entries()) {
      const replaced = (row[j] ?? 0) + (letter === other ? 0 : 1);
      next.push(Math.min(replaced, (row[j + 1] ?? 0) + 1, (next[j] ?? 0) + 1));
    }
    row = next;
  }
  return row[b.length] ?? 0;
}
