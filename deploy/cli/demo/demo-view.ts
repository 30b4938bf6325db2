/**
 * Output of the demo: finished phases, and on a terminal a live table below them. With --json this output goes to
 * stderr, because stdout is for the report.
 */
import { stripVTControlCharacters } from "node:util";
import { sumOf } from "../../../shared/collections/sum.js";
import {
  createStylePainter,
  type DemoStatus,
  formatMsAsSeconds,
  type PhaseLine,
  renderPhase,
  renderStatus,
  renderTotals,
} from "./demo-render.js";
import type { DemoReport, DemoVerdict } from "./demo-report.js";

/** Interval at which the totals are printed if there is no live table: without a terminal, or with `TERM=dumb`. */
const PLAIN_STATUS_MS = 5_000;

/** Prints the steps, the live status and the final report of `drumline demo`. */
export class DemoView {
  readonly #out: NodeJS.WriteStream;
  readonly #json: boolean;
  readonly #live: boolean;
  readonly #paint: ReturnType<typeof createStylePainter>;
  #open: { readonly text: string; readonly startMs: number } | undefined;
  #status: DemoStatus | undefined;
  #shownStatusMs = 0;
  #reported = false;
  /** Number of lines at the bottom that the next redraw replaces. */
  #liveLines = 0;

  constructor(json: boolean) {
    this.#out = json ? process.stderr : process.stdout;
    this.#json = json;
    this.#live = this.#out.isTTY === true && process.env["TERM"] !== "dumb";
    this.#paint = createStylePainter(this.#live && process.env["NO_COLOR"] === undefined);
  }

  /** Ends the current phase as done and starts the next one. */
  phase(text: string): void {
    this.done();
    this.#open = { text, startMs: performance.now() };
    if (this.#live) this.#redraw();
  }

  /** Ends the current phase as done, optionally with a more detailed text. */
  done(text?: string): void {
    this.#close(text, false);
  }

  /** Ends the current phase as failed. */
  failed(text?: string): void {
    this.#close(text, true);
  }

  note(text: string): void {
    this.#print(`  ${text}`);
  }

  problem(text: string): void {
    if (this.#open !== undefined) this.failed(this.#open.text);
    this.#print(`${this.#paint("red", "drumline:")} ${text}`);
  }

  status(status: DemoStatus): void {
    this.#status = status;
    if (this.#live) this.#redraw();
    else if (this.#isStatusDue(status)) {
      this.#shownStatusMs = performance.now();
      this.#print(`  ${renderTotals(status)}`);
    }
  }

  report(report: DemoReport, verdict: DemoVerdict): void {
    this.done();
    this.#reported = true;
    for (const line of reportLines(report)) this.#print(line);
    for (const problem of verdict.problems) this.problem(problem);
    this.#print(verdict.ok ? this.#paint("green", "everything acknowledged is there") : this.#paint("red", "failed"));
    if (this.#json) process.stdout.write(`${JSON.stringify(report)}\n`);
  }

  stayUp(hints: readonly string[]): void {
    this.#print("");
    this.#print("It stays up until Ctrl-C, and clients keep writing. Try, in another terminal:");
    for (const hint of hints) this.#print(`  ${hint}`);
  }

  end(): void {
    this.#status = undefined;
    this.done();
    this.#erase();
  }

  #isStatusDue(status: DemoStatus): boolean {
    return status.acked > 0 && !this.#reported && performance.now() - this.#shownStatusMs >= PLAIN_STATUS_MS;
  }

  #close(text: string | undefined, failed: boolean): void {
    if (this.#open === undefined) return;
    const phase: PhaseLine = { text: text ?? this.#open.text, tookMs: performance.now() - this.#open.startMs, failed };
    this.#open = undefined;
    this.#print(renderPhase(phase, this.#paint));
  }

  #print(line: string): void {
    this.#erase();
    this.#out.write(`${line}\n`);
    if (this.#live) this.#redraw();
  }

  #redraw(): void {
    this.#erase();
    const lines: string[] = [];
    if (this.#open !== undefined) {
      const phase = { text: this.#open.text, tookMs: undefined, failed: false };
      const since = formatMsAsSeconds(performance.now() - this.#open.startMs);
      lines.push(`${renderPhase(phase, this.#paint)} ${this.#paint("dim", since)}`);
    }
    if (this.#status !== undefined) lines.push(...renderStatus(this.#status, this.#paint, this.#out));
    if (lines.length === 0) return;
    this.#out.write(`${lines.join("\n")}\n`);
    this.#liveLines = rowsOf(lines, this.#out.columns);
  }

  #erase(): void {
    if (this.#liveLines === 0) return;
    this.#out.moveCursor(0, -this.#liveLines);
    this.#out.cursorTo(0);
    this.#out.clearScreenDown();
    this.#liveLines = 0;
  }
}

/** Number of terminal rows that these lines take, including line breaks by the terminal. */
function rowsOf(lines: readonly string[], columns: number): number {
  return sumOf(lines, (line) => Math.max(1, Math.ceil(stripVTControlCharacters(line).length / columns)));
}

function reportLines(r: DemoReport): string[] {
  const goal = `election timeout ${r.electionTimeoutMs} ms, goal at most ${3 * r.electionTimeoutMs} ms`;
  const finished = `${r.operationsContinued} of ${r.operationsAtFailover} open operations finished`;
  const replication = `${r.shardsAtStrength} of ${r.shards}, replicas ${r.replicasEqual ? "equal" : "differ"}`;
  const writes = `${r.ackedWrites} acknowledged, ${r.unknownWrites} unknown, ${r.lostWrites} lost`;
  return [
    "",
    `  host death detected after    ${formatMsAsSeconds(r.detectedMs)} (down-after ${formatMsAsSeconds(r.downAfterMs)})`,
    `  all shards repaired after    ${formatMsAsSeconds(r.repairedMs)}`,
    `  master failover              ${formatMsAsSeconds(r.masterFailoverMs)}, ${finished}`,
    `  largest gap between writes   ${r.maxWriteGapMs} ms, at the ${r.maxWriteGapDuring} (${goal})`,
    `  hanging host replaced after  ${formatMsAsSeconds(r.hangRepairedMs)}, largest gap between writes ${r.hangWriteGapMs} ms`,
    `  writes                       ${writes}, ${r.doubleWrites} double`,
    `  shards fully replicated      ${replication}`,
    "",
  ];
}
