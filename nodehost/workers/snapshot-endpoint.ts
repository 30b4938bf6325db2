/**
 * When a state machine in a worker thread saves a snapshot or recovers from one, the bytes are streamed between that
 * thread and the host. This is the host's end of the stream. It passes the state machine's requests to the engine's
 * snapshot sink, files or source.
 */
import type { SnapshotFiles, SnapshotSink, SnapshotSource } from "../rsm/index.js";
import { type Answer, copyToOwnBuffer, type SnapshotStreamRequest } from "./protocol.js";

/** The host's end of one snapshot stream to or from a state machine in a worker thread. */
export class SnapshotEndpoint {
  readonly #sink: SnapshotSink | undefined;
  readonly #files: SnapshotFiles | undefined;
  readonly #chunks: AsyncIterator<Uint8Array> | undefined;
  #failure: { readonly error: unknown } | undefined;

  constructor(ends: {
    readonly sink?: SnapshotSink;
    readonly files?: SnapshotFiles;
    readonly source?: SnapshotSource;
  }) {
    this.#sink = ends.sink;
    this.#files = ends.files;
    this.#chunks = ends.source?.[Symbol.asyncIterator]();
  }

  /**
   * Returns the first error that occurred on the host's side, or `error` if none occurred there. The host's error is
   * preferred because the thread returns a copy of it that has fewer details.
   */
  failureOr(error: unknown): unknown {
    return this.#failure === undefined ? error : this.#failure.error;
  }

  async serve(request: SnapshotStreamRequest): Promise<Answer> {
    try {
      return await this.#serve(request);
    } catch (error) {
      this.#failure ??= { error };
      throw error;
    }
  }

  async #serve(request: SnapshotStreamRequest): Promise<Answer> {
    if (request.to === "write") await this.#sink?.write(request.bytes);
    else if (request.to === "addFile") await this.#files?.addFile(request.fileId, request.path, request.metadata);
    else {
      const step = await this.#chunks?.next();
      if (step !== undefined && step.done !== true) return { bytes: copyToOwnBuffer(step.value) };
    }
    return {};
  }
}
