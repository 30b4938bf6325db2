/**
 * The metrics of a server process. Of the built-in metrics, only those about Node itself come from prom-client: heap,
 * event loop and CPU time.
 */
import { collectDefaultMetrics, Gauge, Registry } from "prom-client";
import { TextMetrics } from "../../shared/env/text-metrics.js";

/** The interval of the timer that samples the event loop. The default of 10 ms nearly doubles the cost of an idle host. */
const SAMPLE_MS = 100;
const LAG_FIGURES = ["min", "max", "mean", "p50", "p90", "p99"];

/** The Prometheus metrics of a server process: Drumline's own, Node's, and those that apps add. */
export class ProcessMetrics extends TextMetrics {
  /**
   * Node's metrics, and those that apps add in `onHostStart`. prom-client's global registry is not used, because it
   * belongs to the application.
   */
  readonly promRegistry = new Registry();

  constructor() {
    super();
    collectDefaultMetrics({ register: this.promRegistry, eventLoopMonitoringPrecision: SAMPLE_MS });
    for (const figure of LAG_FIGURES) subtractInterval(this.promRegistry, figure);
  }

  /** The body of `/metrics`. */
  async scrape(): Promise<string> {
    return `${await this.promRegistry.metrics()}${this.render()}`;
  }
}

/**
 * Corrects one of prom-client's gauges for the event loop's lag. Node records the whole time between two samples, so
 * even an idle process would show a lag of `SAMPLE_MS`. This function replaces the gauge by a new one that reads the
 * original and subtracts `SAMPLE_MS`.
 *
 * The original gauge stays up to date although it is no longer registered: prom-client sets it while a scrape collects
 * another gauge, which remains registered. The new gauge is registered last, so a scrape collects it after that update.
 */
function subtractInterval(registry: Registry, figure: string): void {
  const name = `nodejs_eventloop_lag_${figure}_seconds`;
  const original = registry.getSingleMetric(name);
  if (original === undefined) return;
  registry.removeSingleMetric(name);
  new Gauge({
    name,
    help: `Delay of the event loop since the last scrape (${figure}), sampled every ${SAMPLE_MS} ms.`,
    registers: [registry],
    async collect() {
      const [sample] = (await original.get()).values;
      this.set(Math.max(0, (sample?.value ?? 0) - SAMPLE_MS / 1_000));
    },
  });
}
