/**
 * RecoverShards: recovers shards that have permanently lost their quorum. Each shard restarts from one surviving
 * replica. A dry run returns the plan, the expected losses, and a hash of everything on which the plan depends. The
 * actual call must contain this hash, and is executed only if the plan has not changed. For each shard, the call
 * records one operation in shard 0. The operation completes without the caller, even if another master takes over
 * (master/plan/repair/shard-recovery.ts). Both the dry run and the actual call first probe the silent hosts.
 */
import { createHash } from "node:crypto";
import { OpError } from "../../shared/errors.js";
import { invalidArgument } from "../../shared/input/arguments.js";
import { pluralize } from "../../shared/text/count.js";
import type { HostId, ReplicaId, ShardId } from "../../shared/types/ids.js";
import type { Received } from "../../shared/wire/index.js";
import type { MasterStateView } from "../db/index.js";
import type { QuorumLossAssessment } from "../plan/index.js";
import {
  assessQuorumLossById,
  findSilentHostsOfLeaderlessShard,
  hasMoreCompleteLog,
  type Plan,
  type PlanView,
  type RecoveryRefusal,
  type ShardStatus,
  type SurvivingMember,
} from "../plan/index.js";
import { PROTO_ROLE_VALUES } from "../views/shard-views.js";
import { probeSilentMemberHosts } from "./ask-silent.js";
import { formatAuditReason } from "./audit.js";
import type { AdminContext } from "./host-admin.js";
import { describeRollbackMessageRisks } from "./message-lines.js";

const LINES_MAX = 200;
const STILL_RUNNING =
  "if they still run out of the masters' reach, they may keep serving old members of these shards: " +
  "what they acknowledge is lost when they meet a survivor, which then fences them. Make sure that they are off";

/** Maximum number of shards per plan. Any further shards are listed, and the next plan recovers them. */
const SHARDS_MAX = 1_000;
const OVERRIDE = "to lose what it has, name its host with --give-up";

interface NotNow {
  readonly shardId: ShardId;
  readonly text: string;
}

/**
 * Plans the recovery, and starts it unless this is a dry run. Rejects with:
 * - DL_ERR_CHANGED_MEANWHILE if the request's `planHash` does not match the current plan.
 * - DL_ERR_HOLDS_LESS if the request chooses a survivor, and another survivor has a more complete log.
 * - DL_ERR_HOST_NOT_FOUND if `giveUp` names an unknown host.
 *
 * If the request names its shards, the call also rejects if one of them cannot be recovered:
 * - DL_ERR_SHARD_NOT_FOUND or DL_ERR_OPERATION_OPEN.
 * - DL_ERR_SHARD_NOT_READY if it is not yet clear which members are lost.
 * - DL_ERR_REJECTED if the shard has a quorum, or if no data is left.
 * - DL_ERR_UNSAFE if a silent member is still running.
 */
export async function recoverShards(context: AdminContext, plan: Plan, request: Received.RecoverShardsRequest) {
  const { env, master } = context;
  const unknown = request.giveUp.find((hostId) => !context.view.db.hosts.has(hostId));
  if (unknown !== undefined) throw new OpError("DL_ERR_HOST_NOT_FOUND", unknown.slice(0, 128));
  const givenUp = new Set(request.giveUp);
  const named = namedChoices(request.shards);
  const suspects = named.size > 0 ? [] : plan.shards.filter((status) => mayBeLost(context.view, status));
  const view = await probeSilentMemberHosts(context, [...named.keys(), ...suspects.map(({ shardId }) => shardId)]);
  const notNow: NotNow[] = [];
  const lost = named.size > 0 ? chosen(view, named, givenUp) : allLost(view, suspects, givenUp, notNow);
  const doomed = childrenDeletedByRecovery(
    view.db,
    lost.map(({ loss }) => loss.shardId),
  );
  const recoveries = lost.filter(({ loss }) => !doomed.some(({ shardId }) => shardId === loss.shardId));
  notNow.push(...doomed);
  const planHash = hashOf(view, recoveries);
  const hosts = silentHosts(view, recoveries);
  const losing = recoveries.filter(({ loss }) => loss.mayLose || loss.knownLost > 0).map(({ loss }) => loss.shardId);
  const lines = [...recoveryText(recoveries, hosts), ...describeRollbackMessageRisks(view.db, losing)];
  const summary = { planHash, notNow, lostHosts: hosts, plan: lines };
  if (request.dryRun || recoveries.length === 0) {
    return { ...summary, shards: recoveries.map((r) => toWire(r, 0)), begun: false };
  }
  if (request.planHash !== planHash) {
    const what = `the plan has changed: its hash was ${JSON.stringify(request.planHash.slice(0, 64))}, and is now ${planHash}`;
    throw new OpError("DL_ERR_CHANGED_MEANWHILE", what);
  }
  const reason = formatAuditReason(request);
  const atMs = env.wallClockMs();
  const newer = recoveries.filter(({ loss }) => view.db.shards.get(loss.shardId)?.confirmed !== loss.membership);
  const confirmed = newer.map(({ loss: { shardId, membership } }) => ({ shardId, membership }));
  if (confirmed.length > 0) await master.store.commit({ kind: "confirmMembership", entries: confirmed, atMs });
  const entries = recoveries.map(({ loss, survivor: { replicaId, hostId, dataSetId } }) => {
    const { lineage, configChangeIndex: cci } = loss.membership;
    return { shardId: loss.shardId, survivor: { replicaId, hostId, dataSetId }, lineage, cci };
  });
  for (const { shardId } of entries) master.loop.giveUp(shardId, givenUp);
  await master.store.commit({ kind: "recoverShards", entries, lostHosts: hosts, reason, atMs });
  master.loop.poke();
  const { shards } = master.store.view();
  const begun = recoveries.map((r) => toWire(r, shards.get(r.loss.shardId)?.operationId ?? 0));
  return { ...summary, shards: begun, begun: true };
}

/**
 * Returns those of the shards that must be left out of the command. Recovering a shard aborts its unpublished split,
 * which deletes the children. Shard 0 would still open an operation on such a child, and could not restore its own
 * snapshot once the child is forgotten.
 */
export function childrenDeletedByRecovery(db: Pick<MasterStateView, "splits">, shardIds: readonly ShardId[]): NotNow[] {
  return shardIds.flatMap((parent) => {
    const split = db.splits.get(parent);
    const children = split?.stage === "preparing" ? split.children : [];
    const text = `recovering shard ${parent} aborts its split, which deletes this child`;
    return children.flatMap(({ shardId }) => (shardIds.includes(shardId) ? { shardId, text } : []));
  });
}

function namedChoices(choices: readonly Received.RecoverChoice[]): ReadonlyMap<ShardId, ReplicaId> {
  if (choices.length > SHARDS_MAX)
    throw invalidArgument(`${choices.length} shards are named, expected at most ${SHARDS_MAX}`);
  const named = new Map(choices.map((c) => [c.shardId, c.replicaId]));
  if (named.size !== choices.length) throw invalidArgument("a shard is named twice");
  return named;
}

/**
 * True if the shard should be examined for recovery: it is known to have lost its quorum, or it has no reported leader
 * and has members on silent hosts.
 *
 * In the second case, probes may show that those members still run, so that the shard has not lost its quorum. Such a
 * shard is included nevertheless, so that the reply tells the operator why it cannot be recovered.
 */
function mayBeLost(view: PlanView, { shardId, health }: ShardStatus): boolean {
  if (health === "quorumLost") return true;
  return (health === "noLeader" || health === "degraded") && findSilentHostsOfLeaderlessShard(view, shardId).length > 0;
}

function chosen(view: PlanView, named: ReadonlyMap<ShardId, ReplicaId>, givenUp: ReadonlySet<HostId>): Recovery[] {
  return [...named].map(([shardId, replicaId]) => {
    const found = recoveryOf(view, shardId, givenUp);
    if ("code" in found) throw new OpError(found.code, found.text);
    return replicaId === 0 ? found : { ...found, survivor: survivorOf(found, replicaId) };
  });
}

function survivorOf({ loss, survivor: best }: Recovery, replicaId: ReplicaId): SurvivingMember {
  const survivor = loss.survivors.find((s) => s.replicaId === replicaId);
  if (survivor === undefined) {
    const ids = loss.survivors.map((s) => s.replicaId).join(", ");
    throw invalidArgument(
      `replica ${replicaId} of shard ${loss.shardId} is not a survivor with data, expected one of ${ids}`,
    );
  }
  if (!hasMoreCompleteLog(best, survivor)) return survivor;
  const [mine, more] = [survivor, best].map((s) => `index ${s.logEnd.index}, term ${s.logEnd.term}`);
  const what = `replica ${replicaId} of shard ${loss.shardId} ends at ${mine}; replica ${best.replicaId} at ${more}`;
  throw new OpError("DL_ERR_HOLDS_LESS", what);
}

function allLost(
  view: PlanView,
  suspects: readonly ShardStatus[],
  givenUp: ReadonlySet<HostId>,
  notNow: NotNow[],
): Recovery[] {
  const recoveries: Recovery[] = [];
  for (const { shardId, health } of suspects) {
    const found = recoveryOf(view, shardId, givenUp);
    if ("code" in found) {
      const isTold = health === "quorumLost" || found.code === "DL_ERR_UNSAFE" || !found.over;
      if (isTold) notNow.push({ shardId, text: found.text });
    } else if (recoveries.length < SHARDS_MAX) recoveries.push(found);
    else
      notNow.push({ shardId, text: `deferred to the next plan, because a plan covers at most ${SHARDS_MAX} shards` });
  }
  return recoveries;
}

function recoveryOf(view: PlanView, shardId: ShardId, givenUp: ReadonlySet<HostId>): Recovery | RecoveryRefusal {
  const open = view.db.operations.get(view.db.shards.get(shardId)?.operationId ?? 0);
  if (open?.kind === "recover") {
    const text = `operation ${open.operationId} is already recovering shard ${shardId}`;
    return { code: "DL_ERR_OPERATION_OPEN", text, over: false };
  }
  const loss = assessQuorumLossById(view, shardId, givenUp);
  if ("code" in loss) {
    if (loss.code === "DL_ERR_UNSAFE") return { ...loss, text: `${loss.text}; ${OVERRIDE}` };
    return loss.over ? loss : { ...loss, text: `${loss.text}${waitAdviceOf(view, shardId)}` };
  }
  const [survivor] = loss.survivors;
  if (survivor === undefined) throw new OpError("DL_ERR_INTERNAL", `shard ${shardId} has a loss without survivors`);
  return { loss, survivor };
}

/** Says when the shard's silent hosts will count as lost. Returns "" if they all do already. */
function waitAdviceOf(view: PlanView, shardId: ShardId): string {
  const { disconnectedMs, downMs } = view.config.timing;
  const lostAfterMs = Math.min(disconnectedMs, downMs);
  const agesMs = findSilentHostsOfLeaderlessShard(view, shardId).flatMap(
    (hostId) => view.detector.hosts.get(hostId)?.ageMs ?? [],
  );
  const leftMs = lostAfterMs - Math.min(...agesMs);
  if (leftMs < 0) return "";
  const rule = `a host counts as lost once the leading master has not heard from it for ${lostAfterMs / 1_000} s`;
  return `; ${rule}, so plan again in ${Math.floor(leftMs / 1_000) + 1} s`;
}

/**
 * A recovery excludes the lost members from their shard. Returns the silent hosts of these members. The masters cannot
 * be sure that such a host has stopped, so it may still be running an excluded member.
 */
function silentHosts(view: PlanView, recoveries: readonly Recovery[]): HostId[] {
  const silent = recoveries.flatMap(({ loss }) => loss.lost.filter((m) => m.silent).map((m) => m.hostId));
  return [...new Set(silent)].filter((hostId) => view.db.hosts.get(hostId)?.removed === false).sort();
}

/** Hashes all facts on which the recovery plan depends. Leaves out ages and texts that change with time alone. */
function hashOf(view: PlanView, recoveries: readonly Recovery[]): string {
  const facts = recoveries.map(({ loss, survivor }) => [
    loss.shardId,
    loss.membership.lineage,
    loss.membership.configChangeIndex,
    [survivor.replicaId, survivor.hostId, survivor.dataSetId],
    loss.survivors.map((s) => [s.replicaId, s.logEnd.term, s.logEnd.index]),
    loss.lost.map((m) => (m.runs ? [m.replicaId, "runs"] : m.replicaId)),
  ]);
  const text = JSON.stringify([view.db.deploymentId, facts]);
  return createHash("sha256").update(text).digest("hex").slice(0, 16);
}

function toWire({ loss, survivor }: Recovery, operationId: number) {
  const { shardId, name, membership, mayLose, knownLost } = loss;
  const { lineage, configChangeIndex } = membership;
  const { replicaId, hostId } = survivor;
  const survivors = loss.survivors.map((s) => ({
    replicaId: s.replicaId,
    hostId: s.hostId,
    role: PROTO_ROLE_VALUES[s.role],
    lastIndex: s.logEnd.index,
    lastTerm: s.logEnd.term,
    applied: s.applied,
  }));
  const lost = loss.lost.map((m) => ({
    replicaId: m.replicaId,
    hostId: m.hostId,
    role: PROTO_ROLE_VALUES[m.role],
    why: m.why,
  }));
  const known = { shardId, name, lineage, configChangeIndex, mayLose, knownLost };
  return { ...known, replicaId, hostId, survivors, lost, operationId };
}

/** A shard that has lost its quorum, and the surviving replica from which it is recovered. */
interface Recovery {
  readonly loss: QuorumLossAssessment;
  readonly survivor: SurvivingMember;
}

/**
 * Returns the text that an operator reads before confirming a recovery. The text lists each shard's survivor and
 * losses, and then the consequences for all shards.
 */
function recoveryText(recoveries: readonly Recovery[], hosts: readonly HostId[]): string[] {
  if (recoveries.length === 0) return ["no shard can be recovered: none is known to have lost its quorum permanently"];
  const lines = recoveries.flatMap(shardLines);
  const shown = lines.length <= LINES_MAX ? lines : [...lines.slice(0, LINES_MAX), "…"];
  const losing = recoveries.filter(({ loss }) => loss.mayLose).length;
  const known = recoveries.filter(({ loss, survivor }) => loss.knownLost > 0 || survivor.isSuperseded).length;
  const sum = `${pluralize(recoveries.length, "shard continues", "shards continue")} from one survivor each`;
  shown.push(`${sum}; acknowledged writes may be lost in ${losing}, and certainly are in ${known}`);
  if (hosts.length > 0) {
    shown.push(`these hosts count as lost from now on: ${hosts.join(", ")}`, STILL_RUNNING);
  }
  return shown;
}

function shardLines({ loss, survivor }: Recovery): string[] {
  const { shardId, name, lost, mayLose, knownLost } = loss;
  const title = name === "" ? `shard ${shardId}` : `shard ${shardId} (${name})`;
  const { replicaId, hostId, logEnd, commit } = survivor;
  const open = logEnd.index - commit;
  const counts =
    open === 0
      ? ""
      : `, of which ${open} ${open === 1 ? "was not known to be committed and now counts" : "were not known to be committed and now count"} as committed`;
  const others = loss.survivors.filter((s) => s !== survivor);
  const lines = [
    `${title}: replica ${replicaId} on ${hostId} continues alone, with entries up to ${logEnd.index}${counts}`,
    ...others.map(
      (s) => `  excluded, though available: replica ${s.replicaId} on ${s.hostId}, up to ${s.logEnd.index}`,
    ),
    ...lost.map(
      (m) => `  ${m.runs ? "GIVEN UP, THOUGH IT RUNS" : "excluded"}: replica ${m.replicaId} on ${m.hostId}: ${m.why}`,
    ),
  ];
  if (survivor.isSuperseded)
    lines.push("  LOST: all writes since the last recovery or restore; if a backup is newer, use drumline restore");
  else if (knownLost > 0)
    lines.push(
      `  LOST: at least ${pluralize(knownLost, "entry that was", "entries that were")} committed after ${logEnd.index}`,
    );
  else if (mayLose) lines.push("  MAY BE LOST: writes that only lost members had acknowledged");
  else lines.push("  nothing that was acknowledged is lost: every quorum included a survivor");
  return lines;
}
