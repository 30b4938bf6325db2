/** Damages files on a real disk, also while they are in use. */
import { closeSync, openSync, readdirSync, readFileSync, writeSync } from "node:fs";
import { join } from "node:path";

/** The files below `directory` whose paths match. */
export function filesBelow(directory: string, pattern: RegExp): string[] {
  const names = readdirSync(directory, { recursive: true, encoding: "utf8" });
  return names.filter((name) => pattern.test(name)).map((name) => join(directory, name));
}

/** Flips one bit of each occurrence of `text`, in place. Returns the number of occurrences. */
export function flipBitIn(file: string, text: string): number {
  const bytes = readFileSync(file);
  const descriptor = openSync(file, "r+");
  let count = 0;
  for (let at = bytes.indexOf(text); at >= 0; at = bytes.indexOf(text, at + 1), count++) {
    writeSync(descriptor, Uint8Array.of((bytes[at] ?? 0) ^ 1), 0, 1, at);
  }
  closeSync(descriptor);
  return count;
}
