import assert from "node:assert/strict";
import { test } from "node:test";
import { checkLoopbackOnly } from "./exposure.js";

const NAMES: Readonly<Record<string, readonly string[]>> = {
  alias: ["127.0.1.1", "::1"],
  both: ["127.0.0.1", "192.0.2.1"],
  "127.0.0.1.2": ["192.0.2.1"],
};
const check = (address: string): Promise<void> =>
  checkLoopbackOnly(["127.0.0.1:1", undefined, address], "the remedy", async (name) => NAMES[name] ?? []);

test("addresses that only this machine reaches pass, however they are written", async () => {
  const local = ["127.9.0.1:1", "[::1]:1", "[0:0:0:0:0:0:0:1]:1", "::ffff:127.0.0.1", "LOCALHOST:1", "alias:1"];
  for (const address of [...local, "unix:/data/run/master.sock", "unix:/a:1"]) await check(address);
});

test("wildcards, other addresses, and names that do not resolve to loopback alone are refused", async () => {
  for (const address of ["0.0.0.0:1", "[::]:1", "::", "192.0.2.1:1", "both:1", "127.0.0.1.2:1", "unknown:1"]) {
    await assert.rejects(check(address), { code: "DL_ERR_INVALID_CONFIG", message: /the remedy$/ }, address);
  }
});
