/**
 * `attachGateway` accepts the WebSockets of browser clients on the application's own HTTP server, and serves the
 * client's script. The application still handles all other requests. The rest of this folder, and the package `ws`, are
 * loaded only from here.
 */

import type { IncomingMessage, ServerResponse } from "node:http";
import { Server } from "node:net";
import type { Duplex } from "node:stream";
import { createPureJsEnv } from "../../../env/plain-env.js";
import { errorText } from "../../../errors.js";
import { invalidArgument } from "../../../input/arguments.js";
import { interceptServerPath } from "../../../patches/intercept.js";
import type { BrowserClientScript } from "./client-file.js";
import { GatewayMonitor, type PageStats } from "./monitor.js";
import { type AttachOptions, settingsOf } from "./options.js";
import type { GatewayHostTransport } from "./route.js";

/** The WebSocket gateway that `attach` has added to one path of a server, with its browser connections. */
export interface Attachment {
  /**
   * Calls `authenticate` again now, for the connections of the user `caller` or of all users, and closes each
   * connection whose login has ended. On the remaining connections, watches and `follow` loops must pass `authorize`
   * again. Call this method after a logout, or when a user loses a permission.
   */
  recheck(caller?: string): Promise<void>;
  /** Returns the gateway's statistics since the call of `attach`, for the application's metrics. */
  stats(): PageStats;
  /**
   * Closes all connections and frees the path. The browser clients then try to reconnect. The HTTP server cannot finish
   * closing until this method is called. Closing the object client calls this method too. Idempotent.
   */
  close(): Promise<void>;
}

/** A server of `node:http` or `node:https`, such as the result of Express's `app.listen()`, or a Fastify instance. */
export type WebServer = Server | { readonly server: Server };

/**
 * Implements `ObjectClient.attach`. `onClose` is called once, when the gateway closes. Throws DL_ERR_INVALID_ARGUMENT.
 */
export function attachGateway(
  given: WebServer,
  options: AttachOptions,
  route: GatewayHostTransport,
  onClose: () => void,
): Attachment {
  const server: unknown = given instanceof Server ? given : Object(given).server;
  if (!(server instanceof Server)) {
    throw invalidArgument(
      "attach needs a server of node:http or node:https: with Express, give it the result of app.listen()",
    );
  }
  const settings = settingsOf(options);
  const env = createPureJsEnv();
  const monitor = new GatewayMonitor(settings.logger, env);
  const stopping = new AbortController();
  const onUpgrade = (request: IncomingMessage, socket: Duplex, head: Buffer): void => {
    // On an upgrade, Node removes its error listener from the socket. An unhandled error would crash the process.
    socket.on("error", () => socket.destroy());
    authenticator
      .then((opened) => opened.admit(request, socket, head))
      .catch((error) => {
        socket.destroy();
        monitor.warn("could not accept a browser client's connection", { error: errorText(error) });
      });
  };
  let clientFile: Promise<BrowserClientScript> | undefined;
  const onClientRequest = (request: IncomingMessage, response: ServerResponse): void => {
    import("./client-file.js")
      .then(async ({ readClientFile, sendClientScript }) => {
        clientFile ??= readClientFile();
        sendClientScript(await clientFile, request, response);
      })
      .catch((error) => {
        monitor.warn("cannot serve the browser client's script", { error: errorText(error) });
        if (response.headersSent) response.destroy();
        else response.writeHead(500).end();
      });
  };
  const stopServing = interceptServerPath(server, settings.path, { onUpgrade, onClientRequest });
  const authenticator = import("./connection-authenticator.js").then(
    ({ ConnectionAuthenticator }) => new ConnectionAuthenticator({ settings, route, monitor, env }, stopping.signal),
  );
  let closing: Promise<void> | undefined;
  const close = async (): Promise<void> => {
    stopServing();
    onClose();
    // Disconnect immediately, so that browser clients repeat their calls on another server, instead of getting errors
    // from an object client that is closing.
    stopping.abort();
    await (await authenticator).closed;
  };
  return {
    recheck: async (caller) => await (await authenticator).recheck(caller),
    stats: () => structuredClone(monitor.stats),
    close() {
      closing ??= close();
      return closing;
    },
  };
}
