/**
 * The time on which all hosts agree: the median of their machines' clocks (shared/clock-votes.ts). A host or master
 * with a wrong clock does not matter, as long as most machines have a correct one.
 *
 * Invariant: the time starts at, and jumps forward to, only a value that most machines have reached. Machines with
 * members of shards count even while they are silent. So after a power cut, the clock of the first machine to start is
 * never trusted on its own, however long the others take.
 *
 * A faulty time server makes all clocks jump together. Following a forward jump cannot be undone, because the time of a
 * shard never goes back. So after a large jump (a "step") the time continues on the monotonic clock, and follows the
 * jump only if it lasts. A new leading master continues from the time that the hosts got from the previous one.
 */
import { type ClockRange, countVotes } from "../../shared/clock-votes.js";
import { machineOf, type Placed } from "../../shared/input/host-port.js";
import type { HostId, TimeMs } from "../../shared/types/ids.js";

/** The median is cached for this long, because computing it for every report is too expensive with many hosts. */
const MEDIAN_EVERY_MS = 1_000;
const FORGET_MS = 60_000;
/**
 * `time` returns 0 until this many hosts have reported their clocks, or `WAIT_MAX_MS` after the first report: a new
 * deployment does not know its machines yet. With fewer machines than this, one that joins may outvote the others.
 */
const CLOCKS_MIN = 3;
const WAIT_MAX_MS = 4_000;
/** Smaller steps are followed immediately. Delayed reports look like such steps, and call ids allow for them. */
const STEP_MS = 10_000;
/** A larger step is followed when it has lasted this long. */
export const STEP_WAIT_MS = 300_000;

/** The times in a host's report, in milliseconds since 1970. 0 or absent if the host does not report them. */
export interface ReportedClock extends Placed {
  /** The clock of its machine. */
  readonly clockMs?: number | undefined;
  /** The time that it has from the masters. */
  readonly timeMs?: number | undefined;
}

/** The outcome of a large step: it is held back, it was followed, or the clocks have returned. */
export interface ClockStep {
  readonly kind: "held" | "followed" | "returned";
  /** Positive if the clocks went forward. */
  readonly stepMs: number;
}

/** Each offset is a wall-clock time minus the monotonic time of this master. */
interface Clock {
  readonly machine: string;
  readonly machineOffsetMs: number;
  readonly agreedOffsetMs: number | undefined;
  readonly heardMs: TimeMs;
}

interface Member extends Placed {
  readonly hostId: HostId;
}

export interface DeploymentClockOptions {
  /** The hosts that have members of shards, and were not removed. */
  readonly members?: () => readonly Member[];
  readonly onStep?: (step: ClockStep) => void;
  /** There is only one host, so no other clock is worth waiting for. */
  readonly isAlone?: boolean | undefined;
}

export class DeploymentClock {
  readonly #clocks = new Map<HostId, Clock>();
  readonly #members: () => readonly Member[];
  readonly #onStep: (step: ClockStep) => void;
  readonly #waitMaxMs: number;
  #offsetMs: number | undefined;
  /** The largest number of machines on which the time has been based. */
  #machines = 0;
  #held: { readonly stepMs: number; readonly sinceMs: TimeMs } | undefined;
  #dueMs: TimeMs = 0;
  #firstHeardMs: TimeMs = Number.POSITIVE_INFINITY;

  constructor({ members = () => [], onStep = () => {}, isAlone = false }: DeploymentClockOptions = {}) {
    this.#members = members;
    this.#onStep = onStep;
    this.#waitMaxMs = isAlone ? 0 : WAIT_MAX_MS;
  }

  /** The step that is held back; 0 if there is none. */
  get heldMs(): number {
    return this.#held?.stepMs ?? 0;
  }

  observe(hostId: HostId, report: ReportedClock, nowMs: TimeMs): void {
    const { clockMs = 0, timeMs = 0 } = report;
    if (clockMs <= 0) return;
    this.#firstHeardMs = Math.min(this.#firstHeardMs, nowMs);
    // Compute the median again now, so that the reply to this report already reflects this host's vote.
    if (this.#machines < CLOCKS_MIN && !this.#clocks.has(hostId)) this.#dueMs = Math.min(this.#dueMs, nowMs);
    const agreedOffsetMs = timeMs > 0 ? timeMs - nowMs : undefined;
    const machine = machineOf(report) || hostId;
    this.#clocks.set(hostId, { machine, machineOffsetMs: clockMs - nowMs, agreedOffsetMs, heardMs: nowMs });
  }

  /** Milliseconds since 1970; 0 while too few machines have reported their clocks. Only the leader calls it. */
  time(nowMs: TimeMs): number {
    if (this.#clocks.size < CLOCKS_MIN && nowMs < this.#firstHeardMs + this.#waitMaxMs) return 0;
    if (nowMs >= this.#dueMs) {
      this.#review(nowMs);
      this.#dueMs = nowMs + MEDIAN_EVERY_MS;
    }
    return this.#offsetMs === undefined ? 0 : Math.floor(this.#offsetMs + nowMs);
  }

  /** The wall clock of this master, or the time of the deployment if that shows the wall clock to be wrong. */
  checked(wallClockMs: number, nowMs: TimeMs): number {
    const timeMs = this.time(nowMs);
    return timeMs === 0 || isSmall(timeMs - wallClockMs) ? wallClockMs : timeMs;
  }

  #review(nowMs: TimeMs): void {
    for (const [hostId, { heardMs }] of this.#clocks) if (nowMs - heardMs > FORGET_MS) this.#clocks.delete(hostId);
    const clocks = [...this.#clocks.values()];
    if (clocks.length === 0) return;
    const silent = this.#members()
      .filter(({ hostId }) => !this.#clocks.has(hostId))
      .map((host) => ({ machine: machineOf(host), offsetMs: undefined }));
    const count = (offsetOf: (clock: Clock) => number): ClockRange =>
      countVotes([...silent, ...clocks.map((clock) => ({ machine: clock.machine, offsetMs: offsetOf(clock) }))]);
    const range = count(({ machineOffsetMs }) => machineOffsetMs);
    const agreedMs = agreedOf(clocks);
    // After a long pause another master may have led meanwhile.
    if (agreedMs !== undefined && (this.#offsetMs === undefined || nowMs > this.#dueMs + FORGET_MS)) {
      // Machines that never reported to the previous leader may outvote its time.
      this.#offsetMs = Math.min(agreedMs, count((clock) => clock.agreedOffsetMs ?? clock.machineOffsetMs).toMs);
      this.#machines = Math.max(this.#machines, range.machines);
      this.#held = undefined;
    }
    const offsetMs = this.#offsetMs ?? range.fromMs;
    if (!Number.isFinite(offsetMs)) return;
    const isOutvoted = this.#machines < CLOCKS_MIN && range.machines > this.#machines;
    this.#machines = Math.max(this.#machines, range.machines);
    // If the hosts see no step, then this master's monotonic clock has stopped for a while, as on a suspended machine.
    const isOwnStep =
      agreedMs !== undefined && !isSmall(agreedMs - offsetMs) && isSmall(within(range, agreedMs) - agreedMs);
    const machinesMs = within(range, isOwnStep ? agreedMs : offsetMs);
    const stepMs = machinesMs - offsetMs;
    if (!isSmall(stepMs) && !isOutvoted && !isOwnStep && this.#holds(stepMs, nowMs)) return;
    this.#offsetMs = machinesMs;
    if (this.#held !== undefined)
      this.#onStep({ kind: isSmall(stepMs) ? "returned" : "followed", stepMs: this.heldMs });
    this.#held = undefined;
  }

  #holds(stepMs: number, nowMs: TimeMs): boolean {
    if (this.#held === undefined || !isSmall(stepMs - this.#held.stepMs)) {
      this.#held = { stepMs, sinceMs: nowMs };
      this.#onStep({ kind: "held", stepMs });
    }
    return nowMs - this.#held.sinceMs < STEP_WAIT_MS;
  }
}

function isSmall(stepMs: number): boolean {
  return Math.abs(stepMs) <= STEP_MS;
}

/**
 * While machines are silent, the median is only known to lie in a range. The time moves no further than into that
 * range.
 */
function within({ fromMs, toMs }: ClockRange, offsetMs: number): number {
  return Math.min(Math.max(offsetMs, fromMs), toMs);
}

/** The median of the times that the hosts have received from the masters. Undefined if no host has received one. */
function agreedOf(clocks: readonly Clock[]): number | undefined {
  const votes = clocks.flatMap(({ machine, agreedOffsetMs: offsetMs }) =>
    offsetMs === undefined ? [] : { machine, offsetMs },
  );
  return votes.length === 0 ? undefined : countVotes(votes).fromMs;
}
