/**
 * Records change logs, cursors, revisions and an archive, all written by the package of a release:
 *
 *   node dist/test/compat/record-feed.js RELEASE
 */
import assert from "node:assert/strict";
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { ChangeBatch, FeedClient } from "../../nodehost/objects.js";
import type { ObjectStorage } from "../../shared/types/storage.js";
import { all } from "../kit/data-model.js";
import { eventually, HANG_MS } from "../kit/wait.js";
import { defineCart, type FeedAnswers, FeedCommands, feedFolder, STORAGES } from "./feed-recording.js";
import { oldBuild } from "./old-build.js";
import { blankReserves, packDirectory } from "./pack.js";

const LONG_TIMEOUT = { timeoutMs: HANG_MS };
/** More than one page of the feed for each shard, so that a cursor can point into a listing. */
const CARTS = 1_200;

const release = process.argv[2] ?? assert.fail("usage: record-feed.js RELEASE");
const old = await oldBuild(release);
const Cart = defineCart(await old.objects());

async function readFeed(
  feed: AsyncIterable<ChangeBatch>,
  isLast = (batch: ChangeBatch) => batch.caughtUp,
): Promise<ChangeBatch[]> {
  const batches: ChangeBatch[] = [];
  for await (const batch of feed) {
    batches.push(batch);
    if (isLast(batch)) break;
  }
  return batches;
}

/** Makes every kind of change. Each round has carts of its own, so a reader that misses a round ends up different. */
async function changeCarts(drumline: FeedClient, round: number): Promise<void> {
  for (let first = 100 * round; first < 100 * round + 30; first += 6) {
    const cart = (offset: number) => drumline.object(Cart, `c${first + offset}`);
    await cart(0).add("pear");
    await cart(1).drop(1);
    await cart(2).clear();
    await cart(3).discard();
    await cart(4).plan();
    await drumline.import([{ type: "cart", key: `c${first + 5}`, state: { added: -1 } }], {
      replace: true,
      dropRows: true,
      onWarning() {},
    });
  }
  if (round > 0) await drumline.object(Cart, `c${100 * (round - 1) + 4}`).cancel();
}

async function record(directory: string, storage: ObjectStorage): Promise<FeedAnswers> {
  const options = { data: join(directory, "data"), storage, shards: 2, changeLog: true, ports: 0, ...LONG_TIMEOUT };
  const drumline = await (await old.server()).open({ objects: [Cart], ...options });
  const { admin, api } = drumline.addresses;
  const commands = new FeedCommands(old.home, directory);
  const exportAll = () => all(drumline.export(undefined, { revisions: true }));
  const content = { state: { added: 1 }, collections: { items: { rows: [{ key: 1, value: "apple" }] } } };
  await drumline.import(
    Array.from({ length: CARTS }, (_, number) => ({ type: "cart", key: `c${number}`, ...content })),
  );
  const listing = await readFeed(drumline.changes(), ({ changes }) => changes.length > 0);
  await changeCarts(drumline, 0);
  const beforeSplit = await readFeed(drumline.changes({ types: ["cart"] }));
  const early = await commands.archive(admin, "SIGTERM");

  await changeCarts(drumline, 1);
  await commands.run("shard", "split", "1", "--allow-pause", "--wait", "--master", admin);
  const beforeSnapshot = await readFeed(drumline.changes());
  await changeCarts(drumline, 2);
  const host = new (await old.client()).HostClient(api);
  for (const { shardId } of await drumline.status()) {
    await eventually("a snapshot", () => host.requestSnapshot(shardId, { compactionOverhead: 1 }, LONG_TIMEOUT));
  }
  host.close();

  // These entries follow the snapshots, so they stay in the Raft log.
  await commands.run("keyspace", "change", "main", "--change-log", "2MiB", "--master", admin);
  const outdated = (await exportAll()).find(({ key }) => key === "c1000") ?? assert.fail();
  const { imported } = await drumline.import([
    { ...outdated, state: { added: 7 }, ifRevision: outdated.revision ?? assert.fail() },
  ]);
  assert.equal(imported, 1);
  await changeCarts(drumline, 3);
  // The kill leaves an unfinished file, and the last round leaves the archive behind the keyspace.
  await commands.archive(admin, "SIGKILL");
  await changeCarts(drumline, 4);
  const readers = { listing, beforeSplit, beforeSnapshot, caughtUp: await readFeed(drumline.changes()) };
  const records = await exportAll();
  await drumline.close();

  const archiveExports = [];
  for (const flags of [[], ["--at", early], ["--at", early, "--changed-after", early]]) {
    archiveExports.push({ flags, records: await commands.exportArchive(flags) });
  }
  return { readers, records, outdated, archiveExports, changeLogBytesMax: 2 * 2 ** 20 };
}

// This fails if the folder exists, because a recording is never replaced.
mkdirSync(feedFolder(release));
const top = mkdtempSync(join(tmpdir(), "drumline-record-"));
process.once("exit", () => rmSync(top, { recursive: true, force: true }));
for (const storage of STORAGES) {
  const directory = join(top, storage);
  mkdirSync(directory);
  writeFileSync(join(directory, "answers.json"), JSON.stringify(await record(directory, storage)));
  blankReserves(join(directory, "data"));
  packDirectory(top, { name: storage, folder: feedFolder(release) });
}
