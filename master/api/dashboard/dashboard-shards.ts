/**
 * Dashboard queries about shards: pages of rows, and single shards. A deployment may have up to 300,000 shards. So a
 * query visits each shard at most once, and yields regularly so that it does not block the event loop.
 */

import { OpError } from "../../../shared/errors.js";
import type { SteppedComputation } from "../../../shared/scheduling/sliced.js";
import { appliedText } from "../../../shared/text/applied.js";
import { limitsText } from "../../../shared/text/limits-text.js";
import type { HostId, ShardId } from "../../../shared/types/ids.js";
import type { ShardLoad } from "../../../shared/types/replica-report.js";
import { findReplacementThatSealed, membersOfShard, type ShardRecord } from "../../db/index.js";
import { buildEventListReply } from "../../views/event-views.js";
import type { LeadingMasterState } from "../../views/leader-state.js";
import { buildPlanReply } from "../../views/plan-view.js";
import { RESTRICTIONS, restrictionOf } from "../../views/shard-restrictions.js";
import {
  isCutOffFromBus,
  keyspaceShardStateWithReason,
  reportedShardLoad,
  shardStateWithReason,
  toDetailedShardMessage,
  toShardMessage,
} from "../../views/shard-views.js";
import { getShardOperationRows } from "./dashboard-operations.js";
import { parseSearchParam, parseWholeNumberParam } from "./query-params.js";
import { shorten } from "./shorten.js";

const LIMIT = 50;
const LIMIT_MAX = 200;
const EVENTS_MAX = 50;
const REASON_LENGTH_MAX = 300;

interface Filter {
  /** A ShardState or a Restriction to match. "trouble" matches all shards that are not healthy, and "" matches all. */
  readonly state: string;
  /** Words in lower case, all of which must match. */
  readonly search: readonly string[];
  readonly hostId: HostId;
}

/** The load and size figures by which shards can be sorted. The shard with the highest value comes first. */
const SORTS = {
  writes: (load: ShardLoad) => load.writesPerSecond,
  reads: (load: ShardLoad) => load.readsPerSecond,
  size: (load: ShardLoad) => load.sizeBytes,
};

/** A figure by which the dashboard's shard table can be sorted. */
export type ShardSort = keyof typeof SORTS;

interface Wanted extends Filter {
  /** Selects only the shards whose ids are higher than this id. Has no effect if `sort` is set. */
  readonly after: ShardId;
  /** The figure to sort by. By default, shards are sorted by id. */
  readonly sort?: ShardSort | undefined;
  readonly limit: number;
}

/** Returns one page of the shard table. `params` contains the fields of `Wanted`. */
export function* getShardTablePage(leading: LeadingMasterState, params: URLSearchParams): SteppedComputation<object> {
  const text = (name: string): string => params.get(name) ?? "";
  const limit = parseWholeNumberParam("limit", text("limit") || String(LIMIT));
  if (limit < 1 || limit > LIMIT_MAX) {
    throw new OpError("DL_ERR_INVALID_ARGUMENT", `limit is ${limit}, expected 1 to ${LIMIT_MAX}`);
  }
  const after = parseWholeNumberParam("after", text("after") || "0");
  const filter = { state: text("state"), search: parseSearchParam(text("search")), hostId: text("host") };
  return yield* selectShards(leading, { ...filter, after, limit, sort: sortOf(text("sort")) });
}

function sortOf(word: string): ShardSort | undefined {
  if (word === "") return undefined;
  if (Object.hasOwn(SORTS, word)) return word as ShardSort;
  throw new OpError("DL_ERR_INVALID_ARGUMENT", `sort is ${JSON.stringify(word)}, expected writes, reads or size`);
}

/**
 * Returns the first `limit` matching shards in the requested order. `found` counts all matches, and `before` counts the
 * matches whose ids are at most `after`. `back` is the `after` of the previous page. With a `sort`, `after` is ignored
 * and `before` is 0. The generator yields no values: each `yield` only lets the caller pause.
 */
export function* selectShards(leading: LeadingMasterState, wanted: Wanted) {
  const { view } = leading;
  const first = new First(wanted.limit);
  // The shards of the previous page, and the one before them.
  const previous = new First(wanted.limit + 1);
  const { after, sort } = wanted;
  let found = 0;
  let before = 0;
  for (const shard of candidates(leading, wanted.state)) {
    yield;
    if (shard === undefined || !isFound(shard, wanted) || !isInState(leading, shard, wanted.state)) continue;
    found += 1;
    const load = sort === undefined ? undefined : reportedShardLoad(view, shard.shardId);
    if (sort !== undefined) first.offer(shard.shardId, load === undefined ? 0 : SORTS[sort](load));
    else if (shard.shardId > after) first.offer(shard.shardId, 0);
    else {
      before += 1;
      previous.offer(shard.shardId, shard.shardId);
    }
  }
  const shards = first.ids.flatMap((shardId) => {
    const shard = view.db.shards.get(shardId);
    if (shard === undefined) return [];
    const text = shardStateWithReason(leading, shard);
    const message = toShardMessage(view, shard, { ...text, reason: shorten(text.reason, REASON_LENGTH_MAX) });
    return [{ ...message, ...marksOf(leading, shardId) }];
  });
  return { shards, found, before, back: previous.ids[wanted.limit] ?? 0, limit: wanted.limit };
}

/**
 * Yields the shards that may be in `state`. For an unhealthy state it reads the masters' latest plan, which lists the
 * shards with problems, and so avoids a scan of all shards.
 */
function* candidates(leading: LeadingMasterState, state: string): Generator<ShardRecord | undefined> {
  const { shards } = leading.view.db;
  if (state === "" || state === "healthy" || isRestriction(state) || isCutOffFromBus(leading)) yield* shards.values();
  else for (const { shardId } of leading.plan.shards) yield shards.get(shardId);
}

const isRestriction = (word: string): boolean => RESTRICTIONS.some((one) => one === word);

/** What keeps clients from using a shard, although it may be healthy. */
function marksOf({ view }: LeadingMasterState, shardId: ShardId) {
  const isSealed = findReplacementThatSealed(view.db, shardId) !== undefined;
  return { isSealed, restriction: restrictionOf(view, shardId) };
}

function isInState(leading: LeadingMasterState, shard: ShardRecord, wanted: string): boolean {
  if (wanted === "" || shard.tombstone) return shard.tombstone === (wanted === "tombstoned");
  if (isRestriction(wanted)) return restrictionOf(leading.view, shard.shardId) === wanted;
  const { state } = shardStateWithReason(leading, shard);
  return wanted === "trouble" ? state !== "healthy" : state === wanted;
}

function isFound(shard: ShardRecord, { search, hostId }: Filter): boolean {
  if (search.length > 0 && !matchesSearch(shard, search)) return false;
  if (hostId === "") return true;
  for (const [, member] of membersOfShard(shard)) if (member === hostId) return true;
  return false;
}

/** Each word must begin the id, be part of the name, or be the app. "shard 19", as pages write it, is exactly that id. */
function matchesSearch({ shardId, spec }: ShardRecord, words: readonly string[]): boolean {
  const [id, name] = [String(shardId), spec.name.toLowerCase()];
  const rest = words[0] === "shard" && (words[1] ?? id) === id ? words.slice(2) : words;
  return rest.every((word) => id.startsWith(word) || name.includes(word) || spec.app.toLowerCase() === word);
}

/** Keeps only the first `size` of the offered shards, ordered by descending value and then by id. */
class First {
  readonly #rows: { readonly shardId: ShardId; readonly value: number }[] = [];
  readonly #size: number;

  constructor(size: number) {
    this.#size = size;
  }

  get ids(): readonly ShardId[] {
    return this.#rows.map(({ shardId }) => shardId);
  }

  offer(shardId: ShardId, value: number): void {
    const rows = this.#rows;
    const isAfter = (at: number): boolean => {
      const row = rows[at];
      return row === undefined || row.value > value || (row.value === value && row.shardId < shardId);
    };
    if (rows.length === this.#size && isAfter(rows.length - 1)) return;
    let at = rows.length;
    while (at > 0 && !isAfter(at - 1)) at -= 1;
    rows.splice(at, 0, { shardId, value });
    if (rows.length > this.#size) rows.pop();
  }
}

/** Returns the details of one shard, with its planned actions, operations and events. Throws DL_ERR_SHARD_NOT_FOUND. */
export function getShardPanel(leading: LeadingMasterState, idOrName: string) {
  const { view, plan } = leading;
  const shardId = /^\d+$/.test(idOrName) ? parseWholeNumberParam("the shard", idOrName) : view.db.names.get(idOrName);
  if (shardId === undefined) throw new OpError("DL_ERR_SHARD_NOT_FOUND", `no shard has the name ${idOrName}`);
  const { events } = buildEventListReply(view, { after: 0, limit: EVENTS_MAX, shardId, listedMax: 0 });
  const { actions, notDone } = buildPlanReply(leading, { dryRun: false, shardId });
  const shard = toDetailedShardMessage(view, plan, shardId);
  const replicas = shard.replicas.map((replica) => ({ ...replica, appliedText: appliedText(replica) }));
  return {
    shard: { ...shard, replicas, ...marksOf(leading, shardId) },
    // Unlike the full explanation, this says that a shard is retired or sealed.
    summary: keyspaceShardStateWithReason(leading, shardId).reason,
    limitsText: limitsText(shard.limits ?? {}),
    planned: actions,
    notDone: notDone.map((reason) => reason.text),
    operations: getShardOperationRows(leading, shardId),
    events: events.map(({ sequence, wallClockMs, kind, text, severity }) => {
      return { sequence, wallClockMs, kind, text, severity };
    }),
  };
}
