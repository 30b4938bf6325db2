/**
 * Tracks which shards the planner must check again. Nearly all shards match their spec, and keep matching it until one
 * of their inputs changes: the shard record, a report about a replica, or the state of a host that has a replica. So
 * each pass checks only:
 * - the shards whose inputs have changed;
 * - the shards that the last plan marked for another check (`Plan.open`). Such a shard does not always need an action:
 *   it may be waiting for a leader, for example;
 * - some of the other shards, in rotation.
 *
 * The shards for which the planner can do nothing but wait (`Plan.waiting`) are handled separately: shard-checker.ts
 * decides when they are checked again. A new leading master checks all shards.
 *
 * Invariant: a shard is skipped only if a planning pass has checked the shard after its inputs last changed, and found
 * it idle or merely waiting.
 */
import type { DataSetId, HostId, ShardId } from "../../../shared/types/ids.js";
import { changedKeys, compareByTableOrder, type HostRecord, type MasterStateView } from "../../db/index.js";
import { CurrentReports, HOST_STATE_TRAITS, type HostState } from "../../detect/index.js";
import type { Plan, PlanView } from "../pass/types.js";

/** The number of shards that each planning pass checks in rotation, in case a change was missed. */
const SWEEP = 200;
/**
 * The list of shards to check is limited to `FEW` entries or 1/`PART` of all shards, whichever is larger. If the list
 * would exceed that limit, all shards are checked.
 */
const FEW = 4_096;
const PART = 32;

/** The properties of a host that affect its shards. When one of them changes, those shards are checked again. */
interface HostSight {
  readonly record: HostRecord | undefined;
  readonly state: HostState | undefined;
  readonly isCurrent: boolean;
  readonly fails: boolean | undefined;
  readonly dataSetId: DataSetId | undefined;
  readonly diskFull: boolean | undefined;
  readonly heapFull: boolean | undefined;
}

/** Tracks the shards that the next planning pass must check. */
export class DirtyShards {
  #db: MasterStateView | undefined;
  /** True if all shards must be checked. No list of changed shards is kept then. */
  #all = true;
  readonly #hosts = new Map<HostId, HostSight>();
  readonly #open = new Set<ShardId>();
  readonly #sweep: number;
  #swept: ShardId = 0;
  /**
   * The shards for which the last planning pass could only wait, for example for a free host. The next planning pass
   * gets them as `PlanView.waiting`, and may skip them (shard-checker.ts).
   */
  waiting: Plan["waiting"];

  /** `sweep` is the number of shards per call that are checked in rotation. Tests use 0 to expose missed changes. */
  constructor(sweep = SWEEP) {
    this.#sweep = sweep;
  }

  /** Must be called when this master stops leading, so that it checks all shards when it leads again. */
  clear(): void {
    this.#db = undefined;
    this.waiting = undefined;
    this.#all = true;
    this.#hosts.clear();
    this.#open.clear();
  }

  /**
   * Returns the value for `PlanView.shardsToCheck`, or undefined if all shards must be checked. `changed` contains the
   * shards whose reports have changed since the last call.
   */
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
    return [...this.#open].sort(compareByTableOrder);
  }

  /**
   * Records which shards must be checked again. Call it with the plan that was made for the result of `shardsToCheck`.
   */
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
      // `shardsOn` includes shards for which the host stores data but runs no replica, because that data may have to be
      // removed.
      for (const shardId of reports.shardsOn(hostId)) this.#open.add(shardId);
    }
  }
}

/** True if so many shards have changed that keeping a list of them costs more than a quick check of all shards. */
function isMany(count: number, { shards }: MasterStateView): boolean {
  return count > Math.max(FEW, shards.size / PART);
}

function isSame(a: HostSight, b: HostSight): boolean {
  const isSameState = (a.state === b.state || (isServing(a.state) && isServing(b.state))) && a.fails === b.fails;
  const isSameSpace = a.diskFull === b.diskFull && a.heapFull === b.heapFull;
  return (
    a.record === b.record && isSameState && isSameSpace && a.isCurrent === b.isCurrent && a.dataSetId === b.dataSetId
  );
}

/**
 * True if a host in this state runs its replicas as usual. Such states differ only in whether the host may get new
 * replicas and leaders, so a change between them does not affect a shard that matches its spec.
 */
function isServing(state: HostState | undefined): boolean {
  return state !== undefined && HOST_STATE_TRAITS[state].isServing;
}
