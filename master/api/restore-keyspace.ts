/**
 * The admin calls that restore a backup into a new keyspace or a new single shard. The code calls such a keyspace or
 * shard a "copy" (master/db/state/restored-keyspaces.ts). The caller has the backup, and uploads each shard to the host
 * named in the RestoreCopy reply. The caller repeats RestoreCopy until the restore is complete, so an interrupted
 * restore can be continued.
 */

import { OpError } from "../../shared/errors.js";
import { invalidArgument } from "../../shared/input/arguments.js";
import { REPEATED_EFFECT_IDS_WARNING } from "../../shared/objects/message.js";
import { pick } from "../../shared/pick.js";
import type { SteppedComputation } from "../../shared/scheduling/sliced.js";
import { pluralize } from "../../shared/text/count.js";
import type { ReplicaSettings } from "../../shared/types/host-request.js";
import { limitsFromWire, type Received } from "../../shared/wire/index.js";
import { requestReplacement } from "../backup/index.js";
import {
  areValidRangeStarts,
  buildRestoreMarkerKey,
  describeDefaultKeyspaceOnCreate,
  findReplacementThatSealed,
  isShardOfUnfinishedRestore,
  KEYSPACE_SHARDS_MAX,
  keyspaceRestoreStateOf,
  type MasterStateView,
  type ReplicaLocation,
  type ShardRecord,
  type ShardSpec,
  withLimits,
} from "../db/index.js";
import { CurrentReports } from "../detect/index.js";
import type { PlanView } from "../plan/index.js";
import type { LeadingMasterState } from "../views/leader-state.js";
import { appHoldsObjects } from "../views/object-apps.js";
import { keyspaceShardStateWithReason } from "../views/shard-views.js";
import { formatAuditReason } from "./audit.js";
import { checkNewShardName, checkShardSpec, hostChooser } from "./create-shards.js";
import type { AdminContext } from "./host-admin.js";
import { checkKeyspaceNameLength, keyspaceOf } from "./keyspaces.js";

const SOURCE_MAX = 256;

/**
 * Starts, continues or finishes a restore into a new keyspace or shard, and returns its progress. The name must be free
 * or belong to the same unfinished restore. Otherwise the call rejects with DL_ERR_KEYSPACE_EXISTS or
 * DL_ERR_SHARD_EXISTS. It can also reject with DL_ERR_INVALID_ARGUMENT, DL_ERR_APP_UNKNOWN or DL_ERR_NOT_PLACEABLE.
 */
export async function restoreAsNewKeyspaceOrShard(
  context: AdminContext,
  leading: LeadingMasterState,
  settings: ReplicaSettings,
  r: Received.RestoreCopyRequest,
) {
  const { name, app, voters, nonVotings, witnesses, placement, region } = r;
  const spec = withLimits(
    { name, app, voters, nonVotings, witnesses, placement, settings, region },
    limitsFromWire(r.limits),
  );
  if (!r.replace) return await restoreCopy(context, leading, spec, r);
  const { store, backups } = context.master;
  // Spreading a decoded request would lose the fields that have their default values.
  const copy = pick(r, "source", "shards", "firstSlots", "isKeyspace", "dryRun", "reason", "by");
  const restoreAs = (live: ShardSpec) => {
    const members = pick(live, "name", "app", "voters", "nonVotings", "witnesses", "placement", "region");
    return restoreCopy(context, leading, live, { ...copy, ...members, aboveShardId: 0, finish: false });
  };
  const parts = { db: store.view(), replacer: backups.replacer, reason: formatAuditReason(r), restoreCopy: restoreAs };
  return await requestReplacement(parts, r);
}

/** The part of the request that a replacement also fills in. */
type CopyRequest = Omit<Received.RestoreCopyRequest, "placement" | "limits" | "replace" | "copyShardId" | "again">;

async function restoreCopy(context: AdminContext, leading: LeadingMasterState, spec: ShardSpec, r: CopyRequest) {
  const { env, master, view } = context;
  const { name, source, isKeyspace, aboveShardId } = r;
  checkName(name);
  checkShardSpec(spec);
  const { count, bounds } = rangesOf(r);
  if (source === "" || source.length > SOURCE_MAX) throw invalidArgument(`source needs 1 to ${SOURCE_MAX} characters`);
  const reason = formatAuditReason(r);
  const atMs = env.wallClockMs();
  const known = shardsNamed(view.db, r);
  checkOwn(known, r);
  const isLost = view.detector.mayPlan && known.some((shard) => hasLostItsHost(view, shard));
  const isNew = known.length === 0 || isLost;
  const places = isNew
    ? await master.slicer.run(firstPlaces(view, spec, count, env.random.int(2 ** 30)), "urgent")
    : [];
  if (r.dryRun) return { shards: [], finished: false };
  if (isLost) await master.store.commit(discardOf(known, r, atMs));
  if (isNew && aboveShardId >= view.db.nextShardId)
    await master.store.commit({ kind: "adoptShards", entries: [], highestShardId: aboveShardId, atMs });
  if (isNew) await master.store.commit({ kind: "createCopy", spec, places, isKeyspace, source, ...bounds, atMs });
  const db = master.store.view();
  const shards = shardsNamed(db, r).map((shard) => shown(db, leading, shard));
  const finished = r.finish && shards.every(({ waiting }) => waiting === "");
  if (finished) {
    const text = `${isKeyspace ? "keyspace" : "shard"} ${name} from ${source}: ${reason}`;
    await master.store.commit({ kind: "finishCopy", shardId: shards[0]?.shardId ?? 0, reason: text, atMs });
  }
  master.loop.poke();
  return { shards, finished };
}

function rangesOf({ shards, firstSlots, isKeyspace }: CopyRequest) {
  const count = firstSlots.length || shards;
  if (count < 1 || count > KEYSPACE_SHARDS_MAX)
    throw invalidArgument(`shards is ${count}, expected 1 to ${KEYSPACE_SHARDS_MAX}`);
  if (firstSlots.length === 0) return { count, bounds: {} };
  if (shards !== 0 || !isKeyspace || !areValidRangeStarts(firstSlots))
    throw invalidArgument("a keyspace's first slots must ascend from 0, and cannot be combined with a shard count");
  return { count, bounds: { firstSlots } };
}

function checkName(name: string): void {
  checkKeyspaceNameLength(name);
  checkShardSpec({ name, voters: 1, nonVotings: 0, witnesses: 0, placement: [] });
  checkNewShardName(name);
}

function shardsNamed(db: MasterStateView, { name, isKeyspace }: CopyRequest): ShardRecord[] {
  const keyspace = isKeyspace ? db.keyspaces.get(name) : undefined;
  if (keyspace !== undefined && keyspace.isCopy !== true) throw taken({ name, isKeyspace }, "");
  const shardIds = isKeyspace ? (keyspace?.ranges ?? []).map(({ shardId }) => shardId) : [db.names.get(name) ?? 0];
  return shardIds.flatMap((shardId) => db.shards.get(shardId) ?? []);
}

function checkOwn([first]: readonly ShardRecord[], request: CopyRequest): void {
  if (first === undefined) return;
  if (!isShardOfUnfinishedRestore(first)) throw taken(request, "");
  const isSame =
    first.clientKey === buildRestoreMarkerKey(request.source, first.shardId) && first.spec.app === request.app;
  if (!isSame || first.spec.voters !== request.voters)
    throw taken(request, " as the unfinished copy of another restore", ": finish that restore, or delete its copy");
}

function taken({ name, isKeyspace }: Pick<CopyRequest, "name" | "isKeyspace">, as: string, advice = ""): OpError {
  const what = `${isKeyspace ? "keyspace" : "shard"} ${name} already exists${as}, and a restore overwrites nothing${advice}`;
  return new OpError(isKeyspace ? "DL_ERR_KEYSPACE_EXISTS" : "DL_ERR_SHARD_EXISTS", what);
}

/** True if the shard has no leader, and the host of its first replica is silent or has lost its data. */
function hasLostItsHost(view: PlanView, { shardId, bootstrap }: ShardRecord): boolean {
  const current = new CurrentReports(view);
  const isThere = ({ hostId, dataSetId }: ReplicaLocation) => current.of(hostId)?.dataSetId === dataSetId;
  return current.leaderOf(shardId) === undefined && !bootstrap.every(isThere);
}

/**
 * Returns the command that deletes an unfinished restore after one of its shards is lost. All shards of the restore are
 * deleted, because the other shards refer to the lost shard by its id. The deletion is safe, because no client has seen
 * these shards yet.
 */
function discardOf([first]: readonly ShardRecord[], { name, isKeyspace }: CopyRequest, atMs: number) {
  const reason = "a host of the unfinished copy is lost, and its restore begins again";
  return isKeyspace
    ? ({ kind: "deleteKeyspace", keyspace: name, deletesShards: true, reason, atMs } as const)
    : ({ kind: "tombstoneShard", shardId: first?.shardId ?? 0, reason, atMs } as const);
}

/**
 * Chooses the host of each shard's first replica, which receives the backup's data.
 *
 * For each shard, the function chooses hosts for all voters, to prove that all of them can be placed. It returns only
 * one of these hosts: the host that has got the fewest first replicas so far, so that the uploads are spread evenly.
 */
function* firstPlaces(
  view: PlanView,
  spec: ShardSpec,
  count: number,
  seed: number,
): SteppedComputation<ReplicaLocation[]> {
  const chosen: ReplicaLocation[] = [];
  const load = ({ hostId }: ReplicaLocation): number => chosen.filter((place) => place.hostId === hostId).length;
  for (let at = 0; at < count; at++) {
    // The argument `false` excludes silent hosts. A restore loads the data into only one replica, but the restore is
    // not complete until the shard has all its voters. So each voter needs a running host.
    const places = hostChooser(view, seed + at, false)(spec);
    chosen.push(places.reduce((best, place) => (load(place) < load(best) ? place : best)));
    yield;
  }
  return chosen;
}

/**
 * Returns the progress of one restored shard. The shard is complete only when it has all its voters, because until then
 * the loss of one host could lose acknowledged writes.
 */
function shown(db: MasterStateView, leading: LeadingMasterState, { shardId, bootstrap, confirmed, spec }: ShardRecord) {
  const { replicaId = 0, hostId = "", dataSetId = "" } = bootstrap[0] ?? {};
  const voters = confirmed?.voters.size ?? 0;
  const why =
    voters === 0 ? "its first replica does not lead yet" : keyspaceShardStateWithReason(leading, shardId).reason;
  const waiting =
    voters >= spec.voters ? "" : `${voters} of ${pluralize(spec.voters, "voter")}${why === "" ? "" : `: ${why}`}`;
  const apiAddress = db.hosts.get(hostId)?.apiAddress ?? "";
  return { shardId, replicaId, hostId, dataSetId, apiAddress, hasData: confirmed !== undefined, waiting };
}

/**
 * Resumes the alarms and messages of a restored keyspace, which are paused after the restore. Optionally also promotes
 * the keyspace to an ordinary keyspace. Rejects with DL_ERR_KEYSPACE_NOT_FOUND, DL_ERR_KEYSPACE_EXISTS,
 * DL_ERR_REJECTED, or the error of a shard.
 */
export async function resumeRestoredKeyspace({ env, master, view }: AdminContext, request: Received.ResumeCopyRequest) {
  const { name, promoteAs } = request;
  const { shards } = view.db;
  const record = keyspaceOf({ view }, name);
  const state = keyspaceRestoreStateOf(record, shards);
  // An ordinary keyspace cannot be promoted. It may be resumed, however, because `keyspace create --existing` can build
  // an ordinary keyspace from restored shards whose alarms and messages are still paused.
  if (state === "" && promoteAs !== "")
    throw invalidArgument(`keyspace ${name} is not a copy from a backup, so it cannot be promoted`);
  if (findReplacementThatSealed(view.db, record.ranges[0]?.shardId ?? 0) !== undefined) {
    throw invalidArgument(
      `keyspace ${name} is sealed permanently: to use its data, back it up, and restore that backup`,
    );
  }
  if (state === "restoring") throw new OpError("DL_ERR_REJECTED", `the restore of ${name} is not finished: repeat it`);
  const reason = formatAuditReason(request);
  const resumed = `the alarms and messages of keyspace ${name} run, also those that its original has run since the backup`;
  const plan = appHoldsObjects(view.db, record.spec.app)
    ? [resumed, REPEATED_EFFECT_IDS_WARNING]
    : [`keyspace ${name} has no objects, so nothing in it is paused`];
  if (promoteAs !== "") plan.push(...promotionLines(view.db, name, promoteAs));
  if (request.dryRun) return { plan };
  await master.backups.resume(record.ranges.map(({ shardId }) => shardId));
  const atMs = env.wallClockMs();
  const event = { kind: "appendEvent", severity: "info", event: "copy.resumed", subject: "" } as const;
  if (promoteAs === "") await master.store.commit({ ...event, text: `keyspace ${name}: ${reason}`, atMs });
  else await master.store.commit({ kind: "promoteCopy", keyspace: name, name: promoteAs, reason, atMs });
  master.loop.poke();
  return { plan };
}

function promotionLines(db: MasterStateView, name: string, promoteAs: string): string[] {
  const { keyspaces } = db;
  checkName(promoteAs);
  if (promoteAs !== name && keyspaces.has(promoteAs)) {
    const what = `keyspace ${promoteAs} already exists: delete it first, with drumline keyspace delete ${promoteAs}`;
    throw new OpError("DL_ERR_KEYSPACE_EXISTS", what);
  }
  const isOnly = [...keyspaces.values()].every(({ isCopy }) => isCopy === true);
  const clients = isOnly ? ", and clients that name no keyspace find it" : "";
  return [`it becomes the ordinary keyspace ${promoteAs}${clients}`, ...describeDefaultKeyspaceOnCreate(db, promoteAs)];
}
