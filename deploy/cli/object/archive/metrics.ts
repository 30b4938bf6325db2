/** The metrics of an archiver, which `object changes --http-address` serves. */
import type { HttpServer } from "../../../../shared/access/http.js";
import { MS_PER_SECOND, TextMetrics } from "../../../../shared/env/text-metrics.js";
import type { Mark } from "./format.js";

/** The state of a running `object changes --to` (an archiver), from which its metrics are computed. */
export interface ArchiverStatus {
  readonly keyspace: string;
  readonly directory: string;
  /** The last mark that an export can use. */
  readonly mark: Mark | undefined;
}

export function renderArchiverMetrics({ keyspace, directory, mark }: ArchiverStatus, nowMs: number): string {
  const metrics = new TextMetrics();
  const help = "Age of the archive's latest recovery point (mark); infinite if there is none";
  // Use the absolute value: after the clock was set back, a negative age would hide a stuck archiver.
  const ageMs = mark === undefined ? Number.POSITIVE_INFINITY : Math.abs(nowMs - Date.parse(mark.from));
  metrics.gauge("drumline_archive_mark_age_seconds", help, { keyspace, directory }).set(ageMs / MS_PER_SECOND);
  return metrics.render();
}

/** Starts the archiver's HTTP server. Rejects with DL_ERR_ADDRESS_IN_USE or DL_ERR_INVALID_ADDRESS. */
export async function serveArchiverMetrics(address: string, status: () => ArchiverStatus): Promise<HttpServer> {
  // Import the HTTP server only here, because it loads host code that an archiver needs for nothing else.
  const { startHttpServer } = await import("../../../server/http-server.js");
  return await startHttpServer({
    address,
    registry: { scrape: async () => renderArchiverMetrics(status(), Date.now()) },
    notReady: () => (status().mark === undefined ? "the archive has no usable mark" : ""),
    onScrape() {},
  });
}
