/** Tests that an unnecessary setting gets a warning. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { loadConfig } from "./load.js";
import type { ProcessKind } from "./schema.js";

function load<Kind extends ProcessKind>(kind: Kind, text: string, env: Readonly<Record<string, string>> = {}) {
  return loadConfig(kind, { flags: { deploymentId: "1", ports: "0" }, env, file: { path: "d.yaml", text } });
}

test("each kind of process names the settings that it accepts and does not use", () => {
  const shared = "data: d\nwalDir: w\nsnapshotEntries: 5\ntlsCheckNames: no\nlabels: zone=a";
  const heads = (kind: ProcessKind) =>
    load(kind, shared, { DRUMLINE_REGION: "eu" }).warnings.map((text) => text.split(":")[0]);
  const unnecessary = "tlsCheckNames (from d.yaml) has no effect without tlsCa";
  assert.deepEqual(heads("nodehost"), [unnecessary], "the masters use the snapshotEntries of the shared file");
  const [own = ""] = load("nodehost", "data: d", { DRUMLINE_SNAPSHOT_ENTRIES: "5" }).warnings;
  assert.match(own, /^snapshotEntries \(from DRUMLINE_SNAPSHOT_ENTRIES\) has no effect on a nodehost/);
  assert.deepEqual(heads("master"), [unnecessary, "region (from DRUMLINE_REGION) has no effect on a master"]);
  const bound = load("nodehost", "data: d\nlistenHost: 0.0.0.0\napiAddress: a:1\nhttpAddress: 0.0.0.0:2");
  assert.deepEqual(bound.warnings, ["listenHost (from d.yaml) has no effect on apiAddress, which is bound at a:1"]);
});
