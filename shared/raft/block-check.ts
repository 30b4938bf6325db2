/**
 * Constants of the block layout (described in block.ts), and the validation of blocks that come from peers or from
 * disk. The validation visits every entry once, so that later readers need no bounds checks.
 */
import { getU64, MalformedError } from "../codec/bytes.js";

export const BLOCK_HEADER_BYTES = 64;
export const BLOCK_VERSION_UNCOMPRESSED = 1;
/** Version of a block with compressed entries. */
export const BLOCK_VERSION_COMPRESSED = 2;
export const BLOCK_VERSION_OFFSET = 8;
/** Offset of the header field in which a compressed block stores its uncompressed length. */
export const UNCOMPRESSED_LENGTH_OFFSET = 52;
/** Maximum size of a block, for builders and decoders. */
export const BLOCK_BYTES_MAX = 8 * 1024 * 1024;
export const ENTRY_HEADER_BYTES = 6;
/** A bit of a block's flags: the block contains a membership change. */
export const FLAG_BLOCK_CONFIG_CHANGE = 1;
/** A bit of a block's flags: its entries are of type `Metadata`, the placeholders that a witness stores. */
export const FLAG_BLOCK_METADATA_ONLY = 2;
export const BLOCK_FLAGS_OFFSET = 9;
/** A bit of an entry's flags: the entry has an explicit request key. */
export const FLAG_ENTRY_REQUEST_KEY = 1;
/** A bit of an entry's flags: the entry has the fields of a client session. */
export const FLAG_ENTRY_SESSION = 2;

/**
 * Kinds of log entries. `Noop` is an empty entry, used by a new leader or for a barrier, `Application` is a command,
 * `ConfigChange` is a membership change, and `Metadata` is the placeholder that a witness stores instead of a command.
 */
export const EntryType = { Noop: 0, Application: 1, ConfigChange: 2, Metadata: 3 } as const;
export type EntryType = (typeof EntryType)[keyof typeof EntryType];

/** What `checkBlockFormat` has learned about a valid block of log entries. `count` is the number of entries. */
export interface BlockSummary {
  readonly count: number;
  readonly hasConfigChange: boolean;
  readonly isMetadata: boolean;
}

/**
 * Checks header and entries. The entries of a compressed block are checked by uncompressBlock. Throws MalformedError.
 */
export function checkBlockFormat(bytes: Uint8Array): BlockSummary {
  if (bytes.length < BLOCK_HEADER_BYTES) throw new MalformedError(`truncated block of ${bytes.length} bytes`);
  if (bytes.length > BLOCK_BYTES_MAX)
    throw new MalformedError(`block of ${bytes.length} bytes, at most ${BLOCK_BYTES_MAX}`);
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
  if (view.getUint32(4, true) !== bytes.length) throw new MalformedError("block length does not match");
  const version = view.getUint8(BLOCK_VERSION_OFFSET);
  const count = view.getUint32(12, true);
  if (count === 0) throw new MalformedError("block without entries");
  const blockFlags = view.getUint8(BLOCK_FLAGS_OFFSET);
  if (version === BLOCK_VERSION_COMPRESSED) return checkCompressed(view, count, blockFlags);
  if (version !== BLOCK_VERSION_UNCOMPRESSED)
    throw new MalformedError(`block version ${version}, expected ${BLOCK_VERSION_UNCOMPRESSED}`);
  const isMetadata = (blockFlags & FLAG_BLOCK_METADATA_ONLY) !== 0;
  let at = BLOCK_HEADER_BYTES;
  let configChanges = 0;
  for (let i = 0; i < count; i++) {
    if (at + ENTRY_HEADER_BYTES > bytes.length) throw new MalformedError(`entry ${i} does not fit`);
    const type = view.getUint8(at + 4);
    if (type > EntryType.Metadata) throw new MalformedError(`entry ${i} has invalid type ${type}`);
    const next = entryEndOffset(view, at);
    if (next > bytes.length) throw new MalformedError(`entry ${i} does not fit`);
    if (type === EntryType.ConfigChange) configChanges += 1;
    else if (isMetadata !== (type === EntryType.Metadata))
      throw new MalformedError(`entry ${i} has invalid type ${type}`);
    else if (isMetadata) checkEmpty(view, at, i);
    if (view.getUint8(at + 5) !== 0) checkExplicit(view, at, i);
    at = next;
  }
  if (at !== bytes.length) throw new MalformedError("bytes after the last entry");
  const hasConfigChange = (blockFlags & FLAG_BLOCK_CONFIG_CHANGE) !== 0;
  if (hasConfigChange !== configChanges > 0) throw new MalformedError("config change flag does not match");
  return { count, hasConfigChange, isMetadata };
}

function checkCompressed(view: DataView, count: number, flags: number): BlockSummary {
  const plainBytes = view.getUint32(UNCOMPRESSED_LENGTH_OFFSET, true);
  if (plainBytes > BLOCK_BYTES_MAX || plainBytes < BLOCK_HEADER_BYTES + count * ENTRY_HEADER_BYTES) {
    throw new MalformedError(
      `compressed block of ${count} entries has an invalid decompressed size of ${plainBytes} bytes`,
    );
  }
  if (flags !== 0) throw new MalformedError(`compressed block with invalid flags ${flags}`);
  return { count, hasConfigChange: false, isMetadata: false };
}

/** A metadata entry only proves that the entry exists: it has no command and no session. */
function checkEmpty(view: DataView, at: number, ordinal: number): void {
  const isEmpty = view.getUint32(at, true) === 0 && (view.getUint8(at + 5) & FLAG_ENTRY_SESSION) === 0;
  if (!isEmpty) throw new MalformedError(`metadata entry ${ordinal} is not empty`);
}

/**
 * Validates the optional fields of an entry: its request key and its session. Decoding throws for an invalid integer,
 * and later readers must not throw. So the fields are decoded once here, and the values are discarded.
 */
function checkExplicit(view: DataView, at: number, ordinal: number): void {
  const flags = view.getUint8(at + 5);
  if (flags > (FLAG_ENTRY_REQUEST_KEY | FLAG_ENTRY_SESSION))
    throw new MalformedError(`entry ${ordinal} has invalid flags ${flags}`);
  let from = at + ENTRY_HEADER_BYTES;
  if (flags & FLAG_ENTRY_REQUEST_KEY) {
    getU64(view, from);
    getU64(view, from + 12);
    from += 20;
  }
  if (flags & FLAG_ENTRY_SESSION) {
    getU64(view, from + 8);
    getU64(view, from + 16);
  }
}

/** Offset of the end of the entry at `at`. */
export function entryEndOffset(view: DataView, at: number): number {
  const flags = view.getUint8(at + 5);
  const head = ENTRY_HEADER_BYTES + (flags & FLAG_ENTRY_REQUEST_KEY ? 20 : 0) + (flags & FLAG_ENTRY_SESSION ? 24 : 0);
  return at + head + view.getUint32(at, true);
}
