/** Formats the results of a mutant hunt as a table for the terminal. */
import { basename } from "node:path";
import type { Catch } from "./layers.js";
import type { Mutant } from "./mutant.js";

/** Share of the bugs reachable by simulation that simulation alone must catch. */
const SIMULATED_MIN = 0.95;
/** Width of the column "caught by". */
const BY = 36;

export interface Hunt {
  readonly mutant: Mutant;
  readonly caught: Catch | undefined;
  /** Why the bug could not be hunted: its text no longer occurs, or a test that it names fails without it. */
  readonly problem?: string;
  /** A simulation runs the changed file. */
  readonly reachable: boolean;
  readonly seconds: number;
}

export interface Summary {
  readonly text: string;
  /** Ids of the missed bugs. */
  readonly missed: readonly string[];
  /** Simulation alone catches the required share. */
  readonly enough: boolean;
}

export function summaryOf(hunts: readonly Hunt[]): Summary {
  const of = (layer: string): number => hunts.filter(({ caught }) => caught?.layer === layer).length;
  const missed = hunts.filter(({ caught }) => caught === undefined).map(({ mutant }) => mutant.id);
  const reachable = hunts.filter((hunt) => hunt.reachable).length;
  const byHosts = of("hosts") + of("objects");
  const simulated = of("simulation") + byHosts;
  const share = reachable === 0 ? 1 : simulated / reachable;
  const text = [
    `${simulated} by simulation (${byHosts} of them by whole hosts), ${of("system")} by whole systems,`,
    `${of("tests")} by unit/golden,`,
    `${missed.length} missed; ${(100 * share).toFixed(1)} % of the ${reachable} that simulation can reach`,
  ].join(" ");
  return { text, missed, enough: share >= SIMULATED_MIN };
}

/** The column names above the lines of `rowText`; `width` is the length of the longest id. */
export function headText(width: number): string {
  return `${"mutant".padEnd(width)}  ${"caught by".padEnd(BY)}   seed  seconds  what`;
}

export function rowText({ mutant, caught, problem, seconds }: Hunt, width: number): string {
  const by = (caught === undefined ? "MISSED" : `${caught.layer}: ${basename(caught.by)}`).slice(0, BY);
  const seed = String(caught?.seed ?? 0).padStart(5);
  const took = seconds.toFixed(1).padStart(7);
  return `${mutant.id.padEnd(width)}  ${by.padEnd(BY)}  ${seed}  ${took}  ${problem ?? mutant.invariant}`;
}
