/**
 * Sends one snapshot on a link: the header, then chunks of at most the maximum chunk size, then the end frame. Then
 * waits for the receiver's status.
 *
 * Invariants: the sender waits for one thing at a time (next chunk, space in the link, status), and every wait ends
 * immediately if the stream fails, is aborted, or the receiver answers early. The source's iterator is always closed.
 */
import type { Env, TimerHandle } from "../../shared/env/env.js";
import { errorText, isOpError, OpError } from "../../shared/errors.js";
import { FrameKind } from "./frame.js";
import type { TransportLimits } from "./limits.js";
import type { SnapshotHeader, SnapshotRange } from "./port.js";
import {
  decodeSnapshotResumeOffsetFrame,
  decodeSnapshotStatusFrame,
  encodeSnapshotChunkFrame,
  encodeSnapshotEndFrame,
  encodeSnapshotHeaderFrame,
} from "./snapshot-codec.js";
import type { StreamLink } from "./snapshot-receiver.js";

/** The options of a `SnapshotSender`, with the snapshot's header and the source of its bytes. */
export interface SnapshotSenderOptions {
  readonly env: Env;
  readonly limits: TransportLimits;
  readonly header: SnapshotHeader;
  readonly chunks: AsyncIterable<Uint8Array> | SnapshotRange;
  readonly signal: AbortSignal | undefined;
}

/** Sends one snapshot to another host, and waits until that host has stored it. */
export class SnapshotSender {
  readonly #options: SnapshotSenderOptions;
  #link: StreamLink | undefined;
  #stored = false;
  #failure: OpError | undefined;
  /** Ends the current wait. */
  #interrupt: (() => void) | undefined;
  #opened: (() => void) | undefined;
  #drained: (() => void) | undefined;
  #onResume: ((offset: number) => void) | undefined;
  #timer: TimerHandle | undefined;
  #sentBytes = 0;
  #crcOfAll = 0;

  constructor(options: SnapshotSenderOptions) {
    this.#options = options;
  }

  /** Called when both sides have accepted the link. */
  opened(link: StreamLink): void {
    this.#link = link;
    this.#opened?.();
  }

  frame(kind: number, frame: Uint8Array): void {
    if (kind === FrameKind.SnapshotStatus) {
      const error = decodeSnapshotStatusFrame(frame);
      if (error !== undefined) this.fail(error);
      else this.#succeed();
    } else if (kind === FrameKind.SnapshotResume) {
      this.#resumeAt(decodeSnapshotResumeOffsetFrame(frame));
    } else if (this.#timer !== undefined) {
      this.#watch();
    }
  }

  #resumeAt(offset: number): void {
    const { header } = this.#options;
    if (offset > header.snapshot.sizeBytes || (offset > 0 && this.#onResume === undefined)) {
      this.fail(new OpError("DL_ERR_MALFORMED", `the receiver asked to resume at the invalid offset ${offset}`));
    }
    this.#onResume?.(offset);
    this.#onResume = undefined;
  }

  drained(): void {
    this.#drained?.();
  }

  /** Ends the stream with this error. Only the first error counts. */
  fail(error: OpError): void {
    if (this.#stored) return;
    this.#failure ??= error;
    this.#interrupt?.();
  }

  #succeed(): void {
    if (this.#failure !== undefined) return;
    this.#stored = true;
    this.#interrupt?.();
  }

  /** Resolves when the receiver has stored the snapshot. Rejects with an OpError. */
  async run(): Promise<void> {
    const { signal, chunks } = this.#options;
    const abort = () => this.fail(new OpError("DL_ERR_CANCELED", "the snapshot stream was aborted"));
    signal?.addEventListener("abort", abort, { once: true });
    if (signal?.aborted === true) abort();
    let source = Symbol.asyncIterator in chunks ? chunks[Symbol.asyncIterator]() : undefined;
    try {
      await this.#begin();
      if (!(Symbol.asyncIterator in chunks)) source = chunks.from(await this.#offset())[Symbol.asyncIterator]();
      if (source !== undefined) await this.#stream(source);
    } finally {
      this.#timer?.cancel();
      signal?.removeEventListener("abort", abort);
      this.#link?.abandon();
      // Not awaited: the source may hang.
      void Promise.resolve(source?.return?.()).catch(() => {});
    }
    if (this.#failure !== undefined) throw this.#failure;
  }

  /** Waits until the link is open, then sends the header. */
  async #begin(): Promise<void> {
    if (this.#link === undefined) {
      await this.#wait(
        new Promise<void>((resolve) => {
          this.#opened = resolve;
        }),
      );
    }
    const { env, header } = this.#options;
    await this.#write(() => encodeSnapshotHeaderFrame(header, env.crc32));
  }

  /** Waits for the offset at which the receiver wants the first chunk to begin. */
  async #offset(): Promise<number> {
    if (this.#over || this.#options.header.snapshot.sizeBytes === 0) return 0;
    const resumeOffset = new Promise<number>((resolve) => {
      this.#onResume = resolve;
    });
    this.#watch();
    const offset = (await this.#wait(resumeOffset)) ?? 0;
    this.#timer?.cancel();
    this.#timer = undefined;
    this.#sentBytes = offset;
    return offset;
  }

  async #stream(source: AsyncIterator<Uint8Array>): Promise<void> {
    const { env } = this.#options;
    while (!this.#over) {
      const next = await this.#next(source);
      if (next === undefined) break;
      await this.#chunk(next);
    }
    await this.#write(() => encodeSnapshotEndFrame(this.#sentBytes, this.#crcOfAll, env.crc32));
    if (this.#over) return;
    this.#watch();
    await this.#wait(new Promise<void>(() => {}));
  }

  get #over(): boolean {
    return this.#stored || this.#failure !== undefined;
  }

  /** Resolves with `promise`, or with undefined as soon as the stream is over. */
  #wait<T>(promise: Promise<T>): Promise<T | undefined> {
    if (this.#over) return Promise.resolve(undefined);
    return new Promise<T | undefined>((resolve) => {
      this.#interrupt = () => resolve(undefined);
      promise.then(resolve, (error: unknown) => {
        this.fail(
          isOpError(error)
            ? error
            : new OpError("DL_ERR_ABORTED", `the snapshot's source failed: ${errorText(error)}`, { cause: error }),
        );
      });
    });
  }

  async #next(source: AsyncIterator<Uint8Array>): Promise<Uint8Array | undefined> {
    const result = await this.#wait(source.next());
    return result === undefined || result.done === true ? undefined : result.value;
  }

  async #chunk(bytes: Uint8Array): Promise<void> {
    const { env, limits } = this.#options;
    for (let at = 0; at < bytes.length && !this.#over; at += limits.snapshotChunkBytes) {
      const piece = bytes.subarray(at, at + limits.snapshotChunkBytes);
      const offset = this.#sentBytes;
      await this.#write(() => encodeSnapshotChunkFrame(offset, piece, env.crc32));
      this.#sentBytes += piece.length;
      this.#crcOfAll = env.crc32(piece, this.#crcOfAll);
    }
  }

  async #write(encode: () => Uint8Array): Promise<void> {
    const link = this.#link;
    if (this.#over || link === undefined) return;
    if (link.write(encode())) return;
    this.#watch();
    await this.#wait(
      new Promise<void>((resolve) => {
        this.#drained = resolve;
      }),
    );
    this.#timer?.cancel();
    this.#timer = undefined;
  }

  /** Restarts the timer that breaks the stream if the receiver makes no progress. */
  #watch(): void {
    const { env, limits } = this.#options;
    this.#timer?.cancel();
    this.#timer = env.timers.after(limits.snapshotStallMs, () => {
      this.fail(new OpError("DL_ERR_UNREACHABLE", `the receiver made no progress for ${limits.snapshotStallMs} ms`));
    });
  }
}
