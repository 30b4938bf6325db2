/**
 * Shared helpers of the end-to-end tests: a time limit, a temporary directory, checks of the written data, paths of
 * programs.
 */
import assert from "node:assert/strict";
import { createRequire } from "node:module";
import { dirname } from "node:path";
import type { TestContext } from "node:test";
import { fileURLToPath } from "node:url";
import type { DemoLoad } from "../../deploy/cli/demo/demo-load.js";
import {
  checkWrites,
  type HostInfoFetcher,
  votersIfFullyReplicated,
  waitAndCompareReplicaHashes,
} from "../../deploy/cli/demo/demo-verify.js";
import { Deadline } from "../../deploy/cli/local/deadline.js";

export { tempDir } from "./temp.js";

/** Root of the checkout. */
export const ROOT = dirname(createRequire(import.meta.url).resolve("drumline/package.json"));
/** The command as users run it. */
export const DRUMLINE = fileURLToPath(new URL("../../../deploy/drumline.cjs", import.meta.url));
/** The same program without the wrapper script. */
export const MAIN = fileURLToPath(new URL("../../deploy/cli/main.js", import.meta.url));

/** Far longer than the slowest machine needs. */
const LIMIT_MS = 15 * 60_000;

/** A deadline that only ends a broken run, with a message. The result of a test never depends on the time it took. */
export function limitOf(t: TestContext): Deadline {
  const stop = new AbortController();
  t.after(() => stop.abort());
  return new Deadline(LIMIT_MS, stop.signal);
}

export interface Checked {
  readonly load: DemoLoad;
  readonly views: HostInfoFetcher;
  readonly limit: Deadline;
  readonly voters: number;
  /** gRPC addresses of the running hosts. */
  addresses(): readonly string[];
}

/** Waits until every shard has all its voters, each running on a live host. */
export async function awaitFullReplication(shardIds: readonly number[], checked: Omit<Checked, "load">): Promise<void> {
  const { limit, views, voters } = checked;
  await limit.until("all shards fully replicated", async () => {
    const infos = await views.infos(checked.addresses());
    for (const shardId of shardIds) {
      const state = votersIfFullyReplicated(shardId, voters, infos);
      if (typeof state === "string") throw new Error(state);
    }
    return true;
  });
}

/**
 * Stops the load, then checks that every acknowledged write is on every replica exactly once and that all replicas are
 * equal.
 */
export async function checkAll(checked: Checked): Promise<void> {
  const { load, views, limit, voters } = checked;
  await load.stop();
  const { ledgers } = load;
  const shardIds = ledgers.map((ledger) => ledger.shardId);
  await awaitFullReplication(shardIds, checked);
  const addressesOf = async (shardId: number): Promise<string[]> => {
    const placed = votersIfFullyReplicated(shardId, voters, await views.infos(checked.addresses()));
    if (typeof placed === "string") throw new Error(placed);
    return placed.map((one) => one.address);
  };
  const check = await checkWrites(ledgers, views, { limit, addressesOf });
  assert.deepEqual(check.findings, []);
  assert.equal(check.lost + check.double, 0);
  const problems: string[] = [];
  const problem = (text: string): void => void problems.push(text);
  const addresses = (): readonly string[] => checked.addresses();
  const equal = await waitAndCompareReplicaHashes(shardIds, views, {
    voters,
    limit,
    limitMs: 20_000,
    addresses,
    problem,
  });
  assert.ok(equal, problems.join("; "));
}

/** Waits until every shard has acknowledged `count` more writes. */
export async function awaitWrites(load: DemoLoad, limit: Deadline, count: number): Promise<void> {
  const before = load.ledgers.map((ledger) => ledger.acked);
  const risen = (): boolean => load.ledgers.every((ledger, i) => ledger.acked >= (before[i] ?? 0) + count);
  await limit.until(`${count} more writes of every shard`, risen);
}

/** Summarizes a load for the test's diagnostics. */
export function describeLoad({ totals, maxGapMs }: DemoLoad): string {
  return `${totals.acked} writes acknowledged, ${totals.unknown} unknown, largest gap ${maxGapMs} ms`;
}
