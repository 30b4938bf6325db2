/**
 * Rolling restarts on real processes. The first rollout upgrades from the previous release under light load. The second
 * restarts the current build at half of its measured capacity.
 */
import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { setTimeout as pause } from "node:timers/promises";
import { DrumlineProcess } from "../../deploy/cli/local/drumline-process.js";
import { claimPortsOrFindConflict } from "../../deploy/cli/local/ports.js";
import { defineObject } from "../../nodehost/objects.js";
import { MasterClient } from "../../shared/client/index.js";
import { connect } from "../../shared/client/objects/index.js";
import { errorText } from "../../shared/errors.js";
import { callFor, throughput } from "../bench/workload/calls.js";
import { exportUrl } from "../compat/build.js";
import { oldBuild, PREVIOUS } from "../compat/old-build.js";
import { runProgram } from "../kit/child.js";
import { ROOT, tempDir } from "../kit/end-to-end.js";
import { missing } from "../kit/needs.js";
import { eventually, HANG_MS } from "../kit/wait.js";

const OPTIONS = {
  skip: process.platform === "linux" ? missing("nats-server") : "needs several loopback addresses",
  timeout: 2 * HANG_MS,
};
const WAIT_MS = 120_000;
const COMMAND_MS = 10;
const SHARDS_PER_HOST = 4;
const KEYS = 1_000;
const WARM_UP_CALLS = 240;
const CAPACITY = { callersPerHost: 50, warmUpMs: 3_000, measureMs: 5_000 };
/** A process that listens here can connect to its peers, but they do not find it at its own address. */
const WRONG_ADDRESS = "127.0.0.9";
/** A master and its NATS server use five ports, and the host's three follow. */
const HOST_OFFSET = 5;
const PORTS = 8;

/** The callers' view of the type in `appSource`. */
const Counter = defineObject("counter", {
  initial: () => ({ n: 0 }),
  commands: { add: ({ state }) => ++state.n },
  queries: { count: ({ state }) => state.n },
});

/** The command blocks without using CPU time, so each host behaves as if it had its own core. */
function appSource(home: string): string {
  return `import { defineObject } from "${exportUrl(home, "drumline/objects")}";
    const cell = new Int32Array(new SharedArrayBuffer(4));
    export const Counter = defineObject("counter", {
      initial: () => ({ n: 0 }),
      commands: { add({ state }) { Atomics.wait(cell, 0, 0, ${COMMAND_MS}); return ++state.n; } },
      queries: { count: ({ state }) => state.n },
    });`;
}

interface Pod {
  readonly name: string;
  readonly address: string;
  readonly command: string;
  readonly probePorts: readonly number[];
}

class Deployment {
  readonly #running = new Map<Pod, DrumlineProcess>();
  readonly dir: string;
  /** The master's Raft port on each machine. */
  readonly port: number;
  readonly masters: readonly string[];
  readonly admin: MasterClient;

  constructor(t: TestContext, dir: string, port: number) {
    this.dir = dir;
    this.port = port;
    this.masters = machines(3).map((address) => `${address}:${port}`);
    this.admin = new MasterClient(machines(3).map((address) => `${address}:${port + 1}`));
    t.after(async () => {
      this.admin.close();
      await Promise.all([...this.#running.values()].map((child) => child.stop(WAIT_MS)));
    });
  }

  /** `home` is the folder of the package to run. */
  start(pod: Pod, home: string, ...flags: string[]): void {
    const { name, command } = pod;
    writeFileSync(join(this.dir, `${name}.mjs`), appSource(home));
    const args = [commandOf(home), ...command.split(" "), "--json", ...flags];
    this.#running.set(pod, new DrumlineProcess({ name, args, cwd: this.dir, logPath: join(this.dir, `${name}.log`) }));
  }

  async stop(pod: Pod): Promise<void> {
    assert.ok(await this.#running.get(pod)?.stop(WAIT_MS), `${pod.name} exits with 0`);
  }

  async untilBalanced(): Promise<void> {
    await poll("balanced leaders", async () => {
      const leaders = (await this.admin.hosts()).map((host) => (host.state === "up" ? host.leaders : 0));
      assert.ok(
        leaders.every((count) => Math.abs(count - SHARDS_PER_HOST) <= 1),
        `leaders: ${leaders.join(", ")}`,
      );
      return true;
    });
  }

  async untilHealthy(shardCount: number): Promise<void> {
    await poll("fully replicated shards and three voting masters", async () => {
      const shards = (await this.admin.shards()).filter(({ state, voters }) => state === "healthy" && voters === 3);
      const { masters } = await this.admin.detailed.status();
      return shards.length === shardCount && masters.filter(({ role }) => role === "voter").length === 3;
    });
  }
}

function commandOf(home: string): string {
  return join(home, "deploy/drumline.cjs");
}

function machines(count: number): string[] {
  return Array.from({ length: count }, (_, at) => `127.0.0.${at + 1}`);
}

function poll<T>(what: string, probe: () => Promise<T>): Promise<T> {
  return eventually(what, () => pause(200).then(probe), WAIT_MS);
}

async function openDeployment(t: TestContext): Promise<Deployment> {
  for (let port = 10_000; port < 11_000; port += PORTS + 1) {
    const ports = Array.from({ length: PORTS }, (_, at) => port + at);
    if ((await claimPortsOrFindConflict(ports, port + PORTS)) === undefined)
      return new Deployment(t, await tempDir(), port);
  }
  return assert.fail("no free ports");
}

async function untilProbesSay({ name, address, probePorts }: Pod, answer = /^ok\n$/): Promise<void> {
  for (const port of probePorts) {
    await poll(`/readyz of ${name}`, async () => {
      assert.match(await (await fetch(`http://${address}:${port}/readyz`)).text(), answer);
      return true;
    });
  }
}

interface Rollout {
  readonly pods: readonly Pod[];
  readonly hosts: number;
  readonly perSecond: number;
  /** Runs when a pod is ready, where the recipe for Kubernetes sleeps. */
  readonly settle?: () => Promise<void>;
}

async function rollTwice(t: TestContext, deployment: Deployment, pods: readonly Pod[], hosts: number): Promise<void> {
  // The previous release may pile all leaders on one host, so one host must be able to carry this load.
  await rollUnderLoad(t, deployment, { pods, hosts, perSecond: (0.1 * hosts * 1_000) / COMMAND_MS });
  const settle = (): Promise<void> => deployment.untilBalanced();
  await settle();
  const capacity = await measureCapacity(deployment, hosts);
  t.diagnostic(`capacity: ${Math.round(capacity)} calls per second`);
  await rollUnderLoad(t, deployment, { pods, hosts, perSecond: capacity / 2, settle });
}

function connectTo({ port }: Deployment, hosts: number) {
  return connect(machines(hosts).map((address) => `${address}:${port + HOST_OFFSET + 1}`));
}

/** Replication also takes time on each host's event loop, so the capacity depends on the machine and not only on `COMMAND_MS`. */
async function measureCapacity(deployment: Deployment, hosts: number): Promise<number> {
  const client = await connectTo(deployment, hosts);
  const call = (at: number) => client.object(Counter, `capacity-${at % KEYS}`).add();
  try {
    await callFor(hosts * CAPACITY.callersPerHost, CAPACITY.warmUpMs, call);
    return throughput(await callFor(hosts * CAPACITY.callersPerHost, CAPACITY.measureMs, call));
  } finally {
    client.close();
  }
}

async function rollUnderLoad(t: TestContext, deployment: Deployment, rollout: Rollout): Promise<void> {
  const { pods, hosts, perSecond, settle } = rollout;
  const client = await connectTo(deployment, hosts);
  const counter = (at: number) => client.object(Counter, `${perSecond}-${at % KEYS}`);
  const calls: Promise<unknown>[] = [];
  const failures: string[] = [];
  const startMs = performance.now();
  let longestMs = 0;
  const call = async (at: number): Promise<void> => {
    const sentMs = performance.now();
    await counter(at)
      .add()
      .catch((error: unknown) => failures.push(errorText(error)));
    longestMs = Math.max(longestMs, performance.now() - sentMs);
  };
  const load = setInterval(() => {
    const due = ((performance.now() - startMs) * perSecond) / 1_000;
    while (calls.length < due) calls.push(call(calls.length));
  }, COMMAND_MS);
  try {
    // The rollout meets a steady load from a client that is connected to every host.
    await poll("the first calls", async () => calls.length >= WARM_UP_CALLS);
    await Promise.all(calls);
    for (const pod of pods) {
      await deployment.stop(pod);
      deployment.start(pod, ROOT);
      await untilProbesSay(pod);
      const readyMs = performance.now();
      await settle?.();
      const settledMs = Math.round(performance.now() - readyMs);
      t.diagnostic(
        `${pod.name}: settled in ${settledMs} ms; ${calls.length} calls, longest ${Math.round(longestMs)} ms`,
      );
      longestMs = 0;
    }
    clearInterval(load);
    await Promise.all(calls);
    assert.equal(failures.length, 0, `${failures.length} of ${calls.length} calls failed: ${failures[0]}`);
    const counts = await Promise.all(Array.from({ length: KEYS }, (_, at) => counter(at).count()));
    assert.equal(
      counts.reduce((sum, count) => sum + count),
      calls.length,
      "each call is applied once",
    );
  } finally {
    clearInterval(load);
    await client.close();
  }
}

/** Restarts `hidden` where no peer finds them, and then stops and starts everything together. */
async function hideThenColdStart(deployment: Deployment, pods: readonly Pod[], hidden: readonly Pod[]): Promise<void> {
  for (const pod of hidden) {
    await deployment.stop(pod);
    deployment.start(pod, ROOT, "--listen-host", WRONG_ADDRESS);
    await untilProbesSay({ ...pod, address: WRONG_ADDRESS }, /is looking for its leader\n.*has not connected back/);
  }
  await Promise.all(pods.map((pod) => deployment.stop(pod)));
  for (const pod of pods) deployment.start(pod, ROOT);
  for (const pod of pods) await untilProbesSay(pod);
}

test("a rolling restart of separate hosts and masters fails no call", OPTIONS, async (t) => {
  const deployment = await openDeployment(t);
  const { dir, port, admin } = deployment;
  const settings = { deploymentId: 77, masters: deployment.masters, nats: [`nats://127.0.0.1:${port + 3}`] };
  writeFileSync(join(dir, "drumline.yaml"), JSON.stringify(settings));
  const podOf = (role: string, address: string, base: number): Pod => {
    const name = `${role}-${address}`;
    const app = role === "master" ? "" : ` --labels machine=${address} --app-module main=./${name}.mjs`;
    const command = `${role} --data ${name} --host ${address} --ports ${base}${app}`;
    return { name, address, command, probePorts: [base + 2] };
  };
  const hosts = machines(4).map((address) => podOf("nodehost", address, port + HOST_OFFSET));
  const masters = machines(3).map((address) => podOf("master", address, port));
  const pods = [...hosts, ...masters];
  const { home } = await oldBuild(PREVIOUS);
  deployment.start(
    { name: "broker", address: "127.0.0.1", command: `broker --port ${port + 3}`, probePorts: [] },
    ROOT,
  );
  for (const pod of pods) deployment.start(pod, home);
  await poll("all hosts", async () => (await admin.status()).hosts.up === hosts.length);
  await poll("the keyspace", () =>
    admin.createKeyspace("main", { app: "main", shards: SHARDS_PER_HOST * hosts.length }).then(() => true),
  );
  await deployment.untilHealthy(SHARDS_PER_HOST * hosts.length);
  await rollTwice(t, deployment, pods, hosts.length);
  await hideThenColdStart(deployment, pods, [...hosts.slice(-1), ...masters.slice(-1)]);
});

test("a rolling restart of three machines that run serve fails no call", OPTIONS, async (t) => {
  const deployment = await openDeployment(t);
  const { dir, port, masters } = deployment;
  const pods = machines(3).map((address, at): Pod => {
    const name = `serve-${at}`;
    const command = `serve ./${name}.mjs --data ${name} --host ${address} --ports ${port + HOST_OFFSET} --shards ${3 * SHARDS_PER_HOST}`;
    return { name, address, command, probePorts: [port + 2, port + HOST_OFFSET + 2] };
  });
  const { home } = await oldBuild(PREVIOUS);
  const found = [commandOf(home), "cluster", "found", "--data", "serve-0", "--masters", masters.join(",")];
  const { code, errors } = await runProgram(found, { cwd: dir, stallMs: HANG_MS });
  assert.equal(code, 0, errors);
  for (const pod of pods) deployment.start(pod, home);
  await deployment.untilHealthy(SHARDS_PER_HOST * pods.length);
  await rollTwice(t, deployment, pods, pods.length);
  await hideThenColdStart(deployment, pods, pods.slice(-1));
});
