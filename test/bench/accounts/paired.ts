/**
 * Compares two systems on a machine whose speed drifts. Both stay warm and take short turns, so the drift cancels out
 * in their ratio. See "Judging a change" in test/bench/README.md.
 */
import assert from "node:assert/strict";
import { aligned, shown } from "./report.js";
import { type Row, type Running, type RunOptions, withSystems } from "./run.js";
import type { System } from "./servers.js";

export interface PairedOptions extends Pick<RunOptions, "rows" | "under" | "note"> {
  readonly base: System;
  readonly changed: System;
  /** Times that both systems are started again. */
  readonly repetitions: number;
  /** For each row and repetition; at least two. */
  readonly blocks: number;
  readonly turnMs: number;
  /** Load for each system before a row. The first row gets twice as much. */
  readonly warmupMs: number;
}

const FIGURES = { perSecond: "calls/s", serverUs: "server µs", clientUs: "client µs" } as const;
type Figure = keyof typeof FIGURES;
type Figures = Readonly<Record<Figure, number>>;

/** The figures of the base and of the changed system in one block. */
type Block = readonly [base: Figures, changed: Figures];

/** By row, the blocks of each repetition. */
export type PairedResults = Map<string, Block[][]>;

/** Turns of each system in one block. */
const TURNS = 12;
const WARMUP_TURN_MS = 1_000;

/** Rejects if a call fails, or if the sum of a system is wrong after a row. */
export async function runPaired(options: PairedOptions): Promise<PairedResults> {
  const { base, changed, rows, note } = options;
  const results: PairedResults = new Map(rows.map(({ id }) => [id, []]));
  for (let repetition = 0; repetition < options.repetitions; repetition++) {
    const placed = <T>(pair: readonly T[]): readonly T[] => (repetition % 2 === 0 ? pair : pair.toReversed());
    await withSystems({ ...options, systems: placed([base, changed]) }, async (systems) => {
      for (const row of rows) {
        note(`${row.id}, repetition ${repetition + 1} of ${options.repetitions}`);
        await warmUp(systems, row, (row === rows[0] ? 2 : 1) * options.warmupMs);
        const blocks: Block[] = [];
        while (blocks.length < options.blocks) {
          const [ofBase, ofChanged] = placed(await runBlock(systems, row, options.turnMs));
          blocks.push([ofBase ?? assert.fail(), ofChanged ?? assert.fail()]);
        }
        for (const system of systems) await system.check();
        results.get(row.id)?.push(blocks);
      }
    });
  }
  return results;
}

async function warmUp(systems: readonly Running[], row: Row, forMs: number): Promise<void> {
  for (const { name, servers } of systems) assert.ok(await servers.offer(row.operation), `${name} lacks ${row.id}`);
  for (let leftMs = forMs; leftMs > 0; leftMs -= WARMUP_TURN_MS) {
    for (const system of systems) await system.load(row, Math.min(leftMs, WARMUP_TURN_MS));
  }
}

/** CPU time is read for the whole block, so work that a system puts off into its pauses counts too. */
async function runBlock(systems: readonly Running[], row: Row, turnMs: number): Promise<Figures[]> {
  const sides = systems.map((system) => ({ system, before: system.cpuMs(), calls: 0, tookMs: 0 }));
  for (let turn = 0; turn < TURNS; turn++) {
    for (const side of sides) {
      const { calls, failed, tookMs } = await side.system.load(row, turnMs);
      assert.equal(failed, 0, `calls of ${side.system.name} have failed in ${row.id}`);
      side.calls += calls;
      side.tookMs += tookMs;
    }
  }
  return sides.map(({ system, before, calls, tookMs }) => {
    const after = system.cpuMs();
    return {
      perSecond: (1000 * calls) / tookMs,
      serverUs: (1000 * (after.servers - before.servers)) / calls,
      clientUs: (1000 * (after.client - before.client)) / calls,
    };
  });
}

export const mean = (values: readonly number[]): number =>
  values.reduce((sum, value) => sum + value, 0) / values.length;

function standardError(values: readonly number[]): number {
  if (values.length < 2) return 0;
  const middle = mean(values);
  return Math.sqrt(mean(values.map((value) => (value - middle) ** 2)) / (values.length - 1));
}

/**
 * The geometric mean of the ratios of all blocks, with its standard error. The blocks of one repetition share the luck
 * of their processes, so more of them cannot bring the error below that between repetitions.
 */
export function meanRatio(repetitions: readonly (readonly number[])[]): { ratio: number; error: number } {
  const logs = repetitions.map((ratios) => ratios.map(Math.log));
  const ratio = Math.exp(mean(logs.flat()));
  return { ratio, error: ratio * Math.max(standardError(logs.flat()), standardError(logs.map(mean))) };
}

export function pairedTable(results: PairedResults): string {
  const lines = [["row", "figure", "other build", "this build", "ratio", "error"]];
  for (const [id, repetitions] of results) {
    for (const [figure, title] of Object.entries(FIGURES) as [Figure, string][]) {
      const means = ([0, 1] as const).map((side) => mean(repetitions.flat().map((block) => block[side][figure])));
      // Only Linux tells the CPU time.
      if (means.includes(0)) continue;
      const ratios = repetitions.map((blocks) => blocks.map(([base, changed]) => changed[figure] / base[figure]));
      const { ratio, error } = meanRatio(ratios);
      lines.push([id, title, ...means.map(shown), ratio.toFixed(3), `± ${error.toFixed(3)}`]);
    }
  }
  return aligned(lines);
}
