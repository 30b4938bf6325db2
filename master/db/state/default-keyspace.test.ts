/** Tests which keyspace the masters give to clients that name none. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { confirm, fresh, membership, place, spec } from "../../../test/kit/db/db-fixtures.js";
import {
  applyEncodedMasterCommand,
  defaultKeyspaceOf,
  describeDefaultKeyspaceOnCreate,
  describeDefaultKeyspaceOnDelete,
  encodeMasterCommand,
  encodeMasterSnapshot,
  type MasterCommand,
  MasterSnapshotDecoder,
} from "../index.js";

const AUDIT = { reason: "", atMs: 5 };

function mastersAt(level: number) {
  const state = fresh();
  const apply = (command: MasterCommand): void =>
    assert.equal(applyEncodedMasterCommand(state, encodeMasterCommand(command)).code, "ok");
  apply({ kind: "setFeatureLevel", level });
  return {
    state,
    apply,
    create(...names: string[]): void {
      for (const name of names) apply({ kind: "createKeyspace", spec: { ...spec, name }, shardIds: [0], atMs: 5 });
    },
    remove: (keyspace: string) => apply({ kind: "deleteKeyspace", keyspace, deletesShards: true, ...AUDIT }),
    restore(name: string): void {
      const { nextShardId: shardId, nextReplicaId } = state;
      apply({
        kind: "createCopy",
        spec: { ...spec, name },
        places: [place(1)],
        isKeyspace: true,
        source: name,
        atMs: 5,
      });
      apply(confirm(membership(1, [[nextReplicaId, place(1).hostId]], 1), shardId));
      apply({ kind: "finishCopy", shardId, ...AUDIT });
    },
    promote: (keyspace: string, name: string) => apply({ kind: "promoteCopy", keyspace, name, ...AUDIT }),
    /** The default after a snapshot. */
    chosen(): string | undefined {
      const decoder = new MasterSnapshotDecoder();
      for (const chunk of encodeMasterSnapshot(state.view())) decoder.push(chunk);
      return defaultKeyspaceOf(decoder.finish());
    },
  };
}

test("the keyspace that was last the only one stays the default, until another is the only one", () => {
  const m = mastersAt(4);
  m.create("main");
  m.restore("copy");
  assert.equal(m.chosen(), undefined, "a copy is no second keyspace");
  assert.match(describeDefaultKeyspaceOnCreate(m.state.view(), "larger").join(), /keep main/);
  m.create("larger", "audit", "main");
  assert.equal(m.chosen(), "main");
  assert.deepEqual(describeDefaultKeyspaceOnDelete(m.state.view(), "audit"), []);
  assert.match(describeDefaultKeyspaceOnDelete(m.state.view(), "main").join(), /must name their keyspace/);
  m.remove("main");
  assert.equal(m.chosen(), undefined, "neither of the others was ever the only one");
  assert.match(describeDefaultKeyspaceOnDelete(m.state.view(), "audit").join(), /use larger/);
  m.remove("audit");
  m.create("main");
  assert.equal(m.chosen(), "larger", "an empty keyspace with the old name takes no clients away");
});

test("a restored keyspace that is promoted is the default only if it takes the name of the default", () => {
  const m = mastersAt(4);
  m.create("main");
  m.restore("monday");
  m.promote("monday", "audit");
  assert.equal(m.chosen(), "main");
  m.restore("tuesday");
  m.remove("main");
  m.promote("tuesday", "main");
  assert.equal(m.chosen(), "main", "although audit was the only one in between");
});

test("below feature level 4 nothing is remembered; the only keyspace of an upgraded deployment is", () => {
  const m = mastersAt(3);
  m.create("main");
  m.create("second");
  assert.equal(m.state.lastOnlyKeyspace, "");
  m.remove("second");
  m.apply({ kind: "setFeatureLevel", level: 4 });
  m.create("third");
  assert.equal(m.chosen(), "main");
});
