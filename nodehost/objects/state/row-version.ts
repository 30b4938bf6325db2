/**
 * The version that wrote a row. Most rows have that of `baseVersionOf` their object, and store none. From feature level
 * 4 on, any other begins with U+00FF, the version in decimal digits and a space. No encoded value begins like that.
 */
const MARK = "\u00ff";

/** A row that has a version keeps it. */
export function withVersion(row: string, version: number): string {
  return row.startsWith(MARK) ? row : `${MARK}${version} ${row}`;
}

/** The encoded value of a stored row. */
export function valueOfRow(row: string): string {
  return row.startsWith(MARK) ? row.slice(row.indexOf(" ") + 1) : row;
}

export function versionOfRow(row: string, baseVersion: number): number {
  return row.startsWith(MARK) ? Number.parseInt(row.slice(1), 10) : baseVersion;
}
