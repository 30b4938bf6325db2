/**
 * Checks that a changed byte in a recording is noticed. The digests detect a change in any file. The product also
 * detects changes of meaningful bytes: `drumline data inspect` at seeded places, and kv-disk when it opens.
 *
 * Some bytes mean nothing: zeros and padding of the log, superseded snapshots, old pages in LMDB files, and lock files.
 * Only running hosts read `addresses.json`, `fence.json` and `peers`; recorded.e2e.test.ts covers them.
 */
import assert from "node:assert/strict";
import { readdirSync, readFileSync, statSync } from "node:fs";
import { dirname, join } from "node:path";
import { test } from "node:test";
import { KvDiskMachine } from "../../nodehost/apps/kv-disk/kv-disk-machine.js";
import { type Inspection, inspectData } from "../../nodehost/index.js";
import { createLmdbCheckpointFactory } from "../../nodehost/logdb/index.js";
import { seededRandom } from "../../nodehost/testkit/seeded-random.js";
import { crc32 } from "../../shared/codec/crc32.js";
import { errorText } from "../../shared/errors.js";
import { filesBelow, flip, liveRecords } from "../faults/disk/flips.js";
import { tempDir } from "../kit/temp.js";
import { checkDigests, readRecording, recordings, unpack } from "./pack.js";

const SEED = 20_261_222;
const OF_EACH_KIND = 6;

interface Place {
  /** Path relative to the directory. */
  readonly file: string;
  readonly offset: number;
}

/** Places in records of the log, and anywhere in files whose bytes all matter. */
function placesIn(directory: string, { replicas }: Inspection, int: (bound: number) => number): Place[] {
  const { dataSetId } = JSON.parse(readFileSync(join(directory, "host.json"), "utf8"));
  const [log = ""] = filesBelow(directory, "wal", ".seg");
  const here = new Set(replicas.map(({ shardId, replicaId }) => `${shardId}-${replicaId}`));
  const records = liveRecords(
    readFileSync(join(directory, log)),
    dataSetId,
    ({ shardId, replicaId }) => !here.has(`${shardId}-${replicaId}`),
  );
  const names = readdirSync(directory, { recursive: true, encoding: "utf8" }).sort();
  const snapshots = names.filter((name) => /^snapshots\/[^/]+\/[^/]+$/.test(name));
  const newest = new Set(new Map(snapshots.map((name) => [dirname(name), name])).values());
  const whole = [/snapshot\.dls$/, /external-\w+$/, /^host\.json$/].map((kind) =>
    names.filter((name) => kind.test(name) && (newest.has(dirname(name)) || dirname(name) === ".")),
  );
  return Array.from({ length: OF_EACH_KIND }, () => {
    const { from, to } = records[int(records.length)] ?? { from: 0, to: 1 };
    const inFiles = whole.flatMap((files) => {
      const file = files[int(files.length)];
      return file === undefined ? [] : [{ file, offset: int(statSync(join(directory, file)).size) }];
    });
    return [{ file: log, offset: from + int(to - from) }, ...inFiles];
  }).flat();
}

/** Reads the whole directory and writes nothing. */
function inspect(dataDir: string): Promise<Inspection> {
  return inspectData({ dataDir, checkpointStore: createLmdbCheckpointFactory(crc32, { readOnly: true, walk: false }) });
}

for (const release of recordings()) {
  test(`${release}: any changed byte of the recording is detected`, async () => {
    const top = await tempDir();
    unpack(release, top, ["host-1"]);
    const { files } = readRecording(release);
    const { int } = seededRandom(SEED);
    for (const name of Object.keys(files).filter((one) => one.startsWith("host-1/"))) {
      const path = join(top, name);
      const offset = int(statSync(path).size);
      flip(path, offset, 1);
      assert.throws(() => checkDigests(top, files), new RegExp(`${name} is not as it was recorded`));
      flip(path, offset, 1);
    }
  });

  test(`${release}: the product refuses a changed byte, or returns different values`, async () => {
    const top = await tempDir();
    unpack(release, top, ["host-1", "master-1"]);
    const { int } = seededRandom(SEED);
    for (const directory of [join(top, "host-1"), join(top, "master-1")]) {
      const intact = await inspect(directory);
      assert.deepEqual(intact.problems, []);
      assert.deepEqual(await inspect(directory), intact);
      for (const { file, offset } of placesIn(directory, intact, int)) {
        const bit = 1 << int(8);
        flip(join(directory, file), offset, bit);
        const found = await inspect(directory).catch(errorText);
        assert.notDeepEqual(found, intact, `bit ${bit} at ${offset} of ${file}`);
        flip(join(directory, file), offset, bit);
      }
    }
  });

  test(`${release}: a changed byte of a pair in kv-disk is refused`, async () => {
    const top = await tempDir();
    unpack(release, top, ["host-1"]);
    const { int } = seededRandom(SEED);
    const { shardId, pairs = [] } = readRecording(release).shards.find(({ app }) => app === "kv-disk") ?? {};
    const machines = join(top, "host-1", "machines");
    const directory = join(machines, readdirSync(machines).find((name) => name.startsWith(`${shardId}-`)) ?? "");
    const file = join(directory, "data.mdb");
    // Recently written values are only in the log, not in the file.
    const bytes = readFileSync(file);
    const stored = pairs.map(([, value]) => Buffer.from(value, "latin1")).filter((value) => bytes.includes(value));
    // A second copy lies in a page that LMDB has freed.
    const long = stored.filter((value) => value.length > 20 && bytes.indexOf(value) === bytes.lastIndexOf(value));
    assert.ok(long.length > 0);
    for (let i = 0; i < OF_EACH_KIND; i++) {
      const value = long[int(long.length)] ?? Buffer.alloc(0);
      const offset = bytes.indexOf(value) + int(value.length);
      flip(file, offset, 1);
      const machine = new KvDiskMachine(directory);
      await assert.rejects(machine.open(), /fails its checksum/);
      flip(file, offset, 1);
    }
  });
}
