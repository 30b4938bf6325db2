/** The checks of a request for a WebSocket that need no login, and the answer to one that fails them. */
import { type IncomingMessage, STATUS_CODES } from "node:http";
import type { Duplex } from "node:stream";
import { parseOrigin } from "../../codec/origins.js";

/**
 * Browsers send the user's cookies with the WebSocket of every page, whatever its origin, so only this check keeps a
 * foreign page out. It may trust the headers of a proxy, because a page cannot set any. A request without `Origin` comes
 * from no browser.
 */
export function isAllowedOrigin({ headers, socket }: IncomingMessage, others: readonly string[]): boolean {
  if (headers.origin === undefined) return true;
  const origin = parseOrigin(headers.origin);
  if (origin === undefined) return false;
  if (others.includes(origin)) return true;
  const first = (name: string): string | undefined => headers[name]?.toString().split(",")[0]?.trim().toLowerCase();
  const isSecure = "encrypted" in socket || /^(https|wss)$/.test(first("x-forwarded-proto") ?? "");
  // A proxy may have ended TLS without saying so.
  const schemes = isSecure ? ["https"] : ["https", "http"];
  const hosts = [first("host"), first("x-forwarded-host")].filter((host) => host !== undefined);
  return schemes.some((scheme) => hosts.some((host) => parseOrigin(`${scheme}://${host}`) === origin));
}

/** Answers with a status of HTTP, and closes the connection. */
export function refuseUpgrade(socket: Duplex, status: number, reason = ""): void {
  const headers = `Connection: close\r\nContent-Type: text/plain\r\nContent-Length: ${Buffer.byteLength(reason)}`;
  socket.on("error", () => socket.destroy());
  socket.end(`HTTP/1.1 ${status} ${STATUS_CODES[status]}\r\n${headers}\r\n\r\n${reason}`, () => socket.destroy());
}
