/** State shared by simulated transports: bound addresses, blocked directions, faults and delays. */
import type { Env } from "../../../shared/env/env.js";
import { OpError } from "../../../shared/errors.js";
import { FUNCTION, NUMBER, nested, OBJECT, OptionTable } from "../../../shared/input/option-table.js";
import { formatAddress, parseAddress } from "../../transport/address.js";
import type { TransportCore } from "../../transport/core.js";
import type { Lane } from "../../transport/hello.js";
import type { Hello } from "../../transport/port.js";
import type { Delays } from "./sim-channel.js";
import type { PipeEnd } from "./sim-pipe.js";

const KNOBS = new OptionTable<SimKnobs>({
  dropRate: NUMBER,
  duplicateRate: NUMBER,
  reorderRate: NUMBER,
  splitRate: NUMBER,
  delayMinMs: NUMBER,
  delayMaxMs: NUMBER,
});
const OPTIONS = new OptionTable<SimNetworkOptions>({
  env: OBJECT,
  knobs: nested<SimKnobs>(KNOBS.rules),
  onDelivery: FUNCTION,
});

/** Faults between simulated hosts. All rates are probabilities from 0 to 1. */
export interface SimKnobs {
  /** Probability that the data of one flush to one peer is lost. */
  dropRate: number;
  /** Probability that the data of one flush arrives twice, the second time out of order. */
  duplicateRate: number;
  /** Probability that later data overtakes the data of one flush. */
  reorderRate: number;
  /**
   * Probability that the messages of one flush are sent one by one instead of as one batch. Each of them can then be
   * lost or duplicated independently of the others.
   */
  splitRate: number;
  delayMinMs: number;
  delayMaxMs: number;
}

/** The environment of a simulated network, its initial faults, and a hook for traces. */
export interface SimNetworkOptions {
  /** Virtual time, timers and randomness. */
  readonly env: Env;
  readonly knobs?: Partial<SimKnobs>;
  /** Called for all data delivered on message connections (not snapshots), for traces. */
  readonly onDelivery?: (from: string, to: string, bytes: Uint8Array) => void;
}

/** A simulated host's transport, which listens at an address. The network's other transports use this interface. */
export interface SimStation {
  readonly core: TransportCore;
  readonly address: string;
  /**
   * Checks a connecting peer, and throws an OpError to refuse it. Reserves a slot if the connection is for a snapshot.
   */
  admit(peer: Hello, lane: Lane): void;
  freeSnapshotSlot(): void;
  /** Called when a peer was accepted. */
  greeted(peer: Hello): void;
  peerClosed(remote: SimStation): void;
  /** Delivers data from a peer's message connection. Returns the error if the data was refused. */
  deliver(from: Hello, bytes: Uint8Array): OpError | undefined;
  /** Returns the receiving end of a snapshot stream that both sides have accepted. */
  acceptStream(from: Hello, far: PipeEnd): PipeEnd;
}

const FIRST_FREE_PORT = 20_000;

/** The shared state of a simulated network: which transport listens at each address, and the injected faults. */
export class SimWorld implements Delays {
  readonly env: Env;
  readonly knobs: SimKnobs;
  readonly onDelivery: ((from: string, to: string, bytes: Uint8Array) => void) | undefined;
  readonly #bound = new Map<string, SimStation>();
  readonly #blocked = new Map<string, Set<string>>();
  readonly #bytesPerSecond = new Map<string, number>();
  #nextPort = FIRST_FREE_PORT;

  constructor(options: SimNetworkOptions) {
    OPTIONS.require("SimNetwork", options);
    this.env = options.env;
    this.onDelivery = options.onDelivery;
    const calm = { dropRate: 0, duplicateRate: 0, reorderRate: 0, splitRate: 0, delayMinMs: 0.2, delayMaxMs: 1 };
    this.knobs = { ...calm, ...options.knobs };
  }

  /** Changes the given faults from now on. */
  setKnobs(knobs: Partial<SimKnobs>): void {
    KNOBS.require("setKnobs", knobs);
    Object.assign(this.knobs, knobs);
  }

  /**
   * Blocks one direction between two addresses; the opposite direction stays open. When data in flight meets the block,
   * the connection that carries the data breaks.
   */
  block(from: string, to: string): void {
    this.#blocked.getOrInsert(from, new Set()).add(to);
  }

  /** Undoes `block`. */
  unblock(from: string, to: string): void {
    this.#blocked.get(from)?.delete(to);
  }

  /** Blocks both directions between all addresses of the two groups. */
  partition(group: readonly string[], others: readonly string[]): void {
    for (const a of group) {
      for (const b of others) {
        this.block(a, b);
        this.block(b, a);
      }
    }
  }

  /** Removes all blocks. */
  heal(): void {
    this.#blocked.clear();
  }

  /** Limits the bandwidth of each connection from or to this address. Infinity removes the limit. */
  throttle(address: string, bytesPerSecond: number): void {
    this.#bytesPerSecond.set(address, bytesPerSecond);
  }

  /** Time for which this many bytes occupy a connection; 0 unless one of its ends is throttled. */
  transmitMs(from: string, to: string, bytes: number): number {
    const rateOf = (address: string): number => this.#bytesPerSecond.get(address) ?? Number.POSITIVE_INFINITY;
    return (1_000 * bytes) / Math.min(rateOf(from), rateOf(to));
  }

  /** True unless the direction from `from` to `to` is blocked. */
  reaches(from: string, to: string): boolean {
    return this.#blocked.get(from)?.has(to) !== true;
  }

  /** Delivers raw bytes on an accepted connection, as if they came from a peer with a faulty encoder. */
  inject(from: string, to: string, bytes: Uint8Array): void {
    const sender = this.#bound.get(from);
    if (sender !== undefined) this.#bound.get(to)?.deliver(sender.core.hello(), bytes);
  }

  /** Tells the host at `address` that the process at `target` has ended, whether or not that is true. @internal */
  reportEnd(address: string, target: string): void {
    this.#bound.get(address)?.core.ended(target);
  }

  /**
   * Binds a transport to an address. Port 0 is replaced with a free port. Throws DL_ERR_ADDRESS_IN_USE or
   * DL_ERR_INVALID_ADDRESS.
   */
  bind(wanted: string, transport: SimStation): string {
    const parsed = parseAddress(wanted);
    const port = parsed.port === 0 ? this.#nextPort++ : parsed.port;
    const address = formatAddress({ host: parsed.host, port });
    if (this.#bound.has(address)) throw new OpError("DL_ERR_ADDRESS_IN_USE", address);
    this.#bound.set(address, transport);
    return address;
  }

  /** Releases the address, and closes connections to it. */
  unbind(address: string, transport: SimStation): void {
    if (this.#bound.get(address) !== transport) return;
    this.#bound.delete(address);
    for (const other of this.#bound.values()) other.peerClosed(transport);
  }

  /** The transport that listens at an address. */
  at(address: string): SimStation | undefined {
    return this.#bound.get(address);
  }

  /** A random delay for one transmission. */
  delayMs(): number {
    const { delayMinMs, delayMaxMs } = this.knobs;
    return delayMinMs + this.env.random.next() * (delayMaxMs - delayMinMs);
  }

  /** Returns true with this probability. */
  chance(rate: number): boolean {
    return rate > 0 && this.env.random.next() < rate;
  }
}
