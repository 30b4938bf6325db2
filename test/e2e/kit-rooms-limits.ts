/** Checks that each limit of collections and indexes is reached at its value, and refused above it. */
import assert from "node:assert/strict";
import { readFile } from "node:fs/promises";
import { connect, encodeValue, type ObjectClient } from "../../nodehost/objects.js";
import { LIMITS } from "../../shared/limits.js";
import { all } from "../kit/data-model.js";
import { eventually } from "../kit/wait.js";
import { LONG_TIMEOUT, type Rooms } from "./kit-rooms.js";
import { Edge, sized } from "./kit-rooms-app.js";

const ROW = LIMITS.objectRowBytesMax;
const CHARS = LIMITS.objectOrderedCharsMax;
/** Three bytes in UTF-8, so keys of it are longer than those of LMDB. */
const WIDE = "語";
/** The longest keys of objects. */
const GRPC_KEY = "grpc".padEnd(1024, WIDE);
const HTTP_KEY = "http".padEnd(1024, WIDE);

/** One way to reach the objects of a keyspace. Errors have their code and message. */
interface Way {
  call(name: string, ...args: unknown[]): Promise<unknown>;
  find(options: object): Promise<unknown>;
}

/** Checks a keyspace over gRPC and over HTTP. */
export async function checkLimits(rooms: Rooms, keyspace: string): Promise<void> {
  const { liveHosts } = rooms.cluster;
  const addresses = liveHosts.map(({ apiAddress }) => apiAddress);
  const client = await eventually("a client", () => connect(addresses, { ...LONG_TIMEOUT, keyspace }));
  try {
    const log = await readFile((liveHosts[0] ?? assert.fail()).process.logPath, "utf8");
    const url = `http://${[...log.matchAll(/"objectsAddress":"(.+?)"/g)].at(-1)?.[1]}/${keyspace}/edge`;
    for (const [key, way] of [
      [GRPC_KEY, overGrpc(client, GRPC_KEY)],
      [HTTP_KEY, overHttp(url, HTTP_KEY)],
    ] as const) {
      await eventually("the keyspace answers", () => way.call("tag", null).then(() => true));
      await checkRows(way);
      await checkAnswers(way, key);
      await checkLists(way);
    }
    for await (const { value } of client.follow(Edge, GRPC_KEY, "large")) {
      assert.ok(value === sized(ROW), "follow delivers the largest row");
      break;
    }
  } finally {
    client.close();
  }
}

/** `at(0)` is at the limit, and `at(1)` one above. */
async function edgeOf(at: (above: number) => Promise<unknown>, refusal: RegExp): Promise<unknown> {
  const answer = await at(0);
  await assert.rejects(at(1), (error: { code: string; message: string; outcome: string }) => {
    assert.match(`${error.code} ${error.message}`, refusal);
    return error.outcome === "rejected";
  });
  return answer;
}

async function checkRows({ call }: Way): Promise<void> {
  await edgeOf((above) => call("set", [WIDE.repeat(CHARS + above)], [10]), /COMMAND_FAILED.*string of 513 characters/);
  await edgeOf((above) => call("set", ["a"], [ROW + above]), /COMMAND_FAILED.*has 1048577 bytes, at most 1048576/);
  assert.ok((await call("get", "a")) === sized(ROW));
  // The collection counts 96 bytes, each of these rows 10 besides its value, and the answer its own.
  const last = LIMITS.objectOutcomeBytesMax - 2 * ROW - 96 - 3 * 10 - encodeValue(undefined, "answer").length;
  const write = (above: number) =>
    call("set", above === 0 ? ["b", "c", "d"] : ["x", "y", "z"], [ROW, ROW, last + above]);
  await edgeOf(write, /COMMAND_FAILED.*writes more than 3145728 bytes/);
  assert.deepEqual(await call("keys"), ["a", "b", "c", "d", WIDE.repeat(CHARS)], "what was refused is not stored");
  const inList = encodeValue([""], "arguments").length - encodeValue("", "text").length;
  const text = (above: number): string => sized(LIMITS.objectArgumentBytesMax - inList + above);
  await edgeOf((above) => call("append", text(above)), /PAYLOAD_TOO_BIG.*1048577 bytes of arguments/);
}

async function checkAnswers({ call, find }: Way, key: string): Promise<void> {
  const bytesMax = LIMITS.objectQueryBytesMax;
  const answer = await edgeOf((above) => call("text", bytesMax + above), /COMMAND_FAILED.*has 4194305 bytes/);
  assert.ok(answer === sized(bytesMax));
  await edgeOf((above) => call("tag", WIDE.repeat(CHARS + above)), /COMMAND_FAILED.*at most 512 characters/);
  const items = (count: number) =>
    Array.from({ length: count }, (_, i) => (i === 0 ? key.slice(0, CHARS - 15 * 33) : WIDE.repeat(33)));
  await edgeOf(
    (above) =>
      call(
        "tag",
        items(16 + above).map((item, i) => (i < 16 ? item : 1)),
      ),
    /at most 16 items/,
  );
  const value = items(16);
  assert.deepEqual(await find({ equals: value, limit: 1 }), [{ key, value }]);
  const [hit] = (await find({ equals: value, limit: 1, query: "largest" })) as { answer: unknown }[];
  assert.ok(hit?.answer === sized(bytesMax), "find delivers the largest answer");
}

async function checkLists({ call }: Way): Promise<void> {
  const rowsMax = LIMITS.objectListRowsMax;
  await call("fill", "small", rowsMax + 1, 10);
  const rows = await edgeOf((above) => call("count", "small", rowsMax + above), /COMMAND_FAILED.*from 0 to 10000/);
  assert.equal(rows, rowsMax);
  const count = LIMITS.objectListBytesMax / ROW;
  for (let i = 0; i < count; i += 2) await call("fill", "large", 2, ROW);
  await call("fill", "large", 1, 10);
  assert.equal(await edgeOf((above) => call("count", "large", count + above), /reads more than 16777216 bytes/), count);
}

function overGrpc(client: ObjectClient, key: string): Way {
  const handle: object = client.object(Edge, key);
  return {
    call: async (name, ...args) => await Reflect.get(handle, name)(...args),
    find: async (options) => (await all(client.find(Edge, "tag", options))).map((hit) => ({ ...hit })),
  };
}

function overHttp(url: string, key: string): Way {
  const post = async (path: string, args: readonly unknown[]): Promise<unknown> => {
    const headers = { "content-type": "application/json", "idempotency-key": crypto.randomUUID() };
    // The gateway has a time limit of its own, which a busy machine may exceed.
    const response = await eventually("the gateway answers", async () => {
      const answer = await fetch(`${url}/${path}`, { method: "POST", headers, body: JSON.stringify(args) });
      return [429, 503, 504].includes(answer.status) ? undefined : answer;
    });
    const body = JSON.parse((await response.text()) || "null");
    if (response.ok) return body;
    throw Object.assign(new Error(), body, { code: body.error });
  };
  return {
    call: (name, ...args) => post(`${key}/${name}`, args),
    find: (options) => post("indexes/tag/find", [options]),
  };
}
