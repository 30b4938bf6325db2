/** A deployment as the command starts it with default settings: a broker, a master and three hosts. */
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { LocalCluster } from "../../../deploy/cli/local/local-cluster.js";
import { freePortTriples } from "../../../deploy/cli/local/ports.js";
import { eventually, HANG_MS } from "../../kit/wait.js";
import { exportOf, KV_SHARDS } from "./drumline-driver.js";
import type { Operation } from "./plan.js";
import type { Defer, Servers, System } from "./servers.js";

const DEFAULT_DOWN_AFTER_MS = 300_000;
const PATIENT = { timeoutMs: HANG_MS };

const application = (home: string): string => `import { defineObject } from "${exportOf(home, "drumline/objects")}";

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

/** `home` is the folder of a package, or of a built checkout. Without `shards` the keyspace has the default number. */
export function drumline(name: string, home: string, shards?: number): System {
  return { name, start: (directory, defer) => start(home, shards, directory, defer) };
}

async function start(home: string, shards: number | undefined, directory: string, defer: Defer): Promise<Servers> {
  const module = join(directory, "accounts.mjs");
  await writeFile(module, application(home));
  const httpPorts = await freePortTriples(3);
  const cluster = new LocalCluster({
    directory,
    downAfterMs: DEFAULT_DOWN_AFTER_MS,
    program: join(home, "deploy", "drumline.cjs"),
    hostFlags: (host) => ["--app-module", module, "--objects-port", `${httpPorts[host - 1]}`],
  });
  defer(() => cluster.stop());
  await cluster.startBroker();
  await cluster.startMasters(1);
  await cluster.startHosts(3);
  const { control, hosts } = cluster;
  const settings = { app: "accounts", ...(shards === undefined ? {} : { shards }) };
  await eventually("the keyspace", () => control.createKeyspace("main", settings));
  await control.waitForKeyspace("main", PATIENT);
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
        await control.waitForShards(await control.createShards(KV_SHARDS, { app: "kv" }), PATIENT);
      return true;
    },
    // The masters spread the leaders, so every host leads some shards.
    killLeader: async () => hosts[0]?.process.kill(),
  };
}
