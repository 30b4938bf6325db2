/** A recovery and a correction in one process, with the manual's commands. test/faults/processes/imports.root.test.ts has three machines. */
import assert from "node:assert/strict";
import { rmSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { setTimeout as pause } from "node:timers/promises";
import { connect } from "../../nodehost/objects.js";
import { seededRandom } from "../../nodehost/testkit/seeded-random.js";
import { all } from "../kit/data-model.js";
import { saveFiles } from "../kit/project.js";
import { printed } from "../kit/recipes.js";
import { Account } from "../kit/savings-app.js";
import { HANG_MS } from "../kit/wait.js";
import { ARCHIVES, Bank, PRINTED_TIME } from "./kit-archive.js";
import { awaitIdle, checkRecovery } from "./kit-recovery.js";

const APP = new URL("../kit/savings-app.js", import.meta.url);

test("a bank recovered from its archive equals its restored backup, also if the import is killed", async (t) => {
  const bank = Object.assign(await Bank.create(t), { app: APP });
  await checkRecovery(t, bank, {
    async startEmpty() {
      bank.server?.signal("SIGKILL");
      await bank.server?.exited;
      rmSync(join(bank.dir, "data"), { recursive: true, force: true });
      await bank.serve();
    },
    connect: (keyspace) => connect(bank.address, { keyspace, timeoutMs: HANG_MS }),
  });
});

test("a correction under live payouts and replies leaves none stuck, and applies none twice", async (t) => {
  const bank = Object.assign(await Bank.create(t), { app: APP });
  await bank.serve();
  const [client, archiver, random] = [await bank.connect(), bank.archiver(), seededRandom(1)];
  const payouts = new Map(Array.from({ length: 400 }, (_, n) => [`a${n}`, 0]));
  const accounts = [...payouts.keys()].map((key) => client.object(Account, key));
  await Promise.all(accounts.map((account) => account.deposit(1)));
  await bank.nextMark(archiver);
  const released = new Date().toISOString();
  await Promise.all(accounts.map((account) => account.damage()));
  await bank.nextMark(archiver);
  await bank.type(printed(ARCHIVES, "--changed-after").replace(PRINTED_TIME, released));
  saveFiles(bank.dir, { "correct.mjs": printed(ARCHIVES, "isSpoiled") });

  const payOut = async (key: string): Promise<void> => {
    await client.object(Account, key).payOut();
    payouts.set(key, (payouts.get(key) ?? 0) + 1);
  };
  let code: unknown = 1;
  const traffic = async (): Promise<void> => {
    while (code !== 0) await Promise.all([payOut(`a${Math.floor(random.next() * payouts.size)}`), pause(25)]);
  };
  let withOpenWork = 0;
  const correct = async (): Promise<void> => {
    for (let round = 1; code !== 0; round++) {
      const command = bank.start(printed(ARCHIVES, "corrections.jsonl"));
      code = await command.exited;
      assert.ok(round < 50 && !/warning|dropped|DL_ERR/.test(command.output), command.output);
      for (const [key, { state }] of bank.read("corrections.jsonl")) {
        if (Object(state).started > Object(state).finished && !command.output.includes(`"${key}"`)) withOpenWork += 1;
      }
    }
  };
  await Promise.all([traffic(), correct()]);
  assert.ok(withOpenWork > 0, "no account was corrected during a payout");
  saveFiles(bank.dir, { "provider-is-fast": "" });
  await awaitIdle(client);
  const states = new Map((await all(client.export(undefined, { force: true }))).map(({ key, state }) => [key, state]));
  for (const [key, count] of payouts) {
    assert.deepEqual(states.get(key), { balance: 1, limit: 500, payee: "", started: count, finished: count }, key);
  }
  t.diagnostic(
    `${[...payouts.values()].reduce((a, b) => a + b)} payouts, ${withOpenWork} accounts corrected during one`,
  );
});
