/**
 * HTTP server of a master or NodeHost process: /livez, /readyz, /metrics, and for masters the dashboard. It uses plain
 * HTTP, so it must not return any secrets.
 */
import { createServer, type IncomingMessage, type ServerResponse } from "node:http";
import type { DashboardResponse } from "../../master/dashboard/index.js";
import { checkAddress } from "../../nodehost/index.js";
import { bindHttpServer, type HttpServer, isAllowedHostName } from "../../shared/access/http.js";
import { errorText } from "../../shared/errors.js";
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
export interface ProcessHttpOptions {
  /** If the address is undefined, no HTTP server is started. */
  readonly address: string | undefined;
  readonly registry: Pick<ProcessMetrics, "scrape">;
  /** Returns further reasons why the process is not ready, or "" if there are none. */
  readonly notReady?: () => string;
  /** The reason why the process is still starting; empty if there is no particular one. */
  readonly whyStarting?: () => string;
  readonly onScrape: () => unknown;
  readonly pages?: DashboardRequestHandler;
  readonly names?: readonly string[];
}

/**
 * Starts the HTTP server of a process. The server runs until everything else is closed. Resolves to the bound address,
 * or "" if there is no server.
 */
export async function startProcessHttp(lifecycle: HttpProcessLifecycle, options: ProcessHttpOptions): Promise<string> {
  const { address, registry, onScrape, names = [] } = options;
  if (address === undefined) return "";
  const notReady = (): string =>
    lifecycle.ready
      ? (options.notReady?.() ?? "")
      : lifecycle.signal.aborted
        ? "stopping"
        : options.whyStarting?.() || "starting";
  const pages = options.pages === undefined ? {} : { pages: options.pages };
  const server = await startHttpServer({ address, registry, onScrape, notReady, names, ...pages });
  lifecycle.defer(() => server.close());
  return server.address;
}

/** Rejects with DL_ERR_ADDRESS_IN_USE or DL_ERR_INVALID_ADDRESS. */
export async function startHttpServer(options: HttpServerOptions): Promise<HttpServer> {
  checkAddress("httpAddress", options.address);
  const server = createServer((request, response) => {
    answer(options, request, response).catch((error: unknown) => send(response, 500, errorText(error)));
  });
  return await bindHttpServer(server, options.address);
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
