/** The heap that the `drumline` command gives its servers (deploy/launcher/young-generation.cjs and start-up.cjs). */
import assert from "node:assert/strict";
import { type StdioOptions, spawn } from "node:child_process";
import { once } from "node:events";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { test } from "node:test";
import { tempDir } from "../../../test/kit/temp.js";
import { ROOT } from "../../../test/repo/scan.js";

const MIB = 2 ** 20;
const COMMAND = join(ROOT, "deploy", "drumline.cjs");
const PROBE = join(await tempDir(), "probe.cjs");
writeFileSync(
  PROBE,
  `const { realHeap } = require(${JSON.stringify(join(ROOT, "dist", "shared", "env", "heap.js"))});
process.on("exit", () => {
  const { heap_size_limit: whole } = require("node:v8").getHeapStatistics();
  console.log(JSON.stringify({ whole, old: realHeap.limitBytes(), pid: process.pid, hasChannel: !!process.send }));
});`,
);

interface Start {
  readonly flags?: readonly string[];
  readonly options?: string;
  readonly stdio?: StdioOptions;
}

async function heapOf(args: readonly string[], { flags = [], options = "", stdio = "pipe" }: Start = {}) {
  const line = [...flags, "--require", PROBE, COMMAND, ...args, "--help"];
  const child = spawn(process.execPath, line, { env: { ...process.env, NODE_OPTIONS: options }, stdio });
  const [output, [code]] = await Promise.all([text(child.stdout ?? assert.fail()), once(child, "exit")]);
  const { pid, ...heap } = JSON.parse(output.trim().split("\n").at(-1) ?? "");
  assert.deepEqual([code, pid], [0, child.pid]);
  return heap as { readonly whole: number; readonly old: number; readonly hasChannel: boolean };
}

const { whole: byDefault } = await heapOf(["status"]);
const limited = await heapOf(["status"], { flags: ["--max-semi-space-size=16"] });

test("a server has semi-spaces of at most 16 MiB, and its budgets count on no more than its old generation", async () => {
  for (const command of ["nodehost", "master", "serve", "dev"]) {
    const { whole, old } = await heapOf(["--json", command]);
    assert.equal(whole, Math.min(byDefault, limited.whole), command);
    assert.ok(old <= limited.old && old >= 0.89 * limited.old, `${command} counts on ${old} of ${limited.old}`);
  }
});

test("the user's own flags stay in force", async () => {
  const flag = "--max-semi-space-size=64";
  for (const start of [{ flags: [flag] }, { options: flag }]) {
    assert.equal((await heapOf(["nodehost"], start)).whole, limited.old + 3 * 64 * MIB);
  }
  assert.equal((await heapOf(["nodehost"], { options: "--max-old-space-size=300" })).old, 300 * MIB);
});

test("a server that needs an inherited file descriptor does not re-execute Node", async () => {
  const { whole, hasChannel } = await heapOf(["nodehost"], { stdio: ["pipe", "pipe", "pipe", "ipc"] });
  assert.deepEqual([whole, hasChannel], [byDefault, true]);
  assert.equal((await heapOf(["nodehost", "--config", "/dev/fd/63"])).whole, byDefault);
});

test("buffers rarely make a server collect a large heap", async () => {
  const probe = join(await tempDir(), "buffers.cjs");
  writeFileSync(
    probe,
    `process.on("exit", () => {
  const live = Array.from({ length: 200 }, () => new Array(1e5).fill(0));
  const profiler = new (require("node:v8").GCProfiler)();
  profiler.start();
  for (let i = 0; i < 1024; i++) live[200 + (i % 100)] = Buffer.allocUnsafeSlow(${MIB});
  console.log(profiler.stop().statistics.filter(({ gcType }) => gcType === "MarkSweepCompact").length);
});`,
  );
  const fullCollections = async (...flags: string[]): Promise<number> => {
    // Without background threads, the count does not depend on the load of the machine.
    const args = [...flags, "--single-threaded-gc", "--require", probe, COMMAND, "nodehost", "--help"];
    return Number((await text(spawn(process.execPath, args).stdout)).trim().split("\n").at(-1));
  };
  const [server, plain] = [
    await fullCollections(),
    await fullCollections("--no-external-memory-accounted-in-global-limit"),
  ];
  assert.ok(2 * server < plain, `${server} full collections, and ${plain} without the flag`);
});

test("a host creates young objects, even after many like them have lived long", async () => {
  const probe = join(await tempDir(), "young.cjs");
  const live = "Array.from({ length: 3e6 }, (_, at) => ({ at }))";
  writeFileSync(probe, `process.on("exit", () => console.log(%InYoungGeneration(${live}.at(-1))));`);
  const args = ["--allow-natives-syntax", "--require", probe, COMMAND, "nodehost", "--help"];
  assert.match(await text(spawn(process.execPath, args).stdout), /true\n$/);
});
