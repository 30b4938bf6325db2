/**
 * Receives one snapshot on an accepted connection (the link). The receiver verifies the header, offsets, checksum and
 * total size, and passes the chunks to the handler, which is the `store` option. It then tells the sender whether the
 * handler succeeded. The link is paused while the handler has unread chunks.
 *
 * Invariants:
 * - The `done` option is called exactly once. If the handler was called, `done` waits until the handler has settled.
 * - The stream counts against the limit of incoming snapshots until `done` is called.
 * - If the link breaks before the handler has read the whole snapshot, the handler's loop over the chunks throws.
 */
import { MalformedError } from "../../shared/codec/bytes.js";
import type { Env, TimerHandle } from "../../shared/env/env.js";
import { OpError } from "../../shared/errors.js";
import { FrameKind } from "./frame.js";
import { encodeEmptyFrame, toErrorForPeer } from "./hello.js";
import type { TransportLimits } from "./limits.js";
import type { SnapshotChunks, SnapshotHeader } from "./port.js";
import {
  decodeSnapshotChunkFrame,
  decodeSnapshotEndFrame,
  decodeSnapshotHeaderFrame,
  encodeSnapshotResumeOffsetFrame,
  encodeSnapshotStatusFrame,
} from "./snapshot-codec.js";
import { SnapshotInbox } from "./snapshot-inbox.js";

/** The connection of a snapshot stream, real or simulated. */
export interface StreamLink {
  /** Returns false if the caller must wait for `drained` before writing more. */
  write(bytes: Uint8Array): boolean;
  pause(): void;
  resume(): void;
  /** Sends the last bytes, and closes when the peer has had time to read them. */
  finish(bytes: Uint8Array): void;
  /** Closes immediately. The caller gets no further events. */
  abandon(): void;
}

/** The options of a `SnapshotReceiver`. `store` saves the snapshot, and `done` is called once, when the stream ends. */
export interface SnapshotReceiverOptions {
  readonly env: Env;
  readonly limits: TransportLimits;
  readonly link: StreamLink;
  readonly store: (header: SnapshotHeader, chunks: SnapshotChunks) => Promise<void>;
  readonly done: (stored: boolean) => void;
}

/** Receives one snapshot from another host, verifies it, and tells the sender whether it was stored. */
export class SnapshotReceiver {
  readonly #options: SnapshotReceiverOptions;
  readonly #inbox: SnapshotInbox;
  #state: "header" | "chunks" | "ended" | "over" = "header";
  #receivedBytes = 0;
  /**
   * True while the sender waits to be told the offset at which to begin. That offset is above 0 if an interrupted
   * transfer is resumed.
   */
  #owesResumeOffset = false;
  #crcOfAll = 0;
  #timer: TimerHandle | undefined;

  constructor(options: SnapshotReceiverOptions) {
    this.#options = options;
    this.#inbox = new SnapshotInbox(() => this.#wanted());
    this.#watch();
  }

  /**
   * Handles one received frame of the snapshot stream. Throws MalformedError, after which the caller must break the
   * link and call `closed`.
   */
  frame(kind: number, frame: Uint8Array): void {
    if (kind === FrameKind.SnapshotHeader && this.#state === "header") {
      this.#start(decodeSnapshotHeaderFrame(frame));
    } else if (kind === FrameKind.SnapshotChunk && this.#state === "chunks") {
      this.#chunk(frame);
    } else if (kind === FrameKind.SnapshotEnd && this.#state === "chunks") {
      this.#end(frame);
    } else if (this.#state !== "over") {
      throw new MalformedError(`frame of kind ${kind} in a snapshot stream`);
    }
  }

  /** Call it when the link is closed. */
  closed(error: OpError): void {
    this.#timer?.cancel();
    if (this.#state === "over") return;
    const started = this.#state !== "header";
    this.#state = "over";
    this.#inbox.fail(
      new OpError("DL_ERR_UNREACHABLE", `the snapshot stream broke: ${error.message}`, { cause: error }),
    );
    if (!started) this.#options.done(false);
  }

  #start(header: SnapshotHeader): void {
    this.#state = "chunks";
    this.#timer?.cancel();
    this.#options.link.pause();
    this.#owesResumeOffset = header.snapshot.sizeBytes > 0;
    this.#store(header).then(
      () => this.#settled(undefined),
      (error: unknown) => this.#settled(toErrorForPeer(error)),
    );
  }

  /**
   * Passes the snapshot to the handler. It is async, so that a synchronous exception of the handler becomes a
   * rejection.
   */
  async #store(header: SnapshotHeader): Promise<void> {
    const chunks: SnapshotChunks = { [Symbol.asyncIterator]: () => this.#inbox[Symbol.asyncIterator]() };
    if (this.#owesResumeOffset) {
      chunks.goOnAt = (offset) => {
        if (this.#owesResumeOffset) this.#receivedBytes = offset;
      };
    }
    await this.#options.store(header, chunks);
  }

  #wanted(): void {
    if (this.#state !== "chunks") return;
    const { env, link } = this.#options;
    if (this.#owesResumeOffset) link.write(encodeSnapshotResumeOffsetFrame(this.#receivedBytes, env.crc32));
    this.#owesResumeOffset = false;
    link.resume();
    this.#watch();
  }

  /**
   * Restarts the timer that aborts the stream if no data arrives. The timer runs only while the receiver is ready for
   * more data, so a slow `store` does not count as a stall.
   */
  #watch(): void {
    const { env, limits, link } = this.#options;
    this.#timer?.cancel();
    this.#timer = env.timers.after(limits.snapshotStallMs, () => {
      link.abandon();
      this.closed(new OpError("DL_ERR_TIMEOUT", `no snapshot data arrived for ${limits.snapshotStallMs} ms`));
    });
  }

  #chunk(frame: Uint8Array): void {
    const { offset, bytes } = decodeSnapshotChunkFrame(frame);
    if (offset !== this.#receivedBytes) {
      throw new MalformedError(`snapshot chunk at ${offset}, expected ${this.#receivedBytes}`);
    }
    this.#receivedBytes += bytes.length;
    this.#crcOfAll = this.#options.env.crc32(bytes, this.#crcOfAll);
    this.#timer?.cancel();
    this.#inbox.push(bytes);
    if (!this.#inbox.waiting) this.#options.link.pause();
  }

  #end(frame: Uint8Array): void {
    const { totalBytes, crcOfAll } = decodeSnapshotEndFrame(frame);
    if (totalBytes !== this.#receivedBytes || crcOfAll !== this.#crcOfAll) {
      throw new MalformedError(`snapshot ends at ${totalBytes} bytes, received ${this.#receivedBytes}`);
    }
    this.#state = "ended";
    this.#inbox.end();
    // From here on, the sender only waits for the result. Storing may take long, so send Ack frames regularly to show
    // the sender that this host is alive.
    this.#options.link.resume();
    this.#timer?.cancel();
    const { env, limits, link } = this.#options;
    this.#timer = env.timers.every(limits.snapshotStallMs / 3, () => {
      link.write(encodeEmptyFrame(FrameKind.Ack, 0, env.crc32));
    });
  }

  #settled(error: OpError | undefined): void {
    this.#timer?.cancel();
    if (this.#state !== "over") {
      this.#state = "over";
      this.#options.link.finish(encodeSnapshotStatusFrame(error, this.#options.env.crc32));
    }
    this.#options.done(error === undefined);
  }
}
