/**
 * Failover on evidence, on real processes with a proxy on each link: faults that must cause no election, false evidence
 * against a living leader, a crash, and hosts of the previous release.
 */
import assert from "node:assert/strict";
import { once } from "node:events";
import { connect } from "node:net";
import { type TestContext, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { KvClient } from "../../../nodehost/apps/index.js";
import { parseAddress } from "../../../nodehost/transport/address.js";
import { isOpError } from "../../../shared/errors.js";
import { oldBuild } from "../../compat/old-build.js";
import { Cleanup } from "../../kit/cleanup.js";
import { tempDir } from "../../kit/temp.js";
import { LinkProxy } from "../../kit/transport/link-proxy.js";
import { closeOf } from "../../kit/transport/tcp-kit.js";
import { eventually } from "../../kit/wait.js";
import { ChaosHosts, type HostsOptions, SHARD } from "./hosts.js";

/** Twice the default, so that a busy machine causes no election by itself. */
const RTT_MS = 100;
const ELECTION_MS = 10 * RTT_MS;
const ALL = [0, 1, 2];

async function started(t: TestContext, options: Partial<HostsOptions> = {}) {
  const cleanup = new Cleanup(t);
  const proxies: { readonly ends: readonly number[]; readonly proxy: LinkProxy }[] = [];
  const route = async (from: number, to: number, address: string): Promise<string> => {
    const proxy = await LinkProxy.open(address);
    t.after(() => proxy.close());
    proxies.push({ ends: [from, to], proxy });
    return proxy.address;
  };
  const anyPort = (): string => "127.0.0.1:0";
  const base = { count: 3, dir: await tempDir(), rttMs: RTT_MS, raftAddress: anyPort, apiAddress: anyPort };
  const hosts = new ChaosHosts(cleanup, { ...base, route, ...options });
  await hosts.start();
  const kv = (i: number): KvClient => new KvClient(hosts.client(i), SHARD);
  return {
    hosts,
    kv,
    /** The proxies of the links that touch all of the given hosts. */
    links: (...at: number[]) =>
      proxies.filter(({ ends }) => at.every((i) => ends.includes(i))).map(({ proxy }) => proxy),
    /** Waits until all hosts follow one leader. */
    settled: () =>
      eventually("all hosts follow one leader", async () => {
        const infos = await Promise.all(ALL.map((i) => hosts.shardInfo(i)));
        const [{ leaderId = 0, term = 0 } = {}] = infos;
        const agree = leaderId !== 0 && infos.every((info) => info?.leaderId === leaderId && info.term === term);
        return agree ? { leader: leaderId - 1, term } : undefined;
      }),
  };
}

/** Resolves to undefined if the call fails with an error of Drumline, as calls may during these faults. */
async function attempt<T>(call: Promise<T>): Promise<{ readonly value: T } | undefined> {
  try {
    return { value: await call };
  } catch (error) {
    if (!isOpError(error)) throw error;
    return undefined;
  }
}

/** Repeats the calls until the returned function is called, which rejects if one of them has thrown. */
function repeat(calls: readonly (() => Promise<unknown>)[]): () => Promise<unknown> {
  let isRunning = true;
  const loops = Promise.all(
    calls.map(async (call) => {
      while (isRunning) await Promise.all([call(), sleep(5)]);
    }),
  );
  loops.catch(() => {});
  return () => {
    isRunning = false;
    return loops;
  };
}

for (const isBusy of [false, true]) {
  test(`a broken link, a reset and a pause of 300 ms cause no election in ${isBusy ? "a busy" : "an idle"} shard`, async (t) => {
    const { hosts, kv, links, settled } = await started(t);
    const before = await settled();
    const { leader } = before;
    const stop = repeat(isBusy ? [() => attempt(kv(leader).put("k", "v"))] : []);
    t.after(stop);
    const assertNoElection = async (fault: string): Promise<void> => {
      await sleep(2 * ELECTION_MS);
      assert.deepEqual(await settled(), before, fault);
    };
    await assertNoElection("no fault");
    for (const follower of ALL.filter((i) => i !== leader)) {
      for (const proxy of links(leader, follower)) proxy.cut();
      await sleep(3 * ELECTION_MS);
      for (const proxy of links()) proxy.refuses = false;
      await assertNoElection(`the link to host ${follower} was broken`);
    }
    for (const proxy of links()) proxy.reset();
    await assertNoElection("all connections were reset");
    hosts.process(leader).signal("SIGSTOP");
    await sleep(300);
    hosts.process(leader).signal("SIGCONT");
    await assertNoElection("the leader was paused");
    await stop();
  });
}

for (const leaseRead of [false, true]) {
  test(`a living leader whose proxies refuse connections answers no stale read${leaseRead ? " from its lease" : ""}`, async (t) => {
    const { hosts, kv, links, settled } = await started(t, { leaseRead });
    const limit = { timeoutMs: 200 };
    // Each host has one key with rising numbers. An unanswered write may be applied late, but not after a later one.
    const acknowledged = ALL.map(() => 0);
    let next = 0;
    const write = async (i: number): Promise<void> => {
      const number = ++next;
      if (await attempt(kv(i).put(`${i}`, `${number}`, limit))) acknowledged[i] = number;
    };
    const read = async (i: number, key: number): Promise<void> => {
      const least = acknowledged[key] ?? 0;
      const answer = await attempt(kv(i).get(`${key}`, limit));
      const number = Number(Buffer.from(answer?.value ?? []).toString());
      assert.ok(answer === undefined || number >= least, `host ${i} answers ${number} after ${least} was acknowledged`);
    };
    const stop = repeat(ALL.flatMap((i) => [() => write(i), () => read(i, (i + 1) % 3), () => read(i, (i + 2) % 3)]));
    t.after(stop);
    for (let round = 0; round < 4; round++) {
      const { leader } = await settled();
      await sleep(ELECTION_MS / 2);
      for (const proxy of links(leader)) proxy.cut();
      const successor = await hosts.leader(ALL.filter((i) => i !== leader));
      const issued = next;
      await eventually("the successor takes writes", () => (acknowledged[successor] ?? 0) > issued);
      await sleep(ELECTION_MS);
      for (const proxy of links()) proxy.refuses = false;
    }
    await stop();
  });
}

test("a host with an uncaught exception closes its connections before its process has ended", async (t) => {
  const { hosts, kv, settled } = await started(t);
  const { leader } = await settled();
  const victim = hosts.process(leader);
  const open = connect(parseAddress(victim.apiAddress)).on("error", () => {});
  const closed = closeOf(open.resume());
  await once(open, "data");
  await victim.start({ kind: "throw" });
  await closed;
  await kv(await hosts.leader(ALL.filter((i) => i !== leader))).put("k", "v");
  for (const address of [victim.raftAddress, victim.apiAddress]) {
    const socket = connect(parseAddress(address));
    t.after(() => socket.destroy());
    await assert.rejects(once(socket, "connect"), { code: "ECONNREFUSED" });
  }
  assert.ok(victim.isRunning);
});

for (const oldHosts of [1, 2]) {
  test(`hosts fail over together if ${oldHosts} of three run the previous release`, async (t) => {
    const { home } = await oldBuild();
    const { hosts, kv, settled } = await started(t, {
      home: (i) => (i < oldHosts ? home : undefined),
      route: undefined,
    });
    for (const victim of ALL) {
      await eventually(`host ${victim} leads`, async () => {
        const { leader } = await settled();
        if (leader !== victim) await attempt(hosts.client(leader).transferLeader(SHARD, victim + 1));
        return leader === victim;
      });
      const value = `${performance.now()}`;
      await kv(victim).put("k", value);
      const killedMs = performance.now();
      hosts.process(victim).signal("SIGKILL");
      const successor = await hosts.leader(ALL.filter((i) => i !== victim));
      t.diagnostic(
        `host ${successor} leads ${Math.round(performance.now() - killedMs)} ms after host ${victim} was killed`,
      );
      assert.equal(Buffer.from((await kv(successor).get("k")) ?? []).toString(), value);
      await hosts.process(victim).exited;
      await hosts.open(victim);
    }
    await hosts.converged();
  });
}
