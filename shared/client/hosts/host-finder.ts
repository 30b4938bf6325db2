/**
 * Finds the hosts from which a ShardRegistry may stream the registry (the list of the deployment's hosts and shards),
 * and so decides which deployment a client talks to. The seeds are the host addresses that the application has
 * configured. Hosts are asked concurrently, so the waits for silent hosts do not add up.
 *
 * Invariants:
 * - The client starts with the deployment that most of the answering seeds report. A host that reports no deployment is
 *   accepted.
 * - The client switches to another deployment only if no host of its current deployment answers, and a majority of all
 *   seeds report the same successor of that deployment.
 */

import { pause } from "../../env/env.js";
import type { ClientEnv } from "../../env/plain-env.js";
import { isOpError, OpError } from "../../errors.js";
import {
  type DeploymentRef,
  describeOtherDeployment,
  type KnownDeployment,
  mayBeSameDeployment,
  NO_DEPLOYMENT,
  succeedsDeployment,
} from "../../types/deployment.js";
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
  /** Resolves to the deployment of a host, whose id is 0 if it reports none. Rejects if the host does not answer. */
  ask(address: string): Promise<KnownDeployment>;
  /** The addresses in the registry. */
  known(): readonly string[];
  onError(error: OpError): void;
  /**
   * Called when the deployment is chosen, and when its founding id becomes known. `isMove` is true if the client has
   * switched from another deployment.
   */
  onDeployment(deployment: DeploymentRef, isMove: boolean): void;
  warn(text: string): void;
}

/** The deployment that each host has reported, by the host's address, in the order of the answers. */
type Answers = Map<string, KnownDeployment>;

/** Finds hosts that answer and belong to the client's deployment, starting with the configured addresses (seeds). */
export class HostFinder {
  readonly #seeds: readonly string[];
  readonly #options: HostFinderOptions;
  /**
   * The hosts that have already caused a warning because they belong to another deployment. Maps each host's address to
   * its deployment.
   */
  readonly #warned = new Map<string, DeploymentRef>();
  #own: DeploymentRef = NO_DEPLOYMENT;

  constructor(seeds: readonly string[], options: HostFinderOptions) {
    this.#seeds = [...new Set(seeds)];
    this.#options = options;
  }

  /** The client's deployment. Its id is 0 while no host has reported a deployment. */
  get deployment(): DeploymentRef {
    return this.#own;
  }

  /** True if the client may use a host that reports this deployment. The client adopts the ids that it still lacks. */
  accepts(found: DeploymentRef): boolean {
    if (this.#isOther(found)) return false;
    const { deploymentId, foundingId } = this.#own;
    if (found.deploymentId > deploymentId || found.foundingId > foundingId) this.#take(found, false);
    return true;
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
    if (this.#own.deploymentId === 0 && seeds.length === 1 && others.length === 0) return yield* seeds;
    const ofSeeds = this.#survey(seeds);
    if (this.#own.deploymentId === 0) await this.#choose(ofSeeds);
    let isAnswered = false;
    for (let survey = ofSeeds; ; survey = this.#survey(others.splice(0, GROUP_HOSTS))) {
      for await (const address of survey.addresses()) {
        if (!this.accepts(survey.answers.get(address) ?? NO_DEPLOYMENT)) continue;
        isAnswered = true;
        yield address;
      }
      if (others.length === 0) break;
    }
    const successors = new Map([...ofSeeds.answers].filter(([, found]) => succeedsDeployment(found, this.#own)));
    const next = majorityOf(successors, this.#seeds.length);
    if (isAnswered || next === undefined) return;
    const why = `no host of deployment ${this.#own.deploymentId} answers, and most seeds belong to its successor ${next.deploymentId}`;
    this.#options.warn(`The client moves to another deployment, as after a restore: ${why}`);
    this.#take(next, true);
    for (const [address, found] of successors) if (mayBeSameDeployment(found, next)) yield address;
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
    const named = [...answers].filter(([, { deploymentId }]) => deploymentId !== 0);
    if (named.length === 0) return;
    const chosen = majorityOf(answers, named.length);
    if (chosen === undefined) {
      const list = named.map(([address, { deploymentId }]) => `${address} belongs to deployment ${deploymentId}`);
      throw new OpError(
        "DL_ERR_DEPLOYMENT_MISMATCH",
        `${list.sort().join(", ")}: all addresses must be hosts of one deployment`,
      );
    }
    this.#take(chosen, false);
    for (const [address, found] of named) this.#warnOfOtherDeployment(address, found);
  }

  #survey(addresses: readonly string[]): Survey {
    // The client's registry streams its data from the first host that answers. Asking in random order therefore spreads
    // the clients over the hosts.
    return new Survey(shuffled(addresses, this.#options.env.random), async (address) => {
      try {
        const found = await this.#options.ask(address);
        this.#warnOfOtherDeployment(address, found);
        return found;
      } catch (error) {
        this.#options.onError(isOpError(error) ? error : new OpError("DL_ERR_MALFORMED", address, { cause: error }));
        return undefined;
      }
    });
  }

  #take({ deploymentId, foundingId }: DeploymentRef, isMove: boolean): void {
    this.#own = { deploymentId, foundingId };
    this.#options.onDeployment(this.#own, isMove);
  }

  #isOther(found: DeploymentRef): boolean {
    return this.#own.deploymentId !== 0 && found.deploymentId !== 0 && !mayBeSameDeployment(found, this.#own);
  }

  #warnOfOtherDeployment(address: string, found: KnownDeployment): void {
    if (!this.#isOther(found) || succeedsDeployment(found, this.#own)) return;
    if (mayBeSameDeployment(this.#warned.get(address) ?? NO_DEPLOYMENT, found)) return;
    this.#warned.set(address, found);
    this.#options.warn(`The client does not use ${address}: it ${describeOtherDeployment(found, this.#own)}`);
  }
}

/** One concurrent request to several hosts, and their answers so far. */
class Survey {
  readonly answers: Answers = new Map();
  #open: number;
  #waiting: (() => void)[] = [];

  /** `ask` resolves to undefined if the host does not answer. */
  constructor(addresses: readonly string[], ask: (address: string) => Promise<KnownDeployment | undefined>) {
    this.#open = addresses.length;
    for (const address of addresses) {
      void ask(address).then((found) => {
        if (found !== undefined) this.answers.set(address, found);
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

/** Returns the deployment that more than half of `count` hosts have reported, if there is one. */
function majorityOf(answers: Answers, count: number): DeploymentRef | undefined {
  const named = [...answers.values()].filter(({ deploymentId }) => deploymentId !== 0);
  // Answers with a founding id come first, because an answer without one agrees with all that have its deployment id.
  named.sort((a, b) => b.foundingId - a.foundingId);
  return named.find((one) => 2 * named.filter((other) => mayBeSameDeployment(one, other)).length > count);
}
