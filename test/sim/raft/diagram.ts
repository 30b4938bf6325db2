/**
 * Draws a run as a space-time diagram for a terminal: a column per node, time downwards. A message is an arrow from
 * sender to receiver in the row of its delivery (or of its loss, ✗). State that an event changed is printed beside the
 * node's line.
 *
 *   up │   frozen ┆   down ·      ──Rep 12..15 t4 c11──▶   entries 12 to 15 from the leader of term 4, commit index 11
 */
import { MessageType } from "../../../shared/raft/message.js";
import { isTelling, type Life, type Recorded } from "./recorder.js";
import { shortMessage } from "./trace.js";

export interface DiagramSize {
  /** Characters per line. */
  readonly width: number;
  /** Maximum number of event rows; the newest are kept. */
  readonly rows: number;
}

const DIAGRAM_ROWS = 60;

/** Fits the width of the terminal, if there is one. */
export function diagramSize(): DiagramSize {
  return { width: Math.min(160, Math.max(120, process.stdout.columns ?? 140)), rows: DIAGRAM_ROWS };
}

/** An event of any simulator, ready to be drawn. */
export interface Drawn {
  readonly time: number;
  /** Column of the text; absent = all columns. */
  readonly at?: number;
  readonly text?: string;
  readonly arrow?: { readonly from: number; readonly to: number; readonly label: string; readonly lost: boolean };
  /** State that the event changed, by column. */
  readonly changes?: ReadonlyMap<number, string>;
  readonly lives: ReadonlyMap<number, Life>;
}

export type { Life };

const GUTTER = 10;
const COLUMN_MIN = 14;
const COLUMN_MAX = 44;
const LINES: Readonly<Record<Life, string>> = { up: "│", frozen: "┆", down: "·" };
/** Messages that are omitted unless they changed something. */
const IDLE: ReadonlySet<number> = new Set([MessageType.Heartbeat, MessageType.HeartbeatResp]);

export function drawDiagram(events: readonly Recorded[], size: DiagramSize): string[] {
  return drawEvents(events.filter((event) => isTelling(event, IDLE)).map(drawnOf), size);
}

function drawnOf({ line, changes, lives }: Recorded): Drawn {
  const { time, message, text, nodeId } = line;
  if (message === undefined) {
    return { time, changes, lives, ...(text === undefined ? {} : { text }), ...(nodeId === 0 ? {} : { at: nodeId }) };
  }
  const arrow = { from: message.from, to: message.to, label: shortMessage(message), lost: text !== undefined };
  return { time, changes, lives, arrow };
}

interface NamedSize extends DiagramSize {
  /** Heading of a column; default `n1`, `n2`, … */
  readonly name?: (id: number) => string;
}

/** Draws the newest events that fit. */
export function drawEvents(all: readonly Drawn[], { width, rows, name = (id) => `n${id}` }: NamedSize): string[] {
  const events = all.slice(-rows);
  const ids = shownColumns(events);
  if (ids.length === 0) return [];
  const column = Math.min(COLUMN_MAX, Math.max(COLUMN_MIN, Math.floor((width - GUTTER) / ids.length)));
  const at = new Map(ids.map((id, i) => [id, GUTTER + i * column]));
  const row = new Row(at, column);
  const head = ids.reduce((line, id) => put(line, at.get(id) ?? 0, name(id)), "      ms");
  const drawn: string[] = [];
  let time = -1;
  for (const event of events) {
    drawn.push(...row.draw(event, event.time !== time));
    time = event.time;
  }
  return [head, ...drawn.slice(-rows)];
}

/** Columns that were up at some time, or that sent or were sent something. */
function shownColumns(events: readonly Drawn[]): number[] {
  const ids = new Set<number>();
  for (const { arrow, lives } of events) {
    for (const [id, life] of lives) if (life !== "down") ids.add(id);
    if (arrow !== undefined) ids.add(arrow.from).add(arrow.to);
  }
  return [...ids].sort((a, b) => a - b);
}

class Row {
  readonly #at: ReadonlyMap<number, number>;
  readonly #column: number;
  #cells: string[] = [];
  /** Left edges of the columns that already hold an arrow or a text. */
  #taken = new Set<number>();

  constructor(at: ReadonlyMap<number, number>, column: number) {
    this.#at = at;
    this.#column = column;
  }

  draw({ time, at, text, arrow, changes, lives }: Drawn, withTime: boolean): string[] {
    this.#begin(lives, withTime ? String(time).padStart(8) : "");
    const texts = new Map(changes);
    if (arrow !== undefined) this.#arrow(arrow.from, arrow.to, arrow.label, arrow.lost);
    else if (at === undefined && text !== undefined) this.#across(text);
    else if (at !== undefined) {
      const words = [text ?? "", changes?.get(at) ?? ""].filter((word) => word !== "");
      if (words.length > 0) texts.set(at, words.join(": "));
    }
    const later: [number, string][] = [];
    // From right to left, so that each text can use the space up to the next one.
    for (const [id, words] of [...texts].sort((a, b) => b[0] - a[0])) {
      if (!this.#beside(id, words)) later.push([id, words]);
    }
    const drawn = [this.#cells.join("").trimEnd()];
    if (later.length === 0) return drawn;
    this.#begin(lives, "");
    for (const [id, words] of later) this.#beside(id, words);
    drawn.push(this.#cells.join("").trimEnd());
    return drawn;
  }

  #begin(lives: ReadonlyMap<number, Life>, gutter: string): void {
    this.#cells = [...gutter.padEnd(GUTTER)];
    this.#taken = new Set();
    for (const [id, x] of this.#at) {
      while (this.#cells.length < x) this.#cells.push(" ");
      const life = lives.get(id);
      this.#cells[x] = life === undefined ? " " : LINES[life];
    }
    const end = GUTTER + this.#at.size * this.#column;
    while (this.#cells.length < end) this.#cells.push(" ");
  }

  #arrow(from: number, to: number, label: string, lost: boolean): void {
    const start = this.#at.get(from);
    const end = this.#at.get(to);
    if (start === undefined || end === undefined || start === end) return;
    const [left, right] = start < end ? [start, end] : [end, start];
    for (let x = left; x < right; x += this.#column) this.#taken.add(x);
    for (let x = left + 1; x < right; x++) this.#cells[x] = this.#taken.has(x) ? "┼" : "─";
    const head = start < end ? right - 1 : left + 1;
    this.#cells[head] = lost ? "✗" : start < end ? "▶" : "◀";
    const labelWidth = right - left - 5;
    this.#write(left + 3, label.slice(0, labelWidth));
  }

  /** Writes a text beside a node's line; returns false if the place is taken. */
  #beside(id: number, text: string): boolean {
    const x = this.#at.get(id);
    if (x === undefined || this.#taken.has(x)) return false;
    let end = x + this.#column;
    while (end < this.#cells.length && !this.#taken.has(end)) end += this.#column;
    this.#taken.add(x);
    this.#write(x + 2, text.slice(0, end - x - 3));
    return true;
  }

  #across(text: string): void {
    for (const x of this.#at.values()) this.#taken.add(x);
    const end = this.#cells.length;
    for (let x = GUTTER; x < end; x++) this.#cells[x] = "═";
    this.#write(GUTTER + 3, ` ${text} `);
  }

  #write(x: number, text: string): void {
    for (const [i, letter] of [...text].entries()) this.#cells[x + i] = letter;
  }
}

function put(line: string, x: number, text: string): string {
  return line.padEnd(x) + text;
}
