/** Tests the ports, the directory and the terminal of `drumline dev`, without its processes. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { readdirSync, writeFileSync } from "node:fs";
import { type AddressInfo, createServer } from "node:net";
import { join } from "node:path";
import { test } from "node:test";
import { tempDir } from "../../../test/kit/temp.js";
import { openDevDataDirectory } from "./dev-data.js";
import { claimDefaultPorts, claimGivenPorts, parsePortsFlag } from "./dev-ports.js";
import { showHostLine } from "./host-output.js";

test("ports are the first block that is free and not reserved; given ones are never replaced", async (t) => {
  // No other test uses this range.
  const [first = 0] = (await claimDefaultPorts(9_200)).hosts;
  assert.equal((first - 9_200) % 40, 0);
  await assert.rejects(claimGivenPorts(first), { code: "DL_ERR_ADDRESS_IN_USE" });
  const next = await claimDefaultPorts(first);
  const [base = 0] = next.hosts;
  assert.ok(base > first && (base - first) % 40 === 0);
  const at = (...offsets: number[]): number[] => offsets.map((offset) => base + offset);
  assert.deepEqual(next, { masters: at(30), hosts: at(0, 10, 20), objects: at(3, 13, 23) });

  const server = createServer().listen(0, "127.0.0.1");
  t.after(() => server.close());
  await once(server, "listening");
  await assert.rejects(claimGivenPorts((server.address() as AddressInfo).port - 13), { code: "DL_ERR_ADDRESS_IN_USE" });
  assert.deepEqual(["0", "65502"].map(parsePortsFlag), [0, 65_502]);
  for (const text of ["", "65503", "-1", "7e3", "80.5"]) assert.throws(() => parsePortsFlag(text), /--ports is/);
});

test("a directory keeps its deployment, and is refused while it is used or if it belongs to others", async () => {
  const directory = join(await tempDir(), "new", "my dätä");
  const first = await openDevDataDirectory(directory, "shop");
  await assert.rejects(openDevDataDirectory(directory, "shop"), { code: "DL_ERR_DIRECTORY_LOCKED" });
  await first.lock.release();
  await assert.rejects(openDevDataDirectory(directory, "store"), /add export const app = "shop"/);
  const second = await openDevDataDirectory(directory, "shop");
  await second.lock.release();
  assert.equal(second.deploymentId, first.deploymentId);
  writeFileSync(join(directory, "dev.json"), "{");
  await assert.rejects(openDevDataDirectory(directory, "shop"), /dev\.json is not readable/);

  const project = await tempDir();
  writeFileSync(join(project, "drumline.yaml"), "");
  await assert.rejects(openDevDataDirectory(project, "shop"), /has other files/);
  await assert.rejects(openDevDataDirectory(join(project, "drumline.yaml"), "shop"), { name: "OpError" });
  assert.deepEqual(readdirSync(project), ["drumline.yaml"]);
});

test("the terminal gets the application's lines and errors, but not the host's routine log lines", () => {
  const shown = (stream: "stdout" | "stderr", value: string | object, json = false): string[] => {
    const lines: string[] = [];
    const [line, note] = [(text: string) => lines.push(`out ${text}`), (text: string) => lines.push(`err ${text}`)];
    const text = typeof value === "string" ? value : JSON.stringify(value);
    showHostLine({ json, line, note, paint: (_, plain) => plain }, { name: "h", stream, text });
    return lines;
  };
  assert.deepEqual(shown("stdout", "{ a: 1 }"), ["out h | { a: 1 }"]);
  assert.deepEqual(shown("stdout", "hello", true), ["err h | hello"]);
  assert.deepEqual(shown("stderr", { level: 30, msg: "its own" }), ['err h | {"level":30,"msg":"its own"}']);
  assert.deepEqual(shown("stdout", { event: "ready", kind: "nodehost" }), []);
  assert.deepEqual(shown("stderr", { level: "warn", time: "", msg: "a peer is away" }), []);
  const own = `    at run (${new URL("../../../nodehost/objects/commands/app-invoker.js", import.meta.url)}:1:1)`;
  const stack = `Error: \u001b[2J\n    at pay (/shop/app.ts:3:9)\n${own}\n    at x (node:internal/timers:1:1)`;
  assert.deepEqual(shown("stderr", { level: "error", time: "", msg: "failed", key: "a\nb", err: { stack } }), [
    'err h | failed (key="a\\nb")',
    "err h |   Error: \\u001b[2J",
    "err h |       at pay (/shop/app.ts:3:9)",
  ]);
});
