/** Gives the logs, the LMDBs and the links of a simulated system a latency and a bandwidth. */
import type { SimLmdb } from "../hosts/sim-lmdb.js";
import type { SimSystem } from "./system.js";

/** Each host has these speeds, which its shards share. */
export interface Resources {
  /** The time of each write to the log, however small it is. */
  readonly flushMs: number;
  readonly logBytesPerSecond: number;
  /** If it is finite, objects are stored on disk. */
  readonly lmdbBytesPerSecond: number;
  /** Of each connection between two hosts. */
  readonly linkRttMs: number;
  readonly linkBytesPerSecond: number;
  readonly clientRttMs: number;
}

export function limitResources(system: SimSystem, lmdbs: Iterable<SimLmdb>, resources: Resources): void {
  const { flushMs, logBytesPerSecond, lmdbBytesPerSecond, linkRttMs, linkBytesPerSecond } = resources;
  const { network, world } = system.cluster;
  system.clientRttMs = resources.clientRttMs;
  network.setKnobs({ delayMinMs: 0.4 * linkRttMs, delayMaxMs: 0.5 * linkRttMs });
  for (const { address, disk } of system.hostMachines) {
    network.throttle(address, linkBytesPerSecond);
    disk.durableWriteMs = (bytes) => flushMs + (1_000 * bytes) / logBytesPerSecond;
  }
  for (const lmdb of lmdbs) {
    let busyUntilMs = 0;
    lmdb.flushMs = (bytes) => {
      busyUntilMs = Math.max(busyUntilMs, world.nowMs) + (1_000 * bytes) / lmdbBytesPerSecond;
      return busyUntilMs - world.nowMs;
    };
  }
}
