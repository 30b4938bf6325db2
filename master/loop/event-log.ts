/**
 * Writes the events of shard 0 to the log of the leading master, for operators who read logs instead of
 * `drumline events`. An outage can affect thousands of shards, so each kind of event gets a limited number of lines per
 * minute. Further events are only counted.
 */
import type { Logger } from "../../shared/env/env.js";
import type { EventRecord, EventSeverity, MasterStateView } from "../db/index.js";

const PERIOD_MS = 60_000;
const LINES_MAX = 20;

const LEVELS: Readonly<Record<EventSeverity, "info" | "warn" | "error">> = {
  info: "info",
  warning: "warn",
  alert: "error",
};

interface Period {
  readonly sinceMs: number;
  lines: number;
  omitted: number;
}

/** Copies the new events of shard 0 to the leading master's logger. */
export class EventLog {
  readonly #logger: Pick<Logger, "info" | "warn" | "error">;
  /** Keyed by the kind of event. */
  readonly #periods = new Map<string, Period>();
  /** Sequence number of the next event to log. Undefined while another master leads and logs the events. */
  #nextSequence: number | undefined;

  constructor(logger: Pick<Logger, "info" | "warn" | "error">) {
    this.#logger = logger;
  }

  /** Must be called at the end of a leadership. */
  clear(): void {
    this.#nextSequence = undefined;
    this.#periods.clear();
  }

  /**
   * Logs the new events. The leader must call this in each cycle. The first call after an election logs nothing, and
   * only remembers the current sequence number.
   */
  write({ events, nextEventSequence }: Pick<MasterStateView, "events" | "nextEventSequence">, nowMs: number): void {
    const from = this.#nextSequence ?? nextEventSequence;
    this.#nextSequence = nextEventSequence;
    this.#endPeriods(nowMs);
    if (from === nextEventSequence) return;
    for (const event of events) if (event.sequence >= from) this.#tell(event, nowMs);
  }

  #tell({ kind, severity, subject, text }: EventRecord, nowMs: number): void {
    const period = this.#periods.getOrInsert(kind, { sinceMs: nowMs, lines: 0, omitted: 0 });
    if (period.lines === LINES_MAX) {
      period.omitted += 1;
      return;
    }
    period.lines += 1;
    this.#logger[LEVELS[severity]]({ ...(subject === "" ? {} : { subject }), text }, kind);
  }

  #endPeriods(nowMs: number): void {
    for (const [kind, { sinceMs, omitted }] of this.#periods) {
      if (nowMs - sinceMs < PERIOD_MS) continue;
      this.#periods.delete(kind);
      if (omitted > 0) this.#logger.info({ omitted, text: "more events occurred: see drumline events" }, kind);
    }
  }
}
