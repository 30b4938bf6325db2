/**
 * Makes the functions of a bundle independent of esbuild's helper `__name`.
 *
 * A bundle renames what collides, and the helper gives functions and classes their names back. But a function may be
 * sent as text to a browser or a worker, where no helper exists. So each call gets the helper's code in its place.
 */

const HELPER = "__name";
const INLINE = '((named, value) => Object.defineProperty(named, "name", { value, configurable: true }))';
/** esbuild writes the call as a statement, or after its annotation for a pure expression. */
const CALL = /(?<=^ *|\/\* @__PURE__ \*\/ )__name(?=\()/g;
const DIGITS = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
/** A digit of a source map has five bits of the number, and this bit set if more digits follow. */
const MORE = 32;

/** `mappings` is that field of the code's source map. */
export interface Mapped {
  readonly code: string;
  readonly mappings: string;
}

export function inlineNames({ code, mappings }: Mapped): Mapped {
  const mapped = mappings.split(";");
  const lines = code.split("\n").map((line, at) => {
    const columns = [...line.matchAll(CALL)].map(({ index }) => index);
    const segments = mapped[at];
    if (columns.length > 0 && segments) mapped[at] = shifted(segments, columns);
    return line.replace(CALL, INLINE);
  });
  return { code: lines.join("\n"), mappings: mapped.join(";") };
}

/** Moves the segments after each of the columns. A segment begins with twice its distance from the previous segment. */
function shifted(segments: string, columns: readonly number[]): string {
  let column = 0;
  return segments.replace(/(?<=^|,)[g-z0-9+/]*[A-Za-f]/g, (digits) => {
    const before = column;
    column += [...digits].reduceRight((sum, digit) => sum * MORE + (DIGITS.indexOf(digit) % MORE), 0) / 2;
    const calls = columns.filter((call) => before <= call && call < column).length;
    return digitsOf(2 * (column - before + calls * (INLINE.length - HELPER.length)));
  });
}

function digitsOf(value: number): string {
  return value < MORE
    ? DIGITS.charAt(value)
    : DIGITS.charAt(MORE + (value % MORE)) + digitsOf(Math.floor(value / MORE));
}
