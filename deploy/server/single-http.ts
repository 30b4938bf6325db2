/**
 * The HTTP port of a deployment in one process: health checks, the dashboard, and the metrics of master and host. It is
 * loaded only if the port is opened.
 */
import type { AdminService } from "../../master/api/index.js";
import { createDashboardHandler } from "../../master/dashboard/index.js";
import type { Master } from "../../master/loop/index.js";
import type { NodeHost } from "../../nodehost/index.js";
import type { HttpServer } from "../../shared/access/http.js";
import type { Env } from "../../shared/env/env.js";
import { startHttpServer } from "./http-server.js";
import { type MetricsScrapeState, updateMasterMetrics } from "./master-metrics.js";
import { ProcessMetrics } from "./process-metrics.js";
import type { PortAddresses } from "./settings.js";

/**
 * The parts of a single-process deployment that have started so far. The HTTP server starts first, and reads the parts
 * from this object.
 */
export interface StartedSingleProcessComponents {
  master?: Master;
  admin?: AdminService;
  host?: NodeHost;
  /** Returns why the process is not ready, or "" if it is ready. */
  notReady: () => string;
}

/**
 * Starts the HTTP server. Resolves to the server, and to a new `Env`. The new `Env` is a copy of `plain`, except that
 * it uses the metrics that this server exposes.
 */
export async function startSingleProcessHttp(
  port: PortAddresses & { readonly isDashboardLocal: boolean },
  plain: Env,
  started: StartedSingleProcessComponents,
): Promise<[HttpServer, Env]> {
  const registry = new ProcessMetrics();
  const env = { ...plain, metrics: registry };
  const scrapes: MetricsScrapeState = {};
  const server = await startHttpServer({
    address: port.listen,
    names: [port.address],
    arePagesLocal: port.isDashboardLocal,
    logger: env.logger,
    registry,
    notReady: () => started.notReady(),
    onScrape: () => {
      started.host?.writeHealthMetrics();
      if (started.master !== undefined) updateMasterMetrics(started.master, env.metrics, scrapes);
    },
    pages: createDashboardHandler({ env, ask: async (question) => await started.admin?.look(question) }),
  });
  return [server, env];
}
