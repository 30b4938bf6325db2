/**
 * Creates accounts in a keyspace with automatic shards, on three hosts with default settings. The pause of a split is the
 * longest call to its shard. What the masters have announced is their last dry run before it.
 */
import assert from "node:assert/strict";
import { mkdtemp, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { LocalCluster } from "../../../deploy/cli/local/local-cluster.js";
import { connect, type ObjectClient } from "../../../nodehost/objects.js";
import type { MasterClient } from "../../../shared/client/index.js";
import { hashKeyToSlot } from "../../../shared/codec/slots.js";
import { eventually, HANG_MS } from "../../kit/wait.js";
import { application, serverVariablesOf } from "../accounts/drumline-servers.js";
import { aligned, shown } from "../accounts/report.js";
import { removeUnlessCrashed } from "../crashes.js";
import { ROOT } from "../programs.js";

const CALLERS = 256;
const POLL_MS = 500;
const DEFAULT_DOWN_AFTER_MS = 300_000;

interface Shard {
  readonly shardId: number;
  readonly firstSlot: number;
  readonly lastSlot: number;
  announcedMs: number;
  longestMs: number;
}

/** Resolves to a table. Rejects if a call fails, or if an account is missing or has counted twice. */
export async function measureGrowth(accounts: number, under: string): Promise<string> {
  const directory = await mkdtemp(join(under, "drumline-growth-"));
  const module = join(directory, "accounts.mjs");
  const cluster = new LocalCluster({
    directory,
    downAfterMs: DEFAULT_DOWN_AFTER_MS,
    program: join(ROOT, "deploy", "drumline.cjs"),
    hostFlags: () => ["--app-module", module],
    hostProcess: { env: serverVariablesOf(ROOT) },
  });
  let client: ObjectClient | undefined;
  try {
    await writeFile(module, application(ROOT));
    await cluster.startBroker();
    await cluster.startMasters(1);
    await cluster.startHosts(3);
    const { control } = cluster;
    await eventually("all hosts", async () => (await control.hosts()).filter((h) => h.state === "up").length === 3);
    await eventually("the keyspace", () => control.createKeyspace("main", { app: "accounts", shards: "auto" }));
    await control.waitForKeyspace("main", { timeoutMs: HANG_MS });
    client = await connect(cluster.hosts.map(({ apiAddress }) => apiAddress));
    return await grow(control, client, accounts);
  } finally {
    client?.close();
    await cluster.stop();
    removeUnlessCrashed(directory);
  }
}

async function grow(control: MasterClient, client: ObjectClient, accounts: number): Promise<string> {
  const all = new Map<number, Shard>();
  let live: Shard[] = [];
  let created = 0;
  const poll = async (): Promise<void> => {
    const { shards } = await control.keyspace("main", { timeoutMs: HANG_MS });
    live = shards.map((range) => all.get(range.shardId) ?? { ...range, announcedMs: 0, longestMs: 0 });
    for (const shard of live) {
      all.set(shard.shardId, shard);
      // The masters refuse a dry run while another split is in progress.
      const plan = await control.splitShard(shard.shardId, { dryRun: true }).catch(() => undefined);
      shard.announcedMs = plan?.expectedPauseMs || shard.announcedMs;
    }
  };
  const observer = async (): Promise<void> => {
    for (; created < accounts; await sleep(POLL_MS)) await poll();
  };
  const caller = async (): Promise<void> => {
    while (created < accounts) {
      const key = `a${created++}`;
      const [slot, beganMs] = [hashKeyToSlot(key), performance.now()];
      const shard = live.find(({ firstSlot, lastSlot }) => firstSlot <= slot && slot <= lastSlot);
      const account = client.object("account", key) as unknown as { deposit(amount: number): Promise<number> };
      assert.equal(await account.deposit(1), 1);
      if (shard !== undefined) shard.longestMs = Math.max(shard.longestMs, performance.now() - beganMs);
    }
  };
  await poll();
  const beganMs = performance.now();
  await Promise.all([observer(), ...Array.from({ length: CALLERS }, caller)]).finally(() => {
    created = accounts;
  });
  const seconds = (performance.now() - beganMs) / 1_000;
  const counts = (await client.status()).map(({ objects }) => objects["account"] ?? 0);
  assert.equal(
    counts.reduce((sum, count) => sum + count),
    accounts,
  );
  const rows = [...all.values()]
    .filter((shard) => !live.includes(shard))
    .map(({ shardId, announcedMs, longestMs }) => {
      return [`${shardId}`, ...[announcedMs, longestMs, longestMs / announcedMs].map(shown)];
    });
  const title = `${accounts} accounts in ${shown(seconds)} s, in the end in ${counts.length} shards; times in ms`;
  return `${title}\n${aligned([["split shard", "announced", "pause", "ratio [2]"], ...rows])}`;
}
