/** Reads back, byte for byte, the lines of a file that this program has written. */
import { readSync } from "node:fs";

const CHUNK_BYTES = 64 * 1024;
const LINE_FEED = 10;

/** Yields each line with its line feed. If the file was truncated, the last line has no line feed. */
export function* readFileLines(file: number): Generator<Buffer, undefined> {
  let begun: Buffer[] = [];
  for (let position = 0; ;) {
    const buffer = Buffer.allocUnsafe(CHUNK_BYTES);
    const chunk = buffer.subarray(0, readSync(file, buffer, 0, CHUNK_BYTES, position));
    if (chunk.length === 0) break;
    position += chunk.length;
    let start = 0;
    for (let end = chunk.indexOf(LINE_FEED) + 1; end > 0; end = chunk.indexOf(LINE_FEED, start) + 1) {
      const piece = chunk.subarray(start, end);
      yield begun.length === 0 ? piece : Buffer.concat([...begun, piece]);
      begun = [];
      start = end;
    }
    if (start < chunk.length) begun.push(chunk.subarray(start));
  }
  if (begun.length > 0) yield Buffer.concat(begun);
}
