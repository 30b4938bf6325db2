/**
 * Checks a state machine's conformance by running the given commands. Both this project's tests and applications use
 * the check.
 *
 * It finds:
 * - results or hashes that differ between two replicas
 * - use of the clock or of randomness in `update`
 * - command bytes that are kept after the call
 * - results that depend on batch boundaries
 * - snapshots that lose or mix state, or include updates made after `prepareSnapshot`
 * - recovery that depends on chunk boundaries
 * - use of a snapshot's external files after the recovery
 * - a `changedKeys` that throws, returns no list of strings, or lacks `keyOfQuery`
 *
 * machine-kit-disk.ts adds the checks of on-disk state machines, and machine-kit-retain.ts those of splits. States are compared by `getHash`.
 *
 * Invariant: the check only does to a state machine what a host can do, so it finds no problems in a correct state
 * machine. For example, the check never makes a state machine recover from a snapshot that is older than the machine's
 * state.
 */
import { defined } from "../../shared/assert.js";
import { OpError } from "../../shared/errors.js";
import { type BytesInput, inputListToBytes } from "../../shared/input/input-bytes.js";
import { isBytes } from "../../shared/kinds.js";
import { STATE_MACHINE_KINDS } from "../api/options/check-options.js";
import { checkStateMachineMethods, createAppStateMachine } from "../rsm/create-machine.js";
import {
  concatChunks,
  copyWrittenSnapshotBytes,
  errorTextWithSourceLine,
  type KitDisk,
  NEVER_ABORTED_SIGNAL,
  type SavedTestSnapshot,
  StateMachineTestDriver,
  TestSnapshotFiles,
} from "../rsm/machine-driver.js";
import { openResultProblem, stateHashResultProblem } from "../rsm/results.js";
import type { App, MachinePlace } from "../rsm/state-machine.js";
import { OnDiskMachineCheck } from "./machine-kit-disk.js";
import { findRetainProblem } from "./machine-kit-retain.js";

/** A rule of the state machine contract that was violated, and the symptom of the violation. */
export interface MachineProblem {
  readonly check: "results" | "determinism" | "snapshot" | "recovery" | "point-in-time" | "restart" | "crash" | "split";
  readonly message: string;
}

/** A snapshot of the reference replica after `at` commands, with its state hash. */
interface Moment {
  readonly at: number;
  readonly hash: string | undefined;
  readonly saved: SavedTestSnapshot | undefined;
}

/** The results of all commands on the reference replica, and its state hash after them. */
interface Run {
  readonly results: readonly string[];
  readonly hash: string | undefined;
}

/** After this time, `Date.now()` has certainly advanced. */
const TICK_NS = 2_000_000n;
/**
 * Maximum number of clock reads in the busy-wait for `TICK_NS`. Fake timers stop the clock, so without this limit the
 * wait would never end. With a real clock, `TICK_NS` passes after far fewer reads.
 */
const TICK_READS_MAX = 250_000;
/**
 * How far the clock is shifted for the second run: 400 days, 1 hour, 1 minute, 1 second and 1 millisecond. This shift
 * changes every field of a Date.
 */
const CLOCK_STEP_MS = 34_563_661_001;

const NOWHERE: KitDisk = {
  place: async () => ({ dataDir: "" }),
  crash: async (place) => place,
};

/**
 * Tests a state machine against its contract: determinism, snapshots and recovery. Resolves to the problems that it
 * finds, or to an empty array. It needs no test runner. If the state machine has no `getHash`, the check can compare
 * only the results of commands, and says so in a process warning. It also warns if it sees `lookup` return a value that
 * cannot be sent over gRPC.
 *
 * `commands` should contain every kind of command. On-disk state machines, and state machines that add files to their
 * snapshots, need a `disk` from `kitDirectories`. Without a `disk`, the check of an on-disk state machine rejects with
 * DL_ERR_INVALID_ARGUMENT.
 *
 * @example
 * ```ts
 * import assert from "node:assert/strict";
 * import { checkStateMachine } from "drumline/testing";
 * import { Counter } from "./counter.js";
 *
 * const app = { name: "counter", kind: "memory", create: () => new Counter() } as const;
 * assert.deepEqual(await checkStateMachine(app, [Buffer.from("a"), Buffer.from("bc")]), []);
 * ```
 */
export async function checkStateMachine(
  app: App,
  commands: readonly BytesInput[],
  disk?: KitDisk,
): Promise<MachineProblem[]> {
  if (app.kind === "onDisk" && disk === undefined) {
    throw new OpError("DL_ERR_INVALID_ARGUMENT", "an on-disk machine is checked on a disk: give one");
  }
  const check = new Check(app, inputListToBytes(commands, "commands"), disk ?? NOWHERE);
  await check.run();
  return check.problems;
}

class Check {
  readonly problems: MachineProblem[] = [];
  readonly #app: App;
  readonly #commands: readonly Uint8Array[];
  readonly #disk: KitDisk;
  #hasWarned = false;
  /** A warning that says how the state machine's methods differ from those required by its app's declared `kind`. */
  #kindMismatch: string | undefined;

  constructor(app: App, commands: readonly Uint8Array[], disk: KitDisk) {
    this.#app = app;
    this.#commands = commands;
    this.#disk = disk;
  }

  async run(): Promise<void> {
    const half = Math.floor(this.#commands.length / 2);
    const reference = await this.#replica("determinism", 1);
    if (reference === undefined) return;
    const emptyHash = await reference.hash();
    const firstResults = await reference.apply(0, half, 1);
    const middle = await this.#moment(reference, half);
    const results = [...firstResults, ...(await reference.apply(half, this.#commands.length, 1))];
    // If the state machine's methods do not fit the app's declared kind, report the mismatch first. It is the likely
    // cause of the failure, because `update` then gets arguments that it does not expect.
    if (reference.hasFailed && this.#kindMismatch !== undefined)
      this.problems.unshift({ check: "results", message: this.#kindMismatch });
    for (const problem of reference.found) this.#report("results", problem);
    // A host would stop the replica after such a failure. Further checks would only report its consequences.
    if (reference.hasFailed) return await reference.close();
    const end = await this.#moment(reference, this.#commands.length);
    const invalidHash =
      stateHashResultProblem(emptyHash) ?? stateHashResultProblem(middle.hash) ?? stateHashResultProblem(end.hash);
    if (invalidHash !== undefined) {
      this.#report("results", invalidHash);
      return await reference.close();
    }
    const run = { results, hash: end.hash };
    this.#warnIfHashIsConstant([emptyHash, middle.hash, end.hash]);
    await this.#checkSecondReplica(run, emptyHash);
    await this.#checkDates();
    // Recover into a replica that has applied fewer commands than the snapshot covers. If the replica already had the
    // snapshot's state, a recovery that does nothing would pass.
    const few = Math.max(0, Math.min(3, half - 1));
    for (const chunkBytes of [1, 7]) await this.#recovered(middle, { after: few, chunkBytes }, run);
    await this.#recovered(middle, { after: 0, chunkBytes: 65_536 }, run);
    await this.#recovered(end, { after: half, chunkBytes: 65_536 }, run);
    await this.#pointInTime(half, middle.hash);
    this.#warnIfAnswerIsLocal(reference);
    if (reference.machine.machine.retain !== undefined && end.saved !== undefined)
      await this.#split(reference, end.saved);
    await reference.close();
    if (this.#app.kind === "onDisk") await this.#onDisk();
  }

  async #moment(reference: StateMachineTestDriver, at: number): Promise<Moment> {
    const hash = await reference.hash();
    return { at, hash, saved: await this.#try("snapshot", () => reference.save(new TestSnapshotFiles(this.#disk))) };
  }

  #warnIfHashIsConstant(hashes: readonly (string | undefined)[]): void {
    if (new Set(hashes).size > 1) return;
    const why = hashes[0] === undefined ? "its machine has no getHash" : "the commands do not change its getHash";
    const text = `checkStateMachine cannot tell whether a snapshot of app "${this.#app.name}" loses state, because ${why}`;
    process.emitWarning(text, "DrumlineWarning");
  }

  /**
   * Warns if `lookup` returns a value that cannot be sent over gRPC. The check does not know the app's queries, so it
   * tries empty bytes and a command, as any client could. It ignores errors, and does not wait for an answer.
   */
  #warnIfAnswerIsLocal({ machine: { machine } }: StateMachineTestDriver): void {
    const isSendable = async (query: Uint8Array): Promise<boolean> => {
      const answer: unknown = await machine.lookup(Buffer.from(query));
      return answer === undefined || answer === null || typeof answer === "string" || isBytes(answer);
    };
    const queries = [new Uint8Array(0), ...this.#commands.slice(0, 1)];
    void Promise.all(queries.map((query) => isSendable(query).catch(() => true))).then((verdicts) => {
      const text = `the lookup of app "${this.#app.name}" returns a value that only callers in the host's process can get`;
      if (verdicts.includes(false))
        process.emitWarning(`${text}: over gRPC it must return bytes, a string, or nothing`, "DrumlineWarning");
    });
  }

  /**
   * Checks whether the current time, read through `Date`, affects the state or a result. It runs the commands twice
   * with a replacement for the class `Date`, and the two runs differ only in their clocks. The replacement can break
   * even a correct state machine, so the two runs are compared only with each other.
   */
  async #checkDates(): Promise<void> {
    const first = await this.#runWithClock(0);
    if (first === undefined || first.reads.size === 0) return;
    const second = await this.#runWithClock(CLOCK_STEP_MS);
    const differs = second !== undefined && second.outcome !== first.outcome;
    for (const read of first.reads) {
      const text = `in app "${this.#app.name}", ${read}: replicas will differ if it affects the state or a result`;
      if (differs) this.#report("determinism", read);
      else process.emitWarning(text, "DrumlineWarning");
    }
  }

  async #runWithClock(aheadMs: number): Promise<{ readonly outcome: string; readonly reads: Set<string> } | undefined> {
    const replica = await this.#replica("determinism", 1);
    if (replica === undefined) return undefined;
    replica.watchDates(aheadMs);
    const results = await replica.apply(0, this.#commands.length, 1);
    const hash = await replica.hash().catch(() => "threw");
    await replica.close();
    return { outcome: JSON.stringify([results, hash]), reads: replica.dateReads };
  }

  async #split(reference: StateMachineTestDriver, whole: SavedTestSnapshot): Promise<void> {
    const places = new Map<StateMachineTestDriver, MachinePlace>();
    const open = async (place: MachinePlace, index: number): Promise<StateMachineTestDriver> => {
      const replica = await this.#machine(6, place);
      await openAt(replica, [index, index]);
      places.set(replica, place);
      return replica;
    };
    const recover = async (from?: StateMachineTestDriver): Promise<StateMachineTestDriver> => {
      const replica = await open(await this.#disk.place(), 0);
      await replica.recover((await from?.save(new TestSnapshotFiles(this.#disk))) ?? whole, 65_536, this.#disk);
      return replica;
    };
    const restart = async (replica: StateMachineTestDriver): Promise<StateMachineTestDriver> => {
      if (this.#app.kind !== "onDisk") return replica;
      await replica.sync();
      await replica.close();
      return await open(defined(places.get(replica), "the place of a replica"), this.#commands.length);
    };
    const problem = await this.#try("split", async () => {
      const empty = await open(await this.#disk.place(), 0);
      const emptyHash = await empty.hash().finally(() => empty.close());
      return await findRetainProblem(reference, { emptyHash, recover, restart });
    });
    if (problem !== undefined) this.#report("split", problem);
  }

  async #onDisk(): Promise<void> {
    const check = new OnDiskMachineCheck({
      disk: this.#disk,
      commands: this.#commands,
      open: async (place, indexes) => {
        const machine = await this.#machine(9, place);
        return { machine, index: await openAt(machine, indexes) };
      },
      report: (name, message) => this.#report(name, message),
    });
    await this.#try("restart", () => check.run());
  }

  /**
   * Applies the same commands to a second replica, later and in batches of a different size. The second replica must
   * return the same results and hash.
   */
  async #checkSecondReplica({ results, hash }: Run, emptyHash: string | undefined): Promise<void> {
    // Wait until the clock has advanced, so that a state machine that reads the clock behaves differently on the second
    // replica. Busy-wait instead of using a timer, because the caller's test may have replaced the timers.
    const endNs = process.hrtime.bigint() + TICK_NS;
    for (let reads = 0; reads < TICK_READS_MAX && process.hrtime.bigint() < endNs; reads++);
    const twin = await this.#replica("determinism", 2);
    if (twin === undefined) return;
    const first = await twin.hash();
    if (first !== emptyHash) {
      this.#report("determinism", `a new machine has state hash ${first}, but the first one began with ${emptyHash}`);
    }
    this.#same("determinism", await twin.apply(0, this.#commands.length, 5), results);
    const found = await twin.hash();
    if (found !== hash) {
      const causes = "look for a clock, random numbers, or bytes of cmd that are kept without a copy";
      this.#report("determinism", `state hash is ${found} on one replica, ${hash} on another: ${causes}`);
    }
    await twin.close();
  }

  /**
   * Checks a restore. A replica first applies the number of commands given by `after`, and then recovers from the
   * snapshot `saved`. The snapshot must replace the state that those commands produced.
   */
  async #recovered(
    { at, hash, saved }: Moment,
    { after, chunkBytes }: { readonly after: number; readonly chunkBytes: number },
    run: Run,
  ): Promise<void> {
    const replica = saved && (await this.#replica("recovery", 3));
    if (saved === undefined || replica === undefined) return;
    await replica.apply(0, after, 1);
    const done = await this.#try("recovery", async () => {
      await replica.recover(saved, chunkBytes, this.#disk);
      return true;
    });
    if (done === true) {
      const where = `after recovery in chunks of ${chunkBytes} bytes (from ${after} commands to ${at})`;
      const found = await replica.hash();
      if (found !== hash) this.#report("recovery", `state hash ${where} is ${found}, expected ${hash}`);
      this.#same("recovery", await replica.apply(at, this.#commands.length, 1), run.results.slice(at));
      const last = await replica.hash();
      if (at < this.#commands.length && last !== run.hash) {
        this.#report("recovery", `state hash ${where} and further updates is ${last}, expected ${run.hash}`);
      }
    }
    await replica.close();
  }

  /**
   * Checks that a snapshot contains the state at the time of `prepareSnapshot`, even if the snapshot is saved after
   * further updates.
   */
  async #pointInTime(half: number, halfHash: string | undefined): Promise<void> {
    if (this.#app.kind === "memory") return;
    const writer = await this.#replica("point-in-time", 4);
    const reader = await this.#replica("point-in-time", 5);
    if (writer === undefined || reader === undefined || writer.machine.kind === "memory") return;
    const { machine } = writer.machine;
    await writer.apply(0, half, 1);
    const prepared = machine.prepareSnapshot();
    const chunks: Uint8Array[] = [];
    let next = half;
    const sink = {
      write: async (bytes: Uint8Array) => {
        chunks.push(copyWrittenSnapshotBytes(bytes));
        const upTo = Math.min(this.#commands.length, next + 3);
        await writer.apply(next, upTo, 1);
        next = upTo;
      },
    };
    await writer.apply(next, Math.min(this.#commands.length, next + 3), 2);
    next = Math.min(this.#commands.length, next + 3);
    const done = await this.#try("point-in-time", async () => {
      const files = new TestSnapshotFiles(this.#disk);
      await machine.saveSnapshot(prepared, sink, NEVER_ABORTED_SIGNAL, files);
      await reader.recover({ bytes: concatChunks(chunks), files: await files.list() }, 4096, this.#disk);
      return true;
    });
    const found = await reader.hash();
    if (done === true && found !== halfHash) {
      this.#report("point-in-time", `the snapshot holds ${found}, prepared was ${halfHash}`);
    }
    await writer.close();
    await reader.close();
  }

  async #replica(check: MachineProblem["check"], replicaId: number): Promise<StateMachineTestDriver | undefined> {
    return this.#try(check, async () => {
      const driven = await this.#machine(replicaId, await this.#disk.place());
      await openAt(driven, [0, 0]);
      return driven;
    });
  }

  async #machine(replicaId: number, place: MachinePlace): Promise<StateMachineTestDriver> {
    const { name, kind } = this.#app;
    if (!STATE_MACHINE_KINDS.includes(kind))
      throw new Error(`app "${name}" has kind ${kind}, expected one of ${STATE_MACHINE_KINDS.join(", ")}`);
    const made = await createAppStateMachine(this.#app, { shardId: 1, replicaId }, place);
    const warning = checkStateMachineMethods(made);
    // `checkStateMachineMethods` throws only if `open` is missing, or if all methods are. Require `close` here as well.
    // Any other missing method is reported later, by the check that calls it.
    if (typeof made.machine.close !== "function") throw new Error(`a machine of kind "${kind}" needs close`);
    if (warning !== undefined && !this.#hasWarned) process.emitWarning(`app "${name}": ${warning}`, "DrumlineWarning");
    this.#hasWarned = true;
    this.#kindMismatch = warning;
    return new StateMachineTestDriver(made, this.#commands, replicaId);
  }

  #same(check: MachineProblem["check"], found: readonly string[], expected: readonly string[]): void {
    const at = expected.findIndex((text, i) => text !== found[i]);
    if (at >= 0) this.#report(check, `result ${at} is ${found[at]} on one replica, ${expected[at]} on another`);
  }

  async #try<T>(check: MachineProblem["check"], call: () => Promise<T>): Promise<T | undefined> {
    try {
      return await call();
    } catch (error) {
      this.#report(check, errorTextWithSourceLine(error));
      return undefined;
    }
  }

  #report(check: MachineProblem["check"], message: string): void {
    this.problems.push({ check, message });
  }
}

/**
 * Opens an on-disk state machine and returns its index. Throws if the index is outside [from, to]. Returns 0 for other
 * state machines.
 */
async function openAt(
  { machine: { kind, machine } }: StateMachineTestDriver,
  [from, to]: readonly [number, number],
): Promise<number> {
  if (kind !== "onDisk") return 0;
  const index = await machine.open(NEVER_ABORTED_SIGNAL);
  const problem = openResultProblem(index);
  if (problem !== undefined) throw new Error(problem);
  if (Number.isSafeInteger(index) && index >= from && index <= to) return index;
  const expected = `${from === to ? from : `${from} to ${to}`}: the index of the last entry in the stored state`;
  throw new Error(`open returned ${index}, expected ${expected}`);
}
