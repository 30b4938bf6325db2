/**
 * Encodes a watched query of an object, and the query's answers, as bytes for the gRPC call `Watch`. Fields are listed
 * in order, each as its encoding (see value.ts) and its name:
 *
 *   query   text object type, text object key, text method name, bytes arguments, text caller, u8 origin
 *   answer  text refusal code, bytes value
 *
 * The refusal code is "" if the query returned normally. `origin` is one of:
 * - 1: the query is refused unless its arguments have schemas in `args` (`needsSchema`).
 * - 2: the query comes from a web server's own code (`isFromServer`).
 * - 0: neither applies.
 */

import { MalformedError } from "../codec/bytes.js";
import { invalidArgument } from "../input/arguments.js";
import { readObjectMessage, writeObjectMessage } from "./message.js";
import type { ObjectAnswer, ObjectCall } from "./port.js";
import { ValueReader, ValueWriter } from "./value.js";

type Query = Omit<ObjectCall, "shardId" | "id">;

const NEEDS_SCHEMA = 1;
const FROM_SERVER = 2;

export function encodeWatchQuery(query: Query): Uint8Array {
  const { caller = "", needsSchema = false, isFromServer = false } = query;
  const origin = needsSchema ? NEEDS_SCHEMA : isFromServer ? FROM_SERVER : 0;
  return writeObjectMessage(new ValueWriter(), query).text(caller).u8(origin).finish();
}

/** Decodes a watched query. Throws DL_ERR_INVALID_ARGUMENT if the bytes are not a query of an object. */
export function decodeWatchQuery(bytes: Uint8Array): Query {
  const r = new ValueReader(bytes);
  try {
    const [message, caller, origin] = [readObjectMessage(r), r.text() || undefined, r.u8()];
    return {
      ...message,
      caller,
      needsSchema: origin === NEEDS_SCHEMA,
      ...(origin === FROM_SERVER && { isFromServer: true }),
    };
  } catch (error) {
    throw error instanceof MalformedError
      ? invalidArgument("this shard holds objects: watch one of their queries")
      : error;
  }
}

export function encodeWatchAnswer({ refusal = "", value }: ObjectAnswer): Uint8Array {
  return new ValueWriter().text(refusal).blob(value).finish();
}

/** Decodes one answer to a watched query. Throws MalformedError. */
export function decodeWatchAnswer(bytes: unknown, index: number): ObjectAnswer {
  if (!(bytes instanceof Uint8Array)) throw new MalformedError("the answer to a watched query is missing");
  const r = new ValueReader(bytes);
  const [refusal, value] = [r.text(), r.blob()];
  return refusal === "" ? { value, index } : { value, refusal, index };
}
