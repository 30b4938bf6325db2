/** Parses a size that a person has written. */

const FORM = /^(\d+(?:\.\d+)?) ?(?:(?:([kmg])(i)?)?b)?$/i;
/** "Mb" and "Gib" are the usual symbols for bits. A unit that is all in lower case, such as "mb", means bytes. */
const BITS = /[KMG]i?b$/;

/** Returns bytes: "20MB" gives 20,000,000, and "1 KiB" gives 1,024. Returns undefined if the text is not a size. */
export function parseByteSize(text: string): number | undefined {
  const [, digits, prefix = "", binary] = FORM.exec(text.trim()) ?? [];
  if (digits === undefined || BITS.test(text.trim())) return undefined;
  const power = ["", "k", "m", "g"].indexOf(prefix.toLowerCase());
  return Math.round(Number(digits) * (binary === undefined ? 1_000 : 1_024) ** power);
}
