/** `object get`, `call`, `list` and `errors`, and a rolling deployment, against hosts in this process. */

import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { type TestContext, test } from "node:test";
import type { NodeHostOptions } from "../../../nodehost/index.js";
import {
  connect,
  defineObject,
  encodeValue,
  type ObjectDefinition,
  objectApp,
  objectCalls,
  Refusal,
  serveObjects,
} from "../../../nodehost/objects.js";
import { Access } from "../../../shared/access/index.js";
import { HostClient, MasterClient } from "../../../shared/client/index.js";
import { encodeShardOperationCall } from "../../../shared/objects/operations.js";
import { TestCa } from "../../../test/kit/certificates.js";
import { codeIs, Deployment } from "../../../test/kit/deployment.js";
import { eventually, HANG_MS } from "../../../test/kit/wait.js";
import { Output } from "../common/output.js";
import { parseFlags } from "../flags/flag.js";
import { OBJECT_ERRORS } from "../flags/object.js";
import { showErrors } from "./errors.js";
import { callObject, getObject } from "./inspect.js";
import { listObjects } from "./repair.js";

const TIMEOUT = { timeoutMs: HANG_MS };
const ALL = { keyspace: "main", type: undefined, key: undefined };

const Order = defineObject("order", {
  initial: () => ({ n: 0 }),
  commands: {
    add: ({ state }, n: number) => (state.n += n),
    wake: ({ wakeAt }, atMs: number) => wakeAt(atMs),
    refuse() {
      throw new Refusal("late", { days: 2n });
    },
    fail(_, text: string) {
      throw new RangeError(text);
    },
    tell({ send }, to: string, text: string) {
      send(Order, to, "fail", text);
    },
  },
  queries: { n: ({ state }) => state.n, broken: () => assert.fail("in a query") },
  alarm() {},
  authorize: (_, key) => key !== "locked" || assert.fail("in authorize"),
});

/** One host for each module, and a keyspace with a replica on each. */
async function open(t: TestContext, modules: readonly ObjectDefinition[][], options: Partial<NodeHostOptions> = {}) {
  const deployment = await Deployment.open(t, 0);
  const hosts = await Promise.all(
    modules.map((module, i) => deployment.openHost(i, objectApp("shop", module), options)),
  );
  for (const host of hosts) objectCalls(host, { commandLimitMs: 0 });
  const admin = new MasterClient(
    deployment.members.map(({ apiAddress }) => apiAddress),
    {},
    TIMEOUT,
  );
  t.after(() => admin.close());
  await eventually("the keyspace is accepted", () =>
    admin.createKeyspace("main", { app: "shop", shards: 2, voters: hosts.length }),
  );
  await admin.waitForKeyspace("main", TIMEOUT);
  const said: string[] = [];
  const callOf = (json: boolean) => {
    const say = (text: string): number => said.push(text);
    const output = Object.assign(new Output(json), { line: say, note: say });
    return { output, admin, access: new Access({}), configPath: undefined, ...TIMEOUT };
  };
  const told = async (code: Promise<unknown>): Promise<string> => `${(await code) ?? 0}: ${said.splice(0).join("\n")}`;
  return { hosts, said, told, call: callOf(false), jsonCall: callOf(true) };
}

const order = (key: string) => ({ keyspace: "main", type: "order", key });

test("objects are called, shown and listed, and their errors are reported", async (t) => {
  const { call, jsonCall, told, said } = await open(t, [[Order]]);
  const run = (key: string, method: string, json?: string) => told(callObject(call, order(key), method, json));
  for (const key of ["o", "o-1", "o-17", "o-1 ü", "o-2"]) assert.equal(await run(key, "add", "[5]"), "0: 5");
  assert.equal(await run("o-1", "wake", "[4102444800000]"), "0: ");
  assert.equal(await run("o-1", "refuse"), '1: refused: late {"days":{"$bigint":"2"}}');
  await assert.rejects(run("o-1", "add", "5"), codeIs("DL_ERR_INVALID_ARGUMENT", /write them as '\[5\]'/));
  await assert.rejects(run("o-1", "add", "[5"), codeIs("DL_ERR_INVALID_ARGUMENT", /not valid JSON/));
  for (const name of ["ad", "then", "watch"]) await assert.rejects(run("o-1", name), codeIs("DL_ERR_INVALID_ARGUMENT"));
  await listObjects(call, "main", "order", { prefix: "o-1", refused: false });
  assert.deepEqual(said.splice(0).sort(), ["o-1", "o-1 ü", "o-17"]);
  assert.match(
    await told(getObject(call, order("o-1"))),
    /^0: .*\nstate +\{"n":5\}\nversion +1.*\nsize +\d+ bytes\nalarm +2100-01-01T/,
  );
  assert.equal(await told(getObject(call, order("none"))), '1: order "none" not found in keyspace main');
  await assert.rejects(
    getObject(call, { ...order("o"), type: "odrer" }),
    codeIs("DL_ERR_INVALID_ARGUMENT", /expected order/),
  );

  const hidden = codeIs("DL_ERR_COMMAND_FAILED", /order\.\w+, [0-9a-f]{8}$/);
  await assert.rejects(run("o-1", "fail", '["red \\u001b[31m\\nline"]'), hidden);
  await assert.rejects(run("o-1", "fail", JSON.stringify(["x".repeat(5_000)])), hidden);
  await assert.rejects(run("o-1", "broken"), hidden);
  await assert.rejects(run("locked", "n"), hidden);
  await run("o-1", "tell", '["new", "by message"]');
  const errors = await eventually("the message has failed", async () => {
    const text = await told(showErrors(call, ALL, parseFlags(OBJECT_ERRORS)));
    return text.endsWith("failing tasks: 1; recent failed calls: 4") ? text : undefined;
  });
  const parts = [
    "RangeError: red \\u001b[31m\\nline\n    at fail (",
    "fail (arguments not kept)",
    "in a query",
    "in authorize",
  ];
  for (const part of [...parts, 'order "new"  fail ["by message"]', "host host-0"])
    assert.ok(errors.includes(part), part);
  assert.match(await told(getObject(call, order("new"))), /^0: .*\nstate +none[\s\S]*failing +1\n.*by message/);
  const { failing, calls } = JSON.parse(
    (await told(showErrors(jsonCall, order("o-1"), { command: "broken", follow: false }))).slice(3),
  );
  assert.deepEqual([failing.length, calls.length, calls[0].kind, calls[0].args], [0, 1, "call", []]);

  const stop = new AbortController();
  t.after(() => stop.abort());
  const following = showErrors(jsonCall, order("o-2"), { command: undefined, follow: true }, stop.signal);
  for (const count of [1, 2]) {
    await assert.rejects(callObject(call, order("o-2"), "fail", `["number ${count}"]`), hidden);
    await eventually("the failure is printed", () => said.length >= count);
  }
  stop.abort();
  await following;
  assert.deepEqual(
    said.map((line) => JSON.parse(line).text),
    ["RangeError: number 1", "RangeError: number 2"],
  );
});

test("states, arguments and exceptions need role admin", async (t) => {
  const ca = new TestCa();
  t.after(() => ca.remove());
  const tokenFile = ca.path("tokens");
  const tokenOf = (role: string): string => role.padEnd(32, "x");
  writeFileSync(tokenFile, ["operate", "admin"].map((role) => `${role} ${role} ${tokenOf(role)}\n`).join(""), {
    mode: 0o600,
  });
  const mutualTls = ca.issue("host");
  const { hosts } = await open(t, [[Order]], { mutualTls, tokenFile });
  const address = hosts[0]?.apiAddress ?? "";
  const accessOf = (role: string) => ({ tls: { caFile: mutualTls.caFile }, token: tokenOf(role) });
  const operator = await connect(address, { ...accessOf("operate"), ...TIMEOUT });
  const admin = await connect(address, { ...accessOf("admin"), ...TIMEOUT });
  const direct = new HostClient(address, accessOf("operate"));
  t.after(() => [operator, admin, direct].map((client) => client.close()));
  await operator.object<typeof Order>("order", "a").tell("b", "a secret");
  await assert.rejects(operator.object<typeof Order>("order", "a").fail("another"));
  const { failing, calls } = await eventually("the message has failed", async () => {
    const report = await admin.errors();
    return report.failingCount === 1 ? report : undefined;
  });
  assert.deepEqual(
    [failing[0]?.text, failing[0]?.args, calls[0]?.caller],
    ["RangeError: a secret", ["a secret"], "operate"],
  );
  const [task] = (await operator.status()).flatMap((shard) => shard.failing);
  assert.match(task?.error ?? "", /^order\.fail, [0-9a-f]{8}$/);
  const denied = codeIs("DL_ERR_PERMISSION_DENIED");
  await assert.rejects(operator.errors(), denied);
  await assert.rejects(operator.inspect("order", "b"), denied);
  await assert.rejects(
    direct.callObject(encodeShardOperationCall(1, "failedCalls", { shardIds: [1, 2] }), TIMEOUT),
    denied,
  );
});

test("a name that only some hosts know is not reported as the caller's mistake", async (t) => {
  const initial = () => ({ n: 0 });
  const Old = defineObject("order", { initial, commands: {} });
  const New = defineObject("order", {
    version: 2,
    migrate: (old) => old as { n: number },
    initial,
    args: { refund: [] },
    commands: { refund: () => "refunded" },
    queries: { total: () => 7 },
  });
  const Coupon = defineObject("coupon", { initial, commands: {} });
  const { hosts } = await open(t, [[Old], [New, Coupon]]);
  const [old] = hosts;
  assert.ok(old !== undefined);
  const client = await connect(old.apiAddress, TIMEOUT);
  const direct = new HostClient(old.apiAddress);
  const server = await serveObjects(old, { address: "127.0.0.1:0" });
  t.after(() => Promise.all([client.close(), direct.close(), server.close()]));
  const call = { shardId: 1, type: "order", key: "a", name: "refund", args: encodeValue([], "arguments") };
  const deploying = {
    code: "DL_ERR_SHARD_NOT_READY",
    retryable: true,
    outcome: "rejected",
    message: /rolling deployment/,
  };
  await eventually("the old host has heard of the new one", () =>
    assert.rejects(direct.callObject(call, TIMEOUT), deploying).then(() => true),
  );
  await assert.rejects(direct.callObject({ ...call, name: "refnd" }, TIMEOUT), { code: "DL_ERR_INVALID_ARGUMENT" });
  await assert.rejects(direct.listObjects({ shardId: 1, type: "coupon", limit: 1 }, TIMEOUT), deploying);
  assert.equal((await fetch(`http://${server.address}/main/order/a/refnd`)).status, 404);
  const object = client.object<typeof New>("order", "a");
  assert.equal(await object.total(), 7);
  // The first attempt of a watch goes to either host.
  for (let i = 0; i < 6; i++) {
    const watch = object.watch("total");
    assert.equal((await watch.next()).value, 7);
    await watch.return();
  }
});
