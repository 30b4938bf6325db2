/** The recipe of docs/operate/tracing.md, which the test saves beside this folder, under instrumented HTTP and gRPC. */
import assert from "node:assert/strict";
import { createRequire } from "node:module";
import { text } from "node:stream/consumers";
import { SpanKind, SpanStatusCode } from "@opentelemetry/api";
import { AsyncLocalStorageContextManager } from "@opentelemetry/context-async-hooks";
import { registerInstrumentations } from "@opentelemetry/instrumentation";
import { GrpcInstrumentation } from "@opentelemetry/instrumentation-grpc";
import { HttpInstrumentation } from "@opentelemetry/instrumentation-http";
import { InMemorySpanExporter, NodeTracerProvider, SimpleSpanProcessor } from "@opentelemetry/sdk-trace-node";
import { traceDrumline } from "../drumline-spans.mjs";
import { eventually, finish, listen } from "./kit.mjs";

const exporter = new InMemorySpanExporter();
const contextManager = new AsyncLocalStorageContextManager().enable();
new NodeTracerProvider({ spanProcessors: [new SimpleSpanProcessor(exporter)] }).register({ contextManager });
registerInstrumentations({ instrumentations: [new HttpInstrumentation(), new GrpcInstrumentation()] });
traceDrumline(contextManager);
const require = createRequire(import.meta.url);
const http = require("node:http");
require("@grpc/grpc-js");
const { connect, defineObject, Refusal } = await import("drumline/objects");
const { open } = await import("drumline/server");

const get = (port, path) => new Promise((resolve) => http.get({ host: "127.0.0.1", port, path }, resolve)).then(text);
const provider = await listen(http.createServer((_, response) => response.end()));
const Order = defineObject("order", {
  initial: () => ({}),
  commands: {
    pay: ({ start }) => void start("charge"),
    refund() {
      throw new Refusal("too-late");
    },
  },
  queries: { read: () => 0 },
  effects: { charge: { run: () => get(provider, "/") } },
});
const drumline = await open({ objects: [Order], data: "data", shards: 2 });
let remote;
const shop = http.createServer(async ({ url }, response) => {
  // Applications often connect in their first request.
  remote ??= await connect(drumline.addresses.api);
  const order = (url === "/open" ? drumline : remote).object(Order, url);
  await order.pay();
  await assert.rejects(order.refund());
  for await (const _ of order.watch("read")) break;
  response.end();
});
const port = await listen(shop);
for (const path of ["/connect", "/open"]) await get(port, path);
remote.close();

const spans = (name) => exporter.getFinishedSpans().filter((span) => span.name.endsWith(name));
const streams = (name) => spans(name).filter(({ kind }) => kind === SpanKind.CLIENT);
const parentOf = (span) => spans("").find((one) => one.spanContext().spanId === span.parentSpanContext?.spanId);
await eventually(() => spans("order.charge").length === 2 && streams("/Watch").length === 2);
await eventually(() => streams("/WatchRegistry").length > 0 && streams("/Calls").length > 0);

const pathOf = ({ attributes }) => attributes["url.path"] ?? attributes["http.target"];
assert.deepEqual(
  spans("order.pay").map((span) => [pathOf(parentOf(span)), parentOf(span).kind, span.attributes]),
  ["/connect", "/open"].map((path) => [path, SpanKind.SERVER, { "drumline.keyspace": "main", "drumline.key": path }]),
);
assert.equal(spans("order.refund")[0].attributes["drumline.refusal"], "too-late");
for (const span of spans("order.charge")) {
  assert.deepEqual([span.attributes["drumline.keyspace"], span.attributes["drumline.attempt"]], ["main", 1]);
  assert.ok(
    spans("GET").some((request) => parentOf(request) === span),
    "the request of an effect is its child",
  );
}
for (const span of [...spans("order.charge"), ...streams("/WatchRegistry"), ...streams("/Calls")]) {
  assert.equal(span.parentSpanContext, undefined, `${span.name} is in the trace of a request`);
}
const failed = spans("").filter(({ status }) => status.code === SpanStatusCode.ERROR);
assert.deepEqual(
  failed.map(({ name, status }) => `${name}: ${status.message}`),
  [],
);
await finish(drumline);
