/**
 * One seeded run of the simulator of objects. Its application has three types, which share all shards: errands.ts for
 * effects, timers and expiry, tallies.ts for calls, reads and messages, and tills.ts for versions and payments. Their
 * clients call while the seed's faults strike. Then comes a phase without faults, and then the checks.
 *
 * With the fault `feed`, feed-readers.ts adds a fourth type and the readers of the change feed. With `recovery` or
 * `correction`, import-clients.ts adds a fifth type and those imports. With `webhook`, webhooks.ts adds a sixth.
 *
 * Odd seeds keep their objects on disk. Besides the invariants of the types: when all objects are removed and all times of
 * retention have passed, no shard holds more than `EMPTY_BYTES`.
 */
import assert from "node:assert/strict";
import { mock } from "node:test";
import { decodeValue } from "../../../nodehost/objects.js";
import { seededRandom } from "../../../nodehost/testkit/seeded-random.js";
import { errorText } from "../../../shared/errors.js";
import { LIMITS } from "../../../shared/limits.js";
import { FEATURE_LEVEL_MAX } from "../../../shared/types/features.js";
import { snapshotOf } from "../../kit/object-shards.js";
import { Shelf } from "../../kit/shelves.js";
import type { ClusterRun } from "../seeds/cluster-shrink.js";
import { checkErrands } from "./errand-checks.js";
import { ErrandClients } from "./errand-clients.js";
import type { Situation } from "./errand-history.js";
import { Errands } from "./errands.js";
import { FeedReaders, type FeedSituation } from "./feed-readers.js";
import { ImportClients, type ImportSituation, Purses } from "./import-clients.js";
import { HOST_FAULTS, OBJECT_FAULTS, type ObjectFault, ObjectFaults, pairsOf } from "./object-faults.js";
import { type Backup, backUp, restore } from "./sim-backups.js";
import { SimObjects } from "./sim-objects.js";
import { shardIn } from "./sim-registry.js";
import { SimSplits } from "./sim-splits.js";
import { Tally } from "./tallies.js";
import { checkMessages, TallyClients } from "./tally-clients.js";
import { TillClients } from "./till-clients.js";
import { Tills } from "./tills.js";
import { Hook, Webhooks } from "./webhooks.js";

export const STRIKES = 4;
/** Short enough that a stop finds attempts still running. */
const FINISH_MS = [0, 100, 30, 300, 100];
/** The head of a snapshot, the record of releases, the declarations of indexes, and the last answer. */
const EMPTY_BYTES = 1_500;
/** The snapshot of an empty shard grows by this size for each backup hold that the shard remembers. */
const HOLD_BYTES = 40;
/** With webhooks.ts, the snapshot also contains its type and the totals of the idempotency keys. */
const EMPTY_WEBHOOK_BYTES = 200;
/** Tests and planted bugs rely on what the seeds up to this one do, so these draw none of `LATER_FAULTS`. */
const FIXED_SEEDS = 100;
const LATER_FAULTS: readonly ObjectFault[] = ["feed", "recovery", "correction", "webhook"];

export interface ObjectRunOptions {
  readonly seed: number;
  /** Number of faults of hosts. The other faults continue for as long. */
  readonly strikes?: number;
  /** Drawn from the seed by default. */
  readonly faults?: readonly ObjectFault[] | undefined;
}

export interface ObjectRunResult extends ClusterRun {
  readonly situations: readonly (Situation | FeedSituation | ImportSituation)[];
  /** Each meeting of two features, as in "crash + split". */
  readonly pairs: readonly string[];
}

/** Every fifth seed has only planned stops, so there the count of attempts is exact. */
function faultsOf(seed: number): readonly ObjectFault[] {
  const later = seed > FIXED_SEEDS ? LATER_FAULTS.filter((fault) => fault !== "feed" || seed % 7 !== 0) : [];
  // Without restarts, long attempts outlast their lease on hosts that no longer lead.
  if (seed % 5 === 0) return [...(seed % 15 === 0 ? [] : ["rollingRestart" as const]), "transfer", "split", ...later];
  const random = seededRandom(seed);
  const drawn = OBJECT_FAULTS.map((fault) => ({ fault, at: random.next() })).filter(
    ({ fault, at }) => at < 0.6 && !LATER_FAULTS.includes(fault),
  );
  return [...drawn.sort((a, b) => a.at - b.at).map(({ fault }) => fault), ...later];
}

export async function objectRun(options: ObjectRunOptions): Promise<ObjectRunResult> {
  const { seed, strikes = STRIKES, faults = faultsOf(seed) } = options;
  // The ids of the calls that effects make are in the trace, so they must repeat.
  let clients = 0;
  mock.method(crypto, "randomUUID", () => `00000000-0000-4000-8000-${String(++clients).padStart(12, "0")}`);
  const storage = seed % 2 === 1 ? "disk" : "memory";
  const parts = { errands: new Errands(), tills: new Tills(), purses: new Purses(), splits: new SimSplits() };
  const objects = await SimObjects.open(
    seed,
    (process) => [
      parts.errands.definitionOn(process),
      Tally,
      parts.tills.definitionOf(process.version, process.env),
      ...(faults.includes("feed") ? [Shelf] : []),
      ...(faults.includes("webhook") ? [Hook] : []),
      ...(hasPurses(faults) ? [parts.purses.definitionOn(process.env)] : []),
    ],
    { storage, effectsFinishMs: FINISH_MS[(seed >> 1) % FINISH_MS.length] ?? 0, keyspace: parts.splits.attach },
  );
  const run = new Run({ ...parts, objects });
  const problems: string[] = await run.run(faults, strikes).then(
    () => [],
    (error: unknown) => [errorText(error)],
  );
  mock.reset();
  run.feed?.close();
  for (const { fatal } of objects.cluster.machines) problems.unshift(...fatal.map(errorText));
  const { situations, nemesis } = run;
  const log = [...nemesis.log, ...parts.splits.log].sort((a, b) => Number.parseInt(a, 10) - Number.parseInt(b, 10));
  const summary = [storage, ...counted(nemesis.incidents.map(({ fault }) => fault)), ...counted(situations)].join(", ");
  return {
    problems,
    trace: objects.cluster.world.trace,
    summary,
    faults,
    log,
    situations,
    pairs: pairsOf(nemesis.incidents),
  };
}

function hasPurses(faults: readonly ObjectFault[]): boolean {
  return faults.includes("recovery") || faults.includes("correction");
}

export function counted(names: readonly string[]): string[] {
  return [...new Set(names)].sort().map((name) => `${names.filter((one) => one === name).length} × ${name}`);
}

interface Parts {
  readonly objects: SimObjects;
  readonly errands: Errands;
  readonly tills: Tills;
  readonly purses: Purses;
  readonly splits: SimSplits;
}

class Run {
  readonly situations: (Situation | FeedSituation | ImportSituation)[] = [];
  readonly nemesis: ObjectFaults;
  feed: FeedReaders | undefined;
  readonly #parts: Parts;
  readonly #errands: ErrandClients;
  readonly #tallies: TallyClients;
  readonly #tills: TillClients;
  #imports: ImportClients | undefined;
  #webhooks: Webhooks | undefined;
  readonly #count = (one: Situation | FeedSituation | ImportSituation): void => void this.situations.push(one);
  /** The calls whose outcome must be known. None is open during a downtime, in which it would expire. */
  readonly #open = new Set<Promise<unknown>>();
  #isDown = false;
  #isRunning = true;
  /** The last backup, and the number of payments that were acknowledged before it. */
  #backup: { readonly saved: Backup; readonly payments: number } | undefined;

  constructor(parts: Parts) {
    const { objects, splits, tills } = parts;
    this.#parts = parts;
    this.#errands = new ErrandClients(objects);
    this.#tallies = new TallyClients(objects, splits.registry);
    this.#tills = new TillClients(objects, tills, splits.registry, this.#count);
    this.nemesis = new ObjectFaults(objects, objects.shardIds, {
      before: async () => {
        this.#isDown = true;
        await Promise.all(this.#open);
        await Promise.all([this.#tallies.repeated(), this.#errands.before()]);
      },
      after: () => {
        this.#isDown = false;
        this.#errands.after();
      },
    });
  }

  async run(faults: readonly ObjectFault[], strikes: number): Promise<void> {
    const { objects, errands, splits } = this.#parts;
    const { world } = objects.cluster;
    await world.when("the feature level", () => objects.machines().every(({ level }) => level === FEATURE_LEVEL_MAX));
    if (hasPurses(faults)) this.#imports = new ImportClients(objects, this.#parts.purses, splits.registry, this.#count);
    // The first recovery finds the keyspace empty, and is killed after its first page.
    if (this.#imports !== undefined && faults.includes("recovery")) await world.until(this.#imports.recover(2));
    await world.until(this.#tills.begin());
    if (faults.includes("webhook")) this.#webhooks = new Webhooks(objects, splits.registry);
    if (faults.includes("feed")) this.feed = new FeedReaders(objects, splits.registry, this.#count);
    if (this.feed !== undefined) await world.until(this.feed.begin());
    await world.until(this.#trouble(faults, strikes), 300_000);
    this.feed?.calm();
    await world.until(Promise.all(this.#errands.visits));
    errands.isTroubled = false;
    await world.until(this.nemesis.end(faults.includes("crash") && world.random.int(2) === 0));
    await world.until(this.#tallies.finish());
    if (this.#imports !== undefined) await world.until(this.#imports.finish());
    // Timers become due, and what runs twice gets the time to do so.
    for (const ms of [2_000, 4_000]) {
      await world.run(ms);
      await objects.settle();
    }
    splits.check();
    if (splits.counts.published > 0) this.#count("split published");
    if (splits.counts.aborted > 0) this.#count("split aborted");
    const listed = objects.machines().flatMap(({ givenUp }) => givenUp.stored);
    const ended = listed.filter(({ type, reason }) => type === "errand" && reason === "expired");
    const expired = new Set(ended.map(({ args }) => Object(decodeValue(args))[0]));
    const history = { expired, runs: errands.runs, incidents: this.nemesis.incidents, count: this.#count };
    checkErrands({ ...history, ...(await world.until(this.#errands.readAll())), nowMs: world.wallClockMs });
    if (this.feed !== undefined) await world.until(this.feed.check());
    await world.until(Promise.all([this.#tallies.check(), this.#tills.check()]));
    if (this.#imports !== undefined) await world.until(this.#imports.check());
    if (this.#webhooks !== undefined) await world.until(this.#webhooks.check());
    await this.#checkRestore();
    await world.until(this.#checkEmptied());
    await objects.cluster.close();
  }

  /** The faults of hosts follow each other. Each other kind repeats by itself, and so meets them and the others. */
  async #trouble(faults: readonly ObjectFault[], strikes: number): Promise<void> {
    const { objects, splits } = this.#parts;
    const { nemesis } = this;
    const ofHosts = faults.filter((fault) => HOST_FAULTS.some((one) => one === fault));
    const running = (): boolean => this.#isRunning;
    const beside = (fault: ObjectFault): Promise<unknown> => {
      if (fault === "split") return splits.splitWhile(running, nemesis.incidents);
      if (fault === "feed") return this.#repeat(300, () => this.#certain(async () => await this.feed?.call()));
      if (fault === "webhook") return this.#repeat(800, () => this.#certain(async () => await this.#webhooks?.call()));
      if (fault === "recovery")
        return this.#repeat(1_500, () => this.#certain(async () => await this.#imports?.recover()));
      if (fault === "correction") {
        return Promise.all([
          this.#repeat(400, () => this.#certain(async () => await this.#imports?.call())),
          this.#repeat(1_500, () => this.#certain(async () => await this.#imports?.correct())),
        ]);
      }
      if (fault === "backup") return this.#repeat(3_000, () => nemesis.record(fault, () => this.#backUp()));
      if (fault === "import")
        return this.#repeat(2_000, () => this.#certain(() => nemesis.record(fault, () => this.#tills.replace())));
      return this.#repeat(4_000, () => nemesis.strike(fault));
    };
    const strikeAll = async (): Promise<void> => {
      for (let at = 0; at < strikes; at++) {
        await objects.pause(at === 0 ? 600 : 100 + objects.cluster.world.random.int(500));
        await nemesis.strike(ofHosts[at % ofHosts.length] ?? "transfer", ofHosts);
      }
      this.#isRunning = false;
    };
    const times = (count: number, client: () => Promise<void>) => Array.from({ length: count }, client);
    await Promise.all([
      strikeAll(),
      ...faults.filter((fault) => !ofHosts.includes(fault)).map(beside),
      ...times(4, () => this.#repeat(400, () => this.#errands.call())),
      ...times(3, () => this.#repeat(300, () => this.#certain(() => this.#tallies.call()))),
      ...times(2, () => this.#repeat(600, () => this.#certain(() => this.#tills.call()))),
    ]);
  }

  async #repeat(pauseMaxMs: number, step: () => Promise<unknown>): Promise<void> {
    const { objects } = this.#parts;
    for (;;) {
      await objects.pause(objects.cluster.world.random.int(pauseMaxMs));
      if (!this.#isRunning) return;
      await step();
    }
  }

  async #certain(call: () => Promise<void>): Promise<void> {
    if (this.#isDown) return;
    const called = call();
    this.#open.add(called);
    await called;
    this.#open.delete(called);
  }

  async #backUp(): Promise<void> {
    const payments = this.#tills.acknowledged;
    const saved = await backUp(this.#parts.objects, this.#parts.splits.registry);
    if (saved !== undefined) this.#backup = { saved, payments };
  }

  async #checkRestore(): Promise<void> {
    if (this.#backup === undefined) return;
    const { objects, errands, tills } = this.#parts;
    const { saved, payments } = this.#backup;
    const version = Math.max(...objects.versions) + 1;
    const read = await restore(saved, (env) => [
      errands.definitionOn({ env, isStopping: () => false }),
      Tally,
      Shelf,
      new Purses().definitionOn(env),
      tills.definitionOf(version, env),
      Hook,
    ]);
    await checkMessages((key) => read("tally", key, "all"));
    await this.#tills.checkRestored(payments, (key) => read("till", key, "books"));
    this.#count("restore");
  }

  async #checkEmptied(): Promise<void> {
    const { objects, splits } = this.#parts;
    const { ranges } = splits.registry;
    objects.skip(LIMITS.objectGivenUpMs);
    for (const { shardId } of ranges) {
      // A shard forgets what has expired with its next command.
      let key = 0;
      while (shardIn(ranges, `${key}`) !== shardId) key += 1;
      await objects.send({ ...objects.callOf(`${key}`, "echo", [0]), type: "till" });
      for (const type of [
        "errand",
        "tally",
        "till",
        ...(this.#imports === undefined ? [] : ["purse"]),
        ...(this.#webhooks === undefined ? [] : [Hook.name]),
      ])
        await objects.operate(shardId, "amend", { action: "remove", type, dryRun: false });
    }
    // Expired idempotency keys are removed by a job that polls.
    if (objects.machines().some(({ data }) => data.keys.bytes > 0)) await objects.pause(12_000);
    await objects.pause(500);
    for (const machine of objects.machines()) {
      assert.deepEqual(machine.data.fingerprints.list("till", "", 10), [], "removed objects leave fingerprints");
      const { length } = Buffer.concat(await snapshotOf(machine));
      assert.ok(
        length - HOLD_BYTES * machine.holds.length <=
          EMPTY_BYTES + (this.#webhooks === undefined ? 0 : EMPTY_WEBHOOK_BYTES),
        `a shard without objects keeps ${length} bytes`,
      );
    }
  }
}
