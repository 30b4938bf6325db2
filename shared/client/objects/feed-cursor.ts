/**
 * The cursor of the change feed. Readers store it, so every later version must read this form.
 *
 * A cursor is the base64url encoding of:
 * - u8 version (1);
 * - varint count, and the texts of the object types that the reader follows (count 0: all types);
 * - varint count of shards, and for each shard its first slot as a varint and the bytes of the position in that shard;
 * - varint CRC-32 of all the above.
 */
import { crc32 } from "node:zlib";
import { MalformedError } from "../../codec/bytes.js";
import { OpError } from "../../errors.js";
import { invalidArgument } from "../../input/arguments.js";
import { describeWithoutContent } from "../../objects/order.js";
import { ValueReader, ValueWriter } from "../../objects/value.js";

const VERSION = 1;

/**
 * The reader's position in each shard's change log. The map is keyed by the shard's first slot (the start of its range
 * of key hashes) instead of the shard id, so that after a split the child shards find their parent's position.
 */
export type FeedPositions = Map<number, Uint8Array>;

type Types = readonly string[] | undefined;

/**
 * Encodes a cursor: the string that a reader of the change feed stores. The cursor contains the reader's positions and
 * the object types that the reader follows.
 */
export function encodeFeedCursor(positions: FeedPositions, types: Types = []): string {
  const w = new ValueWriter().u8(VERSION).varint(types.length);
  for (const type of types) w.text(type);
  w.varint(positions.size);
  for (const [firstSlot, position] of positions) w.varint(firstSlot).blob(position);
  return Buffer.from(w.varint(crc32(w.since(0))).finish()).toString("base64url");
}

/**
 * Returns the positions in a cursor. Throws DL_ERR_INVALID_ARGUMENT for an invalid cursor. Throws DL_ERR_CURSOR_EXPIRED
 * if `wanted` includes an object type that the cursor did not follow, because the cursor has skipped that type's
 * changes.
 */
export function decodeFeedCursor(cursor: unknown, wanted: Types): FeedPositions {
  const { types, positions } = (typeof cursor === "string" && read(Buffer.from(cursor.trim(), "base64url"))) || {};
  if (types === undefined || positions === undefined) {
    throw invalidArgument(
      `after of changes is ${describeWithoutContent(cursor)}, expected the whole cursor of a batch, or undefined`,
    );
  }
  if (types.length === 0 || wanted?.every((type) => types.includes(type))) return positions;
  throw new OpError(
    "DL_ERR_CURSOR_EXPIRED",
    `it has followed only ${types.join(" and ")}, and now more types are wanted`,
  );
}

function read(bytes: Uint8Array): { types?: string[]; positions?: FeedPositions } {
  const r = new ValueReader(bytes);
  try {
    if (r.u8() !== VERSION) return {};
    const [types, positions] = [r.items(() => r.text()), new Map(r.items(() => [r.varint(), r.blob()]))];
    return crc32(bytes.subarray(0, r.offset)) === r.varint() && r.isAtEnd ? { types, positions } : {};
  } catch (error) {
    if (error instanceof MalformedError) return {};
    throw error;
  }
}
