/**
 * Clients that write and read through ShardClient, with a check that runs alongside them, so that a run can last for
 * hours. Every second or two the clients move to a new set of keys. Some time later, after other faults, the old set is
 * read again, checked for linearizability, and dropped.
 *
 * Every other client writes with sessions. Written values are unique. An operation with unknown outcome stays open in
 * the history of its key for ever, so a set of keys also ends after a few of them.
 */
import { setTimeout as pause } from "node:timers/promises";
import { type ReadFrom, ShardClient, type ShardSession } from "../../../shared/client/index.js";
import { errorText, isOpError, type OpError } from "../../../shared/errors.js";
import type { Cleanup } from "../../kit/cleanup.js";
import { checkLinearizable, type KeyVerdict } from "../../kit/linearizability/checker.js";
import { generator } from "../../kit/linearizability/generate.js";
import type { Operation } from "../../kit/linearizability/history.js";
import { type KvInput, type KvOutput, kvModel } from "../../kit/linearizability/models.js";
import { SHARD } from "./hosts.js";
import { type Asked, askKv, remember } from "./kv-calls.js";

const CLIENTS = 6;
const CALL_TIMEOUT_MS = 1500;
const THINK_MS = 10;
const REFUSED_PAUSE_MS = 40;
const KEYS_LIFE_MS = 1500;
const KEYS_OPERATIONS_MAX = 400;
const KEYS_UNKNOWN_MAX = 6;
/** Far longer than faults and elections take together, also on a busy machine. */
const OUTAGE_MS_MAX = 120_000;
const READS_FROM: readonly ReadFrom[] = ["leader", "nearest", "random"];

export type KvVerdict = KeyVerdict<KvInput, KvOutput>;

/** Keys that are in use at the same time. */
interface KeySet {
  readonly number: number;
  readonly startMs: number;
  readonly history: Operation<KvInput, KvOutput>[];
  operations: number;
  unknown: number;
  /** Number of open calls. */
  open: number;
  endMs: number | undefined;
}

interface Worker {
  readonly client: ShardClient;
  readonly random: () => number;
  readonly usesSession: boolean;
  session: ShardSession | undefined;
  /** The last value that this client saw in each key of the current set, for compare-and-set. */
  readonly seen: Map<string, string | null>;
  setNumber: number;
}

export interface LoadOptions {
  /** Addresses of the gRPC APIs. */
  readonly addresses: readonly string[];
  readonly seed: number;
  /** Time without operations on a set of keys before its last reads. */
  readonly restMs: number;
  /** Clients read whatever state the contacted replica has. */
  readonly staleReads: boolean;
}

export class ShardLoad {
  readonly #options: LoadOptions;
  readonly #workers: readonly Worker[];
  readonly #sets: KeySet[] = [];
  /** Number of errors by code. */
  readonly errors = new Map<string, number>();
  operations = 0;
  unknown = 0;
  /** Number of keys found linearizable. */
  keys = 0;
  /** The first key that is not linearizable or could not be decided. */
  wrong: KvVerdict | undefined;
  #processes = 0;
  #serial = 0;
  #stopped = false;
  #running: Promise<void>[] = [];

  constructor(cleanup: Cleanup, options: LoadOptions) {
    this.#options = options;
    const { addresses, seed } = options;
    this.#workers = Array.from({ length: CLIENTS + 1 }, (_, i) => {
      const client = new ShardClient(async () => addresses);
      cleanup.add(() => client.close());
      const random = generator(seed * 1000 + i);
      return { client, random, usesSession: i % 2 === 0, session: undefined, seen: new Map(), setNumber: 0 };
    });
    cleanup.add(() => {
      this.#stopped = true;
    });
  }

  start(): void {
    this.#running = this.#workers.slice(1).map((worker) => this.#work(worker));
    // `stop` reports the error of a client that fails.
    for (const running of this.#running) running.catch(() => {});
  }

  /**
   * Ends the calls, then reads and checks the remaining keys. Throws if a client got an error that no fault explains.
   */
  async stop(): Promise<void> {
    this.#stopped = true;
    await Promise.all(this.#running);
    for (const set of this.#sets) set.endMs ??= performance.now();
    while (this.#sets.length > 0 && this.wrong === undefined) await this.#check();
  }

  /** Reads and checks the oldest set of keys if it has been unused for `restMs`. */
  async checkRested(): Promise<void> {
    const [oldest] = this.#sets;
    if (oldest?.endMs === undefined || oldest.open > 0) return;
    if (performance.now() > oldest.endMs + this.#options.restMs) await this.#check();
  }

  async #check(): Promise<void> {
    const [set] = this.#sets;
    const [reader] = this.#workers;
    if (set === undefined || reader === undefined) return;
    const keys = new Set(set.history.map((op) => op.key));
    for (const key of keys) {
      const call: Call = { set, process: this.#newProcess(), asked: { key, input: { op: "get" } } };
      const endMs = performance.now() + OUTAGE_MS_MAX;
      while ((await this.#call(reader, call)) === "refused") {
        if (performance.now() > endMs) throw new Error(`${key} could not be read for ${OUTAGE_MS_MAX} ms`);
        await pause(REFUSED_PAUSE_MS);
      }
    }
    this.#sets.shift();
    const { keys: verdicts } = checkLinearizable(kvModel, set.history);
    const violated = verdicts.find(({ verdict }) => verdict === "violation");
    this.wrong = violated ?? verdicts.find(({ verdict }) => verdict === "unknown");
    if (this.wrong === undefined) this.keys += keys.size;
  }

  #newProcess(): number {
    this.#processes += 1;
    return this.#processes;
  }

  async #work(worker: Worker): Promise<void> {
    const { random } = worker;
    let process = this.#newProcess();
    while (!this.#stopped) {
      const set = this.#currentSet();
      const asked = this.#next(set, worker);
      const outcome = await this.#call(worker, { set, process, asked });
      if (outcome === "unknown") process = this.#newProcess();
      else if (outcome !== "refused") remember(worker.seen, asked, outcome);
      await pause(outcome === "refused" ? REFUSED_PAUSE_MS : THINK_MS * (0.5 + random()));
    }
  }

  #currentSet(): KeySet {
    const nowMs = performance.now();
    const last = this.#sets.at(-1);
    if (last !== undefined && last.endMs === undefined) {
      const isFull = last.operations >= KEYS_OPERATIONS_MAX || last.unknown >= KEYS_UNKNOWN_MAX;
      if (!isFull && nowMs < last.startMs + KEYS_LIFE_MS) return last;
      last.endMs = nowMs;
    }
    const number = (last?.number ?? 0) + 1;
    const set: KeySet = { number, startMs: nowMs, history: [], operations: 0, unknown: 0, open: 0, endMs: undefined };
    this.#sets.push(set);
    return set;
  }

  #next({ number }: KeySet, worker: Worker): Asked {
    const { random, seen } = worker;
    if (worker.setNumber !== number) seen.clear();
    worker.setNumber = number;
    this.#serial += 1;
    const value = `(${this.#serial})`;
    const register = `register-${number}-${random() < 0.5 ? "a" : "b"}`;
    const log = `log-${number}`;
    const roll = random();
    if (roll < 0.2) return { key: register, input: { op: "get" } };
    if (roll < 0.35) return { key: register, input: { op: "put", value } };
    if (roll < 0.4) return { key: register, input: { op: "delete" } };
    if (roll < 0.6) return { key: register, input: { op: "cas", expected: seen.get(register) ?? null, value } };
    if (roll < 0.75) return { key: log, input: { op: "get" } };
    return { key: log, input: { op: "append", value } };
  }

  async #call(worker: Worker, call: Call): Promise<KvOutput | "refused" | "unknown"> {
    const { set, process, asked } = call;
    const callMs = performance.now();
    const { key, input } = asked;
    set.operations += 1;
    set.open += 1;
    try {
      const output = await this.#ask(worker, asked);
      set.history.push({ process, key, input, callMs, output, returnMs: performance.now() });
      this.operations += 1;
      return output;
    } catch (error) {
      const { code, outcome } = this.#explained(error);
      this.errors.set(code, (this.errors.get(code) ?? 0) + 1);
      if (input.op === "get" || outcome === "rejected") return "refused";
      set.history.push({ process, key, input, callMs, output: undefined, returnMs: 0 });
      set.unknown += 1;
      this.operations += 1;
      this.unknown += 1;
      return "unknown";
    } finally {
      set.open -= 1;
    }
  }

  /** Returns an error that a fault may cause. Throws any other one: it is a bug in the product or in this test. */
  #explained(error: unknown): OpError {
    if (!isOpError(error) || error.code === "DL_ERR_INTERNAL") {
      throw new Error(`a client got ${errorText(error)}`, { cause: error });
    }
    return error;
  }

  #ask(worker: Worker, asked: Asked): Promise<KvOutput> {
    const { client, random, usesSession } = worker;
    const limit = { timeoutMs: CALL_TIMEOUT_MS };
    const from = READS_FROM[Math.floor(random() * READS_FROM.length)] ?? "leader";
    return askKv(asked, {
      read: (query) => client.read(SHARD, query, { ...limit, from, stale: this.#options.staleReads }),
      propose: async (command) => {
        if (!usesSession) return await client.propose(SHARD, command, limit);
        worker.session ??= await client.withSession(SHARD, limit);
        const { session } = worker;
        try {
          return await session.propose(command, limit);
        } catch (error) {
          if (!isOpError(error) || error.outcome !== "unknown" || random() < 0.5) throw error;
          // Whatever the result of the second attempt, the first one may have been applied.
          return await session.retry(limit).catch(() => {
            throw error;
          });
        }
      },
    });
  }
}

interface Call {
  readonly set: KeySet;
  readonly process: number;
  readonly asked: Asked;
}
