/**
 * A rolling upgrade of objects from the previous release. Clients of both builds pay from wallets to tills all the time,
 * so that every payment is a command and a message between shards. They also use rows, timers, effects and replies on
 * disk. The feature level must wait for the last process, which here is a host.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { setTimeout as pause } from "node:timers/promises";
import type { Deadline } from "../../deploy/cli/local/deadline.js";
import * as objectsOfToday from "../../nodehost/objects.js";
import { FEATURE_LEVEL_MAX } from "../../shared/types/features.js";
import { BANK, type Bank, everyValue, FUNDS } from "../compat/bank-app.js";
import { MixedDeployment, type Name } from "../compat/deployment.js";
import { DeskWorker } from "../compat/desk-worker.js";
import { OFFICE } from "../compat/office-app.js";
import { oldBuild, PREVIOUS_LEVEL } from "../compat/old-build.js";
import { limitOf, MAIN } from "../kit/end-to-end.js";

/** Pause between two payments of a payer, because starting processes needs the processors. */
const THINK_MS = 100;
/** Almost the longest time for which a call is repeated, so that no outcome is unknown. */
const LONG_TIMEOUT = { keyspace: "main", timeoutMs: 280_000 };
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

  awaitPayments(limit: Deadline): Promise<unknown> {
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

test("objects are upgraded one process at a time, and back, while clients pay", async (t) => {
  const limit = limitOf(t);
  const old = await oldBuild();
  const deployment = await MixedDeployment.start(t, old.main, limit, { withBank: true, withOffice: true });
  const json = async (program: string, words: string) => JSON.parse(await deployment.run(program, `${words} --json`));
  await limit.until("a keyspace", () => json(old.main, `keyspace create main --app ${BANK} --shards 4`));
  await json(old.main, `keyspace create ${OFFICE} --app ${OFFICE} --shards 2 --storage disk`);
  const clients: objectsOfToday.ObjectClient[] = [];
  const workers: DeskWorker[] = [];
  for (const { connect } of [await old.objects(), objectsOfToday]) {
    const client = await connect(deployment.hostAddresses, LONG_TIMEOUT);
    t.after(() => client.close());
    clients.push(client);
    const office = await connect(deployment.hostAddresses, { ...LONG_TIMEOUT, keyspace: OFFICE });
    t.after(() => office.close());
    workers.push(new DeskWorker(office, `desk-${workers.length}`, limit));
  }
  const payers = clients.map((client, i) => new Payer(client, `payer-${i}`));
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
  assert.equal(before, PREVIOUS_LEVEL);
  assert.equal(featureLevel, before, "a host of the release is left");
  assert.deepEqual(
    featureLevelNotes.map((note: string) => note.split(": ")[0]),
    [deployment.raftAddress("h3")],
  );
  await replace("h3", MAIN);
  await limit.until("the level rises", async () => (await json(old.main, "status")).featureLevel === FEATURE_LEVEL_MAX);
  await limit.until("the hosts have stored it", () => deployment.storedLevel("h1") === FEATURE_LEVEL_MAX);
  await shareValues(clients, "after");
  await deployment.awaitRefusal("h1", old.main, /DL_ERR_VERSION/);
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
  t.diagnostic(`${payers.reduce((all, payer) => all + payer.payments, 0)} payments`);
});
