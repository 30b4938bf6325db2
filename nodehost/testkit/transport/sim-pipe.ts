/**
 * A simulated connection for one snapshot stream, with two ends. Bytes arrive in order, with the delays of the network.
 * While the reader pauses, bytes accumulate up to the size of a window. Beyond that size, the writer must wait.
 */
import { ByteReader, ByteWriter, MalformedError } from "../../../shared/codec/bytes.js";
import { OpError } from "../../../shared/errors.js";
import type { TransportCore } from "../../transport/core.js";
import { FRAME_HEADER_BYTES, FrameKind, FrameReader, type FrameSink } from "../../transport/frame.js";
import { readErrorFromPeer, toErrorForPeer, writeRefuseFrame } from "../../transport/hello.js";
import type { StreamLink } from "../../transport/snapshot-receiver.js";
import { type Delays, SimChannel } from "./sim-channel.js";

/** `write` returns false once more bytes than this are in flight. This imitates the buffers of a socket. */
const WINDOW_BYTES = 256 * 1024;

/** The part of the simulated network that a `PipeEnd` needs. */
export interface PipeNetwork extends Delays {
  reaches(from: string, to: string): boolean;
  transmitMs(from: string, to: string, bytes: number): number;
}

/** Receives the events of one end of a simulated snapshot connection. */
export interface PipeListener {
  frame(kind: number, frame: Uint8Array): void;
  drained(): void;
  closed(error: OpError): void;
}

/** The host at one end of a simulated snapshot connection. */
export interface PipeSide {
  readonly core: TransportCore;
  readonly address: string;
  readonly owner: PipeListener;
}

/** One end of a simulated connection for a snapshot stream. */
export class PipeEnd implements StreamLink, FrameSink {
  readonly #network: PipeNetwork;
  readonly #side: PipeSide;
  readonly #line: SimChannel;
  readonly #reader: FrameReader;
  #other: PipeEnd | undefined;
  #arrived: Uint8Array[] = [];
  #inFlightBytes = 0;
  #paused = false;
  #over = false;

  constructor(network: PipeNetwork, side: PipeSide) {
    this.#network = network;
    this.#side = side;
    this.#line = new SimChannel(network);
    this.#reader = new FrameReader(side.core.env.crc32, this, side.core.limits.frameBytesMax);
    side.core.track(this);
  }

  join(other: PipeEnd): void {
    this.#other = other;
  }

  write(bytes: Uint8Array): boolean {
    const other = this.#other;
    if (this.#over || other === undefined) return true;
    this.#side.core.counters.bytesSent += bytes.length;
    this.#inFlightBytes += bytes.length;
    const [from, to] = [this.#side.address, other.#side.address];
    const arrive = (): void => {
      if (this.#over && other.#over) return;
      if (this.#network.reaches(from, to)) other.#arrive(bytes);
      else this.#break(new OpError("DL_ERR_UNREACHABLE", "the connection broke"));
    };
    this.#line.after(arrive, this.#network.transmitMs(from, to, bytes.length));
    return this.#inFlightBytes <= WINDOW_BYTES;
  }

  pause(): void {
    this.#paused = true;
  }

  resume(): void {
    this.#paused = false;
    this.#network.env.timers.soon(() => this.#read());
  }

  finish(bytes: Uint8Array): void {
    this.write(bytes);
    this.#end();
    this.#line.after(() => this.#other?.fail(new OpError("DL_ERR_UNREACHABLE", "the peer closed the connection")));
  }

  abandon(): void {
    if (this.#over) return;
    this.#end();
    this.#line.after(() => this.#other?.fail(new OpError("DL_ERR_UNREACHABLE", "the peer closed the connection")));
  }

  /** Closes the connection and calls the owner's `closed` once. */
  fail(error: OpError): void {
    if (this.#over) return;
    this.#end();
    if (!this.#side.core.closed) this.#side.owner.closed(error);
  }

  #break(error: OpError): void {
    this.fail(error);
    this.#other?.fail(error);
  }

  #end(): void {
    this.#over = true;
    this.#side.core.untrack(this);
  }

  #arrive(bytes: Uint8Array): void {
    this.#arrived.push(bytes);
    this.#read();
  }

  #read(): void {
    while (!this.#paused || this.#over) {
      const bytes = this.#arrived.shift();
      if (bytes === undefined) return;
      const other = this.#other;
      if (other !== undefined) other.#taken(bytes.length);
      if (!this.#over) this.#parse(bytes);
    }
  }

  #taken(bytes: number): void {
    const full = this.#inFlightBytes > WINDOW_BYTES;
    this.#inFlightBytes -= bytes;
    if (full && this.#inFlightBytes <= WINDOW_BYTES && !this.#over) this.#side.owner.drained();
  }

  #parse(bytes: Uint8Array): void {
    const { core, owner } = this.#side;
    try {
      this.#reader.push(bytes);
    } catch (cause) {
      if (!(cause instanceof MalformedError)) throw cause;
      const error = toErrorForPeer(cause);
      core.malformed(this.#other === undefined ? "unknown" : this.#other.#side.address, error);
      const w = new ByteWriter();
      writeRefuseFrame(w, error, core.env.crc32);
      this.finish(w.finish());
      owner.closed(error);
    }
  }

  onFrame(kind: number, frame: Uint8Array): boolean {
    if (kind === FrameKind.Refuse) this.fail(readErrorFromPeer(new ByteReader(frame, FRAME_HEADER_BYTES)));
    else this.#side.owner.frame(kind, frame);
    return !this.#over;
  }
}
