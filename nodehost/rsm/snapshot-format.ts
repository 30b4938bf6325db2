/**
 * The snapshot file, versions 1 to 6, little-endian:
 *
 *   header   8 "DLSNAPSH"   u32 version   u32 header length (whole)   u32 flags   u32 zero
 *            u32 meta length, meta (as in log records; size 0 and directory "" because the file does not know them)
 *            u32 session area length (version 1: 0)
 *            u32 crc of the session area (only in versions 2 and 3, and from version 4 if that length is not 0)
 *            u64 machine index (only in version 3, and from version 4 with flag 2)
 *            u64 index of the seal, or 0 (from version 5)
 *            the state of the last split (only in version 6; see split.ts)
 *            u32 crc of all before it
 *   sessions from version 2: the session area, as session-table.ts writes it
 *   block    u32 crc of all after it   u32 payload length (1 … 262144)   u32 ordinal (0, 1, …)   payload
 *   files    from version 4, with flag 8: one more block with the list of external files (see snapshot-files.ts); 0x80000000
 *            is added to its length
 *   trailer  u32 crc of all after it   u32 0   u32 block count   u64 payload bytes   u32 crc of the block crcs, chained
 *            8 "DLSNPEND", and nothing after it
 *
 * Flags (2, 4 and 8 exist from version 4 on, 16 from version 5):
 *   1  There is no payload, because the on-disk state machine has the state.
 *   2  The snapshot is of an on-disk state machine.
 *   4  Each payload begins with a u8 (0 plain, 1 snappy), and the trailer counts the uncompressed size.
 *   8  The snapshot has external files.
 *  16  The shard is on standby (seal.ts).
 *
 * The writer uses the lowest version that can express the content, so that older readers refuse only files that they
 * would misread: 1 without sessions, 2 with sessions, 3 for an on-disk state machine, 4 for compression or external
 * files, 5 for a shard that is sealed or on standby, 6 for a shard that the replica layer has split.
 *
 * The header is written before an in-memory state machine saves its state, so it is not yet known whether there will be
 * external files. If the state machine adds files, a header of version 1 or 2 is overwritten in place with one of
 * version 4. The two headers must therefore have the same length, which is why version 4 omits the crc of an empty
 * session area.
 *
 * Ordinals and the chained checksum detect moved, missing and repeated blocks.
 */
import { ByteReader, ByteWriter, MalformedError } from "../../shared/codec/bytes.js";
import type { Crc32 } from "../../shared/codec/crc32.js";
import { OpError } from "../../shared/errors.js";
import { readSnapshotMeta, writeSnapshotMeta } from "../../shared/raft/membership-codec.js";
import type { SnapshotMeta } from "../../shared/raft/message.js";
import type { Index } from "../../shared/types/ids.js";
import type { Compression } from "../../shared/types/replica-config.js";
import type { SealState } from "./seal.js";
import { SPLIT_FORMAT, SplitState } from "./split.js";

/** The newest format version of snapshot files that this release can read. */
export const SNAPSHOT_FORMAT_VERSION_MAX = 6;
const VERSION_WITHOUT_SESSIONS = 1;
const VERSION_WITH_SESSIONS = 2;
const VERSION_ON_DISK = 3;
const VERSION_WITH_FLAGS = 4;
const VERSION_WITH_SEAL = 5;
const VERSION_WITH_SPLIT = 6;
const FLAG_SHRUNK = 1;
const FLAG_ON_DISK = 2;
const FLAG_COMPRESSED = 4;
const FLAG_FILES = 8;
const FLAG_STANDBY = 16;
/** Values of the first byte of each payload in a file with FLAG_COMPRESSED. */
export const SNAPSHOT_PAYLOAD_PLAIN = 0;
export const SNAPSHOT_PAYLOAD_SNAPPY = 1;
/** Added to a block's length field to mark it as the block that lists the external files. */
export const FILE_LIST_BLOCK_FLAG = 0x8000_0000;
export const SNAPSHOT_BLOCK_PAYLOAD_BYTES_MAX = 256 * 1024;
export const SNAPSHOT_BLOCK_HEADER_BYTES = 12;
export const SNAPSHOT_TRAILER_BYTES = 32;
/**
 * Size of the start of a snapshot file: the magic, the version and the header length. A reader reads these three fields
 * first, to learn how much more to read.
 */
export const SNAPSHOT_HEADER_PREFIX_BYTES = 16;
const SNAPSHOT_HEADER_BYTES_MAX = 16 * 1024 * 1024;
/** Maximum size of the encoded sessions in a snapshot. It exceeds the largest table that shared/limits.ts allows. */
export const SNAPSHOT_SESSIONS_BYTES_MAX = 16 * 1024 * 1024;

const MAGIC = new TextEncoder().encode("DLSNAPSH");
const END_MAGIC = new TextEncoder().encode("DLSNPEND");

/** Additional content of the snapshot of an on-disk state machine. */
export interface OnDiskSnapshotInfo {
  /**
   * Index of the last entry that was given to the state machine. This index is below the snapshot's index if the later
   * entries have no command for the state machine, as with no-ops.
   */
  readonly machineIndex: Index;
  /** True if the file has no payload, because the state machine durably contains all entries up to `machineIndex`. */
  readonly shrunk: boolean;
}

/** The header of a snapshot file. */
export interface SnapshotHeader extends Omit<SnapshotMeta, "sizeBytes" | "directory"> {
  /** Set only in the snapshot of an on-disk state machine. */
  readonly disk?: OnDiskSnapshotInfo | undefined;
  /** Default "none". */
  readonly compression?: Compression | undefined;
  /** The snapshot has external files. Default false. */
  readonly hasFiles?: boolean | undefined;
  /** Set only if the shard is sealed, is on standby, or has taken part in a split. */
  readonly seal?: SealState | undefined;
}

/** A decoded header, together with the size and checksum of the session area that follows the header. */
export interface DecodedSnapshotHeader {
  readonly header: SnapshotHeader;
  /** 0 if there is no session area. */
  readonly sessionBytes: number;
  readonly sessionsCrc: number;
}

/** The lowest format version that can store this header and session area. */
function snapshotVersionOf(header: SnapshotHeader, sessionBytes: number): number {
  if (header.seal !== undefined) return header.seal.split === undefined ? VERSION_WITH_SEAL : VERSION_WITH_SPLIT;
  if (header.compression === "snappy" || header.hasFiles === true) return VERSION_WITH_FLAGS;
  if (header.disk !== undefined) return VERSION_ON_DISK;
  return sessionBytes === 0 ? VERSION_WITHOUT_SESSIONS : VERSION_WITH_SESSIONS;
}

/** Encodes the header of a snapshot file. `sessions` is the encoded session table that will follow; it may be empty. */
export function encodeSnapshotHeader(header: SnapshotHeader, sessions: Uint8Array, crc32: Crc32): Uint8Array {
  const { disk } = header;
  const version = snapshotVersionOf(header, sessions.length);
  const meta = new ByteWriter(256);
  writeSnapshotMeta(meta, { ...header, sizeBytes: 0, directory: "" });
  const w = new ByteWriter(meta.length + 64).bytes(MAGIC).u32(version).u32(0);
  w.u32(flagsOf(header, version)).u32(0);
  w.blob(meta.view()).u32(sessions.length);
  if (hasSessionsCrc(version, sessions.length)) w.u32(crc32(sessions));
  if (disk !== undefined) w.u64(disk.machineIndex);
  if (header.seal !== undefined) w.u64(header.seal.sealedAt);
  if (header.seal?.split !== undefined) SplitState.write(w, header.seal.split, SPLIT_FORMAT);
  w.patchU32(12, w.length + 4);
  return w.u32(crc32(w.view())).finish();
}

function flagsOf({ disk, compression, hasFiles, seal }: SnapshotHeader, version: number): number {
  const shrunk = disk?.shrunk === true ? FLAG_SHRUNK : 0;
  if (version < VERSION_WITH_FLAGS) return shrunk;
  const onDisk = disk === undefined ? 0 : FLAG_ON_DISK;
  const content = (compression === "snappy" ? FLAG_COMPRESSED : 0) | (hasFiles === true ? FLAG_FILES : 0);
  return shrunk | onDisk | content | (seal?.isStandby === true ? FLAG_STANDBY : 0);
}

function hasSessionsCrc(version: number, sessionBytes: number): boolean {
  return version >= VERSION_WITH_FLAGS ? sessionBytes > 0 : version > VERSION_WITHOUT_SESSIONS;
}

/**
 * Reads the header's length from the first SNAPSHOT_HEADER_PREFIX_BYTES of a file. Throws MalformedError, or
 * DL_ERR_VERSION if the file's format is newer than this release supports.
 */
export function snapshotHeaderLength(prefix: Uint8Array): number {
  const r = new ByteReader(prefix);
  if (!equal(r.bytes(MAGIC.length), MAGIC)) throw new MalformedError("this is not a snapshot file");
  const version = r.u32();
  if (version > SNAPSHOT_FORMAT_VERSION_MAX) {
    throw new OpError("DL_ERR_VERSION", `snapshot version ${version}, expected at most ${SNAPSHOT_FORMAT_VERSION_MAX}`);
  }
  if (version < 1) throw new MalformedError(`invalid snapshot version ${version}`);
  const length = r.u32();
  if (length < SNAPSHOT_HEADER_PREFIX_BYTES || length > SNAPSHOT_HEADER_BYTES_MAX) {
    throw new MalformedError(`snapshot header has an invalid length of ${length} bytes`);
  }
  return length;
}

/** Decodes the whole header. Throws MalformedError. */
export function decodeSnapshotHeader(bytes: Uint8Array, crc32: Crc32): DecodedSnapshotHeader {
  const body = bytes.length - 4;
  if (body < SNAPSHOT_HEADER_PREFIX_BYTES) throw new MalformedError(`snapshot header of ${bytes.length} bytes`);
  if (new ByteReader(bytes, body).u32() !== crc32(bytes.subarray(0, body))) {
    throw new MalformedError("snapshot header checksum does not match");
  }
  const version = new ByteReader(bytes, MAGIC.length).u32();
  const r = new ByteReader(bytes, SNAPSHOT_HEADER_PREFIX_BYTES, body);
  const flags = checkedFlags(version, r.u32());
  if (r.u32() !== 0) throw new MalformedError("a reserved field of the snapshot header is not zero");
  const metaReader = new ByteReader(r.blob());
  const { shardId, replicaId, index, term, membership } = readSnapshotMeta(metaReader);
  metaReader.end();
  const sessionBytes = r.u32();
  const sessionsMax = version === VERSION_WITHOUT_SESSIONS ? 0 : SNAPSHOT_SESSIONS_BYTES_MAX;
  if (sessionBytes > sessionsMax) {
    throw new MalformedError(`session area of ${sessionBytes} bytes, expected at most ${sessionsMax}`);
  }
  const sessionsCrc = hasSessionsCrc(version, sessionBytes) ? r.u32() : 0;
  const onDisk = version === VERSION_ON_DISK || (flags & FLAG_ON_DISK) !== 0;
  const disk = onDisk ? { machineIndex: r.u64(), shrunk: (flags & FLAG_SHRUNK) !== 0 } : undefined;
  const sealed =
    version >= VERSION_WITH_SEAL ? { sealedAt: r.u64(), isStandby: (flags & FLAG_STANDBY) !== 0 } : undefined;
  const seal =
    sealed && version === VERSION_WITH_SPLIT ? { ...sealed, split: SplitState.read(r, SPLIT_FORMAT) } : sealed;
  r.end();
  if (seal !== undefined && seal.sealedAt > index) {
    throw new MalformedError(`snapshot index ${index} is behind the index of its seal, ${seal.sealedAt}`);
  }
  if (disk !== undefined && disk.machineIndex > index) {
    throw new MalformedError(`snapshot index ${index} is behind its state machine's index ${disk.machineIndex}`);
  }
  const header = {
    ...{ shardId, replicaId, index, term, membership },
    ...(disk === undefined ? {} : { disk }),
    ...(seal === undefined ? {} : { seal }),
    ...((flags & FLAG_COMPRESSED) === 0 ? {} : { compression: "snappy" as const }),
    ...((flags & FLAG_FILES) === 0 ? {} : { hasFiles: true }),
  };
  return { header, sessionBytes, sessionsCrc };
}

const FLAGS_MAX_BY_VERSION: Readonly<Record<number, number>> = {
  [VERSION_ON_DISK]: FLAG_SHRUNK,
  [VERSION_WITH_FLAGS]: 2 * FLAG_FILES - 1,
  [VERSION_WITH_SEAL]: 2 * FLAG_STANDBY - 1,
  [VERSION_WITH_SPLIT]: 2 * FLAG_STANDBY - 1,
};

function checkedFlags(version: number, flags: number): number {
  const max = FLAGS_MAX_BY_VERSION[version] ?? 0;
  // FLAG_SHRUNK requires FLAG_ON_DISK: only an on-disk state machine keeps its state outside the snapshot file.
  const isOdd = version >= VERSION_WITH_FLAGS && (flags & FLAG_SHRUNK) !== 0 && (flags & FLAG_ON_DISK) === 0;
  if (flags > max || isOdd) throw new MalformedError(`snapshot header has invalid flags ${flags}`);
  return flags;
}

/**
 * Fills in the header of `block`, and returns the block's crc. The payload starts at offset
 * SNAPSHOT_BLOCK_HEADER_BYTES. `mark` is 0 or FILE_LIST_BLOCK_FLAG.
 */
export function sealSnapshotBlock(block: Uint8Array, ordinal: number, crc32: Crc32, mark = 0): number {
  const view = new DataView(block.buffer, block.byteOffset, block.byteLength);
  view.setUint32(4, block.length - SNAPSHOT_BLOCK_HEADER_BYTES + mark, true);
  view.setUint32(8, ordinal, true);
  const crc = crc32(block.subarray(4));
  view.setUint32(0, crc, true);
  return crc;
}

export interface SnapshotTrailer {
  readonly blockCount: number;
  readonly payloadBytes: number;
  /** A CRC over the CRCs of all blocks in their order, each taken as a u32. */
  readonly blocksCrc: number;
}

export function encodeSnapshotTrailer(trailer: SnapshotTrailer, crc32: Crc32): Uint8Array {
  const w = new ByteWriter(SNAPSHOT_TRAILER_BYTES).u32(0).u32(0);
  w.u32(trailer.blockCount).u64(trailer.payloadBytes).u32(trailer.blocksCrc).bytes(END_MAGIC);
  return w.patchU32(0, crc32(w.view().subarray(4))).finish();
}

/** Decodes the trailer of a snapshot file. Throws MalformedError. */
export function decodeSnapshotTrailer(bytes: Uint8Array, crc32: Crc32): SnapshotTrailer {
  const r = new ByteReader(bytes, 0, SNAPSHOT_TRAILER_BYTES);
  const crc = r.u32();
  if (crc !== crc32(bytes.subarray(4, SNAPSHOT_TRAILER_BYTES))) {
    throw new MalformedError("snapshot trailer checksum does not match");
  }
  if (r.u32() !== 0) throw new MalformedError("the length field of the snapshot trailer is not zero");
  const trailer = { blockCount: r.u32(), payloadBytes: r.u64(), blocksCrc: r.u32() };
  if (!equal(r.bytes(END_MAGIC.length), END_MAGIC)) throw new MalformedError("snapshot trailer has a wrong magic");
  return trailer;
}

/** Adds one block's checksum to `chained`, the running checksum over all block checksums, and returns the new value. */
export function chainBlockCrc(chained: number, blockCrc: number, crc32: Crc32): number {
  const bytes = new Uint8Array(4);
  new DataView(bytes.buffer).setUint32(0, blockCrc, true);
  return crc32(bytes, chained);
}

function equal(a: Uint8Array, b: Uint8Array): boolean {
  return a.length === b.length && a.every((byte, i) => byte === b[i]);
}
