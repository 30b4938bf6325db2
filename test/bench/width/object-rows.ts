/** The rows that time the features of objects. */
import assert from "node:assert/strict";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { ArchiveWriter } from "../../../deploy/cli/object/archive/writer.js";
import type { FeedClient, ObjectRecord } from "../../../nodehost/objects.js";
import { readerOf } from "../../kit/archives.js";
import { eventually } from "../../kit/wait.js";
import { Item, indexRuns, Job, Large, type Release, ROW_TEXT } from "./app.js";
import { type Access, accessOf, clientOf, countOf, runObjectCommand } from "./interfaces.js";
import { inParallel, type Row, range, type Stage, type Via } from "./stage.js";

const CLIENTS: Via[] = ["open", "grpc", "test"];
const CALLERS: Via[] = [...CLIENTS, "http", "browser"];
const READERS: Via[] = [...CALLERS, "react"];
/** The most tasks that one command starts. */
const TASKS = 100;

type Data = (size: number) => ObjectRecord[];

const items: Data = (size) => range(size).map((rank) => ({ type: "item", key: `k${rank}`, state: { count: 0, rank } }));

const room: Data = (size) => {
  const rows = range(size).map((at) => ({ key: at + 1, value: ROW_TEXT }));
  return [{ type: "room", key: "lobby", state: {}, collections: { rows: { last: size, rows } } }];
};

function large(fieldOf: (entries: [string, number][]) => object): Data {
  return (size) => {
    const state = { ...Large.initial(), ...fieldOf(range(size).map((at) => [`k${at}`, at])) };
    return [{ type: "large", key: "one", state }];
  };
}

/** Imports the data unless another interface has done so, and resolves to the client of `via`. */
async function load(stage: Stage, via: Via, records: ObjectRecord[]): Promise<FeedClient> {
  const client = await clientOf(stage, via);
  await stage.once(`data ${via === "test"}`, () => client.import(records));
  return client;
}

/** A row of concurrent calls. `at` is scattered over the size. */
function calls(
  shape: Pick<Row, "unit" | "by"> & Partial<Row>,
  data: Data,
  call: (access: Access, at: number) => Promise<unknown>,
  release?: Release,
): Row {
  const prepare: Row["prepare"] = async (stage, size, via) => {
    await load(stage, via, data(size));
    if (release) await stage.release(release);
    const access = await accessOf(stage, via);
    let made = 0;
    return () => inParallel(via === "command" ? 1 : 32, () => call(access, (made++ * 7_919) % size));
  };
  return { size: 1_000, via: CALLERS, prepare, ...shape };
}

/** A row whose round handles all of its data. */
function bulk(
  shape: Pick<Row, "unit" | "by" | "via">,
  data: Data,
  run: (tools: { stage: Stage; via: Via; size: number; client: FeedClient; access: Access }) => Promise<unknown>,
): Row {
  const prepare: Row["prepare"] = async (stage, size, via) => {
    const tools = { stage, via, size, client: await load(stage, via, data(size)), access: await accessOf(stage, via) };
    return () => run(tools).then(() => size);
  };
  return { size: 1_000, prepare, ...shape };
}

/** A row that starts all its tasks at once. Each task ends in the object `counter`. */
function tasks(unit: string, command: "timers" | "messages" | "refusedMessages" | "effects"): Row {
  const prepare: Row["prepare"] = async (stage, size, via) => {
    const client = await clientOf(stage, via);
    const counter = client.object(Job, "counter");
    return async () => {
      const goal = size + (await counter.finished());
      const keyOf = (at: number): string => (command === "timers" ? "counter" : `k${at}`);
      await inParallel(size / TASKS, (at) => client.object(Job, keyOf(at))[command](at * TASKS, TASKS));
      for await (const finished of counter.watch("finished")) if (finished >= goal) break;
      return size;
    };
  };
  return { unit, by: "pending at once", size: 200, via: ["open", "test"], prepare };
}

/** Opens watches of `size` items at once, and resolves when each has its first value. */
function openWatches(access: Access, size: number): Promise<AsyncIterator<unknown>[]> {
  return Promise.all(
    range(size).map(async (at) => {
      const watch = access.watch(`k${at}`)[Symbol.asyncIterator]();
      assert.equal(typeof (await watch.next()).value, "number");
      return watch;
    }),
  );
}

async function writeArchive(client: FeedClient, directory: string): Promise<void> {
  const options = { keyspace: "main", keepMs: Number.POSITIVE_INFINITY, now: Date.now, note() {} };
  const writer = new ArchiveWriter(readerOf(directory), options);
  await client.setChangeLog(true);
  for await (const batch of client.recordChanges()) if (writer.add(batch) && batch.mark) break;
  writer.finishFile();
}

export const OBJECT_ROWS: Record<string, Row> = {
  commands: calls({ unit: "command", by: "objects", via: [...CALLERS, "command"] }, items, ({ call }, at) =>
    call("item", `k${at}`, "add"),
  ),
  queries: calls({ unit: "query", by: "objects", via: [...CALLERS, "command"] }, items, ({ call }, at) =>
    call("item", `k${at}`, "count"),
  ),
  map: calls(
    { unit: "changed entry", by: "entries" },
    large((entries) => ({ map: new Map(entries) })),
    ({ call }, at) => call("large", "one", "changeMap", `k${at}`),
  ),
  set: calls(
    { unit: "changed member", by: "members" },
    large((entries) => ({ set: new Set(entries.map(([key]) => key)) })),
    ({ call }, at) => call("large", "one", "toggleMember", `k${at % 64}`),
  ),
  dictionary: calls(
    { unit: "changed property", by: "properties" },
    large((entries) => ({ dictionary: Object.fromEntries(entries) })),
    ({ call }, at) => call("large", "one", "changeDictionary", `k${at}`),
  ),
  array: bulk(
    { unit: "searched element", by: "elements", via: CALLERS },
    large((entries) => ({ array: entries.map(([, id]) => ({ id })) })),
    ({ access }) => access.call("large", "one", "search", -1),
  ),
  "row-set": calls({ unit: "changed row", by: "rows" }, room, ({ call }, at) => call("room", "lobby", "edit", at + 1)),
  "row-list": calls({ unit: "page of 20", by: "rows" }, room, ({ call }, at) => call("room", "lobby", "page", at)),
  find: calls({ unit: "find of 20", by: "objects", via: [...CLIENTS, "http"] }, items, async ({ find }) =>
    assert.equal(await find(20), 20),
  ),
  follow: bulk({ unit: "row", by: "rows", via: READERS }, room, ({ access, size }) => access.follow(size)),
  timers: tasks("timer", "timers"),
  messages: tasks("message", "messages"),
  "refused-messages": tasks("message", "refusedMessages"),
  effects: tasks("effect", "effects"),
  "watch-open": {
    unit: "watch",
    by: "opened at once",
    size: 50,
    via: READERS,
    rounds: 2,
    async prepare(stage, size, via) {
      const access = await accessOf(stage, via);
      return async () => {
        await Promise.all((await openWatches(access, size)).map((watch) => watch.return?.()));
        return size;
      };
    },
  },
  "watch-delivery": {
    unit: "change",
    by: "idle watches",
    size: 50,
    via: READERS,
    isElapsed: true,
    async prepare(stage, size, via) {
      const watches = await openWatches(await accessOf(stage, via), size);
      const client = await clientOf(stage, via);
      stage.deferToInterface(() => Promise.all(watches.map((watch) => watch.return?.())));
      let made = 0;
      return async () => {
        const at = made++ % size;
        await Promise.all([watches[at]?.next(), client.object(Item, `k${at}`).add()]);
        return 1;
      };
    },
  },
  export: bulk({ unit: "object", by: "objects", via: [...CLIENTS, "command"] }, items, async (tools) => {
    const { stage, via, size, client } = tools;
    if (via !== "command") assert.equal(await countOf(client.export()), size);
    else await runObjectCommand(stage, "export", "main", join(await stage.directory(), "export.jsonl"));
  }),
  import: bulk({ unit: "object", by: "objects", via: [...CLIENTS, "command"] }, items, async (tools) => {
    const { stage, via, size, client } = tools;
    if (via !== "command") return await client.import(items(size), { replace: true });
    const file = await stage.once("file", async () => {
      const path = join(await stage.directory(), "export.jsonl");
      await runObjectCommand(stage, "export", "main", path);
      return path;
    });
    return await runObjectCommand(stage, "import", "main", file, "--replace");
  }),
  feed: bulk({ unit: "object", by: "objects", via: CLIENTS }, items, async ({ client }) => {
    await client.setChangeLog(true);
    for await (const { caughtUp } of client.changes()) if (caughtUp) break;
  }),
  "feed-delay": {
    unit: "change",
    by: "shards",
    size: 12,
    via: ["open", "grpc"],
    isElapsed: true,
    rounds: 2,
    async prepare(stage, shards, via) {
      await stage.deployment({ shards, changeLog: true });
      const client = await clientOf(stage, via);
      return async () => {
        const sentMs = new Map<string, number>();
        const total = { units: 0, tookMs: 0 };
        const write = async (at: number): Promise<void> => {
          await sleep(20 * at);
          sentMs.set(`k${at}`, performance.now());
          await client.object(Item, `k${at}`).add();
        };
        let writing: Promise<number> | undefined;
        for await (const { changes, caughtUp } of client.changes()) {
          for (const { key } of writing === undefined ? [] : changes) {
            total.tookMs += performance.now() - (sentMs.get(key) ?? assert.fail());
            total.units += 1;
          }
          if (caughtUp) writing ??= inParallel(40, write);
          if (total.units >= 40) break;
        }
        await writing;
        return total;
      };
    },
  },
  "archive-write": bulk({ unit: "object", by: "objects", via: ["grpc"] }, items, async ({ stage, client }) =>
    writeArchive(client, await stage.directory()),
  ),
  "archive-export": bulk({ unit: "object", by: "objects", via: ["command"] }, items, async ({ stage, client }) => {
    const archive = await stage.once("archive", () => stage.directory());
    await stage.once("written", () => writeArchive(client, archive));
    await runObjectCommand(stage, "export", "main", join(await stage.directory(), "export.jsonl"), "--from", archive);
  }),
  "filled-fields": calls(
    { unit: "query", by: "objects", via: ["open"] },
    items,
    ({ call }, at) => call("item", `k${at}`, "count"),
    { addsField: true },
  ),
  "index-comparison": {
    unit: "object",
    by: "objects",
    size: 1_000,
    via: ["open"],
    rounds: 3,
    async prepare(stage, size, via) {
      const client = await load(stage, via, items(size));
      let swapsIndex = false;
      return async () => {
        swapsIndex = !swapsIndex;
        indexRuns.count = 0;
        await stage.release({ swapsIndex });
        await countOf(client.find(Item, "rank", { limit: 1 }));
        await eventually("the comparison", () => indexRuns.count >= size);
        return size;
      };
    },
  },
  "idempotency-keys": {
    unit: "command",
    by: "remembered keys",
    size: 2_000,
    via: ["open", "test"],
    rounds: 4,
    async prepare(stage, size, via) {
      const client = await clientOf(stage, via);
      let made = 0;
      const add = () => client.object(Item, `k${made % 100}`, { idempotencyKey: `${made++}` }).add();
      for (let at = 0; at < size; at += 200) await inParallel(200, add);
      return () => inParallel(200, add);
    },
  },
};
