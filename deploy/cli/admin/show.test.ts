/** Tests the output of `drumline status` and `drumline host list`. */

import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { MASTER_SERVICE } from "../../../shared/wire/index.js";
import { fakeMasters } from "../../../test/kit/fake-masters.js";
import { runCommand } from "../../../test/kit/run-command.js";
import { Output } from "../common/output.js";
import { printBackupAndAccessStatus } from "../common/protection.js";
import { removeHosts } from "./changes.js";
import { listShards, showShard } from "./shard.js";
import { controlSignatureStatusText, showHosts, showStatus } from "./show.js";

/** Keeps the lines that a command prints. */
class Printed extends Output {
  readonly lines: string[] = [];

  constructor() {
    super(false);
  }

  override line(text: string): void {
    this.lines.push(text);
  }
}

test("shard list --sort shows the load, the highest first; shard show adds the progress of a snapshot transfer", async (t) => {
  const load = { writesPerSecond: 0, readsPerSecond: 0, bytesPerSecond: 0, sizeBytes: 0 };
  const copy = { sentBytes: 12e6, totalBytes: 4e8, bytesPerSecond: 4e6 };
  const replicas = [{ replicaId: 1, hostId: "e5cebd43-0000-4000-8000-00000000000a", isLeader: true }, { replicaId: 2 }];
  const shards = [
    {
      shardId: 1,
      app: "kv",
      state: "healthy",
      load: { ...load, readsPerSecond: 9, sizeBytes: 2_500_000_000 },
      replicas,
    },
    { shardId: 2, app: "kv", state: "healthy" },
    { shardId: 3, app: "kv", state: "healthy", load: { ...load, writesPerSecond: 1_500, bytesPerSecond: 150_000 } },
  ];
  const admin = fakeMasters(t, () => ({ shards, hosts: [], revision: 1, nextShardId: 0 }));
  const orderBy = async (sort: string): Promise<string> => {
    const output = new Printed();
    await runCommand(listShards, { output, admin }, [], { sort });
    return output.lines.slice(1).join("\n");
  };
  assert.match(await orderBy("writes"), /^3 .* 1500 +0 +150 kB +-\n1 .* e5cebd43 +0 +9 +0 B +2\.5 GB\n2 /);
  assert.match(await orderBy("reads"), /^1 .*\n2 .*\n3 /);
  assert.match(await orderBy("size"), /^1 /);
  await assert.rejects(orderBy("heat"), /sort is "heat", expected writes, reads or size/);
  const one = { ...shards[0], hosts: [], reason: "healthy", replicas: [replicas[0], { replicaId: 2, copy }] };
  const output = new Printed();
  await runCommand(showShard, { output, admin: fakeMasters(t, () => one) }, ["1"]);
  assert.match(output.lines.join("\n"), /load: 0 writes\/s, 9 reads\/s, 0 B\/s; size: 2\.5 GB\n/);
  assert.match(output.lines.at(-1) ?? "", / 12 MB of 400 MB, about 2 min left$/);
});

const HOST = { hostId: "e5cebd43-0000-4000-8000-00000000000a", state: "up", version: "0.2.0", featureLevel: 2 };

function callWith(t: TestContext, output: Output, hosts: readonly object[]) {
  return { output, admin: fakeMasters(t, () => ({ hosts, revision: 1 })) };
}

/** Lines of `host list` for these hosts. */
async function listed(t: TestContext, hosts: readonly object[], flags = {}): Promise<readonly string[]> {
  const output = new Printed();
  await runCommand(showHosts, callWith(t, output, hosts), [], flags);
  return output.lines;
}

test("host list --json has the load and the start of each host", async (t) => {
  const objects: object[] = [];
  const output = new (class extends Output {
    override object(value: object): void {
      objects.push(value);
    }
  })(true);
  const host = { hostId: "h", version: "0.2.0", startedAtMs: 5, load: { writesPerSecond: 7, writeMicros: 1_200 } };
  await runCommand(showHosts, callWith(t, output, [host]));
  const [printed] = objects as { hosts: { writesPerSecond: number; writeMicros: number; startedAtMs: number }[] }[];
  const [{ writesPerSecond, writeMicros, startedAtMs } = assert.fail()] = printed?.hosts ?? [];
  assert.deepEqual([writesPerSecond, writeMicros, startedAtMs], [7, 1_200, 5]);
});

test("a row of host list shows disk and heap, and fits into 92 columns", async (t) => {
  const load = { diskUsedBytes: 21, diskFreeBytes: 79, heapLiveBytes: 1, heapLimitBytes: 4 };
  const [, first = "", second = ""] = await listed(t, [
    { ...HOST, raftAddress: "10.0.0.11:7500", apiAddress: "10.0.0.11:7501", load },
    { ...HOST, raftAddress: "10.0.0.12:7500", apiAddress: "api:7501" },
  ]);
  assert.match(first, /^e5cebd43 +up +10\.0\.0\.11:7500 +:7501 +0 +0 +21 % +25 % +0 ms ago +0\.2\.0\/2$/);
  assert.match(second, / api:7501 /);
  assert.ok(first.length <= 92, `${first.length} columns`);
});

test("hosts of one machine are listed together, and --machines sums them up", async (t) => {
  const load = { replicas: 3, leaders: 1 };
  const db1 = { ...HOST, load, labels: { machine: "db1" } };
  const down = { state: "down", reason: "silent for 9.0 s", silentMs: 9_000 };
  const hosts = [
    { ...db1, raftAddress: "10.0.0.1:7500" },
    { ...HOST, load, raftAddress: "db2:7500" },
    { ...db1, ...down, raftAddress: "10.0.0.1:7510" },
  ];
  const addresses = (await listed(t, hosts)).slice(1).map((line) => line.split(/ +/)[2]);
  assert.deepEqual(addresses, ["10.0.0.1:7500", "10.0.0.1:7510", "db2:7500"]);
  const [, first = "", second = ""] = await listed(t, hosts, { machines: true });
  assert.match(first, /^db1 +2 +1 up, 1 down +6 +2 +9\.0 s ago +silent for 9\.0 s$/);
  assert.match(second, /^db2 +1 +up +3 +1 /);
});

test("status names up to five senders without a valid signature", () => {
  const sendersOf = (count: number) =>
    Array.from({ length: count }, (_, i) => ({ sender: `host h${i + 1}`, reason: "no signature" }));
  const accept = "accept: control messages without a valid signature are accepted";
  const text = (controlSignatures: string, count: number): string =>
    controlSignatureStatusText({ controlSignatures, unverifiedSenders: sendersOf(count) });
  assert.equal(text("accept", 0), `${accept}; none in the last minute`);
  assert.equal(text("accept", 1), `${accept}; in the last minute from host h1 (no signature)`);
  assert.match(text("require", 7), /are refused; .*, host h5 \(no signature\), 2 more, see --json$/);
});

test("status does not count shards as healthy whose state the master does not know", async (t) => {
  const { responseSerialize, responseDeserialize } = MASTER_SERVICE.status;
  const answering = (reply: object) => fakeMasters(t, () => responseDeserialize(responseSerialize(reply)));
  const shardsLine = async (reply: object): Promise<string> => {
    const output = new Printed();
    await showStatus(output, answering({ shards: 8, ...reply }));
    return output.lines.find((line) => line.startsWith("shards")) ?? "";
  };
  assert.match(await shardsLine({ mode: "running" }), /8 healthy/);
  assert.match(await shardsLine({ mode: "observeOnly", shardsUnknown: true }), /not known without NATS/);
});

test("status says once that the scheduler is paused, and keeps the operator's reason as it is", async (t) => {
  const { responseSerialize, responseDeserialize } = MASTER_SERVICE.status;
  for (const [mode, reason, shown] of [
    ["paused", "paused: ticket 7, paused: by Ann", "paused: ticket 7, paused: by Ann"],
    ["observeOnly", "no NATS; paused: observeOnly: a test", "observeOnly: no NATS; paused: observeOnly: a test"],
    ["running", "", "running"],
  ] as const) {
    const output = new Printed();
    const masters = fakeMasters(t, () => responseDeserialize(responseSerialize({ mode, reason })));
    await showStatus(output, masters);
    assert.equal(output.lines[1], `masters    no leader known; ${shown}`);
  }
});

test("status has a line for each warning about access", async () => {
  const output = new Printed();
  await printBackupAndAccessStatus(output, { accessNotes: ["master 1: tokens\n"] });
  assert.deepEqual(output.lines, ["access     master 1: tokens\\n"]);
});

test("host remove says that the certificate stays valid, if there are certificates", async (t) => {
  for (const certificates of [undefined, { text: "" }]) {
    const notes: string[] = [];
    const output = Object.assign(new Printed(), { note: (text: string) => notes.push(text) });
    const call = callWith(t, output, [HOST]);
    t.mock.method(call.admin, "removeHosts", async () => []);
    t.mock.method(call.admin.detailed, "status", async () => ({ certificates }));
    await runCommand(removeHosts, call, [[HOST.hostId]], { yes: true });
    assert.equal(/keeps the role admin/.test(notes.join()), certificates !== undefined);
  }
});
