/** Three NATS servers on loopback, with key-value buckets of JetStream that flush every write. */
import assert from "node:assert/strict";
import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { connect } from "nats";
import { freePortTriples } from "../../../deploy/cli/local/ports.js";
import { eventually } from "../../kit/wait.js";
import { storeOfTexts } from "../steady/large-stores.js";
import { type Place, until } from "../steady/subject.js";
import { type Server, SHARDS, type Subject } from "./subject.js";

const ATTEMPT_MS = 1_000;
const CALL_MS = 10_000;
const RETRY_MS = 20;
/** The offsets of a server's other ports from its port for clients. */
const [ROUTES, MONITOR] = [1, 2];

export async function startJetStream({ directory, defer }: Place): Promise<Subject> {
  const ports = await freePortTriples(3);
  const children = new Map<number, ChildProcess>();
  const configOf = (port: number): string => join(directory, `${port}.conf`);
  const launch = (port: number) =>
    children.set(port, spawn("nats-server", ["-c", configOf(port)], { stdio: "ignore" }));
  const stop = async (port: number, signal: NodeJS.Signals): Promise<void> => {
    const child = children.get(port);
    if (child?.kill(signal) === true) await once(child, "exit");
  };
  const monitor = (port: number, path: string) => fetch(`http://127.0.0.1:${port + MONITOR}/${path}`);
  const untilHealthy = (port: number) => until(async () => (await monitor(port, "healthz")).ok);
  for (const port of ports) {
    const routes = ports.map((other) => `nats://127.0.0.1:${other + ROUTES}`);
    const config = {
      server_name: `s${port}`,
      listen: `127.0.0.1:${port}`,
      http: `127.0.0.1:${port + MONITOR}`,
      jetstream: { store_dir: join(directory, `${port}`), sync_interval: "always" },
      cluster: { name: "returns", listen: `127.0.0.1:${port + ROUTES}`, routes },
    };
    await writeFile(configOf(port), JSON.stringify(config));
    launch(port);
    defer(() => stop(port, "SIGKILL"));
  }
  await Promise.all(ports.map(untilHealthy));

  const nats = await connect({ servers: ports.map((port) => `127.0.0.1:${port}`), reconnectTimeWait: RETRY_MS });
  defer(() => nats.close());
  const manager = await eventually("JetStream", () => nats.jetstreamManager());
  const { views } = nats.jetstream({ timeout: ATTEMPT_MS });
  const names = Array.from({ length: SHARDS }, (_, number) => `b${number}`);
  // Without direct reads, only a bucket's leader answers, which is nearest to Drumline's linearizable reads.
  const create = (name: string) => eventually(name, () => views.kv(name, { replicas: 3, allow_direct: false }));
  const buckets = await Promise.all(names.map(create));
  const at = (number: number) => buckets[number % SHARDS] ?? assert.fail();
  const store = storeOfTexts({
    put: (number, text) => retried(() => at(number).put(`a${number}`, text)),
    get: async (number) => (await retried(() => at(number).get(`a${number}`)))?.string(),
  });

  const serverOf = (port: number): Server => ({
    stop: (signal) => stop(port, signal),
    async start() {
      launch(port);
      await untilHealthy(port);
    },
    async hasCaughtUp() {
      const wanted = await Promise.all(names.map((name) => manager.streams.info(`KV_${name}`)));
      const { account_details: accounts } = Object(await (await monitor(port, "jsz?streams=true")).json());
      const own: typeof wanted = accounts[0].stream_detail;
      return wanted.every(({ config, state }) =>
        own.some((one) => Object(one).name === config.name && one.state.last_seq >= state.last_seq),
      );
    },
    async receivedBytes() {
      const { routes }: { routes: { in_bytes: number }[] } = Object(await (await monitor(port, "routez")).json());
      return routes.reduce((sum, route) => sum + route.in_bytes, 0);
    },
  });
  return { store, servers: ports.map(serverOf) };
}

async function retried<T>(call: () => Promise<T>): Promise<T> {
  for (const endMs = performance.now() + CALL_MS; ; await sleep(RETRY_MS)) {
    try {
      return await call();
    } catch (error) {
      if (performance.now() > endMs) throw error;
    }
  }
}
