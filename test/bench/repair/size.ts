/** One deployment of a given size, in the units of the command line and in a directory of its own. */
import { mkdtemp } from "node:fs/promises";
import { join } from "node:path";
import { removeUnlessCrashed } from "../crashes.js";
import { type Disturbance, measure } from "./run.js";

export const FULL_SIZE = { hosts: 5, shards: 64, megabytes: 10, downAfter: 5, writes: 128, seconds: 10 };

export async function measureOnce<Figures>(
  disturb: Disturbance<Figures>,
  size: typeof FULL_SIZE,
  under: string,
  note: (text: string) => void,
): Promise<Figures> {
  const directory = await mkdtemp(join(under, "drumline-bench-repair-"));
  try {
    const bench = {
      hosts: size.hosts,
      shards: size.shards,
      bytesPerShard: 1e6 * size.megabytes,
      downAfterMs: 1_000 * size.downAfter,
      writesPerSecond: size.writes,
      quietMs: 1_000 * size.seconds,
      directory,
      note,
    };
    return await measure(bench, disturb);
  } finally {
    removeUnlessCrashed(directory);
  }
}
