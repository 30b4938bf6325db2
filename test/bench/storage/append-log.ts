/**
 * The real log behind its append queue, for append.ts. Measures everything between the updates of a turn and the
 * callback that reports them as durable.
 */
import { WalQueue } from "../../../nodehost/engine/wal/wal-queue.js";
import { createLmdbCheckpointFactory } from "../../../nodehost/logdb/lmdb-checkpoint.js";
import type { WalLogDb } from "../../../nodehost/logdb/wal-logdb.js";
import { openWalLogDb } from "../../../nodehost/logdb/wal-open.js";
import { makeSnapshotMeta } from "../../../nodehost/testkit/logdb/support.js";
import { createRealEnv } from "../../../shared/env/real-env.js";
import { createRealFiles } from "../../../shared/files/real-files.js";
import { emptyMembership } from "../../../shared/types/membership.js";
import { collect, secondsSince } from "./report.js";
import { ENTRIES, GROUPS, Turns } from "./turns.js";

export class LogContestant {
  readonly #db: WalLogDb;
  readonly #queue: WalQueue;
  readonly #turns: Turns;
  readonly #turnsPerRun: number;

  private constructor(db: WalLogDb, turns: Turns, turnsPerRun: number) {
    this.#db = db;
    this.#turns = turns;
    this.#turnsPerRun = turnsPerRun;
    this.#queue = new WalQueue(db, (error) => {
      throw error;
    });
  }

  static async open(directory: string, turnsPerRun: number): Promise<LogContestant> {
    const env = createRealEnv();
    const db = await openWalLogDb({
      files: createRealFiles(),
      walDir: `${directory}/wal`,
      dataDir: directory,
      dataSetId: env.random.uuid(),
      env,
      checkpointStore: createLmdbCheckpointFactory(env.crc32),
      onFatal: (error) => {
        throw error;
      },
    });
    const initial = { ...emptyMembership(), voters: new Map([[1, "127.0.0.1:1"]]) };
    const bootstrap = { join: false, kind: "concurrent", app: "bench", initial, config: "{}" } as const;
    const hardState = { term: 1, vote: 1, commit: 0 };
    const first = Array.from({ length: GROUPS }, (_, i) => ({ shardId: i + 1, replicaId: 1, bootstrap, hardState }));
    await db.append(first);
    return new LogContestant(db, new Turns(env.crc32), turnsPerRun);
  }

  /** Appends until segments have their full length and are recycled. Returns the bytes of one append. */
  async warmUp(turns: number): Promise<number> {
    for (let done = 0; done < turns; done += this.#turnsPerRun) await this.run();
    const before = this.#db.metrics();
    await this.#db.append(this.#turns.next());
    const after = this.#db.metrics();
    return (after.bytesWritten - before.bytesWritten) / (after.durableWrites - before.durableWrites);
  }

  /** Returns entries per second. */
  async run(): Promise<number> {
    collect();
    const startMs = performance.now();
    await new Promise<void>((resolve) => this.#drive(resolve));
    const rate = (this.#turnsPerRun * ENTRIES) / secondsSince(startMs);
    // Not timed: frees space once for many turns, as snapshots do.
    const compactions = Array.from({ length: GROUPS }, (_, group) => {
      const [shardId, compactTo] = [group + 1, this.#turns.last(group)];
      const snapshot = { meta: makeSnapshotMeta(shardId, compactTo, 1), reset: false };
      return { shardId, replicaId: 1, snapshot, compactTo };
    });
    await this.#db.append(compactions);
    return rate;
  }

  /** One turn is being written while the next one waits in the queue. */
  #drive(done: () => void): void {
    let queued = 0;
    let durable = 0;
    const add = (): void => {
      if (queued === this.#turnsPerRun) return;
      queued += 1;
      const turn = this.#turns.next();
      let open = turn.length;
      const settled = (): void => {
        open -= 1;
        if (open > 0) return;
        durable += 1;
        if (durable === this.#turnsPerRun) done();
        // Like a host's turns: as soon as the event loop is idle.
        else setImmediate(add);
      };
      for (const update of turn) this.#queue.add(update, settled);
      this.#queue.start();
    };
    add();
    add();
  }

  async close(): Promise<void> {
    await this.#db.close();
  }
}
