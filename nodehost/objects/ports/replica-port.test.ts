import assert from "node:assert/strict";
import { test } from "node:test";
import { collection } from "../../../shared/objects/collection.js";
import { defineObject } from "../../../shared/objects/define.js";
import { encodeValue } from "../../../shared/objects/value.js";
import { mode } from "../../../test/kit/import-target.js";
import { ObjectShards } from "../../../test/kit/object-shards.js";
import { encodeFeatureLevelEntry } from "../state/formats/entry.js";
import { encodeOutcomesEntry } from "../state/formats/outcome.js";
import { ObjectMachine } from "../state/machine.js";
import { assertProposable } from "./replica-port.js";

const Box = defineObject("box", { initial: () => ({}), collections: { lines: collection() }, commands: {} });
const records = [{ type: "box", key: "a", state: encodeValue({}, "state") }];
const rows = [[1, encodeValue(1, "row")]] as const;

const OPERATIONS: Record<string, (shards: ObjectShards) => Promise<unknown>> = {
  import: (shards) => shards.operate(1, "import", { records, replace: false, mode }),
  stage: (shards) => shards.operate(1, "stage", { type: "box", collection: "lines", id: "s", part: 0, rows }),
  hold: (shards) => shards.operate(1, "hold", { id: "a", forMs: 1 }),
  changeLog: (shards) => shards.operate(1, "changeLog", true),
  freeze: (shards) => shards.operate(1, "freeze", { splitId: 1 }),
};

for (const [name, operate] of Object.entries(OPERATIONS)) {
  test(`${name} raises the feature level of a new shard before it proposes`, async () => {
    const shards = new ObjectShards([Box]);
    assert.equal(shards.machine().level, 2);
    await operate(shards);
    assert.equal(shards.machine().level, shards.level);
  });
}

test("a shard below feature level 11 may get only the raise", () => {
  const [machine, entry] = [new ObjectMachine(1, new Map()), encodeOutcomesEntry(1, [])];
  machine.update([{ index: 1, cmd: encodeFeatureLevelEntry(9) }]);
  assert.throws(() => assertProposable(machine, entry), /before its feature level was raised/);
  assertProposable(machine, encodeFeatureLevelEntry(11));
  machine.update([{ index: 2, cmd: encodeFeatureLevelEntry(11) }]);
  assertProposable(machine, entry);
});

test("a page of an import without a mode is refused, because nothing would release its timers", async () => {
  const page = { records, replace: false, mode: undefined as never };
  await assert.rejects(new ObjectShards([Box]).operate(1, "import", page), /has no mode/);
});
