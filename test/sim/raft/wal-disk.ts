/**
 * The real log of a simulated node: openWalLogDb behind the engine's append queue, on simulated files and a simulated
 * checkpoint store. The inherited DurableState is the oracle: it applies an append exactly when that has settled. At
 * each start W1 compares the recovered log with the oracle. Nothing that settled may be missing, and the only addition
 * may be the append that was in flight, complete. The node continues with the recovered state.
 */

import { AsyncLogReader } from "../../../nodehost/engine/disk/async-log-reader.js";
import { WalQueue } from "../../../nodehost/engine/wal/wal-queue.js";
import type { LogUpdate, RecoveredReplica, ReplicaKey } from "../../../nodehost/logdb/port.js";
import type { WalLogDb } from "../../../nodehost/logdb/wal-logdb.js";
import { openWalLogDb } from "../../../nodehost/logdb/wal-open.js";
import { MIN_DURABLE_SEQUENCE_ROW_KEY, readNumberRow } from "../../../nodehost/logdb/wal-rows.js";
import type { LogReader } from "../../../nodehost/raft/types.js";
import type { Env } from "../../../shared/env/env.js";
import { errorText, FatalStorageError, isOpError } from "../../../shared/errors.js";
import type { EntryBlock } from "../../../shared/raft/block.js";
import type { Index } from "../../../shared/types/ids.js";
import { emptyMembership } from "../../../shared/types/membership.js";
import { reportsAssertion } from "../../kit/assertions.js";
import { type Damage, inflict, needsStop } from "./damage.js";
import { type DiskWrite, DurableState, type NodeDisk } from "./disk.js";
import { SimLog } from "./log.js";
import { SHARD_ID, type SimNode, Violation } from "./model.js";
import type { Prng } from "./prng.js";
import { EventKind } from "./queue.js";
import { differenceOf } from "./recovered.js";
import type { StorageDevice } from "./storage-device.js";
import type { WalSnapshots } from "./wal-snapshots.js";

const READ_BYTES = 1024 * 1024;

export interface StorageParts {
  readonly device: StorageDevice;
  readonly env: Env;
  readonly snapshots: WalSnapshots;
}

export class WalDisk extends DurableState implements NodeDisk {
  incarnation = 0;
  readonly #node: SimNode;
  readonly #device: StorageDevice;
  readonly #env: Env;
  readonly #snapshots: WalSnapshots;
  readonly #key: ReplicaKey;
  readonly #dataSetId: string;
  #db: WalLogDb | undefined;
  #queue: WalQueue | undefined;
  /** Log entries of an initial member; undefined if the replica joins later. */
  #initial: EntryBlock | undefined;
  /** The record of the first start is durable. */
  #begun = false;
  /**
   * Writes in three states, each oldest first: not yet given to the log; part of the append in flight; settled but not
   * yet reported.
   */
  #waiting: DiskWrite[] = [];
  #handed: DiskWrite[] = [];
  #settled: DiskWrite[] = [];
  /** The state with the append that was in flight at the crash, which recovery may also find. */
  #maybe: DurableState | undefined;
  /** Index of the newest snapshot that replaced the log. */
  #installedIndex: Index = 0;
  /** The last sequence known to have settled before the last crash. */
  #settledSequence = 0;
  /** Set after an older copy of the disk was restored: the states that recovery may find. */
  #stale: DurableState[] | undefined;
  damaged: string | undefined;
  /**
   * Damage that a start did not need to read. It can matter later, when an older segment is freed (a lost checkpoint
   * frame).
   */
  #latent: string | undefined;
  /** Time at which the log was opened or the last append settled. */
  #lastActiveMs = 0;

  constructor(node: SimNode, parts: StorageParts) {
    super();
    this.#node = node;
    this.#device = parts.device;
    this.#env = parts.env;
    this.#snapshots = parts.snapshots;
    this.#key = { shardId: SHARD_ID, replicaId: node.id };
    this.#dataSetId = `set-${node.id}`;
  }

  bootstrap(block: EntryBlock): void {
    this.#initial = block;
  }

  open(ready: () => void): void {
    this.incarnation += 1;
    const { world } = this.#node;
    world.stirred = true;
    this.#device.begin();
    this.#open().then(
      () => world.after(0, EventKind.Disk, this.#node, ready),
      (error: unknown) => this.#failed("the log cannot be opened", error),
    );
  }

  async #open(): Promise<void> {
    const { options } = this.#node.world;
    const { files, checkpoints } = this.#device;
    const db = await openWalLogDb({
      files,
      walDir: "/wal",
      dataDir: "/data",
      dataSetId: this.#dataSetId,
      env: this.#env,
      checkpointStore: checkpoints.factory,
      onFatal: (error) => this.#failed("the log failed", error),
      segmentSizes: { firstBytes: options.segmentBytes, maxBytes: options.segmentBytes * options.segmentGrowth },
      writeDeadlineMs: options.writeDeadlineMs,
      sealAfterMs: options.sealAfterMs,
    });
    await this.#recover(db);
    await this.#snapshots.removeOrphans(this.snapshot);
    this.#db = db;
    this.#lastActiveMs = this.#node.world.now;
    this.#queue = new WalQueue({ append: (updates) => this.#append(db, updates) }, (error) => {
      // The log reports its own failures to `onFatal`, but the queue has assertions too.
      if (reportsAssertion(errorText(error))) this.#node.world.fail(error);
    });
  }

  /** Adopts the recovered state if it is one of the allowed ones. */
  async #recover(db: WalLogDb): Promise<void> {
    const found = db.state(this.#key);
    if (found?.damage !== undefined) this.#refuse(found.damage);
    if (found === undefined) {
      const { incomplete } = db.recovery();
      if (incomplete !== undefined) this.#refuse(incomplete);
      if (this.#begun && this.#stale === undefined)
        throw new Violation("W1", `node ${this.#node.id}: the log has forgotten the replica`);
      await db.append([this.#firstUpdate()]);
      this.#adopt(this.#firstState());
      return;
    }
    const log = await readLog(db, found);
    const possible = this.#stale ?? [this.#begun ? this : this.#firstState()];
    if (this.#stale === undefined && this.#maybe !== undefined) possible.push(this.#maybe);
    const differences: string[] = [];
    for (const state of possible) {
      const difference = differenceOf(found, log, state);
      if (difference === undefined) {
        if (this.#stale !== undefined) throw new Refused("an older copy of its disk");
        this.#adopt(state);
        return;
      }
      differences.push(difference);
    }
    throw new Violation("W1", `node ${this.#node.id} recovered ${differences.join("; or ")}`);
  }

  get #isUndamaged(): boolean {
    return this.damaged === undefined && this.#latent === undefined;
  }

  /** Refuses to run. It is a violation if this disk was never damaged. */
  #refuse(why: string): never {
    if (this.#isUndamaged) throw new Violation("W1", `node ${this.#node.id}, which is undamaged, finds ${why}`);
    throw new Refused(why);
  }

  #adopt(state: DurableState): void {
    this.#begun = true;
    this.#maybe = undefined;
    this.hardState = state.hardState;
    this.snapshot = state.snapshot;
    this.log = state.log;
    for (const [term, vote] of state.votes) this.votes.set(term, vote);
    this.#installedIndex = this.snapshot?.index ?? 0;
  }

  /** The same first update as nodehost/engine/lifecycle/start.ts writes. */
  #firstUpdate(): LogUpdate {
    const initial = this.#node.world.initialMembership;
    const join = this.#initial === undefined;
    const bootstrap = {
      join,
      kind: "memory",
      app: "",
      initial: join ? emptyMembership() : initial,
      config: "{}",
    } as const;
    const { hardState, log } = this.#firstState();
    return { ...this.#key, bootstrap, hardState, blocks: log.slice(1, log.last, Number.POSITIVE_INFINITY) };
  }

  #firstState(): DurableState {
    const state = new DurableState();
    if (this.#initial === undefined) return state;
    state.hardState = { term: 1, vote: 0, commit: this.#initial.last };
    state.log.append([this.#initial]);
    return state;
  }

  reader(): LogReader {
    const { world } = this.#node;
    const db = this.#db;
    if (db === undefined) throw new RangeError("the log is not open");
    const reader = new AsyncLogReader(db, this.#key, {
      entriesFetched: () => world.after(0, EventKind.Fetch, this.#node, () => this.#node.entriesFetched()),
      readFailed: (error) => this.#failed("entries cannot be read", error),
    });
    return {
      slice: (first, last, maxBytes) => {
        world.stirred = true;
        return reader.slice(first, last, maxBytes);
      },
      term: (index) => reader.term(index),
    };
  }

  write(write: DiskWrite): void {
    const update = this.#updateOf(write);
    if (update === undefined) return;
    this.#node.world.stirred = true;
    this.#waiting.push(write);
    this.#queue?.add(update, () => this.#durable(write));
    this.#queue?.start();
  }

  /**
   * Returns undefined for an own snapshot that is older than an installed one, because the log then begins after it.
   */
  #updateOf({ update, ownSnapshot }: DiskWrite): LogUpdate | undefined {
    if (ownSnapshot !== undefined) {
      const { meta, compactTo } = ownSnapshot;
      if (meta.index <= this.#installedIndex) return undefined;
      return { ...this.#key, snapshot: { meta, reset: false }, compactTo };
    }
    if (update === undefined) return undefined;
    const { hardState, blocks, snapshot } = update;
    if (snapshot === undefined) return { ...this.#key, hardState, blocks };
    this.#installedIndex = Math.max(this.#installedIndex, snapshot.meta.index);
    return { ...this.#key, hardState, blocks, snapshot };
  }

  async #append(db: WalLogDb, updates: readonly LogUpdate[]): Promise<number> {
    this.#handed = this.#waiting;
    this.#waiting = [];
    try {
      return await db.append(updates);
    } catch (error) {
      if (isOpError(error)) {
        // Nothing of the append was written, and the queue tries again.
        this.#waiting = [...this.#handed, ...this.#waiting];
        this.#handed = [];
        this.#retryLater();
      }
      throw error;
    }
  }

  /** Retries as the host's tick does. */
  #retryLater(): void {
    const { world } = this.#node;
    world.after(world.options.heartbeatIntervalMs, EventKind.File, this.#node, () => {
      world.stirred = true;
      this.#queue?.retry();
    });
  }

  get full(): boolean {
    return this.#queue?.diskFull ?? false;
  }

  /** Called for the writes of an append, in order, when the append has settled. */
  #durable(write: DiskWrite): void {
    const { world } = this.#node;
    try {
      if (this.#handed.shift() !== write) throw new Violation("W1", "an append settled before an earlier one");
      if (write.update !== undefined) world.checks.beforeDurable(this.#node, write.update);
      this.apply(write);
    } catch (error) {
      world.fail(error);
    }
    this.#lastActiveMs = world.now;
    this.#settled.push(write);
    if (this.#settled.length > 1) return;
    world.after(0, EventKind.Disk, this.#node, () => {
      const writes = this.#settled;
      this.#settled = [];
      for (const { done } of writes) done();
    });
  }

  fill(bytes: number, forMs: number): void {
    this.#device.fill(bytes, forMs);
  }

  heal(): void {
    this.#device.empty();
  }

  damage(kind: Damage, r: Prng): string | undefined {
    if (needsStop(kind) && this.#node.alive) return undefined;
    const settled = this.#coveredSequence();
    const { snapshot } = this;
    const snapshotPath = snapshot === undefined ? undefined : this.#snapshots.path(snapshot);
    const { crc32 } = this.#env;
    const target = { device: this.#device, dataSetId: this.#dataSetId, crc32, settled, snapshotPath };
    const what = inflict(kind, target, r);
    if (what !== undefined) this.damaged = this.#latent = what;
    return what;
  }

  /**
   * Frames below this sequence are followed by another frame or a seal, so damage in them is not mistaken for a torn
   * write.
   */
  #coveredSequence(): number {
    const sequence = this.#db?.durableSequence();
    if (sequence === undefined) return this.#settledSequence;
    const { world, frozenUntil } = this.#node;
    const quietMs = Math.max(this.#lastActiveMs, this.#device.busyUntilMs);
    const sealed = world.now > quietMs + world.options.sealAfterMs + 2 && frozenUntil <= quietMs;
    return sealed && this.#handed.length === 0 ? sequence + 1 : sequence;
  }

  lose(): void {
    this.#device.files.lose("/wal");
    this.#device.files.lose("/data");
    this.#device.checkpoints.wipe();
  }

  image(): (what: "all" | "log") => void {
    const { files, checkpoints } = this.#device;
    const sequence = this.#db?.durableSequence() ?? 0;
    const image = files.image();
    const rows = new Map(checkpoints.rows);
    const states = [this.copy()];
    if (this.#handed.length > 0) {
      const more = this.copy();
      for (const write of this.#handed) more.apply(write);
      states.push(more);
    }
    return (what) => {
      this.damaged = `an older copy of ${what}`;
      if (what === "all") {
        files.restore(image);
        checkpoints.restore(rows);
        this.#stale = states;
        return;
      }
      files.restore(image, "wal");
      const floor = checkpoints.rows.get(MIN_DURABLE_SEQUENCE_ROW_KEY);
      // Recovery refuses a log that ends below the floor. It cannot detect an older copy that ends above it, and then
      // finds one of these states. `+ 1`: one more append may have been in flight.
      if (floor === undefined || readNumberRow(floor) <= sequence + 1) this.#stale = states;
    };
  }

  proven(): void {
    if (this.damaged === undefined) return;
    this.damaged = undefined;
    this.#node.world.ledger.faults.add("damageHarmless");
  }

  crash(): void {
    if (this.#handed.length > 0) {
      this.#maybe = this.copy();
      for (const write of this.#handed) this.#maybe.apply(write);
    }
    this.#node.world.ledger.faults.add("segmentsReused", this.#device.reusedSegments());
    this.#settledSequence = this.#db?.durableSequence() ?? this.#settledSequence;
    this.#db = undefined;
    this.#queue = undefined;
    this.#waiting = [];
    this.#handed = [];
    this.#settled = [];
    this.#device.crash();
  }

  /** Fail-stop: a bug ends the run, any other error crashes this node. */
  #failed(what: string, error: unknown): void {
    const { world } = this.#node;
    const why = `${what}: ${errorText(error)}`;
    if (reportsAssertion(why)) world.fail(error);
    else if (error instanceof Refused || (this.#db === undefined && isDamage(error))) {
      if (this.#isUndamaged) world.fail(new Violation("W1", `node ${this.#node.id}, which is undamaged: ${why}`));
      world.ledger.faults.add("damageFound");
      world.after(0, EventKind.Nemesis, this.#node, () => this.#node.refuse(why));
    } else if (isOpError(error) || error instanceof FatalStorageError) {
      world.ledger.faults.add("failStops");
      world.after(0, EventKind.Nemesis, this.#node, () => world.nemesis.crash(this.#node, why));
    } else world.fail(error);
  }
}

/** The replica must not run on the recovered data. */
class Refused extends Error {}

function isDamage(error: unknown): boolean {
  return isOpError(error) && (error.code === "DL_ERR_LOGDB_CORRUPT" || error.code === "DL_ERR_DATA_LOST");
}

/** Reads all entries from the files. */
async function readLog(db: WalLogDb, found: RecoveredReplica): Promise<SimLog> {
  const log = new SimLog();
  log.reset(found.first - 1, found.precedingTerm);
  while (log.last < found.last) log.append(await db.read(found, log.last + 1, found.last, READ_BYTES));
  return log;
}
