/** Commands and queries of the app `kv`, for tests of `ShardClient.keyspace`. */
import { decodeKvAnswer, encodeKvCommand, encodeKvQuery, encodeKvText } from "../../nodehost/apps/index.js";
import type { ShardKeyspace } from "../../shared/client/index.js";
import { HANG_MS } from "./wait.js";

/** Unlike a put, an append shows how often it was applied. */
export function kvAppend(key: string, text: string): Uint8Array {
  return encodeKvCommand({ op: "append", key: encodeKvText(key), value: encodeKvText(text) });
}

export function kvGet(key: string): Uint8Array {
  return encodeKvQuery({ op: "get", key: encodeKvText(key) });
}

/** The value in the answer to `kvGet`; empty if the key does not exist. */
export function kvText(answer: Uint8Array | undefined): string {
  return Buffer.from(decodeKvAnswer(answer ?? Uint8Array.of(0)).bytes).toString();
}

export async function readText(keyspace: ShardKeyspace, key: string): Promise<string> {
  return kvText(await keyspace.read(key, kvGet(key), { timeoutMs: HANG_MS }));
}
