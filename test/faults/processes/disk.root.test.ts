/**
 * Disks that fail under a running host. A write error stops the process immediately, and has no other effect (P45). A
 * full disk refuses writes but serves reads, and accepts writes again when space is free (P44). No acknowledged write
 * is lost.
 */
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdirSync, readdirSync, readFileSync, rmSync, statfsSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import {
  decodeKvAnswer,
  encodeKvCommand,
  encodeKvQuery,
  encodeKvText,
  type KvAnswer,
} from "../../../nodehost/apps/index.js";
import { isOpError } from "../../../shared/errors.js";
import { Cleanup, command } from "../../kit/cleanup.js";
import { missing } from "../../kit/needs.js";
import { tempDir } from "../../kit/temp.js";
import { eventually, HANG_MS } from "../../kit/wait.js";
import { Clients } from "./clients.js";
import { ChaosHosts, SHARD } from "./hosts.js";
import { straceArguments } from "./strace.js";
import { assertHistory } from "./verdict.js";

const HOSTS = [0, 1, 2];
const RTT_MS = 40;
const ANYWHERE = "127.0.0.1:0";
const ACKNOWLEDGED_MIN = 500;
const WRITES_OF_A_PHASE = 30;
/** Longer than LIMITS.walWriteDeadlineMs. */
const STUCK_MS = 40_000;
const MIB = 1024 * 1024;
const VALUE_BYTES = 16 * 1024;

test("P45: a write error of the log stops that host with one log line, the others continue, and a restart loses nothing", {
  skip: missing("strace"),
  timeout: HANG_MS,
}, async (t) => {
  const cleanup = new Cleanup(t);
  const dir = await tempDir();
  const options = { count: HOSTS.length, dir, rttMs: RTT_MS, threadPoolSize: 1 };
  const hosts = new ChaosHosts(cleanup, { ...options, raftAddress: () => ANYWHERE, apiAddress: () => ANYWHERE });
  await hosts.start();
  const clients = new Clients(
    cleanup,
    HOSTS.map((i) => hosts.client(i)),
  );
  clients.start();
  for (const nth of [2, 5]) {
    await writesThrough(clients, HOSTS);
    const leader = await hosts.leader();
    // First the leader, then a follower.
    const victim = nth === 2 ? leader : (leader + 1) % HOSTS.length;
    const died = hosts.process(victim);
    const fault = { walDir: join(dir, `host-${victim}`, "wal"), what: "error=EIO", nth };
    const injected = await failWrite(cleanup, { pid: died.pid, ...fault }).log;
    assert.match(injected, /pwrite64\(\d+<[^>]*wal-\d+\.seg>.* = -1 EIO .*\(INJECTED\)/);
    assert.deepEqual(await died.exited, { code: 70, signal: null }, died.stderr);
    assert.match(died.stderr, /^drumline: DL_ERR_STORAGE_FAILED: .*EIO.*\ntry: .*\n$/);
    await writesThrough(
      clients,
      HOSTS.filter((i) => i !== victim),
    );
    await hosts.open(victim);
  }
  await writesThrough(clients, HOSTS);
  await eventually("enough is acknowledged", () => clients.acknowledged >= ACKNOWLEDGED_MIN || undefined);
  await clients.stop();
  await hosts.converged();
  t.diagnostic(await assertHistory(clients));
});

test("P46: a leader with a hanging disk loses its leadership; when the write is overdue it goes silent and exits", {
  skip: missing("strace"),
  timeout: HANG_MS,
}, async (t) => {
  const cleanup = new Cleanup(t);
  const dir = await tempDir();
  const hosts = new ChaosHosts(cleanup, {
    ...{ count: HOSTS.length, dir, rttMs: RTT_MS, threadPoolSize: 1 },
    ...{ raftAddress: () => ANYWHERE, apiAddress: () => ANYWHERE },
  });
  await hosts.start();
  const clients = new Clients(
    cleanup,
    HOSTS.map((i) => hosts.client(i)),
  );
  clients.start();
  await writesThrough(clients, HOSTS);
  const leader = await hosts.leader();
  const others = HOSTS.filter((i) => i !== leader);
  const stuck = hosts.process(leader);
  const fault = { walDir: join(dir, `host-${leader}`, "wal"), what: `delay_enter=${STUCK_MS}ms`, nth: 3 };
  const strace = failWrite(cleanup, { pid: stuck.pid, ...fault });
  await hosts.leader(others);
  await writesThrough(clients, others);
  assert.equal(stuck.stderr, "", "the others continued only after the write was overdue");
  await eventually("the write is overdue", () => stuck.stderr.endsWith("\n") || undefined);
  assert.match(stuck.stderr, /^drumline: DL_ERR_STORAGE_FAILED: .*did not settle in time\ntry: .*\n$/);
  // The host kills itself, because an orderly exit would wait for the thread that hangs in the kernel, and keep the
  // lock and the ports.
  assert.deepEqual(await stuck.exited, { code: null, signal: "SIGKILL" });
  assert.equal(await hosts.shardInfo(leader), undefined, "a host that has failed still answers");
  strace.stop();
  assert.match(await strace.log, /pwrite64\(\d+<[^>]*wal-\d+\.seg>/);
  await hosts.open(leader);
  await writesThrough(clients, HOSTS);
  await clients.stop();
  await hosts.converged();
  t.diagnostic(await assertHistory(clients));
});

interface FailingWrite {
  readonly pid: number;
  readonly walDir: string;
  /** The fault in the syntax of strace's inject= option. */
  readonly what: string;
  readonly nth: number;
}

interface Strace {
  /** The output of strace, once the host has ended or strace was stopped. */
  readonly log: Promise<string>;
  stop(): void;
}

/** Makes the n-th write to the log from this moment fail. */
function failWrite(cleanup: Cleanup, { pid, walDir, what, nth }: FailingWrite): Strace {
  const log = join(walDir, "..", `strace-${pid}`);
  const files = readdirSync(walDir).flatMap((name) => ["-P", join(walDir, name)]);
  const args = straceArguments({ log, inject: `pwrite64:${what}:when=${nth}` });
  const strace = spawn("strace", [...args, ...files, "-p", `${pid}`], { stdio: ["ignore", "ignore", "inherit"] });
  cleanup.add(() => strace.kill("SIGKILL"));
  const ended = once(strace, "close").then(() => readFileSync(log, "utf8"));
  return { log: ended, stop: () => strace.kill("SIGTERM") };
}

test("P44: a full disk refuses writes, serves reads, and resumes when there is space; no acknowledged write is lost", {
  skip: missing("mount", "umount"),
  timeout: HANG_MS,
}, async (t) => {
  const cleanup = new Cleanup(t);
  const disk = join(await tempDir(), "disk");
  mkdirSync(disk);
  command("mount", "-t", "tmpfs", "-o", "size=40m", "drumline-chaos", disk);
  cleanup.add(() => command("umount", "--lazy", disk));
  const ballast = join(disk, "ballast");
  writeFileSync(ballast, new Uint8Array(24 * MIB));
  const hosts = new ChaosHosts(cleanup, {
    // The snapshots are on the same disk. Otherwise the log would shrink into them, and never fill it.
    ...{ count: 1, dir: disk, rttMs: RTT_MS, walDir: join(disk, "wal"), snapshotEntries: 0 },
    ...{ raftAddress: () => ANYWHERE, apiAddress: () => ANYWHERE },
  });
  await hosts.start();
  await hosts.leader();
  const writer = new BigWriter(hosts);
  const refused = await writer.untilRefused();
  assert.equal(refused, "DL_ERR_DISK_FULL");
  assert.ok(writer.acknowledged.length >= 200, `${writer.acknowledged.length} acknowledged before the disk was full`);
  assert.ok(statfsSync(disk).bavail * statfsSync(disk).bsize < 16 * MIB, "the disk is not full");
  for (let i = 0; i < 20; i++) {
    assert.equal(await writer.put(), "DL_ERR_DISK_FULL", "a write while the disk is full");
    await writer.expectThere(writer.acknowledged.at(-1 - i));
  }
  assert.ok(hosts.process(0).isRunning);
  rmSync(ballast);
  const before = writer.acknowledged.length;
  await eventually("writes continue", async () => ((await writer.put()) === undefined ? true : undefined));
  for (let i = 0; i < WRITES_OF_A_PHASE; i++) assert.equal(await writer.put(), undefined);
  assert.ok(writer.acknowledged.length > before + WRITES_OF_A_PHASE);
  hosts.process(0).signal("SIGKILL");
  await hosts.process(0).exited;
  await hosts.open(0);
  await hosts.leader();
  for (const key of writer.acknowledged) await writer.expectThere(key);
  for (const key of writer.rejected) await writer.expectAbsent(key);
  assert.ok(writer.rejected.length >= 20);
  t.diagnostic(`${writer.acknowledged.length} acknowledged, ${before} of them before the disk was full`);
});

/** Writes values of 16 KiB under new keys, and records which were acknowledged and which certainly not written. */
class BigWriter {
  readonly #hosts: ChaosHosts;
  readonly acknowledged: string[] = [];
  readonly rejected: string[] = [];
  #serial = 0;

  constructor(hosts: ChaosHosts) {
    this.#hosts = hosts;
  }

  /** Returns undefined if the write was acknowledged, otherwise the error code. */
  async put(): Promise<string | undefined> {
    this.#serial += 1;
    const key = `key-${this.#serial}`;
    const cmd = encodeKvCommand({ op: "put", key: encodeKvText(key), value: valueFor(key) });
    try {
      await this.#hosts.client(0).propose(SHARD, cmd, { timeoutMs: 2000 });
      this.acknowledged.push(key);
      return undefined;
    } catch (error) {
      if (!isOpError(error)) throw error;
      if (error.outcome === "rejected") this.rejected.push(key);
      return error.code;
    }
  }

  /**
   * Returns the first error code other than a timeout. The write that fills the disk may time out without a refusal.
   */
  async untilRefused(): Promise<string> {
    for (;;) {
      const code = await this.put();
      if (code !== undefined && code !== "DL_ERR_TIMEOUT") return code;
    }
  }

  async expectThere(key: string | undefined): Promise<void> {
    assert.ok(key !== undefined);
    const { found, bytes } = await this.#get(key);
    assert.ok(found && Buffer.from(valueFor(key)).equals(bytes), `${key} is lost`);
  }

  async expectAbsent(key: string): Promise<void> {
    assert.equal((await this.#get(key)).found, false, `${key} was refused, and is there`);
  }

  async #get(key: string): Promise<KvAnswer> {
    const query = encodeKvQuery({ op: "get", key: encodeKvText(key) });
    const answer = await this.#hosts.client(0).read(SHARD, query, { timeoutMs: 5000 });
    return decodeKvAnswer(answer ?? new Uint8Array(1));
  }
}

function valueFor(key: string): Uint8Array {
  return encodeKvText(key.padEnd(VALUE_BYTES, "."));
}

async function writesThrough(clients: Clients, hosts: readonly number[]): Promise<void> {
  const before = [...clients.writes];
  for (const i of hosts) {
    const enough = (): boolean => (clients.writes[i] ?? 0) - (before[i] ?? 0) >= WRITES_OF_A_PHASE / hosts.length;
    await eventually(`writes through host ${i}`, () => enough() || undefined);
  }
}
