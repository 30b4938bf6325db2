/**
 * Distinguishes a caller's mistake from a rolling deployment. A host whose module lacks a type or method asks the other
 * hosts for their types and methods. If another host has the missing type or method, the caller gets an error that
 * clients retry, instead of an error that blames the call.
 *
 * Invariant: however many unknown names arrive, a host asks at most `HOSTS_MAX` other hosts once per `ROUND_MS` for
 * each app.
 */

import { type Env, waitAtMost } from "../../../shared/env/env.js";
import { errorDetailOf, invalidArgumentWithReason, OpError } from "../../../shared/errors.js";

/** The commands and queries of a module, by type. */
export type MethodNamesByType = ReadonlyMap<string, ReadonlySet<string>>;

/** The error for a type, command or query that this host's module does not define. */
export class UnknownMethod extends OpError {
  readonly #type: string;
  readonly #name: string | undefined;

  /** `name` is omitted if the caller asked only for the type. */
  constructor(detail: string, type: string, name?: string) {
    super("DL_ERR_INVALID_ARGUMENT", detail, { fields: { reason: "unknownHere" } });
    this.#type = type;
    this.#name = name;
  }

  get what(): string {
    return this.#name === undefined ? `the type ${this.#type}` : `${this.#type}.${this.#name}`;
  }

  isAmong(names: MethodNamesByType): boolean {
    return this.#name === undefined ? names.has(this.#type) : names.get(this.#type)?.has(this.#name) === true;
  }
}

/** How a `RolloutDetector` finds the other hosts, and asks them for their methods. */
export interface RolloutDetectorOptions {
  readonly env: Pick<Env, "now" | "timers" | "random">;
  /** API addresses of the other hosts. */
  readonly others: () => readonly string[];
  readonly ask: (address: string, app: string, timeoutMs: number) => Promise<MethodNamesByType>;
}

/**
 * The timeout for asking the other hosts for their methods, and the minimum interval between such surveys. A call waits
 * for the survey, so this duration is shorter than one attempt of a client. Otherwise the client would consider this
 * host unresponsive.
 */
const ROUND_MS = 1_000;
const HOSTS_MAX = 64;

interface Survey {
  startedMs: number;
  done: Promise<void>;
  /** The last answer of each host. It stays while the host is silent, for example because it restarts. */
  readonly names: Map<string, MethodNamesByType>;
}

/** Finds out whether another host has a method that this host lacks, as during a rolling deployment. */
export class RolloutDetector {
  readonly #options: RolloutDetectorOptions;
  /** The latest survey of the other hosts' methods, by app. */
  readonly #surveys = new Map<string, Survey>();

  constructor(options: RolloutDetectorOptions) {
    this.#options = options;
  }

  /**
   * Resolves to the error for a caller whose method this host does not know. The error is retryable if another host has
   * the method, as during a rolling deployment.
   */
  async explain(app: string, unknown: UnknownMethod): Promise<OpError> {
    const { env } = this.#options;
    const survey = this.#surveys.getOrInsertComputed(app, () => ({
      startedMs: -Infinity,
      done: Promise.resolve(),
      names: new Map(),
    }));
    if (env.now() - survey.startedMs >= ROUND_MS) {
      survey.startedMs = env.now();
      survey.done = this.#round(app, survey.names);
    }
    await survey.done;
    const [address] = [...survey.names].find(([, names]) => unknown.isAmong(names)) ?? [];
    if (survey.names.size === 0) return unknown;
    if (address === undefined)
      return invalidArgumentWithReason("unknownEverywhere", `${errorDetailOf(unknown)}; no other host has it`);
    const detail = `a rolling deployment is in progress: ${address} has ${unknown.what}, and this host does not`;
    return new OpError("DL_ERR_SHARD_NOT_READY", detail, { fields: { reason: "deploying" } });
  }

  async #round(app: string, names: Map<string, MethodNamesByType>): Promise<void> {
    const { env, others, ask } = this.#options;
    const all = others();
    for (const address of names.keys()) if (!all.includes(address)) names.delete(address);
    const first = all.length > HOSTS_MAX ? env.random.int(all.length) : 0;
    const asked = [...all.slice(first), ...all.slice(0, first)].slice(0, HOSTS_MAX);
    const answers = asked.map(async (address) => names.set(address, await ask(address, app, ROUND_MS)));
    await waitAtMost(env.timers, ROUND_MS, Promise.allSettled(answers));
  }
}
