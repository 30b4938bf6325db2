/** Runs the recipe for locks and leases on real processes, and kills the leader of the lock's shard twice. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { withObjects } from "../../examples/deployment.js";
import { acquireLease, type Lease } from "../../examples/lease.js";
import { MasterClient } from "../../shared/client/index.js";
import { hashKeyToSlot } from "../../shared/codec/slots.js";
import { isRefusal } from "../../shared/objects/refusal.js";
import { eventually, HANG_MS } from "../kit/wait.js";

const KEY = "printer";
const WORKERS = 4;
const LEASE_MS = 600;
/** The number of leases after each kill. */
const LEASES = 8;

test("a lease never has two holders, and fencing tokens rise, while leaders are killed", async (t) => {
  await withObjects("lock", async (drumline, deployment) => {
    const admin = new MasterClient([deployment.master], {}, { timeoutMs: HANG_MS });
    t.after(() => admin.close());
    const killLeader = async (): Promise<void> => {
      const { shards } = await admin.waitForKeyspace("main");
      const { shardId } = shards.find(({ lastSlot }) => hashKeyToSlot(KEY) <= lastSlot) ?? assert.fail();
      const hostId = await eventually("the shard is fully replicated", async () => {
        const { state, replicas } = await admin.shard(shardId);
        const isWhole = state === "healthy" && replicas.every((one) => one.running && !killed.includes(one.hostId));
        return isWhole ? replicas.find(({ isLeader }) => isLeader)?.hostId : undefined;
      });
      killed.push(hostId);
      deployment.kill((await admin.hosts()).find((host) => host.hostId === hostId)?.apiAddress ?? assert.fail());
    };
    const killed: string[] = [];
    const leases: Lease[] = [];
    const problems: string[] = [];
    // A holder believes in its lease while `remainingMs` is positive, and only a grant or a renewal extends that.
    const check = (): void => {
      const holders = leases.filter((lease) => lease.remainingMs() > 0).map(({ token }) => token);
      if (holders.length > 1) problems.push(`tokens ${holders.join(" and ")} are valid at the same time`);
    };
    const acquire = async (leaseMs: number): Promise<Lease> => {
      const lease = await acquireLease(drumline, KEY, leaseMs);
      // The answer to an acquire can arrive after its lease has expired, and thus after the answer to a later acquire.
      const isOutdated = leases.some(({ token }) => token > lease.token);
      if (leases.some(({ token }) => token === lease.token) || (isOutdated && lease.remainingMs() > 0))
        problems.push(`token ${lease.token} follows ${leases.at(-1)?.token}`);
      leases.push(lease);
      check();
      return lease;
    };
    let isOver = false;
    const work = async (): Promise<void> => {
      while (!isOver) {
        const lease = await acquire(LEASE_MS);
        await sleep(LEASE_MS / 3);
        await lease.renew().catch((error: unknown) => assert.ok(isRefusal(error, "lost"), String(error)));
        check();
        // Every third holder lets its lease expire.
        if (lease.token % 3 !== 0) await lease.release();
      }
    };
    const moreLeases = async (): Promise<void> => {
      const wanted = leases.length + LEASES;
      await Promise.race([working, eventually("more leases", () => leases.length >= wanted)]);
    };

    // This lease outlasts the election, so the new leader must keep the waiters out.
    const long = await acquire(10 * HANG_MS);
    const working = Promise.all(Array.from({ length: WORKERS }, work));
    try {
      await killLeader();
      await long.renew();
      assert.equal(leases.length, 1);
      await long.release();
      await moreLeases();
      await killLeader();
      await moreLeases();
    } finally {
      isOver = true;
      await long.release();
      await working;
    }
    assert.deepEqual(problems, []);
    t.diagnostic(`${leases.length} leases`);
  });
});
