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
import type { Access } from "../../../shared/access/index.js";
import { type MasterClient, ShardClient } from "../../../shared/client/index.js";
import { errorText, OpError } from "../../../shared/errors.js";
import { escapeControlChars } from "../common/escape.js";
import { EXIT_CODES } from "../common/failure.js";
import type { Output } from "../common/output.js";
import { createShardRouter, findLiveHost } from "../common/route.js";
import { parseCountArgument } from "../common/words.js";

export interface KvFlags {
  readonly api?: string;
  readonly stale?: boolean;
  readonly expect?: string;
  readonly absent?: boolean;
  readonly file?: string;
  readonly raw?: boolean;
}

/** The parsed arguments of one `drumline kv` command that reads or writes a single key. */
export interface KvCall {
  readonly verb: "put" | "get" | "delete" | "cas" | "append";
  readonly shard: string;
  readonly key: string;
  /** Undefined if the value comes from the file given by --file. */
  readonly value: string | undefined;
  readonly flags: KvFlags;
  readonly access: Access;
  readonly timeoutMs: number;
}

/** Runs one read or write. Resolves to the exit code: 1 if the key does not exist, or if the comparison failed. */
export async function runKv(output: Output, admin: MasterClient, call: KvCall): Promise<number> {
  const { api } = call.flags;
  const route = api === undefined ? createShardRouter(admin) : () => Promise.resolve([api]);
  const client = new ShardClient(route, call.access);
  try {
    const shardId = await shardOf(admin, call);
    if (api === undefined) client.expectDeployment((await admin.status()).deploymentId);
    if (call.verb !== "get") return await write(output, client, shardId, call);
    const near = call.flags.stale === true ? (api ?? (await findLiveHost({ ...call, admin }, shardId))) : undefined;
    return await get(output, client, { shardId, call, near });
  } finally {
    client.close();
  }
}

export interface KvListFlags {
  readonly api?: string;
  readonly first?: string;
  readonly limit?: string;
  readonly keys?: boolean;
}

/** The parsed arguments of `drumline kv list`. */
export interface KvListCall {
  readonly shard: string;
  readonly prefix: string;
  readonly flags: KvListFlags;
  readonly access: Access;
  readonly timeoutMs: number;
}

/** Prints key-value pairs in the byte order of their keys. Without --limit, reads all pairs, page by page. */
export async function listKv(output: Output, admin: MasterClient, call: KvListCall): Promise<void> {
  const { shard, prefix, flags, timeoutMs } = call;
  const limit = flags.limit === undefined ? Number.POSITIVE_INFINITY : parseCountArgument("limit", flags.limit);
  if (limit === 0) throw new OpError("DL_ERR_INVALID_ARGUMENT", "limit is 0, expected at least 1");
  const client = new ShardClient(
    flags.api === undefined ? createShardRouter(admin) : () => Promise.resolve([flags.api ?? ""]),
    call.access,
  );
  try {
    const shardId = await shardOf(admin, { shard, flags });
    if (flags.api === undefined) client.expectDeployment((await admin.status()).deploymentId);
    const page = { prefix, first: flags.first ?? "", limit: Math.min(limit, PAGE_KEYS), timeoutMs };
    let left = limit;
    for await (const { key, value } of new KvClient(client, shardId).entries(page)) {
      if (output.json) output.object({ ...keyFields(key), ...(flags.keys === true ? {} : kvValueToJsonFields(value)) });
      else output.line(flags.keys === true ? shownText(key) : `${shownText(key)}\t${shownText(value)}`);
      left -= 1;
      if (left <= 0) return;
    }
  } finally {
    client.close();
  }
}

const PAGE_KEYS = 1_000;

function keyFields(key: Uint8Array): { readonly key: string | null; readonly keyBase64?: string } {
  const { value, valueBase64 } = kvValueToJsonFields(key);
  return { key: value, ...(valueBase64 === undefined ? {} : { keyBase64: valueBase64 }) };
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
async function shardOf(
  admin: MasterClient,
  { shard, flags }: { readonly shard: string; readonly flags: { readonly api?: string } },
): Promise<number> {
  if (flags.api !== undefined) {
    if (/^\d{1,15}$/.test(shard)) return Number(shard);
    const what = `shard is ${JSON.stringify(shard)}, expected its id: names are known to masters only`;
    throw new OpError("DL_ERR_INVALID_ARGUMENT", what);
  }
  const { shardId, app } = await admin.shard(shard);
  if (APPS.includes(app)) return shardId;
  throw new OpError("DL_ERR_INVALID_ARGUMENT", `shard ${shardId} runs the app ${app}, expected ${APPS.join(" or ")}`);
}

interface Get {
  readonly shardId: number;
  readonly call: KvCall;
  /**
   * With --stale, the API address of the host whose replica answers the read. If undefined, the read is linearizable.
   */
  readonly near: string | undefined;
}

async function get(output: Output, client: ShardClient, { shardId, call, near }: Get): Promise<number> {
  const { key, timeoutMs } = call;
  const query = encodeKvQuery({ op: "get", key: encodeKvText(key) });
  const bytes = await (near === undefined
    ? client.read(shardId, query, { timeoutMs })
    : client.host(near).read(shardId, query, { timeoutMs, stale: true }));
  const answer = bytes === undefined ? undefined : decodeKvAnswer(bytes);
  const value = answer?.found === true ? answer.bytes : undefined;
  if (output.json) output.object({ shardId, key, found: value !== undefined, ...kvValueToJsonFields(value) });
  else if (value === undefined) output.note(`key ${key} is not there`);
  else output.bytes(value, call.flags.raw === true ? "" : "\n");
  return value === undefined ? EXIT_CODES.failed : EXIT_CODES.ok;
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

async function write(output: Output, client: ShardClient, shardId: number, call: KvCall): Promise<number> {
  const { key, timeoutMs } = call;
  const answer = await client.propose(shardId, encodeKvCommand(commandOf(call)), { timeoutMs });
  const status = STATUS_TEXT[answer.value] ?? `unknown kv status ${answer.value}`;
  const done = answer.value === KvStatus.Ok;
  const extra = extraOf(call, answer);
  if (output.json) output.object({ shardId, key, status, index: answer.index, ...extra });
  else if (done) output.line(status);
  else output.note(`${status}${extra.value === undefined ? "" : `: the value is ${extra.value}`}`);
  return done ? EXIT_CODES.ok : EXIT_CODES.failed;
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

function extraOf({ verb }: KvCall, answer: { readonly value: number; readonly data: Uint8Array }): Extra {
  if (answer.data.length === 0) return {};
  if (verb === "append" && answer.value === KvStatus.Ok) return { length: decodeKvNumber(answer.data) };
  if (verb === "cas") return { value: new TextDecoder("utf-8", { ignoreBOM: true }).decode(answer.data) };
  return {};
}

/**
 * Reads the value from the command line or from a file. `--file -` means standard input. Throws
 * DL_ERR_INVALID_ARGUMENT.
 */
export function readValueArgument({ verb, value, flags }: Pick<KvCall, "verb" | "value" | "flags">): Uint8Array {
  if (verb === "delete") return encodeKvText("");
  if ((value === undefined) === (flags.file === undefined)) {
    throw new OpError("DL_ERR_INVALID_ARGUMENT", `${verb} needs a value, or --file PATH, and not both`);
  }
  if (flags.file === undefined) return encodeKvText(value ?? "");
  try {
    // Using `process.stdin` would make a pipe non-blocking, and the read would fail if the writer is slow.
    return readFileSync(flags.file === "-" ? 0 : flags.file);
  } catch (error) {
    throw new OpError("DL_ERR_INVALID_ARGUMENT", `file: ${errorText(error)}`);
  }
}

function commandOf(call: KvCall): KvCommand {
  const { verb, key, flags } = call;
  const value = readValueArgument(call);
  const bytes = encodeKvText(key);
  if (bytes.length > 0xffff)
    throw new OpError("DL_ERR_INVALID_ARGUMENT", `the key is too long: ${bytes.length} bytes, at most 65535`);
  switch (verb) {
    case "delete":
      return { op: "delete", key: bytes };
    case "cas": {
      if ((flags.expect === undefined) === (flags.absent !== true)) {
        throw new OpError("DL_ERR_INVALID_ARGUMENT", "cas needs --expect VALUE or --absent");
      }
      const expected = flags.expect === undefined ? undefined : encodeKvText(flags.expect);
      return { op: "compareAndSet", key: bytes, expected, value };
    }
    case "append":
      return { op: "append", key: bytes, value };
    default:
      return { op: "put", key: bytes, value };
  }
}
