/**
 * A host with `groups` shards in a separate process: proposes `totalBytes` of commands and measures the disk space of
 * the log meanwhile.
 */
import { join } from "node:path";
import type { LogDbFactory } from "../../../nodehost/api/options/options.js";
import { NodeHost, noOpSession } from "../../../nodehost/index.js";
import { createLmdbCheckpointFactory } from "../../../nodehost/logdb/lmdb-checkpoint.js";
import type { LogDb } from "../../../nodehost/logdb/port.js";
import { openWalLogDb } from "../../../nodehost/logdb/wal-open.js";
import { createRealFiles } from "../../../shared/files/real-files.js";
import { serveTask } from "./child.js";
import { bytesWritten, diskUsage } from "./disk.js";
import { CountingMachine } from "./machine.js";

export interface VolumeTask {
  readonly directory: string;
  readonly groups: number;
  readonly commandBytes: number;
  readonly totalBytes: number;
  /** Commands per proposal; each shard has one proposal in flight. */
  readonly batch: number;
}

export interface VolumeResult {
  readonly proposals: number;
  readonly seconds: number;
  /** Size of all packed blocks that the log received. */
  readonly encodedBytes: number;
  readonly writtenBytes: number;
  readonly relocatedBytes: number;
  readonly diskBytesMax: number;
  readonly refused: number;
}

const SAMPLE_MS = 50;
/** Long enough that a slow machine does not cause timeouts. */
const TIMEOUT_MS = 600_000;

/** The real log, with a count of the bytes it receives. */
class CountedLog {
  encodedBytes = 0;

  readonly factory =
    (directory: string): LogDbFactory =>
    async ({ env, dataSetId, onFatal }) => {
      const db = await openWalLogDb({
        files: createRealFiles(),
        walDir: join(directory, "wal"),
        dataDir: join(directory, "logdb"),
        dataSetId,
        env,
        checkpointStore: createLmdbCheckpointFactory(env.crc32),
        onFatal,
      });
      this.#db = db;
      return this.#counting(db);
    };
  #db: { metrics(): { readonly relocatedBytes: number } } | undefined;

  get relocatedBytes(): number {
    return this.#db?.metrics().relocatedBytes ?? 0;
  }

  #counting(db: LogDb): LogDb {
    return {
      append: (updates) => {
        for (const { blocks = [] } of updates) for (const { bytes } of blocks) this.encodedBytes += bytes.length;
        return db.append(updates);
      },
      recovery: () => db.recovery(),
      state: (key) => db.state(key),
      list: () => db.list(),
      isRemoved: (key) => db.isRemoved(key),
      durableSequence: () => db.durableSequence(),
      read: (...wanted) => db.read(...wanted),
      term: (key, index) => db.term(key, index),
      appendAgeMs: () => db.appendAgeMs(),
      metrics: () => db.metrics(),
      pinning: () => db.pinning(),
      returnDisk: () => db.returnDisk(),
      close: () => db.close(),
    };
  }
}

async function run(task: VolumeTask, progress: (done: number) => void): Promise<VolumeResult> {
  const { directory, groups, commandBytes, totalBytes, batch } = task;
  const log = new CountedLog();
  const logDirectory = join(directory, "log");
  const host = await NodeHost.open({
    raftAddress: "127.0.0.1:0",
    dataDir: join(directory, "host"),
    factories: { logDb: log.factory(logDirectory) },
  });
  const members = new Map([[1, host.raftAddress]]);
  await Promise.all(
    Array.from({ length: groups }, async (_, i) => {
      await host.startConcurrentReplica(members, false, () => new CountingMachine(), { shardId: i + 1, replicaId: 1 });
      for await (const { leaderId } of host.leaderUpdates(i + 1)) if (leaderId !== 0) break;
    }),
  );
  let diskBytesMax = 0;
  const sampler = setInterval(() => {
    diskBytesMax = Math.max(diskBytesMax, diskUsage(logDirectory));
  }, SAMPLE_MS);
  const load = new Load(host, task, progress);
  const before = { written: bytesWritten(), encoded: log.encodedBytes, nowMs: performance.now() };
  await Promise.all(Array.from({ length: groups }, (_, i) => load.drive(i + 1)));
  const seconds = (performance.now() - before.nowMs) / 1000;
  clearInterval(sampler);
  const result = {
    proposals: Math.round(totalBytes / commandBytes / batch) * batch,
    seconds,
    encodedBytes: log.encodedBytes - before.encoded,
    writtenBytes: bytesWritten() - before.written,
    relocatedBytes: log.relocatedBytes,
    diskBytesMax,
    refused: load.refused,
  };
  await host.close();
  return result;
}

class Load {
  refused = 0;
  readonly #host: NodeHost;
  readonly #batches: number;
  readonly #commands: readonly Uint8Array[];
  readonly #progress: (done: number) => void;
  #begun = 0;
  #nextReport = 0;

  constructor(host: NodeHost, { commandBytes, totalBytes, batch }: VolumeTask, progress: (done: number) => void) {
    this.#host = host;
    this.#batches = Math.round(totalBytes / commandBytes / batch);
    this.#commands = Array.from({ length: batch }, () => new Uint8Array(commandBytes).fill(7));
    this.#progress = progress;
  }

  /** Proposes to one shard, one batch at a time, until all shards together have proposed everything. */
  async drive(shardId: number): Promise<void> {
    const session = noOpSession(shardId);
    while (this.#begun < this.#batches) {
      this.#begun += 1;
      if (this.#begun >= this.#nextReport) {
        this.#progress(this.#begun / this.#batches);
        this.#nextReport += this.#batches / 100;
      }
      await this.#propose(session);
    }
  }

  /** Proposes until the batch is applied. A refusal has no effect, so the batch is repeated when there may be space. */
  async #propose(session: ReturnType<typeof noOpSession>): Promise<void> {
    for (;;) {
      const { code, error } = await this.#host.proposeBatch(session, this.#commands, { timeoutMs: TIMEOUT_MS })
        .completed;
      if (code === "completed") return;
      if (error?.outcome !== "rejected" || !error.retryable) throw error ?? new Error(`a proposal ended as ${code}`);
      this.refused += 1;
      await new Promise((resolve) => setTimeout(resolve, 20));
    }
  }
}

await serveTask(run);
