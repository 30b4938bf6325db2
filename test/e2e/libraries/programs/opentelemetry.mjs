/** With the instrumentation of gRPC, no effect or timer runs in the trace of another request. */
import assert from "node:assert/strict";
import { createRequire } from "node:module";
import { trace } from "@opentelemetry/api";
import { registerInstrumentations } from "@opentelemetry/instrumentation";
import { GrpcInstrumentation } from "@opentelemetry/instrumentation-grpc";
import { NodeTracerProvider } from "@opentelemetry/sdk-trace-node";
import { eventually, finish } from "./kit.mjs";

new NodeTracerProvider().register();
const instrumentation = new GrpcInstrumentation();
registerInstrumentations({ instrumentations: [instrumentation] });
assert.ok(createRequire(import.meta.url)("@grpc/grpc-js").Server.prototype.register.__wrapped, "gRPC is instrumented");
const { defineObject } = await import("drumline/objects");
const { open } = await import("drumline/server");

const tracer = trace.getTracer("shop");
const activeTrace = () => trace.getActiveSpan()?.spanContext().traceId;
const seen = [];
const Order = defineObject("order", {
  initial: () => ({}),
  commands: {
    pay({ schedule, now }) {
      schedule("charge", now, "charge");
    },
    charge({ start }) {
      seen.push(["timer", activeTrace()]);
      start("charge");
    },
  },
  queries: { read: () => 0 },
  effects: {
    charge: {
      async run({ object, key }) {
        seen.push(["effect", activeTrace()]);
        await tracer.startActiveSpan("charge", async (span) => {
          await object(Order, key).read();
          seen.push(["own span", activeTrace() === span.spanContext().traceId ? undefined : "lost"]);
          span.end();
        });
      },
      done() {
        seen.push(["done", activeTrace()]);
      },
    },
  },
});

// Applications often open their resources in the first request.
const drumline = await tracer.startActiveSpan("first", () => open({ objects: [Order], data: "data", shards: 2 }));
for (let n = 1; n <= 5; n++) {
  await tracer.startActiveSpan("request", async (span) => {
    await drumline.object(Order, `user${n}`).pay();
    assert.equal(activeTrace(), span.spanContext().traceId, "the caller keeps its trace");
    span.end();
  });
  await eventually(() => seen.length === 4 * n);
}
assert.deepEqual(
  seen.filter(([, traceId]) => traceId !== undefined),
  [],
);
await finish(drumline);
