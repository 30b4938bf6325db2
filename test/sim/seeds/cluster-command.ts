/**
 * The command line that the simulators of whole hosts share (`npm run sim -- hosts …`, `npm run sim -- system …`). It
 * has the same flags as that of the Raft core (test/sim/raft/main.ts).
 */
import { InvalidArgumentError } from "commander";
import { command, positive, read, whole } from "../../command.js";
import { type ClusterRun, type ClusterSpec, shrinkCluster } from "./cluster-shrink.js";
import { drawLog } from "./log-diagram.js";

export interface ClusterSimulator {
  readonly name:
    | "hosts"
    | "objects"
    | "system"
    | `system-${"splits" | "machine-splits" | "lasting" | "moves" | "load" | "ordinary" | "overload"}`
    | "balance";
  readonly about: string;
  readonly faults: readonly string[];
  /** Length of a run with faults. */
  readonly steps: { readonly unit: string; readonly normal: number };
  /** Number of clients with sessions, if it can be chosen. */
  readonly sessions?: number;
  run(spec: ClusterSpec): Promise<ClusterRun>;
  /** Printed after the last seed. */
  totals?(): string;
}

/** A line of the output with --json; there is one per seed. */
export interface SeedLine {
  readonly seed: number;
  readonly problems: readonly string[];
  readonly trace: string;
}

interface Flags {
  readonly seed?: number;
  readonly seeds?: number;
  readonly firstSeed: number;
  readonly steps: number;
  readonly faults?: readonly string[];
  readonly sessions?: number;
  readonly trace: boolean;
  readonly shrink: boolean;
  readonly stop: boolean;
  readonly json: boolean;
}

const SHRINK_RUNS_MAX = 60;

/** Returns the exit code: 0 if nothing failed, 1 after a violation. */
export async function clusterMain(simulator: ClusterSimulator): Promise<number> {
  const flags = flagsOf(simulator);
  const { steps, faults, sessions, json } = flags;
  const [first, count] = flags.seed === undefined ? [flags.firstSeed, flags.seeds ?? 0] : [flags.seed, 1];
  let failed = 0;
  for (let seed = first; seed < first + count; seed++) {
    const spec: ClusterSpec = { seed, steps, ...(faults && { faults }), ...(sessions !== undefined && { sessions }) };
    const startedMs = performance.now();
    const result = await simulator.run(spec);
    const { problems, trace, summary, log } = result;
    if (json) say(JSON.stringify({ seed, problems, trace } satisfies SeedLine));
    else {
      const tookMs = Math.round(performance.now() - startedMs);
      if (problems.length > 0) say(explained(result));
      else if (flags.trace) say(log.join("\n"));
      say(`seed ${seed}: ${summary}, trace ${trace}, ${tookMs} ms: ${problems.length === 0 ? "ok" : "FAILED"}`);
    }
    if (problems.length === 0) continue;
    failed += 1;
    if (!json) say(`again: ${commandOf(simulator, spec)}`);
    if (flags.shrink) say(await shrunk(simulator, spec, result));
    if (flags.stop) break;
  }
  if (!json && simulator.totals !== undefined) say(simulator.totals());
  if (!json && count > 1) say(`${count - failed} passed, ${failed} failed`);
  return failed === 0 ? 0 : 1;
}

function flagsOf({ name, about, faults, steps, sessions }: ClusterSimulator): Flags {
  const known = (text: string): readonly string[] => {
    const unknown = text.split(",").filter((fault) => !faults.includes(fault));
    if (unknown.length > 0) throw new InvalidArgumentError(`No fault is called ${unknown.join(", ")}.`);
    return text.split(",");
  };
  const defined = command(`sim -- ${name}`, `${about}; exit code 1 if a seed failed`)
    .option("--seed <n>", "one seed", whole)
    .option("--seeds <n>", "number of seeds", positive)
    .option("--first-seed <n>", "with --seeds: the first one", whole, 1)
    .option("--steps <n>", `length of a run in ${steps.unit}`, positive, steps.normal)
    .option("--faults <names>", `only these, separated by commas: ${faults.join(", ")}`, known)
    .option("--trace", "print every event of a seed that passes, too", false)
    .option("--shrink", "look for a shorter run with fewer faults that fails alike", false)
    .option("--stop", "stop at the first failure", false)
    .option("--json", "print a line of JSON per seed", false);
  if (sessions !== undefined) defined.option("--sessions <n>", "number of clients with sessions", whole, sessions);
  return read<Flags>(defined, ({ seed, seeds }) =>
    seed === undefined && seeds === undefined ? "give --seed or --seeds" : undefined,
  );
}

function explained({ problems, log }: ClusterRun): string {
  return [...log, "", ...drawLog(log), "", ...problems].join("\n");
}

/** The command that repeats a run. */
export function commandOf(
  { name, steps: length }: Pick<ClusterSimulator, "name" | "steps">,
  spec: ClusterSpec,
): string {
  const { seed, steps, faults, sessions } = spec;
  const more = [
    steps === length.normal ? "" : ` --steps ${steps}`,
    faults === undefined ? "" : ` --faults ${faults.join(",")}`,
    sessions === undefined ? "" : ` --sessions ${sessions}`,
  ];
  return `npm run sim -- ${name} --seed ${seed}${more.join("")}`;
}

async function shrunk(simulator: ClusterSimulator, spec: ClusterSpec, failed: ClusterRun): Promise<string> {
  const smaller = await shrinkCluster((next) => simulator.run(next), spec, failed, SHRINK_RUNS_MAX);
  const { steps, faults } = smaller.spec;
  const size = `${steps} ${simulator.steps.unit} with ${faults?.join(", ")}`;
  const what = `shrunk in ${smaller.runs} runs to ${size}`;
  return [explained(smaller.result), what, `again: ${commandOf(simulator, smaller.spec)}`].join("\n");
}

function say(text: string): void {
  process.stdout.write(`${text}\n`);
}
