/**
 * The transport's handler: filters what arrives from other hosts before the engine gets it. DurablePeerRecordStore
 * decides which peers are accepted. An accepted peer's messages wait until its incarnation is durably recorded on this
 * host.
 *
 * A peer refuses the connection if it has seen a newer incarnation of this data directory, or a later position of this
 * directory's log. Invariant: a single such refusal stops all replicas in this directory permanently. The directory is
 * an outdated copy, or another process uses a copy of it, so no replica in it may vote again. It would be unsafe to ask
 * a quorum, because the other peers may not know about the newer incarnation.
 */
import type { Counter, Env } from "../../shared/env/env.js";
import { createOncePerMinuteLogLimiter } from "../../shared/env/log-rate-limiter.js";
import { errorText, type OpError } from "../../shared/errors.js";
import { LIMITS } from "../../shared/limits.js";
import type { WireMessage } from "../../shared/raft/message.js";
import type { HostPulse } from "../../shared/raft/pulse.js";
import type { HostId, Target } from "../../shared/types/ids.js";
import type { DurablePeerRecordStore } from "../datadir/durable-peer-record-store.js";
import { HostMoveVerifier } from "../datadir/host-move-verifier.js";
import type { DirectoryRefusal, Engine } from "../engine/index.js";
import {
  type AddressBook,
  type Hello,
  PEER_ERROR_PREFIX,
  type SnapshotChunks,
  type SnapshotHeader,
  type Transport,
  type TransportHandler,
} from "../transport/index.js";
import type { PeerClocks } from "./peer-clocks.js";
import type { PeerContacts } from "./peer-contacts.js";

/** Instruction for operators, appended to errors about a refused directory. */
export const REFUSED_DATA_DIRECTORY_ADVICE =
  "stop it permanently, start this host again with an empty directory, and let its replicas be replaced under new ids";

export interface PeerMessageFilterOptions {
  readonly env: Env;
  readonly engine: Engine;
  readonly peers: DurablePeerRecordStore;
  readonly addressBook: AddressBook;
  readonly transport: Pick<Transport, "beat" | "flush" | "peerAt">;
  readonly contacts: Pick<PeerContacts, "onUnreachable">;
  readonly clocks: PeerClocks;
}

/** Filters the handshakes and messages of other hosts before the engine gets them. */
export class PeerMessageFilter implements TransportHandler {
  readonly #options: PeerMessageFilterOptions;
  /** Messages of peers whose incarnation is not durably recorded yet. */
  readonly #held = new Map<HostId, { readonly from: Hello; readonly messages: readonly WireMessage[] }[]>();
  readonly #refusedPeers: Counter;
  readonly #moved: HostMoveVerifier;
  readonly #twins = new Set<string>();
  readonly #mayLog: (kind: string) => boolean;

  constructor(options: PeerMessageFilterOptions) {
    this.#options = options;
    this.#mayLog = createOncePerMinuteLogLimiter(options.env.now);
    this.#moved = new HostMoveVerifier(options.env, options.transport);
    this.#refusedPeers = options.env.metrics.counter(
      "drumline_peers_refused_total",
      "Connections refused because the peer's directory is old, lost or copied",
    );
  }

  onHello(hello: Hello): void {
    const { peers, addressBook, clocks, env } = this.#options;
    try {
      peers.check(hello, (earlier) => this.#moved.check(hello, earlier));
    } catch (error) {
      this.#refusedPeers.add();
      this.#handleTwin(hello);
      throw error;
    }
    addressBook.learn(hello.hostId, hello.raftAddress, hello.incarnation.counter);
    clocks.onHello(hello, env.now());
    this.#options.engine.onHello(hello);
  }

  /**
   * Passes a peer's pulse, the periodic liveness message between hosts, to the engine. A pulse that arrives before the
   * peer's incarnation is durably recorded is dropped, because the next pulse follows soon.
   */
  onPulse(from: Hello, pulse: HostPulse): void {
    const { engine, peers } = this.#options;
    if (peers.settled(from) === undefined) engine.onPulse(from, pulse);
  }

  onMessages(from: Hello, messages: readonly WireMessage[], durableSequence: number): void {
    const { engine, peers } = this.#options;
    // Ignore messages from an incarnation that a newer one has replaced.
    if (!peers.acknowledge(from, durableSequence) || messages.length === 0) return;
    const settled = peers.settled(from);
    if (settled === undefined) engine.onMessages(from, messages);
    else this.#hold(from, messages, settled);
  }

  onConnected(target: Target, peer: Hello): void {
    this.#options.clocks.onConnected(target, peer.hostId);
    this.#options.engine.onConnected(target, peer);
  }

  onUnreachable(target: Target, error?: OpError): void {
    this.#options.engine.onUnreachable(target, error);
    this.#options.contacts.onUnreachable(target, error?.message);
  }

  onEnded(target: Target): void {
    this.#options.engine.onEnded(target);
  }

  onRefused(peer: Target, error: OpError, byPeer: boolean): void {
    const { code, message } = error;
    const { engine, env } = this.#options;
    if (engine.refusal === undefined && this.#mayLog(`${peer} ${code} ${byPeer}`)) {
      env.logger.warn({ peer, code, message, byPeer }, byPeer ? "a peer refuses this host" : "a peer is refused");
    }
    if (!byPeer || (code !== "DL_ERR_DATA_STALE" && code !== "DL_ERR_HOST_CLONED")) return;
    const said = message.slice(message.lastIndexOf(PEER_ERROR_PREFIX) + PEER_ERROR_PREFIX.length);
    this.refuse({ code, detail: `${peer} refuses this directory: ${said}; ${REFUSED_DATA_DIRECTORY_ADVICE}` });
  }

  async onSnapshot(from: Hello, header: SnapshotHeader, chunks: SnapshotChunks): Promise<void> {
    await this.#options.peers.settled(from);
    await this.#options.engine.onSnapshot(from, header, chunks);
  }

  /** Stops all replicas in this directory permanently, also after a restart. */
  refuse(refusal: DirectoryRefusal): void {
    const { engine, env, peers } = this.#options;
    if (engine.refusal !== undefined) return;
    engine.refuseDirectory(refusal);
    peers.setRefusal(refusal).catch((error: unknown) => {
      env.logger.error({ error: errorText(error) }, "could not record that this directory must not be used");
    });
  }

  #hold(from: Hello, messages: readonly WireMessage[], settled: Promise<void>): void {
    const { engine, peers } = this.#options;
    const held = this.#held.get(from.hostId);
    if (held !== undefined) {
      if (held.length < LIMITS.heldMessagesMax) held.push({ from, messages });
      return;
    }
    const frames = [{ from, messages }];
    this.#held.set(from.hostId, frames);
    const deliver = (): void => {
      this.#held.delete(from.hostId);
      for (const frame of frames)
        if (peers.settled(frame.from) === undefined) engine.onMessages(frame.from, frame.messages);
    };
    // If recording the peer's incarnation fails, the buffered messages are dropped. The peer's next message retries the
    // write.
    settled.then(deliver, () => this.#held.delete(from.hostId));
  }

  /**
   * Handles a handshake from another process with this host's identity. The process that started later is assumed to
   * run on a copied data directory, and stops its replicas. If both processes have the same incarnation counter,
   * neither stops here. The peers then decide: a peer that has recorded one of the processes refuses the other.
   */
  #handleTwin(hello: Hello): void {
    const { peers, env } = this.#options;
    if (!peers.isTwin(hello)) return;
    const { raftAddress, incarnation } = hello;
    if (!this.#twins.has(incarnation.nonce)) {
      this.#twins.add(incarnation.nonce);
      env.logger.error({ raftAddress, incarnation }, "another process runs with a copy of this directory: stop it");
    }
    if (!peers.startedAfter(hello)) return;
    const what = `the process at ${raftAddress} has the same identity and started before this one`;
    this.refuse({ code: "DL_ERR_HOST_CLONED", detail: `${what}; ${REFUSED_DATA_DIRECTORY_ADVICE}` });
  }
}
