/**
 * A block contains the log entries of one append, which all have the same term. It is encoded once, and passed
 * unchanged from the leader's memory through the network into every log and state machine.
 *
 * The header, as offset, type and name of each field. Integers are little-endian.
 *
 *   0 u32 crc of bytes [4, length)   4 u32 length      8 u8 version  9 u8 flags  10 u16 zero   12 u32 count
 *  16 u64 shardId   24 u64 first index   32 u64 term   40 u64 origin replicaId
 *  48 u32 origin incarnation   52 u32 zero   56 u64 base sequence   64 entries …
 *
 * Each entry, with optional fields in brackets (docs/internals/formats.md describes the types of entries):
 *
 *  u32 cmd length, u8 type, u8 flags, [u64 replicaId, u32 incarnation, u64 sequence] if entry flag 1,
 *  [8 bytes client id, u64 series id, u64 responded to] if entry flag 2, cmd
 *
 * Each entry has a request key, which identifies the proposal that it came from. With entry flag 1, the key is stored
 * in the entry. Otherwise it follows from the header: (origin replicaId, origin incarnation, base sequence + the
 * entry's position in the block). Some entries have only a placeholder key, for example a new leader's empty entry,
 * Metadata entries, and the config changes of a bootstrap or an automatic promotion.
 *
 * The header's flags and version tell what the block contains:
 * - Block flag 1: the block has a config change.
 * - Block flag 2: all entries except config changes are Metadata entries, as witnesses store them (see
 *   `buildWitnessBlockBody`). A block without this flag has no Metadata entries.
 * - Version 2: the entries are compressed (see compressed-block.ts).
 *
 * A block may be *clipped* to [first, last]: its bytes and their crc stay the same, but only the entries in that range
 * count. A BlockBody is a block that has no index and term yet.
 */
import { assert } from "../assert.js";
import { getU64, MalformedError, putU32, putU64, setU64, u32At, u64At } from "../codec/bytes.js";
import { type Crc32, crc32 } from "../codec/crc32.js";
import { Slab } from "../codec/slab.js";
import type { Index, RequestKey, ShardId, Term } from "../types/ids.js";
import {
  BLOCK_FLAGS_OFFSET,
  BLOCK_HEADER_BYTES,
  BLOCK_VERSION_COMPRESSED,
  BLOCK_VERSION_OFFSET,
  BLOCK_VERSION_UNCOMPRESSED,
  checkBlockFormat,
  ENTRY_HEADER_BYTES,
  EntryType,
  entryEndOffset,
  FLAG_BLOCK_CONFIG_CHANGE,
  FLAG_BLOCK_METADATA_ONLY,
  FLAG_ENTRY_REQUEST_KEY,
  FLAG_ENTRY_SESSION,
} from "./block-check.js";

export { BLOCK_BYTES_MAX, BLOCK_HEADER_BYTES, BLOCK_VERSION_UNCOMPRESSED, EntryType } from "./block-check.js";

const NO_COMMAND = new Uint8Array(0);
/** Up to this length a loop copies faster than `set`. */
const SHORT_COPY = 32;

/**
 * The client session of a command. `seriesId` is the command's sequence number in the session, and `respondedTo` is the
 * highest sequence number whose result the client has received.
 */
export interface EntrySession {
  /** 8 random bytes as 16 hexadecimal digits. */
  readonly clientId: string;
  readonly seriesId: number;
  readonly respondedTo: number;
}

/** A decoded entry. `cmd` is a view into the block. */
export interface Entry {
  readonly index: Index;
  readonly term: Term;
  readonly type: EntryType;
  readonly key: RequestKey;
  readonly session: EntrySession | undefined;
  readonly cmd: Uint8Array;
}

/** The encoded entries of a block that has no index and term yet. `sealBlock` turns it into an `EntryBlock`. */
export interface BlockBody {
  /**
   * The header, followed by the entries. Index, term, shard and crc in the header are still zero. `sealBlock` takes
   * ownership of these bytes, and fills in those fields.
   */
  readonly bytes: Uint8Array;
  readonly count: number;
  readonly hasConfigChange: boolean;
  /** The request key of the first entry, which identifies the proposal that it came from. */
  readonly firstKey: RequestKey;
}

/**
 * An immutable block of encoded entries with their indexes and term. It may be clipped, which means that only the
 * entries from `first` to `last` count.
 */
export class EntryBlock {
  readonly bytes: Uint8Array;
  readonly term: Term;
  readonly hasConfigChange: boolean;
  /** The index of the first entry in `bytes`, regardless of clipping. */
  readonly baseIndex: Index;
  /** The number of entries in `bytes`, regardless of clipping. */
  readonly baseCount: number;
  /** The index of the first entry that remains after clipping. */
  readonly first: Index;
  /** The index of the last entry that remains after clipping. */
  readonly last: Index;

  // biome-ignore lint/complexity/useMaxParams: made for every block received; an options object would be garbage
  constructor(
    bytes: Uint8Array,
    term: Term,
    hasConfigChange: boolean,
    base: { readonly index: Index; readonly count: number },
    clip: { readonly first: Index; readonly last: Index },
  ) {
    this.bytes = bytes;
    this.term = term;
    this.hasConfigChange = hasConfigChange;
    this.baseIndex = base.index;
    this.baseCount = base.count;
    this.first = clip.first;
    this.last = clip.last;
  }

  get count(): number {
    return this.last - this.first + 1;
  }

  /**
   * True if the block has the form that witnesses store, in which only config changes keep their content. See
   * `buildWitnessBlockBody`.
   */
  get isMetadata(): boolean {
    return ((this.bytes[BLOCK_FLAGS_OFFSET] ?? 0) & FLAG_BLOCK_METADATA_ONLY) !== 0;
  }

  /** True if the entries must be expanded before they can be read: see compressed-block.ts. */
  get isCompressed(): boolean {
    return this.bytes[BLOCK_VERSION_OFFSET] === BLOCK_VERSION_COMPRESSED;
  }

  /**
   * Returns a block with the same bytes, restricted to the entries in [first, last]. At least one entry must remain.
   */
  clip(first: Index, last: Index): EntryBlock {
    const lo = Math.max(first, this.first);
    const hi = Math.min(last, this.last);
    assert(lo <= hi, "clip leaves no entry");
    if (lo === this.first && hi === this.last) return this;
    const base = { index: this.baseIndex, count: this.baseCount };
    return new EntryBlock(this.bytes, this.term, this.hasConfigChange, base, { first: lo, last: hi });
  }
}

/** Encodes log entries into a `BlockBody`, a block without index and term. It can be reused after `finish`. */
export class BlockBuilder {
  #bytes = new Uint8Array(1024);
  #view = new DataView(this.#bytes.buffer);
  readonly #slab = new Slab();
  #length = BLOCK_HEADER_BYTES;
  #count = 0;
  #hasConfigChange = false;
  #firstKey: RequestKey = { replicaId: 0, incarnation: 0, sequence: 0 };

  get count(): number {
    return this.#count;
  }

  get byteLength(): number {
    return this.#length;
  }

  add(type: EntryType, key: RequestKey, cmd: Uint8Array, session?: EntrySession): void {
    if (this.#count === 0) this.#firstKey = key;
    const base = this.#firstKey;
    const implicit =
      key.replicaId === base.replicaId &&
      key.incarnation === base.incarnation &&
      key.sequence === base.sequence + this.#count;
    this.#append(type, implicit ? undefined : key, cmd, session);
  }

  /**
   * Like `add`, but the entry's key is implied: it is the first entry's key, with the entry's position added to the
   * sequence number. For example, if the first entry has the sequence number 7, the third entry has 9.
   */
  addNext(type: EntryType, cmd: Uint8Array, session?: EntrySession): void {
    assert(this.#count > 0, "the first entry of a block has a key");
    this.#append(type, undefined, cmd, session);
  }

  /** `key` is undefined if it can be derived from the block's header, and so is not stored. */
  #append(type: EntryType, key: RequestKey | undefined, cmd: Uint8Array, session: EntrySession | undefined): void {
    this.#grow(ENTRY_HEADER_BYTES + 44 + cmd.length);
    const view = this.#view;
    const bytes = this.#bytes;
    let at = this.#length;
    view.setUint32(at, cmd.length, true);
    bytes[at + 4] = type;
    bytes[at + 5] = (key === undefined ? 0 : FLAG_ENTRY_REQUEST_KEY) | (session === undefined ? 0 : FLAG_ENTRY_SESSION);
    at += ENTRY_HEADER_BYTES;
    if (key !== undefined) {
      setU64(view, at, key.replicaId);
      view.setUint32(at + 8, key.incarnation, true);
      setU64(view, at + 12, key.sequence);
      at += 20;
    }
    if (session !== undefined) {
      setHex8(view, at, session.clientId);
      setU64(view, at + 8, session.seriesId);
      setU64(view, at + 16, session.respondedTo);
      at += 24;
    }
    if (cmd.length > SHORT_COPY) bytes.set(cmd, at);
    else for (let i = 0; i < cmd.length; i++) bytes[at + i] = cmd[i] as number;
    this.#length = at + cmd.length;
    this.#count += 1;
    if (type === EntryType.ConfigChange) this.#hasConfigChange = true;
  }

  /** Returns a body with a copy of the encoded entries, and resets the builder. */
  finish(): BlockBody {
    assert(this.#count > 0, "a block has at least one entry");
    const view = this.#view;
    view.setUint32(4, this.#length, true);
    view.setUint8(8, BLOCK_VERSION_UNCOMPRESSED);
    view.setUint8(BLOCK_FLAGS_OFFSET, this.#hasConfigChange ? FLAG_BLOCK_CONFIG_CHANGE : 0);
    view.setUint32(12, this.#count, true);
    setU64(view, 40, this.#firstKey.replicaId);
    view.setUint32(48, this.#firstKey.incarnation, true);
    setU64(view, 56, this.#firstKey.sequence);
    const body: BlockBody = {
      bytes: this.#slab.copy(this.#bytes.subarray(0, this.#length)),
      count: this.#count,
      hasConfigChange: this.#hasConfigChange,
      firstKey: this.#firstKey,
    };
    this.#length = BLOCK_HEADER_BYTES;
    this.#count = 0;
    this.#hasConfigChange = false;
    return body;
  }

  #grow(extra: number): void {
    const need = this.#length + extra;
    if (need <= this.#bytes.length) return;
    const next = new Uint8Array(Math.max(need, this.#bytes.length * 2));
    next.set(this.#bytes.subarray(0, this.#length));
    this.#bytes = next;
    this.#view = new DataView(next.buffer);
  }
}

/** Returns a `BlockBody` (a block without index and term) that has one entry. */
export function buildSingleEntryBlockBody(
  type: EntryType,
  key: RequestKey,
  cmd: Uint8Array,
  session?: EntrySession,
): BlockBody {
  const builder = new BlockBuilder();
  builder.add(type, key, cmd, session);
  return builder.finish();
}

/**
 * Returns the form of `block` that a witness stores. The result covers all entries of the block, even if the block is
 * clipped. Config changes keep their content and request key, and every other entry becomes a Metadata entry without
 * its command, request key and session. The caller must pass the result to `sealBlock`, with `block.baseIndex` and the
 * block's term.
 */
export function buildWitnessBlockBody(block: EntryBlock): BlockBody {
  const builder = new BlockBuilder();
  const { bytes, term, hasConfigChange, baseIndex: index, baseCount: count } = block;
  const whole = new EntryBlock(
    bytes,
    term,
    hasConfigChange,
    { index, count },
    { first: index, last: index + count - 1 },
  );
  const addMetadata = (): void =>
    builder.add(EntryType.Metadata, { replicaId: 0, incarnation: 0, sequence: builder.count }, NO_COMMAND);
  if (block.isCompressed) {
    // Compressed blocks have no config changes.
    for (let i = 0; i < count; i++) addMetadata();
  } else {
    for (const { type, key, cmd } of entriesOf(whole)) {
      if (type === EntryType.ConfigChange) builder.add(type, key, cmd);
      else addMetadata();
    }
  }
  const body = builder.finish();
  const view = new DataView(body.bytes.buffer, body.bytes.byteOffset, body.bytes.byteLength);
  view.setUint8(BLOCK_FLAGS_OFFSET, view.getUint8(BLOCK_FLAGS_OFFSET) | FLAG_BLOCK_METADATA_ONLY);
  return body;
}

/**
 * Turns a body into a block by writing the shard id, index, term and checksum into its header. The block takes
 * ownership of the body's bytes.
 */
export function sealBlock(
  body: BlockBody,
  at: { readonly shardId: ShardId; readonly firstIndex: Index; readonly term: Term },
  crc: Crc32 = crc32,
): EntryBlock {
  const { bytes } = body;
  putU64(bytes, 16, at.shardId);
  putU64(bytes, 24, at.firstIndex);
  putU64(bytes, 32, at.term);
  putU32(bytes, 0, crc(bytes.subarray(4)));
  const base = { index: at.firstIndex, count: body.count };
  const clip = { first: at.firstIndex, last: at.firstIndex + body.count - 1 };
  return new EntryBlock(bytes, at.term, body.hasConfigChange, base, clip);
}

/**
 * Verifies a block from a peer or a disk: format, checksum, and that it belongs to `shardId`. Visits every entry once,
 * so that later readers need no bounds checks. Throws MalformedError.
 */
export function parseBlock(bytes: Uint8Array, shardId: ShardId, crc: Crc32 = crc32): EntryBlock {
  const header = checkBlockFormat(bytes);
  if (u32At(bytes, 0) !== crc(bytes.subarray(4))) throw new MalformedError("block checksum does not match");
  if (u64At(bytes, 16) !== shardId) throw new MalformedError(`block of shard ${u64At(bytes, 16)}, expected ${shardId}`);
  const firstIndex = u64At(bytes, 24);
  const term = u64At(bytes, 32);
  if (firstIndex < 1 || term < 1) throw new MalformedError("block without index or term");
  checkOrigin(bytes);
  const base = { index: firstIndex, count: header.count };
  const clip = { first: firstIndex, last: firstIndex + header.count - 1 };
  return new EntryBlock(bytes, term, header.hasConfigChange, base, clip);
}

/** Validates a body of proposals that another replica has forwarded. Throws MalformedError. */
export function parseForwardedBlockBody(bytes: Uint8Array): BlockBody {
  const header = checkBlockFormat(bytes);
  if (header.isMetadata) throw new MalformedError("metadata cannot be proposed");
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
  const firstKey = { replicaId: getU64(view, 40), incarnation: view.getUint32(48, true), sequence: getU64(view, 56) };
  return { bytes, count: header.count, hasConfigChange: header.hasConfigChange, firstKey };
}

/**
 * Validates the header's origin replica id and base sequence. EntryCursor derives the entries' request keys from these
 * fields, and must not throw. So they are decoded once here, which throws if they are invalid.
 */
function checkOrigin(bytes: Uint8Array): void {
  u64At(bytes, 40);
  u64At(bytes, 56);
}

/**
 * Reads the entries of a block's clipped range, in order. The block must come from `parseBlock` or `sealBlock`, and
 * must not be compressed. Not a generator, for speed: every replica runs it for every entry.
 */
export class EntryCursor {
  readonly #block: EntryBlock;
  readonly #view: DataView;
  /** Caches `bytes.buffer` of the block, because that getter is too slow to call for each entry. */
  readonly #buffer: ArrayBufferLike;
  /** Caches `bytes.byteOffset` of the block, because that getter is too slow to call for each entry. */
  readonly #offset: number;
  /**
   * The request key of the first entry. The keys of later entries are derived from it, unless they are stored
   * explicitly.
   */
  readonly #origin: RequestKey;
  #index: Index;
  #at = BLOCK_HEADER_BYTES;

  constructor(block: EntryBlock) {
    assert(!block.isCompressed, "entries of a compressed block");
    const { bytes, baseIndex, first } = block;
    this.#buffer = bytes.buffer;
    this.#offset = bytes.byteOffset;
    const view = new DataView(this.#buffer, this.#offset, bytes.length);
    this.#block = block;
    this.#view = view;
    this.#origin = { replicaId: getU64(view, 40), incarnation: view.getUint32(48, true), sequence: getU64(view, 56) };
    this.#index = first;
    for (let index = baseIndex; index < first; index++) this.#at = entryEndOffset(view, this.#at);
  }

  /** Returns undefined after the last entry. */
  next(): Entry | undefined {
    const block = this.#block;
    const index = this.#index;
    if (index > block.last) return undefined;
    const view = this.#view;
    const start = this.#at;
    const length = view.getUint32(start, true);
    this.#index = index + 1;
    const flags = view.getUint8(start + 5);
    let at = start + ENTRY_HEADER_BYTES;
    const key = new BlankKey();
    if (flags & FLAG_ENTRY_REQUEST_KEY) {
      key.replicaId = getU64(view, at);
      key.incarnation = view.getUint32(at + 8, true);
      key.sequence = getU64(view, at + 12);
      at += 20;
    } else {
      key.replicaId = this.#origin.replicaId;
      key.incarnation = this.#origin.incarnation;
      key.sequence = this.#origin.sequence + index - block.baseIndex;
    }
    let session: EntrySession | undefined;
    if (flags & FLAG_ENTRY_SESSION) {
      session = { clientId: getHex8(view, at), seriesId: getU64(view, at + 8), respondedTo: getU64(view, at + 16) };
      at += 24;
    }
    const entry = new BlankEntry();
    entry.index = index;
    entry.term = block.term;
    entry.type = view.getUint8(start + 4) as EntryType;
    entry.key = key;
    entry.session = session;
    // Creating the view directly takes half the time of `subarray`.
    entry.cmd = new Uint8Array(this.#buffer, this.#offset + at, length);
    this.#at = at + length;
    return entry;
  }
}

/**
 * Returns a constructor whose instances are empty plain objects, with `Object.prototype` as their prototype. The caller
 * sets all fields. A class would not do, because state machines must get their entries as plain objects.
 *
 * An object literal would be worse than this constructor, with or without fields:
 * - For a literal with fields, V8 may decide to allocate all objects of that literal in the old generation, which
 *   nearly doubles the memory of a busy host.
 * - An empty literal has inline space for only four fields, whereas V8 learns how many fields a constructor's objects
 *   need.
 */
function blankOf<T>(): new () => { -readonly [Field in keyof T]: T[Field] } {
  function Blank(): void {}
  Blank.prototype = Object.prototype;
  return Blank as never;
}

const BlankKey = blankOf<RequestKey>();
const BlankEntry = blankOf<Entry>();

/** The entries that an EntryCursor reads, as an iterable. */
export function* entriesOf(block: EntryBlock): Generator<Entry> {
  const cursor = new EntryCursor(block);
  for (let entry = cursor.next(); entry !== undefined; entry = cursor.next()) yield entry;
}

/**
 * Returns the sequence number in the request key of the first entry in the block's bytes, even if the block is clipped
 * to start at a later entry.
 */
export function firstRequestSequence({ bytes }: EntryBlock): number {
  return u64At(bytes, 56);
}

function setHex8(view: DataView, at: number, hex: string): void {
  view.setUint32(at, Number.parseInt(hex.slice(0, 8), 16), false);
  view.setUint32(at + 4, Number.parseInt(hex.slice(8, 16), 16), false);
}

const HEX_OF_BYTE = Array.from({ length: 256 }, (_, byte) => byte.toString(16).padStart(2, "0"));

/**
 * Reads eight bytes as hexadecimal digits. It uses a table, because `toString(16)` of a large number takes longer than
 * decoding the rest of the entry.
 */
function getHex8(view: DataView, at: number): string {
  let hex = "";
  for (let i = at; i < at + 8; i++) hex += HEX_OF_BYTE[view.getUint8(i)];
  return hex;
}
