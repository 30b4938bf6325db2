/** Calls the app kv with the inputs and outputs of the models in test/kit/linearizability, through any kind of client. */
import {
  decodeKvAnswer,
  decodeKvNumber,
  encodeKvCommand,
  encodeKvQuery,
  encodeKvText,
  type KvCommand,
  KvStatus,
} from "../../../nodehost/apps/index.js";
import type { ProposeAnswer } from "../../../shared/client/index.js";
import type { KvInput, KvOutput } from "../../kit/linearizability/models.js";

export interface Asked {
  readonly key: string;
  readonly input: KvInput;
}

/** The two calls of a client, with shard and timeout already set. */
export interface KvCaller {
  read(query: Uint8Array): Promise<Uint8Array | undefined>;
  propose(command: Uint8Array): Promise<Pick<ProposeAnswer, "value" | "data">>;
}

/** Rejects with the error of the client. */
export async function askKv({ key, input }: Asked, caller: KvCaller): Promise<KvOutput> {
  if (input.op === "get") {
    const data = await caller.read(encodeKvQuery({ op: "get", key: encodeKvText(key) }));
    const { found, bytes } = decodeKvAnswer(data ?? new Uint8Array(1));
    return { op: "get", value: found ? text(bytes) : null };
  }
  const { value: status, data } = await caller.propose(encodeKvCommand(commandOf(key, input)));
  switch (input.op) {
    case "put":
      expectStatus(status, KvStatus.Ok);
      return { op: "put" };
    case "delete":
      expectStatus(status, KvStatus.Ok, KvStatus.NotFound);
      return { op: "delete", found: status === KvStatus.Ok };
    case "append":
      expectStatus(status, KvStatus.Ok);
      return { op: "append", length: decodeKvNumber(data) };
    default:
      expectStatus(status, KvStatus.Ok, KvStatus.CompareFailed);
      if (status === KvStatus.Ok) return { op: "cas", done: true };
      // These tests write no empty values, so no data means that the key did not exist.
      return { op: "cas", done: false, actual: data.length === 0 ? null : text(data) };
  }
}

/** Records the value that the key had at the time of the answer, for the next compare-and-set. */
export function remember(seen: Map<string, string | null>, { key, input }: Asked, output: KvOutput): void {
  if (output.op === "get") seen.set(key, output.value);
  else if (output.op === "cas" && !output.done && output.actual !== undefined) seen.set(key, output.actual);
  else if (output.op === "delete") seen.set(key, null);
  else if ("value" in input && input.op !== "append") seen.set(key, input.value);
}

function commandOf(name: string, input: Exclude<KvInput, { op: "get" }>): KvCommand {
  const key = encodeKvText(name);
  switch (input.op) {
    case "delete":
      return { op: "delete", key };
    case "cas": {
      const expected = input.expected === null ? undefined : encodeKvText(input.expected);
      return { op: "compareAndSet", key, expected, value: encodeKvText(input.value) };
    }
    default:
      return { op: input.op, key, value: encodeKvText(input.value) };
  }
}

function expectStatus(status: number, ...expected: readonly number[]): void {
  if (!expected.includes(status)) throw new Error(`kv answered status ${status}`);
}

function text(bytes: Uint8Array): string {
  return new TextDecoder().decode(bytes);
}
