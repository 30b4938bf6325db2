/**
 * Writes metrics to a prom-client registry of the caller. Never to prom-client's global one, because one process may
 * run several hosts. Requesting the same name again returns the same metric.
 */
import { Counter, Gauge, Histogram, Registry } from "prom-client";
import { AssertionError } from "../assert.js";
import type { MetricFamily, MetricLabels, Metrics } from "./env.js";
import { BUCKETS, MS_PER_SECOND, secondsName } from "./metric-units.js";

type Values = Awaited<ReturnType<Histogram["get"]>>;

/** Values that wait for the histogram. */
const BATCH_MAX = 512;

/**
 * Takes values in batches, and at the latest when it is read. A host observes several in each turn, and prom-client's
 * code for one costs many times more when it has left the processor's caches.
 */
class Batched extends Histogram {
  #values: number[] = [];

  add(value: number): void {
    if (this.#values.push(value) === BATCH_MAX) this.collect();
  }

  /** prom-client calls this before each reading. */
  collect(): void {
    for (const value of this.#values.splice(0)) this.observe(value);
  }

  override reset(): void {
    // The constructor of prom-client may call this before the field exists.
    if (#values in this) this.#values = [];
    super.reset();
  }
}

/** A histogram in milliseconds, reported in seconds. */
class InSeconds extends Histogram {
  readonly #ms: Histogram;
  readonly #name: string;

  constructor(name: string, ms: Histogram, { help, registry }: { readonly help: string; readonly registry: Registry }) {
    super({ name, help, registers: [registry] });
    this.#ms = ms;
    this.#name = name;
  }

  override async get(): Promise<Values> {
    const inMs = await this.#ms.get();
    const values = inMs.values.map(({ metricName = "", labels, value, ...rest }) => {
      const part = metricName.slice(inMs.name.length);
      const { le } = labels;
      return {
        ...rest,
        metricName: `${this.#name}${part}`,
        labels: typeof le === "number" ? { ...labels, le: le / MS_PER_SECOND } : labels,
        value: part === "_sum" ? value / MS_PER_SECOND : value,
      };
    });
    return { ...inMs, name: this.#name, values };
  }

  /** Called by a registry that renders its text. */
  getForPromString(): Promise<Values> {
    return this.get();
  }
}

/** A metric whose series were counted elsewhere. A registry only reads what `get` returns, whatever its class. */
class Counted extends Gauge {
  readonly #family: MetricFamily;

  constructor(family: MetricFamily, registry: Registry) {
    super({ name: family.name, help: family.help, registers: [registry] });
    this.#family = family;
  }

  override async get(): ReturnType<Gauge["get"]> {
    const { name, kind, samples } = this.#family;
    const values = samples.map(({ suffix = "", labels, value }) => ({ metricName: `${name}${suffix}`, labels, value }));
    return Object.assign(await super.get(), { type: kind, values });
  }
}

export function createRegistry(): Registry {
  return new Registry();
}

export function createPromMetrics(registry: Registry): Metrics {
  const registers = [registry];
  return {
    counter(name, help) {
      const metric = registry.getSingleMetric(name) ?? new Counter({ name, help, registers });
      if (!(metric instanceof Counter)) throw otherKind(name, "counter");
      return { add: (value = 1) => metric.inc(value) };
    },
    gauge(name, help, labels = {}) {
      const metric = gaugeIn(registry, name, help, labels);
      const inSeconds = secondsName(name);
      const seconds = inSeconds === undefined ? undefined : gaugeIn(registry, inSeconds, help, labels);
      return {
        set: (value) => {
          metric.set({ ...labels }, value);
          seconds?.set({ ...labels }, value / MS_PER_SECOND);
        },
      };
    },
    histogram(name, help) {
      const known = registry.getSingleMetric(name);
      const metric = known ?? new Batched({ name, help, registers, buckets: BUCKETS });
      if (!(metric instanceof Histogram)) throw otherKind(name, "histogram");
      const inSeconds = secondsName(name);
      if (known === undefined && inSeconds !== undefined) new InSeconds(inSeconds, metric, { help, registry });
      // Another copy of this package may have made it.
      return { observe: metric instanceof Batched ? (value) => metric.add(value) : (value) => metric.observe(value) };
    },
    family(family) {
      registry.removeSingleMetric(family.name);
      new Counted(family, registry);
    },
  };
}

function gaugeIn(registry: Registry, name: string, help: string, labels: MetricLabels): Gauge {
  const labelNames = Object.keys(labels);
  const metric = registry.getSingleMetric(name) ?? new Gauge({ name, help, registers: [registry], labelNames });
  if (!(metric instanceof Gauge)) throw otherKind(name, "gauge");
  return metric;
}

function otherKind(name: string, kind: string): AssertionError {
  return new AssertionError(`metric ${name} is no ${kind}`);
}
