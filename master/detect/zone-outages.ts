/**
 * Detects the failure of a zone: most of its hosts are silent, while the hosts of other zones are not. Such failures
 * are usually temporary, so the zone's hosts do not count as Down until `zoneHoldMs` has passed.
 */
import type { OutageMachineCounts } from "./outage-limiter.js";
import type { DetectorModeReason } from "./types.js";

/** A smaller zone never counts as failed, because its failure cannot be told from the loss of one or two machines. */
const HOSTS_MIN = 3;
/** A zone counts as failed when this fraction of its machines is silent. */
const OUT_PART = 0.55;
/** If more than this fraction of the other zones' machines is silent too, the failure is not that of one zone. */
const OTHERS_PART = 0.1;

/** Tracks the failed zones, whose hosts do not count as Down until `zoneHoldMs` has passed. */
export class ZoneOutages {
  readonly #holdMs: number;
  /** Failed zones, with the time of their failure. */
  readonly #outSinceMs = new Map<string, number>();

  constructor(holdMs: number) {
    this.#holdMs = holdMs;
  }

  /** Updates which zones have failed, from the counts of each zone. A failure ends when enough hosts are back. */
  update(counts: ReadonlyMap<string, OutageMachineCounts>, nowMs: number): void {
    let hosts = 0;
    let silent = 0;
    for (const zone of counts.values()) {
      hosts += zone.hosts;
      silent += zone.silent;
    }
    for (const zone of this.#outSinceMs.keys()) if (!isOut(counts.get(zone))) this.#outSinceMs.delete(zone);
    for (const [name, zone] of counts) {
      if (this.#outSinceMs.has(name) || zone.hosts < HOSTS_MIN || !isOut(zone)) continue;
      const others = hosts - zone.hosts;
      if (others > 0 && silent - zone.silent <= others * OTHERS_PART) this.#outSinceMs.set(name, nowMs);
    }
  }

  /** True while the replicas of this zone must not be replaced. */
  holds(zone: string, nowMs: number): boolean {
    const sinceMs = this.#outSinceMs.get(zone);
    return sinceMs !== undefined && nowMs - sinceMs < this.#holdMs;
  }

  /** Returns one reason for each failed zone whose replicas are not being replaced yet. */
  reasons(nowMs: number): DetectorModeReason[] {
    const held = [...this.#outSinceMs].filter(([zone]) => this.holds(zone, nowMs));
    return held.map(([zone, sinceMs]) => ({ kind: "zoneDown", zone, leftMs: this.#holdMs - (nowMs - sinceMs) }));
  }

  /** Must be called when this master becomes the leader, so that it starts its own timer for each failed zone. */
  reset(): void {
    this.#outSinceMs.clear();
  }
}

function isOut(zone: OutageMachineCounts | undefined): boolean {
  return zone !== undefined && zone.silent >= zone.hosts * OUT_PART;
}
