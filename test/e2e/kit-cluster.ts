/** A deployment of real processes with kv shards and clients that write to them, for the end-to-end tests. */

import { mkdirSync } from "node:fs";
import { join } from "node:path";
import type { TestContext } from "node:test";
import { DemoLoad } from "../../deploy/cli/demo/demo-load.js";
import { HostInfoFetcher } from "../../deploy/cli/demo/demo-verify.js";
import type { Deadline } from "../../deploy/cli/local/deadline.js";
import {
  CREATE_SHARDS_TIMEOUT_MS,
  fetchDeploymentStatus,
  LocalCluster,
  type LocalClusterNode,
} from "../../deploy/cli/local/local-cluster.js";
import { ShardClient, ShardRegistry } from "../../shared/client/index.js";
import { awaitFullReplication, type Checked, MAIN, tempDir } from "../kit/end-to-end.js";
import { HANG_MS } from "../kit/wait.js";

export interface ClusterPlan {
  readonly limit: Deadline;
  readonly hosts: number;
  readonly shards: number;
  /** Default: kv. */
  readonly app?: string;
  readonly downAfterMs: number;
  /** Address of a running NATS server; by default the embedded broker is started. */
  readonly nats?: string;
  /** Default false, because a leader or replica that moves by itself would race with the test. */
  readonly balances?: boolean;
  /** Hosts keep their ports across restarts. The clients need that to find them after all hosts were down. */
  readonly fixedHostPorts?: boolean;
}

const MASTERS = 3;
const VOTERS = 3;

/** A daily window that next opens in about twelve hours. */
export function closedBalanceWindow(): string[] {
  return ["--balance-window", `0 ${(new Date().getHours() + 12) % 24} * * *`];
}

export class LoadedCluster implements Checked {
  readonly cluster: LocalCluster;
  readonly load = new DemoLoad();
  readonly views = new HostInfoFetcher();
  readonly limit: Deadline;
  readonly voters = VOTERS;
  shardIds: readonly number[] = [];
  readonly #plan: ClusterPlan;
  #registry: ShardRegistry | undefined;
  #shards: ShardClient | undefined;

  private constructor(cluster: LocalCluster, plan: ClusterPlan) {
    this.cluster = cluster;
    this.limit = plan.limit;
    this.#plan = plan;
  }

  /**
   * Starts broker, masters and hosts, waits until all shards have their voters, and starts clients that write to them.
   */
  static async start(t: TestContext, plan: ClusterPlan): Promise<LoadedCluster> {
    const directory = join(await tempDir(), "deployment");
    mkdirSync(directory);
    const nats = plan.nats === undefined ? {} : { nats: plan.nats };
    const masterFlags = plan.balances === true ? [] : closedBalanceWindow();
    const { downAfterMs, fixedHostPorts = false } = plan;
    const cluster = new LocalCluster({ directory, downAfterMs, fixedHostPorts, program: MAIN, masterFlags, ...nats });
    const loaded = new LoadedCluster(cluster, plan);
    t.after(() => loaded.#close());
    await cluster.startBroker();
    await cluster.startMasters(MASTERS);
    await cluster.startHosts(plan.hosts);
    await loaded.#createShards();
    loaded.#registry = await ShardRegistry.open(loaded.addresses(), {}, { timeoutMs: HANG_MS });
    loaded.#shards = new ShardClient(loaded.#registry);
    loaded.load.start(loaded.#shards, loaded.shardIds);
    return loaded;
  }

  addresses(): string[] {
    return this.cluster.liveHosts.map((host) => host.apiAddress);
  }

  /** A running host that leads at least one shard. */
  async leadingHost(): Promise<LocalClusterNode> {
    return await this.limit.until("a host leads", async () => {
      const infos = await this.views.infos(this.addresses());
      const leading = infos.find((info) => info.clusterInfo.some((replica) => replica.isLeader));
      return this.cluster.host(leading?.hostId ?? "");
    });
  }

  /** Waits until a master plans, every host is up and every shard is healthy. */
  async awaitCalm(): Promise<void> {
    const { control, masters, hosts } = this.cluster;
    await this.limit.until("masters plan, all hosts up, all shards healthy", async () => {
      const answers = await Promise.all(masters.map((master) => fetchDeploymentStatus(master.apiAddress, 1_000)));
      const rows = await control.hosts();
      const shards = await control.shards();
      const problems = [
        ...(answers.some((answer) => answer.mode === "running")
          ? []
          : [`modes ${answers.map((a) => a.mode).join(", ")}`]),
        ...rows.filter((row) => row.state !== "up").map((row) => `${row.hostId} is ${row.state}: ${row.reason}`),
        ...(rows.length === hosts.length ? [] : [`${rows.length} hosts known`]),
        ...shards.filter((s) => s.state !== "healthy").map((s) => `shard ${s.shardId} ${s.state}: ${s.reason}`),
      ];
      if (problems.length > 0) throw new Error(problems.join("; "));
      return true;
    });
  }

  async #createShards(): Promise<void> {
    const { control } = this.cluster;
    const { hosts, shards: count, app = "kv" } = this.#plan;
    await this.limit.until("all hosts up", async () => {
      return (await control.hosts()).filter((row) => row.state === "up").length === hosts;
    });
    const request = { key: "e2e", app, voters: VOTERS, timeoutMs: CREATE_SHARDS_TIMEOUT_MS };
    this.shardIds = await this.limit.until("the shards are created", () => control.createShards(count, request));
    await awaitFullReplication(this.shardIds, this);
  }

  async #close(): Promise<void> {
    this.#shards?.close();
    this.#registry?.close();
    await this.load.stop();
    this.views.close();
    await this.cluster.stop();
  }
}
