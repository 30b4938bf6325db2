/** The gRPC method tables and helpers, tested with a real server on loopback and with the .proto files. */
import assert from "node:assert/strict";
import { createRequire } from "node:module";
import { dirname } from "node:path";
import { test } from "node:test";
import { Client, credentials, loadPackageDefinition, Server, ServerCredentials, status } from "@grpc/grpc-js";
import { loadSync } from "@grpc/proto-loader";
import { MalformedError } from "../codec/bytes.js";
import { ERROR_CODES, type ErrorCode, OpError } from "../errors.js";
import { CALLS_STREAM_METHOD } from "./calls.js";
import {
  callServerStreaming,
  callUnary,
  createGrpcHandlers,
  errorFromGrpcStatus,
  errorToGrpcStatus,
  type GrpcHandlers,
  MASTER_SERVICE,
  NODE_HOST_SERVICE,
} from "./grpc.js";

const { propose, leaderUpdates } = NODE_HOST_SERVICE;
const SERVICE = { propose, leaderUpdates };

/** Starts a server with the two calls, runs `body`, and closes both. */
async function withServer(
  handlers: GrpcHandlers<typeof SERVICE>,
  body: (client: Client, address: string) => Promise<void>,
): Promise<unknown[]> {
  const bugs: unknown[] = [];
  const server = new Server();
  server.addService(
    SERVICE,
    createGrpcHandlers(SERVICE, handlers, (_method, error) => bugs.push(error)),
  );
  const port = await new Promise<number>((done, fail) => {
    server.bindAsync("127.0.0.1:0", ServerCredentials.createInsecure(), (error, bound) =>
      error ? fail(error) : done(bound),
    );
  });
  const client = new Client(`127.0.0.1:${port}`, credentials.createInsecure());
  try {
    await body(client, `127.0.0.1:${port}`);
  } finally {
    client.close();
    server.forceShutdown();
  }
  return bugs;
}

async function* noUpdates() {}

test("a unary call carries numbers as numbers, absent ones as 0", async () => {
  const handlers: GrpcHandlers<typeof SERVICE> = {
    propose: async (request) => {
      assert.equal(request.shardId, Number.MAX_SAFE_INTEGER);
      assert.equal(request.timeoutMs, 0);
      return { value: 7, data: request.command };
    },
    leaderUpdates: noUpdates,
  };
  await withServer(handlers, async (client) => {
    const request = { shardId: Number.MAX_SAFE_INTEGER, command: Buffer.from("abc") };
    const reply = await callUnary(client, propose, request, { timeoutMs: 10_000 });
    assert.deepEqual([reply.value, reply.index, Buffer.from(reply.data).toString()], [7, 0, "abc"]);
  });
});

test("negative numbers survive; values outside of the type are refused", async () => {
  const values = [0, -1, 1, -128, 2 ** 40, -(2 ** 40), Number.MAX_SAFE_INTEGER, Number.MIN_SAFE_INTEGER];
  for (const value of values) {
    const reply = propose.responseDeserialize(propose.responseSerialize({ value }));
    assert.equal(reply.value, value);
    const { getPlan } = MASTER_SERVICE;
    const plan = getPlan.responseDeserialize(getPlan.responseSerialize({ shards: [{ margin: value }] }));
    assert.equal(plan.shards[0]?.margin, value);
  }
  const MIN_INT64 = [0x08, 128, 128, 128, 128, 128, 128, 128, 128, 128, 1];
  assert.throws(() => propose.responseDeserialize(Buffer.from(MIN_INT64)), MalformedError);
  assert.throws(() => propose.responseDeserialize(Buffer.from(MIN_INT64.slice(0, 5))), MalformedError);
});

test("any error text survives: also half an emoji, and a long one within the 8 KiB of other clients", async () => {
  const half = "123456789😀".slice(0, 10);
  const texts = [half, "😀".repeat(3_000), `${"x".repeat(4_095)}😀`, "ü".repeat(5_000), "x".repeat(5_000)];
  for (const text of texts) {
    const refuse = async () => {
      throw new OpError("DL_ERR_REJECTED", text);
    };
    await withServer({ propose: refuse, leaderUpdates: noUpdates }, async (client) => {
      await assert.rejects(callUnary(client, SERVICE.propose, {}, { timeoutMs: 10_000 }), (error) => {
        assert.ok(error instanceof OpError && error.code === "DL_ERR_REJECTED", String(error));
        const start = error.message.slice(error.message.indexOf(": ") + 2).replace(/…$/, "");
        assert.ok(start.length >= Math.min(text.length, 1_000) && text.toWellFormed().startsWith(start));
        return true;
      });
    });
    const { details, metadata } = errorToGrpcStatus(new OpError("DL_ERR_REJECTED", text));
    const trailer = metadata.get("drumline-error-bin")[0] as Buffer;
    const size = encodeURI(details).length + trailer.toString("base64").length;
    assert.ok(size < 7_500, `${size} bytes of ${text.length} characters`);
  }
});

test("a request above the size limit certainly had no effect, and is reported as too large", async () => {
  const never = async () => assert.fail("the handler ran");
  await withServer({ propose: never, leaderUpdates: noUpdates }, async (client) => {
    const request = { shardId: 1, command: Buffer.alloc(5 * 1024 * 1024) };
    await assert.rejects(callUnary(client, SERVICE.propose, request, { timeoutMs: 10_000 }), (error) => {
      assert.ok(error instanceof OpError);
      assert.deepEqual([error.code, error.outcome], ["DL_ERR_PAYLOAD_TOO_BIG", "rejected"]);
      return true;
    });
  });
});

test("an OpError arrives with code, outcome and detail", async () => {
  const propose = async () => {
    throw new OpError("DL_ERR_TIMEOUT", "shard 7, 5000 ms", { outcome: "applied" });
  };
  await withServer({ propose, leaderUpdates: noUpdates }, async (client) => {
    await assert.rejects(callUnary(client, SERVICE.propose, {}, { timeoutMs: 10_000 }), (error) => {
      assert.ok(error instanceof OpError);
      assert.equal(error.code, "DL_ERR_TIMEOUT");
      assert.equal(error.outcome, "applied");
      assert.equal(error.message, `${ERROR_CODES.DL_ERR_TIMEOUT.text}: shard 7, 5000 ms`);
      return true;
    });
  });
});

test("every code survives the transfer", () => {
  for (const code of Object.keys(ERROR_CODES) as ErrorCode[]) {
    const sent = new OpError(code, "detail");
    const { metadata, details, code: grpcCode } = errorToGrpcStatus(sent);
    assert.notEqual(grpcCode, status.OK);
    const got = errorFromGrpcStatus(Object.assign(new Error(details), { code: grpcCode, details, metadata }));
    assert.deepEqual([got.code, got.outcome, got.message], [sent.code, sent.outcome, sent.message]);
  }
});

test("a bug is reported without its text to the caller, and in full to its own process", async () => {
  const propose = async () => {
    throw new TypeError("secret of this process");
  };
  const bugs = await withServer({ propose, leaderUpdates: noUpdates }, async (client) => {
    await assert.rejects(callUnary(client, SERVICE.propose, {}, { timeoutMs: 10_000 }), (error) => {
      assert.ok(error instanceof OpError);
      assert.equal(error.code, "DL_ERR_INTERNAL");
      assert.equal(error.outcome, "unknown");
      assert.doesNotMatch(error.message, /secret/);
      return true;
    });
  });
  assert.match(String(bugs[0]), /secret/);
});

test("malformed input detected by a handler is an error of the caller, not a bug", () => {
  assert.equal(errorFromGrpcStatus(failure(errorToGrpcStatus(new MalformedError("x")))).code, "DL_ERR_MALFORMED");
});

test("an invalid error trailer gives an unknown outcome, without an exception", () => {
  const { metadata, ...rest } = errorToGrpcStatus(new OpError("DL_ERR_REJECTED"));
  metadata.set("drumline-error-bin", Buffer.from([0xff, 0xff]));
  const error = errorFromGrpcStatus(failure({ ...rest, metadata }));
  assert.deepEqual([error.code, error.outcome], ["DL_ERR_MALFORMED", "unknown"]);
});

test("a canceled call rejects on this side and aborts the handler on the other", async () => {
  const { promise: entered, resolve: enter } = Promise.withResolvers<void>();
  const { promise: left, resolve: leave } = Promise.withResolvers<void>();
  const propose = async (_request: unknown, context: { signal: AbortSignal }) => {
    context.signal.addEventListener("abort", () => leave());
    enter();
    await left;
    return {};
  };
  await withServer({ propose, leaderUpdates: noUpdates }, async (client) => {
    const abort = new AbortController();
    const call = callUnary(client, SERVICE.propose, {}, { timeoutMs: 30_000, signal: abort.signal });
    await entered;
    abort.abort();
    await assert.rejects(call, { code: "DL_ERR_CANCELED", outcome: "unknown" });
    await left;
  });
});

test("an unreachable server is DL_ERR_UNREACHABLE with an unknown outcome", async () => {
  let address = "";
  await withServer({ propose: async () => ({}), leaderUpdates: noUpdates }, async (_client, at) => {
    address = at;
  });
  const client = new Client(address, credentials.createInsecure());
  await assert.rejects(callUnary(client, propose, {}, { timeoutMs: 10_000 }), { code: "DL_ERR_UNREACHABLE" });
  client.close();
});

test("a stream delivers all messages, ends, and fails with an OpError", async () => {
  async function* updates(request: { shardId: number }) {
    for (let term = 1; term <= 500; term++) yield { shardId: request.shardId, term };
    if (request.shardId === 2) throw new OpError("DL_ERR_SHARD_NOT_FOUND", "shard 2");
  }
  await withServer({ propose: async () => ({}), leaderUpdates: updates }, async (client) => {
    const terms: number[] = [];
    for await (const update of callServerStreaming(client, leaderUpdates, { shardId: 1 })) terms.push(update.term);
    assert.equal(terms.length, 500);
    assert.equal(terms.at(-1), 500);
    const failing = async () => {
      for await (const update of callServerStreaming(client, leaderUpdates, { shardId: 2 })) assert.ok(update.term > 0);
    };
    await assert.rejects(failing, { code: "DL_ERR_SHARD_NOT_FOUND", outcome: "rejected" });
  });
});

test("leaving a stream aborts the handler", async () => {
  const { promise: ended, resolve: end } = Promise.withResolvers<void>();
  async function* updates(_request: unknown, context: { signal: AbortSignal }) {
    try {
      for (let term = 1; !context.signal.aborted; term++) {
        yield { term };
        await new Promise((done) => setImmediate(done));
      }
    } finally {
      end();
    }
  }
  await withServer({ propose: async () => ({}), leaderUpdates: updates }, async (client) => {
    for await (const update of callServerStreaming(client, leaderUpdates, {})) if (update.term >= 3) break;
    await ended;
  });
});

test("the tables name exactly the methods of the .proto files", () => {
  const folder = dirname(createRequire(import.meta.url).resolve("drumline/proto/nodehost.proto"));
  const files = ["nodehost.proto", "master.proto"];
  const loaded = loadPackageDefinition(loadSync(files, { includeDirs: [folder] }));
  assert.ok("drumline" in loaded);
  const definition = loadSync(files, { includeDirs: [folder] });
  for (const [name, table] of [
    ["NodeHost", { ...NODE_HOST_SERVICE, calls: CALLS_STREAM_METHOD }] as const,
    ["Master", MASTER_SERVICE] as const,
  ]) {
    const service = definition[`drumline.v1.${name}`];
    assert.ok(service !== undefined && !("format" in service));
    const wanted = Object.values(service).map((method) => `${method.path} ${method.responseStream}`);
    const ours = Object.values(table).map((method) => `${method.path} ${method.responseStream}`);
    assert.deepEqual(ours.sort(), wanted.sort());
  }
});

function failure(from: ReturnType<typeof errorToGrpcStatus>) {
  return Object.assign(new Error(from.details), from);
}
