/**
 * An accepted connection. The peer's hello decides whether the connection carries the peer's messages or one snapshot.
 * On a connection for messages, this host sends nothing but acknowledgements.
 */
import type { Socket } from "node:net";
import { ByteReader, MalformedError } from "../../shared/codec/bytes.js";
import type { TimerHandle } from "../../shared/env/env.js";
import { OpError } from "../../shared/errors.js";
import { type ConnectionCloseReason, type ConnectionOwner, TransportConnection } from "./connection.js";
import type { TransportCore } from "./core.js";
import { FRAME_HEADER_BYTES, FrameKind } from "./frame.js";
import { encodeEmptyFrame, Lane } from "./hello.js";
import type { Hello } from "./port.js";
import { readPulse } from "./pulse-codec.js";
import { SnapshotReceiver } from "./snapshot-receiver.js";

/** The part of the transport that an accepted connection needs. */
export interface InboundConnectionContext {
  readonly core: TransportCore;
  /**
   * Reserves capacity for one incoming snapshot. Returns false if the host already receives the maximum number of
   * snapshots.
   */
  takeSnapshotSlot(): boolean;
  freeSnapshotSlot(): void;
  /** Called when a peer was accepted. */
  greeted(inbound: InboundConnection, peer: Hello): void;
  ended(inbound: InboundConnection): void;
}

/** A connection that this host has accepted. It receives either Raft messages or one snapshot. */
export class InboundConnection implements ConnectionOwner {
  readonly #host: InboundConnectionContext;
  readonly #core: TransportCore;
  readonly #connection: TransportConnection;
  #peer: Hello | undefined;
  #receiver: SnapshotReceiver | undefined;
  #hasSlot = false;
  #ackTimer: TimerHandle | undefined;

  /** If `refusal` is set, the peer only gets this error. */
  constructor(host: InboundConnectionContext, socket: Socket, refusal?: OpError) {
    this.#host = host;
    this.#core = host.core;
    this.#connection = new TransportConnection({ core: host.core, socket, owner: this, refusal });
  }

  /** Hello of the peer, after both sides have accepted. */
  get peer(): Hello | undefined {
    return this.#peer;
  }

  /** False for a snapshot stream, which is no sign of life: while it is paused, it does not notice a close. */
  get carriesMessages(): boolean {
    return this.#connection.open && this.#receiver === undefined;
  }

  /** Closes this connection because its peer has restarted, and has connected again as a newer incarnation. */
  replace(): void {
    this.#connection.fail(new OpError("DL_ERR_UNREACHABLE", "the peer was started again"));
  }

  admit(_peer: Hello, lane: Lane): void {
    if (lane !== Lane.Snapshot) return;
    if (!this.#host.takeSnapshotSlot()) {
      const max = this.#core.limits.snapshotStreamsInMax;
      throw new OpError("DL_ERR_SYSTEM_BUSY", `this host already receives ${max} snapshots`);
    }
    this.#hasSlot = true;
  }

  opened(peer: Hello, lane: Lane): void {
    this.#peer = peer;
    this.#host.greeted(this, peer);
    if (lane !== Lane.Snapshot) return;
    const core = this.#core;
    this.#receiver = new SnapshotReceiver({
      env: core.env,
      limits: core.limits,
      link: this.#connection,
      store: (header, chunks) => core.handler.onSnapshot(peer, header, chunks),
      done: (stored) => {
        if (stored) core.counters.snapshotsReceived += 1;
        this.#freeSlot();
      },
    });
  }

  frame(kind: number, frame: Uint8Array, durableSequence: number): void {
    if (this.#receiver !== undefined) {
      this.#receiver.frame(kind, frame);
      return;
    }
    const core = this.#core;
    const isPulse = kind === FrameKind.Pulse;
    if ((kind !== FrameKind.Messages && !isPulse) || this.#peer === undefined)
      throw new MalformedError(`unexpected frame of kind ${kind}`);
    this.#ackTimer ??= core.env.timers.after(core.limits.ackDelayMs, () => this.#acknowledge());
    if (isPulse) {
      core.handler.onPulse(this.#peer, readPulse(new ByteReader(frame, FRAME_HEADER_BYTES)));
      return;
    }
    const messages = core.decoder.decode(frame, FRAME_HEADER_BYTES);
    core.counters.messagesReceived += messages.length;
    // Acknowledge an empty frame immediately, because the sender uses it to measure the round trip.
    if (messages.length === 0) this.#acknowledge();
    core.handler.onMessages(this.#peer, messages, durableSequence);
  }

  #acknowledge(): void {
    this.#ackTimer?.cancel();
    this.#ackTimer = undefined;
    if (!this.#connection.open) return;
    this.#connection.write(encodeEmptyFrame(FrameKind.Ack, this.#core.durableSequence(), this.#core.env.crc32));
  }

  drained(): void {}

  closed(ending: ConnectionCloseReason): void {
    this.#ackTimer?.cancel();
    const peer = this.#connection.peer;
    if (ending.refusedBy !== undefined && peer !== undefined) {
      this.#core.refused(peer.hostId, ending.error, ending.refusedBy === "peer");
    }
    if (this.#receiver !== undefined) this.#receiver.closed(ending.error);
    else this.#freeSlot();
  }

  gone(): void {
    this.#host.ended(this);
  }

  /** Called when the transport closes. Cancels the timer, and fails a snapshot that is being received. */
  shutdown(): void {
    this.#ackTimer?.cancel();
    this.#receiver?.closed(new OpError("DL_ERR_CLOSED", "the transport is closed"));
  }

  #freeSlot(): void {
    if (!this.#hasSlot) return;
    this.#hasSlot = false;
    this.#host.freeSnapshotSlot();
  }
}
