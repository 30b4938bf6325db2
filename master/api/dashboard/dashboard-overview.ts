/** The overview page of the dashboard, and the header of every page. */

import { pick } from "../../../shared/pick.js";
import type { SteppedComputation } from "../../../shared/scheduling/sliced.js";
import type { TimeSlicer } from "../../../shared/scheduling/time-slicer.js";
import type { ShardId } from "../../../shared/types/ids.js";
import type { MasterMember } from "../../members/index.js";
import type { PlanView, ShardStatus } from "../../plan/index.js";
import { buildCapacityStatus, describeWaitReasons } from "../../plan/index.js";
import { summarizeHostFaults } from "../../views/host-notes.js";
import { collectKeyspaceStats, keyspaceSummaryOf } from "../../views/keyspace-views.js";
import type { LeadingMasterState } from "../../views/leader-state.js";
import { describeOverloadedHosts } from "../../views/overload-notes.js";
import {
  collectShardWarnings,
  countShardsByState,
  describeTroubledReplicas,
  shardStateWithReason,
} from "../../views/shard-views.js";
import { buildEventListReply, countHostsByState, masterModeWithReason } from "../../views/views.js";
import { buildDashboardHostOverview } from "./dashboard-hosts.js";
import { getOpenOperationRows } from "./dashboard-operations.js";

const HOSTS_MAX = 2_000;
const SHARDS_MAX = 512;
const OPERATIONS_MAX = 12;
const EVENTS_MAX = 20;
const NOTES_MAX = 20;
const REASON_LENGTH_MAX = 200;
const IMBALANCES: ReadonlySet<string> = new Set(["unevenLeaders", "unevenReplicas"]);

/** Basic facts about the deployment and its masters, for the header of the dashboard. */
export interface DeploymentInfo {
  readonly deploymentId: number;
  readonly masterId: number;
  readonly masters: readonly MasterMember[];
  readonly downAfterMs: number;
}

interface Summary {
  readonly text: string;
  readonly needsAttention: boolean;
}

/** Data from which a dashboard query is answered. */
export interface DashboardContext extends LeadingMasterState {
  readonly slicer: Pick<TimeSlicer, "run">;
  readonly about: DeploymentInfo;
  readonly protection?: () => Partial<Record<"backup" | "certificates", Summary>>;
}

/** Returns basic facts about the deployment. The answer to every dashboard query includes them. */
export function buildCommonDashboardFields({ view, plan, about }: DashboardContext) {
  return {
    ...about,
    featureLevel: view.db.featureLevel,
    wallClockMs: view.wallClockMs,
    operationsOpen: view.db.operations.size,
    healthyShards: plan.healthyShards,
    ...masterModeWithReason({ view, plan }, ""),
  };
}

/** Computes the data of the dashboard's overview page, in steps. */
export function* getDashboardOverview(dashboard: DashboardContext): SteppedComputation<object> {
  const { view, plan } = dashboard;
  const counts = yield* countShardsByState(view, plan);
  const known = counts.healthy + counts.creating + counts.degraded + counts.unavailable;
  // Collect the deployment-wide reasons why the planner does not act. Uneven numbers of leaders or replicas are left
  // out, because placement rules can make them permanent. Only the `plan` command shows these imbalances.
  const notes = plan.notDone
    .filter(({ shardId, waits }) => shardId === 0 && !waits.some(({ kind }) => IMBALANCES.has(kind)))
    .map(({ waits }) => describeWaitReasons(waits));
  const hosts = yield* buildDashboardHostOverview(view, HOSTS_MAX);
  const shards = known <= SHARDS_MAX ? allShards(dashboard) : worstShards(dashboard);
  const troubled = (yield* collectKeyspaceStats(view)).filter(({ problems }) => problems.length > 0);
  const capacity = yield* buildCapacityStatus(view, plan);
  const { backup, certificates } = dashboard.protection?.() ?? {};
  return {
    backup: backup && pick(backup, "text", "needsAttention"),
    certificates: certificates && pick(certificates, "text", "needsAttention"),
    troubledKeyspaces: troubled.slice(0, NOTES_MAX).map(keyspaceSummaryOf),
    stalledReplicas: describeTroubledReplicas(plan),
    ...collectShardWarnings(dashboard),
    hostNotes: summarizeHostFaults(view).lines,
    overloadNotes: describeOverloadedHosts(view),
    heapNotes: capacity.heap.lines,
    diskNotes: capacity.disk.lines,
    shardCounts: counts,
    hostCounts: countHostsByState(view),
    notes: [...new Set(notes)].slice(0, NOTES_MAX),
    ...hosts,
    shards,
    operations: getOpenOperationRows(view, plan, OPERATIONS_MAX),
    events: buildEventListReply(view, { after: 0, limit: EVENTS_MAX }).events,
  };
}

interface ShardCell {
  readonly shardId: ShardId;
  readonly name: string;
  readonly state: string;
  readonly reason: string;
}

function allShards({ view, plan }: DashboardContext): ShardCell[] {
  const statuses = new Map(plan.shards.map((status) => [status.shardId, status]));
  const ids: ShardId[] = [];
  for (const { shardId, tombstone } of view.db.shards.values()) if (!tombstone) ids.push(shardId);
  return ids.sort((a, b) => a - b).flatMap((shardId) => cellOf(view, shardId, statuses.get(shardId)));
}

const GRAVE: ReadonlySet<string> = new Set(["quorumLost", "noLeader", "inconsistent"]);

/** Returns cells only for the shards with problems, the worst first. Used if there are too many shards to show all. */
function worstShards({ view, plan }: DashboardContext): ShardCell[] {
  const grave: ShardStatus[] = [];
  const others: ShardStatus[] = [];
  for (const status of plan.shards) {
    if (status.health === "healthy" || status.health === "deleting") continue;
    const list = GRAVE.has(status.health) ? grave : others;
    if (list.length < SHARDS_MAX) list.push(status);
  }
  return [...grave, ...others].slice(0, SHARDS_MAX).flatMap((status) => cellOf(view, status.shardId, status));
}

function cellOf(view: PlanView, shardId: ShardId, status: ShardStatus | undefined): ShardCell[] {
  const shard = view.db.shards.get(shardId);
  if (shard === undefined) return [];
  const { state, reason } = shardStateWithReason(view, shard, status);
  return [{ shardId, name: shard.spec.name, state, reason: reason.slice(0, REASON_LENGTH_MAX) }];
}
