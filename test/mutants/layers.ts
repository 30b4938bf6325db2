/**
 * The layers of tests that hunt a planted bug, one after the other until one catches it: seeds of the core simulator,
 * seeds of whole hosts, then the tests that the bug names. Bugs marked `system` are hunted only by seeds of the whole
 * system, and for those marked `objects` that simulator takes the place of the other two.
 */
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import { type Ended, runProgram } from "../kit/child.js";
import type { SeedLine } from "../kit/seeds/cluster-command.js";
import { HANG_MS } from "../kit/wait.js";
import type { RunResult } from "../sim/simulate.js";
import { compiledName, copyTree, type Trees } from "./build.js";
import type { Mutant } from "./mutant.js";
import { reachOf } from "./reach.js";

/** A mutant may loop for ever; without a result for this long it counts as caught. Long, because machines are busy. */
const STALL_MS = 120_000;
const HOST_SEEDS = 60;
const HOST_VIRTUAL_MS = 4_000;
const SIMULATION = "test/sim/worker.js";
const HOSTS = "test/hosts/main.js";
const OBJECTS = "test/hosts/objects-main.js";
const OBJECT_SEEDS = 30;
const SYSTEM = "test/system-sim/main.js";
const SYSTEM_SEEDS = 40;
/**
 * For these files 2,000 seeds of the core simulator test more than 60 seeds of hosts, so the layer `hosts` is skipped.
 */
const CORE = /^nodehost\/raft\//;

export type LayerName = "simulation" | "hosts" | "objects" | "system" | "tests";

export interface Catch {
  readonly layer: LayerName;
  /** The violated invariant, the problem, or the test file with the first failed test. */
  readonly by: string;
  /** Number of seeds run in the layer that caught the bug; 0 for tests. */
  readonly seeds: number;
}

export interface Limits {
  readonly seeds: number;
  readonly steps: number;
  /** Begins with the tests that a bug names, which take seconds where a simulation that misses it takes minutes. */
  readonly testsFirst?: boolean;
  /** Aborting ends the running hunt; its result is then meaningless. */
  readonly signal?: AbortSignal;
}

export class Layers {
  readonly #trees: Trees;
  readonly #limits: Limits;
  readonly #reach: Readonly<Record<"simulation" | "hosts", ReadonlySet<string>>>;
  /** Tests that pass without a mutation; each is checked once. */
  readonly #sound = new Map<string, Promise<void>>();
  #base: Promise<string> | undefined;

  constructor(trees: Trees, limits: Limits) {
    this.#trees = trees;
    this.#limits = limits;
    const { compiled } = trees;
    this.#reach = { simulation: reachOf(compiled, SIMULATION), hosts: reachOf(compiled, HOSTS) };
  }

  /** The layers that run the mutant's file. */
  of(mutant: Mutant): readonly LayerName[] {
    const file = compiledName(mutant.file);
    if (mutant.unseen !== undefined) return ["tests"];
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
    const hostFlags = ["--seeds", `${HOST_SEEDS}`, "--steps", `${HOST_VIRTUAL_MS}`, "--sessions", "2"];
    const faultFlags = mutant.faults === undefined ? [] : ["--faults", mutant.faults];
    const hunters = {
      simulation: () => this.#simulate(folder),
      hosts: () => this.#runHosts("hosts", [join(folder, HOSTS), ...hostFlags]),
      objects: () => this.#runHosts("objects", [join(folder, OBJECTS), "--seeds", `${OBJECT_SEEDS}`, ...faultFlags]),
      system: () => this.#runSystem(folder),
      tests: () => this.#runTests(mutant.tests ?? [], folder),
    };
    for (const layer of this.of(mutant)) {
      const caught = await hunters[layer]();
      if (caught !== undefined) return caught;
    }
    return undefined;
  }

  async #simulate(folder: string): Promise<Catch | undefined> {
    const url = pathToFileURL(join(folder, "test/sim/jobs.js")).href;
    const jobs: typeof import("../sim/jobs.js") = await import(url);
    const { seeds: count, steps, signal = new AbortController().signal } = this.#limits;
    const stalled = new AbortController();
    const either = AbortSignal.any([stalled.signal, signal]);
    let seeds = 0;
    const failures: RunResult[] = [];
    const watch = setTimeout(() => stalled.abort(), STALL_MS);
    const range = { firstSeed: 1, seeds: count, steps, workers: 1, stopAtFailure: true, signal: either };
    await jobs.runSeeds(range, (result) => {
      seeds += 1;
      if (!result.ok) failures.push(result);
      watch.refresh();
    });
    clearTimeout(watch);
    if (stalled.signal.aborted) return { layer: "simulation", by: "hangs", seeds: seeds + 1 };
    const [failed] = failures;
    if (failed === undefined) return undefined;
    checkPlanted(failed.why);
    return { layer: "simulation", by: failed.invariant, seeds };
  }

  async #runHosts(layer: "hosts" | "objects", args: readonly string[]): Promise<Catch | undefined> {
    const { code, lines, errors } = await this.#run([...args, "--stop", "--json"]);
    if (code === 0) return undefined;
    checkPlanted(errors);
    const last = lines.at(-1) ?? "";
    const seeds = lines.filter((line) => line.startsWith('{"seed":')).length;
    if (code === "hangs") return { layer, by: "hangs", seeds: seeds + 1 };
    if (!last.startsWith('{"seed":')) return { layer, by: "crash", seeds: seeds + 1 };
    const { problems }: { problems: readonly string[] } = JSON.parse(last);
    return { layer, by: (problems[0] ?? "").replace(/\n.*/s, "").slice(0, 80), seeds };
  }

  async #runSystem(folder: string): Promise<Catch | undefined> {
    const { code, lines, errors } = await this.#run([
      join(folder, SYSTEM),
      "--seeds",
      `${SYSTEM_SEEDS}`,
      "--stop",
      "--json",
    ]);
    if (code === 0) return undefined;
    checkPlanted(errors);
    const results = lines.filter((line) => line.startsWith('{"seed":'));
    if (code === "hangs") return { layer: "system", by: "hangs", seeds: results.length + 1 };
    const { problems = [] }: Partial<SeedLine> = JSON.parse(results.at(-1) ?? "{}");
    const id = /^[A-Z]\d+/.exec(problems[0] ?? "")?.[0];
    return { layer: "system", by: id ?? "crash", seeds: results.length };
  }

  async #runTests(tests: readonly string[], folder: string): Promise<Catch | undefined> {
    for (const test of tests) {
      await this.#checkSound(test);
      const { code, lines } = await this.#run(["--test-reporter=tap", join(folder, compiledName(test))]);
      if (code === 0) continue;
      checkPlanted(lines.join("\n"));
      const failed = lines.map((line) => /^\s*not ok \d+ - (.*)$/.exec(line)?.[1]).find((name) => name !== undefined);
      return { layer: "tests", by: `${test}: ${failed ?? code}`, seeds: 0 };
    }
    return undefined;
  }

  #run(args: readonly string[], stallMs = STALL_MS): Promise<Ended> {
    return runProgram(args, { cwd: this.#trees.root, stallMs, signal: this.#limits.signal });
  }

  /** Makes sure that a test passes without the mutation, because otherwise its failure would prove nothing. */
  #checkSound(test: string): Promise<void> {
    let sound = this.#sound.get(test);
    if (sound === undefined) {
      sound = this.#passesUnmutated(test);
      this.#sound.set(test, sound);
    }
    return sound;
  }

  async #passesUnmutated(test: string): Promise<void> {
    this.#base ??= copyTree("unmutated", this.#trees);
    const { code, lines } = await this.#run([join(await this.#base, compiledName(test))], HANG_MS);
    if (code !== 0) throw new Error(`${test} fails without any mutation:\n${lines.slice(-30).join("\n")}`);
  }
}

/** A mutation must produce code that runs; a reference or syntax error is a mistake in the bank. */
function checkPlanted(text: string): void {
  const broken = /\b(ReferenceError|SyntaxError): .*/.exec(text);
  if (broken !== null) throw new Error(`the mutated code does not run: ${broken[0]}`);
}
