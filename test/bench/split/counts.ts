/** Compares the writes of automatic shards with those of fixed numbers. All deployments run, and take short turns. */
import assert from "node:assert/strict";
import { drumline } from "../accounts/drumline-servers.js";
import { meanRatio } from "../accounts/paired.js";
import { aligned, shown } from "../accounts/report.js";
import { type Row, type RunOptions, withSystems } from "../accounts/run.js";
import { ROOT } from "../programs.js";

interface CountOptions extends Pick<RunOptions, "rounds" | "warmupMs" | "under" | "note"> {
  readonly counts: readonly number[];
}

const ROW: Row = { id: "writes-256", operation: "write", callers: 256 };
const TURN_MS = 500;

/** Resolves to a table. Rejects if a call fails, or if a sum is wrong. */
export function compareCounts({ counts, rounds, warmupMs, under, note }: CountOptions): Promise<string> {
  const systems = (["auto", ...counts] as const).map((shards) => drumline(`${shards}`, ROOT, shards));
  return withSystems({ systems, under, note }, async (running) => {
    note(`shards ${running.map(({ name }) => name).join(", ")}`);
    const sides = running.map((system) => ({ system, rates: [] as number[] }));
    for (let round = -Math.ceil(warmupMs / TURN_MS); round < rounds; round++) {
      for (const { system, rates } of round % 2 === 0 ? sides : sides.toReversed()) {
        const { calls, failed, tookMs } = await system.load(ROW, TURN_MS);
        assert.equal(failed, 0, `calls have failed with shards ${system.name}`);
        if (round >= 0) rates.push((1_000 * calls) / tookMs);
      }
    }
    for (const system of running) await system.check();
    const auto = sides[0]?.rates ?? [];
    const lines = sides.map(({ system, rates }) => {
      const { ratio, error } = meanRatio([rates.map((rate, at) => (auto[at] ?? 0) / rate)]);
      const mean = rates.reduce((sum, rate) => sum + rate, 0) / rates.length;
      return [system.name, shown(mean), ...(rates === auto ? ["", ""] : [ratio.toFixed(3), `± ${error.toFixed(3)}`])];
    });
    const title = `three hosts, ${ROW.callers} callers [goal: auto has 0.9 of the best]`;
    return `${title}\n${aligned([["shards", "writes/s", "auto to this", "error"], ...lines])}`;
  });
}
