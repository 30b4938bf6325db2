/** The clients of the two tenants with limits. They have their own thread, so that they do not delay the other clients. */
import { randomBytes } from "node:crypto";
import { parentPort, workerData } from "node:worker_threads";
import { KvClient } from "../../../nodehost/apps/kv/kv-client.js";
import { ShardClient, ShardRegistry } from "../../../shared/client/index.js";
import { OpenLoop, type Period } from "../overload/open-loop.js";

export interface OffenderSetup {
  readonly addresses: readonly string[];
  readonly writerId: number;
  readonly readerId: number;
}

export interface OffenderLoad {
  readonly writesPerSecond: number;
  /** The writer overwrites this many keys in turn. */
  readonly keys: number;
  readonly readsPerSecond: number;
  readonly durationMs: number;
}

export interface OffenderResult {
  readonly writes: Period;
  readonly reads: Period;
  /** Size of the values that the writer's shard has after the period. */
  readonly storedBytes: number;
}

const VALUE = randomBytes(4_000);
const DRAIN_MS = 10_000;

const { addresses, writerId, readerId }: OffenderSetup = workerData;
const shards = new ShardClient(await ShardRegistry.open(addresses));
const kv = new KvClient(shards, writerId);
const [writer, reader] = [new OpenLoop(), new OpenLoop()];

parentPort?.on("message", async ({ writesPerSecond, keys, readsPerSecond, durationMs }: OffenderLoad) => {
  const [writes, reads] = await Promise.all([
    writer.offer(writesPerSecond, durationMs, (n) => kv.put(`key-${n % keys}`, VALUE)),
    reader.offer(readsPerSecond, durationMs, () => shards.read(readerId, "")),
  ]);
  await Promise.all([writer.drain(DRAIN_MS), reader.drain(DRAIN_MS)]);
  const result: OffenderResult = { writes, reads, storedBytes: VALUE.length * (await kv.count()) };
  parentPort?.postMessage(result);
});
