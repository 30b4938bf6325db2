/**
 * The layers of tests that hunt a planted bug, one after the other until one catches it: seeds of the core simulator,
 * seeds of whole hosts, then the tests that the bug names. Bugs marked `system` are hunted only by seeds of the whole
 * system, and for those marked `objects` that simulator takes the place of the other two.
 */
import { join } from "node:path";
import { AssertionError } from "../../shared/assert.js";
import { type ChildOptions, runProgram } from "../kit/child.js";
import { HANG_MS } from "../kit/wait.js";
import { compiledName, copyTree, type Trees } from "./build.js";
import type { Mutant, Simulator } from "./mutant.js";
import { reachOf } from "./reach.js";
import { firstFailure, gateRun, huntingRun, namedRun, PROGRAMS, type SeedRun } from "./seed-runs.js";

/** A mutant may loop for ever, so a run that prints nothing for this long is ended. */
const STALL_MS = 240_000;
/**
 * A slow machine is silent too. So a stall catches a bug only if the same work without the bug, run right afterwards,
 * is never silent for this share of the time.
 */
const CONTROL_SHARE = 1 / 4;
/**
 * For these files 2,000 seeds of the core simulator test more than 60 seeds of hosts, so the layer `hosts` is skipped.
 */
const CORE = /^nodehost\/raft\//;

export type LayerName = Simulator | "tests";

export interface Catch {
  readonly layer: LayerName;
  /** The violated invariant, the problem, or the test file with the first failed test. */
  readonly by: string;
  /** The seed that caught the bug; 0 for tests. */
  readonly seed: number;
}

export interface Limits {
  readonly seeds: number;
  readonly steps: number;
  /** Begins with the tests that a bug names, which take seconds where a simulation that misses it takes minutes. */
  readonly testsFirst?: boolean;
  /** Uses only the seeds that the gate runs. */
  readonly gate?: boolean;
  /** Default: `STALL_MS`. */
  readonly stallMs?: number;
  /** Aborting ends the running hunt; its result is then meaningless. */
  readonly signal?: AbortSignal;
}

export class Layers {
  readonly #trees: Trees;
  readonly #limits: Limits;
  readonly #reach: Readonly<Record<"simulation" | "hosts", ReadonlySet<string>>>;
  /** Tests that pass without a mutation; each is checked once. */
  readonly #baselines = new Map<string, Promise<void>>();
  #base: Promise<string> | undefined;

  constructor(trees: Trees, limits: Limits) {
    this.#trees = trees;
    this.#limits = limits;
    const { compiled } = trees;
    this.#reach = { simulation: reachOf(compiled, PROGRAMS.simulation), hosts: reachOf(compiled, PROGRAMS.hosts) };
  }

  /** The layers that run the mutant's file. */
  of(mutant: Mutant): readonly LayerName[] {
    const file = compiledName(mutant.file);
    if (mutant.unseen !== undefined || (mutant.assertion !== undefined && mutant.tests !== undefined)) return ["tests"];
    if (mutant.system === true) return ["system"];
    const names: LayerName[] = [];
    if (mutant.objects === true) names.push("objects");
    else {
      if (this.#reach.simulation.has(file)) names.push("simulation");
      if (this.#reach.hosts.has(file) && !CORE.test(file)) names.push("hosts");
    }
    if ((mutant.tests ?? []).length === 0) return names;
    return this.#limits.testsFirst === true ? ["tests", ...names] : [...names, "tests"];
  }

  /** `folder` contains the changed tree. */
  async hunt(mutant: Mutant, folder: string): Promise<Catch | undefined> {
    const named = this.#limits.gate === true ? namedRun(mutant) : undefined;
    let caught = named && (await this.#simulate(named, mutant, folder));
    for (const layer of this.of(mutant)) {
      if (layer === "tests") caught ??= await this.#runTests(mutant, folder);
      else caught ??= await this.#simulate(this.#runOf(layer, mutant), mutant, folder);
    }
    return caught;
  }

  #runOf(simulator: Simulator, mutant: Mutant): SeedRun {
    const { gate, seeds: count, steps } = this.#limits;
    if (gate === true) return gateRun(simulator);
    return { ...huntingRun(simulator, mutant), ...(simulator === "simulation" && { count, steps }) };
  }

  async #simulate(run: SeedRun, mutant: Mutant, folder: string): Promise<Catch | undefined> {
    const failed = await firstFailure(run, folder, this.#options());
    if (failed === undefined) return undefined;
    const { seed, by, first, detail, isStalled } = failed;
    checkPlanted(detail);
    if (isStalled) {
      const alone = { ...run, first: seed, count: 1 };
      const control = await firstFailure(alone, this.#trees.compiled, this.#options(CONTROL_SHARE));
      if (control !== undefined) throw undecided(`seed ${seed} of ${run.simulator}`);
    }
    return { layer: run.simulator, by: byAssertion(mutant, first) ?? by, seed };
  }

  async #runTests(mutant: Mutant, folder: string): Promise<Catch | undefined> {
    for (const test of mutant.tests ?? []) {
      await this.#checkBaseline(test);
      const argsIn = (tree: string): string[] => ["--test-reporter=tap", join(tree, compiledName(test))];
      const { code, lines } = await runProgram(argsIn(folder), this.#options());
      if (code === 0) continue;
      checkPlanted(lines.join("\n"));
      const failed = lines.map((line) => /^\s*not ok \d+ - (.*)$/.exec(line)?.[1]).find((name) => name !== undefined);
      if (code === "hangs" && failed === undefined) {
        const control = await runProgram(argsIn(this.#trees.compiled), this.#options(CONTROL_SHARE));
        if (control.code !== 0) throw undecided(test);
      }
      const [, first = ""] = lines.join("\n").split(/^\s*not ok \d+ - /m);
      return { layer: "tests", by: byAssertion(mutant, first) ?? `${test}: ${failed ?? code}`, seed: 0 };
    }
    return undefined;
  }

  #options(share = 1): ChildOptions {
    const { stallMs = STALL_MS, signal } = this.#limits;
    return { cwd: this.#trees.root, stallMs: stallMs * share, signal };
  }

  /** Makes sure that a test passes without the mutation, because otherwise its failure would prove nothing. */
  #checkBaseline(test: string): Promise<void> {
    let baseline = this.#baselines.get(test);
    if (baseline === undefined) {
      baseline = this.#passesUnmutated(test);
      this.#baselines.set(test, baseline);
    }
    return baseline;
  }

  async #passesUnmutated(test: string): Promise<void> {
    this.#base ??= copyTree("unmutated", this.#trees);
    const args = [join(await this.#base, compiledName(test))];
    const { code, lines } = await runProgram(args, { ...this.#options(), stallMs: HANG_MS });
    if (code !== 0) throw new Error(`${test} fails without any mutation:\n${lines.slice(-30).join("\n")}`);
  }
}

/** Returns undefined for a bug that names no assertion. Throws if `failure` is not the assertion that it names. */
export function byAssertion({ assertion }: Mutant, failure: string): string | undefined {
  if (assertion === undefined) return undefined;
  if (failure.includes(new AssertionError(assertion).message)) return "its assertion";
  throw new Error(`the assertion "${assertion}" does not stop it, but: ${failure.slice(0, 1_000)}`);
}

function undecided(what: string): Error {
  return new Error(`${what} stalls, but is slow or fails without the bug too; hunt it again on an idle machine`);
}

/** A mutation must produce code that runs; a reference or syntax error is a mistake in the bank. */
function checkPlanted(text: string): void {
  const broken = /\b(ReferenceError|SyntaxError): .*/.exec(text);
  if (broken !== null) throw new Error(`the mutated code does not run: ${broken[0]}`);
}
