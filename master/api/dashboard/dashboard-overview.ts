/** The overview page of the dashboard, and the header of every page. */

import { pick } from "../../../shared/pick.js";
import type { SteppedComputation } from "../../../shared/scheduling/sliced.js";
import type { TimeSlicer } from "../../../shared/scheduling/time-slicer.js";
import type { ShardId } from "../../../shared/types/ids.js";
import type { MasterMember } from "../../members/index.js";
import type { ShardStatus } from "../../plan/index.js";
import { describeWaitReasons } from "../../plan/index.js";
import { assessDeployment, type MasterFacts } from "../../views/health.js";
import type { LeadingMasterState } from "../../views/leader-state.js";
import { type Restriction, restrictionOf } from "../../views/shard-restrictions.js";
import { isCutOffFromBus, isHealthyAndRetired, shardStateWithReason } from "../../views/shard-views.js";
import { masterModeWithReason } from "../../views/views.js";
import { getNotableEvents } from "./dashboard-events.js";
import { buildDashboardHostOverview } from "./dashboard-hosts.js";
import { getOpenOperationRows } from "./dashboard-operations.js";
import { shorten } from "./shorten.js";

const HOSTS_MAX = 2_000;
const SHARDS_MAX = 512;
const OPERATIONS_MAX = 12;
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
  readonly masterFacts?: () => MasterFacts & Partial<Record<"backup" | "certificates", Summary | undefined>>;
}

/** Returns basic facts about the deployment. The answer to every dashboard query includes them. */
export function buildCommonDashboardFields({ view, plan, about }: DashboardContext) {
  return {
    ...about,
    featureLevel: view.db.featureLevel,
    wallClockMs: view.wallClockMs,
    operationsOpen: view.db.operations.size,
    healthyShards: plan.healthyShards,
    isCutOff: isCutOffFromBus({ view, plan }),
    ...masterModeWithReason({ view, plan }, ""),
  };
}

/** Computes the data of the dashboard's overview page, in steps. */
export function* getDashboardOverview(dashboard: DashboardContext): SteppedComputation<object> {
  const { view, plan } = dashboard;
  const facts = dashboard.masterFacts?.() ?? { masters: [] };
  const {
    hosts: hostCounts,
    shards: count,
    shardStates,
    keyspaces,
    ...found
  } = yield* assessDeployment(dashboard, facts);
  // Collect the deployment-wide reasons why the planner does not act. Uneven numbers of leaders or replicas are left
  // out, because placement rules can make them permanent. Only the `plan` command shows these imbalances.
  const notes = plan.notDone
    .filter(({ shardId, waits }) => shardId === 0 && !waits.some(({ kind }) => IMBALANCES.has(kind)))
    .map(({ waits }) => describeWaitReasons(waits));
  const hosts = yield* buildDashboardHostOverview(view, HOSTS_MAX);
  const shards = count <= SHARDS_MAX ? allShards(dashboard) : worstShards(dashboard);
  const { backup, certificates } = facts;
  return {
    ...found,
    backup: backup && pick(backup, "text", "needsAttention"),
    certificates: certificates && pick(certificates, "text", "needsAttention"),
    troubledKeyspaces: keyspaces.filter(({ problems }) => problems.length > 0).slice(0, NOTES_MAX),
    shardCounts: shardStates,
    hostCounts,
    notes: [...new Set(notes)].slice(0, NOTES_MAX),
    ...hosts,
    shards,
    operations: getOpenOperationRows(view, plan, OPERATIONS_MAX),
    events: getNotableEvents(view),
  };
}

interface ShardCell {
  readonly shardId: ShardId;
  readonly name: string;
  readonly state: string;
  readonly reason: string;
  readonly restriction: Restriction | undefined;
}

function allShards(leading: LeadingMasterState): ShardCell[] {
  const { db } = leading.view;
  const ids: ShardId[] = [];
  for (const { shardId, tombstone } of db.shards.values()) {
    if (!tombstone && !isHealthyAndRetired(db, leading.plan, shardId)) ids.push(shardId);
  }
  return ids.sort((a, b) => a - b).flatMap((shardId) => cellOf(leading, shardId));
}

/** Returns cells only for the shards with problems, the worst first. Used if there are too many shards to show all. */
function worstShards(leading: LeadingMasterState): ShardCell[] {
  const [grave, degraded, others]: [ShardStatus[], ShardStatus[], ShardStatus[]] = [[], [], []];
  for (const status of leading.plan.shards) {
    const { health, unavailable } = status;
    if (health === "healthy" || health === "deleting" || health === "deleted") continue;
    const isIntended = health === "moving" || health === "creating";
    const list = unavailable || health === "inconsistent" ? grave : isIntended ? others : degraded;
    if (list.length < SHARDS_MAX) list.push(status);
  }
  return [...grave, ...degraded, ...others].slice(0, SHARDS_MAX).flatMap(({ shardId }) => cellOf(leading, shardId));
}

function cellOf(leading: LeadingMasterState, shardId: ShardId): ShardCell[] {
  const shard = leading.view.db.shards.get(shardId);
  if (shard === undefined) return [];
  const { state, reason } = shardStateWithReason(leading, shard);
  const restriction = restrictionOf(leading.view, shardId);
  return [{ shardId, name: shard.spec.name, state, reason: shorten(reason, REASON_LENGTH_MAX), restriction }];
}
