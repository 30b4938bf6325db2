/** Tests how a host finds its bus when the masters are down, too old or of another deployment. */
import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { Server, ServerCredentials } from "@grpc/grpc-js";
import { createNatsBus, natsUrlWithoutCredentials } from "../../../shared/bus/index.js";
import { DISCOVER_DEPLOYMENT_SUBJECT } from "../../../shared/bus/subjects.js";
import { loadConfig } from "../../../shared/config/index.js";
import { silentLogger } from "../../../shared/env/env.js";
import { createRealEnv } from "../../../shared/env/real-env.js";
import { decodeDiscoverRequest, encodeDiscoverReply, MASTER_SERVICE } from "../../../shared/wire/index.js";
import { tempDir } from "../../../test/kit/temp.js";
import { eventually, HANG_MS } from "../../../test/kit/wait.js";
import { startEmbeddedBroker } from "../broker/embedded-broker.js";
import { joinDeployment } from "./join-masters.js";

/** A master that answers with `answer.status`, or fails while there is none. Resolves to its Raft port. */
async function fakeMaster(t: TestContext, answer: { status?: object }): Promise<number> {
  const server = new Server();
  const status = (_call: unknown, done: (error: Error | null, reply?: object) => void): void =>
    done(answer.status === undefined ? new Error("starting") : null, answer.status);
  server.addService({ status: MASTER_SERVICE.status }, { status });
  t.after(() => server.forceShutdown());
  return await new Promise((resolve, reject) => {
    const insecure = ServerCredentials.createInsecure();
    server.bindAsync("127.0.0.1:0", insecure, (error, port) => (error ? reject(error) : resolve(port - 1)));
  });
}

/** The setting `nats` stands for the default server, at which nothing listens. */
async function join(t: TestContext, flags: Readonly<Record<string, string>>, note = (): void => {}) {
  const all = { data: await tempDir(), ports: "0", nats: "127.0.0.1:1", ...flags };
  const { values } = loadConfig("nodehost", { flags: all, env: {}, file: undefined });
  const warnings: string[] = [];
  const logger = { ...silentLogger, warn: (_fields: object, text: string) => void warnings.push(text) };
  const env = createRealEnv({ logger });
  const joined = await joinDeployment({ values, hasNats: false, env, signal: t.signal, note });
  t.after(() => joined.bus.close());
  return { ...joined, warned: (text: RegExp) => warnings.some((warning) => text.test(warning)) };
}

test("a host that knows its deployment starts without masters, and takes only the servers of its own", async (t) => {
  const broker = await startEmbeddedBroker({ host: "127.0.0.1", port: 0, env: createRealEnv() });
  t.after(() => broker.close());
  const answer: { status?: object } = {};
  const { bus, warned } = await join(t, { masters: `${await fakeMaster(t, answer)}`, deploymentId: "5" });
  assert.ok(warned(/no master answers at 127\.0\.0\.1:\d+/));
  answer.status = { deploymentId: 6, natsServers: [broker.url] };
  await eventually("it has asked again", () => warned(/belong to deployment 6, not 5/));
  assert.equal(bus.status().connected, false);
  answer.status = { deploymentId: 5, natsServers: [broker.url] };
  await eventually("it is connected", () => bus.status().connected);
});

test("a new host waits for the masters that it names, although another deployment answers on NATS", async (t) => {
  const env = createRealEnv();
  const broker = await startEmbeddedBroker({ host: "127.0.0.1", port: 0, env });
  t.after(() => broker.close());
  const foreign = createNatsBus({ servers: broker.url, env });
  t.after(() => foreign.close());
  foreign.subscribe(DISCOVER_DEPLOYMENT_SUBJECT, ({ payload }) => {
    const reply = encodeDiscoverReply({ deploymentId: 6, masters: [], takesDeltas: true });
    foreign.publish(decodeDiscoverRequest(payload).replyTo, reply);
  });
  await foreign.ready({ timeoutMs: HANG_MS });
  assert.equal((await join(t, { nats: broker.url })).deploymentId, 6, "a host without masters takes any");
  const answer: { status?: object } = {};
  const start = (): void => {
    answer.status = { deploymentId: 5 };
  };
  const joined = await join(t, { nats: broker.url, masters: `${await fakeMaster(t, answer)}` }, start);
  assert.equal(joined.deploymentId, 5);
});

test("masters of version 0.2 name only the deployment; those of two deployments are refused", async (t) => {
  const old = await fakeMaster(t, { status: { deploymentId: 9 } });
  const { deploymentId, warned } = await join(t, { masters: `${old}` });
  assert.equal(deploymentId, 9);
  await eventually("it says what is missing", () => warned(/give this host the setting nats/));
  const other = await fakeMaster(t, { status: { deploymentId: 10 } });
  await assert.rejects(join(t, { masters: `${old},${other}` }), { code: "DL_ERR_DEPLOYMENT_MISMATCH" });
});

test("a server is named without credentials, and a master's loopback address stands for its machine", () => {
  assert.equal(natsUrlWithoutCredentials("tls://ann:p%40w@nats.test", "m1"), "tls://nats.test:4222");
  assert.equal(natsUrlWithoutCredentials("nats://token@localhost:5000", "fd00::1"), "nats://[fd00::1]:5000");
  assert.equal(natsUrlWithoutCredentials(""), undefined);
});
