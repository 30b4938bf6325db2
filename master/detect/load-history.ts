/**
 * The load of every host during the last hour, for the dashboard's charts. Every master keeps its own history, so a new
 * leader has the data too. The history takes about 4 kB per host.
 */
import type { HostLoad } from "../../shared/types/host-report.js";
import type { HostId, TimeMs } from "../../shared/types/ids.js";

const STEP_MS = 30_000;
const STEPS = 120;

/**
 * One host's load over time. Each curve has one value per `stepMs`, oldest first. A value is null if the host did not
 * report in that step, or does not measure the value.
 */
export interface LoadCurves {
  readonly stepMs: number;
  readonly writesPerSecond: readonly (number | null)[];
  /** Mean time from a proposal on this host to its answer, weighted by writes. */
  readonly writeMs: readonly (number | null)[];
  readonly cpuPercent: readonly (number | null)[];
  /** Used part of the disk. */
  readonly diskPercent: readonly (number | null)[];
}

type Field = Exclude<keyof LoadCurves, "stepMs">;
type Sample = Readonly<Record<Field, number>>;
const FIELDS: readonly Field[] = ["writesPerSecond", "writeMs", "cpuPercent", "diskPercent"];

function sampleOf(load: HostLoad): Sample {
  const { writesPerSecond, writeMicros = 0, cpuPercent, diskSizeBytes, diskFreeBytes } = load;
  const diskPercent = diskSizeBytes === 0 ? Number.NaN : 100 * (1 - diskFreeBytes / diskSizeBytes);
  return { writesPerSecond, writeMs: writeMicros === 0 ? Number.NaN : writeMicros / 1_000, cpuPercent, diskPercent };
}

/**
 * Returns the weight of a host's write latency in a weighted mean. The weight is the host's write rate, but is never 0,
 * because a host may measure a latency although its reported rate is 0. The reported rate is rounded, and counts only
 * the shards that the host leads.
 */
export function writeLatencyWeight(writesPerSecond: number): number {
  return Math.max(writesPerSecond, 0.01);
}

/** A ring buffer with the mean value of each time step of one curve. Unknown values (NaN) are ignored. */
class Ring {
  readonly #means = new Float32Array(STEPS);
  readonly #weights = new Float32Array(STEPS);
  #last = 0;

  add(value: number, step: number, weight: number): void {
    // Clear the time steps that have passed without a report, so that they appear as gaps.
    for (let gone = Math.max(this.#last + 1, step - STEPS + 1); gone <= step; gone++) this.#weights[gone % STEPS] = 0;
    this.#last = step;
    if (Number.isNaN(value)) return;
    const at = step % STEPS;
    const sum = (this.#weights[at] ?? 0) + weight;
    const before = sum === weight ? 0 : (this.#means[at] ?? 0);
    this.#weights[at] = sum;
    this.#means[at] = before + ((value - before) * weight) / sum;
  }

  valuesTo(lastStep: number): (number | null)[] {
    return Array.from({ length: STEPS }, (_, i) => {
      const step = lastStep - STEPS + 1 + i;
      const at = ((step % STEPS) + STEPS) % STEPS;
      const isKnown = step <= this.#last && step > this.#last - STEPS && (this.#weights[at] ?? 0) > 0;
      return isKnown ? Math.round((this.#means[at] ?? 0) * 100) / 100 : null;
    });
  }
}

interface HostRings extends Readonly<Record<Field, Ring>> {
  lastStep: number;
}

/** Keeps the load of every host during the last hour, for the dashboard's charts. */
export class LoadHistory {
  readonly #hosts = new Map<HostId, HostRings>();
  #lastStep = 0;

  /** Records the load from an accepted report. */
  note(hostId: HostId, load: HostLoad, nowMs: TimeMs): void {
    const step = Math.floor(nowMs / STEP_MS);
    if (step !== this.#lastStep) this.#forget(step);
    this.#lastStep = step;
    const rings = this.#hosts.getOrInsertComputed(hostId, newRings);
    rings.lastStep = step;
    const sample = sampleOf(load);
    for (const field of FIELDS) {
      rings[field].add(sample[field], step, field === "writeMs" ? writeLatencyWeight(sample.writesPerSecond) : 1);
    }
  }

  #forget(step: number): void {
    for (const [hostId, { lastStep }] of this.#hosts) if (lastStep <= step - STEPS) this.#hosts.delete(hostId);
  }

  /** Returns the host's load curves, or undefined if the host has not reported during the last hour. */
  of(hostId: HostId): LoadCurves | undefined {
    const rings = this.#hosts.get(hostId);
    if (rings === undefined) return undefined;
    const curve = (field: Field): (number | null)[] => rings[field].valuesTo(this.#lastStep);
    return {
      stepMs: STEP_MS,
      writesPerSecond: curve("writesPerSecond"),
      writeMs: curve("writeMs"),
      cpuPercent: curve("cpuPercent"),
      diskPercent: curve("diskPercent"),
    };
  }
}

function newRings(): HostRings {
  const rings = { writesPerSecond: new Ring(), writeMs: new Ring(), cpuPercent: new Ring(), diskPercent: new Ring() };
  return { ...rings, lastStep: 0 };
}
