/**
 * The last step of a recovery of the masters. After shard 0 was reduced to one surviving replica or rebuilt from a
 * backup, the masters change nothing until an operator has compared the masters' state with the hosts' reports, and has
 * confirmed that state. Unknown shards are then adopted from the reports of their members.
 */
import { OpError } from "../../shared/errors.js";
import { abridge, pluralize } from "../../shared/text/count.js";
import type { ReplicaSettings } from "../../shared/types/host-request.js";
import type { ShardId } from "../../shared/types/ids.js";
import type { Received } from "../../shared/wire/index.js";
import type { HostRecord, ShardToAdopt } from "../db/index.js";
import type { PlanView } from "../plan/index.js";
import { describeWaitReasons } from "../plan/index.js";
import { buildShardToAdopt, formatMembers } from "./adopt-shard.js";
import { formatAuditReason } from "./audit.js";
import type { AdminContext } from "./host-admin.js";

/**
 * Number of shard ids to skip if some hosts are silent when an operator confirms a recovery of the masters.
 *
 * The recovered shard 0 may not know some shards, such as those created after the backup. If only silent hosts have
 * such a shard, the masters cannot learn its id from reports either. Skipping a large range of ids keeps them from
 * giving that id to a new shard.
 */
const IDS_LEFT_OUT = 1_000_000;
const LINES_MAX = 100;
const ADOPT_BATCH = 256;

/**
 * Throws DL_ERR_REJECTED if shard 0 was rebuilt and no operator has confirmed the rebuilt state yet. Must be called
 * before every command that depends on the masters' knowledge of shards: until the confirmation, an id or a name that
 * seems free may belong to a shard that was created after the backup.
 */
export function checkMasterRecoveryConfirmed({ masterLineage, db }: PlanView): void {
  if (masterLineage <= db.confirmedLineage) return;
  const what = `the masters are in observe-only mode, because shard 0 was rebuilt (lineage ${masterLineage}) and may be out of date`;
  throw new OpError("DL_ERR_REJECTED", `${what}: run drumline master recover --confirm, then try again`);
}

/**
 * Confirms the rebuilt shard 0, and adopts the shards that only the hosts know. Rejects with DL_ERR_REJECTED if the
 * given deployment id or lineage is wrong, or if the masters still wait for reports.
 */
export async function confirmRecovery(
  context: AdminContext,
  settings: ReplicaSettings,
  request: Received.ConfirmRecoveryRequest,
) {
  const { env, master, view } = context;
  const { deploymentId } = view.db;
  const lineage = view.masterLineage;
  const found = { deploymentId, lineage };
  if (lineage <= view.db.confirmedLineage) {
    return { ...found, confirmed: false, plan: [`lineage ${lineage} of shard 0 is confirmed already`] };
  }
  const adopted = unknownShards(view, settings);
  const plan = linesOf(view, adopted);
  if (request.dryRun) return { ...found, confirmed: false, plan };
  if (request.deploymentId !== deploymentId || request.lineage !== lineage) {
    const given = `deployment ${request.deploymentId}, lineage ${request.lineage}`;
    throw new OpError(
      "DL_ERR_REJECTED",
      `${given} was confirmed, this is deployment ${deploymentId}, lineage ${lineage}`,
    );
  }
  if (!view.detector.mayPlan) {
    throw new OpError("DL_ERR_REJECTED", `still waiting for reports: ${describeWaitReasons(view.detector.reasons)}`);
  }
  const reason = formatAuditReason(request);
  const atMs = env.wallClockMs();
  const heard = Math.max(0, ...unknownIds(view));
  const known = Math.max(heard, view.db.nextShardId - 1);
  const highestShardId = silentHosts(view).length === 0 ? heard : known + IDS_LEFT_OUT;
  for (let at = 0; at === 0 || at < adopted.length; at += ADOPT_BATCH) {
    const entries = adopted.slice(at, at + ADOPT_BATCH);
    await master.store.commit({ kind: "adoptShards", entries, highestShardId, atMs });
  }
  await master.store.commit({ kind: "confirmLineage", lineage, reason, atMs });
  master.loop.poke();
  return { ...found, confirmed: true, plan };
}

/** The facts that an operator should check before the confirmation. */
function linesOf(view: PlanView, adopted: readonly ShardToAdopt[]): string[] {
  const { db, reports } = view;
  const known = [...db.shards.values()].filter((shard) => !shard.tombstone);
  const silent = silentHosts(view);
  const nowhere = known.filter((shard) => reports.replicasOf(shard.shardId).length === 0);
  const lines = [
    `shard 0 knows ${pluralize(known.length, "shard")}, and ${pluralize([...db.hosts.values()].length, "host")}: ${pluralize(silent.length, "is", "are")} silent`,
    ...silent.map(
      (h) => `host ${h.hostId} at ${h.raftAddress} is silent: its replicas will be replaced when it is down`,
    ),
    ...nowhere.map((s) => `shard ${s.shardId} is on no reachable host: deleted after the backup, or lost`),
    ...adopted.map(
      (a) => `shard ${a.shardId} (${a.spec.app}) is not known: taken over with ${formatMembers(a.membership)}`,
    ),
    ...idle(view, adopted).map(
      (id) => `shard ${id} is not known and runs nowhere: left alone, its id is not used again`,
    ),
  ];
  return abridge(lines, LINES_MAX);
}

function silentHosts({ db, detector }: PlanView): HostRecord[] {
  return [...db.hosts.values()].filter((h) => !h.removed && detector.hosts.get(h.hostId)?.fresh !== true);
}

/** Returns the ids of the shards that are reported by hosts but are missing from shard 0. */
function unknownIds({ db, reports }: PlanView): Set<ShardId> {
  return new Set([...reports.shardIds()].filter((shardId) => db.shards.get(shardId) === undefined));
}

function idle(view: PlanView, adopted: readonly ShardToAdopt[]): ShardId[] {
  const taken = new Set(adopted.map(({ shardId }) => shardId));
  return [...unknownIds(view)].filter((id) => !taken.has(id)).sort((a, b) => a - b);
}

function unknownShards(view: PlanView, settings: ReplicaSettings): ShardToAdopt[] {
  const entries = [...unknownIds(view)].flatMap((shardId) => buildShardToAdopt(view, shardId, settings) ?? []);
  return entries.sort((a, b) => a.shardId - b.shardId);
}
