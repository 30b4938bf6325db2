/**
 * Prometheus metrics of a master, updated at each scrape. Values that only the leader knows are 0 on the other masters,
 * so that the sum over all masters is correct.
 */

import { HOST_STATE_TRAITS } from "../../master/detect/index.js";
import type { Master } from "../../master/loop/index.js";
import {
  buildCapacityStatus,
  type CapacityStatus,
  countRepeatedMoves,
  findReplacementHosts,
  type Plan,
  type PlanView,
} from "../../master/plan/index.js";
import { summarizeHostFaults } from "../../master/views/host-notes.js";
import type { LeadingMasterState } from "../../master/views/leader-state.js";
import { collectShardWarnings } from "../../master/views/shard-views.js";
import { collectSplitMetrics } from "../../master/views/split-figures.js";
import { VERSION } from "../../nodehost/index.js";
import { setBuildInfoMetric } from "../../shared/env/build-info.js";
import type { Metrics } from "../../shared/env/env.js";
import { errorText } from "../../shared/errors.js";

/**
 * Interval between two capacity forecasts for the metrics. A forecast predicts whether repairs would fit on the hosts.
 * Each forecast tries thousands of placements, so all scrapes within this interval share one forecast.
 */
const FORECAST_EVERY_MS = 10_000;

/** State that `updateMasterMetrics` keeps from one Prometheus scrape to the next. */
export interface MetricsScrapeState {
  forecastDueMs?: number;
}

export function updateMasterMetrics(master: Master, metrics: Metrics, scrapes: MetricsScrapeState = {}): void {
  setBuildInfoMetric(metrics, VERSION);
  const { leading, term } = master.store.leadership();
  const view = master.loop.view();
  const plan = view === undefined ? undefined : master.loop.lastPlan;
  const set = (name: string, help: string, value: number): void => {
    metrics.gauge(`drumline_master_${name}`, help).set(value);
  };
  set("leading", "1 if this master is the leader", Number(leading));
  set("term", "Raft term of shard 0", term);
  set("feature_level", "Active feature level of shard 0, as seen by this master", master.store.featureLevel);
  set(
    "bus_connected",
    "1 if this master is connected to NATS, and has all its subscriptions",
    Number(master.options.bus.status().connected),
  );
  set(
    "planning",
    "1 if this master is the leader and scheduling is enabled",
    Number(view !== undefined && mayPlan(view)),
  );
  updateShardHealthMetrics(set, plan);
  const found = view && plan && collectShardWarnings({ view, plan });
  set(
    "shards_refusing_writes",
    "Shards that reject writes because a log, disk, heap or memory is full",
    found?.shardsRefusingWrites ?? 0,
  );
  set(
    "shards_not_spread",
    "Shards whose voters or witnesses share a machine, zone or label although they could be spread out",
    found?.shardsNotSpread ?? 0,
  );
  updateCapacityMetrics(master, metrics, view && plan && { view, plan }, scrapes);
  set("operations_open", "Operations in progress", view?.db.operations.size ?? 0);
  const replacing = [...(view?.db.replacements.values() ?? [])].filter(({ stage }) => stage !== "done");
  set(
    "replacements_open",
    "Shards and keyspaces whose replacement by a restored copy has not finished",
    replacing.length,
  );
  const { moves, again } = view === undefined ? { moves: 0, again: 0 } : countRepeatedMoves(view.db);
  set("moves", "Balancing moves among the recent operations", moves);
  set("moves_again", "Recent balancing moves of a shard already moved in the previous hour", again);
  const splits = collectSplitMetrics(view);
  set("splits_open", "Splits in progress", splits.open);
  set(
    "split_open_seconds",
    "Age of the oldest split in progress, which may be pausing calls; 0 if none",
    splits.oldestMs / 1000,
  );
  set("split_failures", "Highest number of consecutive aborted splits in a keyspace that should grow", splits.failures);
  set("shards_large", "Shards that should be split soon, before the pause of a split gets too long", splits.large);
  set(
    "shards_oversized",
    "Shards that are not split automatically because the pause would be too long",
    splits.oversized,
  );
  set("shards_retired", "Shards that were split, and only forward calls", splits.retired);
  const heldMs = view === undefined ? 0 : master.clock.heldMs;
  set("clock_step_seconds", "Size of a jump in the hosts' clocks that object time has not followed yet", heldMs / 1000);
  const { complete, failed } = master.backups.endedAtMs;
  set("backup_complete_timestamp_seconds", "When a master last completed a backup; 0 if never", complete / 1000);
  set("backup_failed_timestamp_seconds", "When a backup last failed; 0 if never", failed / 1000);
  const dueAtMs = master.backups.schedule?.dueAtMs ?? 0;
  const due = "Scheduled time of the earliest unfinished backup; 0 if this master has no schedule";
  set("backup_due_timestamp_seconds", due, Number.isFinite(dueAtMs) ? dueAtMs / 1000 : 0);
  const silent = view === undefined ? [] : master.members().filter(({ reachable }) => !reachable);
  set("masters_away", "Masters that the leader cannot reach", silent.length);
  set("masters_empty", "Masters that have lost their data and wait to be replaced", master.emptyMasters.list().length);
  updateHostMetrics(set, view);
}

function updateShardHealthMetrics(
  set: (name: string, help: string, value: number) => void,
  plan: Plan | undefined,
): void {
  set("shards_healthy", "Shards that are fully replicated and healthy", plan?.healthyShards ?? 0);
  const moving = plan?.shards.filter(({ health }) => health === "moving").length ?? 0;
  const unhealthy = (plan?.unhealthyShards ?? 0) - moving;
  set("shards_unhealthy", "Under-replicated or unhealthy shards, without those that are only moving", unhealthy);
  set("shards_unavailable", "Shards without a leader or a quorum", plan?.unavailableShards ?? 0);
  const crashing = plan?.shards.filter(({ waits }) => waits.some(({ kind }) => kind === "crashesFollow")).length ?? 0;
  set("shards_crashing_hosts", "Shards that get no new replica, because they seem to crash their hosts", crashing);
}

function updateHostMetrics(set: (name: string, help: string, value: number) => void, view: PlanView | undefined): void {
  const { up, away } = hostCounts(view);
  const { failing = 0, badTargets = 0 } = view === undefined ? {} : summarizeHostFaults(view);
  set(
    "hosts_failing",
    "Hosts whose replicas are replaced because they keep crashing, freezing or disconnecting",
    failing,
  );
  const alike = view?.detector.failingAlike?.length ?? 0;
  set(
    "hosts_failing_alike",
    "Hosts that keep failing together with many others, so their replicas are not replaced",
    alike,
  );
  set("hosts_bad_targets", "Hosts that are avoided because copying a replica to them failed", badTargets);
  const answering = [...(view?.detector.hosts.values() ?? [])].filter(({ apiProbe }) => apiProbe?.kind === "answered");
  set("hosts_unheard", "Hosts that do not report over NATS, but answer on their API port", answering.length);
  set("hosts_up", "Hosts that are reporting", up);
  set(
    "hosts_away",
    "Hosts that have long stopped reporting, are unreachable for peers, or use a wrong directory",
    away,
  );
}

/**
 * Updates the gauges of disk and heap capacity. In a large deployment the capacity forecast takes too long for a
 * scrape, so a scrape shows the forecast that an earlier scrape started.
 */
function updateCapacityMetrics(
  master: Master,
  metrics: Metrics,
  leading: LeadingMasterState | undefined,
  scrapes: MetricsScrapeState,
): void {
  const { env } = master.options;
  const disks = metrics.gauge("drumline_master_disks_nearly_full", "Hosts whose disk is nearly full, or full");
  const help = "1 if there is too little disk space or heap for a repair, now or after the loss of one machine";
  const short = metrics.gauge("drumline_master_room_short", help);
  const show = (capacity?: CapacityStatus): void => {
    disks.set(capacity?.disk.nearlyFull ?? 0);
    short.set(Number(capacity !== undefined && (capacity.disk.isShort || capacity.heap.isShort)));
  };
  if (leading === undefined) {
    scrapes.forecastDueMs = 0;
    show();
  } else if (env.now() >= (scrapes.forecastDueMs ?? 0)) {
    scrapes.forecastDueMs = env.now() + FORECAST_EVERY_MS;
    master.slicer
      .run(buildCapacityStatus(leading.view, leading.plan), "background")
      .then(show, (error: unknown) =>
        env.logger.error({ error: errorText(error) }, "could not calculate the hosts' free capacity"),
      );
  }
}

function mayPlan({ detector, db, observeOnly }: PlanView): boolean {
  return detector.mayPlan && !db.scheduler.paused && observeOnly === "";
}

function hostCounts(view: PlanView | undefined): { readonly up: number; readonly away: number } {
  const hosts = view === undefined ? [] : [...view.detector.hosts.values()];
  const successors = view === undefined ? undefined : findReplacementHosts(view);
  return {
    up: hosts.filter(({ liveness, state }) => liveness === "up" && !HOST_STATE_TRAITS[state].countsAsAway).length,
    away: hosts.filter(({ hostId, state }) => HOST_STATE_TRAITS[state].countsAsAway && !successors?.has(hostId)).length,
  };
}
