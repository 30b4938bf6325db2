/** Tests which replica a master process runs, for all combinations of directory, running masters and list. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { isOpError } from "../../shared/errors.js";
import { decideMasterStart, type ReportedMasterMembership } from "./identify.js";

const AT = ["a:1", "b:1", "c:1"] as const;
const initial = AT.map((raftAddress, i) => ({ replicaId: i + 1, raftAddress, apiAddress: "" }));
const first: ReportedMasterMembership = {
  led: true,
  lineage: 0,
  configChangeIndex: 3,
  members: initial.map((m) => ({ ...m, role: "voter" as const })),
};
const replaced: ReportedMasterMembership = {
  ...first,
  configChangeIndex: 9,
  members: [...first.members.slice(0, 2), { replicaId: 4, raftAddress: "c:1", role: "nonVoting" }],
};
const NEWER: ReportedMasterMembership = { ...first, configChangeIndex: 9 };

const place = (raftAddress: string) => ({ raftAddress, dataDir: "data", initial });
const refused = (code: string, work: () => unknown) => assert.throws(work, (e) => isOpError(e) && e.code === code);

test("an empty directory", () => {
  const started = (address: string, known?: ReportedMasterMembership) => decideMasterStart(place(address), [], known);
  assert.deepEqual(started("b:1"), { replicaId: 2, how: "initial", removed: [] }, "nobody runs");
  assert.deepEqual(started("b:1", { ...first, led: false }), { replicaId: 2, how: "initial", removed: [] });
  assert.deepEqual(started("b:1", first), { replicaId: 2, how: "initial", removed: [] }, "peers know whether it ran");
  assert.deepEqual(started("c:1", replaced), { replicaId: 4, how: "join", removed: [] });
  refused("DL_ERR_INVALID_CONFIG", () => started("x:1"));
  refused("DL_ERR_ALREADY_BOOTSTRAPPED", () => started("x:1", first));
  refused("DL_ERR_DATA_LOST", () => started("b:1", NEWER));
  refused("DL_ERR_DATA_LOST", () => started("b:1", { ...first, lineage: 1 }));
  refused("DL_ERR_NOT_LEADER", () => started("c:1", { ...replaced, led: false }));
});

test("a directory with data", () => {
  const started = (address: string, present: number[], known?: ReportedMasterMembership) =>
    decideMasterStart(place(address), present, known);
  assert.deepEqual(started("b:1", [2]), { replicaId: 2, how: "restart", removed: [] });
  assert.deepEqual(started("b:1", [2], NEWER), { replicaId: 2, how: "restart", removed: [] });
  assert.deepEqual(
    started("c:1", [3], replaced),
    { replicaId: 4, how: "join", removed: [3] },
    "replaced at its address",
  );
  assert.deepEqual(started("c:1", [4], replaced), { replicaId: 4, how: "restart", removed: [] }, "joined, no vote yet");
  // Masters without a leader may not know the newest membership, so no data is removed because of their answer.
  assert.deepEqual(started("c:1", [3], { ...replaced, led: false }), { replicaId: 3, how: "restart", removed: [] });
  refused("DL_ERR_HOST_MISMATCH", () => started("b:1", [1], first));
  refused("DL_ERR_HOST_MISMATCH", () => started("b:1", [1], { ...first, led: false }));
});
