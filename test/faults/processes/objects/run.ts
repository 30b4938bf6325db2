/**
 * Replicated objects on real processes, under faults of the application and of the machines. A round has every kind of
 * fault once, in an order that the seed draws. The first round is always completed.
 *
 * Checked after each fault, without any help from an operator: every healthy account makes transfers, gets its messages
 * and runs its alarm, and only a bug that can end a host has ended any. Checked at the end, and again in a new deployment
 * that is restored from the last backup: each acknowledged transfer counts once, and the sum of the accounts is exact.
 */
import assert from "node:assert/strict";
import { join } from "node:path";
import { setTimeout as pause } from "node:timers/promises";
import type { ObjectClient } from "../../../../nodehost/objects.js";
import { hashKeyToSlot } from "../../../../shared/codec/slots.js";
import { errorText } from "../../../../shared/errors.js";
import { generator } from "../../../kit/linearizability/generate.js";
import type { Account, Bug } from "./accounts.js";
import { audit, Bank, type Bounds, KEYS, keyIn } from "./bank.js";
import { ChaosDeployment, KEYSPACE, MAX_WAIT_MS, type Member, pollUntil, SHARDS } from "./deployment.js";

export interface ObjectsOptions {
  readonly minutes: number;
  readonly seed: number;
  readonly dir: string;
  /** Registers a step that ends the processes. */
  readonly after: (step: () => void) => void;
  readonly onFault: (line: string) => void;
}

export interface ObjectsReport {
  readonly faults: ReadonlyMap<string, number>;
  readonly transfers: number;
  readonly text: string;
}

const BUGS: readonly Bug[] = ["throw", "leak", "hang", "exhaust"];
const PLACES = ["command", "alarm", "message"] as const;
const OTHERS = [
  "large messages",
  "kill",
  "pause",
  "kill a master",
  "clock",
  "backup",
  "kill in a backup",
  "split",
  "kill in a split",
  "release",
  "rollback",
] as const;
type Place = (typeof PLACES)[number];
type Fault = { readonly kind: (typeof OTHERS)[number] } | { readonly kind: string; bug: Bug; place: Place };

export const FAULTS: readonly Fault[] = [
  ...BUGS.flatMap((bug) => PLACES.map((place) => ({ kind: `${bug} in ${place}`, bug, place }))),
  ...OTHERS.map((kind) => ({ kind })),
];

/** Each host may end once before it runs tasks with care, and one more finds the culprit. */
const DEATHS_PER_BUG_MAX = 6;
/** About the time that the split of a small shard takes. */
const SPLIT_MS = 1_000;
const MEASURE_MS = 600_000;
/** So that there is a version to go back to. */
const FIRST_VERSION = 2;
const DAY_MS = 86_400_000;

/** Rejects with the seed and the last faults if a check fails. */
export async function runObjects(options: ObjectsOptions): Promise<ObjectsReport> {
  const deployment = new ChaosDeployment(join(options.dir, "first"), FIRST_VERSION);
  options.after(() => deployment.close());
  await deployment.create();
  const run = new Run(
    options,
    deployment,
    await deployment.connect(),
    await deployment.connect({ timeoutMs: MAX_WAIT_MS }),
  );
  try {
    return await run.run();
  } catch (error) {
    const deaths = deployment.deaths.slice(-10).map(({ text }) => text);
    const lines = [`seed ${options.seed}: ${errorText(error)}`, "faults:", ...run.lines.slice(-10), ...deaths];
    throw new Error(lines.join("\n"), { cause: error });
  }
}

class Run {
  readonly lines: string[] = [];
  readonly #options: ObjectsOptions;
  readonly #deployment: ChaosDeployment;
  readonly #client: ObjectClient;
  /** For the calls that plant a task, which must neither fail nor be made twice. */
  readonly #longTimeoutClient: ObjectClient;
  readonly #bank: Bank;
  readonly #random: () => number;
  readonly #counts = new Map<string, number>();
  /** The key of the object that has each bug. */
  readonly #planted = new Map<string, string>();
  readonly #beganMs = performance.now();
  #backup: { readonly directory: string; readonly bounds: Bounds; readonly version: number } | undefined;
  #version = FIRST_VERSION;
  #measureAtMs = this.#beganMs + MEASURE_MS;
  /** Number of ended processes that a fault explains. */
  #explained = 0;

  constructor(
    options: ObjectsOptions,
    deployment: ChaosDeployment,
    client: ObjectClient,
    longTimeoutClient: ObjectClient,
  ) {
    this.#longTimeoutClient = longTimeoutClient;
    this.#options = options;
    this.#deployment = deployment;
    this.#client = client;
    this.#bank = new Bank(client);
    this.#random = generator(options.seed);
  }

  async run(): Promise<ObjectsReport> {
    const bank = this.#bank;
    const endMs = this.#beganMs + this.#options.minutes * 60_000;
    this.#options.after(() => void bank.stop());
    bank.start(this.#options.seed);
    await bank.proveProgress();
    for (const fault of this.#round()) await this.#survive(fault);
    while (performance.now() < endMs) {
      for (const fault of this.#round()) if (performance.now() < endMs) await this.#survive(fault);
    }
    await bank.stop();
    bank.check();
    await audit(this.#client, bank.bounds());
    this.#assertDeaths(0);
    this.#deployment.close();
    await this.#checkRestored();
    const errors = [...bank.errors].map(([code, count]) => `${count} × ${code}`).join(", ") || "none";
    const faults = [...this.#counts.values()].reduce((sum, count) => sum + count, 0);
    const text =
      `${bank.acknowledged} transfers, ${faults} faults, ${this.#explained} hosts ended by bugs; ` +
      `the slowest transfer took ${Math.round(bank.slowestMs)} ms; failed transfers: ${errors}`;
    return { faults: this.#counts, transfers: bank.acknowledged, text };
  }

  #round(): Fault[] {
    const drawn = FAULTS.map((fault) => ({ fault, at: this.#random() }));
    return drawn.sort((a, b) => a.at - b.at).map(({ fault }) => fault);
  }

  #int(below: number): number {
    return Math.floor(this.#random() * below);
  }

  #one(members: readonly Member[]): Member {
    return members[this.#int(members.length)] ?? assert.fail("no process");
  }

  #say(text: string): void {
    const line = `${((performance.now() - this.#beganMs) / 1000).toFixed(1)} s: ${text}`;
    this.lines.push(line);
    this.#options.onFault(line);
  }

  async #survive(fault: Fault): Promise<void> {
    const count = (this.#counts.get(fault.kind) ?? 0) + 1;
    this.#counts.set(fault.kind, count);
    if ("bug" in fault) await this.#plant(fault.bug, fault.place, count);
    else await this.#strike(fault.kind, count);
    await this.#deployment.ready();
    await this.#bank.proveProgress();
    const endsHosts = "bug" in fault && (fault.bug === "hang" || fault.bug === "exhaust");
    this.#assertDeaths(endsHosts ? DEATHS_PER_BUG_MAX : 0);
    if (performance.now() < this.#measureAtMs) return;
    this.#measureAtMs += MEASURE_MS;
    for (const line of await this.#deployment.resources()) this.#say(line);
  }

  #assertDeaths(max: number): void {
    const deaths = this.#deployment.deaths.slice(this.#explained);
    const areHosts = deaths.every(({ name }) => name.startsWith("host"));
    assert.ok(areHosts && deaths.length <= max, `${deaths.length} processes have ended, expected at most ${max} hosts`);
    this.#explained += deaths.length;
  }

  /** Resolves when the bug has struck and is contained. Its object stays until the same bug is planted again. */
  async #plant(bug: Bug, place: Place, count: number): Promise<void> {
    const shard = this.#int(SHARDS);
    const key = keyIn(shard, `${bug}-${place}-${count}`);
    const account = (name: string, client = this.#longTimeoutClient) => client.object<typeof Account>("account", name);
    await this.#removeBug(`${bug} in ${place}`);
    this.#planted.set(`${bug} in ${place}`, key);
    this.#say(`${bug} in ${place} of ${key}`);
    if (place === "command") {
      const failed = await account(key, this.#client)
        .fail(bug)
        .then(
          () => false,
          () => true,
        );
      assert.ok(failed || bug === "leak", `the command of ${key} has not failed`);
      return;
    }
    if (place === "alarm") await account(key).remind(bug).catch(unknownIsFine);
    else
      await account(keyIn((shard + 1) % SHARDS, "sender"))
        .sendBug(key, bug)
        .catch(unknownIsFine);
    await pollUntil(`the ${place} of ${key} has run, or the status shows that it fails`, async () => {
      if ((await this.#client.status()).some(({ failing }) => failing.some((task) => task.key === key))) return true;
      const { bug: stored, alarmIsSet, got } = await account(key).books();
      return place === "alarm" ? stored === bug && !alarmIsSet : Object.keys(got).length > 0;
    });
  }

  async #removeBug(kind: string): Promise<void> {
    const key = this.#planted.get(kind);
    if (key !== undefined) await pollUntil(`${key} is removed`, () => this.#client.remove({ type: "account", key }));
    this.#planted.delete(kind);
  }

  /** A rollback leaves the accounts refused, so a release follows it. */
  async #release(goesBackFirst: boolean): Promise<void> {
    // Other code tries stopped tasks again, and these would end hosts.
    for (const kind of this.#planted.keys()) if (/^(hang|exhaust)/.test(kind)) await this.#removeBug(kind);
    if (goesBackFirst) {
      this.#say(`roll back to version ${this.#version - 1}`);
      this.#bank.isRolledBack = true;
      await this.#deployment.deploy(this.#version - 1);
      await pollUntil("accounts are refused", async () => (await this.#client.status()).some(({ newer }) => newer));
    }
    this.#say(`release version ${++this.#version}`);
    await this.#deployment.deploy(this.#version);
    this.#bank.isRolledBack = false;
  }

  async #strike(kind: (typeof OTHERS)[number], count: number): Promise<void> {
    const deployment = this.#deployment;
    const forMs = 500 + this.#int(3_000);
    if (kind === "large messages") {
      const key = KEYS[this.#int(KEYS.length)] ?? "";
      this.#say(`large messages from ${key}`);
      this.#bank.orderLarge(key);
    } else if (kind === "kill" || kind === "kill a master") {
      const member = this.#one(kind === "kill" ? deployment.hosts : deployment.masters);
      this.#say(`kill ${member.name}, down for ${forMs} ms`);
      await deployment.kill(member, forMs);
    } else if (kind === "pause") {
      const { name, process } = this.#one(deployment.hosts);
      this.#say(`pause ${name} for ${forMs} ms`);
      process.signal("SIGSTOP");
      await pause(forMs);
      process.signal("SIGCONT");
    } else if (kind === "clock") {
      const offsetMs = count % 2 === 1 ? DAY_MS : -DAY_MS;
      this.#say(`the clocks of the hosts are a day ${offsetMs > 0 ? "ahead" : "behind"}`);
      deployment.setClocks(offsetMs);
      await Promise.all([this.#bank.proveProgress(), pause(5_000)]);
      deployment.setClocks(0);
    } else if (kind === "split") {
      await pollUntil("a split succeeds", async () => await this.#endOf(await this.#beginSplit()));
    } else if (kind === "kill in a split") {
      await this.#killInSplit(forMs);
    } else if (kind === "release" || kind === "rollback") {
      await this.#release(kind === "rollback");
    } else if (kind === "backup") {
      this.#say("backup");
      await pollUntil("a backup succeeds", () => this.#backUp());
    } else {
      const member = this.#one([...deployment.hosts, ...deployment.masters]);
      const afterMs = 500 + this.#int(1_000);
      this.#say(`backup, and kill ${member.name} after ${afterMs} ms`);
      const failed = (error: unknown): void => this.#say(`the backup has failed: ${errorText(error).slice(0, 300)}`);
      await Promise.all([this.#backUp().catch(failed), pause(afterMs).then(() => deployment.kill(member, forMs))]);
    }
  }

  /** Splits the shard of an account or of an object with a bug, while many messages are on their way. */
  async #beginSplit(): Promise<number> {
    const { admin } = this.#deployment;
    const keys = [...KEYS, ...this.#planted.values()];
    const key = keys[this.#int(keys.length)] ?? "";
    const { shards } = await admin.keyspace(KEYSPACE);
    const { shardId } =
      shards.find(({ lastSlot }) => hashKeyToSlot(key) <= lastSlot) ?? assert.fail(`${key} has no shard`);
    this.#bank.rush = true;
    await admin.splitShard(shardId);
    this.#say(`split shard ${shardId}, which has ${key}`);
    return shardId;
  }

  /** Resolves to true if the shard was split, and to false if its split was aborted. */
  async #endOf(shardId: number): Promise<boolean> {
    const { retiredShards = [], shards } = await pollUntil("the split ends", async () => {
      const keyspace = await this.#deployment.admin.keyspace(KEYSPACE);
      return keyspace.splitOperationId === undefined ? keyspace : undefined;
    });
    this.#bank.rush = false;
    const isSplit = retiredShards.includes(shardId);
    this.#say(isSplit ? `the keyspace has ${shards.length} shards` : `the split of shard ${shardId} was aborted`);
    return isSplit;
  }

  async #killInSplit(forMs: number): Promise<void> {
    const deployment = this.#deployment;
    const member = this.#one([...deployment.hosts, ...deployment.masters]);
    const afterMs = this.#int(SPLIT_MS);
    const shardId = await pollUntil("a split begins", () => this.#beginSplit());
    this.#say(`kill ${member.name} after ${afterMs} ms, down for ${forMs} ms`);
    await pause(afterMs);
    await deployment.kill(member, forMs);
    await this.#endOf(shardId);
  }

  async #backUp(): Promise<true> {
    const before = this.#bank.bounds();
    const to = join(this.#options.dir, "backups");
    this.#bank.rush = true;
    try {
      // More than one is kept, because a backup that seems to fail may be completed and remove older ones.
      const output = await this.#deployment.command("master", "backup", "--to", to, "--keep", "3", "--json");
      const { directory, warnings } = JSON.parse(output);
      assert.deepEqual(warnings, []);
      const bounds = [...this.#bank.bounds()].map(
        ([key, { max }]) => [key, { min: before.get(key)?.min ?? 0, max }] as const,
      );
      this.#backup = { directory, bounds: new Map(bounds), version: this.#version };
      return true;
    } finally {
      this.#bank.rush = false;
    }
  }

  async #checkRestored(): Promise<void> {
    const { directory, bounds, version } = this.#backup ?? assert.fail("no backup was made");
    const { dir, seed, after } = this.#options;
    this.#say("restore the last backup into a new deployment");
    const restored = new ChaosDeployment(join(dir, "restored"), version);
    after(() => restored.close());
    assert.match((await restored.restore(directory)).join("\n"), /all shards return to the same moment/);
    const client = await restored.connect();
    const bank = new Bank(client, await audit(client, bounds));
    after(() => void bank.stop());
    bank.start(seed);
    await bank.proveProgress();
    await bank.stop();
    bank.check();
    await audit(client, bank.bounds());
    assert.deepEqual(restored.deaths, [], "the restored shards know which tasks end hosts");
    restored.close();
    this.#say("the restored accounts are exact");
  }
}

/** The bug may end the host before the answer has left it. */
function unknownIsFine(error: unknown): void {
  if (Object(error).outcome !== "unknown") throw error;
}
