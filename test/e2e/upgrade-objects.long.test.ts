/**
 * A rolling upgrade of a deployment with objects, from each release that has them. Clients of the release and of the
 * present build pay from wallets to tills all the time, so that every payment is a command and a message between
 * shards. From 0.3 on they also use rows, timers, effects and replies on disk. The feature level must wait for the last
 * process, which here is a host.
 */
import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { setTimeout as pause } from "node:timers/promises";
import type { Limit } from "../../deploy/cli/local/wait.js";
import * as objectsOfToday from "../../nodehost/objects.js";
import { FEATURE_LEVEL } from "../../shared/types/features.js";
import { BANK, type Bank, defineClerk, defineTill2, everyValue, FUNDS } from "../compat/bank-app.js";
import { HOSTS, MixedDeployment, type Name } from "../compat/deployment.js";
import { DeskWorker } from "../compat/desk-worker.js";
import { OFFICE } from "../compat/office-app.js";
import { oldBuild } from "../compat/old-build.js";
import { readRecording, releases } from "../compat/pack.js";
import { all } from "../kit/data-model.js";
import { limitOf, MAIN } from "./kit.js";

/** Pause between two payments of a payer, because starting processes needs the processors. */
const THINK_MS = 100;
/** Almost the longest time for which a call is repeated, so that no outcome is unknown. */
const PATIENT = { keyspace: "main", timeoutMs: 280_000 };
const TILLS = ["north", "south", "east", "west", "centre"];

/** Pays from its own wallet, and checks every answer against its own account. */
class Payer {
  readonly paid = new Map<string, { total: number; credits: number }>();
  readonly running: Promise<void>;
  payments = 0;
  #isStopped = false;

  constructor(drumline: objectsOfToday.ObjectClient, key: string) {
    this.running = this.#pay(drumline.object<Bank["Wallet"]>("wallet", key));
    this.running.catch(() => {}); // `stop` and `awaitPayments` reject with it
  }

  async #pay(wallet: objectsOfToday.ObjectHandle<Bank["Wallet"]>): Promise<void> {
    let balance = FUNDS;
    while (!this.#isStopped) {
      const [till, amount] = [TILLS[this.payments % TILLS.length] ?? "", 1 + (this.payments % 7)];
      balance -= amount;
      assert.equal(await wallet.pay(till, amount), balance);
      const { total = 0, credits = 0 } = this.paid.get(till) ?? {};
      this.paid.set(till, { total: total + amount, credits: credits + 1 });
      this.payments += 1;
      await pause(THINK_MS);
    }
    assert.equal(await wallet.balance(), balance);
  }

  awaitPayments(limit: Limit): Promise<unknown> {
    const wanted = this.payments + TILLS.length;
    return Promise.race([this.running, limit.until("more payments", () => this.payments >= wanted)]);
  }

  stop(): Promise<void> {
    this.#isStopped = true;
    return this.running;
  }
}

/** Each client reads what each one has stored, also by a watch, and lists the keys. */
async function shareValues(clients: readonly objectsOfToday.ObjectClient[], key: string): Promise<void> {
  for (const [i, writer] of clients.entries()) {
    await writer.object<Bank["Box"]>("box", `${key}-${i}`).keep(everyValue());
    for (const reader of clients) {
      const box = reader.object<Bank["Box"]>("box", `${key}-${i}`);
      assert.deepEqual(await box.kept(), everyValue());
      const watch = box.watch("kept");
      assert.deepEqual((await watch.next()).value, everyValue());
      await watch.return();
      const keys: string[] = [];
      for await (const one of reader.keys("box")) keys.push(one);
      assert.ok(keys.includes(`${key}-${i}`));
      const refused = reader.object<Bank["Wallet"]>("wallet", "poor").pay("north", FUNDS + 1);
      await assert.rejects(refused, { name: "Refusal", code: "insufficient", data: { balance: FUNDS } });
    }
  }
}

const Clerk = defineClerk(objectsOfToday);
const CLERK_COMMANDS = ["start", "schedule", "expire"] as const;

/** While h3 runs 0.2, a new host must not store what h3 would skip. */
async function checkEffectsWait(t: TestContext, deployment: MixedDeployment, limit: Limit): Promise<void> {
  const client = await objectsOfToday.connect(deployment.hostAddresses, { keyspace: "main" });
  t.after(() => client.close());
  const { shardId } = await client.inspect("clerk", "clerk");
  for (const name of CLERK_COMMANDS) {
    // The host of the release does not know the type, and the masters may give it the shard again.
    const outcome = await limit.until("a new host answers", async () => {
      await deployment.moveLeader(shardId, "h1");
      const text = await client
        .object(Clerk, "clerk")
        [name]()
        .then(() => "accepted", String);
      return text === "accepted" || /feature level 3/.test(text) ? text : Promise.reject(new Error(text));
    });
    assert.notEqual(outcome, "accepted", name);
  }
}

async function checkEffectsRun(client: objectsOfToday.ObjectClient, limit: Limit): Promise<void> {
  const clerk = client.object(Clerk, "clerk");
  // A shard takes up the level a moment after its hosts.
  for (const name of CLERK_COMMANDS) await limit.until(`${name} is accepted`, () => clerk[name]().then(() => true));
  await limit.until("the effect and the timer have run", async () => (await clerk.seen()).length >= 2);
  assert.deepEqual((await clerk.seen()).sort(), ["effect", "timer"]);
  // The release cannot export an object that expires.
  await client.remove({ type: "clerk", key: "clerk" });
}

/** The tills gain a collection and an index in a rolling restart, and then move to disk through a backup. */
async function gainData(t: TestContext, deployment: MixedDeployment, limit: Limit): Promise<void> {
  const Till = defineTill2(objectsOfToday);
  const open = async (keyspace: string) => {
    const client = await objectsOfToday.connect(deployment.hostAddresses, { ...PATIENT, keyspace });
    t.after(() => client.close());
    return client;
  };
  const main = await open("main");
  deployment.hasTill2 = true;
  for (const name of HOSTS) await deployment.replace(name, MAIN);
  await limit.until("the index is filled", () => all(main.find(Till, "total")));
  await main.object<typeof Till>("till", "north").credit(1_000_000);
  const hits = await all(main.find(Till, "total", { reverse: true, query: "takings" }));
  assert.deepEqual([hits.length, hits[0]?.key], [TILLS.length, "north"]);
  assert.ok(hits.every(({ value, answer }) => value === answer.total));
  await deployment.run(MAIN, "backup create --download saved");
  await deployment.run(MAIN, "restore --from saved --keyspace main --as large --storage disk");
  const large = await open("large");
  assert.deepEqual(await all(large.export()), await all(main.export()));
  assert.deepEqual(await all(large.find(Till, "total", { reverse: true, query: "takings" })), hits);
  assert.deepEqual((await large.follow(Till, "north", "receipts").next()).value, { key: 1, value: 1_000_000 });
}

for (const release of releases().filter((one) => readRecording(one).objects !== undefined)) {
  test(`objects of ${release} are upgraded one process at a time, and back, while clients pay`, async (t) => {
    const limit = limitOf(t);
    const old = await oldBuild(release);
    const withOffice = readRecording(release).offices !== undefined;
    const deployment = await MixedDeployment.start(t, old.main, limit, { withBank: true, withOffice });
    const json = async (program: string, words: string) => JSON.parse(await deployment.run(program, `${words} --json`));
    await limit.until("a keyspace", () => json(old.main, `keyspace create main --app ${BANK} --shards 4`));
    if (withOffice) await json(old.main, `keyspace create ${OFFICE} --app ${OFFICE} --shards 2 --storage disk`);
    const clients: objectsOfToday.ObjectClient[] = [];
    const workers: DeskWorker[] = [];
    for (const { connect } of [await old.objects(), objectsOfToday]) {
      const client = await connect(deployment.hostAddresses, PATIENT);
      t.after(() => client.close());
      clients.push(client);
      if (!withOffice) continue;
      const office = await connect(deployment.hostAddresses, { ...PATIENT, keyspace: OFFICE });
      t.after(() => office.close());
      workers.push(new DeskWorker(office, `desk-${workers.length}`, limit));
    }
    const payers = clients.flatMap((client, i) => ["a", "b"].map((name) => new Payer(client, `${name}-${i}`)));
    await shareValues(clients, "before");
    const { featureLevel: before } = await json(MAIN, "status");
    const replace = async (name: Name, program: string): Promise<void> => {
      await deployment.replace(name, program);
      for (const payer of payers) await payer.awaitPayments(limit);
      for (const worker of workers) await worker.awaitRound();
    };

    for (const name of ["h1", "h2", "m1", "m2", "m3"] as const) await replace(name, MAIN);
    // The release must read what the present build has written so far, also its snapshots.
    await deployment.snapshot("h1");
    await replace("h1", old.main);
    await shareValues(clients, "mixed");
    await replace("h1", MAIN);
    const { featureLevel, featureLevelNotes } = await json(MAIN, "status");
    assert.equal(before, withOffice ? 3 : 2);
    assert.equal(featureLevel, before, "a host of the release is left");
    assert.deepEqual(
      featureLevelNotes.map((note: string) => note.split(": ")[0]),
      [deployment.raftAddress("h3")],
    );
    if (!withOffice) await checkEffectsWait(t, deployment, limit);
    await replace("h3", MAIN);
    await limit.until("the level rises", async () => (await json(old.main, "status")).featureLevel === FEATURE_LEVEL);
    await limit.until("the hosts have stored it", () => deployment.storedLevel("h1") === FEATURE_LEVEL);
    await shareValues(clients, "after");
    await checkEffectsRun(clients[1] ?? assert.fail(), limit);
    await deployment.awaitRefusal("h1", old.main, "DL_ERR_VERSION");
    for (const payer of payers) await payer.awaitPayments(limit);

    for (const payer of payers) await payer.stop();
    for (const worker of workers) await worker.finish();
    for (const client of clients) {
      await limit.until("all messages have run", async () => (await client.status()).every((s) => s.messages === 0));
      for (const till of TILLS) {
        const sum = (name: "total" | "credits") => payers.reduce((all, p) => all + (p.paid.get(till)?.[name] ?? 0), 0);
        const takings = await client.object<Bank["Till"]>("till", till).takings();
        assert.deepEqual(takings, { total: sum("total"), credits: sum("credits") }, till);
      }
    }
    const [ofRelease, ofToday] = await Promise.all(
      [old.main, MAIN].map((program) => deployment.run(program, "object export main")),
    );
    assert.equal(ofRelease, ofToday);
    if (!withOffice) await gainData(t, deployment, limit);
    t.diagnostic(`${payers.reduce((all, payer) => all + payer.payments, 0)} payments`);
  });
}
