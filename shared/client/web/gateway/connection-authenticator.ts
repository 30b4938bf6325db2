/**
 * Admits the connections of browser clients: checks their origin and their login, and checks the login again at
 * intervals.
 *
 * Invariants: no message is read before `authenticate` has returned the user's name. A connection belongs to one user,
 * and is closed when `authenticate` returns another name or none, or fails.
 */
import type { IncomingMessage } from "node:http";
import type { Duplex } from "node:stream";
import { type WebSocket, WebSocketServer } from "ws";
import { STATUS_CODES } from "../../../env/http.js";
import { errorText } from "../../../errors.js";
import { parseOrigin } from "../../../input/origins.js";
import { isRefusal } from "../../../objects/refusal.js";
import { CLOSE_CODE_NOT_LOGGED_IN, WEBSOCKET_SUBPROTOCOL } from "../browser/protocol.js";
import { BrowserConnection, CLOSE_CODES, closeOrTerminateWebSocket } from "./browser-connection.js";
import { GatewayCollectionFollows } from "./feeds.js";
import type { GatewayContext } from "./route.js";
import { GatewayWatches } from "./watches.js";

const AUTHENTICATE_MS = 10_000;
const NAME_CHARS_MAX = 256;
const SHOWN_CHARS_MAX = 200;

/**
 * The result of authenticating a connection: either the user's name, or the reason for the refusal. Each reason is the
 * name of a counter in `PageStats.refused`.
 */
type Verdict = { readonly caller: string } | "login" | "authenticate";

/** Accepts the WebSockets of browser clients after checking origin and login, and rechecks the logins at intervals. */
export class ConnectionAuthenticator {
  readonly #context: GatewayContext;
  readonly #shared: { readonly feeds: GatewayCollectionFollows; readonly watches: GatewayWatches };
  readonly #sockets: WebSocketServer;
  /** The connections of each caller, with the requests that opened them. */
  readonly #connections = new Map<string, Map<BrowserConnection, IncomingMessage>>();
  /** Connections that wait for `authenticate`. */
  readonly #waiting = new Set<Duplex>();
  #rechecks = 0;
  readonly #stopping: AbortSignal;
  /** Resolves when `stopping` has aborted, and all connections are closed. */
  readonly closed: Promise<void>;

  constructor(context: GatewayContext, stopping: AbortSignal) {
    this.#stopping = stopping;
    this.#context = context;
    this.#shared = { feeds: new GatewayCollectionFollows(context), watches: new GatewayWatches(context) };
    const maxPayload = context.settings.limits.messageBytes;
    this.#sockets = new WebSocketServer({ noServer: true, maxPayload, handleProtocols: () => WEBSOCKET_SUBPROTOCOL });
    this.closed = new Promise((resolve) => this.#sockets.once("close", resolve));
    if (stopping.aborted) this.#close();
    else stopping.addEventListener("abort", () => this.#close());
  }

  async admit(request: IncomingMessage, socket: Duplex, head: Buffer): Promise<void> {
    if (!this.#passes(request, socket)) return;
    const rechecks = this.#rechecks;
    this.#waiting.add(socket);
    const verdict = await this.#authenticate(request);
    this.#waiting.delete(socket);
    // A browser cannot see the HTTP status of an upgrade, so a refusal accepts the WebSocket and closes it with a code.
    this.#sockets.handleUpgrade(request, socket, head, (webSocket) => {
      const caller = this.#callerOf(verdict, webSocket);
      if (caller === undefined) return;
      const connection = new BrowserConnection({ ...this.#context, ...this.#shared }, caller, webSocket, socket);
      this.#keep(connection, request);
      // If `recheck` was called while this connection was being authenticated, that call has missed the connection. The
      // user may have logged out after `authenticate` read the session, so check again.
      if (rechecks !== this.#rechecks) void this.#recheck(connection, request);
    });
  }

  async recheck(caller?: string): Promise<void> {
    this.#rechecks += 1;
    const groups = caller === undefined ? [...this.#connections.values()] : [this.#connections.get(caller) ?? []];
    await Promise.all(
      groups.flatMap((connections) =>
        [...connections].map(([connection, request]) => this.#recheck(connection, request)),
      ),
    );
  }

  #close(): void {
    for (const socket of this.#waiting) socket.destroy();
    for (const connections of this.#connections.values())
      for (const connection of connections.keys()) connection.close(CLOSE_CODES.stopping, "the server stops");
    this.#sockets.close();
  }

  #passes(request: IncomingMessage, socket: Duplex): boolean {
    const { settings, monitor } = this.#context;
    const { origin, host, "sec-websocket-protocol": protocols = "" } = request.headers;
    if (this.#stopping.aborted) refuseUpgrade(socket, 503);
    else if (!isAllowedOrigin(request, settings.origins)) {
      monitor.stats.refused.origin += 1;
      const fields = { origin: origin?.slice(0, SHOWN_CHARS_MAX), host: host?.slice(0, SHOWN_CHARS_MAX) };
      monitor.warn(
        "a page of another origin was refused: if it is yours, pass Host on in the proxy, or set origins",
        fields,
      );
      refuseUpgrade(socket, 403, "pages of other origins may not connect");
    } else if (!protocols.split(",").some((protocol) => protocol.trim() === WEBSOCKET_SUBPROTOCOL)) {
      monitor.stats.refused.protocol += 1;
      refuseUpgrade(socket, 400, `expected the protocol ${WEBSOCKET_SUBPROTOCOL}: connect with drumline/browser`);
    } else return true;
    return false;
  }

  /** Returns the name of an admitted user. Otherwise closes the connection, and returns undefined. */
  #callerOf(verdict: Verdict, webSocket: WebSocket): string | undefined {
    const { settings, monitor, env } = this.#context;
    const { connectionsPerCaller } = settings.limits;
    const refuse = (kind: keyof typeof monitor.stats.refused, code: number, reason: string): undefined => {
      monitor.stats.refused[kind] += 1;
      closeOrTerminateWebSocket(webSocket, { code, reason }, env);
    };
    if (verdict === "login") return refuse(verdict, CLOSE_CODE_NOT_LOGGED_IN, "not logged in");
    if (verdict === "authenticate") return refuse(verdict, CLOSE_CODES.later, "the login cannot be checked");
    const { caller } = verdict;
    if ((this.#connections.get(caller)?.size ?? 0) < connectionsPerCaller) return caller;
    monitor.warn("a browser client was refused at the limit connectionsPerCaller", { caller, connectionsPerCaller });
    return refuse("connectionsPerCaller", CLOSE_CODES.later, "this user has too many connections");
  }

  #keep(connection: BrowserConnection, request: IncomingMessage): void {
    const { settings, monitor, env } = this.#context;
    const connections = this.#connections.get(connection.caller) ?? new Map<BrowserConnection, IncomingMessage>();
    this.#connections.set(connection.caller, connections.set(connection, request));
    monitor.stats.pages += 1;
    const timer = env.timers.every(settings.recheckMs, () => void this.#recheck(connection, request));
    connection.signal.addEventListener("abort", () => {
      timer.cancel();
      monitor.stats.pages -= 1;
      connections.delete(connection);
      if (connections.size === 0) this.#connections.delete(connection.caller);
    });
  }

  /**
   * Authenticates an open connection again, and closes it unless `authenticate` returns the same user. The close code
   * lets the client reconnect, because the client's cookie may have been renewed meanwhile. The new connection is then
   * authenticated as usual.
   */
  async #recheck(connection: BrowserConnection, request: IncomingMessage): Promise<void> {
    const verdict = await this.#authenticate(request);
    if (typeof verdict === "object" && verdict.caller === connection.caller) connection.authorizeAgain();
    else connection.cutOff("login", "the login has ended");
  }

  /** Calls the application's `authenticate` with a timeout. Never rejects. */
  async #authenticate(request: IncomingMessage): Promise<Verdict> {
    const { settings, monitor, env } = this.#context;
    let cancel = (): void => {};
    try {
      const caller = await new Promise((resolve, reject) => {
        const timer = env.timers.after(AUTHENTICATE_MS, () => reject(new Error(`no answer in ${AUTHENTICATE_MS} ms`)));
        cancel = () => timer.cancel();
        // Middleware caches the session on the request object. `Object.create` gives each check a fresh view of the
        // request, so the session is cached only on that view, and the next check looks the session up again.
        Promise.resolve(settings.authenticate(Object.create(request))).then(resolve, reject);
      });
      if (caller === undefined || caller === null || caller === false || caller === "") return "login";
      if (typeof caller === "string" && caller.length <= NAME_CHARS_MAX && caller.isWellFormed()) return { caller };
      throw new Error(
        `its result must be a well-formed string of up to ${NAME_CHARS_MAX} characters, and is of type ${typeof caller}`,
      );
    } catch (error) {
      if (isRefusal(error)) return "login";
      monitor.warn("authenticate failed", { error: errorText(error) });
      return "authenticate";
    } finally {
      cancel();
    }
  }
}

/**
 * True if the request comes from the server's own origin, or from an origin in `others`. Browsers send the user's
 * cookies with the WebSocket of every page, whatever its origin, so only this check keeps a foreign page out. The check
 * may trust the headers of a proxy, because a page cannot set headers. A request without `Origin` does not come from a
 * browser, and is allowed.
 */
function isAllowedOrigin({ headers, socket }: IncomingMessage, others: readonly string[]): boolean {
  if (headers.origin === undefined) return true;
  const origin = parseOrigin(headers.origin);
  if (origin === undefined) return false;
  if (others.includes(origin)) return true;
  const first = (name: string): string | undefined => headers[name]?.toString().split(",")[0]?.trim().toLowerCase();
  const isSecure = "encrypted" in socket || /^(https|wss)$/.test(first("x-forwarded-proto") ?? "");
  // Accept an https origin even for a plain request, because a proxy may have terminated TLS without saying so.
  const schemes = isSecure ? ["https"] : ["https", "http"];
  const hosts = [first("host"), first("x-forwarded-host")].filter((host) => host !== undefined);
  return schemes.some((scheme) => hosts.some((host) => parseOrigin(`${scheme}://${host}`) === origin));
}

/** Answers with an HTTP status, and closes the connection. */
function refuseUpgrade(socket: Duplex, status: number, reason = ""): void {
  const headers = `Connection: close\r\nContent-Type: text/plain\r\nContent-Length: ${Buffer.byteLength(reason)}`;
  socket.on("error", () => socket.destroy());
  socket.end(`HTTP/1.1 ${status} ${STATUS_CODES[status]}\r\n${headers}\r\n\r\n${reason}`, () => socket.destroy());
}
