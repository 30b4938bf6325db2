/**
 * Derives events from the changes between two cycles of a leader: hosts that fail or return, shards that cannot be
 * repaired, and large outages. It also records the hosts that have been silent for long. The outages of shards are in
 * master/outages.
 */
import type { ShardId } from "../../shared/types/ids.js";
import { type EventSeverity, type MasterCommand, shortenEventText } from "../db/index.js";
import {
  type DetectorMode,
  eventKindForHostState,
  findLoggedHostSilences,
  HOST_STATE_TRAITS,
  type HostState,
} from "../detect/index.js";
import type { Plan, PlanView, ShardHealth } from "../plan/index.js";
import { describeWaitReasons } from "../plan/index.js";

const HEALTHS: ReadonlyMap<ShardHealth, EventSeverity> = new Map<ShardHealth, EventSeverity>([
  ["inconsistent", "alert"],
  ["unplaceable", "warning"],
]);
/**
 * Maximum number of shard events per cycle. In a large outage thousands of shards change, but the outage does not need
 * an event for each of them: one event describes it.
 */
const SHARDS_MAX = 32;

/** Compares consecutive cycles of the leading master, and turns the changes into events for the event log. */
export class StateEvents {
  readonly #hosts = new Map<string, HostState>();
  readonly #shards = new Map<ShardId, ShardHealth>();
  readonly #longSilent = new Set<string>();
  /**
   * The problems that the last cycle found. A key `shardId` means that one of the shard's replicas does not apply
   * entries in time. A key `shardId.replicaId` means that the replica is damaged.
   */
  #troubled = new Set<string>();
  #mode: DetectorMode | undefined;
  #isFailingAlike = false;

  /** Must be called when this master loses the leadership, so that a later term reports only its own changes. */
  clear(): void {
    this.#hosts.clear();
    this.#shards.clear();
    this.#longSilent.clear();
    this.#troubled.clear();
    this.#mode = undefined;
    this.#isFailingAlike = false;
  }

  of(view: PlanView, plan: Plan): MasterCommand[] {
    return [
      ...this.#modeNews(view),
      ...this.#alikeNews(view),
      ...this.#hostNews(view),
      ...this.#losses(view),
      ...this.#shardNews(view, plan),
      ...this.#stalls(view, plan),
    ].map((command) =>
      command.kind === "appendEvent" ? { ...command, text: shortenEventText(command.text) } : command,
    );
  }

  #modeNews({ detector, wallClockMs: atMs }: PlanView): MasterCommand[] {
    const was = this.#mode;
    const { mode, reasons } = detector;
    this.#mode = mode;
    const grave = mode === "observer" || mode === "braked";
    const ended = mode === "normal" && (was === "observer" || was === "braked");
    if (was === mode || !(grave || ended)) return [];
    const severity: EventSeverity = mode === "observer" ? "alert" : mode === "braked" ? "warning" : "info";
    const text = ended ? "repairs continue as usual" : describeWaitReasons(reasons);
    return [{ kind: "appendEvent", severity, event: `mode.${mode}`, subject: "", text, atMs }];
  }

  #alikeNews({ detector: { failingAlike: hostIds }, wallClockMs: atMs }: PlanView): MasterCommand[] {
    if (this.#isFailingAlike === (hostIds !== undefined)) return [];
    this.#isFailingAlike = hostIds !== undefined;
    const about = { kind: "appendEvent", subject: "", atMs } as const;
    if (hostIds === undefined)
      return [{ ...about, severity: "info", event: "hosts.steady", text: "few hosts keep failing now" }];
    return [
      {
        ...about,
        severity: "alert",
        event: "hosts.failingAlike",
        text: describeWaitReasons([{ kind: "failingAlike", hostIds }]),
      },
    ];
  }

  /**
   * Returns events for hosts whose state has changed. A silent host is announced only once, even if a new leading
   * master or a reconnect to NATS restarts the host's timeout.
   */
  #hostNews({ db, detector, wallClockMs: atMs }: PlanView): MasterCommand[] {
    if (this.#hosts.size === 0) {
      for (const [hostId, { state }] of findLoggedHostSilences(db.events)) this.#hosts.set(hostId, state);
    }
    const news: MasterCommand[] = [];
    for (const { hostId, state, reason } of detector.hosts.values()) {
      const was = this.#hosts.get(hostId);
      if ((was === "Disconnected" || was === "Down") && (state === "Unknown" || state === "Disconnected")) continue;
      this.#hosts.set(hostId, state);
      if (was === undefined || was === state) continue;
      if (!HOST_STATE_TRAITS[state].raisesEvent && !HOST_STATE_TRAITS[was].raisesEvent) continue;
      const severity = HOST_STATE_TRAITS[state].raisesEvent ? "warning" : "info";
      const text = reason === "" ? `was ${was}` : `was ${was}: ${reason}`;
      news.push({ kind: "appendEvent", severity, event: eventKindForHostState(state), subject: hostId, text, atMs });
    }
    return news;
  }

  /**
   * Returns commands that record hosts as lost if they have been silent for a long time. The record is needed because
   * restarted masters do not know how long a host has been silent. After a power cut, they would count a long-dead host
   * as part of the outage, and wait for it in vain.
   *
   * Each silence of a host is recorded only once, so that the record does not come back after an operator has undone
   * it. Hosts without members are skipped, because their silence never counts towards a large outage.
   */
  #losses({ db, detector, observeOnly, wallClockMs: atMs }: PlanView): MasterCommand[] {
    if (!detector.mayPlan || observeOnly !== "") return [];
    const hostIds: string[] = [];
    for (const { hostId, longSilent } of detector.hosts.values()) {
      if (!longSilent) this.#longSilent.delete(hostId);
      if (!longSilent || this.#longSilent.has(hostId)) continue;
      this.#longSilent.add(hostId);
      const record = db.hosts.get(hostId);
      if (record?.acknowledgedAtMs === 0 && !record.removed && db.placedCounts.get(hostId)) hostIds.push(hostId);
    }
    const reason = "silent for a long time, so a later outage does not wait for it";
    return hostIds.map((hostId) => ({ kind: "acknowledgeLoss", hostIds: [hostId], acknowledged: true, reason, atMs }));
  }

  /**
   * Returns events for shards with a new problem: `shard.stalled` when a replica stops keeping up, and `shard.damaged`
   * when a replica is found damaged. Each further damaged replica of the shard causes another event, because that
   * replica's disk is suspect too.
   */
  #stalls({ wallClockMs: atMs, reports }: PlanView, { shards }: Plan): MasterCommand[] {
    const known = this.#troubled;
    this.#troubled = new Set();
    const news: MasterCommand[] = [];
    for (const { shardId, troubles = [] } of shards) {
      if (troubles.length === 0) continue;
      const damaged = reports.replicasOf(shardId).filter(({ info }) => info?.trouble?.kind === "damaged");
      const keys = damaged.length === 0 ? [`${shardId}`] : damaged.map(({ replicaId }) => `${shardId}.${replicaId}`);
      for (const key of keys) this.#troubled.add(key);
      if (keys.every((key) => known.has(key)) || news.length >= SHARDS_MAX) continue;
      const [event, text] = [damaged.length === 0 ? "shard.stalled" : "shard.damaged", troubles.join("; ")];
      news.push({ kind: "appendEvent", severity: "warning", event, subject: `shard:${shardId}`, text, atMs });
    }
    return news;
  }

  #shardNews({ detector, wallClockMs: atMs }: PlanView, { shards }: Plan): MasterCommand[] {
    // Without current reports the health of shards is unknown.
    if (!detector.mayRestart) return [];
    const news: MasterCommand[] = [];
    const now = new Map<ShardId, ShardHealth>();
    for (const { shardId, health, waits } of shards) {
      const severity = HEALTHS.get(health);
      // A shard that has lost its quorum has not recovered from anything.
      const was = health === "quorumLost" ? this.#shards.get(shardId) : undefined;
      if (was !== undefined) now.set(shardId, was);
      if (severity === undefined) continue;
      now.set(shardId, health);
      if (this.#shards.get(shardId) === health || news.length >= SHARDS_MAX) continue;
      const event = `shard.${health}`;
      news.push({
        kind: "appendEvent",
        severity,
        event,
        subject: `shard:${shardId}`,
        text: describeWaitReasons(waits),
        atMs,
      });
    }
    for (const [shardId, health] of this.#shards) {
      if (now.has(shardId) || news.length >= SHARDS_MAX) continue;
      const subject = `shard:${shardId}`;
      const text = `no longer ${health}`;
      news.push({ kind: "appendEvent", severity: "info", event: "shard.recovered", subject, text, atMs });
    }
    this.#shards.clear();
    for (const [shardId, health] of now) this.#shards.set(shardId, health);
    return news;
  }
}
