/**
 * Decides which limits each host must enforce. A host reports a digest of the limits that it has stored, and the reply
 * has all its limits if the digest differs. So a lost message or a new leading master costs one report interval.
 */

import { digestOfLimits } from "../../shared/codec/limit-shares.js";
import type { HostRequest } from "../../shared/types/host-request.js";
import type { HostId, ShardId } from "../../shared/types/ids.js";
import type { AssignedLimits } from "../../shared/types/shard-limits.js";
import {
  allShardLimits,
  assignLimits,
  currentAndPlannedHostsOf,
  limitsOfShard,
  listOpenSplits,
  type MasterStateView,
  type SplitRecord,
} from "../db/index.js";
import type { ReportStore } from "../detect/index.js";

interface HostTable {
  readonly rows: readonly AssignedLimits[];
  readonly digest: number;
}

const NO_LIMITS: HostTable = { rows: [], digest: 0 };

/** Supplies the limits of shards for the replies to reports, and for the requests to hosts. */
export class LimitDistributor {
  readonly #db: () => MasterStateView;
  readonly #reports: Pick<ReportStore, "replicasOf">;
  /** The revision of shard 0 from which `#tables` was built. */
  #revision = -1;
  #tables: ReadonlyMap<HostId, HostTable> = new Map();

  constructor(db: () => MasterStateView, reports: Pick<ReportStore, "replicasOf">) {
    this.#db = db;
    this.#reports = reports;
  }

  /** Returns all limits of the host, or undefined if `digest` shows that the host has them already. */
  newsFor(hostId: HostId, digest = 0): readonly AssignedLimits[] | undefined {
    const db = this.#db();
    if (db.revision !== this.#revision) this.#tables = this.#build(db);
    this.#revision = db.revision;
    const table = this.#tables.get(hostId) ?? NO_LIMITS;
    return table.digest === digest ? undefined : table.rows;
  }

  /**
   * Adds the limits of the shards that the request may start. A request can overtake the reply with the host's limits,
   * and the masters may fail before the next reply.
   */
  complete(request: HostRequest): HostRequest {
    const db = this.#db();
    const { action, shardId } = request;
    const split = action.kind === "createChildren" ? db.splits.get(action.parentShardId) : undefined;
    const limits = split === undefined ? [enforcedLimitsOf(db, shardId) ?? []].flat() : limitsOfChildren(db, split);
    return limits.length === 0 ? request : { ...request, limits };
  }

  #build(db: MasterStateView): Map<HostId, HostTable> {
    const byHost = new Map<HostId, AssignedLimits[]>();
    const add = (row: AssignedLimits, hostIds: Iterable<HostId>): void => {
      for (const hostId of new Set(hostIds)) {
        byHost.getOrInsert(hostId, []).push(row);
      }
    };
    const closedRows = () => [...db.shards.values()].map(({ shardId }) => closed(db, shardId));
    for (const row of db.ancestry.awaitsRestore ? closedRows() : allShardLimits(db)) {
      const shard = db.shards.get(row.shardId);
      const members = shard === undefined ? [] : currentAndPlannedHostsOf(shard, db.operations.get(shard.operationId));
      // A replica that was removed or deleted can answer stale reads until it has stopped.
      add(row, [...members, ...this.#reports.replicasOf(row.shardId).map(({ hostId }) => hostId)]);
    }
    for (const split of listOpenSplits(db).filter(({ stage }) => stage === "preparing")) {
      const hostIds = split.children.flatMap(({ places }) => places.map(({ hostId }) => hostId));
      for (const row of limitsOfChildren(db, split)) add(row, hostIds);
    }
    return new Map([...byHost].map(([hostId, rows]) => [hostId, { rows, digest: digestOfLimits(rows) }]));
  }
}

/** The limits of every shard while the deployment waits for a restore. */
function closed(db: MasterStateView, shardId: ShardId): AssignedLimits {
  return { ...limitsOfShard(db, shardId), shardId, limits: { access: "none" }, slots: 0, awaitsRestore: true };
}

function enforcedLimitsOf(db: MasterStateView, shardId: ShardId): AssignedLimits | undefined {
  return db.ancestry.awaitsRestore ? closed(db, shardId) : limitsOfShard(db, shardId);
}

/** Hosts create the children of a split before the keyspace lists them. */
function limitsOfChildren(db: MasterStateView, { keyspace, children }: SplitRecord): AssignedLimits[] {
  if (db.ancestry.awaitsRestore) return children.map(({ shardId }) => closed(db, shardId));
  const limits = db.keyspaces.get(keyspace)?.spec.limits;
  return limits === undefined ? [] : children.map((child) => assignLimits(child.shardId, limits, child));
}
