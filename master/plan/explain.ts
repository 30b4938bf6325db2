/** Explains the state of a shard in text for operators: its members, and why the planner takes no action. */

import { pluralize } from "../../shared/text/count.js";
import type { HostId, ShardId } from "../../shared/types/ids.js";
import { findSplitThatRetiredShard } from "../db/index.js";
import { CurrentReports } from "../detect/index.js";
import { checkShardAndPlanActions } from "./check/shard-rules.js";
import { PlanContext } from "./pass/plan-context.js";
import { ReplicaAdditions } from "./pass/replica-additions.js";
import type { PlanView } from "./pass/types.js";
import { describeWaitReasons } from "./pass/wait-text.js";
import { hostsWithBrokenLinks } from "./repair/lagging.js";

/** Returns the hosts that should not lead because they are slow, each with the reason. */
export function explainSlowHosts(view: PlanView): ReadonlyMap<HostId, string> {
  return new PlanContext(view).slow.hosts;
}

/**
 * Returns the hosts that are reporting, but have recently failed to exchange Raft messages with some peers. Each host
 * maps to those peers. A broken link is listed under only one of its two hosts.
 */
export function explainBrokenLinks(view: PlanView): ReadonlyMap<HostId, readonly HostId[]> {
  return hostsWithBrokenLinks(new PlanContext(view));
}

/** Hosts that are avoided because adding a replica to them has failed, with the reason. */
export function explainFailedTargetHosts(view: PlanView): ReadonlyMap<HostId, string> {
  return new ReplicaAdditions(view, new CurrentReports(view)).badTargets;
}

/** Describes one shard for operators, in lines of text: its state, its members, and why the planner takes no action. */
export function explainShard(view: PlanView, nowMs: number, shardId: ShardId): readonly string[] {
  const shard = view.db.shards.get(shardId);
  if (shard === undefined) return [`shard ${shardId} is not known`];
  const { facts, status, wantedOperation } = checkShardAndPlanActions(new PlanContext(view, nowMs), shard);
  const { name, app, voters, nonVotings, witnesses } = shard.spec;
  const title = name === "" ? `shard ${shardId}` : `shard ${shardId} (${name})`;
  const state = status.unavailable && status.health === "degraded" ? "unavailable" : status.health;
  const wanted = [pluralize(voters, "voter"), `${nonVotings} non-voting`];
  if (witnesses > 0) wanted.push(pluralize(witnesses, "witness", "witnesses"));
  const lines = [`${title} of app ${app}: ${state}, wanted ${wanted.join(", ")}`];
  const children = findSplitThatRetiredShard(view.db, shardId)?.children.map((child) => child.shardId);
  if (children !== undefined)
    lines.push(`retired: split into shards ${children.join(" and ")}, to which it forwards calls`);
  if (facts !== undefined) {
    const { configChangeIndex, lineage } = facts.membership;
    const { quorum, margin, verdict } = facts;
    const leader = facts.leader === undefined ? "none known" : `replica ${facts.leader.info.replicaId}`;
    lines.push(
      `leader ${leader}; membership ${configChangeIndex}, lineage ${lineage}; quorum ${quorum}, margin ${margin}`,
      `the leader is ${verdict.leader}, and the quorum is ${verdict.quorum}`,
    );
    if (verdict.crowdedLabel !== "")
      lines.push(`not spread: too many voting members have the same ${verdict.crowdedLabel}`);
    for (const m of facts.members) {
      const words = [
        m.condition,
        m.live ? "live" : "not live",
        m.lost ? "lost" : "",
        m.eviction === undefined ? "" : "leaving",
        m.trouble?.kind ?? "",
        m.eviction === "hostFailing" ? "failing" : "",
        m.eviction === "lagging" ? "behind" : "",
        m.fault,
      ];
      lines.push(`  replica ${m.replicaId} on ${m.hostId}, ${m.role}: ${words.filter((w) => w !== "").join(", ")}`);
    }
  }
  if (wantedOperation !== undefined) {
    const built = wantedOperation.build();
    const text = "steps" in built ? built.steps.map((s) => s.kind).join(" → ") : describeWaitReasons(built.waits);
    lines.push(`wanted: ${wantedOperation.kind}, ${wantedOperation.reason}: ${text}`);
  }
  if (status.doing !== "") lines.push(`doing: ${status.doing}`);
  if (status.waits.length > 0) lines.push(`waiting: ${describeWaitReasons(status.waits)}`);
  if (shard.failure !== undefined) lines.push(`last failure (${shard.failure.count}): ${shard.failure.reason}`);
  return lines;
}
