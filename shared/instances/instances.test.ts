/** Starts and restarts of instances in virtual time, and where they keep their data. */
import assert from "node:assert/strict";
import { existsSync, mkdirSync, writeFileSync } from "node:fs";
import { basename, join } from "node:path";
import { test } from "node:test";
import { tempDir } from "../../test/kit/temp.js";
import { silentLogger, type Timers } from "../env/env.js";
import { isOpError, OpError } from "../errors.js";
import type { ChildListener } from "./child.js";
import {
  checkNoDataBeyondInstanceCount,
  highestInstanceWithData,
  instanceCountForCores,
  instanceCountForMachine,
  instanceDirectory,
  instancePort,
} from "./place.js";
import { InstanceSupervisor } from "./supervisor.js";

/** Virtual time, and processes that do what the test says. */
class World {
  nowMs = 0;
  /** The current process of each instance, by its number. */
  readonly running = new Map<number, ChildListener>();
  /** Everything that happened, in order. */
  readonly seen: string[] = [];
  readonly #timers: { readonly dueMs: number; readonly call: () => void }[] = [];
  readonly supervisor: InstanceSupervisor;

  constructor(count: number) {
    const after: Timers["after"] = (delayMs, call) => {
      const timer = { dueMs: this.nowMs + delayMs, call };
      this.#timers.push(timer);
      return { cancel: () => void this.#timers.splice(this.#timers.indexOf(timer), 1) };
    };
    const timers = { after, every: after, soon: (call: () => void) => after(0, call) };
    const env = { now: () => this.nowMs, timers, logger: silentLogger };
    this.supervisor = new InstanceSupervisor({
      count,
      data: "input",
      env,
      startChild: (name, listener) => this.#child(name, listener),
    });
  }

  pass(ms: number): void {
    this.nowMs += ms;
    for (const timer of this.#timers.splice(0)) {
      if (timer.dueMs <= this.nowMs) timer.call();
      else this.#timers.push(timer);
    }
  }

  /** Returns the events since the last call. */
  news(): string[] {
    return this.seen.splice(0);
  }

  /** Simulates the exit of a process; without `code`, by SIGKILL. */
  exit(instance: number, code: number | null = null): void {
    const child = this.running.get(instance);
    this.running.delete(instance);
    child?.exited({ code, signal: code === null ? "SIGKILL" : null });
  }

  fail(instance: number, error: Error): void {
    this.running.get(instance)?.failed(error);
    this.exit(instance, 1);
  }

  #child(
    name: number,
    listener: ChildListener,
  ): ReturnType<ConstructorParameters<typeof InstanceSupervisor>[0]["startChild"]> {
    return {
      send: (message) => {
        if ("notReady" in message) {
          this.seen.push(`${name} waits for ${message.notReady.join(",") || "none"}`);
          return;
        }
        assert.equal(message.start.instance, name);
        assert.equal(this.running.has(name), false, "an instance runs twice");
        this.running.set(name, listener);
        this.seen.push(`start ${name} of ${message.start.count} with ${String(message.start.data)}`);
      },
      release: () => void this.seen.push(`stop ${name}`),
      kill: () => void (this.running.has(name) && this.seen.push(`kill ${name}`)),
    };
  }
}

function starts(news: readonly string[]): string[] {
  return news.filter((line) => line.startsWith("start"));
}

test("all instances start, and each learns which others are not ready", async () => {
  const world = new World(2);
  assert.deepEqual(starts(world.news()), ["start 1 of 2 with input", "start 2 of 2 with input"]);
  world.running.get(1)?.ready(undefined);
  assert.deepEqual(world.news(), ["1 waits for 2", "2 waits for 2"]);
  world.running.get(2)?.ready(undefined);
  assert.deepEqual(world.news(), ["1 waits for none", "2 waits for none"]);
  await world.supervisor.ready;
});

test("a crashed instance is restarted with a backoff that resets after it has stayed ready", () => {
  const world = new World(2);
  for (const child of world.running.values()) child.ready(undefined);
  world.news();
  for (const pauseMs of [1_000, 2_000, 4_000, 8_000, 16_000, 30_000, 30_000]) {
    world.exit(2);
    assert.deepEqual(world.news(), ["1 waits for 2"]);
    world.pass(pauseMs - 1);
    assert.deepEqual(world.news(), []);
    world.pass(1);
    assert.deepEqual(starts(world.news()), ["start 2 of 2 with input"]);
  }
  world.running.get(2)?.ready(undefined);
  world.pass(60_000);
  world.exit(2);
  world.news();
  world.pass(1_000);
  assert.deepEqual(starts(world.news()), ["start 2 of 2 with input"]);
});

test("an instance that cannot start does not disturb the others", () => {
  const world = new World(2);
  world.fail(2, new OpError("DL_ERR_ADDRESS_IN_USE", "127.0.0.1:7510"));
  world.running.get(1)?.ready(undefined);
  world.news();
  world.pass(1_000);
  world.fail(2, new OpError("DL_ERR_ADDRESS_IN_USE", "127.0.0.1:7510"));
  world.pass(2_000);
  assert.deepEqual(starts(world.news()), ["start 2 of 2 with input", "start 2 of 2 with input"]);
  assert.ok(world.running.has(1));
});

test("if every instance fails at the first start, the cause is reported and none is restarted", async () => {
  const world = new World(2);
  world.fail(2, new OpError("DL_ERR_INVALID_CONFIG", "natsCa is missing"));
  world.fail(1, new OpError("DL_ERR_INVALID_CONFIG", "natsCa is missing"));
  const isIt = (error: unknown): boolean => isOpError(error) && error.code === "DL_ERR_INVALID_CONFIG";
  await assert.rejects(world.supervisor.ready, isIt);
  world.news();
  world.pass(60_000);
  assert.deepEqual(world.news(), []);
  assert.equal(await world.supervisor.stop(1_000), true);
});

test("stop asks every instance to exit, waits for them, and restarts none", async () => {
  const world = new World(3);
  for (const child of world.running.values()) child.ready(undefined);
  world.exit(3);
  world.news();
  const stopped = world.supervisor.stop(5_000);
  assert.deepEqual(world.news(), ["stop 1", "stop 2"]);
  world.exit(1, 0);
  world.pass(4_999);
  assert.deepEqual(world.news(), []);
  world.pass(1);
  assert.deepEqual(world.news(), ["kill 2"], "it had its time");
  world.exit(2);
  assert.equal(await stopped, false, "one did not end in order");
});

test("the first instance keeps its directory and ports, and the others get subdirectories and higher ports", async () => {
  assert.deepEqual(
    [1, 2, 3].map((i) => instanceDirectory("data", i)),
    ["data", join("data", "instances", "2"), join("data", "instances", "3")],
  );
  assert.deepEqual(
    [1, 2, 3].map((i) => instancePort(7500, i)),
    [7500, 7510, 7520],
  );
  assert.equal(instancePort(0, 3), 0, "any free port");
  assert.deepEqual([1, 2, 3, 4, 16].map(instanceCountForCores), [1, 2, 2, 3, 15]);
});

test("auto starts no more instances than the memory can hold", () => {
  const counts = [0.2, 1, 4, 256].map((gib) => instanceCountForMachine(64, gib * 2 ** 30));
  assert.deepEqual(counts, [1, 2, 8, 63]);
});

test("fewer instances than hosts with data are refused, with the host to drain", async () => {
  const directory = await tempDir();
  const readHostId = async (place: string): Promise<string | undefined> =>
    existsSync(join(place, "host.json")) ? `host-of-${basename(place)}` : undefined;
  assert.equal(await highestInstanceWithData(directory, 1, readHostId), 1);
  for (const [name, file] of [
    ["2", "host.json"],
    ["4", "host.json"],
    ["5", "LOCK"],
    ["old", "host.json"],
  ] as const) {
    mkdirSync(join(directory, "instances", name), { recursive: true });
    writeFileSync(join(directory, "instances", name, file), "");
  }
  assert.equal(await highestInstanceWithData(directory, 1, readHostId), 4);
  assert.equal(await highestInstanceWithData(directory, 8, readHostId), 8);
  await checkNoDataBeyondInstanceCount(directory, 4, readHostId);
  await assert.rejects(checkNoDataBeyondInstanceCount(directory, 3, readHostId), (error: OpError) => {
    assert.equal(error.code, "DL_ERR_INVALID_CONFIG");
    assert.match(error.message, /instances is 3, but .*instances.4 holds host host-of-4: .*host drain host-of-4/);
    return true;
  });
});

test("an instance that is behind has started, but the others are told that it is not ready", async () => {
  const world = new World(2);
  world.running.get(2)?.behind(true);
  for (const instance of [1, 2]) world.running.get(instance)?.ready(undefined);
  await world.supervisor.ready;
  assert.equal(world.news().at(-2), "1 waits for 2");
  world.running.get(2)?.behind(false);
  assert.deepEqual(world.news(), ["1 waits for none", "2 waits for none"]);
});
