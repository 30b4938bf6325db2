/** Replicas that start unchecked, on real hosts. The test decides when a check ends. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { silentLogger, type Timers } from "../../shared/env/env.js";
import { VERIFY_CHECKSUMS } from "../../shared/types/storage.js";
import { Hosts, SHARD } from "../../test/kit/hosts.js";
import { eventually } from "../../test/kit/wait.js";
import { KvDiskMachine } from "../apps/kv-disk/kv-disk-machine.js";
import type { Replica } from "../engine/index.js";
import type { App } from "../rsm/index.js";
import { CrashCheck } from "./crash-check.js";

class Crashed extends KvDiskMachine {
  /** Set while the check runs. */
  pass: (() => void) | undefined;
  #isChecked = false;

  override get awaitsDataCheck(): boolean {
    return !this.#isChecked;
  }

  override async [VERIFY_CHECKSUMS](signal: AbortSignal): Promise<void> {
    await new Promise<void>((resolve) => {
      this.pass = resolve;
      signal.addEventListener("abort", () => resolve());
    });
    this.#isChecked = true;
  }
}

test("an unchecked replica leads only until a voter is checked, even if the periodic check is off", async (t) => {
  const hosts = await Hosts.open(t, 3, { dataCheckIntervalMs: 0 });
  const app: App = { name: "kv-disk", kind: "onDisk", create: (_shard, _replica, { dataDir }) => new Crashed(dataDir) };
  for (const i of [0, 1, 2])
    await hosts.host(i).startApp(hosts.members(3), false, app, { shardId: SHARD, replicaId: i + 1 });
  const pass = async (i: number) =>
    (await eventually("the check runs", () => (hosts.host(i).machineOf(SHARD) as Crashed).pass))();
  const first = await hosts.leader();
  const second = (first + 1) % 3;
  await hosts.put(first, "key", "value");
  assert.equal(hosts.host(first).getShardInfo(SHARD).unchecked, true);
  assert.match(hosts.host(first).writeHealthMetrics(), /^drumline_replicas_unchecked 1$/m);

  await pass(second);
  await eventually("the checked voter leads", () => hosts.host(second).getShardInfo(SHARD).isLeader);
  assert.equal(await hosts.get(first, "key"), "value");

  await pass(first);
  await eventually("the first takes the leadership again", async () => {
    await hosts.host(second).requestLeaderTransfer(SHARD, first + 1).completed;
    return hosts.host(first).getShardInfo(SHARD).isLeader;
  });
  assert.equal(hosts.host(first).getShardInfo(SHARD).unchecked, undefined);
});

test("leaders are read first, and a check that cannot run is repeated without holding up the others", async () => {
  const [retries, order]: [(() => void)[], number[]] = [[], []];
  const timers = { after: (_: number, retry: () => void) => retries.push(retry) } as unknown as Timers;
  const check = new CrashCheck(
    { logger: silentLogger, timers },
    {
      async read({ shardId, rsm }) {
        order.push(shardId);
        Object.assign(rsm, { isUnchecked: shardId === 0 });
        return { kind: shardId === 0 ? "unread" : "sound", problem: "" };
      },
    },
  );
  for (const [shardId, role] of ["follower", "follower", "leader"].entries()) {
    check.started({ shardId, working: true, raft: { role }, rsm: { isUnchecked: true } } as unknown as Replica);
  }
  await eventually("all are read", () => order.length === 3);
  for (const retry of retries.splice(0)) retry();
  await eventually("the next attempt is planned", () => retries.length === 1);
  assert.deepEqual(order, [0, 2, 1, 0]);
});
