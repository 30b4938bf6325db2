/**
 * A client connection of the embedded broker, with its options, subscriptions and output.
 *
 * Invariants: invalid input closes only the connection that it came from. A client that does not read its messages is
 * disconnected when its pending output exceeds `pendingBytesMax`. A session that has ended has no subscriptions.
 */
import type { Socket } from "node:net";
import type { Env, TimerHandle } from "../../../shared/env/env.js";
import { errorText } from "../../../shared/errors.js";
import { fieldsOf } from "../../../shared/input/fields.js";
import { isObject } from "../../../shared/kinds.js";
import {
  BrokerParser,
  type NatsCommandSink,
  type NatsParserLimits,
  type NatsPublishCommand,
  ProtocolViolation,
} from "./broker-parser.js";
import { BrokerOutputBuffer } from "./output-buffer.js";
import { isLiteralSubject, isValidSubscriptionSubject, type SubscriptionTrie } from "./subscription-trie.js";

/** The limits that the embedded NATS broker applies to each client connection. */
export interface BrokerSessionLimits extends NatsParserLimits {
  readonly pendingBytesMax: number;
  readonly subscriptionsMax: number;
  readonly authTimeoutMs: number;
  readonly pingsOutMax: number;
}

/** One subscription of a client of the embedded NATS broker. `sid` is the id that the client has chosen for it. */
export interface BrokerSubscription {
  readonly session: BrokerSession;
  readonly subject: string;
  readonly queue: string | undefined;
  readonly sid: string;
  /** Number of messages after which the subscription ends. */
  max: number | undefined;
  delivered: number;
  active: boolean;
}

/**
 * Options in the CONNECT message. Unknown options are ignored, because clients send many options, which vary with the
 * client's version.
 */
export interface ConnectOptions {
  readonly verbose: boolean;
  readonly pedantic: boolean;
  readonly echo: boolean;
  readonly headers: boolean;
  readonly noResponders: boolean;
  readonly user: string;
  readonly pass: string;
  readonly token: string;
}

/** The broker, as its sessions see it. */
export interface BrokerSessionContext {
  readonly env: Pick<Env, "timers" | "logger">;
  readonly limits: BrokerSessionLimits;
  readonly authRequired: boolean;
  readonly interest: SubscriptionTrie<BrokerSubscription>;
  /** Returns the INFO message for this client. */
  info(clientId: number): string;
  authorize(options: ConnectOptions): boolean;
  route(from: BrokerSession, command: NatsPublishCommand): void;
  /** Must be called when the output of a session has grown. */
  touched(session: BrokerSession): void;
  /** Sends the collected output of all sessions. */
  flush(): void;
  cutOff(reason: "slow consumer" | "protocol" | "auth"): void;
  ended(session: BrokerSession): void;
}

const NO_RESPONDERS = new TextEncoder().encode("NATS/1.0 503\r\n\r\n");
const LINGER_MS = 1000;

/**
 * One client connection of the embedded NATS broker. It runs the client's commands, and delivers messages to the
 * client.
 */
export class BrokerSession implements NatsCommandSink {
  readonly id: number;
  readonly #owner: BrokerSessionContext;
  readonly #socket: Socket;
  readonly #output: BrokerOutputBuffer;
  readonly #parser: BrokerParser;
  readonly #subscriptions = new Map<string, BrokerSubscription>();
  #options: ConnectOptions | undefined;
  #over = false;
  #pingsOut = 0;
  #timer: TimerHandle | undefined;

  constructor(owner: BrokerSessionContext, socket: Socket, id: number) {
    this.#owner = owner;
    this.#socket = socket;
    this.id = id;
    this.#output = new BrokerOutputBuffer(socket);
    this.#parser = new BrokerParser(owner.limits, this);
    socket.setNoDelay(true);
    socket.on("data", (chunk: Buffer) => this.#onData(chunk));
    socket.on("error", () => this.#end());
    socket.on("close", () => {
      this.#end();
      this.#timer?.cancel();
      owner.ended(this);
    });
    this.#reply(`INFO ${owner.info(id)}`);
    this.#output.flush();
    if (!owner.authRequired) return;
    this.#timer = owner.env.timers.after(owner.limits.authTimeoutMs, () => {
      if (this.#options === undefined) this.fail("Authentication Timeout", "auth");
    });
  }

  get echo(): boolean {
    return this.#options?.echo ?? true;
  }

  /** Sends an error to the client and closes its connection. */
  fail(text: string, reason: "protocol" | "auth" = "protocol"): void {
    if (this.#over) return;
    this.#owner.cutOff(reason);
    this.#output.add(`-ERR '${text}'`);
    this.finish();
  }

  /** Sends the collected output, then closes the connection. */
  finish(): void {
    this.#output.flush();
    this.#end();
    this.#socket.end();
    // Closes the socket even if the client neither reads nor closes it.
    this.#timer?.cancel();
    this.#timer = this.#owner.env.timers.after(LINGER_MS, () => this.#socket.destroy());
  }

  destroy(): void {
    this.#end();
    this.#socket.destroy();
  }

  flush(): void {
    this.#output.flush();
  }

  /** Pings the client, or disconnects it if `pingsOutMax` pings are unanswered. */
  heartbeat(): void {
    if (this.#over) return;
    if (this.#pingsOut >= this.#owner.limits.pingsOutMax) {
      this.fail("Stale Connection");
      return;
    }
    this.#pingsOut += 1;
    this.#reply("PING");
  }

  /** Sends a message to a subscription of this client. Returns false if the session or the subscription has ended. */
  deliver(subscription: BrokerSubscription, command: NatsPublishCommand): boolean {
    if (this.#over || !subscription.active) return false;
    const { subject, reply, headerBytes, payload } = command;
    const target = reply === undefined ? `${subject} ${subscription.sid}` : `${subject} ${subscription.sid} ${reply}`;
    if (headerBytes === 0) this.#output.add(`MSG ${target} ${payload.length}`, payload);
    else if (this.#options?.headers === true) {
      this.#output.add(`HMSG ${target} ${headerBytes} ${payload.length}`, payload);
    } else {
      this.#output.add(`MSG ${target} ${payload.length - headerBytes}`, payload.subarray(headerBytes));
    }
    subscription.delivered += 1;
    if (subscription.max !== undefined && subscription.delivered >= subscription.max) this.#drop(subscription);
    if (this.#output.pendingBytes > this.#owner.limits.pendingBytesMax) this.#slow();
    else this.#owner.touched(this);
    return true;
  }

  /** Tells the client, on its reply subject, that its request has no subscribers. */
  tellNoResponders(reply: string): void {
    if (this.#options?.noResponders !== true) return;
    const own = this.#owner.interest.match(reply);
    const inbox = [...own.plain, ...own.queues.flat()].find((each) => each.session === this);
    const command = { subject: reply, reply: undefined, headerBytes: NO_RESPONDERS.length, payload: NO_RESPONDERS };
    if (inbox !== undefined) this.deliver(inbox, command);
  }

  // Commands of the client.

  connect(text: string): void {
    let options: ConnectOptions;
    try {
      options = connectOptions(JSON.parse(text));
    } catch (error) {
      this.#owner.env.logger.debug({ client: this.id, error: errorText(error) }, "CONNECT is not JSON");
      throw new ProtocolViolation("Parser Error");
    }
    if (options.noResponders && !options.headers) {
      throw new ProtocolViolation("No Responders Requires Headers Support");
    }
    if (!this.#owner.authorize(options)) {
      this.fail("Authorization Violation", "auth");
      return;
    }
    this.#timer?.cancel();
    this.#options = options;
    this.#ok();
  }

  ping(): void {
    this.#reply("PONG");
  }

  pong(): void {
    this.#pingsOut = 0;
  }

  publish(command: NatsPublishCommand): void {
    if (!this.#admitted()) return;
    if (this.#options?.pedantic === true && !isLiteralSubject(command.subject))
      this.#reply("-ERR 'Invalid Publish Subject'");
    this.#owner.route(this, command);
    this.#ok();
  }

  subscribe(subject: string, queue: string | undefined, sid: string): void {
    if (!this.#admitted()) return;
    if (!isValidSubscriptionSubject(subject)) {
      this.#reply("-ERR 'Invalid Subject'");
      return;
    }
    if (!this.#subscriptions.has(sid)) {
      if (this.#subscriptions.size >= this.#owner.limits.subscriptionsMax) {
        throw new ProtocolViolation("Maximum Subscriptions Exceeded");
      }
      const subscription = { session: this, subject, queue, sid, max: undefined, delivered: 0, active: true };
      this.#subscriptions.set(sid, subscription);
      this.#owner.interest.add(subscription);
    }
    this.#ok();
  }

  unsubscribe(sid: string, max: number | undefined): void {
    if (!this.#admitted()) return;
    const subscription = this.#subscriptions.get(sid);
    if (subscription !== undefined) {
      if (max !== undefined && max > subscription.delivered) subscription.max = max;
      else this.#drop(subscription);
    }
    this.#ok();
  }

  // Internal methods.

  #onData(chunk: Buffer): void {
    if (this.#over) return;
    this.#pingsOut = 0;
    try {
      this.#parser.push(chunk, () => this.#over);
    } catch (error) {
      if (!(error instanceof ProtocolViolation)) throw error;
      this.fail(error.message);
    }
    this.#owner.flush();
  }

  #admitted(): boolean {
    if (!this.#owner.authRequired || this.#options !== undefined) return true;
    this.fail("Authorization Violation", "auth");
    return false;
  }

  #ok(): void {
    if (this.#options?.verbose === true) this.#reply("+OK");
  }

  #reply(line: string): void {
    if (this.#over) return;
    this.#output.add(line);
    if (this.#output.pendingBytes > this.#owner.limits.pendingBytesMax) this.#slow();
    else this.#owner.touched(this);
  }

  /** Disconnects the client. It gets no error message, because its buffers are full. */
  #slow(): void {
    this.#owner.cutOff("slow consumer");
    this.#owner.env.logger.warn({ client: this.id }, "disconnected a client that does not read its messages");
    this.destroy();
  }

  #drop(subscription: BrokerSubscription): void {
    subscription.active = false;
    this.#subscriptions.delete(subscription.sid);
    this.#owner.interest.remove(subscription);
  }

  #end(): void {
    if (this.#over) return;
    this.#over = true;
    for (const subscription of this.#subscriptions.values()) {
      subscription.active = false;
      this.#owner.interest.remove(subscription);
    }
    this.#subscriptions.clear();
  }
}

function connectOptions(value: unknown): ConnectOptions {
  if (!isObject(value) || Array.isArray(value)) throw new ProtocolViolation("Parser Error");
  const { verbose, pedantic, echo, headers, no_responders, user, pass, auth_token } = fieldsOf(value);
  const text = (field: unknown): string => (typeof field === "string" ? field : "");
  return {
    verbose: verbose === true,
    pedantic: pedantic === true,
    echo: echo !== false,
    headers: headers === true,
    noResponders: no_responders === true,
    user: text(user),
    pass: text(pass),
    token: text(auth_token),
  };
}
