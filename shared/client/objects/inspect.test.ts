/** An operator's questions, and calls of new commands, while hosts differ or do not answer. The hosts are fakes. */

import assert from "node:assert/strict";
import { test } from "node:test";
import { oneByOne } from "../../../test/kit/fake-objects.js";
import { Hosts } from "../../../test/kit/hosts.js";
import { HANG_MS } from "../../../test/kit/wait.js";
import { OpError } from "../../errors.js";
import { encodeShardOperationCall } from "../../objects/operations.js";
import type { ObjectCall } from "../../objects/port.js";
import { decodeValue, encodeValue } from "../../objects/value.js";
import { ShardClient } from "../index.js";
import { collectFailureReport } from "./inspect.js";
import type { CallShardOperation } from "./transfer.js";

const TASK = { type: "order", key: "a", name: "pay", failures: 2, error: "order.pay, 12ab", dueMs: 5 };

type Answering = (call: ObjectCall) => unknown;

test("an error report has what each host can tell, whether it is healthy, broken or being deployed", async (t) => {
  const hosts = await Hosts.open(t, 2, { apiAddress: "127.0.0.1:0" });
  const task = { kind: "message", shardId: 1, ...TASK };
  const working: Answering = ({ name, shardId }) => {
    if (name === "failedCalls") return [{ ...task, kind: "call", hostId: "h", text: "TypeError: x" }];
    if (shardId === 2) throw new OpError("DL_ERR_INVALID_OPERATION", "broken");
    return { count: 1, failing: [task] };
  };
  const broken: Answering = (call) => {
    if (call.name === "failedCalls") throw new OpError("DL_ERR_INVALID_OPERATION", "no list");
    return working(call);
  };
  const answers = [broken, working];
  const addresses = answers.map((_, i) => {
    const call = async (given: ObjectCall) => ({ value: encodeValue(answers[i]?.(given), "answer"), index: 1 });
    hosts.host(i).attachObjects(oneByOne({ call, list: () => assert.fail(), watch: () => assert.fail() }));
    return hosts.host(i).apiAddress;
  });
  const shards = new ShardClient(async () => addresses);
  t.after(() => shards.close());
  const links = { registry: { addressesOf: () => addresses }, shards, timeoutMs: HANG_MS };
  const operate: CallShardOperation = async (shardId, name, argument) =>
    decodeValue(
      (await shards.callObject(encodeShardOperationCall(shardId, name, argument), { timeoutMs: HANG_MS })).value,
    ) as never;
  const mixed = await collectFailureReport(links, operate, [1, 2], {});
  assert.deepEqual([mixed.failing, mixed.calls.map(({ text }) => text)], [[task], ["TypeError: x"]]);
  assert.match(mixed.unanswered.join("\n"), /^shard 2: .*broken\nhost .*no list[^\n]*$/);

  // Whichever attempt the time limit ends, the caller is not told about leaders.
  answers[0] = () => {
    throw new OpError("DL_ERR_SHARD_NOT_READY", "a rolling deployment", { fields: { reason: "deploying" } });
  };
  answers[1] = () => {
    throw new OpError("DL_ERR_NOT_LEADER");
  };
  const error = await shards
    .callObject(encodeShardOperationCall(3, "status", undefined), { timeoutMs: 300 })
    .catch((cause) => cause);
  assert.notEqual(error.code, "DL_ERR_NOT_LEADER");
});
