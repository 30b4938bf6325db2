/** The shared part of the system simulator's command lines. */
import { type ClusterSimulator, clusterMain } from "../seeds/cluster-command.js";
import type { ClusterRun, ClusterSpec } from "../seeds/cluster-shrink.js";
import { FAULTS, type SystemOptions } from "./options.js";
import { type SystemResult, systemRun } from "./seeded-run.js";

async function run({ seed, steps, faults }: ClusterSpec, given: Partial<SystemOptions>): Promise<ClusterRun> {
  const chosen = faults === undefined ? {} : { faults: FAULTS.filter((fault) => faults.includes(fault)) };
  const result = await systemRun(seed, { ...given, events: steps, ...chosen });
  const { problem, options, acknowledged, changes, requests, virtualMs } = result;
  const splits = options.keyspace === undefined ? "" : `, ${result.splits} splits, ${result.abortedSplits} aborted`;
  const sizes = options.sizes === undefined ? "" : ", with sizes";
  const witnesses = options.witnessShare === undefined ? "" : ", with witnesses";
  const done = `${acknowledged} appends, ${changes} membership changes, ${requests} requests${splits}${sizes}${witnesses}${lastingText(result)}`;
  return {
    problems: problem === "" ? [] : [problem],
    trace: result.trace,
    summary: `${result.events} events, ${Math.round(virtualMs / 1000)} s, ${done}`,
    faults: options.faults,
    log: result.log,
  };
}

function lastingText({ lasting }: SystemResult): string {
  if (lasting === undefined) return "";
  const faults = [...lasting.faults].map(([number, { kind }]) => `${kind} ${number}`).join(", ");
  const { promised, shards, took } = lasting;
  return `; lasting: ${faults}; ${promised} of ${shards} shards promised, at strength after ${took.toFixed(1)} × downAfter`;
}

/** Resolves to the exit code. `optionsOf` gives what is not drawn from the seed. */
export function systemMain(
  name: ClusterSimulator["name"],
  about: string,
  optionsOf: (seed: number) => Partial<SystemOptions> = () => ({}),
  events = 10_000,
) {
  const steps = { unit: "events", normal: events };
  return clusterMain({ name, about, faults: FAULTS, steps, run: (spec) => run(spec, optionsOf(spec.seed)) });
}
