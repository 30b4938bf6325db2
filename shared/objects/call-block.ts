/**
 * The packed encoding of object calls and their answers. The calls that a client makes to one shard at about the same
 * time are sent as one block, so that neither side needs a Protobuf message per call. Their common fields are in the
 * block's header (ObjectBlockRequest in proto/objects.proto). The field types varint, text and bytes are encoded as in
 * value.ts.
 *
 * A call consists of:
 * - the method number (varint). Methods are numbered from 0 in the order of their first use in the block.
 * - only at a method's first use: the object type (text) and the method name (text)
 * - the object's key (text)
 * - the arguments (bytes)
 * - the `number` of the call id (varint), or 0 if the call has no id
 * - only if the call has an id: the deadline `latestMs` (varint)
 *
 * An answer consists of:
 * - the position of its call in the block (varint)
 * - the log index (varint)
 * - the refusal (text), or "" if the call returned normally
 * - the value (bytes)
 */
import { MalformedError } from "../codec/bytes.js";
import { LIMITS } from "../limits.js";
import { isSafeUint, type ShardId } from "../types/ids.js";
import { isShardOperationCall, type ObjectAnswer, type ObjectCall, stripOnBehalfTypePrefix } from "./port.js";
import { ValueReader, ValueWriter } from "./value.js";

/**
 * A call is sent separately if its arguments have more bytes than this. So is an answer with more bytes than this.
 * Packing such a call or answer into a block would only add a copy.
 */
export const PACKABLE_PAYLOAD_BYTES_MAX = 1024;
/** Usual size of a call or an answer, to size the buffer. */
const USUAL_BYTES = 32;

/** The common fields of the calls of a block. */
export interface CallBlockHeader {
  readonly shardId: ShardId;
  readonly client: string;
  readonly confirmed: number;
  readonly caller: string | undefined;
  readonly needsSchema: boolean;
}

type MethodName = Pick<ObjectCall, "type" | "name">;

/**
 * True if the call can be sent in a block. False for:
 * - a call with large arguments
 * - a call whose id a block cannot represent exactly, such as an id with an `alias`
 * - a shard operation, or a call made on behalf of a user (see `ON_BEHALF_TYPE_PREFIX`), because these need a role or a
 *   field that a block does not carry
 */
export function isPackableCall(call: ObjectCall): boolean {
  const { id, type, args } = call;
  if (
    args.length > PACKABLE_PAYLOAD_BYTES_MAX ||
    isShardOperationCall(call) ||
    stripOnBehalfTypePrefix(type) !== undefined
  )
    return false;
  if (id === undefined) return true;
  return !id.alias && id.number > 0 && isSafeUint(id.number) && isSafeUint(id.latestMs) && isSafeUint(id.confirmed);
}

/** True if two calls for one shard can have the same header. */
export function canShareCallBlock(a: ObjectCall, b: ObjectCall): boolean {
  return a.id?.client === b.id?.client && a.caller === b.caller && a.needsSchema === b.needsSchema;
}

/** Writes the calls of one block. */
export class CallPacker {
  readonly #writer = new ValueWriter(Number.POSITIVE_INFINITY, 16 * USUAL_BYTES);
  readonly #methods: MethodName[] = [];
  /**
   * The highest `confirmed` among the added calls. `confirmed` is the call number up to which the client has received
   * its answers. The highest value is valid for all calls of the block, because a client never withdraws a
   * confirmation.
   */
  confirmed = 0;

  add(call: ObjectCall): void {
    const { key, args, id } = call;
    const w = this.#method(call).text(key).blob(args);
    if (id === undefined) w.varint(0);
    else {
      w.varint(id.number).varint(id.latestMs);
      this.confirmed = Math.max(this.confirmed, id.confirmed);
    }
  }

  #method({ type, name }: MethodName): ValueWriter {
    const methods = this.#methods;
    let number = 0;
    for (const known of methods) {
      if (known.name === name && known.type === type) return this.#writer.varint(number);
      number += 1;
    }
    methods.push({ type, name });
    return this.#writer.varint(number).text(type).text(name);
  }

  finish(): Uint8Array {
    return this.#writer.finish();
  }
}

/**
 * Decodes the calls of a block. Their arguments are views into `bytes`. Throws MalformedError for invalid bytes, or if
 * there are not exactly `count` calls.
 */
export function unpackCalls(header: CallBlockHeader, count: number, bytes: Uint8Array): ObjectCall[] {
  if (count < 1 || count > LIMITS.blockCallsMax) {
    throw new MalformedError(`a block has ${count} calls, expected 1 to ${LIMITS.blockCallsMax}`);
  }
  const { shardId, client, confirmed, caller, needsSchema } = header;
  const r = new ValueReader(bytes);
  const methods: MethodName[] = [];
  const calls: ObjectCall[] = [];
  while (calls.length < count) {
    const position = r.varint();
    if (position === methods.length) methods.push({ type: r.text(), name: r.text() });
    const method = methods[position];
    if (method === undefined) throw new MalformedError(`a call has method ${position} of ${methods.length}`);
    const key = r.text();
    const args = r.blob();
    const number = r.varint();
    const id = number === 0 ? undefined : { client, number, latestMs: r.varint(), confirmed, alias: "" };
    calls.push({ shardId, type: method.type, key, name: method.name, args, id, caller, needsSchema });
  }
  r.end();
  return calls;
}

/** Returns a writer that is sized for `count` typical answers. */
export function createAnswerWriter(count: number): ValueWriter {
  return new ValueWriter(Number.POSITIVE_INFINITY, count * USUAL_BYTES);
}

/** Appends an answer to `w`. `position` is the position of its call in the block. */
export function packAnswer(w: ValueWriter, position: number, { index, refusal = "", value }: ObjectAnswer): void {
  w.varint(position).varint(index).text(refusal).blob(value);
}

/**
 * Decodes the answers of a block, and calls `take` for each. The values are views into `bytes`. Throws MalformedError
 * for invalid bytes, possibly after some answers have been passed to `take`.
 */
export function unpackAnswers(
  bytes: Uint8Array,
  take: (position: number, index: number, refusal: string, value: Uint8Array) => void,
): void {
  const r = new ValueReader(bytes);
  while (!r.isAtEnd) take(r.varint(), r.varint(), r.text(), r.blob());
}
