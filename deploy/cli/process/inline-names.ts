/**
 * Makes the functions of a bundle independent of esbuild's helper `__name`.
 *
 * esbuild renames colliding identifiers, and the helper restores the `name` of functions and classes. But a function
 * may be sent as text to a browser or a worker, where no helper exists. So each call of the helper is replaced by
 * inline code.
 */

const HELPER = "__name";
const INLINE = '((named, value) => Object.defineProperty(named, "name", { value, configurable: true }))';
/** Matches a call of the helper. esbuild writes the call as a statement, or after a pure-expression annotation. */
const CALL = /(?<=^ *|\/\* @__PURE__ \*\/ )__name(?=\()/g;
const DIGITS = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
/**
 * The continuation bit of a base64 digit in a source map. Each digit holds five bits of a number, and has this sixth
 * bit set if more digits follow.
 */
const MORE = 32;

/** Generated code, and the `mappings` field of its source map. */
export interface SourceMappedCode {
  readonly code: string;
  readonly mappings: string;
}

/** Replaces each call of esbuild's helper `__name` in a bundle by inline code, and updates the source map to match. */
export function inlineEsbuildNameHelper({ code, mappings }: SourceMappedCode): SourceMappedCode {
  const mapped = mappings.split(";");
  const lines = code.split("\n").map((line, at) => {
    const columns = [...line.matchAll(CALL)].map(({ index }) => index);
    const segments = mapped[at];
    if (columns.length > 0 && segments) mapped[at] = shifted(segments, columns);
    return line.replace(CALL, INLINE);
  });
  return { code: lines.join("\n"), mappings: mapped.join(";") };
}

/**
 * Returns the source map segments of one line, adjusted for the inlined calls at `columns`. Inlining makes a call
 * longer, so the code after the call moves to the right.
 *
 * Only the first number of a segment needs to change. It is the distance in columns from the previous segment, and
 * grows with each call between the two segments. A source map stores twice that distance, because it uses the lowest
 * bit for the sign.
 */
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
