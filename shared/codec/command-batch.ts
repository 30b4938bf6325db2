/**
 * A command batch is one log entry that carries several commands, so that a session can deduplicate all of them with one
 * series id. Only the key-value apps understand it.
 *
 * A batch is the 8 bytes of `MAGIC`, and then for each command: u32 length, command.
 * The data of its result is for each command: u8 value, u8 data length, data.
 */
import type { Index, ShardId } from "../types/ids.js";
import { ByteReader, ByteWriter } from "./bytes.js";

/** The byte 5, which begins no single key-value command, and "KVBATCH". */
const MAGIC = Uint8Array.of(5, 0x4b, 0x56, 0x42, 0x41, 0x54, 0x43, 0x48);
const LENGTH_BYTES = 4;
const NO_DATA = new Uint8Array(0);

/** Marks a state machine that applies command batches. */
export const APPLIES_COMMAND_BATCHES = Symbol.for("drumline.appliesCommandBatches");
/** The key under which a ShardClient offers its `BatchingProposer`. */
export const BATCHING_PROPOSER = Symbol.for("drumline.batchingProposer");

/** The result of one command of a batch. `value` and the length of `data` each fit into a byte. */
export interface BatchedResult {
  readonly value: number;
  readonly data: Uint8Array;
  /** The log index of the batch. */
  readonly index: Index;
}

/** A command that may share a batch with others. */
export interface BatchedCommand {
  /** The proposer keeps these bytes, so they must not change. */
  readonly bytes: Uint8Array;
  /** How many commands this one counts as when a batch is filled. */
  readonly weight: number;
}

/** Proposes commands in order and in a session, as batches if the shard applies them. */
export interface BatchingProposer {
  /** The client's own `propose`. A client on which the application has replaced that method must not be bypassed. */
  readonly replaces: unknown;
  propose(
    shard: ShardId | string,
    command: BatchedCommand,
    options?: { readonly timeoutMs?: number; readonly signal?: AbortSignal },
  ): PromiseLike<BatchedResult>;
}

export function encodeCommandBatch(commands: readonly Uint8Array[]): Uint8Array {
  const w = new ByteWriter(commands.reduce((sum, { length }) => sum + LENGTH_BYTES + length, MAGIC.length));
  w.bytes(MAGIC);
  for (const command of commands) w.blob(command);
  return w.finish();
}

/** Returns views into `bytes`, or undefined if the bytes are not a valid batch. Never throws. */
export function decodeCommandBatch(bytes: Uint8Array): Uint8Array[] | undefined {
  if (bytes[0] !== MAGIC[0] || MAGIC.some((byte, at) => bytes[at] !== byte)) return undefined;
  const commands: Uint8Array[] = [];
  for (const r = new ByteReader(bytes, MAGIC.length); r.remaining > 0;) {
    const length = r.remaining < LENGTH_BYTES ? Number.POSITIVE_INFINITY : r.u32();
    if (length > r.remaining) return undefined;
    commands.push(r.bytes(length));
  }
  return commands;
}

export function encodeBatchedResults(results: readonly { value: number; data?: Uint8Array | undefined }[]): Uint8Array {
  const w = new ByteWriter(2 * results.length);
  for (const { value, data } of results) {
    w.u8(value).u8(data?.length ?? 0);
    if (data !== undefined) w.bytes(data);
  }
  return w.finish();
}

/** Decodes the answer to the batch at `index`. Throws MalformedError unless its data holds exactly `count` results. */
export function decodeBatchedResults({ data, index }: Omit<BatchedResult, "value">, count: number): BatchedResult[] {
  const r = new ByteReader(data);
  const results: BatchedResult[] = [];
  while (results.length < count) {
    const [value, length] = [r.u8(), r.u8()];
    results.push({ value, data: length === 0 ? NO_DATA : r.bytes(length), index });
  }
  r.end();
  return results;
}
