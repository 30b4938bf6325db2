/** A master and hosts on NATS servers without routes between them find each other. The brokers and sockets are real. */
import assert from "node:assert/strict";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { startEmbeddedBroker } from "../../deploy/cli/broker/embedded-broker.js";
import { freePortTriples } from "../../deploy/cli/local/ports.js";
import { NodeHost } from "../../nodehost/index.js";
import { createNatsBus } from "../../shared/bus/index.js";
import { TIMING } from "../../test/kit/deployment.js";
import { createSteadyEnv } from "../../test/kit/steady.js";
import { tempDir } from "../../test/kit/temp.js";
import { eventually } from "../../test/kit/wait.js";
import { Master } from "./index.js";

const DEPLOYMENT = 7;

/** Each process knows the listed ones of three servers, and begins at the first. Resolves when all hosts are heard. */
async function meet(t: TestContext, ofMaster: readonly number[], ofHosts: readonly (readonly number[])[]) {
  const [directory, env] = [await tempDir(), createSteadyEnv()];
  const closers: { close(): Promise<void> }[] = [];
  t.after(async () => {
    for (const closer of closers.reverse()) await closer.close();
  });
  const brokers = await Promise.all([0, 1, 2].map(() => startEmbeddedBroker({ port: 0 })));
  closers.push(...brokers);
  const busOf = (numbers: readonly number[]) => {
    const servers = numbers.map((number) => `127.0.0.1:${brokers[number]?.port}`);
    const random = { ...env.random, int: () => 0 };
    const bus = createNatsBus({ servers, env: { ...env, random } });
    closers.push(bus);
    return bus;
  };
  const raftAddress = `127.0.0.1:${(await freePortTriples(1))[0]}`;
  const members = [{ replicaId: 1, raftAddress, apiAddress: raftAddress }];
  const base = { env, deploymentId: DEPLOYMENT, rttMs: 20 };
  const bus = busOf(ofMaster);
  const master = await Master.open({
    ...base,
    bus,
    raftAddress,
    members,
    timing: TIMING,
    dataDir: join(directory, "m"),
  });
  closers.push(master);
  for (const [i, numbers] of ofHosts.entries()) {
    const link = { nats: busOf(numbers), reportIntervalMs: TIMING.reportIntervalMs };
    closers.push(
      await NodeHost.open({ ...base, raftAddress: "127.0.0.1:0", dataDir: join(directory, `h${i}`), master: link }),
    );
  }
  const heard = (): number => [...(master.loop.view()?.detector.hosts.values() ?? [])].filter((h) => h.fresh).length;
  await eventually(
    "the master hears all hosts",
    () => heard() === ofHosts.length && master.store.view().hosts.size === heard(),
  );
  return { bus, brokers, master, heard, busOf };
}

test("hosts that hear no master go from server to server until they do", async (t) => {
  await meet(
    t,
    [0],
    [
      [1, 2, 0],
      [2, 0, 1],
    ],
  );
});

test("a master that hears nobody follows its hosts, and stays connected while it moves", async (t) => {
  const { bus, master, heard, busOf } = await meet(t, [0, 1], [[0]]);
  const changes: boolean[] = [];
  bus.onStatus(({ connected }) => changes.push(connected));
  const { connects } = bus.status();
  const other = busOf([1]);
  await eventually("it is on the server without hosts", () => bus.status().connects > connects || void bus.move?.());
  assert.equal(other.move?.(), false, "a bus with one server stays");
  await eventually("it misses its host", () => heard() === 0 && master.loop.view() !== undefined);
  await eventually("it has moved back", () => heard() === 1);
  assert.ok(!changes.includes(false));
});
