/** Collects the data for the demo's live status from the masters and the writers, twice per second. */

import type { ManagedHost, ManagedShard } from "../../../shared/client/index.js";
import type { LocalCluster } from "../local/local-cluster.js";
import type { DemoLoad } from "./demo-load.js";
import type { DemoHostStatus, DemoShardStatus, DemoStatus } from "./demo-render.js";

const EVERY_MS = 500;

/** Polls the masters and the write load, and passes each status to `show`. */
export class DemoStatusPoller {
  readonly #cluster: LocalCluster;
  readonly #load: DemoLoad;
  readonly #show: (status: DemoStatus) => void;
  #timer: NodeJS.Timeout | undefined;
  #asking = false;
  #hosts: readonly ManagedHost[] = [];
  #shards: readonly ManagedShard[] = [];
  #operationsOpen = 0;
  #lastAcked = 0;
  #lastMs = 0;

  constructor(cluster: LocalCluster, load: DemoLoad, show: (status: DemoStatus) => void) {
    this.#cluster = cluster;
    this.#load = load;
    this.#show = show;
  }

  start(): void {
    this.#lastMs = performance.now();
    this.#timer = setInterval(() => this.#tick(), EVERY_MS);
  }

  stop(): void {
    clearInterval(this.#timer);
  }

  #tick(): void {
    if (!this.#asking) {
      this.#asking = true;
      this.#ask()
        .catch(() => {}) // no master answers at the moment; keep the last data
        .finally(() => {
          this.#asking = false;
        });
    }
    this.#show(this.#snapshot());
  }

  async #ask(): Promise<void> {
    const { control } = this.#cluster;
    this.#hosts = await control.hosts();
    this.#shards = await control.shards();
    this.#operationsOpen = (await control.operations()).length;
  }

  #snapshot(): DemoStatus {
    const { acked, unknown } = this.#load.totals;
    const { maxGapMs } = this.#load;
    const nowMs = performance.now();
    const writesPerSecond = ((acked - this.#lastAcked) / Math.max(1, nowMs - this.#lastMs)) * 1000;
    this.#lastAcked = acked;
    this.#lastMs = nowMs;
    const hosts = this.#cluster.hosts.map((member): DemoHostStatus => {
      const row = this.#hosts.find((one) => one.hostId === member.hostId);
      const seen = row?.state ?? "starting";
      const state = !member.process.running && seen === "up" ? "killed" : seen;
      // Show no leaders for a killed host, although its last report still contains its old leaderships.
      const leaders = member.process.running ? (row?.leaders ?? 0) : 0;
      return { name: member.name, state, replicas: row?.members ?? 0, leaders };
    });
    const shards = this.#shards.map((row) => this.#shardLine(row));
    return { hosts, shards, operationsOpen: this.#operationsOpen, acked, unknown, writesPerSecond, maxGapMs };
  }

  #shardLine(row: ManagedShard): DemoShardStatus {
    const members = row.replicas.map((replica) => {
      const member = this.#cluster.host(replica.hostId);
      const host = member?.name.replace("host-", "") ?? "?";
      const is = replica.isLeader ? "leader" : replica.running ? "running" : "missing";
      return { host, is } as const;
    });
    return { shardId: row.shardId, state: row.state, members };
  }
}
