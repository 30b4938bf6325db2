/** The call stream between the client of `open` and its host. */
import assert from "node:assert/strict";
import { AsyncLocalStorage } from "node:async_hooks";
import { copyFileSync } from "node:fs";
import { type TestContext, test } from "node:test";
import { Client, Metadata } from "@grpc/grpc-js";
import type { CallsDuplex } from "../../nodehost/grpc/call-streams.js";
import { connect, defineObject } from "../../nodehost/objects.js";
import { errorFromGrpcStatus, type Sent } from "../../shared/wire/index.js";
import { TestCa } from "../../test/kit/certificates.js";
import { tempDir } from "../../test/kit/temp.js";
import { HANG_MS } from "../../test/kit/wait.js";
import { type OpenDeploymentOptions, open } from "./index.js";
import { createInProcessHostConnection } from "./own-host.js";

let onCommand = (): void => {};

const Counter = defineObject("counter", {
  initial: () => ({ count: 0 }),
  commands: {
    add({ state }) {
      onCommand();
      return ++state.count;
    },
  },
  queries: { echo: (_object, bytes: Uint8Array) => bytes },
});

async function opened(t: TestContext, more: Partial<OpenDeploymentOptions> = {}) {
  const streams = t.mock.method(Client.prototype, "makeBidiStreamRequest").mock;
  const drumline = await open({ objects: [Counter], data: await tempDir(), shards: 1, timeoutMs: HANG_MS, ...more });
  t.after(() => drumline.close());
  return { drumline, counter: drumline.object(Counter, "a"), streams };
}

function pair() {
  const served: CallsDuplex[] = [];
  const client = createInProcessHostConnection({ apiAddress: "", serveLocal: (end) => served.push(end) })?.openCalls(
    new Metadata(),
  );
  return { client: client ?? assert.fail(), host: served[0] ?? assert.fail() };
}

const next = <T>(end: Pick<NodeJS.ReadableStream, "on">, event: string): Promise<T> =>
  new Promise((resolve) => end.on(event, resolve));

test("open calls its host without gRPC, and other clients still use the socket", async (t) => {
  const { drumline, counter, streams } = await opened(t);
  assert.deepEqual([await counter.add(), streams.callCount()], [1, 0]);
  const other = await connect(drumline.addresses.api, { timeoutMs: HANG_MS });
  t.after(() => other.close());
  assert.deepEqual([await other.object(Counter, "a").add(), streams.callCount()], [2, 1]);
});

test("with certificates, open presents its own over gRPC", async (t) => {
  const ca = new TestCa();
  t.after(() => ca.remove());
  const { certFile, keyFile } = ca.issue("host");
  copyFileSync(certFile, ca.path("tls.crt"));
  copyFileSync(keyFile, ca.path("tls.key"));
  const { counter, streams } = await opened(t, { ports: 0, tlsDir: ca.dir });
  assert.equal(await counter.add(), 1);
  assert.ok(streams.callCount() > 0);
});

test("a loop of queries lets the event loop turn", async (t) => {
  const { counter } = await opened(t);
  for (let i = 0; i < 20; i++) {
    let hasTurned = false;
    setImmediate(() => {
      hasTurned = true;
    });
    await counter.echo(Uint8Array.of(i));
    assert.ok(hasTurned);
  }
});

test("a burst of more calls and more bytes than the window of the host is answered", async (t) => {
  const { counter } = await opened(t);
  const counts = await Promise.all(Array.from({ length: 5_000 }, () => counter.add()));
  assert.equal(new Set(counts).size, 5_000);
  const sent = Array.from({ length: 100 }, (_, i) => new Uint8Array(200_000).fill(i));
  assert.deepEqual(await Promise.all(sent.map((bytes) => counter.echo(bytes))), sent);
});

test("close ends a command that the host has begun with the outcome unknown", async (t) => {
  const { drumline, counter } = await opened(t);
  await new Promise<void>((resolve, reject) => {
    onCommand = () => {
      onCommand = () => {};
      queueMicrotask(() => void drumline.close());
    };
    assert.rejects(counter.add(), { code: "DL_ERR_CANCELED", outcome: "unknown" }).then(resolve, reject);
  });
});

test("a message arrives later, as a copy, and outside of the context of its sender", async () => {
  const request = new AsyncLocalStorage<string>();
  const { client, host } = request.run("the first request", pair);
  const got: [Sent.CallsRequest, string | undefined][] = [];
  host.on("data", (message: Sent.CallsRequest) => got.push([message, request.getStore()]));
  await next(host, "resume");
  const calls = Uint8Array.of(1, 2);
  request.run("a request", () => client.write({ calls: [{ id: 1, objectBlock: { calls } }] }));
  assert.equal(got.length, 0);
  client.end();
  await next(host, "end");
  calls.fill(0);
  assert.deepEqual(
    got.map(([message, store]) => [[...(message.calls?.[0]?.objectBlock?.calls ?? [])], store]),
    [[[1, 2], undefined]],
  );
});

test("a message that cannot be encoded ends both ends of the stream, and not the process", async () => {
  const { client, host } = pair();
  const errors = [client, host].map((end) => next<Parameters<typeof errorFromGrpcStatus>[0]>(end, "error"));
  client.write({ calls: [{ id: 1, objectList: { type: ["not a string"] } }] });
  for (const error of errors) assert.equal(errorFromGrpcStatus(await error).code, "DL_ERR_INTERNAL");
});
