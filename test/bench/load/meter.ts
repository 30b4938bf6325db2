/** Counts and latencies of one process within the measured window. Only every eighth client is timed. */
import { build, decodeFromCompressedBase64, encodeIntoCompressedBase64, type Histogram } from "hdr-histogram-js";
import type { Report } from "../plan.js";

const LARGEST_US = 60_000_000;

/** One in this many clients is timed: all clients are alike, and a timestamp for each would itself be a load. */
export const TIMED_EVERY = 8;

export function newHistogram(): Histogram {
  return build({ lowestDiscernibleValue: 1, highestTrackableValue: LARGEST_US, numberOfSignificantValueDigits: 3 });
}

/** The counts of all clients of one process. */
export type Counts = Pick<Report, "completed" | "failed" | "shed" | "heldBack" | "offered" | "acked" | "histogram">;

export class Meter {
  readonly histogram = newHistogram();
  measuring = false;
  completed = 0;
  failed = 0;
  shed = 0;
  heldBack = 0;
  offered = 0;
  acked = 0;

  /** Counts `count` successful operations. */
  done(count: number): void {
    if (this.measuring) this.completed += count;
  }

  /** Counts operations that were refused or have failed. */
  missed(ended: "busy" | "heldBack" | "failed", count: number): void {
    if (ended === "failed") this.failed += count;
    else if (this.measuring) {
      this.shed += count;
      if (ended === "heldBack") this.heldBack += count;
    }
  }

  took(durationMs: number): void {
    if (!this.measuring) return;
    this.histogram.recordValue(Math.min(LARGEST_US, Math.max(1, Math.round(durationMs * 1000))));
  }

  counts(): Counts {
    const { completed, failed, shed, heldBack, offered, acked, histogram } = this;
    return { completed, failed, shed, heldBack, offered, acked, histogram: packHistogram(histogram) };
  }
}

/** The histogram in the format shared by processes of all languages: V2, compressed, base64. */
export function packHistogram(histogram: Histogram): string {
  return encodeIntoCompressedBase64(histogram);
}

export function mergeHistograms(packed: readonly string[]): Histogram {
  const merged = newHistogram();
  for (const text of packed) merged.add(decodeFromCompressedBase64(text));
  return merged;
}
