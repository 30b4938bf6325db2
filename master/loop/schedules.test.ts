/** Tests when scheduled tasks run, with a wall clock that the test sets: through downtime, failovers and clock steps. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate as turn } from "node:timers/promises";
import { type Env, silentLogger } from "../../shared/env/env.js";
import { applyMasterCommand, type MasterCommand, MasterState } from "../db/index.js";
import type { Master } from "./master.js";
import { ScheduledJobRunner } from "./schedules.js";

process.env["TZ"] = "UTC";
const BACKUP = { expression: "0 3 * * *", directory: "/backups", keep: 1, mastersOnly: false };

/** Shard 0, a clock, and one shard. Times are written as day of January, hour and minute. */
class World {
  readonly state = Object.assign(new MasterState(), { deploymentId: 1 });
  /** When backups and windows began, and what was logged as a warning. */
  readonly seen: string[] = [];
  readonly #polls = new Set<() => void>();
  nowMs = Date.parse("2026-01-01T12:00Z");
  lineage = 0;
  windowEndsMs = 0;
  isShardLed = true;
  isBusy = false;
  hasQuorum = true;
  /** Settles when the backup ends. */
  backup = (): Promise<unknown> => Promise.resolve();

  /** Starts a master process. */
  start(leads = true, balance?: { expression: string; lengthMs: number }) {
    const world = this;
    const note = (what: string): void =>
      void this.seen.push(`${what} ${new Date(this.nowMs).toISOString().slice(8, 16)}`);
    const loop = {
      fence: leads ? 1 : undefined,
      view: () => ({
        db: { ...this.state.view(), shards: new Map([[1, { shardId: 1 }]]) },
        reports: { replicasOf: () => [{ hostId: "h", info: { isLeader: this.isShardLed } }] },
        detector: { hosts: new Map([["h", { fresh: true }]]) },
        masterLineage: this.lineage,
      }),
    };
    const commit = async (command: MasterCommand): Promise<void> => {
      assert.ok(this.hasQuorum, "shard 0 takes no command");
      applyMasterCommand(this.state, command);
    };
    const master = {
      loop,
      store: { view: () => this.state.view(), commit },
      backups: {
        history: this.state.backups,
        get isBusy() {
          return world.isBusy;
        },
      },
      backup: async () => {
        note("backup");
        await this.backup();
        return { failed: 0, directory: "", warnings: [] };
      },
      setBalanceWindow: (untilMs: number) => {
        this.windowEndsMs = untilMs;
        if (untilMs > 0) note("window");
      },
    } as unknown as Master;
    let kill = (): void => {};
    const every = (_ms: number, poll: () => void) => {
      this.#polls.add(poll);
      kill = () => void this.#polls.delete(poll);
      return { cancel: kill };
    };
    const logger = { ...silentLogger, warn: () => note("warning") };
    const env = { wallClockMs: () => this.nowMs, timers: { every }, logger } as unknown as Env;
    new ScheduledJobRunner(env, master, { backup: balance ? undefined : BACKUP, balance, scrub: undefined });
    return { loop, kill, dueAtMs: () => master.backups.schedule?.dueAtMs };
  }

  /** Sets the clock to each time, and lets the masters poll a few times. Resolves to what has happened. */
  async at(...times: string[]): Promise<string[]> {
    for (const time of times) {
      this.nowMs = Date.parse(`2026-01-${time}Z`);
      for (let i = 0; i < 3; i++) {
        for (const poll of this.#polls) poll();
        await turn();
      }
    }
    return this.seen.splice(0);
  }
}

test("the leader makes each backup once, also late, and a failover neither repeats nor drops one", async () => {
  const w = new World();
  const [a, b] = [w.start(), w.start(false)];
  assert.deepEqual(await w.at("01T12:00", "02T02:59", "02T03:00", "02T03:01"), ["backup 02T03:00"]);
  a.loop.fence = undefined;
  b.loop.fence = 2;
  assert.deepEqual(await w.at("02T03:02", "03T07:30"), ["backup 03T07:30"]);
  b.loop.fence = undefined;
  assert.deepEqual(await w.at("04T03:00", "04T03:01"), []);
  assert.deepEqual([a.dueAtMs(), b.dueAtMs()], Array(2).fill(Date.parse("2026-01-04T03:00Z")));
  a.loop.fence = 3;
  assert.deepEqual(await w.at("04T03:02", "04T03:03"), ["backup 04T03:02"]);
});

test("one backup makes up for all that were missed, when the shards are back or the wait is over", async () => {
  const w = new World();
  let master = w.start();
  await w.at("01T12:00");
  const restart = async (time: string): Promise<void> => {
    master.kill();
    await w.at(time);
    w.isShardLed = false;
    master = w.start();
  };
  await restart("05T12:00");
  assert.deepEqual(await w.at("05T12:00", "05T12:01"), []);
  w.isShardLed = true;
  assert.deepEqual(await w.at("05T12:02", "05T12:03"), ["backup 05T12:02"]);
  await restart("05T13:00");
  assert.deepEqual(await w.at("05T13:00", "05T14:00"), []);
  await restart("06T12:00");
  assert.deepEqual(await w.at("06T12:09", "06T12:10", "06T12:11"), ["backup 06T12:10"]);
  await restart("07T12:00");
  w.lineage = 1;
  assert.deepEqual(await w.at("07T13:00"), [], "rebuilt masters wait for their confirmation");
  w.state.confirmedLineage = 1;
  assert.deepEqual(await w.at("07T13:01"), ["backup 07T13:01"]);
});

test("a backup whose master dies is started once more; one that fails is not repeated", async () => {
  const w = new World();
  let master = w.start();
  w.backup = () => new Promise(() => {});
  const begun = await w.at("01T12:00", "02T03:00");
  for (const time of ["02T03:01", "02T03:02", "02T03:03"]) {
    master.kill();
    master = w.start();
    begun.push(...(await w.at(time)));
  }
  assert.deepEqual(begun, ["backup 02T03:00", "backup 02T03:01"]);
  w.backup = () => Promise.reject(new Error("disk full"));
  assert.deepEqual(await w.at("03T03:00", "03T03:01"), ["backup 03T03:00"]);
});

test("a backup waits for another one, and is not repeated because shard 0 missed its end", async () => {
  const w = new World();
  w.start();
  w.isBusy = true;
  assert.deepEqual(await w.at("01T12:00", "02T03:00"), []);
  w.isBusy = false;
  w.backup = async () => Object.assign(w, { hasQuorum: false });
  assert.deepEqual([...new Set(await w.at("02T03:05"))], ["backup 02T03:05", "warning 02T03:05"]);
  w.hasQuorum = true;
  assert.deepEqual([await w.at("02T03:06"), w.state.backups.schedule.isBegun], [[], false]);
});

test("backups continue after a clock that was far ahead is corrected", async () => {
  const w = new World();
  w.start();
  assert.deepEqual(await w.at("01T12:00", "25T12:00"), ["backup 25T12:00"]);
  assert.deepEqual(await w.at("01T13:00", "02T03:00"), ["backup 02T03:00"]);
});

test("a master that starts inside a window for balancing balances until that window ends", () => {
  const w = new World();
  const endOf = (expression: string, hours: number): string => {
    w.start(true, { expression, lengthMs: hours * 3_600_000 });
    return new Date(w.windowEndsMs).toISOString().slice(0, 16);
  };
  assert.equal(endOf("0 3 * * *", 10), "2026-01-01T13:00");
  assert.equal(endOf("0 3 * * *", 8), "1970-01-01T00:00");
  assert.equal(endOf("30 7-11 * * *", 6), "2026-01-01T17:30", "the last of several windows counts");
});

test("a window for balancing opens up to an hour late; a later one is only logged", async () => {
  const w = new World();
  w.start(true, { expression: "0 3 * * *", lengthMs: 1 });
  const seen = await w.at("02T03:00", "03T03:59", "04T04:01", "01T12:00", "02T03:00");
  assert.deepEqual(seen, ["window 02T03:00", "window 03T03:59", "warning 04T04:01", "window 02T03:00"]);
});
