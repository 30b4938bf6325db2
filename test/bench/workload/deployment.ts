/** A broker, a master and three hosts of one build, with default settings, and a client of the same build. */
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { LocalCluster } from "../../../deploy/cli/local/local-cluster.js";
import { freePortTriples } from "../../../deploy/cli/local/ports.js";
import type { HandleOptions, ObjectClient, ObjectHandle } from "../../../nodehost/objects.js";
import type { ShardClient } from "../../../shared/client/index.js";
import type { ObjectStorage } from "../../../shared/types/storage.js";
import { eventually, HANG_MS } from "../../kit/wait.js";
import { exportOf } from "../accounts/drumline-driver.js";
import { DEFAULT_DOWN_AFTER_MS, serverVariablesOf, spreadLeaders } from "../accounts/drumline-servers.js";
import type { App, ObjectsModule } from "./app.js";
import { DELAYED_HOST, delayPort } from "./delay.js";

const HOSTS = 3;
export const LONG_TIMEOUT = { timeoutMs: HANG_MS };

export interface Site {
  /** The folder of a package, or of a built checkout. */
  readonly home: string;
  /** An empty directory for data and logs. */
  readonly directory: string;
}

export interface Keyspace {
  readonly client: ObjectClient;
  account(number: number, options?: HandleOptions): ObjectHandle<App["Account"]>;
}

export interface KeyspaceSettings {
  readonly shards: number;
  readonly storage?: ObjectStorage;
}

export interface DeployOptions {
  /** Applies between the hosts, and between client and hosts. */
  readonly roundTripMs?: number;
  /** The bandwidth of each host's log. */
  readonly logBytesPerSecond?: number;
  /** Creates one shard of counter-app.ts. */
  readonly hasCounter?: boolean;
  readonly hasHttp?: boolean;
}

export interface Deployment {
  readonly cluster: LocalCluster;
  /** The API addresses and HTTP ports of the first three hosts. */
  readonly addresses: readonly string[];
  readonly httpPorts: readonly number[];
  createKeyspace(name: string, settings: KeyspaceSettings): Promise<Keyspace>;
  spreadLeaders(): Promise<void>;
}

export async function connectKeyspace(home: string, addresses: readonly string[], keyspace: string): Promise<Keyspace> {
  const { connect }: ObjectsModule = await import(exportOf(home, "drumline/objects"));
  const client: ObjectClient = await connect(addresses, { keyspace });
  return { client, account: (number, options) => client.object<App["Account"]>("account", `a${number}`, options) };
}

export async function connectCounter(
  home: string,
  addresses: readonly string[],
): Promise<{ readonly client: ShardClient; readonly shardId: number }> {
  const clients: typeof import("../../../shared/client/index.js") = await import(exportOf(home, "drumline/client"));
  const registry = await clients.ShardRegistry.open(addresses);
  const { shardId } = await registry.waitFor({ app: "counter" }, LONG_TIMEOUT);
  return { client: new clients.ShardClient(registry), shardId };
}

function variablesOf(home: string, logBytesPerSecond: number | undefined): Record<string, string> {
  const variables = serverVariablesOf(home);
  if (logBytesPerSecond === undefined) return variables;
  const slowLog = new URL(`slow-log.js?bytesPerSecond=${logBytesPerSecond}`, import.meta.url);
  return { ...variables, NODE_OPTIONS: `${variables["NODE_OPTIONS"] ?? ""} --import ${slowLog}` };
}

/** Writes the module of app.ts for a build, and returns its path. */
export async function writeAppModule({ home, directory }: Site): Promise<string> {
  const objectsUrl = exportOf(home, "drumline/objects");
  const module = join(directory, "accounts.mjs");
  await writeFile(
    module,
    `import * as objects from "${objectsUrl}";
import { defineApp } from "${new URL("app.js", import.meta.url)}";
export const { Account } = defineApp(objects);`,
  );
  return module;
}

/** The servers run until this process exits. */
export async function deploy({ home, directory }: Site, options: DeployOptions = {}): Promise<Deployment> {
  const { roundTripMs = 0, logBytesPerSecond, hasCounter = false, hasHttp = false } = options;
  const module = await writeAppModule({ home, directory });
  const ports = { masters: await freePortTriples(1), hosts: await freePortTriples(HOSTS) };
  const flags = ["--app-module", module];
  if (hasCounter) flags.push("--app-module", fileURLToPath(new URL("counter-app.js", import.meta.url)));
  const httpPorts = await freePortTriples(hasHttp ? HOSTS : 0);
  if (roundTripMs > 0) {
    flags.push("--listen-host", DELAYED_HOST);
    for (const port of ports.hosts.flatMap((base) => [base, base + 1])) await delayPort(port, roundTripMs);
  }
  const cluster = new LocalCluster({
    directory,
    ports,
    downAfterMs: DEFAULT_DOWN_AFTER_MS,
    program: join(home, "deploy", "drumline.cjs"),
    hostProcess: { env: variablesOf(home, logBytesPerSecond) },
    hostFlags: (host) => (host <= httpPorts.length ? [...flags, "--objects-port", `${httpPorts[host - 1]}`] : flags),
  });
  // A frozen host would not notice that its parent has exited. This must precede the removal of the directory.
  process.prependOnceListener("exit", () => cluster.kill());
  await cluster.startBroker();
  await cluster.startMasters(1);
  await cluster.startHosts(HOSTS);
  const { control } = cluster;
  const countUp = async (): Promise<number> => (await control.hosts()).filter(({ state }) => state === "up").length;
  await eventually("all hosts are up", async () => (await countUp()) === HOSTS);
  const addresses = cluster.hosts.map(({ apiAddress }) => apiAddress);
  if (hasCounter) {
    const shardId = await eventually("the shard", () => control.createShard({ app: "counter", key: "counter" }));
    await control.waitForShards([shardId], LONG_TIMEOUT);
  }
  return {
    cluster,
    addresses,
    httpPorts,
    spreadLeaders: () => spreadLeaders(addresses),
    async createKeyspace(keyspace, settings) {
      await eventually("the keyspace", () => control.createKeyspace(keyspace, { app: "accounts", ...settings }));
      await control.waitForKeyspace(keyspace, LONG_TIMEOUT);
      await spreadLeaders(addresses);
      return await connectKeyspace(home, addresses, keyspace);
    },
  };
}
