/** Code that all HTTP servers of a process share: binding a port, and checking the host name that a browser used. */
import type { Server } from "node:http";
import { isIP } from "node:net";
import { OpError } from "../errors.js";
import { parseHostPort } from "../input/host-port.js";
import { isObject } from "../kinds.js";

/** An HTTP server that listens. */
export interface HttpServer {
  /** The address that is actually bound. */
  readonly address: string;
  close(): Promise<void>;
}

/** Binds the server to `wanted`, a `host:port`. Rejects with DL_ERR_ADDRESS_IN_USE or DL_ERR_INVALID_ADDRESS. */
export async function bindHttpServer(server: Server, wanted: string): Promise<HttpServer> {
  if (parseHostPort(wanted) === undefined) throw new OpError("DL_ERR_INVALID_ADDRESS", `${wanted} (HTTP)`);
  const colon = wanted.lastIndexOf(":");
  const host = wanted.slice(0, colon);
  const port = Number(wanted.slice(colon + 1));
  await new Promise<void>((resolve, reject) => {
    server.once("error", (error: NodeJS.ErrnoException) => {
      const code = error.code === "EADDRINUSE" ? "DL_ERR_ADDRESS_IN_USE" : "DL_ERR_INVALID_ADDRESS";
      reject(new OpError(code, `${wanted} (HTTP): ${error.message}`, { cause: error }));
    });
    server.listen(port, host.replace(/^\[|\]$/g, ""), resolve);
  });
  const bound = server.address();
  const address = `${host}:${isObject(bound) ? bound.port : port}`;
  const close = (): Promise<void> =>
    new Promise((resolve) => {
      server.close(() => resolve());
      server.closeAllConnections();
    });
  return { address, close };
}

/**
 * True if the host name that a request asks for is acceptable for this server. The check protects against DNS
 * rebinding: a foreign web page can reach this port through a browser if the page's domain resolves to this machine.
 * Such a domain is public and contains a dot. So a name with a dot is accepted only if it is configured, is an IP
 * address, or ends in `.localhost`.
 */
export function isAllowedHostName(asked: string, configured: readonly string[]): boolean {
  const nameOf = (address: string): string =>
    (parseHostPort(address)?.host ?? address).toLowerCase().replace(/\.$/, "");
  const name = nameOf(asked).replace(/^\[|\]$/g, "");
  return (
    !name.includes(".") ||
    isIP(name) !== 0 ||
    name.endsWith(".localhost") ||
    configured.some((own) => name === nameOf(own))
  );
}
