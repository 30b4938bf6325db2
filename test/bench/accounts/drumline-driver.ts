/** Calls a deployment with the clients of its own build. */
import assert from "node:assert/strict";
import { createRequire } from "node:module";
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import type { ObjectClient } from "../../../nodehost/objects.js";
import { eventually } from "../../kit/wait.js";
import { recordOf } from "../steady/subject.js";
import { httpCall } from "./http-call.js";
import { ACCOUNTS, type Access, type Call, type Driver, type Operation, sumOver } from "./plan.js";

type Objects = typeof import("../../../nodehost/objects.js");
type Clients = typeof import("../../../shared/client/index.js");
type Kv = typeof import("../../../nodehost/kv.js");

interface Account {
  deposit(amount: number): Promise<number>;
  balance(): Promise<number>;
}

export const KV_SHARDS = 6;
/** The counts are multiples of `ACCOUNTS`. */
const DATA = {
  warm: { count: 100_000, stateOf: recordOf },
  large: { count: 2_000, stateOf: () => ({ balance: 0, notes: Array.from({ length: 100 }, (_, id) => noteOf(id)) }) },
  find: { count: 20_000, stateOf: recordOf },
};
const noteOf = (id: number) => ({ id, text: `note ${id}`.padEnd(1_000, ".") });
/** A prime, so that the calls reach all objects. */
const STRIDE = 7_919;
const FOUND = 50;
const KEYS = Array.from({ length: ACCOUNTS }, (_, account) => `a${account}`);

/** The URL of an export of the package in the folder `home`, such as "drumline/objects". */
export function exportOf(home: string, name: string): string {
  return pathToFileURL(createRequire(join(home, "package.json")).resolve(name)).href;
}

export async function drumlineDriver({ home, hosts, http }: Access & { kind: "drumline" }): Promise<Driver> {
  const { connect }: Objects = await import(exportOf(home, "drumline/objects"));
  const client: ObjectClient = await connect(hosts, { keyspace: "main" });
  // A handle for each call, as a route of an application makes it.
  const at = (account: number): Account => client.object("account", KEYS[account] ?? "") as unknown as Account;
  const sums = [() => sumOver((account) => at(account).balance())];
  const create = async (operation: Operation): Promise<Call> => {
    if (operation === "read") return (account) => at(account).balance();
    if (operation === "http") return httpCall(http);
    if (operation === "kv") return kvCall(home, hosts, sums);
    if (operation === "write") return (account) => at(account).deposit(1);
    return dataCall(client, operation, sums);
  };
  const calls = new Map<Operation, Call>();
  return {
    async prepare(operation) {
      const call = calls.get(operation) ?? (await create(operation));
      calls.set(operation, call);
      return call;
    },
    async sum() {
      let all = 0;
      for (const sum of sums) all += await sum();
      return all;
    },
  };
}

/** Imports the objects of a row, whose type has the name of the operation. */
async function dataCall(client: ObjectClient, type: keyof typeof DATA, sums: (() => Promise<number>)[]): Promise<Call> {
  const { count, stateOf } = DATA[type];
  function* records() {
    for (let number = 0; number < count; number++) yield { type, key: `a${number}`, state: stateOf(number) };
  }
  await client.import(records());
  let last = 0;
  const next = (): number => {
    last = (last + STRIDE) % count;
    return last;
  };
  if (type === "find") {
    return async () => {
      const options = { from: recordOf(next()).since, limit: FOUND, query: "balance" };
      for await (const _ of client.find(type, "since", options));
    };
  }
  const at = (number: number): Account => client.object(type, `a${number}`) as unknown as Account;
  for (let first = 0; first < count; first += ACCOUNTS) sums.push(() => sumOver((n) => at(first + n).balance()));
  return () => at(next()).deposit(1);
}

/** The length of a key's value is the balance. */
async function kvCall(home: string, hosts: string[], sums: (() => Promise<number>)[]): Promise<Call> {
  const { ShardClient, ShardRegistry }: Clients = await import(exportOf(home, "drumline/client"));
  const { KvClient }: Kv = await import(exportOf(home, "drumline/kv"));
  const registry = await ShardRegistry.open(hosts);
  const client = new ShardClient(registry);
  const known = () => [...registry.shards.values()].filter(({ app }) => app === "kv");
  await eventually("the client knows the kv shards", () => known().length === KV_SHARDS);
  const shards = known().map(({ shardId }) => new KvClient(client, shardId));
  const shardOf = (account: number) => shards[account % KV_SHARDS] ?? assert.fail();
  sums.push(() => sumOver(async (account) => (await shardOf(account).get(KEYS[account] ?? ""))?.length ?? 0));
  return (account) => shardOf(account).append(KEYS[account] ?? "", "1");
}
