/**
 * `drumline demo` as a user starts it: its report, its exit code, and that no child process outlives it, however it
 * ends.
 */
import assert from "node:assert/strict";
import { type ChildProcess, spawn } from "node:child_process";
import { existsSync, readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import type { Deadline } from "../../deploy/cli/local/deadline.js";
import { childEnvironment } from "../../deploy/cli/local/drumline-process.js";
import type { MasterDashboardAddress } from "../../master/dashboard/index.js";
import { limitOf, MAIN, tempDir } from "../kit/end-to-end.js";

const PROCESSES = 1 + 3 + 5;

class Demo {
  readonly child: ChildProcess;
  readonly exited: Promise<number | null>;
  readonly #dir: () => string;
  stdout = "";
  stderr = "";

  /** With `temp` the demo creates its own directory in there. */
  constructor(t: TestContext, dir: string, args: readonly string[], { temp = "" } = {}) {
    this.#dir = temp === "" ? () => dir : () => join(temp, demoDirectories(temp)[0] ?? "none");
    const keep = temp === "" ? ["--keep", dir] : [];
    this.child = spawn(process.execPath, [MAIN, "demo", ...keep, ...args], {
      stdio: ["ignore", "pipe", "pipe"],
      env: { ...childEnvironment(), ...(temp === "" ? {} : { TMPDIR: temp }) },
    });
    this.child.stdout?.setEncoding("utf8").on("data", (text: string) => {
      this.stdout += text;
    });
    this.child.stderr?.setEncoding("utf8").on("data", (text: string) => {
      this.stderr += text;
    });
    this.exited = new Promise((resolve) => this.child.once("close", (code) => resolve(code)));
    t.after(async () => {
      this.child.kill("SIGKILL");
      await this.exited;
    });
  }

  /** Process ids of all children started so far, from their logs. */
  childPids(): number[] {
    const logs = join(this.#dir(), "logs");
    if (!existsSync(logs)) return [];
    return readdirSync(logs).flatMap((name) => {
      const found = /"event":"spawned".*"pid":(\d+)/.exec(readFileSync(join(logs, name), "utf8"));
      return found === null ? [] : [Number(found[1])];
    });
  }

  /** Waits until none of the started children is running. */
  async awaitNoneLeft(limit: Deadline): Promise<void> {
    const pids = this.childPids();
    assert.ok(pids.length > 0, "no child was ever started");
    await limit.until(`all of ${pids.join(", ")} are gone`, () => !pids.some(isAlive));
  }
}

const demoDirectories = (temp: string): string[] => readdirSync(temp).filter((name) => name.includes("demo"));

function isAlive(pid: number): boolean {
  try {
    process.kill(pid, 0);
    return true;
  } catch {
    return false;
  }
}

test("demo --once --json: killed host and master leader, hanging host, all repaired, no acknowledged write lost", async (t) => {
  const dir = await tempDir();
  const demo = new Demo(t, dir, ["--once", "--json", "--hosts", "5", "--shards", "16"]);
  const limit = limitOf(t);
  const code = await limit.until("the demo ends", () => (demo.child.exitCode === null ? undefined : demo.exited));
  assert.equal(code, 0, demo.stderr);
  const lines = demo.stdout.trimEnd().split("\n");
  const report = new Map<string, unknown>(Object.entries(JSON.parse(lines.at(-1) ?? "")));
  const expected = { hosts: 5, shards: 16, lostWrites: 0, doubleWrites: 0, shardsAtStrength: 16, replicasEqual: true };
  for (const [key, value] of Object.entries(expected)) assert.equal(report.get(key), value, key);
  assert.equal(report.get("unknownWrites"), 0);
  assert.deepEqual(report.get("killed"), ["host", "master"]);
  const measured = ["detectedMs", "repairedMs", "masterFailoverMs", "maxWriteGapMs", "electionTimeoutMs", "cleanedMs"];
  for (const key of [...measured, "hangRepairedMs", "hangWriteGapMs", "ackedWrites"]) {
    const value = report.get(key);
    assert.ok(typeof value === "number" && value >= 0, `${key} is ${String(value)}\n${demo.stderr}`);
  }
  assert.ok(Number(report.get("ackedWrites")) > 1_000);
  assert.ok(Number(report.get("operationsAtFailover")) > 0);
  assert.equal(report.get("operationsContinued"), report.get("operationsAtFailover"), demo.stderr);
  await demo.awaitNoneLeft(limit);
  t.diagnostic(lines.at(-1) ?? "");
});

test("SIGKILL of the demo leaves no child, not even one that is still starting", async (t) => {
  const limit = limitOf(t);
  for (const [name, count] of [
    ["early", 3],
    ["late", PROCESSES],
  ] as const) {
    const demo = new Demo(t, join(await tempDir(), name), []);
    await limit.until(`${count} processes are started`, () => demo.childPids().length >= count, { everyMs: 5 });
    demo.child.kill("SIGKILL");
    await demo.exited;
    await demo.awaitNoneLeft(limit);
  }
});

test("the demo names the dashboard of a following master; an open page survives the loss of it", async (t) => {
  const limit = limitOf(t);
  const demo = new Demo(t, join(await tempDir(), "watched"), []);
  const address = await limit.until(
    "a dashboard is named",
    () => /http:\/\/(127\.0\.0\.1:\d+)\//.exec(demo.stdout)?.[1],
  );
  const { head } = await limit.until("the masters answer", async () => {
    const response = await fetch(`http://${address}/api/overview`);
    return response.ok ? ((await response.json()) as { readonly head: Head }) : undefined;
  });
  const pages = (await (await fetch(`http://${address}/api/masters`)).json()) as readonly MasterDashboardAddress[];
  const leader = head.masters.find((master) => master.isLeader);
  assert.notEqual(pages.find((page) => page.raftAddress === leader?.raftAddress)?.origin, `http://${address}`);
  for (const { origin } of pages) assert.equal((await fetch(`${origin}/livez`)).status, 200, origin);
  assert.equal(pages.length, 3);
});

interface Head {
  readonly masters: readonly { readonly raftAddress: string; readonly isLeader: boolean }[];
}

test("Ctrl-C, which npm forwards a second time, stops all children gracefully and leaves no directory", async (t) => {
  const limit = limitOf(t);
  const temp = await tempDir();
  const demo = new Demo(t, "", [], { temp });
  await limit.until("all processes are started", () => demo.childPids().length >= PROCESSES);
  const pids = demo.childPids();
  demo.child.kill("SIGINT");
  await limit.until("it begins to stop", () => !pids.every(isAlive), { everyMs: 2 });
  demo.child.kill("SIGINT");
  assert.equal(await demo.exited, 130, demo.stderr);
  assert.ok(pids.every((pid) => !isAlive(pid)));
  assert.deepEqual(demoDirectories(temp), []);
  assert.match(demo.stdout, /stopping all processes/);
});

test("a demo whose output is closed exits, and leaves no process and no directory", async (t) => {
  const limit = limitOf(t);
  const temp = await tempDir();
  const demo = new Demo(t, "", [], { temp });
  await limit.until("all processes are started", () => demo.childPids().length >= PROCESSES);
  const pids = demo.childPids();
  demo.child.stdout?.destroy();
  await demo.exited;
  await limit.until("no process is left", () => !pids.some(isAlive));
  assert.deepEqual(demoDirectories(temp), []);
});
