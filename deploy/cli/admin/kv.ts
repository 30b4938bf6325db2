/**
 * `drumline kv`: reads and writes the keys of a shard that runs the `kv` app. The masters provide the addresses of the
 * shard's hosts. With --api, the command calls the given host directly and needs no master.
 */

import { readFileSync } from "node:fs";
import {
  decodeKvAnswer,
  decodeKvNumber,
  encodeKvCommand,
  encodeKvQuery,
  encodeKvText,
  KvClient,
  type KvCommand,
  KvStatus,
} from "../../../nodehost/apps/index.js";
import { type MasterClient, ShardClient } from "../../../shared/client/index.js";
import { errorText } from "../../../shared/errors.js";
import { invalidArgument } from "../../../shared/input/arguments.js";
import type { CliContext } from "../common/call.js";
import { escapeControlChars } from "../common/escape.js";
import { EXIT_CODES } from "../common/failure.js";
import { createShardRouter, findLiveHost } from "../common/route.js";
import type { KV_CAS, KV_GET, KV_LIST } from "../flags/admin.js";
import type { Flags } from "../flags/flag.js";

/** The arguments and flags of a command that writes a single key. */
export interface KvWrite extends Partial<Flags<typeof KV_CAS>> {
  readonly verb: "put" | "delete" | "cas" | "append";
  readonly shard: string;
  readonly key: string;
  /** Undefined if the value comes from the file given by --file. */
  readonly value?: string | undefined;
}

/** Calls `use` with a client for the shard's hosts, or for the host at `api`. */
async function withShard<Result>(
  { admin, access }: CliContext,
  shard: string,
  api: string | undefined,
  use: (client: ShardClient, shardId: number) => Promise<Result>,
): Promise<Result> {
  const client = new ShardClient(api === undefined ? createShardRouter(admin) : () => Promise.resolve([api]), access);
  try {
    const shardId = await shardOf(admin, shard, api);
    if (api === undefined) client.expectDeployment((await admin.status()).deploymentId);
    return await use(client, shardId);
  } finally {
    client.close();
  }
}

/** Prints key-value pairs in the byte order of their keys. Without --limit, reads all pairs, page by page. */
export async function listKv(
  call: CliContext,
  shard: string,
  prefix: string,
  flags: Flags<typeof KV_LIST>,
): Promise<void> {
  const { output, timeoutMs } = call;
  const { api, first = "", limit = Number.POSITIVE_INFINITY, keys } = flags;
  if (limit === 0) throw invalidArgument("limit is 0, expected at least 1");
  await withShard(call, shard, api, async (client, shardId) => {
    const page = { prefix, first, limit: Math.min(limit, PAGE_KEYS), timeoutMs };
    let left = limit;
    for await (const { key, value } of new KvClient(client, shardId).entries(page)) {
      if (output.json) output.object({ ...keyFields(key), ...(keys ? {} : kvValueToJsonFields(value)) });
      else output.line(keys ? shownText(key) : `${shownText(key)}\t${shownText(value)}`);
      left -= 1;
      if (left <= 0) return;
    }
  });
}

const PAGE_KEYS = 1_000;

function keyFields(key: Uint8Array): object {
  const { value, valueBase64 } = kvValueToJsonFields(key);
  return { key: value, keyBase64: valueBase64 };
}

/** Escapes control characters, so that each key-value pair is printed as one line with exactly one tab. */
function shownText(bytes: Uint8Array): string {
  return escapeControlChars(new TextDecoder("utf-8", { ignoreBOM: true }).decode(bytes));
}

const APPS = ["kv", "kv-disk"];

/**
 * Resolves a shard's name or id to its id. Unless --api is given, it also checks that the shard runs a key-value app,
 * because any other app would misinterpret the command.
 */
async function shardOf(admin: MasterClient, shard: string, api: string | undefined): Promise<number> {
  if (api !== undefined) {
    if (/^\d{1,15}$/.test(shard)) return Number(shard);
    const what = `shard is ${JSON.stringify(shard)}, expected its id: names are known to masters only`;
    throw invalidArgument(what);
  }
  const { shardId, app } = await admin.shard(shard);
  if (APPS.includes(app)) return shardId;
  throw invalidArgument(`shard ${shardId} runs the app ${app}, expected ${APPS.join(" or ")}`);
}

/** Reads a key. Resolves to the exit code, which is 1 if the key does not exist. */
export function getKv(call: CliContext, shard: string, key: string, { api, stale, raw }: Flags<typeof KV_GET>) {
  const { output, timeoutMs } = call;
  return withShard(call, shard, api, async (client, shardId) => {
    const near = stale ? (api ?? (await findLiveHost(call, shardId))) : undefined;
    const query = encodeKvQuery({ op: "get", key: encodeKvText(key) });
    const bytes = await (near === undefined
      ? client.read(shardId, query, { timeoutMs })
      : client.host(near).read(shardId, query, { timeoutMs, stale }));
    const answer = bytes === undefined ? undefined : decodeKvAnswer(bytes);
    const value = answer?.found === true ? answer.bytes : undefined;
    if (output.json) output.object({ shardId, key, found: value !== undefined, ...kvValueToJsonFields(value) });
    else if (value === undefined) output.note(`key ${key} is not there`);
    else output.bytes(value, raw ? "" : "\n");
    return value === undefined ? EXIT_CODES.failed : EXIT_CODES.ok;
  });
}

/**
 * Returns the JSON fields for a value. JSON cannot contain arbitrary bytes, so a value that is not valid UTF-8 is
 * encoded in base64.
 */
export function kvValueToJsonFields(value: Uint8Array | undefined): {
  readonly value: string | null;
  readonly valueBase64?: string;
} {
  if (value === undefined) return { value: null };
  try {
    return { value: new TextDecoder("utf-8", { fatal: true, ignoreBOM: true }).decode(value) };
  } catch {
    return { value: null, valueBase64: Buffer.from(value).toString("base64") };
  }
}

/** Writes a key. Resolves to the exit code, which is 1 if the key does not exist, or if the comparison failed. */
export function writeKv(call: CliContext, write: KvWrite): Promise<number> {
  const { output, timeoutMs } = call;
  const { shard, key, api } = write;
  return withShard(call, shard, api, async (client, shardId) => {
    const answer = await client.propose(shardId, encodeKvCommand(commandOf(write)), { timeoutMs });
    const status = STATUS_TEXT[answer.value] ?? `unknown kv status ${answer.value}`;
    const done = answer.value === KvStatus.Ok;
    const extra = extraOf(write, answer);
    if (output.json) output.object({ shardId, key, status, index: answer.index, ...extra });
    else if (done) output.line(status);
    else output.note(`${status}${extra.value === undefined ? "" : `: the value is ${extra.value}`}`);
    return done ? EXIT_CODES.ok : EXIT_CODES.failed;
  });
}

const STATUS_TEXT: Readonly<Record<number, string>> = {
  [KvStatus.Ok]: "ok",
  [KvStatus.NotFound]: "notFound",
  [KvStatus.CompareFailed]: "compareFailed",
  [KvStatus.Malformed]: "malformed",
  [KvStatus.TooBig]: "tooBig",
};

interface Extra {
  readonly length?: number;
  readonly value?: string;
}

function extraOf({ verb }: KvWrite, answer: { readonly value: number; readonly data: Uint8Array }): Extra {
  if (answer.data.length === 0) return {};
  if (verb === "append" && answer.value === KvStatus.Ok) return { length: decodeKvNumber(answer.data) };
  if (verb === "cas") return { value: new TextDecoder("utf-8", { ignoreBOM: true }).decode(answer.data) };
  return {};
}

/**
 * Reads the value from the command line or from a file. `--file -` means standard input. Throws
 * DL_ERR_INVALID_ARGUMENT.
 */
export function readValueArgument({ verb, value, file }: Pick<KvWrite, "verb" | "value" | "file">): Uint8Array {
  if (verb === "delete") return encodeKvText("");
  if ((value === undefined) === (file === undefined)) {
    throw invalidArgument(`${verb} needs a value, or --file PATH, and not both`);
  }
  if (file === undefined) return encodeKvText(value ?? "");
  try {
    // Using `process.stdin` would make a pipe non-blocking, and the read would fail if the writer is slow.
    return readFileSync(file === "-" ? 0 : file);
  } catch (error) {
    throw invalidArgument(`file: ${errorText(error)}`);
  }
}

function commandOf(write: KvWrite): KvCommand {
  const { verb, key, expect, absent } = write;
  const value = readValueArgument(write);
  const bytes = encodeKvText(key);
  if (bytes.length > 0xffff) throw invalidArgument(`the key is too long: ${bytes.length} bytes, at most 65535`);
  switch (verb) {
    case "delete":
      return { op: "delete", key: bytes };
    case "cas": {
      if ((expect === undefined) === !absent) {
        throw invalidArgument("cas needs --expect VALUE or --absent");
      }
      const expected = expect === undefined ? undefined : encodeKvText(expect);
      return { op: "compareAndSet", key: bytes, expected, value };
    }
    case "append":
      return { op: "append", key: bytes, value };
    default:
      return { op: "put", key: bytes, value };
  }
}
