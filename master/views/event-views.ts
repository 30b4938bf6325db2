/** Selects events of the masters' log by tenant, host and time, and converts them into the messages of the admin API. */
import { OpError } from "../../shared/errors.js";
import type { HostId, ShardId } from "../../shared/types/ids.js";
import {
  type EventRecord,
  findTenant,
  keyspaceSubject,
  type MasterStateView,
  retiredShardsOf,
  type ShardOutage,
  type TenantName,
} from "../db/index.js";
import { describeOutages } from "../outages/index.js";

const EVENTS_MAX = 1_000;
/** Bounds the size of a reply. The newest events keep their lists of outages. */
const OUTAGES_LISTED_MAX = 10_000;
const SHARD_SUBJECT = /^shard:(\d+)$/;

/** The request ListEvents. A filter that is absent, 0 or empty selects everything. */
export interface EventQuery {
  readonly after: number;
  readonly limit: number;
  readonly shardId?: ShardId;
  /** The name by which the caller has found `shardId`. It adds the shards that this one has replaced. */
  readonly shardName?: string;
  readonly keyspace?: string;
  readonly hostId?: HostId;
  readonly sinceMs?: number;
  readonly untilMs?: number;
  /** Selects only the events whose sequence is lower. */
  readonly before?: number;
  /** How many outages the reply lists at most. */
  readonly listedMax?: number;
}

interface Selected {
  readonly event: EventRecord;
  /** The event's outages that match the query. */
  readonly outages: readonly ShardOutage[];
}

/** Returns one page of the masters' event log, as messages of the admin API. */
export function buildEventListReply({ db }: { readonly db: MasterStateView }, query: EventQuery) {
  const limit = query.limit === 0 ? EVENTS_MAX : Math.min(query.limit, EVENTS_MAX);
  const newestFirst = select(db, query);
  // If `after` is set, return the first events that follow it. Otherwise return the latest events.
  const chosen = query.after === 0 ? newestFirst.slice(0, limit) : newestFirst.slice(-limit);
  let left = query.listedMax ?? OUTAGES_LISTED_MAX;
  const events = chosen.map((selected) => {
    const message = toEventMessage(db, selected, left);
    left -= message.outages.length;
    return message;
  });
  return { events: events.reverse() };
}

/** Returns the matching events, newest first. An outage matches a period if any part of it lies within that period. */
function select(db: MasterStateView, query: EventQuery): Selected[] {
  const { after, before, hostId, sinceMs = 0, untilMs } = query;
  const scopes = scopesOf(db, query);
  const overlaps = (fromMs: number, toMs: number): boolean => toMs >= sinceMs && (!untilMs || fromMs <= untilMs);
  /** The end that later events record for each shard's outage. Only a query with `sinceMs` needs it. */
  const endsMs = new Map<ShardId, number>();
  const selected: Selected[] = [];
  for (const event of db.events.toReversed()) {
    if (event.sequence <= after) break;
    const all = event.outages?.shards ?? [];
    if (sinceMs > 0) for (const one of all) if (one.endedAtMs > 0) endsMs.set(one.shardId, one.endedAtMs);
    if ((before && event.sequence >= before) || (hostId && !isAboutHost(event, hostId))) continue;
    const outages = all.filter(
      (one) =>
        scopes.every(({ shardIds }) => shardIds.has(one.shardId)) &&
        overlaps(one.beganAtMs, one.endedAtMs || (endsMs.get(one.shardId) ?? Number.POSITIVE_INFINITY)),
    );
    const isMatch =
      scopes.every(({ shardIds, events }) => events.has(event) || shardIds.has(shardIdOf(event))) &&
      overlaps(event.atMs, event.atMs);
    if (all.length > 0 ? outages.length > 0 : isMatch) selected.push({ event, outages });
  }
  return selected;
}

/** An event passes a filter by shard or keyspace if its shard is in `shardIds`, or if it is in `events`. */
interface Scope {
  readonly shardIds: ReadonlySet<ShardId>;
  readonly events: ReadonlySet<EventRecord>;
}

/** Throws DL_ERR_KEYSPACE_NOT_FOUND for a keyspace that neither exists nor has events. */
function scopesOf(db: MasterStateView, { shardId, shardName, keyspace }: EventQuery): Scope[] {
  const scopes: Scope[] = [];
  if (shardId && shardName) scopes.push(scopeOfTenant(db, { name: shardName, isKeyspace: false }, [shardId]));
  else if (shardId) scopes.push({ shardIds: new Set([shardId]), events: new Set() });
  if (!keyspace) return scopes;
  const scope = scopeOfTenant(db, { name: keyspace, isKeyspace: true }, retiredShardsOf(db, keyspace));
  if (scope.events.size > 0 || db.keyspaces.has(keyspace)) return [...scopes, scope];
  throw new OpError("DL_ERR_KEYSPACE_NOT_FOUND", JSON.stringify(keyspace.slice(0, 128)));
}

/** The events of a keyspace have a subject only from feature level 11. */
function scopeOfTenant(db: MasterStateView, tenant: TenantName, known: readonly ShardId[]): Scope {
  const events = tenant.isKeyspace ? db.events.filter(({ subject }) => subject === keyspaceSubject(tenant.name)) : [];
  const replaced = [...db.replacements.values()].flatMap(({ name, isKeyspace, oldShardIds }) =>
    name === tenant.name && isKeyspace === tenant.isKeyspace ? oldShardIds : [],
  );
  const shardIds = [...known, ...(findTenant(db, tenant)?.shardIds ?? []), ...replaced];
  return { shardIds: new Set(shardIds.filter((shardId) => shardId !== 0)), events: new Set(events) };
}

/** The shard that is the event's subject, or 0. */
function shardIdOf({ subject }: EventRecord): ShardId {
  return Number(SHARD_SUBJECT.exec(subject)?.[1] ?? 0);
}

/** Host ids are UUIDs, so a text contains one only where it names that host. */
function isAboutHost({ subject, text, outages }: EventRecord, hostId: HostId): boolean {
  return subject.split(" ").includes(hostId) || text.includes(hostId) || outages?.hostIds.includes(hostId) === true;
}

function toEventMessage(db: MasterStateView, { event, outages }: Selected, listedMax: number) {
  const { sequence, atMs, severity, kind, subject } = event;
  const nameOf = (id: ShardId): string => db.shards.get(id)?.spec.name ?? "";
  const shardIds = new Set(outages.map((outage) => outage.shardId));
  const [, digits] = SHARD_SUBJECT.exec(subject) ?? [];
  const [shardId = 0] = shardIds.size === 1 ? shardIds : [Number(digits ?? 0)];
  const isNarrowed = outages.length < (event.outages?.shards.length ?? 0);
  return {
    sequence,
    wallClockMs: atMs,
    kind,
    shardId,
    shardName: nameOf(shardId),
    shardCount: shardIds.size || Number(shardId !== 0),
    hostId: digits === undefined && !subject.startsWith(keyspaceSubject("")) ? subject : "",
    operationId: 0,
    text: isNarrowed ? describeOutages(db, outages) : event.text,
    severity,
    outages: outages.slice(0, listedMax).map((outage) => ({ ...outage, shardName: nameOf(outage.shardId) })),
  };
}
