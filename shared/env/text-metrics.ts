/**
 * The registry of metrics: values in memory, rendered as Prometheus text. The registry is cheap enough for hot paths,
 * and loads no package. Requesting the same name again returns the same metric.
 */
import { AssertionError } from "../assert.js";
import { sumOf } from "../collections/sum.js";
import type { Counter, Gauge, Histogram, MetricFamily, MetricLabels, Metrics } from "./env.js";

/**
 * The upper bounds of the histogram buckets, in the unit of the metric: milliseconds, unless its name says otherwise.
 */
const BUCKETS = [0.1, 0.25, 0.5, 1, 2.5, 5, 10, 25, 50, 100, 250, 500, 1_000, 2_500, 5_000, 10_000, 30_000];
export const MS_PER_SECOND = 1_000;

interface Kept {
  readonly kind: "counter" | "gauge" | "histogram";
  readonly help: string;
  /** Renders the metric under this name, with its values divided by `unit`. */
  readonly lines: (name: string, unit: number) => string[];
}

class Value implements Counter, Gauge {
  value = 0;

  add(by = 1): void {
    this.value += by;
  }

  set(to: number): void {
    this.value = to;
  }
}

class Buckets implements Histogram {
  readonly counts = new Array<number>(BUCKETS.length + 1).fill(0);
  sum = 0;

  observe(value: number): void {
    let at = 0;
    while (value > (BUCKETS[at] ?? Number.POSITIVE_INFINITY)) at += 1;
    this.counts[at] = (this.counts[at] ?? 0) + 1;
    this.sum += value;
  }
}

/** A `Metrics` that keeps its values in memory, and renders them in the text format of Prometheus. */
export class TextMetrics implements Metrics {
  readonly #kept = new Map<string, Kept>();
  /** The counters and gauges, by name and then by rendered labels. */
  readonly #values = new Map<string, Map<string, Value>>();
  readonly #buckets = new Map<string, Buckets>();

  counter(name: string, help: string): Counter {
    return this.#value("counter", name, help);
  }

  gauge(name: string, help: string, labels?: MetricLabels): Gauge {
    return this.#value("gauge", name, help, labels);
  }

  histogram(name: string, help: string): Histogram {
    const known = this.#buckets.get(name);
    if (known !== undefined) return known;
    const made = new Buckets();
    this.#keep(name, { kind: "histogram", help, lines: (as, unit) => histogramLines(as, unit, made) });
    this.#buckets.set(name, made);
    return made;
  }

  family({ name, help, kind, samples }: MetricFamily): void {
    const lines = (): string[] =>
      samples.map(({ suffix = "", labels, value }) => `${name}${suffix}${labelText(labels)} ${value}`);
    this.#kept.set(name, { kind, help, lines });
  }

  /** Returns the count and sum of a histogram's observed values. Both are 0 if no histogram has this name. */
  totals(name: string): { readonly count: number; readonly sum: number } {
    const { counts = [], sum = 0 } = this.#buckets.get(name) ?? {};
    return { count: sumOf(counts, Number), sum };
  }

  /** The text format of Prometheus, sorted by name. Metrics in milliseconds are rendered in seconds. */
  render(): string {
    const blocks = [...this.#kept]
      .sort(([a], [b]) => (a < b ? -1 : 1))
      .map(([name, kept]) => {
        const inSeconds = secondsName(name);
        return inSeconds === undefined ? block(name, kept, 1) : block(inSeconds, kept, MS_PER_SECOND);
      });
    return blocks.map((lines) => `${lines}\n`).join("");
  }

  #value(kind: "counter" | "gauge", name: string, help: string, labels?: MetricLabels): Value {
    const key = labels === undefined ? "" : labelText(labels);
    const known = this.#values.get(name);
    const one = known?.get(key);
    if (one !== undefined && this.#kept.get(name)?.kind === kind) return one;
    const made = new Value();
    if (known !== undefined && this.#kept.get(name)?.kind === kind) {
      known.set(key, made);
      return made;
    }
    const values = new Map([[key, made]]);
    this.#keep(name, { kind, help, lines: (as, unit) => valueLines(as, unit, values) });
    this.#values.set(name, values);
    return made;
  }

  #keep(name: string, kept: Kept): void {
    const known = this.#kept.get(name);
    if (known !== undefined) throw new AssertionError(`metric ${name} is a ${known.kind}, no ${kept.kind}`);
    this.#kept.set(name, kept);
  }
}

/**
 * Prometheus expects durations in seconds. So each metric in milliseconds is converted when it is
 * read. Returns its name in seconds; undefined for other metrics.
 */
function secondsName(name: string): string | undefined {
  return name.endsWith("_ms") ? `${name.slice(0, -"_ms".length)}_seconds` : undefined;
}

function labelText(labels: MetricLabels): string {
  // Prometheus knows only these three escapes.
  const escaped = (value: string): string => value.replace(/["\\]/g, "\\$&").replaceAll("\n", "\\n");
  const pairs = Object.entries(labels).map(([key, value]) => `${key}="${escaped(String(value))}"`);
  return pairs.length === 0 ? "" : `{${pairs.join(",")}}`;
}

function block(name: string, { kind, help, lines }: Kept, unit: number): string {
  return [`# HELP ${name} ${help}`, `# TYPE ${name} ${kind}`, ...lines(name, unit)].join("\n");
}

function valueLines(name: string, unit: number, values: ReadonlyMap<string, Value>): string[] {
  return [...values].map(([labels, { value }]) => `${name}${labels} ${value / unit}`);
}

function histogramLines(name: string, unit: number, { counts, sum }: Buckets): string[] {
  let count = 0;
  const lines = counts.map((of, i) => {
    count += of;
    const bound = BUCKETS[i];
    return `${name}_bucket{le="${bound === undefined ? "+Inf" : bound / unit}"} ${count}`;
  });
  return [...lines, `${name}_sum ${sum / unit}`, `${name}_count ${count}`];
}

/** Forwards every update to both registries. */
export function teeMetrics(one: Metrics, other: Metrics): Metrics {
  return {
    counter(name, help) {
      const [a, b] = [one.counter(name, help), other.counter(name, help)];
      const add = (by?: number): void => {
        a.add(by);
        b.add(by);
      };
      return { add };
    },
    gauge(name, help, labels) {
      const [a, b] = [one.gauge(name, help, labels), other.gauge(name, help, labels)];
      const set = (to: number): void => {
        a.set(to);
        b.set(to);
      };
      return { set };
    },
    histogram(name, help) {
      const [a, b] = [one.histogram(name, help), other.histogram(name, help)];
      const observe = (value: number): void => {
        a.observe(value);
        b.observe(value);
      };
      return { observe };
    },
    family(family) {
      one.family?.(family);
      other.family?.(family);
    },
  };
}
