/** Metrics as Prometheus text: format, cumulative buckets, and updates of two registries. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Counter, Gauge, Histogram, Registry } from "prom-client";
import { AssertionError } from "../assert.js";
import { TextMetrics, teeMetrics } from "./text-metrics.js";

test("the text equals the output of prom-client for the same values", async () => {
  const own = new TextMetrics();
  const other = new TextMetrics();
  const metrics = teeMetrics(own, other);
  metrics.counter("drumline_a_total", "A").add();
  metrics.counter("drumline_a_total", "A").add(2.5);
  metrics.gauge("drumline_b", "B").set(-1.5);
  metrics.gauge("drumline_d", "D", { version: "0.2.0", level: "2" }).set(1);
  metrics.gauge("drumline_d", "D", { version: '"\\', level: "3" }).set(2);
  metrics.gauge("drumline_d", "D", { version: "0.2.0", level: "2" }).set(3);
  const values = [0, 0.1, 3, 99, 1e9, 0.25];
  for (const value of values) metrics.histogram("drumline_c_ms", "C").observe(value);
  metrics.gauge("drumline_e_ms", "E").set(250);
  metrics.family?.({ name: "drumline_f", help: "F", kind: "gauge", samples: [{ labels: {}, value: 7 }] });

  const registry = new Registry();
  const named = (name: string, help: string) => ({ name: `drumline_${name}`, help, registers: [registry] });
  new Counter(named("a_total", "A")).inc(3.5);
  new Gauge(named("b", "B")).set(-1.5);
  const labelled = new Gauge({ ...named("d", "D"), labelNames: ["version", "level"] });
  labelled.set({ version: "0.2.0", level: "2" }, 3);
  labelled.set({ version: '"\\', level: "3" }, 2);
  const buckets = [0.1, 0.25, 0.5, 1, 2.5, 5, 10, 25, 50, 100, 250, 500, 1_000, 2_500, 5_000, 10_000, 30_000];
  const histogram = new Histogram({ ...named("c_ms", "C"), buckets });
  for (const value of values) histogram.observe(value);
  new Gauge(named("e_ms", "E")).set(250);
  new Gauge(named("f", "F")).set(7);

  assert.equal(other.render(), own.render());
  const normal = (text: string): string[] =>
    text
      .split("\n")
      .filter((line) => line !== "")
      .sort();
  const [lines, inMs] = [normal(own.render()), normal(await registry.metrics())];
  assert.deepEqual(
    lines.filter((line) => !line.includes("_seconds")),
    inMs.filter((line) => !line.includes("_ms")),
  );
  for (const line of [
    "# TYPE drumline_c_seconds histogram",
    'drumline_c_seconds_bucket{le="0.005"} 4',
    'drumline_c_seconds_bucket{le="+Inf"} 6',
    "drumline_c_seconds_count 6",
    "drumline_e_seconds 0.25",
  ]) {
    assert.ok(lines.includes(line), `${line} in ${lines.join("\n")}`);
  }
  const sumOf = (name: string): number =>
    Number([...lines, ...inMs].find((line) => line.startsWith(`${name} `))?.split(" ")[1]);
  assert.equal(Math.round(1_000 * sumOf("drumline_c_seconds_sum")), Math.round(sumOf("drumline_c_ms_sum")));
});

test("a name cannot be used for two kinds of metric", () => {
  const metrics = new TextMetrics();
  metrics.counter("a", "A");
  assert.throws(() => metrics.gauge("a", "A"), AssertionError);
  assert.throws(() => metrics.histogram("a", "A"), AssertionError);
  metrics.histogram("b", "B");
  assert.throws(() => metrics.counter("b", "B"), AssertionError);
});
