/** Describes outages in one sentence, for the event log and for the answers to queries about single shards. */

import { listNames } from "../../shared/text/count.js";
import { decimalDurationText } from "../../shared/text/duration.js";
import type { MasterStateView, ShardOutage } from "../db/index.js";

const SHARDS_NAMED = 5;

/** Describes outages that have all ended, or that all still last. If there are several, it names the first shards. */
export function describeOutages(db: Pick<MasterStateView, "shards">, outages: readonly ShardOutage[]): string {
  const ids = [...new Set(outages.map(({ shardId }) => shardId))];
  const names = ids.map((id) => db.shards.get(id)?.spec.name || `shard ${id}`);
  const times = outages[0]?.endedAtMs === 0 ? lastingText(outages) : endedText(outages);
  if (ids.length === 1) return times;
  return `${ids.length} shards ${outages[0]?.endedAtMs === 0 ? "are" : "were"} ${times}: ${listNames(names, SHARDS_NAMED)}`;
}

function lastingText(outages: readonly ShardOutage[]): string {
  const knownAtMs = Math.max(...outages.map(({ beganAtMs }) => beganAtMs));
  if (knownAtMs === 0) return "unavailable, and the masters do not know since when";
  return `unavailable, last known to serve at ${timeText(knownAtMs)}${outages.length > 1 ? " or earlier" : ""}`;
}

function endedText(outages: readonly ShardOutage[]): string {
  const end = timeText(Math.max(...outages.map(({ endedAtMs }) => endedAtMs)));
  const beganAtMs = Math.min(...outages.map((outage) => outage.beganAtMs));
  if (beganAtMs === 0) return `unavailable until ${end} at the latest, and the masters do not know since when`;
  const durations = outages.map((outage) => outage.endedAtMs - outage.beganAtMs);
  const [least, most] = [Math.min(...durations), Math.max(...durations)].map(decimalDurationText);
  const isUpperBound = outages.some((outage) => outage.isUpperBound);
  const duration = isUpperBound ? `up to ${most}` : least === most ? most : `${least} to ${most}`;
  const isExact = outages.length === 1 && !isUpperBound;
  const begin = timeText(beganAtMs);
  return `unavailable for ${duration}, ${isExact ? `from ${begin} to ${end}` : `between ${begin} and ${end}`}`;
}

function timeText(atMs: number): string {
  return new Date(atMs).toISOString();
}
