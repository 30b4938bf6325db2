/**
 * Wraps a transport so that it excludes peers that do not support the required feature level. The level may rise while
 * a connection is open, so it is checked for every message, not only in the handshake.
 */
import { OpError } from "../../shared/errors.js";
import type { WireMessage } from "../../shared/raft/message.js";
import { BUILD_IF_UNREPORTED, type Build, FEATURE_LEVEL_MAX, versionOfLevel } from "../../shared/types/features.js";
import type { HostId, Target } from "../../shared/types/ids.js";
import type { Membership } from "../../shared/types/membership.js";
import { VERSION } from "../../shared/version.js";
import type { TransportFactory } from "../transport/index.js";
import {
  createTcpTransport,
  type HelloBuild,
  type HelloWithBuild,
  type Transport,
  type TransportHandler,
} from "../transport/index.js";

/** Rules for the versions of peers. */
export interface PeerRules {
  /** Feature level that peers must support; others are refused. The handshake also reports it to the peers. */
  readonly requiredLevel: () => number;
  /** Called for each handshake, before the level is checked. If it throws, the peer is refused. */
  readonly onPeer: (peer: PeerBuild) => void;
  /** Wall-clock time at which this process started, for display only. The handshake reports it to the peers. */
  readonly startedAtMs?: number | undefined;
}

/** Holds back incoming data until this host has stored the feature level that the data needs. */
export interface FeatureLevelGate {
  /** Returns the messages that may be handled now. */
  admitMessages(messages: readonly WireMessage[]): readonly WireMessage[];
  admitSnapshot(membership: Membership): Promise<void> | undefined;
}

/** Version and feature levels of a peer, as its handshake reports them. */
export interface PeerBuild extends Build {
  /** `host:port` of the peer's Raft port. */
  readonly raftAddress: string;
  /** Feature level that the peer requires of others; 0 if none. */
  readonly requiredLevel: number;
}

/**
 * Returns a value for a host's `factories.transport` option that enforces `rules`. `make` creates the underlying
 * transport, by default TCP.
 */
export function withPeerRules(rules: PeerRules, make: TransportFactory = createTcpTransport): TransportFactory {
  return (setup) => withPeerFeatureLevelCheck(new PeerFeatureLevels(rules), make)(setup);
}

/** Like `withPeerRules`, for a caller that also reads the levels of the peers. */
export function withPeerFeatureLevelCheck(levels: PeerFeatureLevels, make: TransportFactory): TransportFactory {
  return (setup) => guarded(make({ ...setup, hello: () => ({ ...setup.hello(), build: levels.build() }) }), levels);
}

/** Remembers the feature level of each peer, and checks it against the required level. */
export class PeerFeatureLevels {
  readonly gate: FeatureLevelGate | undefined;
  readonly #rules: PeerRules;
  /** Feature levels of peers in their last handshake, by host id and by address. */
  readonly #levels = new Map<HostId | Target, number>();

  constructor(rules: PeerRules, gate?: FeatureLevelGate) {
    this.#rules = rules;
    this.gate = gate;
  }

  /** The version, feature levels and start time that this process reports in a handshake. */
  build(): HelloBuild {
    const { startedAtMs } = this.#rules;
    return {
      version: VERSION,
      featureLevel: FEATURE_LEVEL_MAX,
      requiredLevel: this.#rules.requiredLevel(),
      startedAtMs,
    };
  }

  /** Level of a peer in its last handshake; undefined if there was none. */
  of(target: HostId | Target): number | undefined {
    return this.#levels.get(target);
  }

  /**
   * Records the peer's feature level under `target`, the host id or address by which this host connected to the peer.
   * `check` alone is not enough, because the peer may report a different address in its handshake.
   */
  onConnected(target: Target, { build }: HelloWithBuild): void {
    this.#levels.set(target, (build ?? BUILD_IF_UNREPORTED).featureLevel);
  }

  /**
   * Records the peer's feature level from its handshake. Throws DL_ERR_VERSION if that level is too low, and passes on
   * any error that `onPeer` throws.
   */
  check({ hostId, raftAddress, build }: HelloWithBuild): void {
    const { version, featureLevel, requiredLevel, startedAtMs }: Omit<PeerBuild, "raftAddress"> = build ?? {
      ...BUILD_IF_UNREPORTED,
      requiredLevel: 0,
    };
    for (const target of [hostId, raftAddress]) this.#levels.set(target, featureLevel);
    this.#rules.onPeer({ raftAddress, version, featureLevel, requiredLevel, startedAtMs });
    if (!this.mayTalkTo(hostId)) throw this.refusal(raftAddress, build?.version);
  }

  /**
   * Builds the error that refuses a peer whose feature level is too low. `version` is undefined if the peer reports no
   * version.
   */
  refusal(peer: Target, version?: string): OpError {
    const required = this.#rules.requiredLevel();
    const runs = version === undefined ? "an older version" : `version ${version}`;
    const what = `${peer} runs ${runs}, feature level ${required} is in force`;
    return new OpError("DL_ERR_VERSION", `${what}: install version ${versionOfLevel(required)} or later there`);
  }

  /**
   * True if the peer supports the required feature level. Also true for an unknown peer, whose level will be checked in
   * its handshake.
   */
  mayTalkTo(target: HostId | Target): boolean {
    const level = this.#levels.get(target);
    return level === undefined || level >= this.#rules.requiredLevel();
  }
}

function guarded(transport: Transport, levels: PeerFeatureLevels): Transport {
  return {
    start: (handler) => transport.start(guardedHandler(handler, levels)),
    send: (target, message, mayWait) => {
      if (levels.mayTalkTo(target)) transport.send(target, message, mayWait);
      // The peer's level is too low, so drop the message. Call `beat` to keep connecting, because only a new handshake
      // can show that the peer was upgraded.
      else transport.beat(target);
    },
    beat: (target) => transport.beat(target),
    pulse: (target, pulse) => {
      if (levels.mayTalkTo(target)) transport.pulse(target, pulse);
      else transport.beat(target);
    },
    hostAt: (target) => transport.hostAt(target),
    ...(transport.peerAt === undefined ? {} : { peerAt: (target: Target) => transport.peerAt?.(target) }),
    ...(transport.roundTripMs === undefined
      ? {}
      : { roundTripMs: (target: Target) => transport.roundTripMs?.(target) }),
    flush: () => transport.flush(),
    sendSnapshot: async (target, header, chunks, signal) => {
      if (!levels.mayTalkTo(target)) throw levels.refusal(target);
      await transport.sendSnapshot(target, header, chunks, signal);
    },
    stats: () => transport.stats(),
    close: () => transport.close(),
  };
}

function guardedHandler(handler: TransportHandler, levels: PeerFeatureLevels): TransportHandler {
  return {
    onHello: (hello) => {
      levels.check(hello);
      handler.onHello(hello);
    },
    onMessages: (from, messages, durableSequence) => {
      if (!levels.mayTalkTo(from.hostId)) return;
      handler.onMessages(from, levels.gate?.admitMessages(messages) ?? messages, durableSequence);
    },
    onPulse: (from, pulse) => {
      if (levels.mayTalkTo(from.hostId)) handler.onPulse(from, pulse);
    },
    onUnreachable: (target, error) => handler.onUnreachable(target, error),
    onEnded: (target) => handler.onEnded?.(target),
    onConnected: (target, peer) => {
      levels.onConnected(target, peer);
      handler.onConnected?.(target, peer);
    },
    onRefused: (peer, error, byPeer) => handler.onRefused?.(peer, error, byPeer),
    onSnapshot: (from, header, chunks) => {
      const receive = (): Promise<void> => handler.onSnapshot(from, header, chunks);
      return levels.gate?.admitSnapshot(header.snapshot.membership)?.then(receive) ?? receive();
    },
  };
}
