/**
 * Calls for keyspaces: create, list, change, delete. Creating a keyspace only records it in shard 0. The masters then
 * create its shards in the background, so that an interrupted call leaves nothing to clean up.
 */

import { MEMBER_AND_PLACEMENT_FIELDS } from "../../shared/client/masters/index.js";
import { firstSlotOfNthEqualRange, hashKeyToSlot, KEYSPACE_SLOT_COUNT } from "../../shared/codec/slots.js";
import { errorText, hasErrorCode, hasErrorReason, OpError } from "../../shared/errors.js";
import { invalidArgument } from "../../shared/input/arguments.js";
import { abridge, pluralize } from "../../shared/text/count.js";
import { limitsText } from "../../shared/text/limits-text.js";
import { riskLines } from "../../shared/text/refusal.js";
import type { ReplicaSettings } from "../../shared/types/host-request.js";
import type { ShardId } from "../../shared/types/ids.js";
import { LIMIT_NAMES, type LimitChanges } from "../../shared/types/shard-limits.js";
import { limitChangesFromWire, type Received } from "../../shared/wire/index.js";
import {
  describeDefaultKeyspaceOnCreate,
  describeDefaultKeyspaceOnDelete,
  findReplacementThatSealed,
  findSplitThatRetiredShard,
  hadAllSlots,
  isSplitOpen,
  KEYSPACE_SHARDS_MAX,
  type KeyspaceRecord,
  keyspaceGrowthOf,
  keyspaceRestoreStateOf,
  listOpenSplits,
  type MasterStateView,
  retiredShardsOf,
  type ShardDefaults,
  type ShardSpec,
  slotRangesOfKeyspace,
  slotsByShard,
  withLimits,
} from "../db/index.js";
import {
  explainKeyspaceGrowth,
  findUnrecordedSplitParent,
  forecastKeyspaceGrowth,
  forecastSpecChange,
  initialShardCount,
  type PlanView,
  unmatchedRuleWarnings,
  voteChangeWarnings,
} from "../plan/index.js";
import type { LeadingMasterState } from "../views/leader-state.js";
import { appHoldsObjects } from "../views/object-apps.js";
import { keyspaceShardStateWithReason } from "../views/shard-views.js";
import { formatAuditReason } from "./audit.js";
import {
  checkNewShardName,
  checkShardSpec,
  evenVoteCountWarnings,
  explainOtherSettings,
  hostChooser,
  limitsOfCreation,
  withShardDefaults,
} from "./create-shards.js";
import type { AdminContext } from "./host-admin.js";

const SHARDS_DEFAULT = 16;
/**
 * Maximum length of a keyspace's name. The limit leaves space for a suffix, because each shard's name is the keyspace's
 * name plus a suffix.
 */
const NAME_MAX = 120;

/**
 * Records a new keyspace in shard 0. Rejects with DL_ERR_INVALID_ARGUMENT, DL_ERR_KEYSPACE_EXISTS, DL_ERR_APP_UNKNOWN,
 * DL_ERR_NOT_PLACEABLE, or DL_ERR_VERSION if the feature level is too low for keyspaces.
 */
export async function createKeyspace(
  context: AdminContext,
  leading: LeadingMasterState,
  settings: ReplicaSettings,
  request: Received.CreateKeyspaceRequest,
) {
  const { env, master, view } = context;
  const isAuto = request.defaulted.includes("shards");
  const spec = specOf(request, view.db, settings);
  const isChosen = isAuto && request.shardIds.length === 0;
  const shardIds = shardIdsOf(isChosen ? { shards: initialShardCount(view, spec), shardIds: [] } : request);
  const known = view.db.keyspaces.has(spec.name);
  if (view.db.keyspaces.get(spec.name)?.isCopy === true) {
    throw new OpError("DL_ERR_KEYSPACE_EXISTS", `${spec.name} is a copy from a backup: see drumline keyspace promote`);
  }
  if (!known) checkExisting(view, request);
  const plan = [
    ...evenVoteCountWarnings(spec),
    ...unmatchedRuleWarnings(spec.placement, view.db.hosts.values()),
    ...describeDefaultKeyspaceOnCreate(view.db, spec.name),
  ];
  if (!known && request.shardIds.length === 0) {
    const hostIds = hostChooser(view, env.random.int(0x7fffffff))(spec).map((place) => place.hostId);
    const slots = `about ${Math.round(KEYSPACE_SLOT_COUNT / shardIds.length)} of ${KEYSPACE_SLOT_COUNT} slots each`;
    plan.unshift(
      `${pluralize(shardIds.length, "shard")} of app ${spec.app}, ${slots}; the first on ${hostIds.join(", ")}`,
    );
  }
  if (!known) plan.push(...(await checkExistingRanges(context, request.shardIds)));
  const condition = appHoldsObjects(view.db, spec.app) ? "" : ", if its state machine has the method retain";
  if (!known && isAuto)
    plan.push(`the masters split its shards when they grow, and when there are more hosts${condition}`);
  if (request.dryRun) return { created: false, plan };
  const command = { kind: "createKeyspace", spec, shardIds, ...(isAuto && { isAuto }) } as const;
  await master.store.commit({ ...command, atMs: env.wallClockMs() }).catch((error) => {
    throw explainOtherSettings(error, master.store.view().keyspaces.get(spec.name)?.spec ?? spec, spec);
  });
  master.loop.poke();
  const record = master.store.view().keyspaces.get(spec.name);
  const now = { ...leading, view: master.loop.view() ?? view };
  return { keyspace: record === undefined ? null : shown(now, record), created: !known, plan };
}

function specOf(request: Received.CreateKeyspaceRequest, db: MasterStateView, settings: ReplicaSettings): ShardSpec {
  // Copy the fields by name. A decoded Protobuf request has its default values on its prototype, so `...request` would
  // miss them.
  const { name, app, voters, nonVotings, witnesses, placement } = request;
  const defaulted = request.defaulted.filter((field) => field !== "shards");
  const given = { voters, nonVotings, witnesses, placement, defaulted };
  if (app === "") throw invalidArgument("app is missing");
  checkKeyspaceNameLength(name);
  const spec = { name, app, ...withShardDefaults(given, db, db.keyspaces.get(name)?.spec), settings, region: "" };
  checkShardSpec(spec);
  checkNewShardName(name);
  return withLimits(spec, limitsOfCreation(request.limits, db.keyspaces.get(name)?.spec));
}

/**
 * Checks a request that builds a keyspace from existing shards. These shards keep their members and placement rules, so
 * the request must not ask for different ones.
 */
function checkExisting(view: PlanView, request: Received.CreateKeyspaceRequest): void {
  const { db } = view;
  const split = request.shardIds.length === 0 ? undefined : findUnrecordedSplitParent(view, request.shardIds);
  if (split !== undefined) {
    const what = `shard ${split.child} comes from a split of shard ${split.parent}, which alone knows its slots`;
    throw invalidArgument(
      `${what}: name the shards with which the keyspace began, and the masters follow their splits`,
    );
  }
  const { defaulted = [] } = request;
  const given = MEMBER_AND_PLACEMENT_FIELDS.filter((field) => !defaulted.includes(field));
  for (const shardId of request.shardIds) {
    const spec = db.shards.get(shardId)?.spec;
    const other = given.find((field) => spec !== undefined && String(spec[field]) !== String(request[field]));
    if (other === undefined) continue;
    const [wanted, has] = [request[other], spec?.[other]].map((value) => JSON.stringify(value));
    throw invalidArgument(
      `${other} is ${wanted}, but shard ${shardId} has ${has}: leave it out, or change the shard first`,
    );
  }
}

function shardIdsOf({
  shards,
  shardIds,
}: Pick<Received.CreateKeyspaceRequest, "shards" | "shardIds">): readonly number[] {
  if (shardIds.length > 0) {
    if (shards !== 0 && shards !== shardIds.length)
      throw invalidArgument(`shards is ${shards}, and ${shardIds.length} are named`);
    return shardIds;
  }
  const count = shards === 0 ? SHARDS_DEFAULT : shards;
  checkCount(count);
  return new Array<number>(count).fill(0);
}

function checkCount(count: number): void {
  if (count > KEYSPACE_SHARDS_MAX) throw invalidArgument(`shards is ${count}, expected 1 to ${KEYSPACE_SHARDS_MAX}`);
}

/** Lists all keyspaces, or only the named one. Throws DL_ERR_KEYSPACE_NOT_FOUND if the name is unknown. */
export function listKeyspaces(leading: LeadingMasterState, { name }: { readonly name: string }) {
  const { keyspaces } = leading.view.db;
  const records = name === "" ? [...keyspaces.values()] : [keyspaceOf(leading, name)];
  const byName = (a: KeyspaceRecord, b: KeyspaceRecord): number => (a.name < b.name ? -1 : 1);
  return { keyspaces: records.sort(byName).map((record) => shown(leading, record)) };
}

/** When a change is rejected as unsafe, the error gives the reason for at most this many shards. */
const OBJECTIONS_SHOWN = 3;

/**
 * Changes the members, placement rules, limits or shard count of a keyspace. Rejects with DL_ERR_KEYSPACE_NOT_FOUND or
 * DL_ERR_INVALID_ARGUMENT. Rejects with DL_ERR_UNSAFE if there are not enough hosts (unless forced), or if a split
 * would pause a shard for long (unless allowed). Rejects with DL_ERR_VERSION below feature level 3, or below level 4
 * for a change of the shard count.
 */
export async function changeKeyspace(
  { env, master, view }: AdminContext,
  leading: LeadingMasterState,
  request: Received.ChangeKeyspaceRequest,
) {
  const record = keyspaceOf(leading, request.name);
  const limits = limitChangesFromWire(request.limits);
  const members = limits !== undefined && request.fields.length === 0 ? {} : namedMembers(request);
  const atMs = env.wallClockMs();
  const changes = [
    // The limits come first, so that nothing is changed if the feature level refuses them.
    ...(limits === undefined ? [] : [changeOfLimits(record, request, limits)]),
    ...(Object.keys(members).length > 0 ? [changeOfMembers(view, record, request, members)] : []),
    ...(request.fields.includes("shards") ? [changeOfShards(view, record, request)] : []),
  ];
  const plan = changes.flatMap((change) => change.plan);
  if (request.dryRun) return { plan };
  for (const { command } of changes) await master.store.commit({ ...command, atMs });
  master.loop.poke();
  return { plan };
}

function changeOfLimits(
  { name, ranges }: KeyspaceRecord,
  request: Received.ChangeKeyspaceRequest,
  changes: LimitChanges,
) {
  const what = limitsText(changes);
  const plan = [`keyspace ${name} gets ${what}`];
  if (ranges.length > 1 && (changes.maxBytes || changes.maxCallsPerSecond))
    plan.push(`each of its ${ranges.length} shards gets the share of its slots, and rejects calls at that share`);
  const reason = `${what}: ${formatAuditReason(request)}`;
  return { plan, command: { kind: "limitKeyspace", keyspace: name, changes, reason } as const };
}

function changeOfShards(view: PlanView, record: KeyspaceRecord, request: Received.ChangeKeyspaceRequest) {
  const { name, shards, dryRun, allowPause: allowsPause } = request;
  const wanted = shards === 0 ? "auto" : shards;
  checkCount(shards);
  if (wanted !== "auto" && wanted < record.ranges.length) {
    throw invalidArgument(
      `shards is ${wanted}, but keyspace ${name} has ${record.ranges.length}, and shards cannot be merged`,
    );
  }
  if (wanted === "auto" && allowsPause) {
    throw invalidArgument(
      "auto never accepts a long pause: split a large shard with drumline shard split --allow-pause",
    );
  }
  const { obstacle, lines, against } = forecastKeyspaceGrowth(view, record, wanted);
  if (obstacle !== undefined) throw new OpError(obstacle.code, obstacle.text);
  const isRefused = against !== "" && !allowsPause;
  if (isRefused && !dryRun) throw new OpError("DL_ERR_UNSAFE", `nothing was changed: ${against}`);
  const command = {
    kind: "setWantedShards",
    keyspace: name,
    wanted,
    allowsPause,
    reason: formatAuditReason(request),
  } as const;
  return { plan: [...lines, ...riskLines(isRefused ? against : "", false)], command };
}

function changeOfMembers(
  view: PlanView,
  record: KeyspaceRecord,
  request: Received.ChangeKeyspaceRequest,
  members: Partial<ShardDefaults>,
) {
  const { name, dryRun, force } = request;
  const spec = { ...record.spec, ...members };
  checkShardSpec(spec);
  const lines: string[] = [];
  const objections: string[] = [];
  for (const shard of record.ranges.flatMap(({ shardId }) => view.db.shards.get(shardId) ?? [])) {
    checkShardSpec({ ...shard.spec, ...members });
    const forecast = forecastSpecChange(view, shard, { ...shard.spec, ...members });
    lines.push(`shard ${shard.shardId}: ${forecast.lines.join("; ")}`);
    if (forecast.against !== "") objections.push(`shard ${shard.shardId}: ${forecast.against}`);
  }
  const against = abridge(objections, OBJECTIONS_SHOWN).join("; ");
  if (against !== "" && !force && !dryRun) throw new OpError("DL_ERR_UNSAFE", `nothing was changed: ${against}`);
  const advice = [
    ...voteChangeWarnings(record.spec, spec),
    ...evenVoteCountWarnings(spec),
    ...unmatchedRuleWarnings(members.placement ?? [], view.db.hosts.values()),
  ];
  const what = Object.entries(members).map(([field, value]) => `${field} ${JSON.stringify(value)}`);
  const plan = [`keyspace ${name} gets ${what.join(", ")}`, ...lines, ...riskLines(against, force), ...advice];
  const reason = `${what.join(", ")}: ${formatAuditReason(request)}`;
  return { plan, command: { kind: "changeKeyspace", keyspace: name, members, reason } as const };
}

function namedMembers(request: Received.ChangeKeyspaceRequest): Partial<ShardDefaults> {
  const { fields } = request;
  const expected = `expected some of ${MEMBER_AND_PLACEMENT_FIELDS.join(", ")}, shards`;
  const unknown = fields.find(
    (field) => field !== "shards" && !MEMBER_AND_PLACEMENT_FIELDS.some((known) => known === field),
  );
  if (unknown !== undefined) throw invalidArgument(`field ${JSON.stringify(unknown)}, ${expected}`);
  const options = ["voters", "nonVoters", "witnesses", "place", "shards", ...LIMIT_NAMES];
  if (fields.length === 0) throw invalidArgument(`no change was specified, expected some of ${options.join(", ")}`);
  const named = MEMBER_AND_PLACEMENT_FIELDS.filter((field) => fields.includes(field));
  return Object.fromEntries(named.map((field) => [field, request[field]]));
}

/** Deletes a keyspace, and its shards if `deleteShards` is set. Rejects with DL_ERR_KEYSPACE_NOT_FOUND. */
export async function deleteKeyspace(
  { env, master }: AdminContext,
  leading: LeadingMasterState,
  request: Received.DeleteKeyspaceRequest,
) {
  const { name, deleteShards: deletesShards, dryRun } = request;
  const { ranges } = keyspaceOf(leading, name);
  const shardIds = ranges.flatMap(({ shardId }) => (shardId === 0 ? [] : [shardId]));
  shardIds.push(...retiredShardsOf(leading.view.db, name));
  const fate = deletesShards ? "are deleted with all their data" : "keep their data, and start no timer or effect";
  const plan = [`keyspace ${name} is deleted; its shards ${shardIds.join(", ")} ${fate}`];
  if (!deletesShards)
    plan.push(
      "to delete the data too, add --shards; once the keyspace is gone, use drumline shard delete for each shard",
    );
  plan.push(...describeDefaultKeyspaceOnDelete(leading.view.db, name));
  if (dryRun) return { deleted: false, plan };
  const reason = formatAuditReason(request);
  await master.store.commit({ kind: "deleteKeyspace", keyspace: name, deletesShards, reason, atMs: env.wallClockMs() });
  master.loop.poke();
  return { deleted: true, plan };
}

/**
 * Throws DL_ERR_REJECTED if the shard must not be deleted. There are two such cases:
 * - The shard serves a range of a keyspace's hash slots.
 * - The shard is retired: it was split, and still forwards calls to its children.
 *
 * A retired shard may nevertheless be deleted if it is unavailable. It may also be deleted if its split has ended and
 * belongs to no keyspace.
 */
export function checkNotInKeyspace(db: MasterStateView, shardId: number, isUnavailable: boolean): void {
  const split = findSplitThatRetiredShard(db, shardId);
  if (split !== undefined && !isUnavailable && (split.keyspace !== "" || isSplitOpen(split))) {
    const what = `shard ${shardId} is retired, and forwards the calls of clients that do not know of its split`;
    throw new OpError("DL_ERR_REJECTED", `${what}: it is deleted with its keyspace`);
  }
  const slots = slotsByShard(db.keyspaces).get(shardId);
  if (slots === undefined) return;
  const what = `shard ${shardId} has slots of keyspace ${slots.keyspace}`;
  throw new OpError("DL_ERR_REJECTED", `${what}: delete the keyspace with its shards instead`);
}

export function checkKeyspaceNameLength(name: string): void {
  if (name === "" || name.length > NAME_MAX) {
    throw invalidArgument(`name is ${JSON.stringify(name.slice(0, NAME_MAX))}, expected 1 to ${NAME_MAX} characters`);
  }
}

/** Throws DL_ERR_KEYSPACE_NOT_FOUND if there is no such keyspace. */
export function keyspaceOf({ view }: Pick<LeadingMasterState, "view">, name: string): KeyspaceRecord {
  const record = view.db.keyspaces.get(name);
  if (record === undefined) throw new OpError("DL_ERR_KEYSPACE_NOT_FOUND", JSON.stringify(name.slice(0, NAME_MAX)));
  return record;
}

function shown(leading: LeadingMasterState, record: KeyspaceRecord) {
  const { name, spec, createdAtMs } = record;
  const { app, voters, nonVotings, witnesses, placement } = spec;
  const { db } = leading.view;
  const isReplaced = findReplacementThatSealed(db, record.ranges[0]?.shardId ?? 0) !== undefined;
  const copy = isReplaced ? "replaced" : keyspaceRestoreStateOf(record, db.shards);
  const shards = slotRangesOfKeyspace(record).map(([shardId, { firstSlot, lastSlot }]) => {
    return { firstSlot, lastSlot, shardId, ...keyspaceShardStateWithReason(leading, shardId) };
  });
  const members = { voters, nonVotings, witnesses, placement };
  return {
    name,
    app,
    ...members,
    limits: spec.limits ?? null,
    shards,
    createdAtMs,
    copy,
    ...growthShown(leading.view, record),
  };
}

function growthShown(view: PlanView, record: KeyspaceRecord) {
  const { wanted, failures } = keyspaceGrowthOf(record);
  const canGrow = appHoldsObjects(view.db, record.spec.app);
  return {
    wantedShards: wanted === "auto" ? 0 : wanted,
    autoShards: wanted === "auto" && canGrow,
    retiredShardIds: retiredShardsOf(view.db, record.name),
    splitOperationId: listOpenSplits(view.db).find(({ keyspace }) => keyspace === record.name)?.splitId ?? 0,
    failedSplits: failures,
    growth: explainKeyspaceGrowth(view, record),
  };
}

/**
 * Checks that existing shards fit into the new keyspace that is built from them. The keyspace assigns each shard a
 * range of hash slots, in the order of `shardIds`. Calls are routed by these ranges, so an object whose key hashes
 * outside its shard's range could never be called again.
 *
 * A shard does not know which range it has served so far, so this function hashes a sample of the shard's keys. Rejects
 * with DL_ERR_INVALID_ARGUMENT if a shard does not fit, and with DL_ERR_SHARD_NOT_READY if one cannot be queried.
 * Resolves to a warning about shards that have neither known slots nor objects.
 */
async function checkExistingRanges(
  { master, view: { db } }: AdminContext,
  shardIds: readonly ShardId[],
): Promise<string[]> {
  // A single shard gets all hash slots.
  if (shardIds.length < 2) return [];
  const unchecked: ShardId[] = [];
  const check = async (shardId: ShardId, at: number): Promise<void> => {
    const shard = db.shards.get(shardId);
    // If shard 0 remembers the shard's slots, it checks the range itself.
    const isSole = hadAllSlots(db, shardId);
    if (shard === undefined || shard.tombstone || (db.formerSlots.has(shardId) && !isSole)) return;
    if (!appHoldsObjects(db, shard.spec.app)) {
      if (!isSole) return void unchecked.push(shardId);
      throw invalidArgument(`shard ${shardId} would get other slots than in its deleted keyspace, where it had all`);
    }
    let keys: readonly string[];
    try {
      keys = await master.backups.someKeys(shardId);
    } catch (error) {
      if (hasErrorReason(error, "wasSplit")) throw invalidArgument(`shard ${shardId} was split, and has no data`);
      if (hasErrorCode(error, "DL_ERR_INVALID_OPERATION")) return;
      const what = `cannot check that the objects of shard ${shardId} lie in its range (${errorText(error)})`;
      throw new OpError("DL_ERR_SHARD_NOT_READY", `${what}: try again when the shard has a leader`);
    }
    const [first, end] = [
      firstSlotOfNthEqualRange(at, shardIds.length),
      firstSlotOfNthEqualRange(at + 1, shardIds.length),
    ];
    const stray = keys.find((key) => hashKeyToSlot(key) < first || hashKeyToSlot(key) >= end);
    if (stray === undefined) return;
    const what = `shard ${shardId} would get slots ${first} to ${end - 1}, but has an object in slot ${hashKeyToSlot(stray)}`;
    const advice =
      "if their keyspace was split, restore it from a backup with restore --keyspace <name> --as <new name>";
    throw invalidArgument(`${what}: name all shards in the order of their slots; ${advice}`);
  };
  await Promise.all(shardIds.map(check));
  const what = `the masters do not know which keys are in shard ${unchecked.join(", ")}`;
  return unchecked.length === 0 ? [] : [`warning: ${what}; a key outside the slots of its shard will read as empty`];
}
