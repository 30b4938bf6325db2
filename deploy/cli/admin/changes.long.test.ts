/** Tests admin requests through the real commands, with masters and hosts in this process. */

import assert from "node:assert/strict";
import { execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import { MasterClient } from "../../../shared/client/index.js";
import { MASTER_SERVICE } from "../../../shared/wire/index.js";
import { Deployment } from "../../../test/kit/deployment.js";
import { eventually, HANG_MS } from "../../../test/kit/wait.js";

const MAIN = fileURLToPath(new URL("../main.js", import.meta.url));

interface Ended {
  readonly code: number | null;
  readonly stdout: string;
  readonly stderr: string;
}

function command(deployment: Deployment) {
  const masters = deployment.members.map(({ apiAddress }) => apiAddress).join(",");
  const env = { PATH: process.env["PATH"] ?? "", UV_THREADPOOL_SIZE: "16" };
  return (line: string): Promise<Ended> =>
    new Promise((resolve) => {
      const args = [MAIN, "--master", masters, "--timeout", "2m", ...line.split(" ")];
      const child = execFile(process.execPath, args, { env, timeout: HANG_MS }, (_error, stdout, stderr) => {
        resolve({ code: child.exitCode, stdout, stderr });
      });
    });
}

test("an operator moves a replica and a leadership to a named host, and is told what forbids it", async (t) => {
  const d = await Deployment.open(t, 4);
  const drumline = command(d);
  await d.call(MASTER_SERVICE.createShard, { app: "kv", voters: 3, key: "k", name: "orders" });
  await d.allHealthy();
  await d.put(1, "key", "value");
  const { replicas } = await d.call(MASTER_SERVICE.getShard, { shardId: 1 });
  const { hosts } = await d.call(MASTER_SERVICE.listHosts, {});
  const from = replicas.find((r) => r.isLeader)?.hostId ?? "";
  const taken = replicas.find((r) => !r.isLeader)?.hostId ?? "";
  const to = hosts.find((h) => !replicas.some((r) => r.hostId === h.hostId))?.hostId ?? "";

  const many = await drumline("shard change --all-named or* --non-voters 1 --dry-run");
  assert.match(many.stdout, /^would: shard 1 \(orders\): one more of role nonVoting.*\nwould: 1 shard\n$/, many.stderr);
  const refusedOf = async (line: string) => {
    const { code, stdout } = await drumline(`--json ${line} --dry-run`);
    return [code, JSON.parse(stdout).refused];
  };
  assert.deepEqual(await refusedOf(`host maintenance ${from}`), [0, false]);
  assert.deepEqual(await refusedOf(`host maintenance ${from} ${taken}`), [0, true]);
  assert.deepEqual(await refusedOf("shard change --all-named or* --voters 5"), [0, true]);
  const typo = await drumline("shard change orders --voters 1 --place vary=zoen --dry-run");
  assert.match(typo.stdout, /warning: .* 2\+1\+1.*\nwould: warning: the rule vary=zoen matches no host/, typo.stderr);
  const none = await drumline("shard change --non-voters 1");
  assert.deepEqual([none.code, /name one shard, or select some/.test(none.stderr)], [2, true]);
  const limits = await drumline("scheduler limits --copies 3");
  assert.match(limits.stdout, /copies of replicas +3 +8/, limits.stderr);

  const refused = await drumline(`shard move orders --from ${from} --to ${taken}`);
  assert.equal(refused.code, 1);
  assert.match(
    refused.stderr,
    /DL_ERR_UNSAFE: refused as unsafe: replica \d+ stays on host-\d: .*holds a replica of the shard/,
  );
  const dry = await drumline(`shard move orders --from ${from} --to ${to} --dry-run`);
  assert.equal(dry.code, 0, dry.stderr);
  assert.match(
    dry.stdout,
    /^would: replica \d+ of shard 1 moves from .*\nwould: it is the leader, and transfers leadership/,
  );
  const moved = await drumline(`shard move orders --from ${from} --to ${to} --reason disk --wait`);
  assert.equal(moved.code, 0, moved.stderr);
  assert.match(moved.stdout, /operation \d+: done/);
  await d.allHealthy();

  const shown = (await drumline("events")).stdout;
  assert.match(shown, /host-\d/);
  assert.ok(!shown.includes(from), "text has the names of hosts");
  assert.ok((await drumline("events --json")).stdout.includes(from), "JSON has their ids");

  const led = await drumline(`--json shard lead orders --on ${to}`);
  assert.equal(led.code, 0, led.stderr);
  const after = await d.call(MASTER_SERVICE.getShard, { shardId: 1 });
  assert.equal(after.replicas.find((r) => r.isLeader)?.hostId, to);
  assert.ok(!after.replicas.some((r) => r.hostId === from));
  assert.equal(JSON.parse(led.stdout).leads, true);
  assert.equal(await d.get(1, "key"), "value");
  const { events } = await d.call(MASTER_SERVICE.listEvents, {});
  assert.ok(events.some((e) => e.kind === "operation.opened" && /move to .* requested: disk \(by /.test(e.text ?? "")));
  assert.ok(events.some((e) => e.kind === "shard.leader"));
});

test("an irreversible command changes nothing and exits 1 without --yes, or 0 with --dry-run", async (t) => {
  const d = await Deployment.open(t, 2);
  const drumline = command(d);
  await d.call(MASTER_SERVICE.createShard, { app: "kv", voters: 1, key: "k", name: "one" });
  await d.allHealthy();
  const { hosts } = await d.call(MASTER_SERVICE.listHosts, {});
  const commandLines = [
    `host remove ${hosts[0]?.hostId} --force`,
    "shard delete one",
    `master remove ${d.members[2]?.raftAddress}`,
    `master replace ${d.members[2]?.raftAddress}`,
  ];
  for (const commandLine of commandLines) {
    const codes = [];
    for (const more of ["", " --dry-run", " --yes --dry-run"]) {
      const { code, stdout, stderr } = await drumline(`${commandLine}${more}`);
      assert.match(stdout, /^would: /, stderr);
      assert.match(stderr, /nothing was changed/);
      codes.push(code);
    }
    assert.deepEqual(codes, [1, 0, 0], commandLine);
  }
  const after = await d.call(MASTER_SERVICE.listHosts, {});
  assert.ok(after.hosts.every((host) => host.wanted === "none"));
  assert.equal((await d.call(MASTER_SERVICE.getShard, { shardId: 1 })).state, "healthy");
  assert.equal((await d.status()).masters.length, 3);
});

test("an operator sets the defaults of new shards and the bandwidth of snapshots", async (t) => {
  const d = await Deployment.open(t, 1);
  const drumline = command(d);
  await eventually("all masters know both", async () => (await d.status()).featureLevel >= 2);
  assert.match((await drumline("shard defaults --voters 1 --place vary=zone")).stdout, /1 +0 +0 +vary=zone/);
  assert.equal((await drumline("shard create --app kv")).code, 0);
  assert.equal((await drumline("keyspace create accounts --app kv --shards 1 --no-place")).code, 0);
  const shard = await d.call(MASTER_SERVICE.getShard, { shardId: 1 });
  const [keyspace] = (await d.call(MASTER_SERVICE.listKeyspaces, {})).keyspaces;
  assert.deepEqual([shard.voters, shard.placement, keyspace?.voters, keyspace?.placement], [1, ["vary=zone"], 1, []]);
  const bare = JSON.parse((await drumline("--json shard defaults --no-place")).stdout);
  assert.deepEqual([bare.voters, bare.placement], [1, []]);
  assert.match((await drumline("scheduler limits --snapshot-bandwidth 20MB")).stdout, /snapshot bandwidth +20 MB\/s/);
  assert.match((await drumline("scheduler limits --snapshot-bandwidth 20")).stderr, /is "20", expected bytes per/);
});

test("host drain --wait succeeds if the empty host is removed before the command sees it", async (t) => {
  const d = await Deployment.open(t, 2);
  const addresses = d.members.map(({ apiAddress }) => apiAddress);
  const masters = new MasterClient(addresses, {}, { timeoutMs: HANG_MS });
  t.after(() => masters.close());
  const shardId = await masters.createShard({ app: "kv", voters: 1 });
  await d.allHealthy();
  const hostId = (await masters.shard(shardId)).replicas[0]?.hostId ?? "";
  await masters.pauseScheduler();
  const args = [MAIN, "--master", addresses.join(), "--timeout", "2m", "host", "drain", hostId, "--wait"];
  const child = spawn(process.execPath, args, { env: {} });
  t.after(() => child.kill("SIGKILL"));
  const closed = once(child, "close");
  let said = "";
  for (const stream of [child.stdout, child.stderr]) {
    stream.on("data", (text) => {
      said += text;
    });
  }
  await eventually("the command waits", () => said.includes("0 of 1 member has left"));
  child.kill("SIGSTOP");
  await masters.resumeScheduler();
  await masters.waitForDrain([hostId], { timeoutMs: HANG_MS });
  await masters.removeHosts([hostId]);
  child.kill("SIGCONT");
  assert.deepEqual(await closed, [0, null], said);
});
