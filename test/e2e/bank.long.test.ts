/**
 * Transfers between 100 accounts on real processes. One host has a clock that is an hour ahead. The hosts are killed,
 * cut off, upgraded and rolled back while clients call.
 */
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { setTimeout as pause } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { DrumlineProcess } from "../../deploy/cli/local/drumline-process.js";
import { LocalCluster } from "../../deploy/cli/local/local-cluster.js";
import { freePortTriples } from "../../deploy/cli/local/ports.js";
import type { Lock } from "../../examples/lock.js";
import { connect, isRefusal, type ObjectClient } from "../../nodehost/objects.js";
import { MasterClient } from "../../shared/client/index.js";
import { Links } from "../faults/processes/links.js";
import { Cleanup } from "../kit/cleanup.js";
import { limitOf, MAIN, tempDir } from "../kit/end-to-end.js";
import { HANG_MS } from "../kit/wait.js";
import type { Account, BankHost } from "./kit-bank-host.js";

const HOSTS = [0, 1, 2];
const AHEAD = 2;
const ACCOUNTS = 100;
const LONG_TIMEOUT = { timeoutMs: HANG_MS };

async function open(t: TestContext) {
  const limit = limitOf(t);
  const directory = await tempDir();
  const cleanup = new Cleanup(t);
  const cluster = new LocalCluster({ directory, downAfterMs: 30_000, program: MAIN });
  cleanup.add(() => cluster.kill());
  await cluster.startBroker();
  await cluster.startMasters(1);
  const ports = await freePortTriples(HOSTS.length);
  const links = await Links.open(cleanup, ports);
  const addresses = ports.map((port) => `127.0.0.1:${port + 1}`);
  const hosts: DrumlineProcess[] = [];
  const start = async (i: number, version: number): Promise<void> => {
    const places = {
      raftAddress: links.address(i),
      listenAddress: `127.0.0.1:${ports[i]}`,
      apiAddress: addresses[i] ?? "",
    };
    const settings: BankHost = {
      ...places,
      dataDir: join(directory, `${i}`),
      nats: cluster.nats,
      version,
      clockAheadMs: i === AHEAD ? 3_600_000 : 0,
    };
    const args = [fileURLToPath(new URL("kit-bank-host.js", import.meta.url)), JSON.stringify(settings)];
    const host = new DrumlineProcess({
      name: `host ${i}`,
      args,
      logPath: join(directory, `${i}.log`),
    });
    cleanup.add(() => host.signal("SIGKILL"));
    hosts[i] = host;
    await host.ready();
  };
  await Promise.all(HOSTS.map((i) => start(i, 1)));
  const masters = new MasterClient(cluster.masters.map(({ apiAddress }) => apiAddress));
  cleanup.add(() => masters.close());
  await limit.until("the keyspace is accepted", () => masters.createKeyspace("main", { app: "bank", shards: 2 }));
  const { shards } = await masters.waitForKeyspace("main", LONG_TIMEOUT);
  const drumline = await connect(addresses, LONG_TIMEOUT);
  cleanup.add(() => drumline.close());
  const lead = async (i: number): Promise<void> => {
    const move = (shardId: number) => masters.moveLeader(shardId, links.address(i)).then(() => true);
    await Promise.all(shards.map(({ shardId }) => limit.until(`host ${i} leads`, () => move(shardId))));
  };
  return { limit, cluster, links, addresses, hosts, start, lead, drumline };
}

/** Clients that transfer until `stop`, and the accounts that their answers imply. */
function startLoad(drumline: ObjectClient) {
  const expected = Array.from({ length: ACCOUNTS }, () => ({ balance: 100, sent: 0, received: 0 }));
  const answers: { version: number }[] = [];
  let number = 0;
  let isStopped = false;
  const client = async (): Promise<void> => {
    for (; !isStopped; await pause(30)) {
      number += 1;
      const [from, to, amount] = [number % ACCOUNTS, ((number * 37) % 101) % ACCOUNTS, 1 + (number % 61)];
      const [sender = assert.fail(), receiver = assert.fail()] = [expected[from], expected[to]];
      try {
        answers.push(await drumline.object<typeof Account>("account", `${from}`).transfer(`${to}`, amount));
        Object.assign(sender, { balance: sender.balance - amount, sent: sender.sent + 1 });
        Object.assign(receiver, { balance: receiver.balance + amount, received: receiver.received + 1 });
      } catch (error) {
        if (!isRefusal(error, "insufficient")) throw error;
      }
    }
  };
  const clients = Promise.all(Array.from({ length: 6 }, client));
  const stop = (): Promise<unknown> => {
    isStopped = true;
    return clients;
  };
  return { expected, answers, stop };
}

test("each transfer applies once, with two versions of the objects and a wrong clock", async (t) => {
  const { limit, cluster, links, hosts, start, lead, drumline, addresses } = await open(t);
  const { expected, answers, stop } = startLoad(drumline);
  const awaitProgress = (count = answers.length + 60) =>
    limit.until("transfers continue", () => answers.length > count);
  const account = (key: number) => drumline.object<typeof Account>("account", `${key}`);
  const lock = (key: string) => drumline.object<typeof Lock>("lock", key);
  await lock("long").acquire(30 * 60_000);
  for (const i of HOSTS) {
    await lead(i);
    const askedMs = Date.now();
    await lock("short").acquire(1000);
    for await (const isHeld of lock("short").watch("isHeld")) if (!isHeld) break;
    t.diagnostic(`host ${i} leads: a lease of 1000 ms ended after ${Date.now() - askedMs} ms`);
    assert.ok(Math.abs((await account(0).time()) - Date.now()) < HANG_MS, "commands see the time of most hosts");
    for (const other of HOSTS)
      for (const [from, to] of [
        [i, other],
        [other, i],
      ] as const)
        links.cut(from, to);
    await awaitProgress();
    links.heal(i === 0);
    await lead(i);
    await hosts[i]?.kill();
    await awaitProgress();
    await start(i, 1);
  }
  const install = async (i: number, version: number): Promise<void> => {
    await hosts[i]?.stop();
    await start(i, version);
    await lead(i);
    await awaitProgress();
  };
  for (const version of [2, 1]) for (const i of [0, 1]) await install(i, version);
  assert.ok(
    answers.every(({ version }) => version === 1),
    "the new version ran nothing before its rollback",
  );
  for (const i of HOSTS) await install(i, 2);
  await stop();
  assert.equal(answers.at(-1)?.version, 2);
  assert.ok(await lock("long").isHeld(), "the clock that is ahead ended no lease");

  const loopClient = await connect(addresses, LONG_TIMEOUT);
  const looping = loopClient.object<typeof Account>("account", "0").loop();
  const ended = await Promise.race([
    looping.then(() => assert.fail("the loop has returned")),
    ...hosts.map((host) => host.exited.then(() => host)),
  ]);
  loopClient.close();
  assert.match(readFileSync(ended.logPath, "utf8"), /account\.loop has not returned/);
  // Restarts all hosts, because the call that never returns may have reached a second one.
  await Promise.all(HOSTS.map((i) => hosts[i]?.kill().then(() => start(i, 2))));

  await limit.until("all messages have run", async () =>
    (await drumline.status()).every(({ messages }) => messages === 0),
  );
  assert.deepEqual(await Promise.all(expected.map((_, key) => account(key).read())), expected);
  for (const i of HOSTS) await lead(i);
  assert.match(await cluster.run(["shard", "scrub"]), /2 of 2 shards are equal on all replicas/);
  t.diagnostic(`${answers.length} transfers`);
});
