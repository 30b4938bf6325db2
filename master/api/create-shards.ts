/**
 * CreateShard: checks the request, then places and commits the shards in batches. Each placement takes the earlier ones
 * into account. The call is idempotent if the caller gives a key. Each shard gets its own key, made of
 * the caller's key, the shard's number and the requested count, such as "orders#2/5". Repeating an interrupted call
 * creates only the missing shards.
 */

import { INITIAL_SHARD_DEFAULTS, MEMBER_AND_PLACEMENT_FIELDS } from "../../shared/client/masters/index.js";
import type { Env } from "../../shared/env/env.js";
import { hasErrorCode, OpError } from "../../shared/errors.js";
import { invalidArgument } from "../../shared/input/arguments.js";
import { pluralize } from "../../shared/text/count.js";
import { limitsText } from "../../shared/text/limits-text.js";
import type { ReplicaSettings } from "../../shared/types/host-request.js";
import type { HostId, ShardId } from "../../shared/types/ids.js";
import { toleratedLosses } from "../../shared/types/quorum.js";
import { applyLimitChanges, type ShardLimits } from "../../shared/types/shard-limits.js";
import { appNameForStorage } from "../../shared/types/storage.js";
import { limitChangesFromWire, type Received } from "../../shared/wire/index.js";
import {
  isSameShardSpec,
  type MasterStateView,
  type ReplicaLocation,
  type ShardDefaults,
  type ShardRecord,
  type ShardSpec,
  withLimits,
} from "../db/index.js";
import type { Master } from "../loop/index.js";
import {
  findPlacementRulesProblem,
  hostCapacityWarnings,
  newShardPlacer,
  type PlanView,
  unmatchedRuleWarnings,
} from "../plan/index.js";
import { appHoldsObjects } from "../views/object-apps.js";

const VOTERS_MAX = 7;
const NON_VOTINGS_MAX = 64;
const WITNESSES_MAX = 3;
const COUNT_MAX = 1_000;
/** Shards that are placed and committed together, so that they share flushes, plans and reports. */
const BATCH = 100;
const KEY = /^[\x21-\x7e]{1,128}$/;
const NAME = /^[A-Za-z0-9][A-Za-z0-9._-]{0,127}$/;
const TICKS_MAX = 10_000;
const ENTRIES_MAX = 2 ** 40;

/** What `createShards` needs besides the request. */
export interface CreateShardsContext {
  readonly env: Env;
  readonly master: Master;
  readonly settings: ReplicaSettings;
  readonly signal: AbortSignal;
}

/**
 * Creates the requested shards. Rejects with DL_ERR_INVALID_ARGUMENT, DL_ERR_APP_UNKNOWN, DL_ERR_NOT_PLACEABLE,
 * DL_ERR_SHARD_EXISTS or DL_ERR_NOT_LEADER. After an error the shards that were already created remain. The same call
 * with the same key creates the rest.
 */
export async function createShards(
  context: CreateShardsContext,
  request: Received.CreateShardRequest,
): Promise<Received.CreateShardReply> {
  const { master, signal, env } = context;
  const first = madeWith(master.store.view(), keyOf(request.key, 1, request.count || 1));
  // A repeated call commits nothing for the shards that already exist, and only reads them from this master's replica
  // of shard 0. That replica may be behind, so let it catch up first.
  if (first !== undefined) await master.store.catchUp();
  const members = withShardDefaults(request, master.store.view(), first?.spec);
  const limits = limitsOfCreation(request.limits, undefined);
  const shardRequests = shardRequestsOf(request, members, settingsOf(request, context.settings), limits);
  checkKey(master.store.view(), request.key, shardRequests);
  checkNames(master.store.view(), shardRequests);
  const advice = [
    ...evenVoteCountWarnings(members),
    ...unmatchedRuleWarnings(members.placement, master.store.view().hosts.values()),
  ];
  const reply: Received.CreateShardReply = { shardIds: [], created: false, plan: advice };
  if (request.dryRun) return { ...reply, plan: [...dryRun(viewOf(master), shardRequests, env), ...reply.plan] };
  const isKnown = ({ clientKey }: ShardRequest): boolean =>
    clientKey !== "" && master.store.view().clientKeys.get(clientKey) !== undefined;
  const commit = async ({ clientKey, spec }: ShardRequest, places: readonly ReplicaLocation[]): Promise<ShardId> => {
    // Skip the command if the shard exists: it would return the same id, but record the event `shard.created` again.
    const made = madeWith(master.store.view(), clientKey);
    const repeated = withLimits(spec, limitsOfCreation(request.limits, made?.spec));
    if (made !== undefined && !made.tombstone && isSameShardSpec(made.spec, repeated)) return made.shardId;
    return await master.store
      .commit({ kind: "createShard", clientKey, spec, places, atMs: env.wallClockMs() })
      .catch((error) => {
        throw made?.tombstone === false ? explainOtherSettings(error, made.spec, repeated) : error;
      });
  };
  const hostIds = new Set<HostId>();
  const created = shardRequests.some((shardRequest) => !isKnown(shardRequest));
  for (let at = 0; at < shardRequests.length; at += BATCH) {
    if (signal.aborted) throw new OpError("DL_ERR_CANCELED", `${at} of ${shardRequests.length} made`);
    let choose: HostChooser | undefined;
    const batch = shardRequests.slice(at, at + BATCH).map((shardRequest) => {
      if (isKnown(shardRequest)) return { shardRequest, places: [] };
      choose ??= hostChooser(viewOf(master), env.random.int(0x7fffffff));
      return { shardRequest, places: choose(shardRequest.spec) };
    });
    for (const { hostId } of batch.flatMap(({ places }) => places)) hostIds.add(hostId);
    reply.shardIds.push(...(await Promise.all(batch.map(({ shardRequest, places }) => commit(shardRequest, places)))));
  }
  master.loop.poke();
  return { ...reply, created, plan: [...reply.plan, ...hostCapacityWarnings(master.reports, hostIds)] };
}

function madeWith(db: MasterStateView, clientKey: string): ShardRecord | undefined {
  return db.shards.get(db.clientKeys.get(clientKey) ?? 0);
}

/**
 * Fills in the fields that the caller has left out. `request.defaulted` lists these fields, and their values come from
 * the masters' shard defaults. A retried request instead takes the values from `existing`, the spec that its first
 * attempt created. So the retry succeeds even if the defaults have changed since. Throws DL_ERR_INVALID_ARGUMENT.
 */
export function withShardDefaults(
  request: ShardDefaults & { readonly defaulted?: readonly string[] },
  db: MasterStateView,
  existing: ShardSpec | undefined,
): ShardDefaults {
  const { defaulted = [] } = request;
  const members = overrideShardDefaults(request, defaulted, existing ?? db.shardDefaults ?? INITIAL_SHARD_DEFAULTS);
  const problem = membersProblem(members);
  if (problem !== undefined && problem !== membersProblem(request)) {
    throw invalidArgument(`${problem}; defaults were used for ${defaulted.join(", ")}: see drumline shard defaults`);
  }
  return members;
}

/**
 * Returns the limits for a request that creates a shard or keyspace. A repeated request takes the limits that it leaves
 * out from `existing`, so that it still succeeds after an operator has set them.
 */
export function limitsOfCreation(
  given: Received.LimitChanges | null,
  existing: ShardSpec | undefined,
): ShardLimits | undefined {
  return applyLimitChanges(existing?.limits, limitChangesFromWire(given) ?? {});
}

/** If a repeated creation was refused because of other settings, returns an error that names them. Else `error`. */
export function explainOtherSettings(error: unknown, existing: ShardSpec, wanted: ShardSpec): unknown {
  if (!hasErrorCode(error, "DL_ERR_SHARD_EXISTS", "DL_ERR_KEYSPACE_EXISTS")) return error;
  const settingsText = ({ limits, voters, nonVotings, witnesses, placement }: ShardSpec): string[] => [
    limitsText({ maxBytes: limits?.maxBytes ?? 0 }),
    limitsText({ maxCallsPerSecond: limits?.maxCallsPerSecond ?? 0 }),
    limitsText({ access: limits?.access ?? "read-write" }),
    ...Object.entries({ voters, nonVoters: nonVotings, witnesses, place: placement }).map(
      ([option, value]) => `${option} ${JSON.stringify(value)}`,
    ),
  ];
  const asked = settingsText(wanted);
  const differences = settingsText(existing).flatMap((has, at) =>
    has === asked[at] ? [] : `${has}, not ${asked[at]}`,
  );
  if (differences.length === 0 || existing.app !== wanted.app || existing.name !== wanted.name) return error;
  const [noun, call] = error.code === "DL_ERR_SHARD_EXISTS" ? ["shard", "changeShard"] : ["keyspace", "changeKeyspace"];
  const what = `${noun} ${existing.name || "of this key"} has ${differences.join("; ")}`;
  return new OpError(error.code, `${what}: to change that, use ${call} or drumline ${noun} change`);
}

/**
 * Returns a copy of `base` in which the given `fields` have the values of `from`. Throws DL_ERR_INVALID_ARGUMENT for an
 * unknown field.
 */
export function overrideShardDefaults(
  base: ShardDefaults,
  fields: readonly string[],
  from: ShardDefaults,
): ShardDefaults {
  const unknown = fields.find((field) => !MEMBER_AND_PLACEMENT_FIELDS.some((known) => known === field));
  if (unknown !== undefined)
    throw invalidArgument(`field ${shown(unknown)}, expected some of ${MEMBER_AND_PLACEMENT_FIELDS.join(", ")}`);
  const of = <Field extends keyof ShardDefaults>(field: Field) => (fields.includes(field) ? from : base)[field];
  return { voters: of("voters"), nonVotings: of("nonVotings"), witnesses: of("witnesses"), placement: of("placement") };
}

function viewOf(master: Master): PlanView {
  const view = master.loop.view();
  if (view === undefined)
    throw new OpError("DL_ERR_NOT_LEADER", "this master lost its leadership; retry with the same key to continue");
  return view;
}

interface ShardRequest {
  readonly spec: ShardSpec;
  readonly clientKey: string;
}

function shardRequestsOf(
  request: Received.CreateShardRequest,
  members: ShardDefaults,
  settings: ReplicaSettings,
  limits: ShardLimits | undefined,
): ShardRequest[] {
  const { key, app, name } = request;
  const { voters, nonVotings, witnesses, placement } = members;
  const count = request.count === 0 ? 1 : request.count;
  if (app === "") throw invalidArgument("app is missing");
  checkShardSpec({ ...members, name });
  checkNewShardName(name);
  if (key !== "" && !KEY.test(key))
    throw invalidArgument(`key is ${shown(key)}, expected 1 to 128 printable characters`);
  if (count > COUNT_MAX) throw invalidArgument(`count is ${count}, expected 1 to ${COUNT_MAX}`);
  if (request.shardId !== 0) throw new OpError("DL_ERR_NOT_IMPLEMENTED", "shard ids chosen by the caller");
  const shardRequests: ShardRequest[] = [];
  for (let n = 1; n <= count; n++) {
    const ownName = name === "" || count === 1 ? name : `${name}-${n}`;
    const clientKey = key === "" ? "" : keyOf(key, n, count);
    shardRequests.push({
      clientKey,
      spec: withLimits({ name: ownName, app, voters, nonVotings, witnesses, placement, settings, region: "" }, limits),
    });
  }
  return shardRequests;
}

/**
 * Checks the name of a new or renamed shard. A name that has only digits would be mistaken for a shard id. Throws
 * DL_ERR_INVALID_ARGUMENT.
 */
export function checkNewShardName(name: string): void {
  if (/^\d+$/.test(name))
    throw invalidArgument(`name is ${shown(name)}, expected a letter in it: digits alone are the id of a shard`);
}

/** Checks the spec of a new or changed shard. Throws DL_ERR_INVALID_ARGUMENT. */
export function checkShardSpec(
  spec: Pick<ShardSpec, "name" | "voters" | "nonVotings" | "witnesses" | "placement">,
): void {
  const { name } = spec;
  if (name !== "" && !NAME.test(name)) {
    throw invalidArgument(`name is ${shown(name)}, expected 1 to 128 letters, digits, ".", "_" or "-"`);
  }
  const problem = membersProblem(spec);
  if (problem !== undefined) throw invalidArgument(problem);
}

function membersProblem(members: ShardDefaults): string | undefined {
  const { voters, nonVotings, witnesses } = members;
  if (voters < 1 || voters > VOTERS_MAX) return `voters is ${voters}, expected 1 to ${VOTERS_MAX}`;
  if (nonVotings > NON_VOTINGS_MAX) return `non_votings is ${nonVotings}, expected 0 to ${NON_VOTINGS_MAX}`;
  const most = Math.min(WITNESSES_MAX, voters - 1);
  if (witnesses > most) return `witnesses is ${witnesses}, expected 0 to ${most} beside ${pluralize(voters, "voter")}`;
  return findPlacementRulesProblem(members);
}

/** Warns about an even number of votes: the shard would tolerate just as many failures with one vote fewer. */
export function evenVoteCountWarnings({ voters, witnesses }: Pick<ShardSpec, "voters" | "witnesses">): string[] {
  const votes = voters + witnesses;
  const survived = toleratedLosses(votes);
  if (survived > toleratedLosses(votes - 1)) return [];
  const now = survived === 0 ? "when either fails the shard stops" : `${survived} may fail, as with ${votes - 1}`;
  return [`${pluralize(votes, "member votes", "members vote")}: ${now}; with ${votes + 1}, ${survived + 1} may fail`];
}

/** Returns the request's replica settings. A missing setting (0 in the request) gets the master's default. */
function settingsOf(request: Received.CreateShardRequest, defaults: ReplicaSettings): ReplicaSettings {
  const given = (key: keyof ReplicaSettings, max: number): number => {
    const value = request.settings?.[key] ?? 0;
    if (value > max) throw invalidArgument(`${key} is ${value}, expected at most ${max}`);
    return value === 0 ? defaults[key] : value;
  };
  const settings = {
    electionTicks: given("electionTicks", TICKS_MAX),
    heartbeatTicks: given("heartbeatTicks", TICKS_MAX),
    snapshotEntries: given("snapshotEntries", ENTRIES_MAX),
    compactionOverhead: given("compactionOverhead", ENTRIES_MAX),
  };
  const { electionTicks, heartbeatTicks } = settings;
  if (electionTicks < 2 * heartbeatTicks) {
    throw invalidArgument(
      `electionTicks is ${electionTicks}, expected at least twice heartbeatTicks (${heartbeatTicks})`,
    );
  }
  return settings;
}

/**
 * Rejects an idempotency key that was already used with a different shard count. Such a request would create more
 * shards instead of repeating the first call.
 */
function checkKey(db: MasterStateView, key: string, shardRequests: readonly ShardRequest[]): void {
  const first = shardRequests[0];
  if (key === "" || first === undefined || db.clientKeys.get(first.clientKey) !== undefined) return;
  for (let count = 1; count <= COUNT_MAX; count++) {
    if (!db.clientKeys.has(keyOf(key, 1, count))) continue;
    throw new OpError(
      "DL_ERR_SHARD_EXISTS",
      `key ${key} was used for ${pluralize(count, "shard")}, now for ${shardRequests.length}`,
    );
  }
}

/** Rejects a name that another shard has, before any shard of the request is created. */
function checkNames(db: MasterStateView, shardRequests: readonly ShardRequest[]): void {
  for (const { spec, clientKey } of shardRequests) {
    const shardId = db.names.get(spec.name);
    if (shardId !== undefined && !db.clientKeys.has(clientKey))
      throw new OpError("DL_ERR_SHARD_EXISTS", `shard ${shardId} has the name ${spec.name}`);
  }
}

/** Returns the idempotency key of the n-th of the `count` shards that one call creates. */
function keyOf(key: string, n: number, count: number): string {
  return `${key}#${n}/${count}`;
}

type HostChooser = (spec: ShardSpec) => readonly ReplicaLocation[];

/**
 * Returns a function that chooses the hosts for the initial voters of new shards, and takes its earlier choices into
 * account. That function throws DL_ERR_APP_UNKNOWN, DL_ERR_WARMING_UP or DL_ERR_NOT_PLACEABLE.
 */
export function hostChooser(view: PlanView, seed: number, acceptsAbsent = true): HostChooser {
  const apps = new Set([...view.db.hosts.values()].filter((h) => !h.removed).flatMap((h) => h.apps));
  const place = newShardPlacer(view, seed, acceptsAbsent);
  return (spec) => {
    if (apps.size > 0 && !apps.has(spec.app)) {
      const plain = appNameForStorage(spec.app, "memory");
      if (!appHoldsObjects(view.db, plain)) {
        const what = `app ${plain} has no objects, and only objects have a choice of storage`;
        throw new OpError("DL_ERR_APP_UNKNOWN", `${what}: leave out storage`);
      }
      throw new OpError("DL_ERR_APP_UNKNOWN", `${spec.app}, the hosts have ${[...apps].sort().join(", ")}`);
    }
    const placement = place(spec);
    if ("places" in placement) return placement.places;
    const { mode, isNew } = view.detector;
    if (mode === "warming" || isNew) throw new OpError("DL_ERR_WARMING_UP", placement.reason);
    throw new OpError("DL_ERR_NOT_PLACEABLE", placement.reason);
  };
}

/** Describes on which hosts each shard would be created. The hosts are only examples, because ties are broken at random. */
function dryRun(view: PlanView, shardRequests: readonly ShardRequest[], env: Env): string[] {
  const choose = hostChooser(view, env.random.int(0x7fffffff));
  return shardRequests.map(({ spec }, n) => {
    const places = choose(spec).map((place) => place.hostId);
    const name = spec.name === "" ? "" : ` (${spec.name})`;
    return `shard ${view.db.nextShardId + n}${name}: voters on ${places.join(", ")}`;
  });
}

function shown(text: string): string {
  return JSON.stringify(text.slice(0, 200));
}
