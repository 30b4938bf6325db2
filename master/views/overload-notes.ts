/** Names the overloaded hosts and their hot shards, for `status` and the dashboard. */

import { abridge } from "../../shared/text/count.js";
import type { HostOverload } from "../../shared/types/host-report.js";
import type { ShardId } from "../../shared/types/ids.js";
import { CurrentReports } from "../detect/index.js";
import type { PlanView } from "../plan/index.js";

const NAMED_MAX = 5;

/**
 * Returns one line per overloaded host, starting with the host that rejects the most calls. Silent hosts are ignored.
 */
export function describeOverloadedHosts(view: PlanView): string[] {
  const current = new CurrentReports(view);
  const lines = [...view.reports.all()]
    .flatMap(({ hostId, load: { overload } }) => (overload && current.has(hostId) ? [{ hostId, ...overload }] : []))
    .sort((a, b) => b.rejectedPerSecond - a.rejectedPerSecond)
    .map((overload) => `host ${overload.hostId}: ${describeOverload(view, overload)}`);
  return abridge(lines, NAMED_MAX, "; see drumline host list");
}

/** Describes the symptoms of an overloaded host, and names the shards that cause the load. */
export function describeOverload({ db }: PlanView, { rejectedPerSecond, busyPercent, shardIds }: HostOverload): string {
  const nameOf = (shardId: ShardId): string => {
    const name = db.shards.get(shardId)?.spec.name;
    return name ? `shard ${shardId} (${name})` : `shard ${shardId}`;
  };
  const symptoms = [
    rejectedPerSecond > 0 ? `calls are rejected (${rejectedPerSecond} per second)` : "",
    busyPercent > 0 ? `application code takes ${busyPercent} % of the event loop` : "",
  ];
  return `${symptoms.filter((text) => text !== "").join(", ")}; hot: ${shardIds.map(nameOf).join(", ")}`;
}
