/**
 * Finds the hosts from which a ShardRegistry may stream the registry (the list of the deployment's hosts and shards),
 * and so decides which deployment a client talks to. The seeds are the host addresses that the application has
 * configured. Hosts are asked concurrently, so the waits for silent hosts do not add up.
 *
 * Invariants:
 * - The client starts with the deployment that most of the answering seeds report. A host that reports no deployment is
 *   accepted.
 * - The client switches to another deployment only if no host of its current deployment answers, and a majority of all
 *   seeds report the same new deployment.
 */

import { pause } from "../../env/env.js";
import type { ClientEnv } from "../../env/plain-env.js";
import { isOpError, OpError } from "../../errors.js";
import { shuffled } from "./host-ranking.js";
import { HEALTHY_RESPONSE_MAX_MS } from "./timing.js";

/**
 * How many hosts are asked concurrently. This limit does not apply to the seeds (the configured addresses), which are
 * all asked together.
 */
const GROUP_HOSTS = 16;

/** The callbacks with which a `HostFinder` asks hosts for their deployment, and reports what it finds. */
export interface HostFinderOptions {
  readonly env: ClientEnv;
  /**
   * Resolves to the deployment id of a host, or to 0 if the host reports no deployment. Rejects if the host does not
   * answer.
   */
  ask(address: string): Promise<number>;
  /** The addresses in the registry. */
  known(): readonly string[];
  onError(error: OpError): void;
  /** Called when the deployment is chosen. `isMove` is true if the client has switched from another deployment. */
  onDeployment(deploymentId: number, isMove: boolean): void;
  warn(text: string): void;
}

/** The deployment id that each host has reported, by the host's address, in the order of the answers. */
type Answers = Map<string, number>;

/** Finds hosts that answer and belong to the client's deployment, starting with the configured addresses (seeds). */
export class HostFinder {
  readonly #seeds: readonly string[];
  readonly #options: HostFinderOptions;
  /**
   * The hosts that have already caused a warning because they belong to another deployment. Maps each host's address to
   * its deployment id.
   */
  readonly #warned: Answers = new Map();
  #deploymentId = 0;

  constructor(seeds: readonly string[], options: HostFinderOptions) {
    this.#seeds = [...new Set(seeds)];
    this.#options = options;
  }

  /** The id of the client's deployment, or 0 while no host has reported a deployment. */
  get deploymentId(): number {
    return this.#deploymentId;
  }

  /**
   * True if the client may use a host that reports this deployment id. If the client has no deployment yet, it adopts
   * `deploymentId`.
   */
  accepts(deploymentId: number): boolean {
    if (this.#deploymentId === 0 && deploymentId !== 0) this.#take(deploymentId);
    return deploymentId === 0 || deploymentId === this.#deploymentId;
  }

  /**
   * Asks each host once for its deployment, and yields the address of each host that answers with the client's
   * deployment. The configured addresses (seeds) come first. `suspect` is a host that may be frozen. It does not count
   * as a seed, so that the other hosts need not wait for its answer.
   *
   * Two special cases apply while the client has no deployment yet:
   * - If the client knows only one seed and no other host, that seed is yielded without being asked.
   * - If the seeds report different deployments, the client takes the deployment that has a majority. Only seeds that
   *   report a deployment count. Without a majority, this method throws DL_ERR_DEPLOYMENT_MISMATCH.
   */
  async *candidates(suspect?: string): AsyncGenerator<string> {
    const seeds = this.#seeds.filter((address) => address !== suspect);
    const others = shuffled(
      this.#options.known().filter((address) => !seeds.includes(address)),
      this.#options.env.random,
    );
    if (suspect !== undefined && !others.includes(suspect)) others.unshift(suspect);
    if (this.#deploymentId === 0 && seeds.length === 1 && others.length === 0) return yield* seeds;
    const ofSeeds = this.#survey(seeds);
    if (this.#deploymentId === 0) await this.#choose(ofSeeds);
    let isAnswered = false;
    for (let survey = ofSeeds; ; survey = this.#survey(others.splice(0, GROUP_HOSTS))) {
      for await (const address of survey.addresses()) {
        if (!this.accepts(survey.answers.get(address) ?? 0)) continue;
        isAnswered = true;
        yield address;
      }
      if (others.length === 0) break;
    }
    const next = majorityOf(ofSeeds.answers, this.#seeds.length);
    if (isAnswered || next === undefined) return;
    const why = `no host of deployment ${this.#deploymentId} answers, and most seeds belong to deployment ${next}`;
    this.#options.warn(`The client moves to another deployment, as after a restore: ${why}`);
    this.#take(next);
    for (const [address, deploymentId] of ofSeeds.answers) if (deploymentId === next) yield address;
  }

  async #choose(survey: Survey): Promise<void> {
    const { answers } = survey;
    await survey.until(() => answers.size > 0);
    const done = new AbortController();
    const isDecided = (): boolean => majorityOf(answers, this.#seeds.length) !== undefined;
    // After the first answer, wait only briefly for a majority. Seeds that answer later take no part in the choice of
    // the deployment.
    await Promise.race([
      survey.until(isDecided),
      pause(this.#options.env.timers, HEALTHY_RESPONSE_MAX_MS, done.signal),
    ]);
    done.abort();
    const named = [...answers].filter(([, deploymentId]) => deploymentId !== 0);
    if (named.length === 0) return;
    const chosen = majorityOf(answers, named.length);
    if (chosen === undefined) {
      const list = named.map(([address, deploymentId]) => `${address} belongs to deployment ${deploymentId}`);
      throw new OpError(
        "DL_ERR_DEPLOYMENT_MISMATCH",
        `${list.sort().join(", ")}: all addresses must be hosts of one deployment`,
      );
    }
    this.#take(chosen);
    for (const [address, deploymentId] of named) this.#warnOfOtherDeployment(address, deploymentId);
  }

  #survey(addresses: readonly string[]): Survey {
    // The client's registry streams its data from the first host that answers. Asking in random order therefore spreads
    // the clients over the hosts.
    return new Survey(shuffled(addresses, this.#options.env.random), async (address) => {
      try {
        const deploymentId = await this.#options.ask(address);
        this.#warnOfOtherDeployment(address, deploymentId);
        return deploymentId;
      } catch (error) {
        this.#options.onError(isOpError(error) ? error : new OpError("DL_ERR_MALFORMED", address, { cause: error }));
        return undefined;
      }
    });
  }

  #take(deploymentId: number): void {
    const isMove = this.#deploymentId !== 0;
    this.#deploymentId = deploymentId;
    this.#options.onDeployment(deploymentId, isMove);
  }

  #warnOfOtherDeployment(address: string, deploymentId: number): void {
    const own = this.#deploymentId;
    if (own === 0 || deploymentId === 0 || deploymentId === own || this.#warned.get(address) === deploymentId) return;
    this.#warned.set(address, deploymentId);
    const what = `it belongs to deployment ${deploymentId}, and the client talks to deployment ${own}`;
    this.#options.warn(`The client does not use ${address}: ${what}. Was that machine reinstalled?`);
  }
}

/** One concurrent request to several hosts, and their answers so far. */
class Survey {
  readonly answers: Answers = new Map();
  #open: number;
  #waiting: (() => void)[] = [];

  /** `ask` resolves to undefined if the host does not answer. */
  constructor(addresses: readonly string[], ask: (address: string) => Promise<number | undefined>) {
    this.#open = addresses.length;
    for (const address of addresses) {
      void ask(address).then((deploymentId) => {
        if (deploymentId !== undefined) this.answers.set(address, deploymentId);
        this.#open -= 1;
        for (const wake of this.#waiting.splice(0)) wake();
      });
    }
  }

  /** Resolves when `isMet` returns true, or when no more answers can come. */
  async until(isMet: () => boolean): Promise<void> {
    while (this.#open > 0 && !isMet()) await new Promise<void>((wake) => this.#waiting.push(wake));
  }

  /** Yields each host as soon as it has answered. */
  async *addresses(): AsyncGenerator<string> {
    for (let i = 0; ; i++) {
      await this.until(() => this.answers.size > i);
      const address = [...this.answers.keys()][i];
      if (address === undefined) return;
      yield address;
    }
  }
}

/** Returns the deployment id that more than half of `count` hosts have reported, if there is such an id. */
function majorityOf(answers: Answers, count: number): number | undefined {
  const named = [...answers.values()].filter((deploymentId) => deploymentId !== 0);
  return named.find((deploymentId) => 2 * named.filter((other) => other === deploymentId).length > count);
}
