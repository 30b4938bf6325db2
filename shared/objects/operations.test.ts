import assert from "node:assert/strict";
import { test } from "node:test";
import { MalformedError } from "../codec/bytes.js";
import { isOpError } from "../errors.js";
import {
  encodeShardOperationCall,
  findShardOperationSpec,
  SHARD_OPERATIONS,
  type ShardOperationSpec,
} from "./operations.js";
import { encodeValue } from "./value.js";

const SPECS: [string, ShardOperationSpec][] = Object.entries(SHARD_OPERATIONS);

test("only operations that check authorize or reveal nothing are open to role data and to browser clients", () => {
  const namesWith = (has: (spec: ShardOperationSpec) => boolean) =>
    SPECS.filter(([, spec]) => has(spec)).map(([name]) => name);
  assert.deepEqual(
    namesWith(({ role }) => role === "data"),
    ["caller", "find", "follow"],
  );
  assert.deepEqual(
    namesWith(({ role }) => role === "operate"),
    ["status"],
  );
  assert.deepEqual(
    namesWith(({ isOpenToBrowsers }) => isOpenToBrowsers === true),
    ["follow", "exists"],
  );
  for (const name of ["", "constructor", "__proto__"]) assert.equal(findShardOperationSpec(name), undefined);
});

test("the call of an effect arrives as it was sent", () => {
  const message = { type: "room", key: "a", name: "add", args: new Uint8Array([1, 2]) };
  assert.deepEqual(SHARD_OPERATIONS.inside.parse(encodeShardOperationCall(1, "inside", message).args), message);
});

test("the parsers refuse wrong fields, and cut or changed bytes, only with typed errors", () => {
  const good = {
    ...{ type: "room", key: "a", name: "add", collection: "rows", index: "rank", app: "app", id: "id", prefix: "" },
    ...{ after: 1, limit: 1, part: 0, forMs: 1, action: "drop", rows: [], timers: [], records: [], shardIds: [1] },
    ...{ splitId: 1, children: [2, 3].map((shardId) => ({ shardId, firstSlot: shardId })) },
  };
  const odd = [undefined, null, -1, 0.5, 1n, "", [], [{ toString: 1 }], { toString: 1 }, new Uint8Array(1)];
  const bytes = encodeValue(good, "good");
  const inputs = [
    ...odd.map((value) => encodeValue(value, "odd")),
    ...Object.keys(good).flatMap((field) => odd.map((value) => encodeValue({ ...good, [field]: value }, field))),
    ...[...bytes.keys()].flatMap((at) => [bytes.subarray(0, at), Uint8Array.from(bytes).fill(0xff, at, at + 1)]),
  ];
  for (const [name, { parse }] of SPECS) {
    for (const input of inputs) {
      try {
        parse(input);
      } catch (error) {
        assert.ok(isOpError(error) || error instanceof MalformedError, `${name}: ${error}`);
      }
    }
  }
});
