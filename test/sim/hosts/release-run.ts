/**
 * One seeded sequence of releases on three simulated hosts, with commands before, during and after each. Most releases
 * roll from host to host, so old and new code run together. Each run also splits a shard, and restores a backup under
 * another release, and under one that renames a field by mistake. Odd seeds keep their objects on disk.
 *
 * Invariants, besides those of release-checks.ts and release-tickets.ts:
 * - A build with the same behaviour, such as a minified one, never makes `find` wait or the feed deliver again.
 * - While old and new code run together and no leader changes, the scans of indexes come to an end.
 * - An import of the export gives the same answers in a new keyspace.
 * - A reader of the feed never has to start again, and one that only waits learns of a release.
 */

import assert from "node:assert/strict";
import { isDeepStrictEqual } from "node:util";
import { feedFormatOf } from "../../../nodehost/objects/feed/feed-formats.js";
import { typeAndIndexVersionsOf } from "../../../nodehost/objects/releases/declarations.js";
import { encodeValue, type ObjectAnswer, type ObjectCall, type ObjectDefinition } from "../../../nodehost/objects.js";
import { TestObjects } from "../../../nodehost/testkit/test-objects.js";
import { type FeedKeyspaceAccess, FeedReader } from "../../../shared/client/objects/feed-reader.js";
import { exportShards } from "../../../shared/client/objects/transfer.js";
import { pause, type Random } from "../../../shared/env/env.js";
import { hasErrorReason, isOpError } from "../../../shared/errors.js";
import { type FindRequest, findAcrossShards, type RetrySchedule } from "../../../shared/objects/find.js";
import { unwrapAnswer } from "../../../shared/objects/handle.js";
import { createShardOperationCaller } from "../../../shared/objects/operations.js";
import { canRetryOnAnotherHost } from "../../../shared/retries/retry.js";
import { FEATURE_LEVEL_MAX } from "../../../shared/types/features.js";
import { all } from "../../kit/data-model.js";
import { Mirror } from "../../kit/mirror.js";
import { replicaIdOf } from "./object-faults.js";
import { type Failure, KEYS, ReleaseChecks, type Subject } from "./release-checks.js";
import {
  CHANGES,
  type Change,
  definitionOf,
  type Edit,
  FIRST_RELEASE,
  nextRelease,
  pick,
  type Release,
  ReleaseModel,
  TYPE,
} from "./release-model.js";
import { TICKET, TICKET_KEYS, TicketLedger, type TicketView, ticketOf } from "./release-tickets.js";
import { type Backup, backUp, restoreShards } from "./sim-backups.js";
import { LATE_MS, SimObjects } from "./sim-objects.js";
import { mayRepeat, type Range, shardIn } from "./sim-registry.js";
import { SimSplits } from "./sim-splits.js";

const HOSTS = [0, 1, 2];
const RELEASES = 8;
const OPS = ["set", "set", "set", "raise", "raise", "drop", "reset", "note", "note", "remove"] as const;
const NAMES = ["ann", "Ann", "Bo", "Cy"];
/** Migrations and rollbacks meet everything else, so they are drawn more often. */
const DRAWN: readonly Change[] = [...CHANGES, "migrate", "migrate", "roll back", "roll back", "add a field"];
/** Longer than a shard waits for a replica with old code that has crashed. */
const WAIT_MS = 10_000;

export interface ReleaseRunResult {
  readonly problem: unknown;
  readonly log: readonly string[];
  readonly changes: readonly Change[];
  readonly failures: readonly Failure[];
}

export async function releaseRun(seed: number): Promise<ReleaseRunResult> {
  const running = HOSTS.map(() => FIRST_RELEASE);
  const splits = new SimSplits();
  const objects = await SimObjects.open(seed, ({ number }) => moduleOf(running[number] ?? FIRST_RELEASE), {
    storage: seed % 2 === 1 ? "disk" : "memory",
    keyspace: splits.attach,
  });
  const run = new Run(objects, splits, running);
  const problem = await run.run().catch((error: unknown) => error);
  const fatal = objects.cluster.machines.flatMap(({ fatal }) => fatal);
  return { problem: fatal[0] ?? problem, log: run.log, changes: run.changes, failures: run.failures };
}

function moduleOf(release: Release): ObjectDefinition[] {
  return [definitionOf(release), ticketOf(release)];
}

class Run {
  readonly log: string[] = [];
  readonly changes: Change[] = [];
  readonly failures: Failure[] = [];
  readonly #objects: SimObjects;
  readonly #splits: SimSplits;
  readonly #random: Random;
  /** The release with which each host starts. */
  readonly #running: Release[];
  /** The releases that may answer, the latest one last. */
  #releases = [FIRST_RELEASE];
  readonly #history = [FIRST_RELEASE];
  readonly #model = new ReleaseModel();
  readonly #tickets = new TicketLedger();
  /** The readers that start a loop for each check. */
  readonly #readers = [false, true].map((asRecords) => ({ asRecords, mirror: new Mirror(), cursors: [] as string[] }));
  /** The mirror of a reader that stays in one loop. */
  readonly #live = new Mirror();
  readonly #closed = new AbortController();
  readonly #operate = createShardOperationCaller((call) => this.#send(call));

  constructor(objects: SimObjects, splits: SimSplits, running: Release[]) {
    this.#objects = objects;
    this.#splits = splits;
    this.#running = running;
    this.#random = objects.cluster.world.random;
  }

  get #shardIds(): number[] {
    return this.#splits.registry.ranges.map(({ shardId }) => shardId);
  }

  async run(): Promise<void> {
    const objects = this.#objects;
    const { world } = objects.cluster;
    await world.when("the feature level", () => objects.machines().every(({ level }) => level === FEATURE_LEVEL_MAX));
    for (const shardId of this.#shardIds) await world.until(this.#operate(shardId, "changeLog", true));
    const following = this.#follow();
    const [splitAt, restoreAt] = [this.#random.int(RELEASES), this.#random.int(RELEASES)];
    try {
      await world.until(this.#edit(20));
      for (let at = 0; at < RELEASES; at++) {
        await world.until(Promise.race([this.#release(at === splitAt), following]), 600_000);
        await this.#checkImport();
        if (at === restoreAt) await this.#checkRestore();
      }
    } finally {
      this.#closed.abort();
    }
    await objects.settle();
    this.#splits.check();
    await objects.cluster.close();
  }

  async #release(splits: boolean): Promise<void> {
    const old = this.#releases[0] ?? FIRST_RELEASE;
    const change = pick(this.#random, DRAWN);
    const release = nextRelease(change, old, this.#history, this.#random);
    this.#history[release.id] = release;
    this.changes.push(change);
    this.#note(`${change}: ${JSON.stringify(release)}`);
    this.#releases = [old, release];
    const formats = this.#feedFormats();
    const first = this.#random.int(HOSTS.length);
    const order = HOSTS.map((at) => (first + at) % HOSTS.length);
    const groups = this.#random.int(4) === 0 ? [order] : order.map((number) => [number]);
    const splitAt = splits ? this.#random.int(groups.length) : -1;
    for (const [at, group] of groups.entries()) {
      if (at === splitAt) await Promise.all([this.#split(), this.#edit(3)]);
      await Promise.all([this.#restart(group, release), this.#edit(group.length === 1 ? 2 : 0)]);
      if (at === groups.length - 1) break;
      await this.#moveLeader();
      await this.#edit(3);
      await this.#check(change !== "minify");
      await this.#checkScansEnd();
    }
    // Until a replica hears of the last restart, it takes the release to be still rolling.
    while (!this.#agreesOnVersions()) await this.#objects.pause(10);
    this.#note("all hosts have the release");
    this.#releases = [release];
    await this.#check(change !== "minify");
    await this.#objects.pause(1_500);
    this.#checks().mirror(this.#live);
    this.#tickets.mirror(this.#live);
    if (change === "minify") assert.deepEqual(this.#feedFormats(), formats, "the feed delivers nothing again");
    await this.#edit(this.#random.int(12));
    await this.#check(false);
  }

  /** The format of each key's type, on the replica that has applied the most. */
  #feedFormats(): number[] {
    return KEYS.flatMap((key) => {
      const machines = this.#objects.machines([shardIn(this.#splits.registry.ranges, key)]);
      const latest = machines.reduce((a, b) => (a.index >= b.index ? a : b));
      return [TYPE, TICKET].map((type) => feedFormatOf(latest, type));
    });
  }

  async #split(): Promise<void> {
    this.#note("split");
    await this.#splits.splitAt(pick(this.#random, KEYS));
    // The stand-in for the masters does not resume the creation of a replica on a host that restarts.
    while (this.#objects.machines(this.#shardIds).length < HOSTS.length * this.#shardIds.length)
      await this.#objects.pause(50);
  }

  async #restart(numbers: readonly number[], release: Release): Promise<void> {
    const crashes = numbers.length > 1 || this.#random.int(4) === 0;
    this.#note(`${crashes ? "crash" : "stop"} ${numbers}`);
    for (const number of numbers) {
      if (crashes) this.#objects.cluster.crash(number);
      else await this.#objects.stop(number);
      this.#running[number] = release;
    }
    for (const number of numbers) await this.#objects.reopen(number);
  }

  async #moveLeader(): Promise<void> {
    const shardId = pick(this.#random, this.#shardIds);
    const number = this.#objects.cluster.leaderNow(shardId);
    if (number === -1) return;
    this.#objects.cluster.host(number).requestLeaderTransfer(shardId, replicaIdOf(shardId, pick(this.#random, HOSTS)));
    await this.#objects.pause(this.#random.int(100));
  }

  #agreesOnVersions(): boolean {
    const announced = this.#objects.machines(this.#shardIds).flatMap(({ announced }) => [...announced.values()]);
    const own = typeAndIndexVersionsOf(this.#objects.machines()[0]?.definitions ?? new Map());
    return announced.every(({ versions }) => isDeepStrictEqual(versions, own));
  }

  async #edit(count: number): Promise<void> {
    for (let left = count; left > 0; left--) {
      const random = this.#random;
      const key = pick(random, KEYS);
      const edit: Edit = {
        op: pick(random, OPS),
        amount: random.int(9),
        name: pick(random, NAMES),
        field: random.int(9),
      };
      try {
        const id = Number(unwrapAnswer(await this.#command(this.#objects.callOf(key, "edit", [edit]))));
        const release = this.#releases.find((one) => one.id === id) ?? assert.fail(`release ${id} still runs`);
        this.#note(`release ${id} runs ${key} ${JSON.stringify(edit)}`);
        assert.ok(!this.#model.isTooNew(key, release), `release ${id} has changed the newer ${key}`);
        this.#model.apply(key, release, edit);
      } catch (error) {
        const isRefused = this.#releases.some((release) => this.#model.isTooNew(key, release));
        if (!isRefused || !isOpError(error) || error.code !== "DL_ERR_INVALID_OPERATION") throw error;
        this.failures.push("a command of a refused object");
      }
      if (random.int(2) === 0) await this.#editTicket(pick(random, TICKET_KEYS), random.int(4) === 0 ? "end" : "add");
    }
  }

  async #editTicket(key: string, name: "add" | "end"): Promise<void> {
    try {
      await this.#command({ ...this.#objects.callOf(key, name, []), type: TICKET });
      this.#note(`${name} ${key}`);
      this.#tickets.onCommand(key, name);
    } catch (error) {
      this.#checkIsRolledBack(error, "DL_ERR_INVALID_OPERATION");
    }
  }

  /** Rethrows the error, unless it has this code and a host may run an older version than a ticket has. */
  #checkIsRolledBack(error: unknown, code: string): void {
    const highest = Math.max(...this.#history.map(({ version }) => version));
    if (Object(error).code !== code || this.#releases.every(({ version }) => version === highest)) throw error;
  }

  /** Reads the tickets in a random order of readers, so that each of them is sometimes the first to meet a value. */
  async #checkTickets(rounds: RetrySchedule): Promise<void> {
    const subject = subjectOf((call) => this.#send(call), this.#splits.registry.ranges, rounds, TICKET);
    const find = async () => this.#tickets.find(await subject.find("all"));
    const isRolling = this.#releases.length > 1;
    this.#tickets.forgetAnswers();
    if (!isRolling && this.#random.int(2) === 0) await find();
    for (const key of TICKET_KEYS) {
      const view = await subject.view(key).catch((error: unknown) => this.#checkIsRolledBack(error, "DL_ERR_VERSION"));
      const release = this.#releases.find(({ id }) => id === Object(view).id);
      if (release !== undefined) this.#tickets.query(key, view as TicketView, release);
    }
    if (isRolling) this.#tickets.forgetAnswers();
    else await find();
  }

  /** A split shard forwards calls. If it leaves the outcome unknown, a late delivery may still run under newer code. */
  async #command(call: ObjectCall): Promise<ObjectAnswer> {
    try {
      return await this.#objects.send(call, this.#random.int(HOSTS.length));
    } catch (error) {
      if (!isOpError(error) || error.outcome !== "unknown") throw error;
      await this.#objects.pause(2 * LATE_MS);
      return await this.#objects.send({ ...call, shardId: shardIn(this.#splits.registry.ranges, call.key) });
    }
  }

  #checks(releases = this.#releases): ReleaseChecks {
    return new ReleaseChecks(this.#model, releases, (failure) => this.failures.push(failure));
  }

  async #check(mayWait: boolean): Promise<void> {
    const checks = this.#checks();
    const objects = this.#objects;
    const waitMs = !mayWait ? 0 : this.#releases.length > 1 ? WAIT_MS / 10 : WAIT_MS;
    async function* rounds(): AsyncIterable<void> {
      for (let ms = 0; ms < waitMs; ms += 100) yield await objects.pause(100);
    }
    await checks.calls(subjectOf((call) => this.#send(call), this.#splits.registry.ranges, rounds));
    await this.#checkTickets(rounds);
    checks.export(await all(exportShards(this.#operate, this.#shardIds, TYPE)));
    for (const { asRecords, mirror, cursors } of this.#readers) {
      const reader = new FeedReader(this.#feedAccess(), { after: cursors.at(-1) }, asRecords);
      cursors.push(...(await mirror.catchUp(reader.batches())));
      if (asRecords) checks.archive(mirror);
      else for (const one of [checks, this.#tickets]) one.mirror(mirror);
    }
    this.#tickets.export(await all(exportShards(this.#operate, this.#shardIds, TICKET)));
  }

  async #checkScansEnd(): Promise<void> {
    const observe = () =>
      this.#shardIds.map((shardId) => ({
        leader: this.#objects.cluster.leaderNow(shardId),
        scans: this.#objects.machines([shardId]).map(({ data }) => data.indexSets.all.get(TYPE)?.scan),
      }));
    await this.#objects.pause(300);
    const before = observe();
    await this.#objects.pause(1_200);
    for (const [at, now] of observe().entries()) {
      const grown = Math.max(...now.scans.map((scan = 0, i) => scan - (before[at]?.scans[i] ?? 0)));
      // The runner may change once more, when the leader stops waiting for a replica that a split has replaced.
      assert.ok(now.leader !== before[at]?.leader || grown <= 1, "old and new code scan in turn");
    }
  }

  async #checkImport(): Promise<void> {
    const [release = FIRST_RELEASE] = this.#releases;
    if (KEYS.some((key) => this.#model.isTooNew(key, release))) return;
    const records = await this.#objects.cluster.world.until(all(exportShards(this.#operate, this.#shardIds, TYPE)));
    this.#note("import");
    const copy = new TestObjects([definitionOf(release)]);
    await copy.import(records);
    await this.#checks().calls({
      view: (key) => Object(copy.object(TYPE, key)).view(),
      find: (index) => all(copy.find(TYPE, index)),
    });
  }

  async #checkRestore(): Promise<void> {
    const { registry } = this.#splits;
    let backup: Backup | undefined;
    while (backup === undefined) backup = await this.#objects.cluster.world.until(backUp(this.#objects, registry));
    const release = pick(this.#random, this.#history);
    this.#note(`restore under release ${release.id}`);
    const [current = FIRST_RELEASE] = this.#releases;
    for (const one of [release, { ...current, label: 99 }]) {
      const { copy, ranges } = await restoreShards(backup, () => moduleOf(one));
      const subject = subjectOf(
        (call) => copy.replica(call.shardId).calls.call(call, {}),
        ranges,
        () => [],
      );
      const checks = this.#checks([one]);
      await copy.world.until(one === release ? checks.calls(subject) : checks.renamed(subject));
    }
  }

  async #follow(): Promise<never> {
    for await (const { changes } of new FeedReader(this.#feedAccess(), {}, false).batches()) this.#live.apply(changes);
    return await new Promise(() => {});
  }

  #feedAccess(): FeedKeyspaceAccess {
    const { registry } = this.#splits;
    const { world, env } = this.#objects.cluster;
    return {
      route: { call: (call) => this.#send(call), watch: (...args) => registry.watch(...args) },
      async successors(_, error) {
        if (!hasErrorReason(error, "wasSplit")) throw error;
        return [];
      },
      closed: this.#closed.signal,
      shards: async () => registry.ranges,
      now: () => world.wallClockMs,
      sleep: (ms, signal) => pause(env.timers, ms, signal),
    };
  }

  /** Sends a read as a client does, but begins with any host. It fails only if no host may still answer. */
  async #send(call: ObjectCall): Promise<ObjectAnswer> {
    const { world } = this.#objects.cluster;
    for (const endMs = world.nowMs + 2 * WAIT_MS; ; await this.#objects.pause(20)) {
      const errors: unknown[] = [];
      for (let at = this.#random.int(HOSTS.length); errors.length < HOSTS.length; at++) {
        try {
          return await this.#objects.attempt(at % HOSTS.length, call);
        } catch (error) {
          if (!isOpError(error) || (error.outcome === "rejected" && !canRetryOnAnotherHost(error))) throw error;
          errors.push(error);
        }
      }
      if (!errors.some(mayRepeat) || world.nowMs > endMs) throw errors[0];
    }
  }

  #note(text: string): void {
    this.log.push(`${Math.round(this.#objects.cluster.world.nowMs)} ${text}`);
  }
}

function subjectOf(
  send: (call: ObjectCall) => Promise<ObjectAnswer>,
  ranges: readonly Range[],
  rounds: RetrySchedule,
  type = TYPE,
): Subject {
  const operate = createShardOperationCaller(send);
  const asks = ranges.map(
    ({ shardId }) =>
      (request: FindRequest) =>
        operate(shardId, "find", request),
  );
  const args = encodeValue([], "arguments");
  return {
    view: (key) => send({ shardId: shardIn(ranges, key), type, key, name: "view", args }).then(unwrapAnswer),
    find: (index) => all(findAcrossShards(asks, { type, index, rounds })),
  };
}
