/**
 * `attach`: takes the WebSockets of pages from the application's own HTTP server, and serves them their client. All
 * other requests stay the application's. The rest of this folder, with the package `ws`, is loaded only from here.
 */

import type { IncomingMessage, ServerResponse } from "node:http";
import { Server } from "node:net";
import type { Duplex } from "node:stream";
import { invalid } from "../codec/arguments.js";
import { createRealEnv } from "../env/real-env.js";
import { errorText } from "../errors.js";
import { refuseUpgrade } from "./handshake.js";
import { Monitor, type PageStats } from "./monitor.js";
import { type AttachOptions, settingsOf } from "./options.js";
import type { BrowserRoute } from "./route.js";

/** The pages of one path of one server. Made by `attach`. */
export interface Attachment {
  /**
   * Asks `authenticate` again now, for the connections of one user or for all, and closes those whose login has ended.
   * The watches and `follow` loops of the others must pass `authorize` again. Call it after a logout, or when a user
   * loses a right.
   */
  recheck(caller?: string): Promise<void>;
  /** Counts since `attach`, for the application's metrics. */
  stats(): PageStats;
  /**
   * Closes all connections and frees the path; the pages try to connect again. An HTTP server does not close before
   * this. Closing the client of the objects calls it, too. Idempotent.
   */
  close(): Promise<void>;
}

/** A server of `node:http` or `node:https`, such as `app.listen()` of Express returns, or an instance of Fastify. */
export type WebServer = Server | { readonly server: Server };

/** Marks the `upgrade` listeners of all copies of this package with their paths. */
const PATH = Symbol.for("drumline.attachedPath");

/** `onClose` is called once. Throws DL_ERR_INVALID_ARGUMENT. */
export function attach(given: WebServer, options: AttachOptions, route: BrowserRoute, onClose: () => void): Attachment {
  const server: unknown = given instanceof Server ? given : Object(given).server;
  if (!(server instanceof Server)) {
    throw invalid("attach needs a server of node:http or node:https: with Express, give it the result of app.listen()");
  }
  const settings = settingsOf(options);
  const { path } = settings;
  const attachedPaths = (): unknown[] => server.listeners("upgrade").map((listener) => Reflect.get(listener, PATH));
  if (attachedPaths().includes(path)) throw invalid(`the path ${path} of this server is already attached`);
  const env = createRealEnv();
  const monitor = new Monitor(settings.logger, env);
  const stopping = new AbortController();
  const gate = import("./gate.js").then(({ Gate }) => new Gate({ settings, route, monitor, env }, stopping.signal));
  const onUpgrade = (request: IncomingMessage, socket: Duplex, head: Buffer): void => {
    // Node has removed its own listener, and an error without one would end the process.
    socket.on("error", () => socket.destroy());
    gate
      .then((opened) => opened.admit(request, socket, head))
      .catch((error) => {
        socket.destroy();
        monitor.warn("a page could not be admitted", { error: errorText(error) });
      });
  };
  // Node emits upgrades only while there is a listener, and then leaves them open. Unless the application has one, the
  // last of ours ends those of other paths.
  const onOtherUpgrade = (request: IncomingMessage, socket: Duplex): void => {
    const paths = attachedPaths();
    if (paths.at(-1) === path && !paths.includes(undefined) && !paths.includes(pathOf(request)))
      refuseUpgrade(socket, 404);
  };
  server.on("upgrade", Object.assign(onOtherUpgrade, { [PATH]: path }));
  const onClientRequest = (request: IncomingMessage, response: ServerResponse): void => {
    import("./client-file.js")
      .then(({ sendClient }) => sendClient(request, response))
      .catch((error) => {
        monitor.warn("the client for pages cannot be served", { error: errorText(error) });
        if (response.headersSent) response.destroy();
        else response.writeHead(500).end();
      });
  };
  const stopServing = intercept(server, path, { onUpgrade, onClientRequest });
  let closing: Promise<void> | undefined;
  const close = async (): Promise<void> => {
    server.off("upgrade", onOtherUpgrade);
    stopServing();
    onClose();
    // At once, so that pages repeat their calls elsewhere, and get no error of a client that is closing.
    stopping.abort();
    await (await gate).closed;
  };
  return {
    recheck: async (caller) => await (await gate).recheck(caller),
    stats: () => structuredClone(monitor.stats),
    close() {
      closing ??= close();
      return closing;
    },
  };
}

function pathOf({ url = "" }: IncomingMessage): string {
  return url.split("?", 1)[0] ?? "";
}

interface Handlers {
  onUpgrade(request: IncomingMessage, socket: Duplex, head: Buffer): void;
  onClientRequest(request: IncomingMessage, response: ServerResponse): void;
}

/**
 * Takes the upgrades of a path, and GET and HEAD of `client.js` below it, before any listener sees them. A listener could
 * not do that, because all others would answer too: most WebSocket libraries accept or destroy every upgrade. Returns
 * the function that ends it.
 */
function intercept(server: Server, path: string, handlers: Handlers): () => void {
  const clientPath = `${path.replace(/\/$/, "")}/client.js`;
  const before = server.emit;
  let isActive = true;
  const emit = (event: string, ...args: unknown[]): boolean => {
    const request = args[0] as IncomingMessage;
    const isRead = isActive && event === "request" && (request.method === "GET" || request.method === "HEAD");
    if (isRead && pathOf(request) === clientPath) handlers.onClientRequest(request, args[1] as ServerResponse);
    else if (isActive && event === "upgrade" && pathOf(request) === path) {
      handlers.onUpgrade(request, args[1] as Duplex, args[2] as Buffer);
    } else return Reflect.apply(before, server, [event, ...args]);
    return true;
  };
  server.emit = emit;
  return () => {
    isActive = false;
    if (server.emit === emit) server.emit = before;
  };
}
