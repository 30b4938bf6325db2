/**
 * Decides which web pages may call objects (the `Origin` header), and under which host names (the `Host` header). A
 * browser sends requests for every page that its user opens, so without these checks a foreign page could call hosts in
 * the user's network.
 */
import type { IncomingMessage, ServerResponse } from "node:http";
import { isAllowedHostName } from "../../../shared/access/index.js";
import { OpError } from "../../../shared/errors.js";
import {
  HOST_NAME_FORMAT_HINT,
  ORIGIN_FORMAT_HINT,
  parseHostName,
  parseOrigin,
} from "../../../shared/input/origins.js";
import { HttpError } from "./failure.js";
import { ALLOWED_HTTP_METHODS } from "./request.js";

/** Time for which a browser keeps the answer to a preflight. */
const PREFLIGHT_SECONDS = 600;

interface Allowed {
  readonly hosts?: readonly string[] | undefined;
  readonly origins?: readonly string[] | undefined;
}

/** Checks the `Origin` and `Host` headers of HTTP requests, so that foreign web pages cannot call objects. */
export class OriginPolicy {
  /** True if the port was opened to web pages or to further host names, so that strangers may reach it. */
  readonly isPublic: boolean;
  readonly #origins: readonly string[];
  readonly #names: readonly string[];
  /** The last `Host` header that was accepted. It is cached, because nearly all requests have the same one. */
  #lastOwn: string | undefined;

  /** `own` are the addresses of this host. Throws DL_ERR_INVALID_CONFIG. */
  constructor({ hosts = [], origins = [] }: Allowed, own: readonly string[]) {
    this.isPublic = hosts.length + origins.length > 0;
    this.#origins = origins.map((origin) => parseOrigin(origin) ?? refuse("origins", origin, ORIGIN_FORMAT_HINT));
    const names = hosts.map((host) => parseHostName(host) ?? refuse("hosts", host, HOST_NAME_FORMAT_HINT));
    this.#names = [...own, ...names, ...this.#origins.map((origin) => new URL(origin).hostname)];
  }

  /**
   * Throws unless the request may be served. For a listed origin, it sets the headers that let the web page read the
   * answer.
   */
  check(request: IncomingMessage, host: string, response: ServerResponse): void {
    const { origin } = request.headers;
    if (origin !== undefined && this.#origins.includes(origin)) {
      response.setHeader("access-control-allow-origin", origin);
      response.setHeader("access-control-expose-headers", "retry-after");
      response.setHeader("vary", "origin");
    } else if (origin !== undefined && origin.replace(/^https?:\/\//, "") !== host) {
      const expected = `expected none, that of ${host}, or one in the setting objectsOrigins`;
      throw new HttpError(403, `Origin is ${origin}, ${expected}: foreign pages may not call`);
    }
    // Skip the check of the host name with TLS: the browser has then checked the name against the certificate, which
    // prevents DNS rebinding.
    if (host === this.#lastOwn || "encrypted" in request.socket) return;
    if (isAllowedHostName(host, this.#names)) {
      this.#lastOwn = host;
      return;
    }
    const expected = "an address, a name without dots, the name of this host, or one in the setting objectsHosts";
    throw new HttpError(421, `Host is ${host}, expected ${expected}`);
  }
}

/**
 * Answers a CORS preflight from an allowed origin, or returns false for any other request. Call it before
 * authentication, because browsers send preflights without credentials.
 */
export function answerPreflight({ method, headers }: IncomingMessage, response: ServerResponse): boolean {
  if (method !== "OPTIONS" || !response.hasHeader("access-control-allow-origin")) return false;
  response.writeHead(204, {
    "access-control-allow-methods": ALLOWED_HTTP_METHODS,
    // Allow any header: the origin is trusted, and its libraries add headers of their own, for example for tracing.
    "access-control-allow-headers": headers["access-control-request-headers"]?.replace(/[^\w, -]/g, "") ?? "",
    "access-control-max-age": `${PREFLIGHT_SECONDS}`,
  });
  response.end();
  return true;
}

function refuse(option: string, value: string, form: string): never {
  throw new OpError("DL_ERR_INVALID_CONFIG", `${option} has ${JSON.stringify(value)}, expected ${form}`);
}
