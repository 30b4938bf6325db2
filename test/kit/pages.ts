/** Web servers and browser clients for the tests of `attach`. The cookie of a browser client is its user's name. */
import { once } from "node:events";
import { createServer, type IncomingMessage, type Server } from "node:http";
import type { AddressInfo, Server as NetServer } from "node:net";
import type { TestContext } from "node:test";
import { type ClientOptions, WebSocket } from "ws";
import {
  type BrowserClient,
  type BrowserOptions,
  connect,
  type SocketClass,
} from "../../shared/client/web/browser/index.js";
import {
  BROWSER_CALL_TIMEOUT_MAX_MS,
  type Reply,
  WEBSOCKET_SUBPROTOCOL,
} from "../../shared/client/web/browser/protocol.js";
import { decodeValue, encodeValue } from "../../shared/objects/value.js";
import { eventually } from "./wait.js";

export function userOf({ headers }: IncomingMessage): string | undefined {
  return headers.cookie && decodeURIComponent(headers.cookie);
}

/** Listens on a free port, and resolves to `127.0.0.1:port`. */
export async function listening(t: TestContext, server: NetServer): Promise<string> {
  await once(server.listen(0, "127.0.0.1"), "listening");
  t.after(() => void server.close());
  return `127.0.0.1:${(server.address() as AddressInfo).port}`;
}

export async function webServer(t: TestContext): Promise<{ server: Server; address: string; url: string }> {
  const server = createServer((_, response) => response.end("the application"));
  const address = await listening(t, server);
  t.after(() => server.closeAllConnections());
  return { server, address, url: `ws://${address}/objects` };
}

/** A WebSocket class that sends the cookie of this user, and calls `onSocket` with each instance. */
export function socketsOf(user: () => string, onSocket?: (socket: WebSocket) => void): SocketClass {
  return class extends WebSocket {
    constructor(url: string, protocol: string) {
      super(url, protocol, { headers: { cookie: encodeURIComponent(user()) } });
      onSocket?.(this);
    }
  };
}

export function pageOf(t: TestContext, url: string, user: string, options: BrowserOptions = {}): BrowserClient {
  const page = connect(url, { WebSocket: socketsOf(() => user), timeoutMs: BROWSER_CALL_TIMEOUT_MAX_MS, ...options });
  t.after(() => page.close());
  return page;
}

/** Reads a watch or `follow` in the background. */
export function collect<T>(values: AsyncIterable<T>): { readonly all: T[]; error?: unknown; isDone?: true } {
  const result: ReturnType<typeof collect<T>> = { all: [] };
  const read = async (): Promise<void> => {
    for await (const value of values) result.all.push(value);
    result.isDone = true;
  };
  read().catch((error) => Object.assign(result, { error }));
  return result;
}

/** A browser client that follows none of the protocol's rules. It does not answer heartbeats. */
export class RawPage {
  readonly socket: WebSocket;
  readonly replies: Reply[] = [];
  /** Resolves to the close code and reason, or to the error of the handshake. */
  readonly ended: Promise<string>;

  constructor(t: TestContext, url: string, user: string, options: ClientOptions = {}) {
    this.socket = new WebSocket(url, WEBSOCKET_SUBPROTOCOL, {
      ...options,
      headers: { cookie: user, ...options.headers },
    });
    this.socket.on("message", (data: Buffer) => this.replies.push(decodeValue(data) as Reply));
    this.ended = new Promise((resolve) => {
      this.socket.on("error", ({ message }) => resolve(message));
      this.socket.on("close", (code, reason) => resolve(`${code} ${reason}`));
    });
    t.after(() => this.socket.terminate());
  }

  /** Resolves when the server has welcomed it. */
  static async open(t: TestContext, url: string, user: string, options?: ClientOptions): Promise<RawPage> {
    const page = new RawPage(t, url, user, options);
    await eventually("the welcome", () => page.replies[0]);
    return page;
  }

  send(request: object): void {
    this.socket.send(encodeValue(request, "request"));
  }

  /** A call of the room "lobby", unless `more` says otherwise. */
  callOf(id: number, name: string, args: unknown[] = [], more: object = {}): object {
    const [welcome] = this.replies;
    const latestMs = (welcome?.kind === "welcome" ? welcome.timeMs : 0) + BROWSER_CALL_TIMEOUT_MAX_MS;
    const timing = { page: "p", latestMs, confirmed: 0, timeoutMs: BROWSER_CALL_TIMEOUT_MAX_MS };
    return { kind: "call", id, type: "room", key: "lobby", name, args: encodeValue(args, "args"), ...timing, ...more };
  }

  /** Resolves to the next reply with this id, and removes it. */
  reply(id: number): Promise<Reply> {
    return eventually(`reply ${id}`, () => {
      const at = this.replies.findIndex((reply) => "id" in reply && reply.id === id);
      return at === -1 ? undefined : this.replies.splice(at, 1)[0];
    });
  }

  /** Resolves to the answer, or to the code of the failure. */
  async call(id: number, name: string, args: unknown[] = [], more: object = {}): Promise<unknown> {
    this.send(this.callOf(id, name, args, more));
    const reply = await this.reply(id);
    return reply.kind === "answer" ? decodeValue(reply.value) : reply.kind === "failure" && reply.code;
  }
}
