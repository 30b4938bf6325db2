/**
 * Three simulated hosts with shards whose state has a given size, for tests of what a member's absence costs. The
 * state machine is a custom one that states no size, and ignores its commands.
 */
import assert from "node:assert/strict";
import { noOpSession, type ReplicaConfig } from "../../../nodehost/index.js";
import type { App, SmEntry, SnapshotSink, SnapshotSource } from "../../../nodehost/rsm/index.js";
import type { Files } from "../../../shared/files/port.js";
import { SimCluster } from "./sim-cluster.js";

export const MIB = 1024 * 1024;
const CHUNK = new Uint8Array(MIB / 16);
/** The host that is away. */
export const AWAY = 2;

export interface AbsenceOptions {
  readonly segmentBytes: number;
  readonly stateBytes: number;
  readonly onDisk?: boolean;
  readonly shards?: number;
  readonly config?: Partial<ReplicaConfig>;
}

function ballastApp(files: Files, { stateBytes, onDisk }: AbsenceOptions): App {
  const machine = () => ({
    update: (entries: readonly SmEntry[]) => entries.map(() => ({ value: 0 })),
    lookup: () => undefined,
    prepareSnapshot: () => undefined,
    async saveSnapshot(_: unknown, sink: SnapshotSink): Promise<void> {
      for (let left = stateBytes; left > 0; left -= CHUNK.length) await sink.write(CHUNK.subarray(0, left));
    },
    async recoverFromSnapshot(source: SnapshotSource): Promise<void> {
      for await (const _ of source);
    },
    close: () => {},
  });
  if (onDisk !== true) return { name: "ballast", kind: "concurrent", create: machine };
  const open = async (directory: string): Promise<number> => {
    await files.makeDirectory(directory);
    const file = await files.open(`${directory}/state`, { create: true });
    await file.write(new Uint8Array(stateBytes), 0);
    await file.close();
    return 0;
  };
  return {
    name: "ballast",
    kind: "onDisk",
    create: (_shard, _id, { dataDir }) => ({
      ...machine(),
      open: () => open(`${dataDir}/tables`),
      sync: async () => {},
    }),
  };
}

/** Starts shards 1, 2 … on three hosts, which host 0 leads, and cuts off the host `AWAY`. */
export async function beginAbsence(options: AbsenceOptions) {
  const { segmentBytes, shards = 1, config } = options;
  const seen = { sent: 0, saved: new Map<number, number>(), segments: 0 };
  const listeners = {
    snapshotSendCompleted: () => void seen.sent++,
    snapshotCreated: ({ shardId }: { shardId: number }) =>
      void seen.saved.set(shardId, (seen.saved.get(shardId) ?? 0) + 1),
  };
  const segmentSizes = { firstBytes: segmentBytes, maxBytes: segmentBytes };
  const sim = await SimCluster.open({ segmentSizes, hostOptions: () => ({ listeners }) });
  const { world, network } = sim;
  const shardIds = Array.from({ length: shards }, (_, i) => i + 1);
  const starts = sim.machines.flatMap(({ number, disk, appFaults }) => {
    const app = appFaults.wrap(ballastApp(disk, options));
    const start = (shardId: number) =>
      sim.host(number).startApp(sim.members(3), false, app, { shardId, replicaId: number + 1, ...config });
    return shardIds.map(start);
  });
  await world.until(Promise.all(starts));
  const lead = async (number: number): Promise<void> => {
    await world.run(2_000);
    for (const shardId of shardIds) {
      const { leaderId } = sim.host(number).getShardInfo(shardId);
      if (leaderId !== number + 1) sim.host(leaderId - 1).requestLeaderTransfer(shardId, number + 1);
    }
    await world.run(1_000);
    assert.ok(shardIds.every((shardId) => sim.host(number).getShardInfo(shardId).isLeader));
  };
  await lead(0);
  const addresses = sim.machines.map(({ address }) => address);
  network.partition(addresses.slice(AWAY), addresses.slice(0, AWAY));
  const appliedOn = (number: number, shardId: number): number => sim.host(number).getShardInfo(shardId).applied;
  return {
    sim,
    seen,
    shardIds,
    lead,
    /** Proposes the command to each of the shards at once, `count` times. Fails at the first refusal. */
    async write(count: number, command: Uint8Array, ids: readonly number[] = [1]): Promise<void> {
      for (let left = count; left > 0; left--) {
        await world.until(Promise.all(ids.map((shardId) => sim.host(0).syncPropose(noOpSession(shardId), command))));
        seen.segments = Math.max(seen.segments, sim.machine(0).logDb?.metrics().segments ?? 0);
        await world.run(20);
      }
    },
    async end(): Promise<void> {
      network.heal();
      await world.when("the host has caught up", () =>
        shardIds.every((id) => appliedOn(AWAY, id) === appliedOn(0, id)),
      );
    },
  };
}
