/** Checks that the flags of the launcher have their effect on this V8. It sleeps for two minutes at most. */
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { join } from "node:path";
import { test } from "node:test";
import { promisify } from "node:util";
import { ROOT } from "../../../test/repo/scan.js";

const run = promisify(execFile);

/** Optimizes code for short-lived objects, and then idles for longer than the 100 s for which V8's memory reducer may wait. */
const IDLE_PROGRAM = `
require(${JSON.stringify(join(ROOT, "deploy", "launcher", "start-up.cjs"))}).startUp(process.argv[1]);
let recent = [];
function makeOrder(number) {
  const order = {};
  order.orderNumber = number;
  order.orderTotal = 2 * number;
  return order;
}
function makeOrders() {
  for (let number = 0; number < 20_000; number++) recent[number % 1000] = makeOrder(number);
}
for (let round = 0; round < 100; round++) makeOrders();
recent = Array.from({ length: 5e5 }, (_, x) => [x]);
recent = [];
require("node:vm").measureMemory({ execution: "eager" }).then(() => console.log("idle"));
setTimeout(() => {}, 120_000);`;

async function discardsCode(role: string): Promise<boolean> {
  const { stdout } = await run(process.execPath, ["--trace-deopt", "-e", IDLE_PROGRAM, role]);
  assert.match(stdout, /^idle$/m);
  return /makeOrder.*weak objects/.test(stdout);
}

test("servers start without a warning about their flags", async () => {
  for (const command of ["nodehost", "master"]) {
    const { stderr } = await run(process.execPath, [join(ROOT, "deploy", "drumline.cjs"), command, "--help"]);
    assert.equal(stderr, "", command);
  }
});

test("only a host keeps its optimized code", async () => {
  const [host, server] = await Promise.all([discardsCode("host"), discardsCode("server")]);
  assert.deepEqual({ host, server }, { host: false, server: true });
});
