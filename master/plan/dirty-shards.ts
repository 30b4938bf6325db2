/**
 * Tracks which shards the planner must check again. Nearly all shards match their spec, and stay so until an input
 * changes: their record, a report about a replica, or a host that holds one. The live loop checks the changed shards,
 * those that still needed work in the last plan, and some of the others in rotation. A new leader checks all.
 *
 * Invariant: a shard is skipped only if plan() has found it idle or merely waiting since the last change of its inputs.
 */
import type { DataSetId, HostId, ShardId } from "../../shared/types/ids.js";
import { changedKeys, compareInTable, type HostRecord, type MasterView } from "../db/index.js";
import { CurrentReports, HOST_STATES, type HostState } from "../detect/index.js";
import type { Plan, PlanView } from "./types.js";

/** Number of shards per cycle that are checked in rotation, in case a change was missed. */
const SWEEP = 200;
/** The list of changed shards holds at most `FEW` shards, or 1/`PART` of all shards if that is more. */
const FEW = 4_096;
const PART = 32;

/** The properties of a host on which its shards depend. */
interface HostSight {
  readonly record: HostRecord | undefined;
  readonly state: HostState | undefined;
  readonly isCurrent: boolean;
  readonly fails: boolean | undefined;
  readonly dataSetId: DataSetId | undefined;
  readonly diskFull: boolean | undefined;
  readonly heapFull: boolean | undefined;
}

export class DirtyShards {
  #db: MasterView | undefined;
  /** All shards must be checked, and no list is kept. */
  #all = true;
  readonly #hosts = new Map<HostId, HostSight>();
  readonly #open = new Set<ShardId>();
  readonly #sweep: number;
  #swept: ShardId = 0;
  /** The value for PlanView.waiting. */
  waiting: Plan["waiting"];

  /** `sweep`: number of shards per call that are checked in rotation. Tests use 0 to find changes that are missed. */
  constructor(sweep = SWEEP) {
    this.#sweep = sweep;
  }

  /** Must be called at the end of a leadership, so that the next one checks all shards. */
  clear(): void {
    this.#db = undefined;
    this.waiting = undefined;
    this.#all = true;
    this.#hosts.clear();
    this.#open.clear();
  }

  /** Returns the value for PlanView.look. `changed`: shards whose reports have changed since the last call. */
  shardsToCheck(view: PlanView, changed: ReadonlySet<ShardId>): readonly ShardId[] | undefined {
    const { db } = view;
    const before = this.#db;
    this.#db = db;
    this.#markChangedHosts(view);
    this.#all ||= before === undefined || isMany(changed.size + this.#open.size, db);
    if (this.#all || before === undefined) return undefined;
    for (const shardId of changed) this.#open.add(shardId);
    for (const shardId of changedKeys(before.shards, db.shards)) this.#open.add(shardId);
    for (const shardId of changedKeys(before.quarantines, db.quarantines)) this.#open.add(shardId);
    for (const shardId of changedKeys(before.splits, db.splits)) this.#open.add(shardId);
    const end = Math.min(db.nextShardId, this.#swept + this.#sweep);
    for (let shardId = this.#swept; shardId < end; shardId++) this.#open.add(shardId);
    this.#swept = end === db.nextShardId ? 0 : end;
    for (const shardId of this.#open) if (!db.shards.has(shardId)) this.#open.delete(shardId);
    return [...this.#open].sort(compareInTable);
  }

  /** Must be called with the plan that was made for the returned shards, to learn which of them still need work. */
  settle({ open, waiting }: Plan): void {
    if (open === undefined || this.#db === undefined) return;
    this.#open.clear();
    this.waiting = waiting;
    this.#all = isMany(open.length, this.#db);
    if (!this.#all) for (const shardId of open) this.#open.add(shardId);
  }

  #markChangedHosts(view: PlanView): void {
    const { db, detector, reports } = view;
    const current = new CurrentReports(view);
    for (const [hostId, seen] of detector.hosts) {
      const { state, dataSetId } = seen;
      const { diskFull, heapFull } = reports.of(hostId)?.load ?? {};
      const now: HostSight = {
        record: db.hosts.get(hostId),
        state,
        isCurrent: current.has(hostId),
        fails: seen.fails,
        dataSetId,
        diskFull,
        heapFull,
      };
      const was = this.#hosts.get(hostId);
      if (was !== undefined && isSame(was, now)) continue;
      this.#hosts.set(hostId, now);
      // If many hosts change at once, a list of all their shards would cost more than checking everything.
      this.#all ||= isMany(this.#open.size, db);
      if (this.#all) continue;
      // This includes shards of which the host only stores data, because that data may have to be removed.
      for (const shardId of reports.shardsOn(hostId)) this.#open.add(shardId);
    }
  }
}

/** A long list costs more than a quick check of all shards. */
function isMany(count: number, { shards }: MasterView): boolean {
  return count > Math.max(FEW, shards.size / PART);
}

function isSame(a: HostSight, b: HostSight): boolean {
  const isSameState = (a.state === b.state || (isServing(a.state) && isServing(b.state))) && a.fails === b.fails;
  const isSameRoom = a.diskFull === b.diskFull && a.heapFull === b.heapFull;
  return (
    a.record === b.record && isSameState && isSameRoom && a.isCurrent === b.isCurrent && a.dataSetId === b.dataSetId
  );
}

/** A shard that matches its spec assigns no replica and no leader, so changes among these states do not affect it. */
function isServing(state: HostState | undefined): boolean {
  return state !== undefined && HOST_STATES[state].isServing;
}
