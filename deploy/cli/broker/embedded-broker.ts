/**
 * A small broker that speaks the NATS client protocol, for trying out Drumline without installing anything, and for
 * tests. It is a single process without clustering, persistence, TLS and accounts; production needs nats-server.
 *
 * Supported: INFO, CONNECT, PING, PONG, PUB, HPUB, SUB with queue groups, UNSUB with a maximum, +OK, -ERR, the
 * wildcards `*` and `>`, headers, no-responders, echo, max_payload, authentication by password or token, and
 * disconnecting slow consumers.
 *
 * Invariant: no client can stop the broker or disturb the connections of others, and the resources of each client are
 * limited.
 */
import { createHash, timingSafeEqual } from "node:crypto";
import { type AddressInfo, createServer, isIPv6, type Server, type Socket } from "node:net";
import type { Env, TimerHandle } from "../../../shared/env/env.js";
import { createRealEnv } from "../../../shared/env/real-env.js";
import { errorText, OpError } from "../../../shared/errors.js";
import { isObject } from "../../../shared/kinds.js";
import type { NatsPublishCommand } from "./broker-parser.js";
import {
  BrokerSession,
  type BrokerSessionContext,
  type BrokerSessionLimits,
  type BrokerSubscription,
  type ConnectOptions,
} from "./broker-session.js";
import { SubscriptionTrie } from "./subscription-trie.js";

/** The address, credentials and limits of the small NATS broker that `startEmbeddedBroker` runs in this process. */
export interface EmbeddedBrokerOptions {
  /** Address to listen on. Default 127.0.0.1. */
  readonly host?: string;
  /** Default 4222; 0 takes any free port. */
  readonly port?: number;
  readonly user?: string;
  readonly pass?: string;
  readonly token?: string;
  /** Maximum size of a payload with its headers, in bytes. Default 1 MiB. */
  readonly maxPayload?: number;
  /** Maximum number of unsent bytes for one client. A client that exceeds it is disconnected. Default 64 MiB. */
  readonly maxPending?: number;
  readonly maxConnections?: number;
  /** Maximum number of subscriptions per client. */
  readonly maxSubscriptions?: number;
  readonly pingIntervalMs?: number;
  readonly authTimeoutMs?: number;
  readonly env?: Pick<Env, "timers" | "logger" | "random">;
}

export interface EmbeddedBrokerStats {
  readonly connections: number;
  readonly totalConnections: number;
  readonly subscriptions: number;
  readonly inMessages: number;
  readonly inBytes: number;
  readonly outMessages: number;
  readonly outBytes: number;
  readonly slowConsumers: number;
  readonly protocolErrors: number;
  readonly authErrors: number;
}

/** A running NATS broker inside this process, for trying out Drumline and for tests. */
export interface EmbeddedBroker {
  /** `nats://host:port`, without credentials. */
  readonly url: string;
  readonly port: number;
  stats(): EmbeddedBrokerStats;
  /** Closes all connections after sending their collected output. Idempotent. */
  close(): Promise<void>;
}

/** The server version that is reported to clients. Clients use it to decide which features to enable. */
const SERVER_VERSION = "2.9.0";
const PINGS_OUT_MAX = 2;

/** Starts a small NATS broker in this process. Rejects with DL_ERR_ADDRESS_IN_USE or DL_ERR_INVALID_ADDRESS. */
export async function startEmbeddedBroker(options: EmbeddedBrokerOptions = {}): Promise<EmbeddedBroker> {
  const broker = new Broker(options);
  await broker.listen();
  return broker;
}

class Broker implements EmbeddedBroker, BrokerSessionContext {
  readonly env: Pick<Env, "timers" | "logger" | "random">;
  readonly limits: BrokerSessionLimits;
  readonly authRequired: boolean;
  readonly interest = new SubscriptionTrie<BrokerSubscription>();
  readonly #options: EmbeddedBrokerOptions;
  readonly #host: string;
  readonly #serverId: string;
  readonly #server: Server;
  readonly #sessions = new Set<BrokerSession>();
  readonly #touched = new Set<BrokerSession>();
  readonly #maxConnections: number;
  readonly #counts = {
    total: 0,
    inMessages: 0,
    inBytes: 0,
    outMessages: 0,
    outBytes: 0,
    slow: 0,
    protocol: 0,
    auth: 0,
  };
  #port = 0;
  #queueTurn = 0;
  #pinger: TimerHandle | undefined;
  #closing: Promise<void> | undefined;
  #onEmpty = (): void => {};

  constructor(options: EmbeddedBrokerOptions) {
    this.#options = options;
    this.env = options.env ?? createRealEnv();
    this.#host = options.host ?? "127.0.0.1";
    this.#serverId = this.env.random.hex(16).toUpperCase();
    this.#maxConnections = options.maxConnections ?? 4096;
    this.authRequired = options.user !== undefined || options.token !== undefined;
    this.limits = {
      controlLineBytesMax: 4096,
      payloadBytesMax: options.maxPayload ?? 1024 * 1024,
      pendingBytesMax: options.maxPending ?? 64 * 1024 * 1024,
      subscriptionsMax: options.maxSubscriptions ?? 65_536,
      authTimeoutMs: options.authTimeoutMs ?? 2000,
      pingsOutMax: PINGS_OUT_MAX,
    };
    this.#server = createServer((socket) => this.#accept(socket));
  }

  get port(): number {
    return this.#port;
  }

  get url(): string {
    return `nats://${isIPv6(this.#host) ? `[${this.#host}]` : this.#host}:${this.#port}`;
  }

  async listen(): Promise<void> {
    const port = this.#options.port ?? 4222;
    await new Promise<void>((resolve, reject) => {
      const refuse = (error: NodeJS.ErrnoException): void => reject(listenError(error, `${this.#host}:${port}`));
      this.#server.once("error", refuse);
      try {
        this.#server.listen({ host: this.#host, port }, () => {
          this.#server.removeListener("error", refuse);
          resolve();
        });
      } catch (error) {
        reject(new OpError("DL_ERR_INVALID_ADDRESS", `${this.#host}:${port}: ${errorText(error)}`));
      }
    });
    this.#server.on("error", (error) =>
      this.env.logger.error({ error: error.message }, "the broker's listener failed"),
    );
    this.#port = portOf(this.#server.address());
    this.#pinger = this.env.timers.every(this.#options.pingIntervalMs ?? 30_000, () => {
      for (const session of this.#sessions) session.heartbeat();
      this.flush();
    });
  }

  stats(): EmbeddedBrokerStats {
    const { total, inMessages, inBytes, outMessages, outBytes, slow, protocol, auth } = this.#counts;
    return {
      connections: this.#sessions.size,
      totalConnections: total,
      subscriptions: this.interest.size,
      inMessages,
      inBytes,
      outMessages,
      outBytes,
      slowConsumers: slow,
      protocolErrors: protocol,
      authErrors: auth,
    };
  }

  close(): Promise<void> {
    this.#closing ??= this.#shutDown();
    return this.#closing;
  }

  // Called by sessions.

  info(clientId: number): string {
    return JSON.stringify({
      server_id: this.#serverId,
      server_name: "drumline-embedded",
      version: SERVER_VERSION,
      proto: 1,
      host: this.#host,
      port: this.#port,
      headers: true,
      max_payload: this.limits.payloadBytesMax,
      client_id: clientId,
      ...(this.authRequired ? { auth_required: true } : {}),
    });
  }

  authorize(given: ConnectOptions): boolean {
    const { user, pass, token } = this.#options;
    if (!this.authRequired) return true;
    if (token !== undefined && sameSecret(given.token, token)) return true;
    return user !== undefined && sameSecret(given.user, user) && sameSecret(given.pass, pass ?? "");
  }

  route(from: BrokerSession, command: NatsPublishCommand): void {
    this.#counts.inMessages += 1;
    this.#counts.inBytes += command.payload.length;
    const matched = this.interest.match(command.subject);
    let delivered = 0;
    for (const subscription of matched.plain) {
      if (subscription.session === from && !from.echo) continue;
      if (subscription.session.deliver(subscription, command)) delivered += 1;
    }
    for (const members of matched.queues) if (this.#toOneOf(members, from, command)) delivered += 1;
    this.#counts.outMessages += delivered;
    this.#counts.outBytes += delivered * command.payload.length;
    if (delivered === 0 && command.reply !== undefined) from.tellNoResponders(command.reply);
  }

  touched(session: BrokerSession): void {
    this.#touched.add(session);
  }

  flush(): void {
    for (const session of this.#touched) session.flush();
    this.#touched.clear();
  }

  cutOff(reason: "slow consumer" | "protocol" | "auth"): void {
    if (reason === "slow consumer") this.#counts.slow += 1;
    else this.#counts[reason] += 1;
  }

  ended(session: BrokerSession): void {
    this.#sessions.delete(session);
    this.#touched.delete(session);
    if (this.#sessions.size === 0) this.#onEmpty();
  }

  // Internal methods.

  async #shutDown(): Promise<void> {
    this.#pinger?.cancel();
    const stopped = new Promise<void>((resolve) => {
      this.#server.close(() => resolve());
    });
    const emptied = new Promise<void>((resolve) => {
      this.#onEmpty = resolve;
    });
    for (const session of this.#sessions) session.finish();
    if (this.#sessions.size === 0) this.#onEmpty();
    await Promise.all([stopped, emptied]);
  }

  /**
   * Sends the message to one member of a queue group. Members take turns; if one cannot receive the message, the next
   * one gets it.
   */
  #toOneOf(members: readonly BrokerSubscription[], from: BrokerSession, command: NatsPublishCommand): boolean {
    this.#queueTurn = (this.#queueTurn + 1) >>> 0;
    for (let at = 0; at < members.length; at++) {
      const member = members[(this.#queueTurn + at) % members.length];
      if (member === undefined || (member.session === from && !from.echo)) continue;
      if (member.session.deliver(member, command)) return true;
    }
    return false;
  }

  #accept(socket: Socket): void {
    this.#counts.total += 1;
    const session = new BrokerSession(this, socket, this.#counts.total);
    this.#sessions.add(session);
    if (this.#sessions.size > this.#maxConnections) session.fail("maximum connections exceeded");
    else if (this.#closing !== undefined) session.finish();
  }
}

function portOf(address: string | AddressInfo | null): number {
  return isObject(address) ? address.port : 0;
}

function listenError(error: NodeJS.ErrnoException, address: string): OpError {
  if (error.code === "EADDRINUSE") return new OpError("DL_ERR_ADDRESS_IN_USE", address, { cause: error });
  return new OpError("DL_ERR_INVALID_ADDRESS", `${address}: ${error.message}`, { cause: error });
}

/** Compares secrets in constant time. */
function sameSecret(given: string, wanted: string): boolean {
  const digest = (text: string): Buffer => createHash("sha256").update(text).digest();
  return timingSafeEqual(digest(given), digest(wanted));
}
