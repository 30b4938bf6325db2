/**
 * Gigabytes on each of three hosts with small heaps. Each kind of work runs under a fixed load, and begins with a cold
 * page cache. Rejects if a host ends by itself, a value is wrong in the end, or the replicas differ. Needs Linux.
 */
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { readdirSync, statSync } from "node:fs";
import { rm } from "node:fs/promises";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { promisify } from "node:util";
import type { LocalCluster, LocalClusterNode } from "../../../deploy/cli/local/local-cluster.js";
import { type DiskUsage, diskUsageOf, privateMiB } from "../accounts/usage.js";
import { backup, repair, startCluster } from "./drumline.js";
import { largeApplication, openObjects, openPairs } from "./large-stores.js";
import { FixedLoad, type Times } from "./load.js";
import { inPlace, type SteadyOptions } from "./run.js";
import { type Begin, LONG_TIMEOUT, until } from "./subject.js";
import { Values } from "./values.js";

export const LARGE_SYSTEMS = ["disk", "kv-disk"] as const;
export const LARGE_WORK = ["backup", "crash", "repair"] as const;
export const HEAP_MIB = 256;

const SAMPLE_MS = 250;
const LOAD_BEFORE_CRASH_MS = 3_000;

export interface LargeOptions extends Omit<SteadyOptions, "work"> {
  readonly home: string;
  readonly system: string;
  readonly writePercent: number;
  readonly work: readonly string[];
}

/** The usage is that of all hosts together, and the memory the peak of the largest. */
export interface LargePhase extends Times, DiskUsage {
  readonly name: string;
  readonly tookMs: number;
  readonly memoryMiB: number;
  /** The LMDB files of the largest host afterwards. */
  readonly fileBytes: number;
}

export function measureLarge(options: LargeOptions): Promise<LargePhase[]> {
  const { home, note } = options;
  return inPlace(options, async (place) => {
    const cluster = await startCluster({ home, code: largeApplication(home), heapMiB: HEAP_MIB }, place);
    const store = await (options.system === "disk" ? openObjects : openPairs)(cluster, place.defer);
    const values = new Values(store, options.objects);
    const shardIds = (await cluster.control.shards()).map(({ shardId }) => shardId);
    const backups = join(place.directory, "backups");
    const work = {
      rest: () => sleep(options.restMs),
      backup: () => backup(cluster, backups),
      crash: (begin: Begin) => crash(cluster, begin),
      repair: (begin: Begin) => repair(cluster, begin, shardIds),
    };
    const names = ["rest", ...LARGE_WORK.filter((name) => options.work.includes(name))] as const;
    const hosts = cluster.hosts.length;
    const phases: LargePhase[] = [];
    note(`creating ${options.objects} values`);
    await values.create();
    for (const name of Array.from({ length: options.rounds }, () => names).flat()) {
      await restartCold(cluster);
      await values.probe();
      note(name);
      const load = new FixedLoad(options.rate, () => values.call(options.writePercent));
      phases.push({ name, ...(await measure(cluster, load, work[name])) });
      note(JSON.stringify({ ...phases.at(-1), errors: [...values.errors] }));
      values.errors.clear();
      assert.equal(cluster.liveHosts.length, hosts, "a host has ended");
      await rm(backups, { recursive: true, force: true });
    }
    note("comparing the replicas, and reading every value");
    const { equal, findings } = await cluster.control.scrub(LONG_TIMEOUT);
    assert.deepEqual({ equal, findings }, { equal: shardIds.length, findings: [] });
    await values.checkAll();
    assert.equal(cluster.liveHosts.length, hosts, "a host has ended");
    return phases;
  });
}

async function measure(cluster: LocalCluster, load: FixedLoad, work: (begin: Begin) => Promise<void>) {
  const pids = (): number[] => cluster.liveHosts.map(({ process }) => process.pid);
  let [beganMs, before, memoryMiB, failed] = [Date.now(), diskUsageOf(pids()), 0, 0];
  const sampler = setInterval(() => {
    memoryMiB = Math.max(memoryMiB, ...pids().map(privateMiB));
  }, SAMPLE_MS);
  try {
    await work(async () => {
      failed += (await load.take()).failed;
      [beganMs, before] = [Date.now(), diskUsageOf(pids())];
    });
    const [tookMs, usage] = [Date.now() - beganMs, diskUsageOf(pids(), before)];
    const times = await load.take();
    const sizes = cluster.liveHosts.map((host) => filesOf(host).reduce((sum, file) => sum + statSync(file).size, 0));
    return { tookMs, ...usage, ...times, failed: failed + times.failed, memoryMiB, fileBytes: Math.max(...sizes) };
  } finally {
    clearInterval(sampler);
    await load.stop();
  }
}

/** From the start of a killed host, until it is ready and its replicas have caught up. */
async function crash(cluster: LocalCluster, begin: Begin): Promise<void> {
  const host = cluster.liveHosts.at(-1) ?? assert.fail();
  await sleep(LOAD_BEFORE_CRASH_MS);
  await host.process.kill();
  await evict(host);
  await begin();
  await start(cluster, host);
  await until(async () => (await cluster.control.shards(LONG_TIMEOUT)).every(({ state }) => state === "healthy"));
}

/** The kernel keeps the pages that a process has mapped, so the hosts must stop. */
async function restartCold(cluster: LocalCluster): Promise<void> {
  const hosts = cluster.liveHosts;
  await Promise.all(hosts.map(({ process }) => process.stop()));
  await Promise.all(hosts.map(evict));
  await Promise.all(hosts.map((host) => start(cluster, host)));
}

async function start(cluster: LocalCluster, host: LocalClusterNode): Promise<void> {
  await cluster.restartHost(host);
  await until(async () => (await fetch(`http://${host.httpAddress}/readyz`)).ok);
}

/** Drops only the files of this host from the page cache. */
async function evict(host: LocalClusterNode): Promise<void> {
  for (const file of filesOf(host)) await promisify(execFile)("dd", [`if=${file}`, "iflag=nocache", "count=0"]);
}

function filesOf({ dataDir }: LocalClusterNode): string[] {
  const machines = join(dataDir, "machines");
  const names = readdirSync(machines, { recursive: true, encoding: "utf8" });
  return names.filter((name) => name.endsWith("data.mdb")).map((name) => join(machines, name));
}
