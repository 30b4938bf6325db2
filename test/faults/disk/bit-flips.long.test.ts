/**
 * Flips one bit at seeded places in copies of a real host's directory, and opens each copy in another process. No
 * content may change silently. Damage of data in use is reported with the name of the file (and the offset, for log and
 * snapshots); a flipped bit that is not in use changes nothing.
 */
import assert from "node:assert/strict";
import { cpSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { encodeKvCommand, encodeKvText } from "../../../nodehost/apps/kv/kv-codec.js";
import { KvDiskMachine } from "../../../nodehost/apps/kv-disk/kv-disk-machine.js";
import { seededRandom } from "../../../nodehost/testkit/seeded-random.js";
import { Hosts, KV, SHARD } from "../../kit/hosts.js";
import { tempDir } from "../../kit/temp.js";
import { volume } from "../../kit/volume.js";
import { eventually } from "../../kit/wait.js";
import { copyHost as copy, filesBelow, flip, liveRecords, Opener } from "./flips.js";

const SEED = 20_261_128;
const PLACES = volume({ log: 8, checkpoint: 6, snapshot: 6 }, { log: 80, checkpoint: 60, snapshot: 60 });
const MACHINE_PLACES = volume(5, 40);
const REMOVED = 9;
const MESSAGE = {
  log: /wal-\d{10}\.seg at offset \d+/,
  checkpoint: /data\.mdb/,
  snapshot: /snapshot\.dls at offset \d+: /,
};
type Kind = keyof typeof PLACES;

interface Place {
  readonly kind: Kind;
  /** Path relative to the data directory. */
  readonly file: string;
  readonly offset: number;
  readonly bit: number;
  /** The test knows that this place is in use, so damage must be reported. */
  readonly live: boolean;
}

/** The directory of a stopped host with kv shards, sessions, snapshots and a removed replica. */
async function directory(t: TestContext): Promise<string> {
  const hosts = await Hosts.open(t, 1);
  const host = hosts.host(0);
  await hosts.startKv(1, { snapshotEntries: 0, compactionOverhead: 5 });
  for (const shardId of [2, REMOVED]) await host.startApp(hosts.members(1), false, KV, { shardId, replicaId: 1 });
  for (let i = 0; i < 20; i++) await hosts.put(0, `key-${i}`, "x".repeat(300));
  const session = await eventually("a session", () => host.syncGetSession(SHARD, { timeoutMs: 30_000 }));
  await host.syncRequestSnapshot(SHARD);
  await host.syncCloseSession(session, { timeoutMs: 30_000 });
  for (let i = 0; i < 10; i++) await hosts.put(0, `after-${i}`, "y".repeat(200));
  await host.stopReplica(REMOVED, 1);
  await host.syncRemoveData(REMOVED, 1);
  await hosts.close();
  return hosts.dataDir(0);
}

function places(top: string): Place[] {
  const { int } = seededRandom(SEED);
  const { dataSetId } = JSON.parse(readFileSync(join(top, "host.json"), "utf8"));
  const found: Place[] = [];
  const [log = "", more] = filesBelow(top, "wal", ".seg");
  assert.equal(more, undefined, "all of the log is in one segment");
  const bytes = readFileSync(join(top, log));
  const records = liveRecords(bytes, dataSetId, ({ shardId }) => shardId === REMOVED);
  const end = (records.at(-1)?.to ?? 0) + 64 * 1024;
  for (let i = 0; i < PLACES.log; i++) {
    // Half of the places are in records, a quarter anywhere among the frames, a quarter anywhere in the file.
    const record = records[int(records.length)] ?? { from: 0, to: 1 };
    const offset = i % 4 < 2 ? record.from + int(record.to - record.from) : int(i % 4 === 2 ? end : bytes.length);
    const live = records.some(({ from, to }) => offset >= from && offset < to);
    found.push({ kind: "log", file: log, offset, bit: 1 << int(8), live });
  }
  const [rows = ""] = filesBelow(top, "logdb", "data.mdb");
  const pages = readFileSync(join(top, rows));
  const written = Array.from(pages.keys()).filter((offset) => pages[offset] !== 0);
  for (let i = 0; i < PLACES.checkpoint; i++) {
    // Most of a page is empty, so two thirds of the places are in written bytes.
    const offset = i % 3 === 0 ? int(pages.length) : (written[int(written.length)] ?? 0);
    found.push({ kind: "checkpoint", file: rows, offset, bit: 1 << int(8), live: false });
  }
  const snapshots = filesBelow(top, "snapshots", "snapshot.dls");
  for (let i = 0; i < PLACES.snapshot; i++) {
    const file = snapshots[int(snapshots.length)] ?? "";
    const offset = int(readFileSync(join(top, file)).length);
    found.push({ kind: "snapshot", file, offset, bit: 1 << int(8), live: true });
  }
  return found;
}

test("P48: a flipped bit anywhere is reported with the file name, or changes nothing", async (t) => {
  const top = await directory(t);
  const place = `${top}-copy`;
  const opener = new Opener();
  t.after(() => opener.stop());
  copy(top, place);
  const intact = await opener.open(place, "walk");
  assert.deepEqual(intact.reported, []);
  const reported = { log: 0, checkpoint: 0, snapshot: 0 };
  for (const { kind, file, offset, bit, live } of places(top)) {
    copy(top, place);
    flip(join(place, file), offset, bit);
    const where = `bit ${bit} at ${offset} of ${file}`;
    const found = await opener.open(place, kind === "checkpoint" ? "walk" : "-").catch((error: unknown) => {
      throw new Error(where, { cause: error });
    });
    if (found.reported.length > 0) {
      reported[kind] += 1;
      assert.ok(
        found.reported.some((text) => MESSAGE[kind].test(text)),
        `${where}: ${found.reported.join("; ")}`,
      );
    } else {
      assert.equal(found.content, intact.content, `${where}: different, and nothing is said`);
      assert.ok(!live, `${where}: in use, and nothing is said`);
    }
  }
  t.diagnostic(`told: ${JSON.stringify(reported)} of ${JSON.stringify(PLACES)}`);
  assert.equal(reported.snapshot, PLACES.snapshot);
  assert.ok(
    reported.log > PLACES.log / 4 && reported.log < PLACES.log && reported.checkpoint > 0,
    JSON.stringify(reported),
  );
});

test("P48: a damaged row of the checkpoint store is reported with file and key, damaged pages with file", async (t) => {
  const top = await directory(t);
  const place = `${top}-copy`;
  const opener = new Opener();
  t.after(() => opener.stop());
  const [rows = ""] = filesBelow(top, "logdb", "data.mdb");
  const bytes = readFileSync(join(top, rows));
  const harmed = async (change: (copied: Buffer) => void): Promise<string> => {
    copy(top, place);
    const copied = Buffer.from(bytes);
    change(copied);
    writeFileSync(join(place, rows), copied);
    return (await opener.open(place, "walk")).reported.join("; ");
  };
  // LMDB keeps older copies of a row beside the current one.
  const { dataSetId } = JSON.parse(readFileSync(join(top, "host.json"), "utf8"));
  const messages: string[] = [];
  for (let at = bytes.indexOf(dataSetId); at >= 0; at = bytes.indexOf(dataSetId, at + 1)) {
    messages.push(await harmed((copied) => copied.writeUInt8(copied.readUInt8(at) ^ 1, at)));
  }
  assert.ok(
    messages.some((text) => /data\.mdb: row format does not have its checksum/.test(text)),
    messages.join("\n"),
  );
  const pages = await harmed((copied) => copied.fill(0x5a, 24, 48));
  assert.match(pages, /LMDB damaged: .*data\.mdb: reading it ended with/);
});

/** The directory of a kv-disk machine as a killed process leaves it, so that the next start checks all pages. */
async function machineDirectory(t: TestContext): Promise<string> {
  const directory = await tempDir();
  const machine = new KvDiskMachine(directory);
  await machine.open();
  const command = (i: number): Uint8Array =>
    encodeKvCommand({
      op: "put",
      key: encodeKvText(`key-${i}`),
      value: encodeKvText("v".repeat(i % 7 === 0 ? 5_000 : 200)),
    });
  for (let from = 1; from <= 60; from += 20) {
    await machine.update(Array.from({ length: 20 }, (_, i) => ({ index: from + i, cmd: command(from + i) })));
    await machine.sync();
  }
  const image = `${directory}-image`;
  cpSync(directory, image, { recursive: true });
  t.after(() => rmSync(image, { recursive: true, force: true }));
  await machine.close();
  return image;
}

test("P48: a flipped bit in a kv-disk table is reported by file, or changes nothing", async (t) => {
  const top = await machineDirectory(t);
  const place = `${top}-copy`;
  t.after(() => rmSync(place, { recursive: true, force: true }));
  const opener = new Opener();
  t.after(() => opener.stop());
  const restore = (): void => {
    rmSync(place, { recursive: true, force: true });
    cpSync(top, place, { recursive: true });
  };
  restore();
  const intact = await opener.open(place, "machine");
  assert.deepEqual(intact.reported, []);
  const pages = readFileSync(join(top, "data.mdb"));
  const written = Array.from(pages.keys()).filter((offset) => pages[offset] !== 0);
  const { int } = seededRandom(SEED);
  let reported = 0;
  for (let i = 0; i < MACHINE_PLACES; i++) {
    restore();
    const offset = written[int(written.length)] ?? 0;
    const bit = 1 << int(8);
    flip(join(place, "data.mdb"), offset, bit);
    const where = `bit ${bit} at ${offset}`;
    const found = await opener.open(place, "machine").catch((error: unknown) => {
      throw new Error(where, { cause: error });
    });
    if (found.reported.length === 0) {
      assert.equal(found.content, intact.content, `${where}: different, and nothing is said`);
      continue;
    }
    reported += 1;
    assert.match(found.reported.join("; "), /data\.mdb/, where);
  }
  t.diagnostic(`told: ${reported} of ${MACHINE_PLACES}`);
  assert.ok(reported > MACHINE_PLACES / 8, `${reported}`);
});
