/**
 * Reads a snapshot file from a stream of chunks of any size and verifies header, blocks, their order, and trailer.
 * Needs memory for one chunk, and for one block or the session area.
 *
 * Invariants: a payload is returned only after the checksum of its block is verified; `end` accepts only a complete
 * file. Bytes after the end are an error, unless they are the external files that follow in the same stream (`rest`).
 * Errors are OpErrors with the given code; they name the file and the offset of the damaged part.
 */
import { MalformedError } from "../../shared/codec/bytes.js";
import type { Crc32 } from "../../shared/codec/crc32.js";
import { errorText, isOpError, OpError } from "../../shared/errors.js";
import { uncompress } from "./snappy.js";
import { decodeFileListBlock, type ExternalSnapshotFile, FILE_LIST_BLOCK_BYTES_MAX } from "./snapshot-files.js";
import {
  chainBlockCrc,
  decodeSnapshotHeader,
  decodeSnapshotTrailer,
  FILE_LIST_BLOCK_FLAG,
  SNAPSHOT_BLOCK_HEADER_BYTES,
  SNAPSHOT_BLOCK_PAYLOAD_BYTES_MAX,
  SNAPSHOT_HEADER_PREFIX_BYTES,
  SNAPSHOT_PAYLOAD_PLAIN,
  SNAPSHOT_PAYLOAD_SNAPPY,
  SNAPSHOT_TRAILER_BYTES,
  type SnapshotHeader,
  snapshotHeaderLength,
} from "./snapshot-format.js";

/** Options of a `SnapshotParser`: how it reports errors, and the callbacks for the parts before the payload. */
export interface SnapshotParserOptions {
  readonly crc32: Crc32;
  /** Name of the file in error messages. */
  readonly file: string;
  /** DL_ERR_LOGDB_CORRUPT for a stored file, DL_ERR_MALFORMED for a file that a peer sends. */
  readonly code: "DL_ERR_LOGDB_CORRUPT" | "DL_ERR_MALFORMED";
  /** Called once, before any payload. The callback throws to refuse the snapshot. */
  readonly onHeader?: (header: SnapshotHeader) => void;
  /** Called with the verified session area, before any payload. Not called if the file has no session area. */
  readonly onSessions?: (sessions: Uint8Array) => void;
  /** Set it if the payloads are not kept. All blocks then share one buffer, so a later block overwrites a payload. */
  readonly sharesBuffer?: boolean;
}

type State = "prefix" | "header" | "sessions" | "blockHeader" | "block" | "files" | "trailer" | "done";

/** Parses and verifies a snapshot file, which is fed to it in chunks of any size. */
export class SnapshotParser {
  readonly #options: SnapshotParserOptions;
  #state: State = "prefix";
  /**
   * The buffer for the part of the file that is being read, such as the header or a block. Its length is the number of
   * bytes that the part needs, and `#have` is the number received so far.
   */
  #part = new Uint8Array(SNAPSHOT_HEADER_PREFIX_BYTES);
  #have = 0;
  #sharedBlock = new Uint8Array(0);
  /** Offset in the file at which the current part begins. */
  #partOffset = 0;
  #blockCount = 0;
  #payloadBytes = 0;
  #blocksCrc = 0;
  /** Checksum of the session area, from the header. */
  #sessionsCrc = 0;
  #isCompressed = false;
  #hasFiles = false;
  #files: readonly ExternalSnapshotFile[] = [];
  #rest: Uint8Array = new Uint8Array(0);

  constructor(options: SnapshotParserOptions) {
    this.#options = options;
  }

  /** True after header and session area are read. */
  get headRead(): boolean {
    return !["prefix", "header", "sessions"].includes(this.#state);
  }

  /** True after the whole file is read. */
  get done(): boolean {
    return this.#state === "done";
  }

  /** A chunk of at most this size completes at most one block. */
  get missingBytes(): number {
    return this.#part.length - this.#have || Number.POSITIVE_INFINITY;
  }

  /** The external files that the snapshot lists. The list is complete once `done` is true. */
  get files(): readonly ExternalSnapshotFile[] {
    return this.#files;
  }

  /**
   * The part of the last chunk that lies after the end of the snapshot file. These bytes belong to the external files.
   */
  get rest(): Uint8Array {
    return this.#rest;
  }

  /** Takes the next bytes of the file and returns the payloads of the blocks that they complete. */
  feed(chunk: Uint8Array): Uint8Array[] {
    const payloads: Uint8Array[] = [];
    let at = 0;
    while (at < chunk.length) {
      if (this.#state === "done") {
        if (this.#files.length === 0) throw this.#error("bytes after the trailer");
        this.#rest = chunk.subarray(at);
        return payloads;
      }
      const taken = chunk.subarray(at, at + this.#part.length - this.#have);
      this.#part.set(taken, this.#have);
      this.#have += taken.length;
      at += taken.length;
      if (this.#have < this.#part.length) break;
      const payload = this.#complete();
      if (payload !== undefined) payloads.push(payload);
    }
    return payloads;
  }

  /** Must be called at the end of the file. Throws if the file is incomplete. */
  end(): void {
    if (this.#state === "done") return;
    throw this.#error(`the file ends within its ${this.#state}, ${this.#have} of ${this.#part.length} bytes are there`);
  }

  #complete(): Uint8Array | undefined {
    try {
      switch (this.#state) {
        case "prefix":
          this.#grow("header", snapshotHeaderLength(this.#part));
          return undefined;
        case "header": {
          const head = decodeSnapshotHeader(this.#part, this.#options.crc32);
          this.#options.onHeader?.(head.header);
          this.#sessionsCrc = head.sessionsCrc;
          this.#isCompressed = head.header.compression === "snappy";
          this.#hasFiles = head.header.hasFiles === true;
          if (head.sessionBytes > 0) this.#next("sessions", head.sessionBytes);
          else this.#next("blockHeader", SNAPSHOT_BLOCK_HEADER_BYTES);
          return undefined;
        }
        case "sessions":
          if (this.#options.crc32(this.#part) !== this.#sessionsCrc) {
            throw new MalformedError("checksum of the session area does not match");
          }
          this.#options.onSessions?.(this.#part);
          this.#next("blockHeader", SNAPSHOT_BLOCK_HEADER_BYTES);
          return undefined;
        case "blockHeader":
          this.#blockHeader();
          return undefined;
        case "block":
          return this.#block();
        case "files":
          this.#files = decodeFileListBlock(this.#checkedBlock());
          this.#next("blockHeader", SNAPSHOT_BLOCK_HEADER_BYTES);
          return undefined;
        default:
          this.#trailer();
          return undefined;
      }
    } catch (error) {
      throw isOpError(error) || !(error instanceof MalformedError) ? error : this.#error(errorText(error));
    }
  }

  #blockHeader(): void {
    const length = this.#u32(4);
    if (length === 0) {
      this.#grow("trailer", SNAPSHOT_TRAILER_BYTES);
      return;
    }
    const isList = length >= FILE_LIST_BLOCK_FLAG;
    if (this.#files.length > 0 || (isList && !this.#hasFiles))
      throw new MalformedError(`unexpected block of ${length} bytes`);
    const bytes = isList ? length - FILE_LIST_BLOCK_FLAG : length;
    const form = this.#isCompressed ? 1 : 0;
    const max = isList ? FILE_LIST_BLOCK_BYTES_MAX : SNAPSHOT_BLOCK_PAYLOAD_BYTES_MAX + form;
    if (bytes > max) throw new MalformedError(`oversized block of ${bytes} bytes`);
    if (this.#u32(8) !== this.#blockCount) {
      throw new MalformedError(`block ${this.#u32(8)}, expected block ${this.#blockCount}`);
    }
    this.#grow(isList ? "files" : "block", SNAPSHOT_BLOCK_HEADER_BYTES + bytes);
  }

  #block(): Uint8Array {
    const stored = this.#checkedBlock();
    const payload = this.#isCompressed ? plainOf(stored) : stored;
    this.#payloadBytes += payload.length;
    this.#next("blockHeader", SNAPSHOT_BLOCK_HEADER_BYTES);
    return payload;
  }

  /** Verifies the complete block and returns its payload as stored. */
  #checkedBlock(): Uint8Array {
    const { crc32 } = this.#options;
    const crc = crc32(this.#part.subarray(4));
    if (crc !== this.#u32(0)) throw new MalformedError(`checksum of block ${this.#blockCount} does not match`);
    const payload = this.#part.subarray(SNAPSHOT_BLOCK_HEADER_BYTES);
    this.#blocksCrc = chainBlockCrc(this.#blocksCrc, crc, crc32);
    this.#blockCount += 1;
    return payload;
  }

  #trailer(): void {
    const trailer = decodeSnapshotTrailer(this.#part, this.#options.crc32);
    if (
      trailer.blockCount !== this.#blockCount ||
      trailer.payloadBytes !== this.#payloadBytes ||
      trailer.blocksCrc !== this.#blocksCrc
    ) {
      throw new MalformedError("blocks do not match the trailer");
    }
    if (this.#hasFiles && this.#files.length === 0) throw new MalformedError("the list of external files is missing");
    this.#next("done", 0);
  }

  /** Enlarges the buffer of the current part to `length`, once its first bytes have revealed how long the part is. */
  #grow(state: State, length: number): void {
    const isShared = state === "block" && this.#options.sharesBuffer === true;
    if (isShared && this.#sharedBlock.length < length) this.#sharedBlock = new Uint8Array(length);
    const part = isShared ? this.#sharedBlock.subarray(0, length) : new Uint8Array(Math.max(length, this.#have));
    part.set(this.#part.subarray(0, this.#have));
    this.#part = part;
    this.#state = state;
  }

  #next(state: State, length: number): void {
    this.#partOffset += this.#part.length;
    this.#part = new Uint8Array(length);
    this.#have = 0;
    this.#state = state;
  }

  #u32(at: number): number {
    return new DataView(this.#part.buffer).getUint32(at, true);
  }

  #error(what: string): OpError {
    return new OpError(this.#options.code, `${this.#options.file} at offset ${this.#partOffset}: ${what}`);
  }
}

function plainOf(stored: Uint8Array): Uint8Array {
  const form = stored[0];
  const payload = stored.subarray(1);
  if (form === SNAPSHOT_PAYLOAD_SNAPPY) return uncompress(payload, SNAPSHOT_BLOCK_PAYLOAD_BYTES_MAX);
  if (form === SNAPSHOT_PAYLOAD_PLAIN) return payload;
  throw new MalformedError(`unknown payload encoding ${form}`);
}
