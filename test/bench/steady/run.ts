/**
 * Fills a system with user records, and offers a fixed load while it does one kind of background work after the other.
 * Then it kills the servers, and starts them again. Rejects if the sum of the sampled accounts is wrong in the end.
 */
import { mkdtemp } from "node:fs/promises";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { checkSum } from "../accounts/run.js";
import { privateMiB } from "../accounts/usage.js";
import { removeUnlessCrashed } from "../crashes.js";
import { FixedLoad, type Times } from "./load.js";
import { type Stops, stopsSince } from "./stops.js";
import { type Begin, type Place, type Subject, WORK, type Work } from "./subject.js";

export interface SteadyOptions {
  readonly work: readonly Work[];
  readonly rounds: number;
  readonly objects: number;
  /** Calls a second. */
  readonly rate: number;
  readonly restMs: number;
  readonly under: string;
  readonly note: (text: string) => void;
  /** Runs one step of the measurement. Systems that are compared take turns here. */
  readonly inTurn?: <T>(work: () => Promise<T>) => Promise<T>;
}

export interface Phase extends Times, Stops {
  readonly name: string;
  readonly tookMs: number;
}

export interface Figures {
  readonly importMs: number;
  readonly phases: readonly Phase[];
  /** In each round, the writes a second of `CALLERS` callers on all keys. */
  readonly maxima: readonly number[];
  /** The private memory of the largest server after those writes, in the first round. */
  readonly memoryMiB: number;
  readonly restartsMs: readonly number[];
}

const CALLERS = 256;
const CREATE_BATCH_SIZE = 20_000;
const WARMUP_MS = 10_000;
/**
 * The throughput is the mean of several turns, so that a drift of the machine hits all compared builds alike. A turn is
 * much longer than a snapshot takes, because one that is unfinished slows the other build's turn. Together the turns are
 * long enough for each shard to save a snapshot. Shards do that at similar times, so a short measurement would include all
 * of their snapshots or none.
 */
const MAXIMUM = { turns: 12, ms: 3_000 };
/** A prime, so that the calls reach all accounts. */
export const STRIDE = 7_919;
/** One in this many accounts is checked. */
const SAMPLED = 100;

/** Returns a function that runs the work that it is given in order, one at a time. */
export function createTurns(): NonNullable<SteadyOptions["inTurn"]> {
  let last: Promise<unknown> = Promise.resolve();
  return (work) => {
    const result = last.then(work);
    last = result.catch(() => {});
    return result;
  };
}

/** A text says why the system cannot run here. */
export function measureSteady(
  start: (place: Place) => Promise<Subject | string>,
  options: SteadyOptions,
): Promise<Figures | string> {
  return inPlace(options, async (place) => {
    const subject = await start(place);
    return typeof subject === "string" ? subject : await measure(subject, place.directory, options);
  });
}

/** Removes the directory afterwards, and ends all that `use` has deferred. */
export async function inPlace<T>(
  options: Pick<SteadyOptions, "under" | "objects">,
  use: (place: Place) => Promise<T>,
): Promise<T> {
  const directory = await mkdtemp(join(options.under, "drumline-steady-"));
  const undos: (() => unknown)[] = [];
  try {
    return await use({ directory, objects: options.objects, defer: (undo) => void undos.push(undo) });
  } finally {
    for (const undo of undos.reverse()) await undo();
    removeUnlessCrashed(directory);
  }
}

async function measure(subject: Subject, directory: string, options: SteadyOptions): Promise<Figures> {
  const { objects, note, inTurn = (work) => work() } = options;
  const accounts = new Accounts(subject, objects);
  const importMs = await inTurn(async () => {
    note(`creating ${objects} accounts`);
    const beganMs = performance.now();
    await accounts.create();
    return performance.now() - beganMs;
  });
  let memoryMiB = 0;
  const phases: Phase[] = [];
  const maxima: number[] = [];
  const restartsMs: number[] = [];
  for (let round = 0; round < options.rounds; round++) {
    note(`${CALLERS} callers`);
    await inTurn(async () => {
      await subject.spreadLeaders?.();
      await accounts.depositFor(WARMUP_MS);
    });
    let sum = 0;
    for (let turn = 0; turn < MAXIMUM.turns; turn++) sum += await inTurn(() => accounts.depositFor(MAXIMUM.ms));
    maxima.push(sum / MAXIMUM.turns);
    memoryMiB ||= Math.max(...subject.pids().map(privateMiB));
    phases.push(...(await inTurn(() => underLoad(subject, accounts, directory, options))));
    await inTurn(async () => {
      note("restart");
      const restart = await subject.kill();
      const beganMs = performance.now();
      await restart();
      restartsMs.push(performance.now() - beganMs);
    });
  }
  await inTurn(() => accounts.check());
  return { importMs, phases, maxima, memoryMiB, restartsMs };
}

async function underLoad(subject: Subject, accounts: Accounts, directory: string, options: SteadyOptions) {
  const load = new FixedLoad(options.rate, () => accounts.deposit());
  const phases: Phase[] = [];
  let beganMs = 0;
  const begin: Begin = async () => {
    beganMs = Date.now();
    await load.take();
  };
  const phase = async (name: string, work: ((begin: Begin) => Promise<void>) | undefined): Promise<void> => {
    if (work === undefined) return;
    options.note(name);
    await begin();
    await work(begin);
    const [tookMs, stops] = [Date.now() - beganMs, stopsSince(join(directory, "stops"), beganMs)];
    phases.push({ name, tookMs, ...stops, ...(await load.take()) });
  };
  try {
    await phase("rest", () => sleep(options.restMs));
    for (const name of WORK) if (options.work.includes(name)) await phase(name, subject.work[name]);
  } finally {
    await load.stop();
  }
  return phases;
}

class Accounts {
  readonly #subject: Subject;
  readonly #count: number;
  readonly #sampled = { acknowledged: 0, failed: 0 };
  #last = 0;

  constructor(subject: Subject, count: number) {
    this.#subject = subject;
    this.#count = count;
  }

  /** Adds 1 to the next account. */
  async deposit(): Promise<void> {
    this.#last = (this.#last + STRIDE) % this.#count;
    const isSampled = this.#last % SAMPLED === 0;
    if (isSampled) this.#sampled.failed += 1;
    await this.#subject.deposit(this.#last);
    if (isSampled) this.#sampled.failed -= 1;
    if (isSampled) this.#sampled.acknowledged += 1;
  }

  async create(): Promise<void> {
    for (let first = 0; first < this.#count; first += CREATE_BATCH_SIZE) {
      const length = Math.min(CREATE_BATCH_SIZE, this.#count - first);
      await this.#subject.create(Array.from({ length }, (_, at) => first + at));
    }
  }

  /** A closed loop. Resolves to the calls a second. */
  async depositFor(forMs: number): Promise<number> {
    const beganMs = performance.now();
    let calls = 0;
    const caller = async (): Promise<void> => {
      for (; performance.now() < beganMs + forMs; calls += 1) await this.deposit();
    };
    await Promise.all(Array.from({ length: CALLERS }, caller));
    return (1_000 * calls) / (performance.now() - beganMs);
  }

  async check(): Promise<void> {
    let [next, sum] = [0, 0];
    const reader = async (): Promise<void> => {
      for (let number = next; number < this.#count; number = next) {
        next += SAMPLED;
        const balance = await this.#subject.balance(number);
        sum += balance;
      }
    };
    await Promise.all(Array.from({ length: CALLERS }, reader));
    checkSum("the sample of the accounts", { ...this.#sampled, sum });
  }
}
