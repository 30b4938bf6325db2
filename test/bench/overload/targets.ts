/** What the rows of the overload benchmark call: objects through the client or over HTTP, or a custom state machine. */
import assert from "node:assert/strict";
import { Agent, request } from "node:http";
import { incrementOf } from "../workload/counter-app.js";
import { connectCounter, connectKeyspace, type Keyspace, LONG_TIMEOUT } from "../workload/deployment.js";

/** Each measured period calls its own range of objects or counters, which therefore count exactly its applied commands. */
export interface Target {
  call(range: number, number: number, timeoutMs: number): Promise<unknown>;
  /** Undefined for queries. */
  readonly countApplied: ((range: number) => Promise<number>) | undefined;
}

export interface Servers {
  readonly home: string;
  readonly addresses: readonly string[];
  readonly httpPorts: readonly number[];
}

export type OpenTarget = (servers: Servers) => Promise<Target>;

type AccountCall = (account: ReturnType<Keyspace["account"]>) => Promise<unknown>;

/** Each call must add 1 to the balance. */
export function commands(objects: number, call: AccountCall): OpenTarget {
  return async ({ home, addresses }) => {
    const keyspace = await connectKeyspace(home, addresses, "main");
    return {
      call: (range, number, timeoutMs) => call(keyspace.account(range * objects + (number % objects), { timeoutMs })),
      countApplied: (range) => sumBalances(keyspace, range * objects, objects),
    };
  };
}

async function sumBalances({ account }: Keyspace, first: number, count: number): Promise<number> {
  const balances = Array.from({ length: count }, (_, at) => account(first + at, LONG_TIMEOUT).balance(0));
  return (await Promise.all(balances)).reduce((sum, balance) => sum + balance, 0);
}

export function queries(objects: number, call: AccountCall): OpenTarget {
  return async (servers) => ({ ...(await commands(objects, call)(servers)), countApplied: undefined });
}

export function slowUpdates(waitMs: number): OpenTarget {
  return async ({ home, addresses }) => {
    const { client, shardId } = await connectCounter(home, addresses);
    return {
      call: (range, _number, timeoutMs) => client.propose(shardId, incrementOf(range, waitMs), { timeoutMs }),
      countApplied: async (range) =>
        Number(Buffer.from((await client.read(shardId, Uint8Array.of(range), LONG_TIMEOUT)) ?? assert.fail())),
    };
  };
}

/** The hosts take turns, as behind a proxy. A call opens a new connection if none is free. */
export function httpCommands(objects: number, workMs: number): OpenTarget {
  return async ({ home, addresses, httpPorts }) => {
    const keyspace = await connectKeyspace(home, addresses, "main");
    const agent = new Agent({ keepAlive: true, maxFreeSockets: 4_096 });
    const call: Target["call"] = (range, number, timeoutMs) => {
      const path = `/main/account/a${range * objects + (number % objects)}/depositOverHttp`;
      return post({ agent, port: httpPorts[number % httpPorts.length], path }, `[${workMs}]`, timeoutMs);
    };
    return { call, countApplied: (range) => sumBalances(keyspace, range * objects, objects) };
  };
}

/** Hangs up after `timeoutMs`. Rejects with a code and an outcome, like the client. */
function post(target: { agent: Agent; port: number | undefined; path: string }, body: string, timeoutMs: number) {
  const headers = { "content-type": "application/json" };
  return new Promise<void>((resolve, reject) => {
    const sent = request({ ...target, host: "127.0.0.1", method: "POST", headers }, (response) => {
      const { statusCode } = response.resume();
      if (statusCode === 200) resolve();
      else reject({ code: statusCode, outcome: statusCode === 429 || statusCode === 503 ? "rejected" : "unknown" });
    });
    const timer = setTimeout(() => sent.destroy(Object.assign(new Error(), { code: "hung up" })), timeoutMs);
    sent.on("close", () => clearTimeout(timer));
    sent.on("error", ({ code }: NodeJS.ErrnoException) => reject({ code, outcome: "unknown" })).end(body);
  });
}
