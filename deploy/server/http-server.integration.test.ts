/** Tests that the HTTP server returns pages only for its own host names, and what `/metrics` has. */
import assert from "node:assert/strict";
import { request } from "node:http";
import { test } from "node:test";
import { setTimeout } from "node:timers/promises";
import { register } from "prom-client";
import { eventually } from "../../test/kit/wait.js";
import { startHttpServer } from "./http-server.js";
import { ProcessMetrics } from "./process-metrics.js";

test("pages are refused for foreign Host names; health checks and metrics answer every name", async (t) => {
  const page = { status: 200, headers: {}, body: new Uint8Array(0) };
  const pages = async () => page;
  const probes = { registry: { scrape: async () => "" }, notReady: () => "", onScrape: () => {} };
  const server = await startHttpServer({ address: "127.0.0.1:0", pages, ...probes });
  t.after(() => server.close());
  const ask = (host: string, path: string): Promise<number> =>
    new Promise((resolve, reject) => {
      const asking = request(`http://${server.address}${path}`, { headers: { host } }, (response) => {
        response.resume();
        resolve(response.statusCode ?? 0);
      });
      asking.on("error", reject);
      asking.end();
    });
  for (const host of ["evil.example", "evil.example:7402", "127.0.0.1.evil.example", "localhost.evil.example"]) {
    assert.equal(await ask(host, "/api/overview"), 421, host);
    assert.equal(await ask(host, "/metrics"), 200, host);
  }
  for (const host of [server.address, "127.0.0.1", "10.1.2.3:7402", "[::1]:7402", "LOCALHOST:7402", "master-1:7402"]) {
    assert.equal(await ask(host, "/api/overview"), 200, host);
  }
});

test("servers with local pages share a port on different loopback addresses", async (t) => {
  const probes = { registry: { scrape: async () => "" }, notReady: () => "", onScrape: () => {}, arePagesLocal: true };
  const start = async (address: string, text: string): Promise<string> => {
    const pages = async () => ({ status: 200, headers: {}, body: Buffer.from(text) });
    const server = await startHttpServer({ address, pages, ...probes });
    t.after(() => server.close());
    return server.address;
  };
  const second = await start("127.0.0.2:0", "second");
  const first = await start(second.replace("127.0.0.2", "127.0.0.1"), "first");
  assert.equal(await (await fetch(`http://${first}/`)).text(), "first");
  assert.equal(await (await fetch(`http://${second}/`)).text(), "second");
});

test("requests with the configured name are answered", async (t) => {
  const probes = { registry: { scrape: async () => "" }, notReady: () => "", onScrape: () => {} };
  const pages = async () => ({ status: 200, headers: {}, body: new Uint8Array(0) });
  const server = await startHttpServer({ address: "127.0.0.1:0", names: ["db1.example"], pages, ...probes });
  t.after(() => server.close());
  const status = await new Promise((resolve, reject) => {
    const headers = { host: "DB1.example:7402" };
    request(`http://${server.address}/`, { headers }, (response) => {
      response.resume();
      resolve(response.statusCode);
    })
      .on("error", reject)
      .end();
  });
  assert.equal(status, 200);
});

test("/metrics has the metrics of Node and of Drumline, and the global registry of prom-client has none", async (t) => {
  const registry = new ProcessMetrics();
  const onScrape = (): void => registry.gauge("drumline_a_ms", "A").set(250);
  const server = await startHttpServer({ address: "127.0.0.1:0", registry, notReady: () => "", onScrape });
  t.after(() => server.close());
  const response = await fetch(`http://${server.address}/metrics`);
  assert.equal(response.headers.get("content-type"), register.contentType);
  const text = await response.text();
  assert.match(text, /^nodejs_heap_size_used_bytes \d+$/m);
  assert.match(text, /^# HELP drumline_a_seconds A\n# TYPE drumline_a_seconds gauge\ndrumline_a_seconds 0\.25$/m);
  assert.equal(await register.metrics(), "\n");
});

test("the lag of the event loop shows a blocked loop, and does not include the interval of its samples", async () => {
  const registry = new ProcessMetrics();
  const lagAfter = async (figure: string, blockedMs: number): Promise<number> => {
    await registry.scrape();
    await setTimeout(250);
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, blockedMs);
    await setTimeout(250);
    return Number(new RegExp(`^nodejs_eventloop_lag_${figure}_seconds (.*)$`, "m").exec(await registry.scrape())?.[1]);
  };
  assert.ok((await lagAfter("max", 400)) >= 0.29);
  // A busy machine delays samples too.
  await eventually("a sample is on time", async () => (await lagAfter("min", 0)) < 0.05 || undefined);
});
