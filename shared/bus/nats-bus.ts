/**
 * Implements Bus with NATS. This is the only file that uses the `nats` package.
 *
 * This file does its own reconnecting, with a new NATS client each time. The client's built-in reconnect is not used
 * because it buffers messages and later sends them in a stale burst, cannot be closed before the first connection, and
 * stops permanently if a server refuses the credentials.
 *
 * Invariants: there is one connection, or attempt to connect, at a time. The exception is `move`, which switches to
 * another server: it opens the next connection before it closes the current one. Attempts continue until `close`, with
 * a random delay of 0.2 to 2 s. `close` leaves no socket or timer behind, even if the broker hangs. The number of bytes
 * that wait to be sent to the broker is limited by LIMITS.sendBufferBytesMax. Losing the broker logs one warning, and
 * reconnecting logs one message.
 */
import { Socket } from "node:net";
import type { ConnectionOptions, Msg, NatsConnection } from "nats";
import { type Env, pause, waitAtMost } from "../env/env.js";
import { errorText, OpError } from "../errors.js";
import { isObject } from "../kinds.js";
import { LIMITS } from "../limits.js";
import { backoffMs } from "../retries/backoff.js";
import { type BrokerConnection, BusCore } from "./bus-core.js";
import type { Bus } from "./port.js";
import {
  formatNatsHostPort,
  type NatsServerAddress,
  parseNatsServerAddress,
  probeNatsServer,
  serverIdentityOptions,
} from "./server-address.js";

/** Options of `createNatsBus`: the servers, the credentials, and the settings of the connection. */
export interface NatsBusOptions {
  /** `nats://host:port`, or several servers of one cluster. The address may contain credentials. */
  readonly servers: string | readonly string[];
  /** Called when connecting to every server has failed. A non-empty result replaces `servers`. @internal */
  readonly findServers?: (() => Promise<readonly string[]>) | undefined;
  readonly env: Env;
  /** Name of this connection in the broker's monitoring. */
  readonly name?: string;
  readonly user?: string;
  readonly pass?: string;
  readonly token?: string;
  /** Seed of an nkey (SU…). */
  readonly nkeySeed?: string;
  /** Contents of a .creds file. */
  readonly creds?: string;
  /** Called before each attempt to connect. Its result replaces the options `nkeySeed` and `creds`. @internal */
  readonly renewSecrets?: () => Pick<NatsBusOptions, "nkeySeed" | "creds">;
  readonly tls?: NatsTlsOptions;
  /** Prefix of the subjects for answers, for users who may only subscribe to certain subjects. Default `_INBOX`. */
  readonly inboxPrefix?: string;
  /** Minimum delay between attempts, in milliseconds. Default 200. */
  readonly reconnectMinMs?: number;
  /** Maximum delay between attempts, in milliseconds. Default 2000. */
  readonly reconnectMaxMs?: number;
  readonly connectTimeoutMs?: number;
  /** Interval between pings, in milliseconds. A broker that misses two pings counts as lost. Default 5000. */
  readonly pingIntervalMs?: number;
}

export interface NatsTlsOptions {
  readonly caFile?: string;
  readonly certFile?: string;
  readonly keyFile?: string;
  /** True if the broker starts TLS immediately, before it sends its INFO greeting. */
  readonly handshakeFirst?: boolean;
}

/** Returns immediately and connects in the background. Throws DL_ERR_INVALID_ADDRESS for an invalid address. */
export function createNatsBus(options: NatsBusOptions): Bus {
  const servers = (typeof options.servers === "string" ? options.servers.split(",") : options.servers).map((text) =>
    parseNatsServerAddress(text.trim()),
  );
  if (servers.length === 0) throw new OpError("DL_ERR_INVALID_ADDRESS", "no NATS server given");
  const connector = new Connector(options, servers);
  connector.start();
  return connector.core;
}

const PINGS_OUT_MAX = 2;
const CLOSE_FLUSH_MS = 1000;
/**
 * When the bus switches servers, it skips a server that has not sent its INFO greeting within this time, because the
 * broken network path may be the path to that server.
 */
const MOVE_GREETING_MS = 1000;
/** The error code that the NATS client gives to every server error that is not about credentials or permissions. */
const PROTOCOL_ERROR = "NATS_PROTOCOL_ERR";
const REFUSED =
  "the message bus refuses the credentials; retrying. Set natsUser and natsPassword, natsToken, natsCreds or natsNkey";
const DENIED = "the NATS server denies publishing to this subject: add it to the publish permissions of this NATS user";
const ONE_ADDRESS =
  "the NATS server is one of a cluster, but only one address is set, so this process cannot move to another server when a route between servers is cut; list each server in the setting nats";
const NO_TLS = "the NATS server does not offer TLS, which natsCa or an address with tls:// requires";
const LATER_TLS = "the NATS server does not begin with TLS: natsTlsFirst is for servers with handshake_first";

interface Connected {
  readonly connection: NatsConnection;
  readonly server: NatsServerAddress;
}

class Connector {
  readonly core: BusCore;
  readonly #options: NatsBusOptions;
  readonly #env: Env;
  readonly #abort = new AbortController();
  #servers: readonly NatsServerAddress[];
  #isFinding = false;
  #nextServer: number;
  #failures = 0;
  #warned = false;
  #warnedOfOneAddress = false;
  #current: NatsConnection | undefined;
  #running: Promise<void> = Promise.resolve();
  #moving: Promise<void> | undefined;
  /** The new connection that was opened to switch servers. It takes over when the current connection has closed. */
  #successor: Connected | undefined;

  constructor(options: NatsBusOptions, servers: readonly NatsServerAddress[]) {
    this.#options = options;
    this.#env = options.env;
    this.#servers = servers;
    // Start with a random server, so that the processes of a deployment are spread over the NATS cluster.
    this.#nextServer = options.env.random.int(servers.length);
    const { env, inboxPrefix } = options;
    this.core = new BusCore({ env, inboxPrefix, onClose: () => this.#stop(), onMove: () => this.#move() });
  }

  start(): void {
    this.#running = this.#run();
  }

  /** Connects, waits until the connection is lost, pauses, and starts again. Never rejects. */
  async #run(): Promise<void> {
    while (!this.#abort.signal.aborted) {
      const server = this.#servers[this.#nextServer % this.#servers.length];
      this.#nextServer += 1;
      if (server === undefined) return;
      try {
        let next: Connected | undefined = { connection: await this.#dial(server), server };
        while (next !== undefined) next = await this.#serve(next);
      } catch (error) {
        this.#failures += 1;
        this.#sayDown(server, errorText(error));
        if (this.#failures >= this.#servers.length) void this.#findServers();
      }
      await this.#pause();
    }
  }

  #move(): boolean {
    const from = this.#current;
    if (from === undefined || this.#moving !== undefined || this.#servers.length < 2) return false;
    this.#moving = this.#moveFrom(from).finally(() => {
      this.#moving = undefined;
    });
    return true;
  }

  /**
   * Switches from the connection `from` to the next server that answers. If no other server answers, the current
   * connection is kept. Never rejects.
   */
  async #moveFrom(from: NatsConnection): Promise<void> {
    const [servers, first] = [this.#servers, this.#nextServer];
    const isWanted = (): boolean => this.#current === from && !this.#abort.signal.aborted;
    for (let at = first; at < first + servers.length - 1 && isWanted(); at++) {
      const server = servers[at % servers.length];
      if (server === undefined) return;
      try {
        const connection = await this.#dial(server, MOVE_GREETING_MS);
        if (!isWanted()) return await closeHard(connection);
        this.#nextServer = at + 1;
        this.#successor = { connection, server };
        return await closeHard(from);
      } catch (error) {
        this.#env.logger.debug(
          { server: formatNatsHostPort(server), error: errorText(error) },
          "cannot move to this server",
        );
      }
    }
  }

  /**
   * Asks `findServers` for a new list of servers. This runs concurrently with the connection attempts, so that it
   * delays neither those attempts nor `close`.
   */
  async #findServers(): Promise<void> {
    const { findServers } = this.#options;
    if (findServers === undefined || this.#isFinding || this.#abort.signal.aborted) return;
    this.#isFinding = true;
    try {
      const found = await findServers();
      if (found.length > 0) this.#servers = found.map(parseNatsServerAddress);
    } catch (error) {
      this.#env.logger.warn({ error: errorText(error) }, "cannot find the servers of the message bus");
    } finally {
      this.#isFinding = false;
    }
  }

  async #dial(server: NatsServerAddress, greetingMs?: number): Promise<NatsConnection> {
    const timeoutMs = this.#options.connectTimeoutMs ?? 5000;
    const { address, offersTls } = await probeNatsServer(server, {
      timers: this.#env.timers,
      timeoutMs: greetingMs ?? timeoutMs,
      signal: this.#abort.signal,
      greeting: this.#options.tls?.handshakeFirst !== true,
      tls: this.#options.tls,
    });
    // Imported only when a server answers, so that hosts and commands that need no bus start faster.
    const nats = await import("nats");
    const client = clientOptions(nats, this.#options, { ...server, host: address }, timeoutMs);
    const needsTls = this.#options.tls !== undefined || server.tls;
    if (needsTls && !offersTls) throw new OpError("DL_ERR_TLS", NO_TLS);
    if (offersTls) client.tls = { ...this.#options.tls, ...serverIdentityOptions(server) };
    try {
      return await nats.connect(client);
    } catch (error) {
      throw /wrong version number/i.test(errorText(error)) ? new OpError("DL_ERR_TLS", LATER_TLS) : error;
    }
  }

  /**
   * Makes the bus use this connection until the connection closes. If the connection was closed in order to switch
   * servers, returns the new connection.
   */
  async #serve({ connection, server }: Connected): Promise<Connected | undefined> {
    const lost = connection.closed();
    if (this.#abort.signal.aborted) {
      await closeHard(connection);
      return undefined;
    }
    this.#current = connection;
    this.#failures = 0;
    const link = new NatsLink(connection, this.core, this.#env);
    void this.#watch(connection, link);
    this.#env.logger.info({ server: formatNatsHostPort(server) }, "connected to the message bus");
    this.#warned = false;
    if (this.#servers.length === 1 && connection.info?.cluster !== undefined && !this.#warnedOfOneAddress) {
      this.#warnedOfOneAddress = true;
      this.#env.logger.warn({ server: formatNatsHostPort(server) }, ONE_ADDRESS);
    }
    this.core.linkUp(link);
    const reason = await lost;
    this.#current = undefined;
    const successor = this.#successor;
    this.#successor = undefined;
    if (successor !== undefined || this.#abort.signal.aborted) return successor;
    this.#sayDown(server, reason instanceof Error ? reason.message : "the connection was closed");
    this.core.linkDown(`the connection to ${formatNatsHostPort(server)} was lost`);
    return undefined;
  }

  /** Logs errors that the broker reports. Returns when the connection ends. */
  async #watch(connection: NatsConnection, link: NatsLink): Promise<void> {
    try {
      for await (const status of connection.status()) {
        // A denied subscription is not handled here, because the client reports it to that subscription's callback.
        if (status.type === "error" && status.permissionContext?.operation !== "subscription") {
          const code = String(status.data);
          const subject = status.permissionContext?.subject;
          if (subject === undefined) this.#env.logger.warn({ code }, "the message broker reports an error");
          else this.#env.logger.warn({ code, subject }, DENIED);
          if (code === PROTOCOL_ERROR) link.doubtSubscriptions();
        }
        // Destroy the socket, because the client would wait until its last bytes are written, which never happens if
        // the broker hangs.
        if (status.type === "staleConnection") socketOf(connection)?.destroy();
      }
    } catch (error) {
      this.#env.logger.debug({ error: errorText(error) }, "the status of the bus connection ended");
    }
  }

  #sayDown(server: NatsServerAddress, error: string): void {
    if (this.#abort.signal.aborted) return;
    const fields = { server: formatNatsHostPort(server), error };
    if (this.#warned) this.#env.logger.debug(fields, "the message bus is still unreachable");
    else if (/authorization|authentication/i.test(error)) this.#env.logger.warn(fields, REFUSED);
    else this.#env.logger.warn(fields, "the message bus is unreachable; retrying");
    this.#warned = true;
  }

  /**
   * Waits before the next connection attempt. The delay grows after each failure, and is random so that clients do not
   * all reconnect to a restarted broker at the same moment.
   */
  async #pause(): Promise<void> {
    if (this.#abort.signal.aborted) return;
    const minMs = this.#options.reconnectMinMs ?? 200;
    const maxMs = Math.max(minMs, this.#options.reconnectMaxMs ?? 2000);
    const ceilingMs = backoffMs(minMs, maxMs, 1 + this.#failures);
    const delayMs = minMs + this.#env.random.next() * (ceilingMs - minMs);
    await pause(this.#env.timers, delayMs, this.#abort.signal);
  }

  /**
   * Closes the connection. Messages that were already published are still sent if the broker accepts them within
   * CLOSE_FLUSH_MS.
   */
  async #stop(): Promise<void> {
    this.#abort.abort();
    const connection = this.#current;
    if (connection !== undefined) {
      await this.#flush(connection);
      await closeHard(connection);
    }
    await this.#moving;
    await this.#running;
  }

  async #flush(connection: NatsConnection): Promise<void> {
    const flushed = connection.flush().catch((error: unknown) => {
      this.#env.logger.debug({ error: errorText(error) }, "the last messages to the bus may be lost");
    });
    await waitAtMost(this.#env.timers, CLOSE_FLUSH_MS, flushed);
  }
}

class NatsLink implements BrokerConnection {
  readonly #connection: NatsConnection;
  readonly #core: BusCore;
  readonly #env: Env;
  readonly #socket: Socket | undefined;
  readonly #unsubscribe = new Map<number, () => void>();

  constructor(connection: NatsConnection, core: BusCore, env: Env) {
    this.#connection = connection;
    this.#core = core;
    this.#env = env;
    this.#socket = socketOf(connection);
  }

  /** NATS announces the lower limit of an account only after the connection is established. */
  get frameBytesMax(): number {
    return Math.min(LIMITS.busPayloadBytesMax, this.#connection.info?.max_payload ?? LIMITS.busPayloadBytesMax);
  }

  send(subject: string, reply: string | undefined, frame: Uint8Array): void {
    if (this.#connection.isClosed()) throw lost("the connection was just lost");
    const waitingBytes = this.#socket?.writableLength ?? 0;
    if (waitingBytes > LIMITS.sendBufferBytesMax) {
      this.#core.countLost(1);
      throw lost(`the broker is not reading, ${waitingBytes} bytes are waiting`);
    }
    try {
      this.#connection.publish(subject, frame, reply === undefined ? undefined : { reply });
    } catch (error) {
      throw lost(errorText(error));
    }
  }

  subscribe(sid: number, pattern: string): void {
    if (this.#connection.isClosed()) return;
    const subscription = this.#connection.subscribe(pattern, {
      callback: (error, message) => {
        if (error === null) this.#receive(sid, message);
        else this.#core.subscriptionEnded(sid, error.message);
      },
    });
    this.#unsubscribe.set(sid, () => subscription.unsubscribe());
  }

  unsubscribe(sid: number): void {
    const unsubscribe = this.#unsubscribe.get(sid);
    this.#unsubscribe.delete(sid);
    if (!this.#connection.isClosed()) unsubscribe?.();
  }

  flush(done: () => void): void {
    this.#connection.flush().then(
      () => this.#afterErrors(done),
      (error: unknown) => this.#env.logger.debug({ error: errorText(error) }, "the broker did not answer a ping"),
    );
  }

  /**
   * Called when the server has reported an error that names no subject. Most such errors close the connection. If the
   * connection stays open, the server has refused a subscription, for example because `max_subscriptions` is exceeded.
   * The error does not say which one, so this method reports all subscriptions as ended, and the bus renews them.
   */
  doubtSubscriptions(): void {
    if (this.#connection.isClosed()) return;
    for (const sid of [...this.#unsubscribe.keys()]) this.#core.subscriptionEnded(sid, "the server reports an error");
  }

  /**
   * Calls `done` only after all pending microtasks have run, so that errors that the server sent before the pong are
   * handled first. The NATS client delivers errors through an async iterator, so an error may arrive a few microtasks
   * after the pong that completes the flush.
   */
  #afterErrors(done: () => void): void {
    this.#env.timers.soon(() => {
      if (!this.#connection.isClosed()) done();
    });
  }

  /**
   * Passes a received message to the bus. It must not throw, because the NATS client would then stop reading forever.
   */
  #receive(sid: number, message: Msg): void {
    try {
      const frame = message.data;
      if (frame.length === 0 && message.headers?.code === 503) {
        this.#core.noResponders(message.subject);
        return;
      }
      const reply = message.reply === "" ? undefined : message.reply;
      this.#core.receive({ sid, subject: message.subject, reply, frame });
    } catch (error) {
      this.#env.logger.error({ error: errorText(error) }, "a bus message could not be handled");
    }
  }
}

function clientOptions(
  nats: Pick<typeof import("nats"), "credsAuthenticator" | "nkeyAuthenticator">,
  options: NatsBusOptions,
  server: NatsServerAddress,
  timeoutMs: number,
): ConnectionOptions {
  const client: ConnectionOptions = {
    servers: [formatNatsHostPort(server)],
    timeout: timeoutMs,
    reconnect: false,
    noAsyncTraces: true,
    // Only use the configured servers: those that the cluster announces may be unreachable from here.
    ignoreClusterUpdates: true,
    pingInterval: options.pingIntervalMs ?? 5000,
    maxPingOut: PINGS_OUT_MAX,
  };
  if (options.name !== undefined) client.name = options.name;
  const user = options.user ?? (server.user === "" ? undefined : server.user);
  if (user !== undefined) {
    client.user = user;
    client.pass = options.pass ?? server.pass;
  }
  // In nats://NAME@host, the name is a token or a user without a password. The server checks the kind that it expects.
  const token = options.token ?? (options.user === undefined && client.pass === "" ? user : undefined);
  if (token !== undefined) client.token = token;
  const encoder = new TextEncoder();
  const { nkeySeed, creds } = options.renewSecrets?.() ?? options;
  if (nkeySeed !== undefined) client.authenticator = nats.nkeyAuthenticator(encoder.encode(nkeySeed));
  if (creds !== undefined) client.authenticator = nats.credsAuthenticator(encoder.encode(creds));
  return client;
}

function lost(detail: string): OpError {
  return new OpError("DL_ERR_BUS_LOST", detail);
}

/** Closes the connection without waiting for a broker that does not read. */
async function closeHard(connection: NatsConnection): Promise<void> {
  socketOf(connection)?.destroy();
  await connection.close();
}

/**
 * Returns the NATS client's socket, which is not public. The socket is needed to close the connection to a broker that
 * hangs, and to measure how much data is waiting. Returns undefined if a version of the NATS client has a different
 * internal structure. A test with a frozen broker detects that case.
 */
function socketOf(connection: NatsConnection): Socket | undefined {
  let at: unknown = connection;
  for (const key of ["protocol", "transport", "socket"]) {
    if (!isObject(at)) return undefined;
    at = Reflect.get(at, key);
  }
  return at instanceof Socket ? at : undefined;
}
