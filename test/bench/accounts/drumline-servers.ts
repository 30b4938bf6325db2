/** A deployment as the command starts it with default settings: a broker, a master and three hosts. */
import { writeFile } from "node:fs/promises";
import { createRequire } from "node:module";
import { join } from "node:path";
import { LocalCluster } from "../../../deploy/cli/local/local-cluster.js";
import { freePortTriples } from "../../../deploy/cli/local/ports.js";
import { ShardClient, ShardRegistry } from "../../../shared/client/index.js";
import { eventually, HANG_MS } from "../../kit/wait.js";
import { exportOf, KV_SHARDS } from "./drumline-driver.js";
import type { Operation } from "./plan.js";
import type { Defer, Servers, System } from "./servers.js";

export const DEFAULT_DOWN_AFTER_MS = 300_000;
const LONG_TIMEOUT = { timeoutMs: HANG_MS };

export const application = (
  home: string,
): string => `import { defineObject } from "${exportOf(home, "drumline/objects")}";

export const Account = defineObject("account", {
  initial: () => ({ balance: 0 }),
  args: { deposit: [Number] },
  commands: {
    deposit({ state }, amount) {
      state.balance += amount;
      return state.balance;
    },
  },
  queries: { balance: ({ state }) => state.balance },
});
`;

/** For the rows with more data. */
const MORE_TYPES = `
const deposits = {
  initial: () => ({ balance: 0 }),
  commands: { deposit: ({ state }, amount) => (state.balance += amount) },
  queries: { balance: ({ state }) => state.balance },
};
export const Warm = defineObject("warm", deposits);
export const Large = defineObject("large", deposits);
export const Found = defineObject("find", { ...deposits, indexes: { since: (state) => state.since } });
`;

/** `home` is the folder of a package, or of a built checkout. Without `shards` the keyspace has the default number. */
export function drumline(name: string, home: string, shards?: number | "auto"): System {
  return { name, start: (directory, defer) => start(home, shards, directory, defer) };
}

/** The command would give its servers these variables. Here it cannot, because each has an IPC channel to this process. */
export function serverVariablesOf(home: string): Record<string, string> {
  const file = join(home, "deploy", "launcher", "young-generation.cjs");
  return createRequire(file)(file).serverVariables() ?? {};
}

/**
 * The masters would do this, too, but only in the middle of a row. Until then one deployment may have its leaders on two
 * hosts and another on three, and their speeds differ by a tenth.
 */
export async function spreadLeaders(addresses: readonly string[]): Promise<void> {
  const registry = await ShardRegistry.open(addresses);
  const client = new ShardClient(registry);
  try {
    await eventually("the hosts take turns in leading the shards", async () => {
      const shards = [...registry.shards.values()].filter(({ slots }) => slots !== undefined);
      let isEven = shards.length > 0;
      for (const { shardId, replicas, leaderReplicaId } of shards) {
        const addressOf = (replicaId: number): string | undefined =>
          registry.hosts.get(replicas.find((one) => one.replicaId === replicaId)?.hostId ?? "")?.apiAddress;
        const wanted = replicas.find(({ replicaId }) => addressOf(replicaId) === addresses[shardId % addresses.length]);
        const leader = addressOf(leaderReplicaId);
        if (wanted?.replicaId === leaderReplicaId) continue;
        isEven = false;
        if (wanted !== undefined && leader !== undefined)
          await client.host(leader).transferLeader(shardId, wanted.replicaId);
      }
      return isEven;
    });
  } finally {
    client.close();
    registry.close();
  }
}

async function start(
  home: string,
  shards: number | "auto" | undefined,
  directory: string,
  defer: Defer,
): Promise<Servers> {
  const module = join(directory, "accounts.mjs");
  await writeFile(module, application(home) + MORE_TYPES);
  const httpPorts = await freePortTriples(3);
  const cluster = new LocalCluster({
    directory,
    downAfterMs: DEFAULT_DOWN_AFTER_MS,
    program: join(home, "deploy", "drumline.cjs"),
    hostProcess: { env: serverVariablesOf(home) },
    hostFlags: (host) => ["--app-module", module, "--objects-port", `${httpPorts[host - 1]}`],
  });
  defer(() => cluster.stop());
  await cluster.startBroker();
  await cluster.startMasters(1);
  await cluster.startHosts(3);
  const { control, hosts } = cluster;
  const settings = { app: "accounts", ...(shards === undefined ? {} : { shards }) };
  await eventually("all hosts", async () => (await control.hosts()).filter(({ state }) => state === "up").length === 3);
  await eventually("the keyspace", () => control.createKeyspace("main", settings));
  await control.waitForKeyspace("main", LONG_TIMEOUT);
  await spreadLeaders(hosts.map(({ apiAddress }) => apiAddress));
  return {
    access: {
      kind: "drumline",
      home,
      hosts: hosts.map(({ apiAddress }) => apiAddress),
      http: httpPorts.map((port) => `127.0.0.1:${port}`),
    },
    pids: cluster.pids,
    // Further shards come only with their row, so that their heartbeats do not count in earlier ones.
    async offer(operation: Operation) {
      if (operation === "kv")
        await control.waitForShards(await control.createShards(KV_SHARDS, { app: "kv" }), LONG_TIMEOUT);
      return true;
    },
    killLeader: async () => hosts[0]?.process.kill(),
  };
}
