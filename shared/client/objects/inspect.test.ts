/** An operator's questions, and calls of new commands, while hosts differ or do not answer. The hosts are fakes. */

import assert from "node:assert/strict";
import { test } from "node:test";
import { oneByOne } from "../../../test/kit/fake-objects.js";
import { Hosts } from "../../../test/kit/hosts.js";
import { HANG_MS } from "../../../test/kit/wait.js";
import { PHRASES } from "../../codec/older-peers.js";
import { invalidBecause, OpError } from "../../errors.js";
import { operationCall } from "../../objects/operations.js";
import type { ObjectCall } from "../../objects/port.js";
import { decodeValue, encodeValue } from "../../objects/value.js";
import { ShardClient } from "../index.js";
import { findFailures, sendOperation } from "./inspect.js";
import type { Operate } from "./transfer.js";

const TASK = { type: "order", key: "a", name: "pay", failures: 2, error: "order.pay, 12ab", dueMs: 5 };

type Answering = (call: ObjectCall) => unknown;

const ofRelease: Answering = ({ name }) => {
  if (name === "status") return { failingCount: 1, failing: [TASK] };
  throw invalidBecause("unknownOperation", 'the type of the object is "", expected the name given to defineObject');
};

test("hosts that are old, new or broken each tell what they can", async (t) => {
  const hosts = await Hosts.open(t, 2, { apiAddress: "127.0.0.1:0" });
  const answers = [ofRelease, ofRelease];
  const addresses = answers.map((_, i) => {
    const call = async (given: ObjectCall) => ({ value: encodeValue(answers[i]?.(given), "answer"), index: 1 });
    hosts.host(i).attachObjects(oneByOne({ call, list: () => assert.fail(), watch: () => assert.fail() }));
    return hosts.host(i).apiAddress;
  });
  const shards = new ShardClient(async () => addresses);
  t.after(() => shards.close());
  const links = { registry: { addressesOf: () => addresses }, shards, timeoutMs: HANG_MS };
  const operate: Operate = async (shardId, name, argument) =>
    decodeValue((await sendOperation(links, operationCall(shardId, name, argument))).value) as never;
  await assert.rejects(operate(1, "inspect", { type: "order", key: "a" }), { code: "DL_ERR_VERSION", message: /0\.3/ });
  const old = await findFailures(links, operate, [1], {});
  assert.deepEqual([old.failing, old.unanswered.length], [[{ kind: "message", shardId: 1, ...TASK }], 2]);

  const task = { kind: "message", shardId: 1, ...TASK };
  answers[1] = ({ name, shardId }) => {
    if (name === "failedCalls") return [{ ...task, hostId: "h", text: "TypeError: x" }];
    if (shardId === 2) throw new OpError("DL_ERR_INVALID_OPERATION", "broken");
    return { count: 1, failing: [task] };
  };
  const mixed = await findFailures(links, operate, [1, 2], {});
  assert.deepEqual([mixed.failing.map(({ text }) => text), mixed.calls], [["TypeError: x"], []]);
  assert.match(mixed.unanswered.join("\n"), /^shard 2: .*broken\nhost .*version 0\.2[^\n]*$/);

  // Whichever attempt the time limit ends, the caller is not told about leaders.
  answers[0] = () => {
    throw new OpError("DL_ERR_SHARD_NOT_READY", PHRASES.deploying, { fields: { reason: "deploying" } });
  };
  answers[1] = () => {
    throw new OpError("DL_ERR_NOT_LEADER");
  };
  const error = await shards
    .callObject(operationCall(3, "status", undefined), { timeoutMs: 300 })
    .catch((cause) => cause);
  assert.notEqual(error.code, "DL_ERR_NOT_LEADER");

  // A host of version 0.2 takes a new command for a mistake.
  let asked = 0;
  const refund = { ...operationCall(4, "status", undefined), type: "order", name: "refund" };
  const unknown: Answering = () => {
    asked += 1;
    throw invalidBecause("unknownHere", '"order" has no command or query "refund", expected one of pay');
  };
  answers[0] = (call) => (asked < 3 ? unknown(call) : "refunded");
  assert.equal(decodeValue((await shards.callObject(refund, { timeoutMs: HANG_MS })).value), "refunded");
  answers.fill(unknown);
  await assert.rejects(shards.callObject(refund, { timeoutMs: HANG_MS }), { code: "DL_ERR_INVALID_ARGUMENT" });
});
