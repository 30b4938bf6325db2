/** A master and three hosts of one build with default settings. The clients are of that build too. */
import assert from "node:assert/strict";
import { readFile } from "node:fs/promises";
import { join } from "node:path";
import type { LocalCluster, LocalClusterNode } from "../../../deploy/cli/local/local-cluster.js";
import { eventually } from "../../kit/wait.js";
import { exportOf } from "../accounts/drumline-driver.js";
import { DEFAULT_DOWN_AFTER_MS } from "../accounts/drumline-servers.js";
import { startCluster } from "../steady/drumline.js";
import { type LargeStore, storeOfTexts } from "../steady/large-stores.js";
import { LONG_TIMEOUT, type Place, until } from "../steady/subject.js";
import { type Server, SHARDS, type Subject } from "./subject.js";

type Clients = typeof import("../../../shared/client/index.js");

export const STORES = ["kv-disk", "objects", "events"] as const;
export type Store = (typeof STORES)[number];

const OBJECTS = (home: string): string => `import { defineObject } from "${exportOf(home, "drumline/objects")}";
export const Account = defineObject("account", {
  initial: () => ({ text: "" }),
  commands: { put: ({ state }, text) => void (state.text = text) },
  queries: { get: ({ state }) => state.text },
});`;
const EVENTS = `export { app } from "${new URL("event-store.js", import.meta.url)}";`;

export async function startDrumline(home: string, store: Store, place: Place): Promise<Subject> {
  const prefix = join(place.directory, "received");
  const counter = `import { recordReceivedBytes } from "${new URL("received-bytes.js", import.meta.url)}";
recordReceivedBytes(${JSON.stringify(prefix)});`;
  const code = `${store === "events" ? EVENTS : OBJECTS(home)}\n${counter}`;
  const cluster = await startCluster({ home, code, downAfterMs: DEFAULT_DOWN_AFTER_MS }, place);
  const { control } = cluster;
  const settings = store === "objects" ? ({ app: "accounts", storage: "disk" } as const) : { app: store };
  await eventually("the keyspace", () => control.createKeyspace("main", { ...settings, shards: SHARDS }));
  const shardIds = (await control.waitForKeyspace("main", LONG_TIMEOUT)).shards.map(({ shardId }) => shardId);
  const clients: Clients = await import(exportOf(home, "drumline/client"));

  const serverOf = (host: LocalClusterNode): Server => ({
    stop: (signal) => (signal === "SIGKILL" ? host.process.kill() : host.process.stop()),
    async start() {
      await cluster.restartHost(host);
      await until(async () => (await fetch(`http://${host.httpAddress}/readyz`)).ok);
    },
    async hasCaughtUp() {
      const client = new clients.HostClient(host.apiAddress);
      // A replica answers this when it has applied all that was committed before.
      await Promise.all(shardIds.map((shardId) => client.membership(shardId))).finally(() => client.close());
      return true;
    },
    async receivedBytes() {
      const byPort = JSON.parse(await readFile(`${prefix}-${host.process.pid}`, "utf8"));
      return byPort[host.raftAddress.split(":")[1] ?? ""] ?? 0;
    },
  });
  return { store: await openStore({ home, store, cluster, shardIds }, place), servers: cluster.hosts.map(serverOf) };
}

interface Running {
  readonly home: string;
  readonly store: Store;
  readonly cluster: LocalCluster;
  readonly shardIds: readonly number[];
}

async function openStore({ home, store, cluster, shardIds }: Running, { defer }: Place): Promise<LargeStore> {
  const addresses = cluster.hosts.map(({ apiAddress }) => apiAddress);
  if (store === "objects") {
    const { connect }: typeof import("../../../nodehost/objects.js") = await import(exportOf(home, "drumline/objects"));
    const objects = await connect(addresses);
    defer(() => objects.close());
    const at = (number: number) =>
      objects.object("account", `a${number}`) as unknown as {
        put(text: string): Promise<void>;
        get(): Promise<string>;
      };
    return storeOfTexts({ put: (number, text) => at(number).put(text), get: (number) => at(number).get() });
  }
  const { ShardClient, ShardRegistry }: Clients = await import(exportOf(home, "drumline/client"));
  const registry = await ShardRegistry.open(addresses);
  const client = new ShardClient(registry);
  defer(() => registry.close());
  defer(() => client.close());
  if (store === "kv-disk") {
    const { KvClient }: typeof import("../../../nodehost/kv.js") = await import(exportOf(home, "drumline/kv"));
    const at = (number: number) => new KvClient(client, shardIds[number % SHARDS] ?? assert.fail());
    return storeOfTexts({
      put: (number, text) => at(number).put(`a${number}`, text),
      get: (number) => at(number).getText(`a${number}`),
    });
  }
  const keyspace = await client.keyspace("main");
  const keyOf = (number: number): Buffer => Buffer.from(Uint32Array.of(number).buffer);
  return storeOfTexts({
    put: (number, text) => keyspace.propose(`${number}`, Buffer.concat([keyOf(number), Buffer.from(text)])),
    get: async (number) => new TextDecoder().decode(await keyspace.read(`${number}`, keyOf(number))),
  });
}
