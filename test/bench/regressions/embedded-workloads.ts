/** Workloads whose host runs in the caller's process. */
import assert from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";
import type { App, NodeHost } from "../../../nodehost/index.js";
import type { ObjectStorage } from "../../../shared/types/storage.js";
import { eventually } from "../../kit/wait.js";
import { exportOf } from "../accounts/drumline-driver.js";
import { diskUsageOf } from "../accounts/usage.js";
import { OpenLoop } from "../overload/open-loop.js";
import { defineApp, FOLDER_ROWS } from "../workload/app.js";
import { percentile, randomText } from "../workload/calls.js";
import { LONG_TIMEOUT, type Site } from "../workload/deployment.js";
import { burstTurn } from "./cluster-workloads.js";
import type { Turn } from "./figures.js";
import { evictStateFiles } from "./page-cache.js";

type Server = typeof import("../../../deploy/server/index.js");
type Library = typeof import("../../../nodehost/index.js");
type Kv = typeof import("../../../nodehost/kv.js");

const FOLDERS = 12;
const ROW_BYTES = 64_000;
const WATCHES = 200;
const WATCH_QUERY_MS = 1.5;
/** Long enough to use up a budget that a host has saved during the turn of the other build. */
const WATCH_SECONDS = 6;

async function openApp({ home, directory }: Site, storage: ObjectStorage) {
  const app = defineApp(await import(exportOf(home, "drumline/objects")));
  const { open }: Server = await import(exportOf(home, "drumline/server"));
  return {
    ...app,
    drumline: await open({ objects: Object.values(app), data: directory, storage, shards: 1, ...LONG_TIMEOUT }),
  };
}

/** The figures are those of listing one folder. */
export async function coldRows(site: Site): Promise<Turn> {
  const writer = await openApp(site, "disk");
  for (let number = 0; number < FOLDERS; number++) {
    const folder = writer.drumline.object(writer.Folder, `f${number}`);
    await Promise.all(Array.from({ length: FOLDER_ROWS }, () => folder.add(randomText(ROW_BYTES))));
  }
  await writer.drumline.close();
  return async () => {
    evictStateFiles(site.directory);
    const { drumline, Folder } = await openApp(site, "disk");
    const before = diskUsageOf([process.pid]);
    const startMs = performance.now();
    for (let number = 0; number < FOLDERS; number++) {
      assert.deepEqual(await drumline.object(Folder, `f${number}`).sizes(), new Array(FOLDER_ROWS).fill(ROW_BYTES));
    }
    const tookMs = (performance.now() - startMs) / FOLDERS;
    const diskWaits = diskUsageOf([process.pid], before).waits / FOLDERS;
    await drumline.close();
    return { tookMs, diskWaits };
  };
}

/** Measures from sending a command until the watcher has seen its value or a later one. */
export async function watchLatency(site: Site): Promise<Turn> {
  const { drumline, Account } = await openApp(site, "memory");
  const latencies: number[] = [];
  let watching = 0;
  const watched = Array.from({ length: WATCHES }, (_, number) => {
    const account = drumline.object(Account, `a${number}`);
    const sentMs: number[] = [];
    void (async () => {
      let seen = 0;
      for await (const balance of account.watch("balance", WATCH_QUERY_MS)) {
        if (balance === 0) watching += 1;
        latencies.push(...sentMs.slice(seen, balance).map((atMs) => performance.now() - atMs));
        seen = balance;
      }
    })();
    return { account, sentMs };
  });
  await eventually("every watch has its first value", () => watching >= WATCHES);
  return async () => {
    const changes = Array.from({ length: WATCHES * WATCH_SECONDS }, async (_, number) => {
      const { account, sentMs } = watched[number % WATCHES] ?? assert.fail();
      await sleep((1_000 * number) / WATCHES);
      sentMs.push(performance.now());
      await account.deposit(0);
    });
    await Promise.all(changes);
    await eventually("the watchers have seen every change", () => latencies.length === changes.length);
    return { medianMs: percentile(latencies.splice(0), 50) };
  };
}

async function openShard({ home, directory }: Site, app: App): Promise<NodeHost> {
  const library: Library = await import(exportOf(home, "drumline"));
  const host = await library.NodeHost.open({ raftAddress: "127.0.0.1:0", dataDir: directory });
  await host.startApp(new Map([[1, host.raftAddress]]), false, app, { shardId: 1, replicaId: 1 });
  for await (const { leaderId } of host.leaderUpdates(1)) if (leaderId !== 0) break;
  return host;
}

/** The load stays light, but each batch of `update` suddenly takes a large part of the callers' timeout. */
export async function risingLatency(site: Site): Promise<Turn> {
  let batchMs = 0;
  const create = () => ({
    update: (entries: readonly unknown[]) =>
      sleep(
        batchMs,
        Array.from(entries, () => ({ value: 0 })),
      ),
    lookup() {},
    prepareSnapshot() {},
    async saveSnapshot() {},
    async recoverFromSnapshot() {},
    close() {},
  });
  const host = await openShard(site, { name: "batches", kind: "concurrent", create });
  const propose = () => host.syncPropose(host.getNoOPSession(1), Uint8Array.of(0), { timeoutMs: 1_000 });
  const loop = new OpenLoop();
  return async () => {
    batchMs = 3;
    await loop.offer(200, 1_000, propose);
    batchMs = 300;
    const period = await loop.offer(200, 4_000, propose);
    await loop.drain(1_000);
    return { medianMs: percentile(period.successMs, 50), failed: period.sent - period.successMs.length };
  };
}

/** Unlike the clients, `NodeHost` retries nothing, so every rejection reaches the application. */
export async function embeddedBurst(site: Site): Promise<Turn> {
  const { encodeKvCommand, kvApp }: Kv = await import(exportOf(site.home, "drumline/kv"));
  const host = await openShard(site, kvApp());
  return burstTurn(400, (number) => {
    const command = encodeKvCommand({
      op: "put",
      key: Buffer.from(`k${number}`),
      value: Buffer.alloc(100_000, number),
    });
    return host.syncPropose(host.getNoOPSession(1), command, LONG_TIMEOUT);
  });
}
