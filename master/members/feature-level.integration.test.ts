/**
 * Tests the feature level of shard 0 during a rolling upgrade of masters, and which masters are refused afterwards.
 * Uses virtual time.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { NodeHostOptions } from "../../nodehost/index.js";
import { SimBroker } from "../../nodehost/testkit/bus/sim-broker.js";
import { isOpError } from "../../shared/errors.js";
import { FEATURE_LEVEL_MAX } from "../../shared/types/features.js";
import { VERSION } from "../../shared/version.js";
import { SimCluster } from "../../test/sim/hosts/sim-cluster.js";
import { MasterState } from "../db/index.js";
import { deriveDetectorTiming } from "../detect/index.js";
import { Master } from "../loop/master.js";
import { commonFeatureLevel, raiseFeatureLevel } from "./feature-level.js";

type Hello = ReturnType<Parameters<NonNullable<NonNullable<NodeHostOptions["factories"]>["transport"]>>[0]["hello"]>;
/** Changes the hello message of a process to simulate another version. */
type Disguise = (hello: Hello) => Hello;

const asToday: Disguise = (hello) => hello;
const as10: Disguise = (hello) => ({ ...hello, build: { version: "0.10.0", featureLevel: 10, requiredLevel: 0 } });
const as11: Disguise = (hello) => ({ ...hello, build: { version: "0.11.0", featureLevel: 11, requiredLevel: 0 } });
const asLater: Disguise = (hello) => ({ ...hello, build: { version: "0.99.0", featureLevel: 99, requiredLevel: 99 } });

const TODAY = `${VERSION}/${FEATURE_LEVEL_MAX}`;
const VIEW = new MasterState().view();

/** Longer than an election, the warm-up, and the time after which a master counts as silent. */
const QUIET_MS = 6_000;
const NEWS = { kind: "appendEvent", severity: "info", event: "news", subject: "", atMs: 0 } as const;

class Masters {
  readonly cluster = new SimCluster({ hosts: 3 });
  readonly #broker = new SimBroker({ env: this.cluster.env });
  readonly #masters: (Master | undefined)[] = [];
  readonly faults: unknown[] = [];
  #starts = 0;

  async open(number: number, disguise: Disguise): Promise<void> {
    const machine = this.cluster.machine(number);
    const { env, dataDir, rttMs, files, factories } = this.cluster.newProcess(machine);
    const { transport } = factories;
    const members = this.cluster.machines.map(({ address }, i) => {
      return { replicaId: i + 1, raftAddress: address, apiAddress: address.replace("7500", "7501") };
    });
    this.#starts += 1;
    const opening = Master.open({
      env,
      bus: this.#broker.createBus(`master-${this.#starts}`),
      deploymentId: 7,
      raftAddress: machine.address,
      members,
      dataDir,
      timing: deriveDetectorTiming(5_000),
      rttMs,
      onFatal: (error) => this.faults.push(error),
      host: {
        files,
        factories: {
          ...factories,
          transport: (setup) => {
            if (transport === undefined) return assert.fail("a simulated network");
            return transport({ ...setup, hello: () => disguise(setup.hello()) });
          },
        },
      },
    });
    const master = await this.cluster.world.until(opening);
    this.#masters[number] = master;
    // The disguise does not reach the loop, which would raise the level as the present version.
    if (disguise === as10 || disguise === as11) await this.cluster.world.until(master.loop.stop());
  }

  crash(number: number): void {
    this.cluster.crash(number);
    this.#masters[number] = undefined;
  }

  get(number: number): Master {
    return this.#masters[number] ?? assert.fail(`master ${number} does not run`);
  }

  /** Raises the level as far as the leader's view of the others allows, as if all hosts were upgraded. */
  async raise(): Promise<void> {
    // The last master may be disguised, but would count itself with its true version.
    while (this.get(0).store.leadership().leaderId === 3) {
      await this.cluster.world.until(this.get(2).store.stepDown());
      await this.cluster.world.run(QUIET_MS);
    }
    const master = this.get(this.get(0).store.leadership().leaderId - 1);
    await this.cluster.world.until(raiseFeatureLevel(master.store, master.members(), FEATURE_LEVEL_MAX, 0));
    await this.cluster.world.run(QUIET_MS);
  }

  levels(): (number | undefined)[] {
    return this.#masters.map((master) => master?.store.view().featureLevel);
  }

  /** Versions from the view of the first master. */
  versions(): string[] {
    const members = this.get(0).members();
    return members.map(({ version, featureLevel }) => `${version}/${featureLevel}`);
  }
}

test("the level rises when the last master runs the new version; then older ones are refused", async () => {
  const masters = new Masters();
  const { world } = masters.cluster;
  for (const number of [0, 1]) await masters.open(number, asToday);
  await world.run(QUIET_MS);
  assert.deepEqual(masters.levels(), [1, 1], "the first election needs all masters");
  await masters.open(2, as10);
  await world.run(QUIET_MS);
  assert.equal(masters.get(2).store.leadership().leaderId, 0, "one outside the upgrade window is refused at any level");
  assert.deepEqual(masters.levels(), [1, 1, 1]);
  masters.crash(2);
  await masters.open(2, as11);
  await world.run(QUIET_MS);
  assert.deepEqual(masters.versions(), [TODAY, TODAY, "0.11.0/11"]);
  await masters.raise();
  assert.deepEqual(masters.levels(), [11, 11, 11]);
  masters.crash(2);
  await masters.open(2, asToday);
  await world.run(QUIET_MS);
  masters.crash(2);
  await world.run(QUIET_MS);
  await masters.raise();
  assert.deepEqual(masters.levels(), [11, 11, undefined], "a silent one may come back with another version");
  await masters.open(2, asToday);
  await world.run(QUIET_MS);
  await masters.raise();
  assert.deepEqual(masters.levels(), Array(3).fill(FEATURE_LEVEL_MAX));
  assert.deepEqual(masters.versions(), [TODAY, TODAY, TODAY]);

  masters.crash(2);
  const { revision } = masters.get(0).store.view();
  await masters.open(2, as11);
  await world.run(QUIET_MS);
  const old = masters.get(2).store;
  assert.equal(old.leadership().leaderId, 0, "nobody talks to it");
  assert.ok(old.view().revision <= revision);
  const found = [TODAY, TODAY, "0.11.0/11"];
  assert.deepEqual(masters.versions(), found, "people see why");
  assert.deepEqual(masters.levels().slice(0, 2), [FEATURE_LEVEL_MAX, FEATURE_LEVEL_MAX]);
  masters.crash(2);
  await masters.open(2, asToday);
  await world.when("it is back with the newer version", () => masters.get(2).store.view().revision >= revision);
  assert.deepEqual(masters.faults, []);
});

test("an older master that is connected when the level rises receives nothing that follows", async () => {
  const masters = new Masters();
  const { world } = masters.cluster;
  for (const [number, disguise] of [asToday, asToday, as11].entries()) await masters.open(number, disguise);
  const { store } = masters.get(0);
  await world.run(QUIET_MS);
  if (store.leadership().leaderId === 3) await world.until(masters.get(2).store.stepDown());
  await world.when("the deployment begins", () => masters.get(2).store.view().deploymentId === 7);
  await world.until(store.propose({ kind: "setFeatureLevel", level: FEATURE_LEVEL_MAX }));
  for (let i = 0; i < 5; i++) await world.until(store.commit({ ...NEWS, text: String(i) }));
  await world.run(QUIET_MS);
  const texts = (number: number) =>
    masters
      .get(number)
      .store.view()
      .events.map((event) => event.text);
  assert.deepEqual(
    [0, 1].map((number) => texts(number).slice(-5)),
    [0, 1].map(() => ["0", "1", "2", "3", "4"]),
  );
  assert.ok(!texts(2).includes("4"));
});

test("a master with newer peers ends, and names the version to install", async () => {
  const masters = new Masters();
  await masters.open(0, asLater);
  await masters.open(1, asToday);
  await masters.cluster.world.when("it ends", () => masters.faults.length > 0);
  const [fault] = masters.faults;
  assert.ok(isOpError(fault) && fault.code === "DL_ERR_VERSION", String(fault));
  assert.match(fault.message, /feature level 99, .* knows \d+: install version 0\.99 or later/);
  assert.equal(masters.get(1).store.view().revision, 0, "nothing was applied");
});

test("a level that one master does not support, or cannot confirm, is not raised; the level never falls", async () => {
  const knows = (featureLevel: number, reachable = true) => ({ featureLevel, reachable });
  assert.equal(commonFeatureLevel([knows(3), knows(2), knows(3)]), 2);
  assert.equal(commonFeatureLevel([knows(2), knows(2, false)]), 0);
  assert.equal(commonFeatureLevel([knows(2), knows(0)]), 0, "it has not told");
  assert.equal(commonFeatureLevel([]), 0);
  const raised: number[] = [];
  for (const featureLevel of [1, 2, 3]) {
    const store = {
      view: () => ({ ...VIEW, featureLevel }),
      raiseFeatureLevel: async (level: number) => raised.push(level),
      commit: async () => 0,
    };
    await raiseFeatureLevel(store, [knows(2), knows(3)], 3, 0);
    await raiseFeatureLevel(store, [knows(3), knows(3)], 2, 0);
  }
  assert.deepEqual(raised, [2, 2]);
});
