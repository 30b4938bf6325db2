/**
 * `import { connect } from "drumline/browser"`: calls, watches and follows objects from a web page, through the gateway
 * that `attach` adds to the application's web server. Nothing that this file imports may need Node, not even for its
 * types.
 */

import { OpError } from "../../../errors.js";
import { invalidArgument } from "../../../input/arguments.js";
import { BOOLEAN, FUNCTION, OptionTable, rule, SIGNAL } from "../../../input/option-table.js";
import { FOLLOW_OPTIONS, followStartPosition } from "../../../objects/cursor.js";
import type { ObjectDefinition, ObjectHandle, ObjectWatch } from "../../../objects/definition.js";
import type { CollectionName, FollowedRow, FollowOptions } from "../../../objects/follow.js";
import { BrowserCallQueue } from "./call-queue.js";
import { type Address, type ConnectionState, GatewayLink, type SocketClass } from "./gateway-link.js";
import { HANDLE_IDENTITY, type HandleIdentity, IS_LOGGED_OUT } from "./internals.js";
import { BROWSER_CALL_TIMEOUT_MAX_MS, type ObjectMethodInvocation, type WelcomeMessage } from "./protocol.js";
import { decodeAnswerOrThrow } from "./replies.js";
import { BrowserSubscriptions } from "./subscriptions.js";
import { encodeBrowserValue } from "./values.js";

export { isOpError, OpError } from "../../../errors.js";
export type { ObjectHandle, ObjectWatch } from "../../../objects/definition.js";
export { isRefusal, Refusal } from "../../../objects/refusal.js";
export type { Address, ConnectionState, Socket, SocketClass } from "./gateway-link.js";

/** Options of the browser client's `connect`. */
export interface BrowserOptions {
  /** Timeout of each call in milliseconds, including the wait for a connection. Default 30,000, at most 240,000. */
  readonly timeoutMs?: number | undefined;
  /**
   * Called with the initial state, and after each change of the state or the reason. `reason` says why a connection, or
   * an attempt to connect, has ended.
   */
  readonly onState?: ((state: ConnectionState, reason: string) => void) | undefined;
  /**
   * If true, watches and `follow` loops wait for `reconnect` while the state is `refused`. Default false: they fail in
   * that state.
   */
  readonly keepLoops?: boolean | undefined;
  /** The WebSocket class to use instead of the browser's, for example the class of the package `ws` in a test. */
  readonly WebSocket?: SocketClass | undefined;
}

/** Options for all calls of one handle in a browser client. */
export interface BrowserObjectOptions {
  /** Ends the calls and watches. A command that was already sent rejects with outcome `unknown`. */
  readonly signal?: AbortSignal | undefined;
  /** Overrides the `timeoutMs` of `connect`. */
  readonly timeoutMs?: number | undefined;
}

const TIMEOUT = rule(
  `1 to ${BROWSER_CALL_TIMEOUT_MAX_MS}`,
  (ms) => typeof ms === "number" && ms >= 1 && ms <= BROWSER_CALL_TIMEOUT_MAX_MS,
);
const CONNECT_OPTIONS = new OptionTable<BrowserOptions>({
  timeoutMs: TIMEOUT,
  onState: FUNCTION,
  keepLoops: BOOLEAN,
  WebSocket: FUNCTION,
});
const HANDLE_OPTIONS = new OptionTable<BrowserObjectOptions>({ signal: SIGNAL, timeoutMs: TIMEOUT }, { selects: true });

const TIMEOUT_MS = 30_000;
const CLOSED = "the page has closed its connection";
/**
 * Property names that a handle must not treat as methods. JavaScript reads them on any object, for example `then` when
 * an async function returns the object.
 */
const NO_METHODS: readonly string[] = ["then", "toJSON", "constructor"];

/**
 * Opens a WebSocket from a web page to the gateway that `attach` has added to your web server, and returns a client for
 * the objects. It returns immediately, and calls wait for the connection.
 *
 * `url` is the `path` of `attach`, and may be relative to the page. If it is a function, it is called before each
 * attempt to connect, so its URL can carry a fresh token. The function may be asynchronous. If the server refuses the
 * login, the client calls the function and tries once more before its state becomes `refused`. Throws
 * DL_ERR_INVALID_ARGUMENT.
 *
 * While a server renders the page, a client with a relative URL or an asynchronous function does not connect, and its
 * calls fail immediately.
 *
 * @example
 * ```ts
 * import { connect } from "drumline/browser";
 * import type { Room } from "./room.js"; // only the type, so its code stays out of the page
 *
 * const drumline = connect("/objects");
 * await drumline.object<typeof Room>("room", "lobby").say("hello");
 * for await (const { value } of drumline.follow<typeof Room, "messages">("room", "lobby", "messages")) {
 *   console.log(value.text);
 * }
 * ```
 */
export function connect(url: Address, options: BrowserOptions = {}): BrowserClient {
  return new BrowserClient(url, options);
}

/** The browser client, which `connect` returns. It reconnects automatically until it is closed or refused. */
export class BrowserClient {
  readonly #link: GatewayLink;
  readonly #calls: BrowserCallQueue;
  readonly #subscriptions: BrowserSubscriptions;
  readonly #timeoutMs: number;
  readonly #keepsLoops: boolean | undefined;
  readonly #listeners = new Set<() => void>();
  #caller: string | undefined;
  /**
   * The id of the last call that was made before `reconnect`. If the new connection belongs to another user, the calls
   * up to this id fail. Later calls belong to the new login. The value is reset to Infinity when the new connection
   * opens.
   */
  #lastIdOfLogin = Infinity;
  /** @internal */
  [IS_LOGGED_OUT] = false;
  #isClosed = false;
  #lastId = 0;

  /** @internal */
  constructor(address: Address, options: BrowserOptions) {
    CONNECT_OPTIONS.require("connect", options);
    const { timeoutMs = TIMEOUT_MS, onState, keepLoops, WebSocket } = options;
    const onChange = (): void => {
      const { state, reason } = this;
      if (state === "refused" || state === "open") this[IS_LOGGED_OUT] = state === "refused";
      this.#failIfEnded();
      // The link is idle if it runs outside a browser and cannot connect, as in server-side rendering. `onState` is not
      // called then, because it is written for a browser and may use its globals.
      if (this.#link.isIdle) return;
      // Each callback of the application runs in a microtask of its own, so that its exceptions cannot break the
      // client.
      queueMicrotask(() => onState?.(state, reason));
      for (const listener of this.#listeners) queueMicrotask(() => this.#listeners.has(listener) && listener());
    };
    this.#timeoutMs = timeoutMs;
    this.#keepsLoops = keepLoops;
    this.#link = new GatewayLink({
      WebSocket,
      address,
      next: () => this.#subscriptions.next() ?? this.#calls.next(),
      onWelcome: (welcome) => this.#onWelcome(welcome),
      onReply: (reply) => {
        if (reply.kind === "rows" || !this.#calls.onReply(reply)) this.#subscriptions.onReply(reply);
      },
      onChange,
    });
    this.#calls = new BrowserCallQueue(this.#link);
    this.#subscriptions = new BrowserSubscriptions(this.#link, () => ++this.#lastId);
    onChange();
  }

  /** The current state of the connection. */
  get state(): ConnectionState {
    return this.#link.state;
  }

  /**
   * Why the last connection or attempt has ended, in human-readable form. Empty at first, and while the state is
   * `open`.
   */
  get reason(): string {
    return this.#link.reason;
  }

  /**
   * The name that the server's `authenticate` returned for the last connection. Undefined until the client connects.
   */
  get caller(): string | undefined {
    return this.#caller;
  }

  /**
   * Returns the handle (a typed stub) of one object, whose commands and queries are asynchronous methods:
   * `object<typeof Room>("room", "lobby")`. The calls of one client to one object run in order, and each command runs
   * once. A method rejects with the `Refusal` that the object threw, or with an OpError.
   */
  object<Definition extends ObjectDefinition>(
    type: string | Definition,
    key: string,
    options: BrowserObjectOptions = {},
  ): ObjectHandle<Definition> {
    HANDLE_OPTIONS.check("object", options);
    const { signal, timeoutMs = this.#timeoutMs } = options;
    const target = targetOf(type, key);
    const invocationOf = (name: string, args: unknown[]): ObjectMethodInvocation => {
      return { ...target, name, args: encodeBrowserValue(args, `the arguments of ${target.type}.${name}`) };
    };
    const watch = (query: unknown, ...args: unknown[]): ObjectWatch<unknown> =>
      this.#subscriptions.open({ kind: "watch", ...invocationOf(String(query), args) }, signal);
    return new Proxy(Object.freeze({}), {
      get: (_, name) => {
        if (name === HANDLE_IDENTITY) return { client: this, ...target } satisfies HandleIdentity<this>;
        if (typeof name !== "string" || NO_METHODS.includes(name)) return undefined;
        if (name === "watch") return watch;
        return async (...args: unknown[]) => {
          const answer = this.#calls.call(++this.#lastId, invocationOf(name, args), timeoutMs, signal);
          this.#failIfEnded();
          return decodeAnswerOrThrow(await answer);
        };
      },
    }) as ObjectHandle<Definition>;
  }

  /**
   * Yields the appended rows of a collection in order, first the existing rows and then each new one, without a gap or
   * a repeat. Deleted rows are left out. Fails with DL_ERR_OBJECT_REPLACED if the object was removed and recreated. To
   * resume later, pass the `cursor` of the last row as `after`.
   */
  follow<Definition extends ObjectDefinition, Name extends CollectionName<Definition> = CollectionName<Definition>>(
    type: Definition | string,
    key: string,
    collection: Name,
    options: FollowOptions<number | string> = {},
  ): ObjectWatch<FollowedRow<Definition, Name>> {
    FOLLOW_OPTIONS.check("follow", options);
    const start = followStartPosition(options);
    const wanted = { kind: "follow", ...targetOf(type, key), name: String(collection), ...start } as const;
    return this.#subscriptions.open(wanted, options.signal) as ObjectWatch<FollowedRow<Definition, Name>>;
  }

  /** Calls `listener` after each change of `state`, `reason` or `caller`, until you call the returned function. */
  onChange(listener: () => void): () => void {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }

  /**
   * Reconnects immediately, for example after a login. Throws DL_ERR_CLOSED after `close`.
   *
   * Handles, watches and `follow` loops continue to work. But if the state was `refused`, the watches and `follow`
   * loops have already failed, unless the option `keepLoops` is set.
   *
   * Open calls continue too, unless another user has logged in. Calls that you make after `reconnect` belong to the new
   * login.
   */
  reconnect(): void {
    if (this.#isClosed) throw new OpError("DL_ERR_CLOSED", CLOSED);
    this.#lastIdOfLogin = this.#lastId;
    this.#subscriptions.resume();
    this.#link.reconnect();
    this.#failIfEnded();
  }

  /** Ends the connection. Calls that were already sent reject with outcome `unknown`, and the loops of watches end. */
  close(): void {
    this.#isClosed = true;
    this.#link.end("closed");
    if (this.#keepsLoops) this.#subscriptions.endAll("left");
  }

  #onWelcome({ caller }: WelcomeMessage): void {
    // If the user has changed, fail the earlier calls instead of sending them again. Under another user's name, the
    // hosts would not recognize a repeated call, and would run it as that user.
    if (caller !== (this.#caller ?? caller)) {
      this.#calls.failAll("DL_ERR_NOT_LOGGED_IN", "another user has logged in", this.#lastIdOfLogin);
    }
    this.#lastIdOfLogin = Infinity;
    this.#caller = caller;
    this.#calls.repeatAll();
    this.#subscriptions.repeatAll();
  }

  #failIfEnded(): void {
    if (this.state === "closed") {
      this.#calls.failAll("DL_ERR_CLOSED", CLOSED);
      this.#subscriptions.endAll("left");
    } else if (this.state === "refused") {
      this.#calls.failAll("DL_ERR_NOT_LOGGED_IN");
      if (!this.#keepsLoops) this.#subscriptions.endAll(new OpError("DL_ERR_NOT_LOGGED_IN"));
    } else if (this.#link.isIdle) {
      this.#calls.failAll("DL_ERR_INVALID_ARGUMENT", this.reason);
      this.#subscriptions.endAll(invalidArgument(this.reason));
    }
  }
}

function targetOf(type: string | ObjectDefinition, key: string): { readonly type: string; readonly key: string } {
  const name = typeof type === "string" ? type : type?.name;
  if (typeof name === "string" && typeof key === "string") return { type: name, key };
  throw invalidArgument(`type and key must be strings, but are ${name} and ${key}`);
}
