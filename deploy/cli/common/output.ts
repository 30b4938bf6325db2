/**
 * Output of commands: results on stdout (tables, or one JSON object per line with --json), everything else on stderr.
 * Colours are used only on a terminal.
 */
import { styleText } from "node:util";
import { escapeJsonForDisplay } from "../../../shared/codec/json-text.js";
import { levelOfState, type StateLevel } from "../../../shared/text/state-levels.js";
import { escapeControlChars } from "./escape.js";

export type Colour = "red" | "green" | "yellow" | "gray" | "bold";

/** Interval at which a CLI command polls the masters while it waits. */
export const POLL_MS = 1_000;

/** Options for a wait without a time limit. The wait still fails like every other command when no master answers. */
export const UNLIMITED_WAIT_OPTIONS = { timeoutMs: Number.POSITIVE_INFINITY, failFast: true } as const;

/** Prints the output of a CLI command: results on stdout, as text or JSON, and remarks on stderr. */
export class Output {
  readonly json: boolean;
  /** Replaces host ids with host names in a string from the masters. Has an effect only after `learnNames` has run. */
  named = (text: string): string => text;
  /**
   * Fetches the host names that `named` needs, if the given answer from the masters contains a host id. Never fails.
   */
  learnNames = async (_answer: unknown): Promise<void> => {};
  readonly #colours: boolean;

  constructor(json: boolean) {
    this.json = json;
    this.#colours = process.stdout.isTTY === true && process.env["NO_COLOR"] === undefined;
  }

  /** Writes one JSON line. Use it only with --json. */
  object(value: object): void {
    process.stdout.write(`${escapeJsonForDisplay(JSON.stringify(value))}\n`);
  }

  line(text: string): void {
    process.stdout.write(`${text}\n`);
  }

  /** Writes a result: `value` with --json, and otherwise `text`. */
  result(value: object, text: string): void {
    if (this.json) this.object(value);
    else this.line(text);
  }

  /** Writes the bytes unchanged. */
  bytes(value: Uint8Array, end: string): void {
    process.stdout.write(value);
    process.stdout.write(end);
  }

  /** Writes a human-readable remark to stderr. */
  note(text: string): void {
    process.stderr.write(`${text}\n`);
  }

  paint(colour: Colour, text: string): string {
    return this.#colours ? styleText(colour, text) : text;
  }

  /**
   * Prints a table. Columns are as wide as their content. The last one is not padded. Cells are escaped, because they
   * may contain user input.
   */
  table(headers: readonly string[], rows: readonly (readonly TableCell[])[]): void {
    const cells = rows.map((row) => row.map(escapedCell));
    const widths = headers.map((h, at) => Math.max(h.length, ...cells.map((row) => row[at]?.text.length ?? 0)));
    const last = headers.length - 1;
    const pad = (text: string, at: number): string => (at === last ? text : text.padEnd(widths[at] ?? 0));
    this.line(this.paint("bold", headers.map(pad).join("  ").trimEnd()));
    for (const row of cells) {
      const line = row.map(({ text, colour }, at) => {
        const padded = pad(text, at);
        return colour === undefined ? padded : this.paint(colour, padded);
      });
      this.line(line.join("  ").trimEnd());
    }
  }
}

/** A table cell, optionally with a colour. */
export type TableCell = string | number | { readonly text: string; readonly colour?: Colour };

function escapedCell(cell: TableCell): Exclude<TableCell, string | number> {
  return typeof cell === "object"
    ? { ...cell, text: escapeControlChars(cell.text) }
    : { text: escapeControlChars(String(cell)) };
}

const COLOURS: Readonly<Record<StateLevel, Colour>> = {
  ok: "green",
  busy: "yellow",
  warn: "yellow",
  bad: "red",
  idle: "gray",
};

/** Returns the colour of a level that the masters have sent. */
export function colourOfLevel(level: string): Colour {
  return Object.hasOwn(COLOURS, level) ? COLOURS[level as StateLevel] : COLOURS.warn;
}

/** A table cell with the state, in the colour of that state. */
export function createColouredStateCell(state: string): TableCell {
  return { text: state, colour: COLOURS[levelOfState(state)] };
}
