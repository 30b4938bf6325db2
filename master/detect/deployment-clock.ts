/**
 * The time on which all hosts agree: the median of their machines' clocks (shared/clock-votes.ts). A host or master
 * with a wrong clock does not matter, as long as most machines have a correct one.
 *
 * Invariant: the time starts only at a value that the clocks of most machines have reached, and jumps forward only to
 * such a value. A machine that has shard members counts towards the total number of machines even while it is silent.
 * So after a power cut, the clock of the first machine to start is never trusted on its own, however long the other
 * machines take.
 *
 * A faulty time server makes all clocks jump together. Once the time has followed a forward jump, that cannot be
 * undone, because a shard's time never goes back. So after a large jump (a "step"), the time keeps advancing with the
 * monotonic clock, and follows the jump only if the jump persists. A new leading master continues from the time that
 * the hosts received from the previous leader.
 */
import { type MedianClockRange, medianClockRange } from "../../shared/clock-votes.js";
import { type HostLocation, machineOf } from "../../shared/input/host-port.js";
import type { HostId, TimeMs } from "../../shared/types/ids.js";

/** The median is cached for this long, because computing it for every report is too expensive with many hosts. */
const MEDIAN_EVERY_MS = 1_000;
const FORGET_MS = 60_000;
/**
 * A new deployment does not know its machines yet. So `time()` returns 0 until this many hosts have reported their
 * clocks, or until `WAIT_MAX_MS` has passed since the first report. While the time is based on fewer machines than
 * this, a machine that joins may outvote the others and change the time immediately.
 */
const CLOCKS_MIN = 3;
const WAIT_MAX_MS = 4_000;
/**
 * Clock jumps up to this size are followed immediately, because they can occur without any faulty clock: a report that
 * arrives late has an old clock reading, which looks like a small jump. Following such a jump is safe for call ids
 * (with which shards deduplicate commands). They depend on the deployment's time, but tolerate a jump of this size.
 */
const STEP_MS = 10_000;
/** A clock jump of more than `STEP_MS` is followed only after it has persisted for this long. */
export const CLOCK_JUMP_ACCEPT_AFTER_MS = 300_000;

/** The times in a host's report, in milliseconds since 1970. A field is 0 or absent if the host does not report it. */
export interface ReportedClock extends HostLocation {
  /** The wall clock of the host's machine. */
  readonly clockMs?: number | undefined;
  /** The deployment's time, as the host has received it from the masters. */
  readonly timeMs?: number | undefined;
}

/**
 * An event about a large clock jump: the deployment's time ignores the jump for now ("held"), has followed it
 * ("followed"), or the clocks have jumped back ("returned").
 */
export interface ClockJumpEvent {
  readonly kind: "held" | "followed" | "returned";
  /** Positive if the clocks went forward. */
  readonly stepMs: number;
}

/** The clocks that one host has reported. Each offset is a wall-clock time minus the monotonic time of this master. */
interface Clock {
  readonly machine: string;
  readonly machineOffsetMs: number;
  readonly agreedOffsetMs: number | undefined;
  readonly heardMs: TimeMs;
}

interface Member extends HostLocation {
  readonly hostId: HostId;
}

export interface DeploymentClockOptions {
  /** Returns the hosts that have shard members, except removed hosts. */
  readonly members?: () => readonly Member[];
  readonly onStep?: (step: ClockJumpEvent) => void;
  /** True if the deployment has only one host, so that there are no other clocks to wait for. */
  readonly isAlone?: boolean | undefined;
}

/** Derives the time on which all hosts agree from the clocks of their machines. */
export class DeploymentClock {
  readonly #clocks = new Map<HostId, Clock>();
  readonly #members: () => readonly Member[];
  readonly #onStep: (step: ClockJumpEvent) => void;
  readonly #waitMaxMs: number;
  #offsetMs: number | undefined;
  /** The largest number of machines that any median has counted so far, including silent machines. */
  #machines = 0;
  #held: { readonly stepMs: number; readonly sinceMs: TimeMs } | undefined;
  #dueMs: TimeMs = 0;
  #firstHeardMs: TimeMs = Number.POSITIVE_INFINITY;

  constructor({ members = () => [], onStep = () => {}, isAlone = false }: DeploymentClockOptions = {}) {
    this.#members = members;
    this.#onStep = onStep;
    this.#waitMaxMs = isAlone ? 0 : WAIT_MAX_MS;
  }

  /** The size of the clock jump that the deployment's time has not followed yet; 0 if there is none. */
  get heldMs(): number {
    return this.#held?.stepMs ?? 0;
  }

  observe(hostId: HostId, report: ReportedClock, nowMs: TimeMs): void {
    const { clockMs = 0, timeMs = 0 } = report;
    if (clockMs <= 0) return;
    this.#firstHeardMs = Math.min(this.#firstHeardMs, nowMs);
    // While few machines are known, a new host's clock may change the median. So make the next `time()` recompute the
    // median, and the reply to this report will already include this host's clock.
    if (this.#machines < CLOCKS_MIN && !this.#clocks.has(hostId)) this.#dueMs = Math.min(this.#dueMs, nowMs);
    const agreedOffsetMs = timeMs > 0 ? timeMs - nowMs : undefined;
    const machine = machineOf(report) || hostId;
    this.#clocks.set(hostId, { machine, machineOffsetMs: clockMs - nowMs, agreedOffsetMs, heardMs: nowMs });
  }

  /**
   * Returns the deployment's time in milliseconds since 1970, or 0 while too few machines have reported their clocks.
   * Only the leading master calls it.
   */
  time(nowMs: TimeMs): number {
    if (this.#clocks.size < CLOCKS_MIN && nowMs < this.#firstHeardMs + this.#waitMaxMs) return 0;
    if (nowMs >= this.#dueMs) {
      this.#review(nowMs);
      this.#dueMs = nowMs + MEDIAN_EVERY_MS;
    }
    return this.#offsetMs === undefined ? 0 : Math.floor(this.#offsetMs + nowMs);
  }

  /** Returns this master's wall-clock time, or the deployment's time if the two differ by more than `STEP_MS`. */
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
    const count = (offsetOf: (clock: Clock) => number): MedianClockRange =>
      medianClockRange([...silent, ...clocks.map((clock) => ({ machine: clock.machine, offsetMs: offsetOf(clock) }))]);
    const range = count(({ machineOffsetMs }) => machineOffsetMs);
    const agreedMs = agreedOf(clocks);
    // Adopt the time that the hosts have received from the masters (`agreedMs`). This is needed if this master has no
    // time yet, or has not computed it for a long while, because another master may have led meanwhile.
    if (agreedMs !== undefined && (this.#offsetMs === undefined || nowMs > this.#dueMs + FORGET_MS)) {
      // The previous leader may have chosen that time without hearing from some machines. So take the median again over
      // all machines. Each host contributes the time that it received, or its machine's clock if it received none. Use
      // this median if it is earlier than the previous leader's time.
      this.#offsetMs = Math.min(agreedMs, count((clock) => clock.agreedOffsetMs ?? clock.machineOffsetMs).toMs);
      this.#machines = Math.max(this.#machines, range.machines);
      this.#held = undefined;
    }
    const offsetMs = this.#offsetMs ?? range.fromMs;
    if (!Number.isFinite(offsetMs)) return;
    const isOutvoted = this.#machines < CLOCKS_MIN && range.machines > this.#machines;
    this.#machines = Math.max(this.#machines, range.machines);
    // `isOwnStep` is true if an apparent jump is this master's own fault. Its time is far from the time that the hosts
    // received from the masters, but the hosts' clocks still agree with that received time. Then the hosts' clocks have
    // not jumped. Instead this master's monotonic clock has stopped for a while, as on a suspended machine.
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
    return nowMs - this.#held.sinceMs < CLOCK_JUMP_ACCEPT_AFTER_MS;
  }
}

function isSmall(stepMs: number): boolean {
  return Math.abs(stepMs) <= STEP_MS;
}

/**
 * Clamps the offset to the range. While some machines are silent, the median is only known to lie in that range, so the
 * time is corrected only as far as needed to reach the range.
 */
function within({ fromMs, toMs }: MedianClockRange, offsetMs: number): number {
  return Math.min(Math.max(offsetMs, fromMs), toMs);
}

/** The median of the times that the hosts have received from the masters. Undefined if no host has received one. */
function agreedOf(clocks: readonly Clock[]): number | undefined {
  const votes = clocks.flatMap(({ machine, agreedOffsetMs: offsetMs }) =>
    offsetMs === undefined ? [] : { machine, offsetMs },
  );
  return votes.length === 0 ? undefined : medianClockRange(votes).fromMs;
}
