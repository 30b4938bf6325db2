/** Calls over a line that needs longer for one value than an attempt has. They take real time, so they run side by side. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { connect, createServer, type Socket } from "node:net";
import { join } from "node:path";
import { describe, it, type TestContext } from "node:test";
import { Server } from "@grpc/grpc-js";
import { CallStreams, type CallStreamsOptions, type CallsDuplex } from "../../nodehost/grpc/call-streams.js";
import { bindServer } from "../../nodehost/grpc/grpc-service.js";
import { tempDir } from "../../test/kit/temp.js";
import { HANG_MS } from "../../test/kit/wait.js";
import { CallLimits } from "../access/index.js";
import { createRealEnv } from "../env/real-env.js";
import { CALLS_STREAM_METHOD, createGrpcHandlers, type GrpcHandlers, NODE_HOST_SERVICE } from "../wire/index.js";
import { ShardClient } from "./index.js";

const LONG_TIMEOUT = { timeoutMs: HANG_MS };
/** The line moves one piece in each tick of the client's liveness, so a busy machine slows down both alike. */
const TICK_MS = 250;
const PIECE_BYTES = 64 * 1024;
const LARGE = new Uint8Array(12 * PIECE_BYTES);
const QUERY = { shardId: 1, type: "doc", key: "k", name: "body", args: new Uint8Array(0) };

/** A host that answers queries and watches with `value`, and counts what it is asked. */
async function startHost(t: TestContext, value: Uint8Array) {
  const asked: string[] = [];
  const env = createRealEnv();
  const limits = new CallLimits(env);
  const server = new Server(limits.serverOptions());
  t.after(() => server.forceShutdown());
  const objects: Partial<CallStreamsOptions["objects"]> = {
    async call() {
      asked.push("command");
      return { value: new Uint8Array(0), refusal: "", index: 1, leaderReplicaId: 0, leaderTerm: 0 };
    },
    callAll(_request, { stream, id, memory }) {
      asked.push("query");
      stream.queue({ id, position: 1, objectCall: { value } }, memory, 1);
    },
  };
  const streams = new CallStreams({ env, objects } as CallStreamsOptions);
  const { ping, watch, openSession, propose } = NODE_HOST_SERVICE;
  const service = { ping, watch, openSession, propose };
  const handlers: GrpcHandlers<typeof service> = {
    ping: async () => ({}),
    openSession: async ({ shardId }) => ({ shardId, clientId: "1", seriesId: 1 }),
    async propose() {
      asked.push("proposal");
      return {};
    },
    async *watch() {
      asked.push("watch");
      yield { found: true, data: value, index: 1 };
    },
  };
  server.addService(
    { ...service, calls: CALLS_STREAM_METHOD },
    { ...createGrpcHandlers(service, handlers, () => {}), calls: (duplex: CallsDuplex) => streams.serve(duplex) },
  );
  const address = await bindServer(server, "127.0.0.1:0", undefined);
  limits.limitConnections(server);
  return { address, asked };
}

/**
 * Resolves to the address of a slow line to a host, which dies after `pieces` large pieces. It is a Unix socket, because
 * the buffers of TCP on loopback would take a whole request at once.
 */
async function slowLine(t: TestContext, host: string, pieces = Number.POSITIVE_INFINITY): Promise<string> {
  let left = pieces;
  const carry = (from: Socket, to: Socket): void => {
    t.after(() => from.destroy());
    let bytes = 0;
    from.on("error", () => {});
    from.on("data", (data: Buffer) => {
      to.write(data);
      bytes += data.length;
      if (bytes < PIECE_BYTES) return;
      bytes -= PIECE_BYTES;
      from.pause();
      if (--left > 0) setTimeout(() => from.resume(), TICK_MS);
    });
  };
  const path = join(await tempDir(), "line");
  const server = createServer((near) => {
    const far = connect(Number(host.split(":")[1]), "127.0.0.1");
    carry(near, far);
    carry(far, near);
  }).listen(path);
  t.after(() => server.close());
  await once(server, "listening");
  return `unix:${path}`;
}

/** The client asks the host behind the slow line first, and could move on to a near one, which answers with nothing. */
async function openClient(t: TestContext, pieces?: number) {
  const [far, near] = [await startHost(t, LARGE), await startHost(t, new Uint8Array(0))];
  const addresses = [await slowLine(t, far.address, pieces), near.address];
  const client = new ShardClient(async () => addresses);
  t.after(() => client.close());
  return { client, asked: () => ({ far: far.asked, near: near.asked }) };
}

describe("on a slow line", { concurrency: true }, () => {
  it("a large answer of an object is asked for once", async (t) => {
    const { client, asked } = await openClient(t);
    assert.equal((await client.callObject(QUERY, LONG_TIMEOUT)).value.length, LARGE.length);
    assert.deepEqual(asked(), { far: ["query"], near: [] });
  });

  it("large arguments are sent once", async (t) => {
    const { client, asked } = await openClient(t);
    await client.callObject({ ...QUERY, args: LARGE }, LONG_TIMEOUT);
    assert.deepEqual(asked(), { far: ["command"], near: [] });
  });

  it("a large proposal of a session is sent once", async (t) => {
    const { client, asked } = await openClient(t);
    await (await client.withSession(1, LONG_TIMEOUT)).propose(LARGE, LONG_TIMEOUT);
    assert.deepEqual(asked(), { far: ["proposal"], near: [] });
  });

  it("a watch waits for a large first value", async (t) => {
    const { client } = await openClient(t);
    const values = client.watch(1, "query", LONG_TIMEOUT);
    assert.equal((await values.next()).value?.value?.length, LARGE.length);
    await values.return(undefined);
  });

  it("a call still ends at its own timeout", async (t) => {
    const { client } = await openClient(t);
    await assert.rejects(client.callObject(QUERY, { timeoutMs: 1_000 }), { code: /DL_ERR_(TIMEOUT|UNREACHABLE)/ });
  });

  it("the client moves to another host if its host dies in the middle of an answer", async (t) => {
    const { client, asked } = await openClient(t, 2);
    await client.callObject(QUERY, LONG_TIMEOUT);
    assert.deepEqual(asked(), { far: ["query"], near: ["query"] });
  });

  it("the client moves to another host if its host dies in the middle of a proposal", async (t) => {
    const { client, asked } = await openClient(t, 2);
    await (await client.withSession(1, LONG_TIMEOUT)).propose(LARGE, LONG_TIMEOUT);
    assert.deepEqual(asked(), { far: [], near: ["proposal"] });
  });
});
