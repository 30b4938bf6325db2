/**
 * A snapshot that is read while the state machine writes it. The stream uses no file, and needs memory for only one
 * block. Each write of the state machine resolves when the reader requests the next chunk, which provides backpressure.
 *
 * Invariants: the prepared state is always passed to `saveSnapshot`, if necessary with a sink that fails, because only
 * that call releases the prepared state. `close` resolves only after that call. A reader gets the whole file or an
 * error, never an early end.
 */
import type { Crc32 } from "../../shared/codec/crc32.js";
import { OpError } from "../../shared/errors.js";
import type { SnapshotMeta } from "../../shared/raft/message.js";
import type { SnapshotHeader } from "./snapshot-format.js";
import { SnapshotWriter } from "./snapshot-writer.js";
import type { OnDiskStateMachine, SnapshotSink } from "./state-machine.js";
import type { SnapshotStream, StateMachineWithKind } from "./types.js";

/** The methods of a state machine that are needed to stream its snapshot while updates continue. */
export type StreamableStateMachine = Pick<OnDiskStateMachine, "prepareSnapshot" | "saveSnapshot">;

/**
 * Returns the state machine's methods for streaming a snapshot. Throws DL_ERR_INVALID_OPERATION for the kind "memory",
 * which cannot keep an old state while it is updated.
 */
export function asStreamableStateMachine(
  { kind, machine }: StateMachineWithKind,
  paced: (sink: SnapshotSink) => SnapshotSink,
): StreamableStateMachine {
  if (kind === "memory") throw new OpError("DL_ERR_INVALID_OPERATION", "machines of kind memory are not streamed");
  const addFile = () => Promise.reject(new OpError("DL_ERR_INVALID_OPERATION", "a streamed snapshot has no files"));
  return {
    prepareSnapshot: () => machine.prepareSnapshot(),
    saveSnapshot: (prepared, sink, signal) =>
      kind === "onDisk"
        ? machine.saveSnapshot(prepared, paced(sink), signal)
        : machine.saveSnapshot(prepared, paced(sink), signal, { addFile }),
  };
}

/** Everything from which a streamed snapshot is produced. `prepared` is the result of `prepareSnapshot`. */
export interface SnapshotStreamInput {
  readonly crc32: Crc32;
  readonly header: SnapshotHeader;
  readonly sessions: Uint8Array;
  readonly machine: StreamableStateMachine;
  readonly prepared: unknown;
}

interface Offer {
  readonly bytes: Uint8Array;
  readonly taken: () => void;
  readonly refuse: (error: unknown) => void;
}

interface Reader {
  readonly resolve: (step: IteratorResult<Uint8Array>) => void;
  readonly reject: (error: unknown) => void;
}

const END: IteratorResult<Uint8Array> = { done: true, value: undefined };

export class StateMachineSnapshotStream implements SnapshotStream {
  readonly meta: SnapshotMeta;
  readonly chunks: AsyncIterable<Uint8Array>;
  readonly #source: SnapshotStreamInput;
  readonly #cancel = new AbortController();
  /** Resolves when the state machine has released the prepared state, after `chunks` was read to its end or closed. */
  readonly closed: Promise<void>;
  #resolveClosed: () => void = () => {};
  #saving: Promise<void> | undefined;
  /** Bytes that were written, and that the reader has not read yet or is still reading. */
  #offer: Offer | undefined;
  #reading = false;
  #reader: Reader | undefined;
  #ended = false;
  #failure: { readonly error: unknown } | undefined;

  constructor(source: SnapshotStreamInput) {
    this.#source = source;
    const { shardId, replicaId, index, term, membership } = source.header;
    this.meta = { shardId, replicaId, index, term, membership, sizeBytes: 0, directory: "" };
    this.closed = new Promise((resolve) => {
      this.#resolveClosed = resolve;
    });
    const next = (): Promise<IteratorResult<Uint8Array>> => this.#next();
    const stop = async (): Promise<IteratorResult<Uint8Array>> => {
      await this.close();
      return END;
    };
    this.chunks = { [Symbol.asyncIterator]: () => ({ next, return: stop }) };
  }

  close(): Promise<void> {
    const error = new OpError("DL_ERR_CANCELED", "the snapshot stream was closed");
    this.#cancel.abort(error);
    this.#offer?.refuse(error);
    this.#offer = undefined;
    this.#saving ??= this.#save();
    return this.#saving;
  }

  #next(): Promise<IteratorResult<Uint8Array>> {
    // Requesting the next chunk releases the previous one.
    if (this.#reading) {
      const done = this.#offer;
      this.#reading = false;
      this.#offer = undefined;
      done?.taken();
    }
    return new Promise((resolve, reject) => {
      this.#reader = { resolve, reject };
      this.#saving ??= this.#save();
      this.#serveReader();
    });
  }

  /** Runs the state machine's `saveSnapshot` into this stream. Never rejects: the reader gets the error. */
  async #save(): Promise<void> {
    const { crc32, header, sessions, machine, prepared } = this.#source;
    const writer = new SnapshotWriter(crc32, (bytes) => this.#write(bytes));
    let saved = false;
    try {
      await writer.begin(header, sessions);
      saved = true;
      await machine.saveSnapshot(prepared, writer, this.#cancel.signal);
      await writer.finish();
      this.#ended = true;
    } catch (error) {
      this.#failure = { error: this.#cancel.signal.aborted ? this.#cancel.signal.reason : error };
      if (!saved) await machine.saveSnapshot(prepared, writer, this.#cancel.signal).catch(() => {});
    }
    this.#resolveClosed();
    this.#serveReader();
  }

  #write(bytes: Uint8Array): Promise<void> {
    if (this.#cancel.signal.aborted) return Promise.reject(this.#cancel.signal.reason);
    return new Promise((taken, refuse) => {
      this.#offer = { bytes, taken, refuse };
      this.#serveReader();
    });
  }

  /**
   * If a read is waiting, settles it with the next written bytes. If there are none and the save has ended, the read
   * gets the error of the save, or else the end of the stream.
   */
  #serveReader(): void {
    const reader = this.#reader;
    if (reader === undefined) return;
    if (this.#offer !== undefined) {
      this.#reader = undefined;
      this.#reading = true;
      reader.resolve({ done: false, value: this.#offer.bytes });
    } else if (this.#failure !== undefined || this.#ended) {
      this.#reader = undefined;
      if (this.#failure !== undefined) reader.reject(this.#failure.error);
      else reader.resolve(END);
    }
  }
}
