/** The two stores on disk, with values that fill two pages each. A value is a counter and a text that names its key. */
import assert from "node:assert/strict";
import { crc32 } from "node:zlib";
import type { LocalCluster } from "../../../deploy/cli/local/local-cluster.js";
import { KvClient } from "../../../nodehost/kv.js";
import { connect } from "../../../nodehost/objects.js";
import { ShardClient, ShardRegistry } from "../../../shared/client/index.js";
import { eventually } from "../../kit/wait.js";
import { exportOf } from "../accounts/drumline-driver.js";
import type { Defer } from "../accounts/servers.js";
import { createKeyspace } from "./drumline.js";
import { LONG_TIMEOUT } from "./subject.js";

export const VALUE_BYTES = 8_192;
export const TEXT_LENGTH = 7_800;
const KV_SHARDS = 16;

export interface LargeStore {
  create(number: number): Promise<unknown>;
  /** Raises the counter by one, which makes it `count`. */
  raise(number: number, count: number): Promise<unknown>;
  /** The counter, and the CRC of the text. */
  read(number: number): Promise<[count: number, checksum: number]>;
}

export function textOf(number: number): string {
  return "".padEnd(TEXT_LENGTH, `${number} `);
}

export const largeApplication = (home: string): string => `import { crc32 } from "node:zlib";
import { defineObject } from "${exportOf(home, "drumline/objects")}";

export const Account = defineObject("account", {
  initial: () => ({ count: 0, text: "" }),
  commands: {
    fill: ({ state }, number) => void (state.text = "".padEnd(${TEXT_LENGTH}, number + " ")),
    raise: ({ state }) => ++state.count,
  },
  queries: { read: ({ state }) => [state.count, crc32(state.text)] },
});`;

interface Account {
  fill(number: number): Promise<void>;
  raise(): Promise<number>;
  read(): ReturnType<LargeStore["read"]>;
}

export async function openObjects(cluster: LocalCluster, defer: Defer): Promise<LargeStore> {
  await createKeyspace(cluster, "disk");
  const client = await connect(cluster.hosts.map(({ apiAddress }) => apiAddress));
  defer(() => client.close());
  const at = (number: number): Account => client.object("account", `a${number}`) as unknown as Account;
  return {
    create: (number) => at(number).fill(number),
    raise: (number) => at(number).raise(),
    read: (number) => at(number).read(),
  };
}

export async function openPairs({ control, hosts }: LocalCluster, defer: Defer): Promise<LargeStore> {
  const shardIds = await eventually("the shards", () => control.createShards(KV_SHARDS, { app: "kv-disk", key: "a" }));
  await control.waitForShards(shardIds, LONG_TIMEOUT);
  const registry = await ShardRegistry.open(hosts.map(({ apiAddress }) => apiAddress));
  const client = new ShardClient(registry);
  defer(() => registry.close());
  defer(() => client.close());
  const at = (number: number): KvClient => new KvClient(client, shardIds[number % KV_SHARDS] ?? assert.fail());
  return storeOfTexts({
    put: (number, text) => at(number).put(`a${number}`, text),
    get: (number) => at(number).getText(`a${number}`),
  });
}

/** A store whose writes replace the whole value. */
export function storeOfTexts(texts: {
  put(number: number, text: string): Promise<unknown>;
  get(number: number): Promise<string | undefined>;
}): LargeStore {
  const raise: LargeStore["raise"] = (number, count) => texts.put(number, `${count}:${textOf(number)}`);
  return {
    create: (number) => raise(number, 0),
    raise,
    async read(number) {
      const [count, text = ""] = (await texts.get(number))?.split(":") ?? [];
      return [Number(count), crc32(text)];
    },
  };
}
