/**
 * Simulates a broker and its buses within one process. It uses injected time and randomness, so the same seed produces
 * the same run.
 *
 * It can lose, delay, duplicate and reorder messages, stop the broker, deny subscriptions, and cut a bus off from the
 * broker. The bus may notice the cut only later. As with NATS, messages from one bus to another stay in order unless
 * reordering is enabled, and nothing is stored for a bus that is disconnected.
 */

import { type BrokerConnection, BusCore } from "../../../shared/bus/bus-core.js";
import type { Bus } from "../../../shared/bus/port.js";
import { subjectMatches } from "../../../shared/bus/subjects.js";
import type { Env, TimerHandle } from "../../../shared/env/env.js";
import { silentLogger } from "../../../shared/env/env.js";
import { OpError } from "../../../shared/errors.js";
import { NUMBER, nested, OBJECT, OptionTable } from "../../../shared/input/option-table.js";
import { LIMITS } from "../../../shared/limits.js";

const FAULTS = new OptionTable<SimFaults>({
  lossRate: NUMBER,
  duplicateRate: NUMBER,
  reorderRate: NUMBER,
  minDelayMs: NUMBER,
  maxDelayMs: NUMBER,
});
const OPTIONS = new OptionTable<SimBrokerOptions>({
  env: OBJECT,
  faults: nested<SimFaults>(FAULTS.rules),
  frameBytesMax: NUMBER,
  reconnectMinMs: NUMBER,
  reconnectMaxMs: NUMBER,
});
const CUT_OPTIONS = new OptionTable({ noticedAfterMs: NUMBER });

/** The faults that a simulated broker injects. Each probability is from 0 to 1 and applies per message. */
export interface SimFaults {
  /** Probability that a message is not delivered to a subscription. */
  readonly lossRate: number;
  /** Probability that a message is delivered twice. */
  readonly duplicateRate: number;
  /** Probability that a message may overtake earlier ones. */
  readonly reorderRate: number;
  readonly minDelayMs: number;
  readonly maxDelayMs: number;
}

/** Delivers every message once, in order and without delay. */
export const NO_FAULTS: SimFaults = { lossRate: 0, duplicateRate: 0, reorderRate: 0, minDelayMs: 0, maxDelayMs: 0 };

/** Environment and faults of a simulated broker. */
export interface SimBrokerOptions {
  readonly env: Pick<Env, "now" | "timers" | "random" | "crc32"> & Partial<Pick<Env, "logger">>;
  readonly faults?: Partial<SimFaults>;
  /** Maximum size of a broker message in bytes. Larger payloads are split. */
  readonly frameBytesMax?: number;
  readonly reconnectMinMs?: number;
  readonly reconnectMaxMs?: number;
}

/** Counts of broker messages. Each part of a split payload counts as one message. */
export interface SimBusStats {
  readonly published: number;
  readonly delivered: number;
  readonly lost: number;
  readonly duplicated: number;
}

interface SimMessage {
  readonly from: SimEndpoint;
  readonly subject: string;
  readonly reply: string | undefined;
  readonly frame: Uint8Array;
}

interface SimEndpoint {
  readonly name: string;
  readonly core: BusCore;
  readonly subscriptions: Map<number, string>;
  /**
   * How many times the bus has connected; 0 before the first connection. Messages sent during an earlier connection are
   * not delivered.
   */
  epoch: number;
  connected: boolean;
  cut: boolean;
  closed: boolean;
  pendingTimer: TimerHandle | undefined;
  /** Messages in flight, keyed by the name of the sending bus. Each queue has its oldest message first. */
  readonly inFlight: Map<string, (() => void)[]>;
}

/** An in-memory broker that loses, duplicates, delays and reorders messages as configured. */
export class SimBroker {
  readonly #env: SimBrokerOptions["env"];
  readonly #frameBytesMax: number;
  readonly #reconnectMinMs: number;
  readonly #reconnectMaxMs: number;
  readonly #endpoints = new Map<string, SimEndpoint>();
  /** Maps the name of a bus to a predicate that selects its denied subscriptions. */
  readonly #denied = new Map<string, (pattern: string) => boolean>();
  readonly #stats = { published: 0, delivered: 0, lost: 0, duplicated: 0 };
  #faults: SimFaults;
  #up = true;

  constructor(options: SimBrokerOptions) {
    OPTIONS.require("SimBroker", options);
    this.#env = options.env;
    this.#faults = { ...NO_FAULTS, ...options.faults };
    this.#frameBytesMax = options.frameBytesMax ?? LIMITS.busPayloadBytesMax;
    this.#reconnectMinMs = options.reconnectMinMs ?? 200;
    this.#reconnectMaxMs = options.reconnectMaxMs ?? 2000;
  }

  /** Returns the numbers of messages so far. */
  stats(): SimBusStats {
    return { ...this.#stats };
  }

  /** Changes the given faults for all later messages. */
  setFaults(faults: Partial<SimFaults>): void {
    FAULTS.require("setFaults", faults);
    this.#faults = { ...this.#faults, ...faults };
  }

  /** Creates a bus, which connects as soon as time advances. The name must be unique among open buses. */
  createBus(name: string): Bus {
    if (this.#endpoints.has(name)) throw new OpError("DL_ERR_INVALID_ARGUMENT", `a bus named ${name} exists`);
    const env = { ...pick(this.#env), logger: this.#env.logger ?? silentLogger };
    const core = new BusCore({ env, onClose: () => this.#closed(endpoint) });
    const endpoint: SimEndpoint = {
      name,
      core,
      subscriptions: new Map(),
      epoch: 0,
      connected: false,
      cut: false,
      closed: false,
      pendingTimer: undefined,
      inFlight: new Map(),
    };
    this.#endpoints.set(name, endpoint);
    this.#schedule(endpoint, 0, () => this.#connect(endpoint));
    return core;
  }

  /** Stops the broker. Every bus notices immediately. */
  down(): void {
    this.#up = false;
    for (const endpoint of this.#endpoints.values()) this.#disconnect(endpoint, "the broker is down");
  }

  /** Starts the broker again. The buses reconnect after random delays. */
  up(): void {
    if (this.#up) return;
    this.#up = true;
    for (const endpoint of this.#endpoints.values()) this.#reconnectSoon(endpoint);
  }

  /**
   * Stops all messages between the named bus and the broker. The bus notices the cut after `noticedAfterMs`, or
   * immediately by default.
   */
  cut(name: string, options: { readonly noticedAfterMs?: number } = {}): void {
    CUT_OPTIONS.check("cut", options);
    const endpoint = this.#endpoint(name);
    endpoint.cut = true;
    const notice = (): void => this.#disconnect(endpoint, "the broker does not answer");
    if (options.noticedAfterMs === undefined) notice();
    else this.#schedule(endpoint, options.noticedAfterMs, notice);
  }

  /** Ends `cut`. A bus that has not noticed the cut stays connected. */
  heal(name: string): void {
    const endpoint = this.#endpoint(name);
    if (!endpoint.cut) return;
    endpoint.cut = false;
    endpoint.pendingTimer?.cancel();
    this.#reconnectSoon(endpoint);
  }

  /**
   * Ends the subscriptions of the named bus and refuses new ones, as NATS does for a user who lacks the permission. The
   * bus can still publish. The denial also applies to a later bus of the same name. `isDenied` gets the subject of each
   * subscription. By default, all subscriptions are denied.
   */
  denySubscriptions(name: string, isDenied: (pattern: string) => boolean = () => true): void {
    this.#denied.set(name, isDenied);
    const endpoint = this.#endpoints.get(name);
    if (endpoint === undefined) return;
    for (const [sid, pattern] of endpoint.subscriptions) this.#subscribe(endpoint, sid, pattern);
  }

  /**
   * Ends `denySubscriptions`. The bus receives messages again after its next attempt to subscribe, within five seconds.
   */
  allowSubscriptions(name: string): void {
    this.#denied.delete(name);
  }

  #subscribe(endpoint: SimEndpoint, sid: number, pattern: string): void {
    if (this.#denied.get(endpoint.name)?.(pattern) === true) {
      endpoint.subscriptions.delete(sid);
      this.#answer(endpoint, () => endpoint.core.subscriptionEnded(sid, "the subscription is denied"));
    } else endpoint.subscriptions.set(sid, pattern);
  }

  /**
   * Delivers a reply from the broker itself to a bus, such as the denial of a subscription. Unlike messages, these
   * replies always keep their order, and are lost only if the connection is lost.
   */
  #answer(endpoint: SimEndpoint, hand: () => void): void {
    const { epoch } = endpoint;
    this.#env.timers.after(0, () => {
      if (endpoint.connected && endpoint.epoch === epoch) hand();
    });
  }

  #endpoint(name: string): SimEndpoint {
    const endpoint = this.#endpoints.get(name);
    if (endpoint === undefined) throw new OpError("DL_ERR_INVALID_ARGUMENT", `no bus named ${name}`);
    return endpoint;
  }

  #schedule(endpoint: SimEndpoint, delayMs: number, call: () => void): void {
    endpoint.pendingTimer?.cancel();
    endpoint.pendingTimer = this.#env.timers.after(delayMs, call);
  }

  #reconnectSoon(endpoint: SimEndpoint): void {
    if (endpoint.connected || endpoint.closed) return;
    const span = this.#reconnectMaxMs - this.#reconnectMinMs;
    const delayMs = this.#reconnectMinMs + this.#env.random.next() * span;
    this.#schedule(endpoint, delayMs, () => this.#connect(endpoint));
  }

  #connect(endpoint: SimEndpoint): void {
    if (!this.#up || endpoint.cut || endpoint.closed || endpoint.connected) return;
    endpoint.epoch += 1;
    endpoint.connected = true;
    endpoint.core.linkUp(this.#link(endpoint, endpoint.epoch));
  }

  #disconnect(endpoint: SimEndpoint, reason: string): void {
    endpoint.pendingTimer?.cancel();
    if (!endpoint.connected) return;
    endpoint.connected = false;
    endpoint.subscriptions.clear();
    endpoint.core.linkDown(reason);
  }

  async #closed(endpoint: SimEndpoint): Promise<void> {
    endpoint.closed = true;
    endpoint.connected = false;
    endpoint.subscriptions.clear();
    endpoint.pendingTimer?.cancel();
    this.#endpoints.delete(endpoint.name);
  }

  #link(endpoint: SimEndpoint, epoch: number): BrokerConnection {
    const current = (): boolean => endpoint.connected && endpoint.epoch === epoch;
    return {
      frameBytesMax: this.#frameBytesMax,
      send: (subject, reply, frame) => {
        if (current()) this.#publish({ from: endpoint, subject, reply, frame });
      },
      subscribe: (sid, pattern) => {
        if (current()) this.#subscribe(endpoint, sid, pattern);
      },
      unsubscribe: (sid) => {
        if (current()) endpoint.subscriptions.delete(sid);
      },
      flush: (done) => {
        if (current()) this.#answer(endpoint, done);
      },
    };
  }

  #publish(message: SimMessage): void {
    this.#stats.published += 1;
    if (message.from.cut) {
      this.#stats.lost += 1;
      return;
    }
    const { from, subject, reply, frame } = message;
    let interested = 0;
    for (const to of this.#endpoints.values()) {
      for (const [sid, pattern] of to.subscriptions) {
        if (!subjectMatches(pattern, subject)) continue;
        interested += 1;
        this.#deliver(message, to, () => to.core.receive({ sid, subject, reply, frame }));
      }
    }
    if (interested === 0 && reply !== undefined) this.#deliver(message, from, () => from.core.noResponders(reply));
  }

  #deliver(message: SimMessage, to: SimEndpoint, hand: () => void): void {
    const { lossRate, duplicateRate } = this.#faults;
    if (this.#chance(lossRate)) {
      this.#stats.lost += 1;
      return;
    }
    this.#send(message, to, hand);
    if (!this.#chance(duplicateRate)) return;
    this.#stats.duplicated += 1;
    this.#send(message, to, hand);
  }

  /**
   * Delivers a message after a random delay. Different delays would reorder messages, so messages from one bus to
   * another share a queue, and each timer delivers the oldest message in that queue. A message that is picked for
   * reordering bypasses the queue.
   */
  #send(message: SimMessage, to: SimEndpoint, hand: () => void): void {
    const { minDelayMs, maxDelayMs, reorderRate } = this.#faults;
    const epoch = to.epoch;
    const arrive = (): void => {
      const lost = to.cut || !to.connected || to.epoch !== epoch;
      this.#stats[lost ? "lost" : "delivered"] += 1;
      if (!lost) hand();
    };
    const delayMs = minDelayMs + this.#env.random.next() * (maxDelayMs - minDelayMs);
    if (this.#chance(reorderRate)) {
      this.#env.timers.after(delayMs, arrive);
      return;
    }
    const queue = to.inFlight.getOrInsert(message.from.name, []);
    queue.push(arrive);
    this.#env.timers.after(delayMs, () => {
      queue.shift()?.();
      if (queue.length === 0) to.inFlight.delete(message.from.name);
    });
  }

  /**
   * Returns true with probability `rate`. A random number is drawn only if the rate is above 0. So a disabled fault
   * uses up no random numbers, and has no influence on the other random decisions.
   */
  #chance(rate: number): boolean {
    return rate > 0 && this.#env.random.next() < rate;
  }
}

function pick(env: SimBrokerOptions["env"]): Pick<Env, "now" | "timers" | "random" | "crc32"> {
  return { now: () => env.now(), timers: env.timers, random: env.random, crc32: env.crc32 };
}
