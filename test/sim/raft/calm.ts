/**
 * The options of a run without faults and without clients: three voters, generous limits, a healthy disk and network.
 * Shrunk failures and regression files store only what differs from these options. They derive from the drawn options,
 * so an option added later is off (0 or false) in old files unless `CALM` names another value.
 */
import { drawOptions, type SimOptions } from "./options.js";

/** Options whose calm value is not 0 or false. */
const CALM: Partial<SimOptions> = {
  voters: 3,
  electionTimeoutMs: 150,
  heartbeatIntervalMs: 30,
  preVote: true,
  checkQuorum: true,
  inflightBytesMax: 1_000_000,
  inflightMessagesMax: 256,
  replicateBytesMax: 65_536,
  cacheBytesMax: 1_000_000,
  snapshotEvery: 1_000_000_000,
  compactionOverhead: 100,
  batchMax: 1,
  sessionsMax: 64,
  sessionResultsMax: 8,
  sessionRetryMs: 300,
  requestTimeoutMs: 1000,
  groupCommit: true,
  segmentBytes: 64 * 4096,
  segmentGrowth: 2,
  sealAfterMs: 10,
  writeDeadlineMs: 1500,
  promotionLagEntriesMax: 1_000_000_000,
};

export function calmOptions(seed: number, steps: number): SimOptions {
  const drawn = drawOptions(seed, steps);
  const off: Record<string, unknown> = {};
  for (const [name, value] of Object.entries(drawn)) off[name] = typeof value === "number" ? 0 : false;
  return { ...drawn, ...off, ...CALM, seed, steps };
}

/**
 * The options that differ from the calm ones, enough to reproduce the run. Contains `seed` if another seed drew the
 * schedule.
 */
export function activeOptions(options: SimOptions, seed = options.seed): Partial<SimOptions> {
  const calm = new Map<string, unknown>(Object.entries(calmOptions(seed, options.steps)));
  return Object.fromEntries(Object.entries(options).filter(([name, value]) => calm.get(name) !== value));
}

/**
 * Checks names and types of options from a command line or a file. `seed` is allowed; it changes only the schedule.
 * Throws RangeError.
 */
export function checkOverrides(pairs: Iterable<readonly [string, unknown]>): Partial<SimOptions> {
  const known = new Map<string, unknown>(Object.entries(calmOptions(1, 1)));
  const overrides: Record<string, unknown> = {};
  for (const [name, value] of pairs) {
    const like = known.get(name);
    if (like === undefined) throw new RangeError(`no option ${name}, expected one of: ${[...known.keys()].join(" ")}`);
    if (typeof value !== typeof like || Number.isNaN(value)) {
      throw new RangeError(`option ${name}: got ${String(value)}, expected a ${typeof like}`);
    }
    overrides[name] = value;
  }
  return overrides;
}
