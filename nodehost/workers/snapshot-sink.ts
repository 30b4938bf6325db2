/**
 * The thread's end of a snapshot stream between a state machine and its host. Chunks have a limited size, and a chunk
 * is sent only after the previous chunk has been consumed. This provides backpressure.
 */
import { type BytesInput, inputToBytes } from "../../shared/input/input-bytes.js";
import { LIMITS } from "../../shared/limits.js";
import type { SnapshotFiles, SnapshotSink } from "../rsm/index.js";
import { type Answer, copyToOwnBuffer, type SnapshotStreamRequest } from "./protocol.js";

const CHUNK_BYTES = LIMITS.workerChunkBytesMax;
const NO_METADATA = new Uint8Array(0);

/** A function with which a worker thread sends a request to the host's end of a snapshot stream. */
export type SnapshotStreamRequestSender = (request: SnapshotStreamRequest) => Promise<Answer>;

/** Collects small writes into chunks. Call `finish` after the state machine has written everything. */
export class WorkerSnapshotSink implements SnapshotSink, SnapshotFiles {
  readonly #ask: SnapshotStreamRequestSender;
  readonly #stream: number;
  #chunk = new Uint8Array(0);
  #used = 0;
  #failure: { readonly error: unknown } | undefined;

  constructor(ask: SnapshotStreamRequestSender, stream: number) {
    this.#ask = ask;
    this.#stream = stream;
  }

  async write(given: BytesInput): Promise<void> {
    let rest = inputToBytes(given, "what the machine writes");
    while (rest.length > 0) {
      if (this.#chunk.length === 0) this.#chunk = new Uint8Array(CHUNK_BYTES);
      const part = rest.subarray(0, CHUNK_BYTES - this.#used);
      this.#chunk.set(part, this.#used);
      this.#used += part.length;
      rest = rest.subarray(part.length);
      if (this.#used === CHUNK_BYTES) await this.#send();
    }
  }

  async addFile(fileId: number, path: string, metadata: Uint8Array = NO_METADATA): Promise<void> {
    await this.#ask({ to: "addFile", stream: this.#stream, fileId, path, metadata: copyToOwnBuffer(metadata) });
  }

  /** Sends the rest. Rejects if any write failed, even if the state machine ignored the error. */
  async finish(): Promise<void> {
    if (this.#used > 0) await this.#send();
    if (this.#failure !== undefined) throw this.#failure.error;
  }

  async #send(): Promise<void> {
    const bytes = this.#used === CHUNK_BYTES ? this.#chunk : this.#chunk.slice(0, this.#used);
    this.#chunk = new Uint8Array(0);
    this.#used = 0;
    try {
      await this.#ask({ to: "write", stream: this.#stream, bytes });
    } catch (error) {
      this.#failure ??= { error };
      throw error;
    }
  }
}

/** The snapshot source in a worker thread. It requests one chunk at a time from the host's end of the stream. */
export async function* readSnapshotChunksFromHost(
  ask: SnapshotStreamRequestSender,
  stream: number,
): AsyncGenerator<Uint8Array> {
  for (;;) {
    const { bytes } = await ask({ to: "next", stream });
    if (bytes === undefined) return;
    yield bytes;
  }
}
