/**
 * Records the outages of shards in the event log. An outage that the planner sees while it lasts gets the event
 * `shard.unavailable`. Every outage gets `shard.outage` after its end, with the times that the hosts have measured
 * (outage-evidence.ts), even if it was too short for the planner or the masters were down.
 *
 * Invariant: the event log is the only record of what has been recorded. So an event that was lost with a leadership is
 * created again, and a new leading master ends the outages that its predecessor has announced, without repeating any.
 */
import type { ShardId } from "../../shared/types/ids.js";
import {
  type EventOutages,
  type MasterCommand,
  type MasterStateView,
  membersOfShard,
  OUTAGE_BEGUN_EVENT,
  OUTAGE_ENDED_EVENT,
  OUTAGES_PER_EVENT_MAX,
  type ShardOutage,
  shortenEventText,
} from "../db/index.js";
import { CurrentReports } from "../detect/index.js";
import { describeWaitReasons, type Plan, type PlanView, type ShardStatus } from "../plan/index.js";
import type { OutageEvidence, ProvenOutage } from "./outage-evidence.js";
import { describeOutages } from "./outage-text.js";

/** Shorter outages are not recorded. */
const OUTAGE_MS_MIN = 3_000;
/** An outage is recorded this long after its end, when all members have reported their gaps. */
const SETTLE_MS = 2_000;
/** After an event, further outages are collected for this long, so that they share the next event. */
const COLLECT_MS = 5_000;
/** Bounds the time for which one cycle blocks the event loop. */
const EXAMINED_MAX = 2 * OUTAGES_PER_EVENT_MAX;
/** A host reports that its leader's state machine hangs after this time (nodehost/engine/applying/diagnosis.ts). */
const HANG_NOTICED_MS = 5_000;

interface Cycle {
  readonly view: PlanView;
  readonly nowMs: number;
  /** Converts a time of the monotonic clock. An unknown time becomes 0. */
  readonly toWallClock: (ms: number) => number;
}

/** Creates the events for the beginning and the end of outages. */
export class OutageEvents {
  readonly #evidence: OutageEvidence;
  /** The last recorded outage of each shard. */
  readonly #recorded = new Map<ShardId, ShardOutage>();
  /** The shards whose last recorded outage has no end. */
  readonly #announced = new Set<ShardId>();
  /**
   * The end of each shard's last examined outage, on the monotonic clock. Hosts report a gap for an hour, and after a
   * step of the wall clock it would not match the log anymore.
   */
  readonly #examinedMs = new Map<ShardId, number>();
  /** The sequence number of the first event that has not been read into `#recorded`. */
  #nextSequence = 0;
  /** Old events list no shards (event-retention.ts). What ended before the last of them counts as recorded. */
  #unlistedUntilMs = 0;
  /** Since when the plans have shown each shard as unavailable. */
  #unavailableSinceMs = new Map<ShardId, number>();
  /** Since when each announced shard has had a leader again. */
  readonly #returnedMs = new Map<ShardId, number>();
  #nextBegunMs = Number.NEGATIVE_INFINITY;
  #nextEndedMs = Number.NEGATIVE_INFINITY;

  constructor(evidence: OutageEvidence) {
    this.#evidence = evidence;
  }

  /** Must be called at the end of a leadership. */
  clear(): void {
    for (const byShard of [this.#recorded, this.#announced, this.#unavailableSinceMs, this.#returnedMs])
      byShard.clear();
    this.#nextSequence = 0;
  }

  /** `nowMs` is the time of the monotonic clock at which `view` was taken. */
  of(view: PlanView, plan: Plan, nowMs: number): MasterCommand[] {
    const { db, detector, wallClockMs } = view;
    this.#readLog(db);
    // Without current reports the state of shards is unknown.
    if (!detector.mayRestart) return [];
    const toWallClock = (ms: number): number => Math.max(0, Math.round(wallClockMs - nowMs + ms));
    const cycle = { view, nowMs, toWallClock };
    const unavailable = plan.shards.filter((status) => status.unavailable);
    const known = this.#unavailableSinceMs;
    this.#unavailableSinceMs = new Map(unavailable.map(({ shardId }) => [shardId, known.get(shardId) ?? nowMs]));
    const ended = nowMs < this.#nextEndedMs ? [] : [...this.#provenEnds(cycle), ...this.#unprovenEnds(cycle)];
    const begun =
      nowMs < this.#nextBegunMs ? [] : unavailable.flatMap((status) => this.#beginning(cycle, status) ?? []);
    if (ended.length > 0) this.#nextEndedMs = nowMs + COLLECT_MS;
    if (begun.length > 0) this.#nextBegunMs = nowMs + COLLECT_MS;
    return [...this.#commands(view, ended, []), ...this.#commands(view, begun, unavailable)];
  }

  #readLog(db: MasterStateView): void {
    if (this.#nextSequence === db.nextEventSequence) return;
    for (const { sequence, kind, atMs, outages } of db.events) {
      if (sequence < this.#nextSequence) continue;
      if (outages !== undefined) this.#note(outages);
      else if (kind === OUTAGE_ENDED_EVENT && this.#nextSequence === 0) this.#unlistedUntilMs = atMs - SETTLE_MS;
    }
    this.#nextSequence = db.nextEventSequence;
    for (const byShard of [this.#recorded, this.#examinedMs]) {
      if (byShard.size <= 2 * db.shards.size) continue;
      for (const id of byShard.keys()) if (!db.shards.has(id) && !this.#announced.has(id)) byShard.delete(id);
    }
  }

  #note({ shards }: EventOutages): void {
    for (const outage of shards) {
      this.#recorded.set(outage.shardId, outage);
      this.#returnedMs.delete(outage.shardId);
      if (outage.endedAtMs === 0) this.#announced.add(outage.shardId);
      else this.#announced.delete(outage.shardId);
    }
  }

  #beginning({ view, nowMs, toWallClock }: Cycle, { shardId, health }: ShardStatus): ShardOutage | undefined {
    const membership = view.db.shards.get(shardId)?.confirmed;
    if (membership === undefined || this.#announced.has(shardId)) return undefined;
    // An earlier outage is recorded first.
    if (this.#evidence.unexamined.has(shardId)) return undefined;
    const { reportIntervalMs } = view.config.timing;
    const seenMs = this.#unavailableSinceMs.get(shardId) ?? nowMs;
    // A shard also seems to have no leader while the reports of an election, or a new master's first ones, are arriving.
    const isDoubtful = view.detector.mode === "warming" || nowMs - seenMs < 2 * reportIntervalMs;
    if (health !== "quorumLost" && isDoubtful) return undefined;
    const isHanging = health !== "quorumLost" && new CurrentReports(view).leaderOf(shardId) !== undefined;
    const contactMs = isHanging
      ? seenMs - reportIntervalMs - HANG_NOTICED_MS
      : Math.min(seenMs, this.#evidence.lastContactMs(shardId, membership));
    if (nowMs - contactMs < OUTAGE_MS_MIN) return undefined;
    const beganAtMs = Math.max(toWallClock(contactMs), this.#recorded.get(shardId)?.endedAtMs ?? 0);
    return { shardId, beganAtMs, endedAtMs: 0, isUpperBound: true };
  }

  /** A shard stays in `unexamined` until the log has all of its outages. */
  #provenEnds(cycle: Cycle): ShardOutage[] {
    const { unexamined } = this.#evidence;
    const found: ShardOutage[] = [];
    for (const shardId of [...unexamined].slice(0, EXAMINED_MAX)) {
      unexamined.delete(shardId);
      const shard = cycle.view.db.shards.get(shardId);
      if (shard?.confirmed === undefined || shard.tombstone) continue;
      const examinedMs = this.#examinedMs.get(shardId) ?? Number.NEGATIVE_INFINITY;
      const proven = this.#evidence.endedOutages(shardId, shard.confirmed).filter((one) => one.endedMs > examinedMs);
      const unrecorded = proven.flatMap((outage) => this.#unrecordedPart(cycle, shardId, outage) ?? []);
      if (unrecorded.length === 0) {
        const last = proven.at(-1);
        if (last !== undefined && this.#recorded.has(shardId)) this.#examinedMs.set(shardId, last.endedMs + SETTLE_MS);
        continue;
      }
      unexamined.add(shardId);
      // A member that awakes from a stall believes in its old leader for a moment, although the outage continues.
      if (this.#announced.has(shardId) && this.#unavailableSinceMs.has(shardId)) continue;
      found.push(...unrecorded.filter(({ endedAtMs }) => cycle.view.wallClockMs - endedAtMs >= SETTLE_MS));
    }
    return found;
  }

  #unrecordedPart({ toWallClock }: Cycle, shardId: ShardId, proven: ProvenOutage): ShardOutage | undefined {
    const last = this.#recorded.get(shardId);
    const [provenAtMs, endedAtMs] = [toWallClock(proven.beganMs), toWallClock(proven.endedMs)];
    const { isUpperBound } = proven;
    if (last?.endedAtMs === 0) {
      // This is the announced outage only if it has ended clearly after the last known contact.
      if (endedAtMs <= last.beganAtMs + SETTLE_MS) return undefined;
      // The master that announced the outage may have heard hosts that this one has not.
      const beganAtMs = isUpperBound ? Math.max(provenAtMs, last.beganAtMs) : provenAtMs;
      return { shardId, beganAtMs, endedAtMs, isUpperBound };
    }
    // After a restart of all masters and hosts, nobody knows whether the shard was unavailable for long.
    if (provenAtMs === 0 || endedAtMs <= this.#unlistedUntilMs) return undefined;
    const beganAtMs = Math.max(provenAtMs, last?.endedAtMs ?? 0);
    return endedAtMs - beganAtMs < OUTAGE_MS_MIN ? undefined : { shardId, beganAtMs, endedAtMs, isUpperBound };
  }

  /**
   * Ends the announced outages for which no gaps will come: the shard was deleted or restored on other hosts, or its
   * leader's state machine hung.
   */
  #unprovenEnds({ view, nowMs, toWallClock }: Cycle): ShardOutage[] {
    const current = new CurrentReports(view);
    const waitMs = SETTLE_MS + view.config.timing.reportIntervalMs;
    const found: ShardOutage[] = [];
    for (const shardId of this.#announced) {
      const isGone = view.db.shards.get(shardId)?.tombstone !== false;
      if (!isGone && (this.#unavailableSinceMs.has(shardId) || current.leaderOf(shardId) === undefined)) {
        this.#returnedMs.delete(shardId);
        continue;
      }
      const returnedMs = this.#returnedMs.getOrInsert(shardId, nowMs);
      if (nowMs - returnedMs < waitMs || this.#evidence.unexamined.has(shardId)) continue;
      const beganAtMs = this.#recorded.get(shardId)?.beganAtMs ?? 0;
      found.push({ shardId, beganAtMs, endedAtMs: toWallClock(returnedMs), isUpperBound: true });
    }
    return found;
  }

  /** Groups the outages into events. `statuses` explains those that last. */
  #commands(view: PlanView, all: readonly ShardOutage[], statuses: readonly ShardStatus[]): MasterCommand[] {
    const { db, wallClockMs: atMs } = view;
    const commands: MasterCommand[] = [];
    for (let at = 0; at < all.length; at += OUTAGES_PER_EVENT_MAX) {
      const shards = all.slice(at, at + OUTAGES_PER_EVENT_MAX);
      const { shardId = 0, endedAtMs } = shards[0] ?? {};
      const isSingle = shards.every((outage) => outage.shardId === shardId);
      const why = describeWaitReasons(statuses.find((status) => status.shardId === shardId)?.waits ?? []);
      const detail = why === "" ? "" : `; ${isSingle ? "" : `shard ${shardId}: `}${why}`;
      const event = {
        severity: endedAtMs === 0 ? "alert" : "warning",
        event: endedAtMs === 0 ? OUTAGE_BEGUN_EVENT : OUTAGE_ENDED_EVENT,
        subject: isSingle ? `shard:${shardId}` : "",
        text: shortenEventText(describeOutages(db, shards) + detail),
        atMs,
      } as const;
      commands.push({ kind: "recordOutages", ...event, outages: { shards, hostIds: hostsOf(db, shards) } });
    }
    return commands;
  }
}

function hostsOf(db: MasterStateView, outages: readonly ShardOutage[]): string[] {
  const shards = outages.flatMap(({ shardId }) => db.shards.get(shardId) ?? []);
  const hostIds = new Set(shards.flatMap((shard) => [...membersOfShard(shard)].map(([, hostId]) => hostId)));
  return [...hostIds].slice(0, OUTAGES_PER_EVENT_MAX);
}
