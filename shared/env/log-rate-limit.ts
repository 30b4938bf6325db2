/**
 * Limits log lines about repeated events, such as a refused peer that retries every second: the first line of each kind
 * is written, then at most one per minute.
 */
import type { TimeMs } from "../types/ids.js";

const EVERY_MS = 60_000;
/** The number of kinds is limited, because they contain data from peers. */
const KINDS_MAX = 1_000;

export class LogRateLimit {
  readonly #now: () => TimeMs;
  readonly #loggedAtMs = new Map<string, TimeMs>();

  constructor(now: () => TimeMs) {
    this.#now = now;
  }

  /** Returns true if a line of this kind should be written now. */
  due(kind: string): boolean {
    const now = this.#now();
    const last = this.#loggedAtMs.get(kind);
    if (last !== undefined && now - last < EVERY_MS) return false;
    if (this.#loggedAtMs.size >= KINDS_MAX) this.#loggedAtMs.clear();
    this.#loggedAtMs.set(kind, now);
    return true;
  }
}
