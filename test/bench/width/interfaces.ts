/** The ways to reach objects, in one shape. All run in this process, so its CPU time covers both ends. */
import assert from "node:assert/strict";
import { on, once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { createInterface } from "node:readline";
import { Pool } from "undici";
import { WebSocket } from "ws";
import { runCli } from "../../../deploy/cli/program/program.js";
import { connect, type FeedClient, type ObjectClient } from "../../../nodehost/objects.js";
import { TestObjects } from "../../../nodehost/testkit/test-objects.js";
import { type BrowserClient, connect as connectBrowser } from "../../../shared/client/web/browser/index.js";
import {
  createFollowSource,
  createWatchSource,
  type HookDataSource,
} from "../../../shared/client/web/react/sources.js";
import { getHookStoreSnapshot, subscribeToHookStore } from "../../../shared/client/web/react/stores.js";
import { LONG_TIMEOUT } from "../workload/deployment.js";
import { Item, OTHER_TYPES, Room } from "./app.js";
import type { Stage, Via } from "./stage.js";

/** An interface has only the members that it offers. */
export interface Access {
  call(type: string, key: string, method: string, ...args: unknown[]): Promise<unknown>;
  /** Yields the count of an item. */
  watch(key: string): AsyncIterable<unknown>;
  /** Resolves when this many rows of the room have arrived. */
  follow(rows: number): Promise<unknown>;
  /** Resolves to the number of hits. */
  find(limit: number): Promise<number>;
}

export async function countOf(values: AsyncIterable<unknown>, limit = Number.POSITIVE_INFINITY): Promise<number> {
  let count = 0;
  for await (const _ of values) if (++count === limit) break;
  return count;
}

/** The client of `via`, or for the other interfaces the embedded client, which can prepare their data. */
export function clientOf(stage: Stage, via: Via): Promise<FeedClient> {
  if (via !== "test" && via !== "grpc") return stage.deployment();
  return stage.once(via, async () => {
    const client =
      via === "test"
        ? new TestObjects([Item, ...OTHER_TYPES])
        : await connect([(await stage.deployment()).addresses.api], LONG_TIMEOUT);
    stage.defer(() => client.close());
    return client;
  });
}

function callsOf(client: ObjectClient | BrowserClient): Omit<Access, "find"> {
  return {
    call: (type, key, method, ...args) => Reflect.get(Object(client.object(type, key)), method)(...args),
    watch: (key) => client.object(Item, key).watch("count"),
    follow: (rows) => countOf(client.follow(Room, "lobby", "rows"), rows),
  };
}

async function overHttp(stage: Stage): Promise<Access> {
  const pool = new Pool(`http://${(await stage.deployment()).addresses.objects}`);
  stage.deferToInterface(() => pool.destroy());
  const post = async (path: string, args: unknown[]): Promise<unknown> => {
    const headers = { "content-type": "application/json" };
    const { statusCode, body } = await pool.request({ path, method: "POST", headers, body: JSON.stringify(args) });
    const answer = await body.json();
    if (statusCode !== 200) throw new Error(`${path}: ${JSON.stringify(answer)}`);
    return answer;
  };
  async function* events(path: string): AsyncGenerator<unknown> {
    const { statusCode, body } = await pool.request({ path, method: "GET", headers: { accept: "text/event-stream" } });
    assert.equal(statusCode, 200);
    // Leaving the loop aborts the request, which is reported as an error.
    const lines = createInterface(body).on("error", () => {});
    try {
      for await (const line of lines) if (line.startsWith("data:")) yield JSON.parse(line.slice(5));
    } finally {
      body.on("error", () => {}).destroy();
    }
  }
  return {
    call: (type, key, method, ...args) => post(`/main/${type}/${key}/${method}`, args),
    watch: (key) => events(`/main/item/${key}/count`),
    follow: (rows) => countOf(events("/main/room/lobby/rows/follow"), rows),
    find: async (limit) => ((await post("/main/item/indexes/rank/find", [{ limit }])) as unknown[]).length,
  };
}

async function browserOf(stage: Stage): Promise<BrowserClient> {
  const server = createServer().listen(0, "127.0.0.1");
  await once(server, "listening");
  const types = [Item, ...OTHER_TYPES.filter(({ authorize }) => authorize)];
  // One client stands for many, so the limits of a connection must not slow it down.
  const limits = { messagesPerSecond: 100_000, watches: 10_000 };
  const attachment = (await stage.deployment()).attach(server, {
    path: "/",
    types,
    authenticate: () => "user",
    limits,
  });
  const browser = connectBrowser(`ws://127.0.0.1:${(server.address() as AddressInfo).port}/`, { WebSocket });
  for (const resource of [server, attachment, browser]) stage.deferToInterface(() => resource.close());
  return browser;
}

/** The stores behind `useWatch` and `useFollow`, without rendering. */
function overReact(browser: BrowserClient): Partial<Access> {
  let stores = 0;
  async function* snapshots(sourceOf: () => HookDataSource): AsyncGenerator<{ value?: unknown; rows?: unknown[] }> {
    const [id, store] = [`${stores++}`, new EventTarget()];
    const changes = on(store, "change");
    const leave = subscribeToHookStore(browser, id, sourceOf, () => store.dispatchEvent(new Event("change")));
    try {
      for await (const _ of changes) {
        const snapshot = getHookStoreSnapshot(browser, id) ?? {};
        assert.ifError(Reflect.get(snapshot, "error"));
        yield snapshot;
      }
    } finally {
      leave();
    }
  }
  return {
    async *watch(key) {
      const sourceOf = () => createWatchSource(() => browser.object(Item, key).watch("count"));
      for await (const { value } of snapshots(sourceOf)) yield value;
    },
    async follow(count) {
      const sourceOf = () => createFollowSource((start) => browser.follow(Room, "lobby", "rows", start), {});
      for await (const { rows } of snapshots(sourceOf)) if (rows?.length === count) break;
    },
  };
}

/** Runs `drumline object …` without the start of a process, and discards its output. Calls must not overlap. */
export async function runObjectCommand(stage: Stage, ...args: string[]): Promise<void> {
  const { admin } = (await stage.deployment()).addresses;
  const [{ write: stdout }, { write: stderr }] = [process.stdout, process.stderr];
  const notes: string[] = [];
  process.stdout.write = () => true;
  process.stderr.write = (text) => notes.push(String(text)) > 0;
  try {
    assert.equal(await runCli(["object", ...args, "--master", admin]), 0, notes.join(""));
  } finally {
    [process.stdout.write, process.stderr.write] = [stdout, stderr];
  }
}

async function createAccess(stage: Stage, via: Via): Promise<Partial<Access>> {
  if (via === "http") return await overHttp(stage);
  if (via === "browser") return callsOf(await browserOf(stage));
  if (via === "react") return overReact(await browserOf(stage));
  if (via === "command") {
    return {
      call: (type, key, method, ...args) =>
        runObjectCommand(stage, "call", "main", type, key, method, JSON.stringify(args)),
    };
  }
  const client = await clientOf(stage, via);
  return { ...callsOf(client), find: (limit) => countOf(client.find(Item, "rank", { limit })) };
}

/** A row lists only the interfaces that have the members which it uses. */
export async function accessOf(stage: Stage, via: Via): Promise<Access> {
  return (await createAccess(stage, via)) as Access;
}
