/**
 * HTTP server of a master or NodeHost process: /livez, /readyz, /metrics, and for masters the dashboard. It uses plain
 * HTTP, so it must not return any secrets.
 */
import type { IncomingMessage, RequestListener, ServerResponse } from "node:http";
import type { AddressInfo } from "node:net";
import type { DashboardResponse } from "../../master/dashboard/index.js";
import { checkAddress } from "../../nodehost/index.js";
import { isLoopbackIp } from "../../shared/access/exposure.js";
import { bindHttpServer, type HttpServer, isAllowedHostName } from "../../shared/access/http.js";
import type { Logger } from "../../shared/env/env.js";
import { createServer } from "../../shared/env/http.js";
import { errorText } from "../../shared/errors.js";
import { formatHostPort } from "../../shared/input/host-port.js";
import type { ProcessMetrics } from "./process-metrics.js";

const PROMETHEUS_TEXT = "text/plain; version=0.0.4; charset=utf-8";

/** The options of `startHttpServer`, which serves a process's health checks, metrics and further pages. */
export interface HttpServerOptions {
  /** `host:port`; port 0 = any free port. */
  readonly address: string;
  readonly registry: Pick<ProcessMetrics, "scrape">;
  /** Returns why the process is not ready, or "" if it is ready. */
  readonly notReady: () => string;
  /** Called before metrics are read, to update gauges. */
  readonly onScrape: () => unknown;
  /** Handles all paths except /livez, /readyz and /metrics. If undefined, there are no further pages. */
  readonly pages?: DashboardRequestHandler;
  /** Names or `host:port` under which browsers may request pages, in addition to the host in `address`. */
  readonly names?: readonly string[];
  /**
   * If true, the pages are served only on loopback, because they show without a login what needs the role `read`. If
   * `address` does not include a loopback address, the server listens on 127.0.0.1 too. Probes and metrics are served
   * on all its addresses.
   */
  readonly arePagesLocal?: boolean;
  /** Is told if the pages cannot be served on loopback. */
  readonly logger?: Pick<Logger, "warn">;
}

/** Handles a request for a path that the HTTP server does not serve itself. */
export type DashboardRequestHandler = (request: IncomingMessage) => Promise<DashboardResponse | undefined>;

/** The state of the process that runs the HTTP server. `defer` registers a step to run at shutdown. */
export interface HttpProcessLifecycle {
  readonly ready: boolean;
  /** Aborted when the process begins to stop. */
  readonly signal: AbortSignal;
  defer(step: () => Promise<void>): void;
}

/** The options of `startProcessHttp`. */
export interface ProcessHttpOptions extends Omit<HttpServerOptions, "address" | "notReady"> {
  /** If the address is undefined, no HTTP server is started. */
  readonly address: string | undefined;
  /** Returns further reasons why the process is not ready, or "" if there are none. */
  readonly notReady?: () => string;
  /** The reason why the process is still starting; empty if there is no particular one. */
  readonly whyStarting?: () => string;
}

/**
 * Starts the HTTP server of a process. The server runs until everything else is closed. Resolves to the bound address,
 * or "" if there is no server.
 */
export async function startProcessHttp(lifecycle: HttpProcessLifecycle, options: ProcessHttpOptions): Promise<string> {
  const { address } = options;
  if (address === undefined) return "";
  const notReady = (): string =>
    lifecycle.ready
      ? (options.notReady?.() ?? "")
      : lifecycle.signal.aborted
        ? "stopping"
        : options.whyStarting?.() || "starting";
  const server = await startHttpServer({ ...options, address, notReady });
  lifecycle.defer(() => server.close());
  return server.address;
}

/** Rejects with DL_ERR_ADDRESS_IN_USE or DL_ERR_INVALID_ADDRESS. */
export async function startHttpServer(options: HttpServerOptions): Promise<HttpServer> {
  checkAddress("httpAddress", options.address);
  const listener: RequestListener = (request, response) => {
    answer(options, request, response).catch((error: unknown) => send(response, 500, errorText(error)));
  };
  const server = createServer(listener);
  const bound = await bindHttpServer(server, options.address);
  const { address: ip, port } = server.address() as AddressInfo;
  if (options.arePagesLocal !== true || isLoopbackIp(ip) || ["0.0.0.0", "::"].includes(ip)) return bound;
  const localAddress = formatHostPort("127.0.0.1", port);
  // A master must run even if another process has this port on loopback.
  const local = await bindHttpServer(createServer(listener), localAddress).catch((error: unknown) => {
    options.logger?.warn({ error: errorText(error) }, `the dashboard cannot listen on ${localAddress}`);
  });
  return { address: bound.address, close: async () => void (await Promise.all([bound.close(), local?.close()])) };
}

async function answer(options: HttpServerOptions, request: IncomingMessage, response: ServerResponse): Promise<void> {
  const path = (request.url ?? "").split("?")[0];
  if (request.method !== "GET" && request.method !== "HEAD") return send(response, 405, "only GET is supported");
  switch (path) {
    case "/livez":
      // Allow cross-origin requests: the dashboard pages of other masters call /livez to find a reachable dashboard.
      if (options.pages !== undefined) response.setHeader("access-control-allow-origin", "*");
      return send(response, 200, "ok");
    case "/readyz": {
      const why = options.notReady();
      return why === "" ? send(response, 200, "ok") : send(response, 503, why);
    }
    case "/metrics": {
      options.onScrape();
      return send(response, 200, await options.registry.scrape(), PROMETHEUS_TEXT);
    }
    default: {
      if (options.arePagesLocal === true && !isLoopbackIp(request.socket.localAddress ?? "")) {
        const remedy = "reach 127.0.0.1 through a tunnel, or publish the dashboard with the setting httpAddress";
        return send(response, 403, `with certificates, the dashboard answers only on loopback: ${remedy}`);
      }
      const asked = request.headers.host ?? "";
      if (options.pages !== undefined && !isAllowedHostName(asked, [options.address, ...(options.names ?? [])])) {
        const names = "an address, localhost, a name without dots, or one of the settings (host, masters)";
        return send(response, 421, `Host is ${JSON.stringify(asked)}, expected ${names}`);
      }
      const page = await options.pages?.(request);
      if (page === undefined) return send(response, 404, "expected /livez, /readyz or /metrics");
      response.writeHead(page.status, page.headers);
      response.end(page.body);
    }
  }
}

function send(response: ServerResponse, status: number, text: string, type = "text/plain; charset=utf-8"): void {
  response.writeHead(status, { "content-type": type, "cache-control": "no-store" });
  response.end(text.endsWith("\n") ? text : `${text}\n`);
}
