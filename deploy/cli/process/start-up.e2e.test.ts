/** Every way to start a server gives it the V8 flags of its role, and a host its share of the memory. */
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { readdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { tempDir } from "../../../test/kit/temp.js";
import { eventually } from "../../../test/kit/wait.js";
import { ROOT } from "../../../test/repo/scan.js";
import { DrumlineProcess } from "../local/drumline-process.js";

const COMMAND = join(ROOT, "deploy", "drumline.cjs");
const FREE_BYTES = 2 ** 20;

/** Each process that has called `startUp` writes a file with what it got. */
const PROBE = `
const { writeFileSync } = require("node:fs");
require("node:os").freemem = () => ${FREE_BYTES};
const launcher = require(${JSON.stringify(join(ROOT, "deploy", "launcher", "start-up.cjs"))});
const { startUp } = launcher;
launcher.startUp = (role) => {
  startUp(role);
  const { availableMemoryBytes } = require(${JSON.stringify(join(ROOT, "dist", "shared", "env", "heap.js"))});
  writeFileSync(__dirname + "/" + process.pid + ".seen", role + " " + availableMemoryBytes() / ${FREE_BYTES});
};`;

/** Using `process.stdin` makes a pipe non-blocking, for every process that reads from it. */
const FORBID_STDIN = `Object.defineProperty(process, "stdin", { get: () => process.exit(99) });`;

/** Resolves to the process, and a function that lists the role and the memory share of it and its descendants. */
async function start(t: TestContext, program: string, words: string, probe = PROBE) {
  const cwd = await tempDir();
  writeFileSync(join(cwd, "probe.cjs"), probe);
  const env = { NODE_OPTIONS: `--require ${JSON.stringify(join(cwd, "probe.cjs"))}` };
  const args = [program, ...words.split(" "), "--json"];
  const child = new DrumlineProcess({ name: "server", args, cwd, env, logPath: join(cwd, "log") });
  t.after(() => child.kill());
  const files = (): string[] => readdirSync(cwd).filter((name) => name.endsWith(".seen"));
  return { child, seen: () => files().map((name) => readFileSync(join(cwd, name), "utf8")) };
}

test("a server does not open standard input, which it may share with a shell", async (t) => {
  const { child } = await start(t, COMMAND, "broker --port 0", FORBID_STDIN);
  await child.ready();
  await child.stop();
});

test("kv reads a value from standard input without making it non-blocking", () => {
  const program = `${FORBID_STDIN}
    const { readValueArgument } = require(${JSON.stringify(join(ROOT, "dist", "deploy", "cli", "admin", "kv.js"))});
    process.stdout.write(readValueArgument({ verb: "put", file: "-" }));`;
  assert.equal(execFileSync(process.execPath, ["-e", program], { input: "hello", encoding: "utf8" }), "hello");
});

test("hosts under --instances get the flags of a host, and divide the memory", async (t) => {
  const words = "nodehost --data data --ports 0 --deployment-id 7 --nats nats://127.0.0.1:1 --instances 2";
  const { child, seen } = await start(t, COMMAND, words);
  await child.ready();
  await eventually("both instances", () => seen().filter(Boolean).length === 3);
  assert.deepEqual(seen().sort(), ["host 0.5", "host 0.5", "host 1"]);
  await child.stop();
});

test("the servers of dev get the flags of their roles", async (t) => {
  const program = join(ROOT, "dist", "deploy", "cli", "dev-program.js");
  for (const [command, role] of Object.entries({ nodehost: "host", master: "server" })) {
    const { child, seen } = await start(t, program, `${command} --help`);
    await child.exited;
    assert.deepEqual(seen(), [`${role} 1`]);
  }
});

test("serve gets the flags of a host, and logs its shutdown", async (t) => {
  const { child, seen } = await start(t, COMMAND, "serve --data data --ports 0");
  await child.ready();
  assert.deepEqual(seen(), ["host 1"]);
  assert.equal(await child.stop(60_000), true);
  assert.match(readFileSync(child.logPath, "utf8"), /"signal":"SIGTERM","msg":"shutting down".*"msg":"stopped"/s);
});
