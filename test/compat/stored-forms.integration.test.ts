/**
 * Checks that recordings contain every stored form that their release writes; otherwise opening them would prove
 * little.
 */
import assert from "node:assert/strict";
import { readdirSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { tempDir } from "../kit/temp.js";
import { volume } from "../kit/volume.js";
import { formsBelow } from "./forms.js";
import { GATE_RECORDING, readRecording, recordings, unpack } from "./pack.js";

const OF_01 = {
  backup: [
    "backup.json 1",
    "export.json 1",
    "snapshot file 1",
    "snapshot file 2",
    "snapshot file 3",
    "snapshot file 4",
    "snapshot file 4, compressed",
    "snapshot file 4, external files",
    "snapshot of shard 0 2",
  ],
  exports: ["export.json 1", "snapshot file 2"],
  host: [
    "addresses.json",
    "block 1",
    "block 1 of metadata",
    "block 2",
    "fence.json",
    "frame 1",
    "host.json 1",
    "log 2",
    "peers",
    "row !sum",
    "row of kv-disk 2",
    "snapshot file 1",
    "snapshot file 2",
    "snapshot file 3",
    "snapshot file 3, shrunk",
    "snapshot file 4",
    "snapshot file 4, compressed",
    "snapshot file 4, external files",
  ],
  master: [
    "addresses.json",
    "block 1",
    "command of shard 0 1",
    "command of shard 0 2, changeSpec",
    "command of shard 0 2, createShard",
    "frame 1",
    "host.json 1",
    "log 2",
    "peers",
    "row !sum",
    "snapshot file 1",
    "snapshot of shard 0 2",
  ],
  restored: [
    "addresses.json",
    "block 1",
    "command of shard 0 1",
    "command of shard 0 2, changeSpec",
    "frame 1",
    "host.json 1",
    "log 2",
    "peers",
    "row !sum",
    "snapshot file 1",
    "snapshot of shard 0 2",
  ],
};

/** Entries with versions are only in snapshots here; upgrade-objects.long.test.ts has them in logs. */
const OBJECT_ENTRIES = ["delivered", "messages", "outcomes"].map((kind) => `entry of objects 1, ${kind}`);

/**
 * The entries level and fill begin a shard, so they are also only in snapshots. Those that follow a crash or a restore
 * (suspect, rewind) and sweep have golden bytes beside their codecs.
 */
const ENTRIES_OF_03 = ["amend", "bound", "data", "effects", "fire", "hold", "letters", "stage", "work"].map(
  (kind) => `entry of objects 1, ${kind}`,
);

const OF_02 = {
  ...OF_01,
  host: [...OF_01.host, ...OBJECT_ENTRIES].sort(),
  objects: ["export of objects"],
  restored: OF_01.restored.filter((form) => !form.endsWith("changeSpec")),
};

const OF_03 = {
  ...OF_02,
  download: OF_02.backup,
  host: [
    ...OF_02.host.filter((form) => form !== "host.json 1"),
    "host.json 2",
    "table of objects 1",
    ...ENTRIES_OF_03,
  ].sort(),
  office: OF_02.objects,
};

/**
 * Messages now have a version, so they are letters, and few rows are imported without a stage. A split begins its shards
 * with snapshots, so the entries that fill indexes, freeze and retire are only there.
 */
const OF_04 = {
  ...OF_03,
  diary: OF_02.objects,
  host: [
    ...OF_03.host.filter((form) => !/, (messages|stage)$/.test(form)),
    ...["alarms", "thaw", "versions"].map((kind) => `entry of objects 1, ${kind}`),
  ].sort(),
};

const OF_05 = { ...OF_04, host: [...OF_04.host, "entry of objects 1, replace"].sort() };

const OF_10 = { ...OF_04, host: [...OF_04.host, "entry of objects 1, import"].sort() };

/** Expected forms by release and kind of directory, with their names in docs/internals/formats.md. */
const FORMS: Readonly<Record<string, Readonly<Record<string, readonly string[]>>>> = {
  "7bd38e7": OF_01,
  d0943532: OF_02,
  ef507d80: OF_03,
  fceb3eff: OF_04,
  "5b8cd093": OF_05,
  "2698ab05": OF_10,
  // Its new entries are in `machine.json.gz`, and its new records of shard 0 in `tenants/`.
  "0868bf46a": OF_10,
};

for (const release of volume([GATE_RECORDING], recordings())) {
  test(`${release}: the recording has every stored form`, async () => {
    const top = await tempDir();
    unpack(release, top);
    const { objects, offices, diaries = [] } = readRecording(release);
    const objectShards = [objects, ...(offices?.keyspaces ?? []), ...diaries].flatMap(
      (keyspace) => keyspace?.shardIds ?? [],
    );
    const found: Record<string, string[]> = {};
    for (const name of readdirSync(top)) {
      const kind = name.replace(/-\d+$/, "");
      const forms = await formsBelow(join(top, name), objectShards);
      found[kind] = [...new Set([...(found[kind] ?? []), ...forms])].sort();
    }
    assert.deepEqual(found, FORMS[release]);
  });
}
