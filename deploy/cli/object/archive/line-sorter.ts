/**
 * An external merge sort of lines. When the buffered lines exceed the memory limit, they are written to sorted
 * temporary files, called runs.
 */
import { closeSync, openSync, unlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { errorText, OpError } from "../../../../shared/errors.js";
import { readFileLines } from "./file-lines.js";

/** Limit for the number of characters that are buffered in memory. */
const MEMORY_CHARS = 24 * 1024 * 1024;
/** The overhead that is counted for each line, in characters. */
const LINE_CHARS = 200;
const WRITE_CHARS = 256 * 1024;
/**
 * As soon as this many sorted temporary files (runs) of one size exist, they are merged into one. That limits the
 * number of runs, which matters because a merge holds a line of each run in memory.
 */
const FAN_IN = 16;

type Lines = Iterator<string, undefined> & Iterable<string>;

/** Sorts more lines than fit into memory, by an external merge sort in temporary files. */
export class LineSorter {
  readonly #directory: string;
  readonly #memoryChars: number;
  #held: string[] = [];
  #heldChars = 0;
  /**
   * The file descriptors of the sorted temporary files (runs). `#runs[n]` holds the runs whose lines have been through
   * n merges.
   */
  readonly #runs: number[][] = [];

  constructor(directory: string, memoryChars = MEMORY_CHARS) {
    this.#directory = directory;
    this.#memoryChars = memoryChars;
  }

  /** Adds a line, which must be well-formed Unicode without a line feed. */
  add(line: string): void {
    this.#held.push(line);
    this.#heldChars += line.length + LINE_CHARS;
    if (this.#heldChars < this.#memoryChars) return;
    this.#heldChars = 0;
    try {
      this.#spill(0, this.#held.splice(0).sort());
    } catch (error) {
      const what = `the export cannot sort in ${this.#directory}: ${errorText(error)}`;
      throw new OpError("DL_ERR_STORAGE_FAILED", `${what}; export to a file on a disk with free space`);
    }
  }

  /** Returns all lines in order. Call it after the last `add`. */
  sorted(): Iterable<string> {
    return merged([this.#held.sort().values(), ...this.#runs.flat().map(linesOfRun)]);
  }

  close(): void {
    for (const file of this.#runs.splice(0).flat()) closeSync(file);
  }

  #spill(level: number, lines: Iterable<string>): void {
    const path = join(this.#directory, `drumline-sort-${crypto.randomUUID()}`);
    const file = openSync(path, "wx+", 0o600);
    const runs = [...(this.#runs[level] ?? []), file];
    this.#runs[level] = runs;
    // Unlink the file immediately, so that even a killed process does not leave it behind.
    unlinkSync(path);
    let text = "";
    for (const line of lines) {
      text += `${line}\n`;
      if (text.length < WRITE_CHARS) continue;
      writeFileSync(file, text);
      text = "";
    }
    writeFileSync(file, text);
    if (runs.length < FAN_IN) return;
    this.#spill(level + 1, merged(runs.map(linesOfRun)));
    for (const run of runs.splice(0)) closeSync(run);
  }
}

function* linesOfRun(file: number): Generator<string, undefined> {
  for (const line of readFileLines(file)) yield line.toString("utf8", 0, line.length - 1);
}

function merged(sources: readonly Lines[]): Lines {
  if (sources.length <= 1) return sources[0] ?? [].values();
  const half = sources.length >> 1;
  return mergedPair(merged(sources.slice(0, half)), merged(sources.slice(half)));
}

function* mergedPair(left: Lines, right: Lines): Generator<string, undefined> {
  let waiting = right.next().value;
  for (const line of left) {
    for (; waiting !== undefined && waiting < line; waiting = right.next().value) yield waiting;
    yield line;
  }
  for (; waiting !== undefined; waiting = right.next().value) yield waiting;
}
