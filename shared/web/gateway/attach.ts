/**
 * `attach`: takes the WebSockets of pages from the application's own HTTP server, and serves them their client. All
 * other requests stay the application's. The rest of this folder, with the package `ws`, is loaded only from here.
 */

import type { IncomingMessage, ServerResponse } from "node:http";
import { Server } from "node:net";
import type { Duplex } from "node:stream";
import { createPlainEnv } from "../../env/plain-env.js";
import { errorText } from "../../errors.js";
import { invalid } from "../../input/arguments.js";
import { intercept } from "../../patches/intercept.js";
import type { ClientFile } from "./client-file.js";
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

/** `onClose` is called once. Throws DL_ERR_INVALID_ARGUMENT. */
export function attach(given: WebServer, options: AttachOptions, route: BrowserRoute, onClose: () => void): Attachment {
  const server: unknown = given instanceof Server ? given : Object(given).server;
  if (!(server instanceof Server)) {
    throw invalid("attach needs a server of node:http or node:https: with Express, give it the result of app.listen()");
  }
  const settings = settingsOf(options);
  const env = createPlainEnv();
  const monitor = new Monitor(settings.logger, env);
  const stopping = new AbortController();
  const onUpgrade = (request: IncomingMessage, socket: Duplex, head: Buffer): void => {
    // Node has removed its own listener, and an error without one would end the process.
    socket.on("error", () => socket.destroy());
    gate
      .then((opened) => opened.admit(request, socket, head))
      .catch((error) => {
        socket.destroy();
        monitor.warn("could not accept a browser client's connection", { error: errorText(error) });
      });
  };
  let clientFile: Promise<ClientFile> | undefined;
  const onClientRequest = (request: IncomingMessage, response: ServerResponse): void => {
    import("./client-file.js")
      .then(async ({ readClientFile, sendClient }) => {
        clientFile ??= readClientFile();
        sendClient(await clientFile, request, response);
      })
      .catch((error) => {
        monitor.warn("cannot serve the browser client's script", { error: errorText(error) });
        if (response.headersSent) response.destroy();
        else response.writeHead(500).end();
      });
  };
  const stopServing = intercept(server, settings.path, { onUpgrade, onClientRequest });
  const gate = import("./gate.js").then(({ Gate }) => new Gate({ settings, route, monitor, env }, stopping.signal));
  let closing: Promise<void> | undefined;
  const close = async (): Promise<void> => {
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
