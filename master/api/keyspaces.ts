/**
 * Calls for keyspaces: create, list, change, delete. Creating one only records it; the planner then creates the shards, so that
 * an interrupted call leaves nothing to clean up.
 */

import { MEMBER_FIELDS } from "../../shared/client/masters/index.js";
import { invalid } from "../../shared/codec/arguments.js";
import { SLOTS } from "../../shared/codec/slots.js";
import { OpError } from "../../shared/errors.js";
import type { ReplicaSettings } from "../../shared/types/control.js";
import {
  copyStateOf,
  defaultAfterCreation,
  defaultAfterDeletion,
  type KeyspaceRecord,
  type MasterView,
  type ShardDefaults,
  type ShardSpec,
  slotsByShard,
  slotsOf,
} from "../db/index.js";
import { placeChange } from "../plan/index.js";
import type { Leading } from "../views/leading.js";
import { stateOfShard } from "../views/shard-views.js";
import { type Audit, auditText } from "./audit.js";
import { checkNewName, checkSpec, placesFor, quorumAdvice, withDefaults } from "./create-shards.js";
import type { OrderContext } from "./host-orders.js";

const SHARDS_DEFAULT = 16;
const SHARDS_MAX = 1_024;
/** Leaves room for the suffixes of the shards' names. */
const NAME_MAX = 120;

interface CreateRequest {
  readonly name: string;
  readonly app: string;
  readonly voters: number;
  readonly nonVotings: number;
  readonly witnesses: number;
  readonly placement: readonly string[];
  readonly defaulted?: readonly string[];
  readonly shards: number;
  readonly shardIds: readonly number[];
  readonly dryRun: boolean;
}

/**
 * Rejects with DL_ERR_INVALID_ARGUMENT, DL_ERR_KEYSPACE_EXISTS, DL_ERR_APP_UNKNOWN, DL_ERR_NOT_PLACEABLE, or
 * DL_ERR_VERSION if the feature level is too low for keyspaces.
 */
export async function createKeyspace(
  { env, master, view }: OrderContext,
  leading: Leading,
  settings: ReplicaSettings,
  request: CreateRequest,
) {
  const spec = specOf(request, view.db, settings);
  const shardIds = shardIdsOf(request);
  const known = view.db.keyspaces.has(spec.name);
  if (view.db.keyspaces.get(spec.name)?.isCopy === true) {
    throw new OpError("DL_ERR_KEYSPACE_EXISTS", `${spec.name} is a copy from a backup: see drumline keyspace promote`);
  }
  if (!known) checkExisting(view.db, request);
  const plan = [...quorumAdvice(spec), ...defaultAfterCreation(view.db, spec.name)];
  if (!known && request.shardIds.length === 0) {
    const hostIds = placesFor(view, spec, env.random.int(0x7fffffff)).map((place) => place.hostId);
    const slots = `about ${Math.round(SLOTS / shardIds.length)} of ${SLOTS} slots each`;
    plan.unshift(`${shardIds.length} shards of app ${spec.app}, ${slots}; the first on ${hostIds.join(", ")}`);
  }
  if (request.dryRun) return { created: false, plan };
  await master.store.commit({ kind: "createKeyspace", spec, shardIds, atMs: env.wallClockMs() });
  master.loop.poke();
  const record = master.store.view().keyspaces.get(spec.name);
  return { keyspace: record === undefined ? null : shown(leading, record), created: !known, plan };
}

function specOf(request: CreateRequest, db: MasterView, settings: ReplicaSettings): ShardSpec {
  const { name, app } = request;
  if (app === "") throw invalid("app is missing");
  if (name === "" || name.length > NAME_MAX) {
    throw invalid(`name is ${JSON.stringify(name.slice(0, NAME_MAX))}, expected 1 to ${NAME_MAX} characters`);
  }
  const spec = { name, app, ...withDefaults(request, db, db.keyspaces.get(name)?.spec), settings, region: "" };
  checkSpec(spec);
  checkNewName(name);
  return spec;
}

/** Existing shards keep their members and rules, so a request must not ask for others. */
function checkExisting(db: MasterView, request: CreateRequest): void {
  const { defaulted = [] } = request;
  const given = MEMBER_FIELDS.filter((field) => !defaulted.includes(field));
  for (const shardId of request.shardIds) {
    const spec = db.shards.get(shardId)?.spec;
    const other = given.find((field) => spec !== undefined && String(spec[field]) !== String(request[field]));
    if (other === undefined) continue;
    const [wanted, has] = [request[other], spec?.[other]].map((value) => JSON.stringify(value));
    throw invalid(`${other} is ${wanted}, but shard ${shardId} has ${has}: leave it out, or change the shard first`);
  }
}

function shardIdsOf({ shards, shardIds }: CreateRequest): readonly number[] {
  if (shardIds.length > 0) {
    if (shards !== 0 && shards !== shardIds.length)
      throw invalid(`shards is ${shards}, and ${shardIds.length} are named`);
    return shardIds;
  }
  const count = shards === 0 ? SHARDS_DEFAULT : shards;
  if (count > SHARDS_MAX) throw invalid(`shards is ${count}, expected 1 to ${SHARDS_MAX}`);
  return new Array<number>(count).fill(0);
}

/** Rejects with DL_ERR_KEYSPACE_NOT_FOUND if a name is given and unknown. */
export function listKeyspaces(leading: Leading, { name }: { readonly name: string }) {
  const { keyspaces } = leading.view.db;
  const records = name === "" ? [...keyspaces.values()] : [keyspaceOf(leading, name)];
  const byName = (a: KeyspaceRecord, b: KeyspaceRecord): number => (a.name < b.name ? -1 : 1);
  return { keyspaces: records.sort(byName).map((record) => shown(leading, record)) };
}

interface ChangeRequest extends Audit, ShardDefaults {
  readonly name: string;
  readonly fields: readonly string[];
  readonly dryRun: boolean;
  readonly force: boolean;
}

/** Number of shards whose objections a refusal quotes. */
const OBJECTIONS_SHOWN = 3;

/**
 * Rejects with DL_ERR_KEYSPACE_NOT_FOUND, DL_ERR_INVALID_ARGUMENT, DL_ERR_UNSAFE if there are not enough hosts (unless
 * forced), or DL_ERR_VERSION below feature level 3.
 */
export async function changeKeyspace({ env, master, view }: OrderContext, leading: Leading, request: ChangeRequest) {
  const { name, dryRun, force } = request;
  const record = keyspaceOf(leading, name);
  const members = namedMembers(request);
  const spec = { ...record.spec, ...members };
  checkSpec(spec);
  const lines: string[] = [];
  const objections: string[] = [];
  for (const shard of record.ranges.flatMap(({ shardId }) => view.db.shards.get(shardId) ?? [])) {
    checkSpec({ ...shard.spec, ...members });
    const forecast = placeChange(view, shard, { ...shard.spec, ...members });
    lines.push(`shard ${shard.shardId}: ${forecast.lines.join("; ")}`);
    if (forecast.against !== "") objections.push(`shard ${shard.shardId}: ${forecast.against}`);
  }
  const more = objections.length > OBJECTIONS_SHOWN ? [`and ${objections.length - OBJECTIONS_SHOWN} more`] : [];
  const against = [...objections.slice(0, OBJECTIONS_SHOWN), ...more].join("; ");
  if (against !== "" && !force && !dryRun) throw new OpError("DL_ERR_UNSAFE", `nothing was changed: ${against}`);
  const risk = against === "" ? [] : [`${force ? "forced despite this risk" : "refused"}: ${against}`];
  const what = Object.entries(members).map(([field, value]) => `${field} ${JSON.stringify(value)}`);
  const plan = [`keyspace ${name} gets ${what.join(", ")}`, ...lines, ...risk, ...quorumAdvice(spec)];
  if (dryRun) return { plan };
  const reason = `${what.join(", ")}: ${auditText(request)}`;
  await master.store.commit({ kind: "changeKeyspace", keyspace: name, members, reason, atMs: env.wallClockMs() });
  master.loop.poke();
  return { plan };
}

function namedMembers(request: ChangeRequest): Partial<ShardDefaults> {
  const { fields } = request;
  const expected = `expected some of ${MEMBER_FIELDS.join(", ")}`;
  const unknown = fields.find((field) => !MEMBER_FIELDS.some((known) => known === field));
  if (unknown !== undefined) throw invalid(`field ${JSON.stringify(unknown)}, ${expected}`);
  if (fields.length === 0) throw invalid(`nothing to change is named, ${expected}`);
  const named = MEMBER_FIELDS.filter((field) => fields.includes(field));
  return Object.fromEntries(named.map((field) => [field, request[field]]));
}

interface DeleteRequest extends Audit {
  readonly name: string;
  readonly deleteShards: boolean;
  readonly dryRun: boolean;
}

/** Rejects with DL_ERR_KEYSPACE_NOT_FOUND. */
export async function deleteKeyspace({ env, master }: OrderContext, leading: Leading, request: DeleteRequest) {
  const { name, deleteShards: deletesShards, dryRun } = request;
  const { ranges } = keyspaceOf(leading, name);
  const shardIds = ranges.flatMap(({ shardId }) => (shardId === 0 ? [] : [shardId]));
  const fate = deletesShards ? "are deleted with all objects" : "stay as ordinary shards";
  const plan = [`keyspace ${name} is deleted; its shards ${shardIds.join(", ")} ${fate}`];
  plan.push(...defaultAfterDeletion(leading.view.db, name));
  if (dryRun) return { deleted: false, plan };
  const reason = auditText(request);
  await master.store.commit({ kind: "deleteKeyspace", keyspace: name, deletesShards, reason, atMs: env.wallClockMs() });
  master.loop.poke();
  return { deleted: true, plan };
}

/** Refuses to delete a shard whose keyspace would then have slots without a shard. Throws DL_ERR_REJECTED. */
export function checkNotInKeyspace(db: MasterView, shardId: number): void {
  const slots = slotsByShard(db.keyspaces).get(shardId);
  if (slots === undefined) return;
  const what = `shard ${shardId} has slots of keyspace ${slots.keyspace}`;
  throw new OpError("DL_ERR_REJECTED", `${what}: delete the keyspace with its shards instead`);
}

function keyspaceOf({ view }: Leading, name: string): KeyspaceRecord {
  const record = view.db.keyspaces.get(name);
  if (record === undefined) throw new OpError("DL_ERR_KEYSPACE_NOT_FOUND", JSON.stringify(name.slice(0, NAME_MAX)));
  return record;
}

function shown(leading: Leading, record: KeyspaceRecord) {
  const { name, spec, createdAtMs } = record;
  const { app, voters, nonVotings, witnesses, placement } = spec;
  const copy = copyStateOf(record, leading.view.db.shards);
  const shards = slotsOf(record).map(([shardId, { firstSlot, lastSlot }]) => {
    return { firstSlot, lastSlot, shardId, ...stateOfShard(leading, shardId) };
  });
  return { name, app, voters, nonVotings, witnesses, placement: [...placement], shards, createdAtMs, copy };
}
