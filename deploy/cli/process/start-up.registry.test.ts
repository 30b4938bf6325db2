/** V8's flags differ between versions of Node, so this test fetches each supported one. It sleeps for two minutes at most. */
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { join } from "node:path";
import { describe, test } from "node:test";
import { pathToFileURL } from "node:url";
import { promisify } from "node:util";
import { ROOT } from "../../../test/repo/scan.js";

const run = promisify(execFile);
const { otherNode }: { otherNode(major: string): Promise<string> } = await import(
  pathToFileURL(join(ROOT, "test", "run", "run.mjs")).href
);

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

async function discardsCode(node: string, role: string): Promise<boolean> {
  const { stdout } = await run(node, ["--trace-deopt", "-e", IDLE_PROGRAM, role]);
  assert.match(stdout, /^idle$/m);
  return /makeOrder.*weak objects/.test(stdout);
}

describe("the flags of servers", { concurrency: true }, () => {
  for (const major of ["20", "22", "24", "26"]) {
    test(`Node ${major}`, async () => {
      const node = await otherNode(major);
      for (const command of ["nodehost", "master"]) {
        const { stderr } = await run(node, [join(ROOT, "deploy", "drumline.cjs"), command, "--help"]);
        assert.equal(stderr, "", `${command} starts without a warning`);
      }
      if (major === "20") return;
      const [host, server] = await Promise.all([discardsCode(node, "host"), discardsCode(node, "server")]);
      assert.deepEqual({ host, server }, { host: false, server: true }, "only a host keeps its optimized code");
    });
  }
});
