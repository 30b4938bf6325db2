/** Tests that a doubtful setting keeps its meaning and gets a warning. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { loadConfig } from "./load.js";
import type { ProcessKind } from "./schema.js";

function load<Kind extends ProcessKind>(kind: Kind, text: string, env: Readonly<Record<string, string>> = {}) {
  return loadConfig(kind, { flags: { deploymentId: "1", ports: "0" }, env, file: { path: "d.yaml", text } });
}

test("labels without commas and paths with variables stay as they are written", () => {
  const { values, warnings } = load("nodehost", "data: ~\nwalDir: $HOME/wal\nregion: eu", {
    DRUMLINE_DATA: "/d # the big disk",
    DRUMLINE_LABELS: "zone=a machine=m1,name=$(POD),owner=Ann Lee",
  });
  assert.deepEqual(
    [values.walDir, values.data, values.labels["zone"]],
    ["$HOME/wal", "/d # the big disk", "a machine=m1"],
  );
  assert.deepEqual(warnings, [
    'data (from DRUMLINE_DATA) has "/d # the big disk", which is taken as it is written: # begins no comment here',
    'walDir (from d.yaml) has "$HOME/wal", which is taken as it is written: $HOME is not replaced',
    'labels (from DRUMLINE_LABELS) has "$(POD)", which is taken as it is written: $(POD) is not replaced',
    'labels (from DRUMLINE_LABELS) gives the one label zone the value "a machine=m1": separate labels by commas',
  ]);
});

test("each kind of process names the settings that it accepts and does not use", () => {
  const shared = "data: d\nwalDir: w\nsnapshotEntries: 5\nbackupKeep: 3\nlabels: zone=a";
  const heads = (kind: ProcessKind) =>
    load(kind, shared, { DRUMLINE_REGION: "eu" }).warnings.map((text) => text.split(":")[0]);
  assert.deepEqual(heads("nodehost"), [], "the masters use the snapshotEntries of the shared file");
  const [own = ""] = load("nodehost", "data: d", { DRUMLINE_SNAPSHOT_ENTRIES: "5" }).warnings;
  assert.match(own, /^snapshotEntries \(from DRUMLINE_SNAPSHOT_ENTRIES\) has no effect on a nodehost/);
  assert.deepEqual(heads("master"), [
    "backupKeep (from d.yaml) has no effect without backupDir",
    "region (from DRUMLINE_REGION) has no effect on a master",
  ]);
  const bound = load("nodehost", "data: d\nlistenHost: 0.0.0.0\napiAddress: a:1\nhttpAddress: 0.0.0.0:2");
  assert.deepEqual(bound.warnings, ["listenHost (from d.yaml) has no effect on apiAddress, which is bound at a:1"]);
});

test("passwords are never quoted", () => {
  assert.deepEqual(load("master", "data: d\nnatsToken: a$b\nnats: nats://u:p$w@n:1").warnings, []);
});

test("a duration that could mean months is read as minutes, with a warning", () => {
  const { values, warnings } = load(
    "master",
    "data: 1M\nremoveDownAfter: 1M\nbalanceWindow: 0 3 * * *\nbalanceWindowLength: 1H30M",
  );
  assert.equal(values.removeDownAfter, 60_000);
  assert.deepEqual(warnings, [
    "removeDownAfter (from d.yaml) is 1M, which means minutes and not months: write it like 30min or 30d",
  ]);
});
