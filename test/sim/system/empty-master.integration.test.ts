/** A master loses its disk and waits with an empty directory, in the whole system with all its invariants. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { Master } from "../../../master/loop/index.js";
import { longTest, seedsOf, volume } from "../../kit/volume.js";
import { drawOptions, type SystemOptions } from "./options.js";
import { SystemRun } from "./seeded-run.js";

const DOWN_MS = 5_000;
const CALM = { hosts: 4, masters: 3, zones: 0, shards: 1, faults: [], goneForever: false, balance: false, rttMs: 200 };

class Scenario extends SystemRun {
  static async begun(given: Partial<SystemOptions> = {}, seed = 1): Promise<Scenario> {
    const run = new Scenario(drawOptions(seed, { ...CALM, downAfterMs: DOWN_MS, ...given }));
    await run.begin();
    await run.until("the feature level is raised", () => run.master.store.featureLevel >= 4);
    return run;
  }

  get master(): Master {
    return this.system.leader()?.master ?? assert.fail("no master leads");
  }

  /** The masters as `id:role`, by the number of their machine. */
  roleAt(number: number): string {
    const { address } = this.system.cluster.machine(number);
    const member = this.master.members().find(({ raftAddress }) => raftAddress === address);
    return member === undefined ? "none" : `${member.replicaId}:${member.role}`;
  }

  async until(what: string, holds: () => boolean, stepMs = 100): Promise<void> {
    for (let passedMs = 0; passedMs < 30 * DOWN_MS; passedMs += stepMs) {
      if (this.system.leader() !== undefined && holds()) return;
      await this.system.world.run(stepMs);
    }
    assert.fail(`never: ${what}\n${this.result().log.slice(-20).join("\n")}`);
  }

  /** Wipes the leading master, and starts it again. Returns its machine. */
  loseLeader(): number {
    const { number } = this.system.leader() ?? assert.fail();
    this.kill(number);
    this.system.wipe(number);
    this.system.start(number);
    return number;
  }

  restartLeader(): void {
    const { number } = this.system.leader() ?? assert.fail();
    this.kill(number);
    this.system.start(number);
  }

  async setPaused(paused: boolean): Promise<void> {
    await this.system.world.until(this.master.store.commit({ kind: "setScheduler", paused, reason: "", atMs: 0 }));
  }

  async replaced(number: number): Promise<void> {
    await this.until("a new master votes", () => /^[4-9]:voter$/.test(this.roleAt(number)));
    // A master that has not applied the promotion yet still counts on two voters.
    const knowsThree = ({ store }: Master): boolean => store.membership()?.voters.size === 3;
    await this.until("all masters know it", () => [...this.system.masters.values()].filter(knowsThree).length === 3);
    assert.equal(this.master.members().length, 3);
  }
}

test("an empty master is replaced after downAfter and not while the scheduler is paused; then another master may be lost", async () => {
  const run = await Scenario.begun();
  const { system } = run;
  await run.setPaused(true);
  const first = run.loseLeader();
  await system.world.run(4 * DOWN_MS);
  assert.match(run.master.emptyMasters.waiting(), /has lost its data, and is not replaced: the scheduler is paused/);
  await run.setPaused(false);
  await run.replaced(first);

  const lostMs = system.world.nowMs;
  const second = run.loseLeader();
  await run.until("the old member is removed", () => /^none|^5:/.test(run.roleAt(second)));
  assert.ok(system.world.nowMs - lostMs >= DOWN_MS);
  await run.until("a new master votes", () => run.roleAt(second) === "5:voter");
  const events = run.master.store.view().events.filter(({ kind }) => kind.startsWith("masters."));
  assert.match(events.map(({ text }) => text).join("\n"), /it has lost its data\nmaster 5 at .*: it replaces master/);
  await run.calm();
});

test("a master that is only down keeps its place", async () => {
  const run = await Scenario.begun();
  const { number } = run.system.leader() ?? assert.fail();
  const before = run.roleAt(number);
  run.kill(number);
  await run.system.world.run(4 * DOWN_MS);
  assert.equal(run.roleAt(number), before);
  await run.calm();
});

const STEPS: Readonly<Record<string, (run: Scenario, number: number) => boolean>> = {
  recorded: (run) => run.master.store.view().masterReplacement !== undefined,
  removed: (run, number) => run.roleAt(number) === "none",
  added: (run, number) => run.roleAt(number) === "4:nonVoting",
};

for (const [step, isReached] of Object.entries(STEPS).slice(volume(-1, 0))) {
  test(`the leader crashes when the replacement is ${step}, and the next one finishes it`, async () => {
    const run = await Scenario.begun();
    const number = run.loseLeader();
    await run.until(step, () => isReached(run, number), 1);
    run.restartLeader();
    await run.replaced(number);
    await run.calm();
  });
}

test("the new master crashes before it has its vote, and continues with its disk", async () => {
  const run = await Scenario.begun();
  const number = run.loseLeader();
  const hasEntries = () =>
    run.master.store.info().progress.some(({ replicaId, match }) => replicaId === 4 && match > 0);
  await run.until("it has entries", hasEntries, 1);
  assert.equal(run.roleAt(number), "4:nonVoting");
  run.kill(number);
  await run.system.world.run(2 * DOWN_MS);
  run.system.start(number);
  await run.replaced(number);
  await run.calm();
});

test("a spare takes the place if the new master never starts", async () => {
  const run = await Scenario.begun({ spareMaster: true });
  const { system } = run;
  const number = run.loseLeader();
  await run.until("the old member is removed", () => run.roleAt(number) === "none", 1);
  run.kill(number);
  run.nemesis.gone = number;
  const roleOfSpare = () => run.master.members().find((m) => m.raftAddress === system.cluster.spare.address)?.role;
  await run.until("the spare is added", () => roleOfSpare() === "nonVoting");
  system.start(system.cluster.spare.number);
  await run.until("it has the place", () => roleOfSpare() === "voter" && run.roleAt(number) === "none");
  await run.calm();
});

longTest("it is replaced among other faults", async () => {
  for (const seed of seedsOf(2, 12)) {
    const run = await Scenario.begun({ faults: drawOptions(seed).faults }, seed);
    const number = run.loseLeader();
    await run.trouble();
    await run.calm();
    await run.replaced(number);
  }
});
