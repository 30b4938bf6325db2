/** Gives the logs, the LMDBs and the links of a simulated system a latency and a bandwidth. */
import type { LoadRun } from "./load-run.js";

/** Each host has these speeds, which its shards share. */
export interface Resources {
  /** The time of each write to the log, however small it is. */
  readonly flushMs: number;
  /** The time for which each call of `update` waits, however few entries it has. */
  readonly batchMs: number;
  readonly logBytesPerSecond: number;
  /** If it is finite, objects are stored on disk. */
  readonly lmdbBytesPerSecond: number;
  /** Of each connection between two hosts. */
  readonly linkRttMs: number;
  readonly linkBytesPerSecond: number;
  readonly clientRttMs: number;
}

export function limitResources(run: LoadRun, resources: Resources): void {
  const { system, lmdbs } = run;
  const { flushMs, logBytesPerSecond, lmdbBytesPerSecond, linkRttMs, linkBytesPerSecond } = resources;
  const { network, world } = system.cluster;
  run.batchMs = resources.batchMs;
  system.clientRttMs = resources.clientRttMs;
  network.setKnobs({ delayMinMs: 0.4 * linkRttMs, delayMaxMs: 0.5 * linkRttMs });
  for (const { address, disk } of system.hostMachines) {
    network.throttle(address, linkBytesPerSecond);
    disk.durableWriteMs = (bytes) => flushMs + (1_000 * bytes) / logBytesPerSecond;
  }
  for (const lmdb of lmdbs.values()) {
    let busyUntilMs = 0;
    lmdb.flushMs = (bytes) => {
      busyUntilMs = Math.max(busyUntilMs, world.nowMs) + (1_000 * bytes) / lmdbBytesPerSecond;
      return busyUntilMs - world.nowMs;
    };
  }
}
