/**
 * The time on which all hosts agree: the median of their clocks. A host or master with a wrong clock does not matter,
 * as long as most hosts have a right one.
 *
 * A wrong time server makes all clocks step together. Following it forward cannot be undone, because the time of a
 * shard never goes back. So after a large step the time goes on by the steady clock, and follows only a step that
 * lasts. A new leader of the masters continues from the time that the hosts have from the last one.
 */
import type { HostId, TimeMs } from "../../shared/types/ids.js";

/** The median is cached for this long, because computing it for every report is too expensive with many hosts. */
const MEDIAN_EVERY_MS = 1_000;
const FORGET_MS = 60_000;
/** `time` returns 0 until this many hosts have reported their clocks, or `WAIT_MAX_MS` after the first report. */
const CLOCKS_MIN = 3;
const WAIT_MAX_MS = 4_000;
/** Smaller steps are followed at once. Delayed reports look like them, and call ids have a margin for them. */
const STEP_MS = 10_000;
/** A larger step is followed when it has lasted this long. */
export const STEP_WAIT_MS = 300_000;

/** The times in a host's report, in milliseconds since 1970. 0 or absent if the host does not report them. */
export interface ReportedClock {
  /** The clock of its machine. */
  readonly clockMs?: number | undefined;
  /** The time that it has from the masters. */
  readonly timeMs?: number | undefined;
}

/** What became of a large step: it is held back, was followed, or the clocks have returned. */
export interface ClockStep {
  readonly kind: "held" | "followed" | "returned";
  /** Positive if the clocks went forward. */
  readonly stepMs: number;
}

/** All offsets are a time minus the steady time of this master. */
interface Clock {
  readonly machineOffsetMs: number;
  readonly agreedOffsetMs: number | undefined;
  readonly heardMs: TimeMs;
}

export class DeploymentClock {
  readonly #clocks = new Map<HostId, Clock>();
  readonly #onStep: (step: ClockStep) => void;
  readonly #waitMaxMs: number;
  #offsetMs: number | undefined;
  /** The time rests on so few clocks that further hosts may outvote it. */
  #isProvisional = true;
  #held: { readonly stepMs: number; readonly sinceMs: TimeMs } | undefined;
  #dueMs: TimeMs = 0;
  #firstHeardMs: TimeMs = Number.POSITIVE_INFINITY;

  /** `isAlone`: there is only one host, so no other clock is worth waiting for. */
  constructor(onStep: (step: ClockStep) => void = () => {}, isAlone = false) {
    this.#onStep = onStep;
    this.#waitMaxMs = isAlone ? 0 : WAIT_MAX_MS;
  }

  /** The step that is held back; 0 if there is none. */
  get heldMs(): number {
    return this.#held?.stepMs ?? 0;
  }

  observe(hostId: HostId, { clockMs = 0, timeMs = 0 }: ReportedClock, nowMs: TimeMs): void {
    if (clockMs <= 0) return;
    this.#firstHeardMs = Math.min(this.#firstHeardMs, nowMs);
    const agreedOffsetMs = timeMs > 0 ? timeMs - nowMs : undefined;
    this.#clocks.set(hostId, { machineOffsetMs: clockMs - nowMs, agreedOffsetMs, heardMs: nowMs });
  }

  /** Milliseconds since 1970; 0 while too few hosts have reported their clocks. Only the leader calls it. */
  time(nowMs: TimeMs): number {
    if (this.#clocks.size < CLOCKS_MIN && nowMs < this.#firstHeardMs + this.#waitMaxMs) return 0;
    if (this.#offsetMs === undefined || nowMs >= this.#dueMs) {
      this.#review(nowMs);
      this.#dueMs = nowMs + MEDIAN_EVERY_MS;
    }
    return this.#offsetMs === undefined ? 0 : Math.floor(this.#offsetMs + nowMs);
  }

  #review(nowMs: TimeMs): void {
    for (const [hostId, { heardMs }] of this.#clocks) if (nowMs - heardMs > FORGET_MS) this.#clocks.delete(hostId);
    const clocks = [...this.#clocks.values()];
    const machinesMs = median(clocks.map(({ machineOffsetMs }) => machineOffsetMs));
    if (machinesMs === undefined) return;
    const agreedMs = median(clocks.flatMap(({ agreedOffsetMs }) => agreedOffsetMs ?? []));
    // After a long pause another master may have led meanwhile.
    if (agreedMs !== undefined && (this.#offsetMs === undefined || nowMs > this.#dueMs + FORGET_MS)) {
      this.#offsetMs = agreedMs;
      this.#isProvisional = false;
      this.#held = undefined;
    }
    const stepMs = machinesMs - (this.#offsetMs ?? machinesMs);
    const isOutvoted = this.#isProvisional && clocks.length >= CLOCKS_MIN;
    if (isOutvoted) this.#isProvisional = false;
    // If the hosts see no step, the steady clock of this master has stood still, as in a suspended machine.
    const isOwnStep = agreedMs !== undefined && isSmall(machinesMs - agreedMs);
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

function median(values: number[]): number | undefined {
  return values.sort((a, b) => a - b)[(values.length - 1) >> 1];
}
