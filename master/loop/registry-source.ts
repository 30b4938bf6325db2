/**
 * Builds the registry that hosts and clients cache: which replica is on which host. It combines the state of shard 0
 * with the leaders' reports.
 *
 * Every host receives every registry message, so sending the whole registry each time would be too expensive. It is
 * published in parts instead:
 * - Hosts that joined, moved or restarted are published immediately, and so are shards with open operations, and
 *   shards that were renamed or deleted.
 * - Everything else is published in rotation, one part at a time. A small deployment fits into one part.
 */

import type { HostId, ShardId } from "../../shared/types/ids.js";
import type { Role } from "../../shared/types/membership.js";
import type { PresenceQuery, RegistryShard, RegistryView } from "../../shared/types/registry.js";
import {
  changedKeys,
  defaultKeyspaceOf,
  findSplitThatRetiredShard,
  type HostRecord,
  isShardOfUnfinishedRestore,
  type KeyspaceRecord,
  listOpenSplits,
  type MasterStateView,
  parentSlotBoundsOf,
  type ShardRecord,
  slotsByShard,
} from "../db/index.js";
import type { CurrentReports } from "../detect/index.js";

const HOSTS_PER_TURN = 64;
const SHARDS_PER_TURN = 256;
/**
 * Maximum number of changed shards in one immediate update (`news`). At one update per second, this limit gives the
 * same rate as the periodic messages (`turn`), which carry 256 shards every two seconds. The shards of new splits are
 * included even if they exceed the limit.
 */
const SHARDS_PER_NEWS = 128;
/** Maximum number of renamed shards, and of deleted ones, in one update. The periodic messages carry any others. */
const RENAMED_PER_NEWS = 512;
/**
 * Maximum number of keyspaces that the registry lists as being created. Clients treat any further ones as nonexistent.
 */
const CREATING_MAX = 256;
const SHARDS_PER_PAGE = 1_000;
/**
 * Maximum number of shard ids that one page scans. Most ids may belong to no existing shard, so `SHARDS_PER_PAGE` alone
 * would not limit the work for a page.
 */
const IDS_PER_PAGE = 10_000;

/** The data from which the registry is built: the state of shard 0, and the leaders that hosts currently report. */
export interface RegistrySource {
  readonly db: MasterStateView;
  readonly current: Pick<CurrentReports, "leaderOf">;
}

/** Chooses the parts of the registry to publish next, and remembers what has been published. */
export class RegistryUpdateBuilder {
  /** Host records as last published. */
  readonly #published = new Map<HostId, HostRecord>();
  #nextHost = 0;
  #afterShardId: ShardId = 0;
  /** Maps each shard with an open or recent operation to its record as `news` last published it. */
  readonly #underWay = new Map<ShardId, ShardRecord | undefined>();
  /** Keyspaces as `news` last saw them; undefined before its first call. */
  #keyspaces: ReadonlySet<KeyspaceRecord> | undefined;
  /** Shards as `news` last saw them; undefined before its first call. */
  #shards: MasterStateView["shards"] | undefined;
  /** The open splits that `news` has published. */
  #splitIds: readonly number[] = [];
  /**
   * A JSON string of the keyspace names that `news` last published: the default keyspace, and the keyspaces being
   * created.
   */
  #named = namedIn({});

  /**
   * Returns an update with what has changed since it was last published: hosts, shards with operations, renamed and
   * deleted shards, and keyspace names. Returns undefined if nothing has changed.
   */
  news(source: RegistrySource): RegistryView | undefined {
    const { db } = source;
    const hosts = [...db.hosts.values()].filter((host) => isNews(host, this.#published.get(host.hostId)));
    const { renamed, deleted } = this.#renamedAndDeleted(db);
    const shards = shardsOf(source, new Set([...renamed, ...this.#shardNews(db)]));
    const head = headOf(db);
    const named = namedIn(head);
    if (hosts.length + shards.length + deleted.length === 0 && named === this.#named) return undefined;
    this.#named = named;
    return this.#tell({ ...head, shards, ...NO_RANGE, ...(deleted.length > 0 && { deletedShardIds: deleted }) }, hosts);
  }

  /** Returns the next periodic part of the registry. Successive calls cycle through all hosts and shards. */
  turn(source: RegistrySource, withShards = true): RegistryView {
    const { db } = source;
    const all = [...db.hosts.values()];
    const from = this.#nextHost < all.length ? this.#nextHost : 0;
    this.#nextHost = from + HOSTS_PER_TURN;
    const hosts = all.slice(from, this.#nextHost);
    if (!withShards) return this.#tell({ ...headOf(db), shards: [], ...NO_RANGE }, hosts);
    const { nextShardId, ...part } = shardsAfter(source, this.#afterShardId, SHARDS_PER_TURN);
    this.#afterShardId = nextShardId;
    return this.#tell({ ...headOf(db), ...part, nextShardId: 0 }, hosts);
  }

  /** A name that moves between two shards is published in one message, so that no client sees the name without a shard. */
  #renamedAndDeleted({ shards }: MasterStateView): { readonly renamed: ShardId[]; readonly deleted: ShardId[] } {
    const before = this.#shards ?? shards;
    this.#shards = shards;
    const renamed: ShardId[] = [];
    const deleted: ShardId[] = [];
    for (const shardId of changedKeys(before, shards)) {
      const [was, now] = [before.get(shardId), shards.get(shardId)];
      if (was === undefined || was.tombstone) continue;
      if (now === undefined || now.tombstone) deleted.push(shardId);
      else if (now.spec.name !== was.spec.name) renamed.push(shardId);
    }
    return { renamed: renamed.slice(0, RENAMED_PER_NEWS), deleted: deleted.slice(0, RENAMED_PER_NEWS) };
  }

  /**
   * Returns the shards whose changes are published immediately: those with an open or recent operation, those of
   * changed keyspaces, and those of new splits. The result includes all new shards, because the creation of a shard is
   * an operation.
   */
  #shardNews(db: MasterStateView): ShardId[] {
    const underWay = new Set([...db.operations.values()].map((operation) => operation.shardId));
    for (const shardId of underWay) if (!this.#underWay.has(shardId)) this.#underWay.set(shardId, undefined);
    for (const shardId of this.#ofChangedKeyspaces(db)) this.#underWay.set(shardId, undefined);
    const news = this.#ofNewSplits(db);
    for (const shardId of news) this.#underWay.set(shardId, db.shards.get(shardId));
    for (const [shardId, published] of this.#underWay) {
      if (news.length >= SHARDS_PER_NEWS) break;
      const shard = db.shards.get(shardId);
      if (shard !== published) {
        this.#underWay.set(shardId, shard);
        news.push(shardId);
      } else if (!underWay.has(shardId)) this.#underWay.delete(shardId);
    }
    return news;
  }

  /**
   * Returns the parent and children of each split that has just taken effect. They are published in one message, and
   * before all other changes, because client calls wait until they learn the new shards.
   */
  #ofNewSplits(db: MasterStateView): ShardId[] {
    const published = listOpenSplits(db).filter(({ stage }) => stage === "published");
    const added = published.filter(({ splitId }) => !this.#splitIds.includes(splitId));
    this.#splitIds = published.map(({ splitId }) => splitId);
    return added.flatMap(({ shardId, children }) => [shardId, ...children.map((child) => child.shardId)]);
  }

  /**
   * Returns the shards of keyspaces whose records have changed, except for keyspaces that are still being created.
   * `#shardNews` would miss some of these shards if it only watched the open operations. For example, no operation is
   * opened when a restored keyspace appears, is renamed, or replaces a deleted keyspace.
   */
  #ofChangedKeyspaces(db: MasterStateView): ShardId[] {
    const now = new Set(db.keyspaces.values());
    const before = this.#keyspaces ?? now;
    this.#keyspaces = now;
    const changed = [...before, ...now].filter((record) => before.has(record) !== now.has(record));
    const whole = changed.filter(({ ranges }) => ranges.every(({ shardId }) => shardId !== 0));
    return whole.flatMap(({ ranges }) => ranges.map(({ shardId }) => shardId));
  }

  #tell(view: Omit<RegistryView, "hosts" | "removedHostIds">, hosts: readonly HostRecord[]): RegistryView {
    for (const host of hosts) this.#published.set(host.hostId, host);
    return { ...view, ...hostsOf(hosts) };
  }
}

const NO_RANGE = { nextShardId: 0, afterShardId: 0, throughShardId: 0 };

/**
 * Returns one page of the registry for a client. The page has shards with ids above `afterShardId`. The first page also
 * has all hosts.
 */
export function buildRegistryPage(source: RegistrySource, afterShardId: ShardId): RegistryView {
  const { db } = source;
  const hosts = hostsOf(afterShardId === 0 ? [...db.hosts.values()] : []);
  return { ...headOf(db), ...hosts, ...shardsAfter(source, afterShardId, SHARDS_PER_PAGE) };
}

/** Returns the page after a shard id, or the answer to a query. */
export function answerRegistryRequest(source: RegistrySource, wanted: ShardId | PresenceQuery): RegistryView {
  return typeof wanted === "number" ? buildRegistryPage(source, wanted) : buildPresenceAnswer(source, wanted);
}

/** The view also has the matching shard, in case the host that asks has missed its publication. */
function buildPresenceAnswer(source: RegistrySource, query: PresenceQuery): RegistryView {
  const { db } = source;
  const empty = { ...headOf(db), ...hostsOf([]), shards: [], ...NO_RANGE };
  if ("keyspace" in query) return { ...empty, presence: db.keyspaces.has(query.keyspace) ? "present" : "absent" };
  const shardId = "name" in query ? db.names.get(query.name) : query.shardId;
  if (shardId === undefined || shardId >= db.nextShardId) return { ...empty, presence: "absent" };
  const shards = shardsOf(source, [shardId]);
  if (shards.length > 0) return { ...empty, shards, presence: "present" };
  return { ...empty, deletedShardIds: [shardId], presence: "deleted" };
}

type Head = Pick<RegistryView, "revision" | "creatingKeyspaces" | "defaultKeyspace">;

/** The fields that every part of the registry has. */
function headOf(db: MasterStateView): Head {
  const creating = [...db.keyspaces.values()].filter(({ ranges }) => ranges.some(({ shardId }) => shardId === 0));
  const defaultKeyspace = defaultKeyspaceOf(db);
  return {
    revision: db.revision,
    ...(creating.length > 0 && { creatingKeyspaces: creating.slice(0, CREATING_MAX).map(({ name }) => name) }),
    ...(defaultKeyspace !== undefined && { defaultKeyspace }),
  };
}

function namedIn({ defaultKeyspace, creatingKeyspaces }: Partial<Head>): string {
  return JSON.stringify([defaultKeyspace, creatingKeyspaces]);
}

function isNews(host: HostRecord, published: HostRecord | undefined): boolean {
  if (host === published) return false;
  return (
    host.removed !== (published?.removed ?? false) ||
    host.raftAddress !== published?.raftAddress ||
    host.apiAddress !== published.apiAddress ||
    host.incarnation.counter !== published.incarnation.counter
  );
}

function hostsOf(records: readonly HostRecord[]): Pick<RegistryView, "hosts" | "removedHostIds"> {
  const hosts = records.filter((host) => !host.removed);
  return {
    hosts: hosts.map(({ hostId, raftAddress, apiAddress, incarnation }) => {
      return { hostId, raftAddress, apiAddress, incarnation: incarnation.counter };
    }),
    removedHostIds: records.filter((host) => host.removed).map((host) => host.hostId),
  };
}

/**
 * Returns up to `max` shards with ids above `afterShardId`. `nextShardId` is the value of `afterShardId` for the next
 * page, or 0 if this page is the last.
 */
function shardsAfter(
  source: RegistrySource,
  afterShardId: ShardId,
  max: number,
): Omit<RegistryView, "revision" | "hosts" | "removedHostIds"> {
  const { db } = source;
  const shardIds: ShardId[] = [];
  let shardId = afterShardId;
  const last = Math.min(db.nextShardId - 1, afterShardId + IDS_PER_PAGE);
  while (shardId < last && shardIds.length < max) {
    shardId += 1;
    if (db.shards.get(shardId)?.tombstone === false) shardIds.push(shardId);
  }
  const nextShardId = shardId < db.nextShardId - 1 ? shardId : 0;
  const throughShardId = nextShardId === 0 ? Number.MAX_SAFE_INTEGER : nextShardId;
  return { shards: shardsOf(source, shardIds), nextShardId, afterShardId, throughShardId };
}

function shardsOf({ db, current }: RegistrySource, shardIds: Iterable<ShardId>): RegistryShard[] {
  const shards: RegistryShard[] = [];
  const slots = slotsByShard(db.keyspaces);
  for (const shardId of shardIds) {
    const shard = db.shards.get(shardId);
    if (shard === undefined || shard.tombstone) continue;
    const claim = current.leaderOf(shardId);
    const own = isShardOfUnfinishedRestore(shard) ? undefined : slots.get(shardId);
    const isCopy = own !== undefined && db.keyspaces.get(own.keyspace)?.isCopy === true;
    const split = findSplitThatRetiredShard(db, shardId);
    shards.push({
      shardId,
      name: shard.spec.name,
      app: shard.spec.app,
      configChangeIndex: shard.confirmed?.configChangeIndex ?? 0,
      leaderReplicaId: claim?.info.replicaId ?? 0,
      leaderTerm: claim?.info.term ?? 0,
      replicas: replicasOf(shard),
      ...(own === undefined ? {} : isCopy ? { copySlots: own } : { slots: own }),
      ...(split?.keyspace && { retiredSlots: { keyspace: split.keyspace, ...parentSlotBoundsOf(split) } }),
    });
  }
  return shards;
}

function replicasOf(shard: ShardRecord): RegistryShard["replicas"] {
  const { confirmed } = shard;
  if (confirmed === undefined) {
    return shard.bootstrap.map(({ replicaId, hostId }) => ({ replicaId, hostId, role: "voter" as const }));
  }
  const groups: readonly (readonly [Role, ReadonlyMap<number, string>])[] = [
    ["voter", confirmed.voters],
    ["nonVoting", confirmed.nonVotings],
    ["witness", confirmed.witnesses],
  ];
  return groups.flatMap(([role, members]) => [...members].map(([replicaId, hostId]) => ({ replicaId, hostId, role })));
}
