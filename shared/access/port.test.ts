/** The contract of the connection port. The gRPC channel and the simulated channel pass the same tests. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { describe, type TestContext, test } from "node:test";
import { Metadata, Server, type ServiceError, type UntypedServiceImplementation } from "@grpc/grpc-js";
import type { CallsDuplex } from "../../nodehost/grpc/call-streams.js";
import { bindServer } from "../../nodehost/grpc/grpc-service.js";
import { VirtualWorld } from "../../test/kit/virtual-world.js";
import { HANG_MS } from "../../test/kit/wait.js";
import { SimApi } from "../../test/sim/hosts/sim-api.js";
import { silentLogger } from "../env/env.js";
import { OpError } from "../errors.js";
import {
  CALLS_STREAM_METHOD,
  createGrpcHandlers,
  errorFromGrpcStatus,
  NODE_HOST_SERVICE,
  type Sent,
} from "../wire/index.js";
import { Access, type HostChannel, openHostChannel } from "./index.js";

const { read, watch, ping } = NODE_HOST_SERVICE;
const LIMIT = { timeoutMs: HANG_MS };
/** The shard id of a request selects the behaviour of the test host. */
const [ANSWERS, FAILS, HANGS] = [1, 2, 3];

interface Rig {
  readonly channel: HostChannel;
  crash(): void;
  /** Lets time pass until the promise settles. */
  until(done: Promise<void>): Promise<void>;
}

async function grpcRig(t: TestContext, handlers: UntypedServiceImplementation): Promise<Rig> {
  const server = new Server();
  server.addService({ read, watch, calls: CALLS_STREAM_METHOD }, handlers);
  const channel = openHostChannel(await bindServer(server, "127.0.0.1:0"), new Access({}));
  t.after(() => {
    channel.destroy();
    server.forceShutdown();
  });
  return { channel, crash: () => server.forceShutdown(), until: (done) => done };
}

async function simulatedRig(_: TestContext, handlers: UntypedServiceImplementation): Promise<Rig> {
  const world = new VirtualWorld(1);
  const { env, enter } = world.hostEnv(silentLogger);
  const api = new SimApi({ env, reaches: () => true, delayMs: () => world.random.next() });
  api.networkOf({ address: "host", env, enter }).listen("host:1", handlers);
  const channel = api.networkOf({ address: "client", env, enter }).open("host:1");
  return { channel, crash: () => api.crash("host"), until: (done) => world.until(done) };
}

/** `host` emits "hanging" when a request starts to hang, and "canceled" when its caller has left. */
function handlersOf(host: EventTarget): UntypedServiceImplementation {
  const behave = async (shardId: number, signal: AbortSignal): Promise<void> => {
    if (shardId === FAILS) throw new OpError("DL_ERR_NOT_LEADER");
    if (shardId !== HANGS) return;
    signal.addEventListener("abort", () => host.dispatchEvent(new Event("canceled")));
    host.dispatchEvent(new Event("hanging"));
    await new Promise(() => {});
  };
  const methods = createGrpcHandlers(
    { read, watch },
    {
      async read({ shardId, query }, { signal, metadata }) {
        await behave(shardId, signal);
        return { found: metadata.get("mark").length > 0, data: query };
      },
      async *watch({ shardId }, { signal }) {
        yield* [{ index: 1 }, { index: 2 }];
        await behave(shardId, signal);
      },
    },
    (method) => assert.fail(method),
  );
  const calls = (stream: CallsDuplex): void => {
    stream.on("data", (request: Sent.CallsRequest) => stream.write({ lastId: request.calls?.[0]?.id ?? 0 }));
    stream.on("end", () => stream.end()).on("cancelled", () => host.dispatchEvent(new Event("canceled")));
  };
  return { ...methods, calls };
}

async function indexesOf(replies: AsyncIterable<{ readonly index: number }>): Promise<number[]> {
  const indexes: number[] = [];
  for await (const { index } of replies) indexes.push(index);
  return indexes;
}

const CONTRACT: Record<string, (rig: Rig, host: EventTarget) => Promise<void>> = {
  async "it connects on demand, and not after it is closed"({ channel }) {
    assert.deepEqual([channel.isConnected, await channel.probe(HANG_MS)], [false, false]);
    assert.equal(await channel.connect(HANG_MS), undefined);
    assert.deepEqual([channel.isConnected, await channel.probe(HANG_MS)], [true, true]);
    channel.close();
    assert.equal(channel.isConnected, false);
  },
  async "a call carries its request and metadata, and only a large reply counts as traffic"({ channel }) {
    await channel.connect(HANG_MS);
    const [metadata, query, hadTraffic] = [new Metadata(), Buffer.alloc(5_000, 7), channel.watchTraffic()];
    metadata.set("mark", "1");
    const { found, data } = await channel.call(read, { shardId: ANSWERS, query }, { ...LIMIT, metadata });
    assert.deepEqual([found, Buffer.from(data), hadTraffic()], [true, query, true]);
    await channel.call(read, { shardId: ANSWERS }, LIMIT);
    assert.equal(hadTraffic(), false);
  },
  async "an error of the host keeps its code and outcome"({ channel }) {
    const expected = { code: "DL_ERR_NOT_LEADER", outcome: "rejected" };
    await assert.rejects(channel.call(read, { shardId: FAILS }, LIMIT), expected);
    await assert.rejects(indexesOf(channel.stream(watch, { shardId: FAILS }, {})), expected);
    await assert.rejects(channel.call(ping, {}, LIMIT), { code: "DL_ERR_NOT_IMPLEMENTED" });
  },
  async "a call that times out has an unknown outcome"({ channel }) {
    const call = channel.call(read, { shardId: HANGS }, { timeoutMs: 20 });
    await assert.rejects(call, { code: "DL_ERR_TIMEOUT", outcome: "unknown" });
  },
  async "the host learns of a canceled call, and an aborted call is not sent"({ channel }, host) {
    const abort = new AbortController();
    const call = () => channel.call(read, { shardId: HANGS }, { ...LIMIT, signal: abort.signal });
    host.addEventListener("hanging", () => abort.abort());
    await Promise.all([
      once(host, "canceled"),
      assert.rejects(call(), { code: "DL_ERR_CANCELED", outcome: "unknown" }),
    ]);
    await assert.rejects(call(), { code: "DL_ERR_ABORTED", outcome: "rejected" });
  },
  async "a stream yields its replies in order, and an abort ends it without an error"({ channel }, host) {
    assert.deepEqual(await indexesOf(channel.stream(watch, { shardId: ANSWERS }, {})), [1, 2]);
    const abort = new AbortController();
    host.addEventListener("hanging", () => abort.abort());
    await Promise.all([once(host, "canceled"), indexesOf(channel.stream(watch, { shardId: HANGS }, abort))]);
  },
  async "a call stream keeps the order of messages, and continues after the channel is closed"({ channel }) {
    const duplex = channel.openCalls(new Metadata());
    const ids: unknown[] = [];
    duplex.write({ calls: [{ id: 1 }] });
    await new Promise((resolve) => duplex.on("data", ({ lastId }: Sent.CallsReply) => resolve(ids.push(lastId))));
    channel.close();
    for (const id of [2, 3, 4, 5]) duplex.write({ calls: [{ id }] });
    duplex.end();
    await new Promise((resolve) => duplex.on("end", resolve));
    assert.deepEqual(ids, [1, 2, 3, 4, 5]);
  },
  async "both sides learn of a canceled call stream"({ channel }, host) {
    const duplex = channel.openCalls(new Metadata());
    duplex.on("data", () => duplex.cancel());
    duplex.write({});
    await Promise.all([once(host, "canceled"), new Promise((resolve) => duplex.on("error", resolve))]);
  },
  async "a crash fails the open calls with an unknown outcome"({ channel, crash }, host) {
    const duplex = channel.openCalls(new Metadata());
    const broken = new Promise((_, reject) =>
      duplex.on("error", (error: ServiceError) => reject(errorFromGrpcStatus(error))),
    );
    host.addEventListener("hanging", crash);
    const calls = [broken, channel.call(read, { shardId: HANGS }, LIMIT)];
    await Promise.all(calls.map((call) => assert.rejects(call, { code: "DL_ERR_UNREACHABLE", outcome: "unknown" })));
    assert.equal(await channel.probe(HANG_MS), false);
  },
  async "a host that has exited refuses the connection"({ channel, crash }) {
    crash();
    assert.equal((await channel.connect(HANG_MS))?.code, "DL_ERR_UNREACHABLE");
  },
};

for (const [name, open] of Object.entries({ gRPC: grpcRig, simulated: simulatedRig })) {
  describe(`the ${name} channel`, () => {
    for (const [rule, check] of Object.entries(CONTRACT)) {
      test(rule, async (t) => {
        const host = new EventTarget();
        const rig = await open(t, handlersOf(host));
        await rig.until(check(rig, host));
      });
    }
  });
}
