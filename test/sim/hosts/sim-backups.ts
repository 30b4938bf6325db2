/**
 * Backs a simulated keyspace up with the masters' own code for a consistent cut, and restores it into shards without
 * Raft.
 */
import { Readable } from "node:stream";
import { type ConsistentCutCalls, pinConsistentCut } from "../../../master/backup/keyspace-cut.js";
import { rewriteSnapshotForRestore } from "../../../nodehost/backups.js";
import type { BaseObjectMachine } from "../../../nodehost/objects/state/machine.js";
import type { ObjectDefinition } from "../../../nodehost/objects.js";
import type { Env } from "../../../shared/env/env.js";
import { createShardOperationCaller } from "../../../shared/objects/operations.js";
import { ObjectShards, snapshotOf } from "../../kit/object-shards.js";
import type { SimObjects } from "./sim-objects.js";
import { type Range, type SimRegistry, shardIn } from "./sim-registry.js";
import { CALLER } from "./tallies.js";

const HOLD_MS = 1_500;
/** The shards of a copy have new ids. */
const COPY_OFFSET = 1_000;

interface Pinned {
  readonly chunks: Uint8Array[];
  close(): void;
}

export interface Backup {
  readonly ranges: readonly Range[];
  readonly pins: ReadonlyMap<number, Pinned>;
}

/** Undefined if a fault or a split has made it fail. */
export async function backUp(objects: SimObjects, registry: SimRegistry): Promise<Backup | undefined> {
  const { cluster } = objects;
  const { ranges } = registry;
  const operate = createShardOperationCaller((call) => objects.attempt(cluster.world.random.int(3), call));
  const port: ConsistentCutCalls<Pinned> = {
    hold: (shardId, hold) => operate(shardId, "hold", hold),
    release: (shardId, id) => operate(shardId, "release", { id }),
    async pin(shardId) {
      const number = cluster.world.random.int(3);
      const host = cluster.host(number);
      const machine = host.syncRead(shardId, (found: BaseObjectMachine) => found, { timeoutMs: HOLD_MS / 3 });
      const saved = machine.then((found) => snapshotOf(found as BaseObjectMachine));
      return { chunks: await registry.unless(() => cluster.machine(number).host !== host, saved), close() {} };
    },
  };
  const cut = await pinConsistentCut(
    cluster.env,
    port,
    ranges.map(({ shardId }) => shardId),
    HOLD_MS,
  );
  return cut.kind === "pinned" && ranges === registry.ranges ? { ranges, pins: cut.pins } : undefined;
}

/** Runs all work of the copy, which is overdue there. Resolves to the copy and its ranges. */
export async function restoreShards({ ranges, pins }: Backup, moduleOf: (env: Env) => readonly ObjectDefinition[]) {
  const copy = new ObjectShards([]);
  const shardIds = new Map(ranges.map(({ shardId }) => [shardId, shardId + COPY_OFFSET]));
  copy.definitions = moduleOf(copy.env);
  copy.shardOf = (key) => shardIn(ranges, key) + COPY_OFFSET;
  for (const [shardId, { chunks }] of pins) {
    const snapshot = await Readable.from(rewriteSnapshotForRestore(Readable.from(chunks), shardIds)).toArray();
    await copy.restart(shardId + COPY_OFFSET, { snapshot });
  }
  for (const shardId of shardIds.values()) await copy.operate(shardId, "resume", undefined);
  await copy.world.run(30_000);
  return { copy, ranges: ranges.map((range) => ({ ...range, shardId: range.shardId + COPY_OFFSET })) };
}

/** Like `restoreShards`, but resolves to a function that calls a query. */
export async function restore(backup: Backup, moduleOf: (env: Env) => readonly ObjectDefinition[]) {
  const { copy } = await restoreShards(backup, moduleOf);
  return (type: string, key: string, name: string) => copy.call(key, name, [], { type, caller: CALLER });
}
