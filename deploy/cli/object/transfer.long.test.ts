/** `object import` and `object export` against hosts in this process. */

import assert from "node:assert/strict";
import { readFileSync, writeFileSync } from "node:fs";
import { type TestContext, test } from "node:test";
import {
  connect,
  defineObject,
  encodeValue,
  type ObjectDefinition,
  objectApp,
  objectCalls,
} from "../../../nodehost/objects.js";
import { Access } from "../../../shared/access/index.js";
import { MasterClient } from "../../../shared/client/index.js";
import { OpError } from "../../../shared/errors.js";
import { LIMITS } from "../../../shared/limits.js";
import { MASTER_SERVICE } from "../../../shared/wire/index.js";
import { Deployment } from "../../../test/kit/deployment.js";
import { eventually, HANG_MS } from "../../../test/kit/wait.js";
import { Output } from "../common/output.js";
import { parseFlags } from "../flags/flag.js";
import { OBJECT_EXPORT, OBJECT_IMPORT } from "../flags/object.js";
import { exportObjects, importObjects } from "./transfer.js";

const TIMEOUT = { timeoutMs: HANG_MS };
const Account = defineObject("account", {
  initial: () => ({ n: 0 }),
  commands: { add: ({ state }) => ++state.n },
  queries: { n: ({ state }) => state.n },
});
const Coupon = defineObject("coupon", { initial: () => ({}), commands: {}, alarm() {} });

const lineOf = (key: string, more: object = {}): string =>
  JSON.stringify({ type: "account", key, state: { n: 1 }, ...more });

async function open(t: TestContext) {
  const deployment = await Deployment.open(t, 0);
  const openHost = async (...definitions: ObjectDefinition[]) => {
    const host = await deployment.openHost(0, objectApp("shop", definitions));
    return { address: host.apiAddress, calls: objectCalls(host, { commandLimitMs: 0 }) };
  };
  const host = await openHost(Account, Coupon);
  const addresses = deployment.members.map(({ apiAddress }) => apiAddress);
  const masters = new MasterClient(addresses);
  const admin = new MasterClient(addresses, {}, TIMEOUT);
  t.after(() => Promise.all([masters.close(), admin.close()]));
  await eventually("the keyspace is accepted", () =>
    masters.createKeyspace("main", { app: "shop", shards: 2, voters: 1, ...TIMEOUT }),
  );
  await masters.waitForKeyspace("main", TIMEOUT);
  const client = await connect(host.address, TIMEOUT);
  t.after(() => client.close());
  const said: string[] = [];
  const output = Object.assign(new Output(false), {
    line: (text: string) => said.push(text),
    note: (text: string) => said.push(text),
  });
  const call = { output, admin, access: new Access({}), configPath: undefined, ...TIMEOUT };
  let files = 0;
  const importLines = async (lines: readonly string[], flags = {}): Promise<string> => {
    const file = deployment.pathOf(`${++files}.jsonl`);
    writeFileSync(file, lines.join("\n"));
    await importObjects(call, "main", file, parseFlags(OBJECT_IMPORT, flags));
    return said.splice(0).join("\n");
  };
  const exportLines = async (): Promise<{ lines: string[]; said: string }> => {
    const file = deployment.pathOf(`${++files}.jsonl`);
    await exportObjects(call, "main", file, parseFlags(OBJECT_EXPORT));
    return { lines: readFileSync(file, "utf8").split("\n").slice(0, -1), said: said.splice(0).join("\n") };
  };
  return { deployment, masters, openHost, host, client, importLines, exportLines };
}

type Opened = Awaited<ReturnType<typeof open>>;

test("import and export", async (t) => {
  const opened = await open(t);
  await t.test("a wrong line is named, and nothing is written", () => wrongLines(opened));
  await t.test("objects of all sizes come back", () => sizes(opened));
  await t.test("an import that fails halfway says how much it wrote", () => halfway(opened));
  await t.test("a page whose answer is lost is applied once", (inner) => lostAnswer(inner, opened));
  await t.test("objects of a type that is gone are exported, and can be left out", () => typeIsGone(opened));
});

async function wrongLines({ importLines, exportLines }: Opened): Promise<void> {
  const good = Array.from({ length: 600 }, (_, i) => lineOf(`k${i}`));
  const cases: [string, RegExp][] = [
    [lineOf("x", { type: "Account" }), /Account "x": expected type account or coupon/],
    [lineOf("x", { version: 2 }), /has version 2, expected 1 to 1/],
    [lineOf("x", { version: 0 }), /has version 0/],
    [lineOf("x", { wakeAt: 1 }), /wakeAt needs a function alarm/],
    [lineOf("x", { type: "coupon", wakeAt: 9e15 }), /wakeAt of coupon "x" is 9000000000000000/],
    [lineOf("x".repeat(2_000)), /key is "x+"… with 2000 characters, expected a string of up to/],
    [lineOf("x", { state: { $set: [] } }), /must be a plain object or an array/],
    [lineOf("x", { state: ["x".repeat(LIMITS.objectStateBytesMax)] }), /bytes, at most 1048576/],
    ['{"type":"account","key":"x","state":{"a":{"__proto__":1}}}', /a\.__proto__ is a reserved name/],
    [lineOf("k6", { state: { n: 2 } }), /account "k6" occurs twice with different content/],
  ];
  for (const [line, reason] of cases) {
    await assert.rejects(importLines([...good, "", line]), ({ message }: Error) => {
      assert.match(message, /\.jsonl, line 602: .*; nothing was imported/);
      assert.match(message, reason);
      return true;
    });
  }
  assert.equal(await importLines(good, { dryRun: true }), "600 objects can be imported into keyspace main");
  assert.deepEqual((await exportLines()).lines, []);
}

async function sizes({ importLines, exportLines }: Opened): Promise<void> {
  const overhead = encodeValue(["x".repeat(100_000)], "state").length - 100_000;
  const lines = Array.from({ length: 1_000 }, (_, i) => {
    const state = ["x".repeat(i % 200 === 199 ? LIMITS.objectStateBytesMax - overhead : 1_500)];
    return JSON.stringify({ type: "account", key: `size${i}`, version: 1, state });
  });
  assert.equal(await importLines(lines), "imported 1000 objects into keyspace main");
  assert.deepEqual(new Set((await exportLines()).lines), new Set(lines));
}

async function halfway({ client }: Opened): Promise<void> {
  const records = Array.from({ length: 700 }, (_, i) => ({
    type: i < 699 ? "coupon" : "other",
    key: `c${i}`,
    state: {},
  }));
  await assert.rejects(client.import(records), /record 700: other "c699": .*; nothing was imported/);
  await assert.rejects(client.import(records.values()), /record 700: .*; 508 objects were imported/);
  assert.deepEqual(await client.import(records.slice(0, -1)), { imported: 191, skipped: 508 });
}

async function lostAnswer(t: TestContext, { host, client }: Opened): Promise<void> {
  const account = client.object<typeof Account>("account", "alice");
  // A lone host runs no commands in its first 5 s, while it waits for the masters' time. Wait for that here. Otherwise
  // the client would retry the import before the command below has run.
  await account.add();
  let added: Promise<number> | undefined;
  const call = host.calls.call.bind(host.calls);
  const lossy = t.mock.method(host.calls, "call", async (...args: Parameters<typeof call>) => {
    const answer = await call(...args);
    if (args[0].name !== "import") return answer;
    lossy.mock.restore();
    added = account.add();
    await added;
    throw new OpError("DL_ERR_TIMEOUT");
  });
  const counts = await client.import([{ type: "account", key: "alice", state: { n: 10 } }], { replace: true });
  assert.deepEqual([counts, await added, await account.n()], [{ imported: 1, skipped: 0 }, 11, 11]);
}

async function typeIsGone({ deployment, openHost, importLines, exportLines }: Opened): Promise<void> {
  await deployment.closeHost(0);
  const { address } = await openHost(Account);
  await eventually("the masters and the shards know the new host", async () => {
    const { hosts } = await deployment.call(MASTER_SERVICE.listHosts, {});
    return hosts[0]?.apiAddress === address;
  });
  const { lines } = await eventually("the export warns", async () => {
    const exported = await exportLines();
    return /has 699 objects of type coupon, which the hosts' module does not export/.test(exported.said)
      ? exported
      : undefined;
  });
  const first = lines.findIndex((line) => line.includes('"coupon"')) + 1;
  await assert.rejects(importLines(lines), new RegExp(`line ${first}: coupon .* choose the other types with --type`));
  await assert.rejects(importLines(lines, { type: "account,cupon" }), /--type has "cupon", but .* account, coupon/);
  assert.equal(
    await importLines(lines, { type: "account", replace: true }),
    "imported 1001 objects into keyspace main; 699 of other types are left out",
  );
}
