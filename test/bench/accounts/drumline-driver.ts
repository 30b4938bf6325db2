/** Calls a deployment with the clients of its own build. */
import assert from "node:assert/strict";
import { Agent, request } from "node:http";
import { createRequire } from "node:module";
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import type { ObjectClient } from "../../../nodehost/objects.js";
import { eventually } from "../../kit/wait.js";
import { ACCOUNTS, type Access, type Call, type Driver, type Operation, sumOver } from "./plan.js";

type Objects = typeof import("../../../nodehost/objects.js");
type Clients = typeof import("../../../shared/client/index.js");
type Kv = typeof import("../../../nodehost/kv.js");

interface Account {
  deposit(amount: number): Promise<number>;
  balance(): Promise<number>;
}

export const SHARDS = 6;
const KEYS = Array.from({ length: ACCOUNTS }, (_, account) => `a${account}`);

/** The URL of an export of the package in the folder `home`, such as "drumline/objects". */
export function exportOf(home: string, name: string): string {
  return pathToFileURL(createRequire(join(home, "package.json")).resolve(name)).href;
}

export async function drumlineDriver({ home, hosts, http }: Access & { kind: "drumline" }): Promise<Driver> {
  const { connect }: Objects = await import(exportOf(home, "drumline/objects"));
  const sums: (() => Promise<number>)[] = [];
  const accountsIn = async (keyspace: string): Promise<(account: number) => Account> => {
    const client: ObjectClient = await connect(hosts, { keyspace });
    const handles = KEYS.map((key) => client.object("account", key) as unknown as Account);
    const at = (account: number): Account => handles[account] ?? assert.fail();
    sums.push(() => sumOver((account) => at(account).balance()));
    return at;
  };
  const main = await accountsIn("main");
  const create = async (operation: Operation): Promise<Call> => {
    if (operation === "read") return (account) => main(account).balance();
    if (operation === "http") return httpCall(http);
    if (operation === "kv") return kvCall(home, hosts, sums);
    const at = operation === "write" ? main : await accountsIn(operation);
    return (account) => at(account).deposit(1);
  };
  const calls = new Map<Operation, Call>();
  return {
    async prepare(operation) {
      const call = calls.get(operation) ?? (await create(operation));
      calls.set(operation, call);
      return call;
    },
    sum: async () => (await Promise.all(sums.map((sum) => sum()))).reduce((all, one) => all + one),
  };
}

/** Hosts take turns, as behind a proxy, so two of three requests reach a host that does not lead their shard. */
function httpCall(addresses: readonly string[]): Call {
  const agent = new Agent({ keepAlive: true });
  const hosts = addresses.map((address) => new URL(`http://${address}`));
  const headers = { "content-type": "application/json" };
  let turn = 0;
  return (account) =>
    new Promise((resolve, reject) => {
      const { hostname, port } = hosts[turn++ % hosts.length] ?? assert.fail();
      const path = `/main/account/${KEYS[account]}/deposit`;
      request({ agent, hostname, port, path, headers, method: "POST" }, (response) => {
        response.resume().on("end", () => (response.statusCode === 200 ? resolve(0) : reject(response.statusCode)));
      })
        .on("error", reject)
        .end("[1]");
    });
}

/** The length of a key's value is the balance. */
async function kvCall(home: string, hosts: string[], sums: (() => Promise<number>)[]): Promise<Call> {
  const { ShardClient, ShardRegistry }: Clients = await import(exportOf(home, "drumline/client"));
  const { KvClient }: Kv = await import(exportOf(home, "drumline/kv"));
  const registry = await ShardRegistry.open(hosts);
  const client = new ShardClient(registry);
  const known = () => [...registry.shards.values()].filter(({ app }) => app === "kv");
  await eventually("the client knows the kv shards", () => known().length === SHARDS);
  const shards = known().map(({ shardId }) => new KvClient(client, shardId));
  const shardOf = (account: number) => shards[account % SHARDS] ?? assert.fail();
  sums.push(() => sumOver(async (account) => (await shardOf(account).get(KEYS[account] ?? ""))?.length ?? 0));
  return (account) => shardOf(account).append(KEYS[account] ?? "", "1");
}
