/** Recovers a bank from its archive with the commands of the manual, and compares it with a restored backup. */
import assert from "node:assert/strict";
import type { TestContext } from "node:test";
import type { ObjectClient } from "../../nodehost/objects.js";
import { all } from "../kit/data-model.js";
import { printed } from "../kit/recipes.js";
import { Account } from "../kit/savings-app.js";
import { eventually } from "../kit/wait.js";
import { type Bank, GUIDE, PRINTED_TIME } from "./kit-archive.js";

const ACCOUNTS = 6_000;
const ORDERS = 300;
/** The backup and the archive's mark must be made within this time. */
const DUE_AFTER_MS = 20_000;

/** A deployment of test/kit/savings-app.ts. */
export interface Site {
  /** Kills all processes, deletes their data, and starts an empty deployment. */
  startEmpty(): Promise<void>;
  connect(keyspace: string): Promise<ObjectClient>;
}

/** `bank` is the operator's shell, whose DRUMLINE_MASTER leads to the site. */
export async function checkRecovery(t: TestContext, bank: Bank, site: Site): Promise<void> {
  await site.startEmpty();
  const { dueMs, loss } = await trade(bank, await site.connect("main"));
  await site.startEmpty();
  await eventually("the orders are overdue", () => Date.now() > dueMs + 1);
  const rescue = printed("docs/operate/archives.md", "rescued.jsonl")
    .replace(PRINTED_TIME, loss)
    .replace("rclone copy offsite:shop-archive", "cp -r archive")
    .replace(" --master ./data", "");
  assert.doesNotMatch(await bank.type(rescue), /skipped/);
  await bank.type(
    "npx drumline restore --from ./quiet --keyspace main --as copy && npx drumline keyspace resume copy --yes",
  );
  const [main, copy] = [await site.connect("main"), await site.connect("copy")];
  t.after(() => [main, copy].map((client) => client.close()));
  const expected = await settledBalances(copy);
  assert.equal([...expected.values()].filter(([balance]) => balance === 1_011).length, ORDERS);
  assert.deepEqual(await settledBalances(main), expected);

  await main.remove({ type: "account", all: true });
  const importing = rescue.slice(rescue.indexOf("npx drumline object import"));
  const killed = bank.start(`exec ${importing}`);
  while ((await main.status()).every(({ heldObjects }) => heldObjects === undefined))
    assert.ok(killed.running, killed.output);
  killed.signal("SIGKILL");
  await killed.exited;
  assert.match(await bank.type("npx drumline object status main"), /an import holds back .* run it again/);
  const repeated = await bank.type(`${importing.trim()} --skip-existing`);
  assert.match(repeated, /^skipped: account "a\d+"$/m);
  t.diagnostic(`after the kill: ${/^imported.*/m.exec(repeated)}`);
  assert.deepEqual(await settledBalances(main), expected);
}

/** Fills the bank, and leaves an archive and a backup of the same quiet moment. */
async function trade(bank: Bank, client: ObjectClient): Promise<{ dueMs: number; loss: string }> {
  try {
    await bank.type(printed(GUIDE, "--change-log"));
    const archiver = bank.archiver();
    const account = (n: number) => client.object(Account, `a${n}`);
    for (let first = 0; first < ACCOUNTS; first += 500)
      await Promise.all(Array.from({ length: 500 }, (_, n) => account(first + n).deposit(1_000)));
    const dueMs = Date.now() + DUE_AFTER_MS;
    await Promise.all(
      Array.from({ length: ORDERS }, (_, n) => account(20 * n).plan(dueMs, `a${ACCOUNTS - 1 - 20 * n}`, n % 3 === 0)),
    );
    await Promise.all([bank.type("npx drumline backup create --download ./quiet"), bank.nextMark(archiver)]);
    archiver.signal("SIGKILL");
    assert.ok(Date.now() < dueMs, "the orders were due before the backup had ended");
    return { dueMs, loss: new Date().toISOString() };
  } finally {
    client.close();
  }
}

/** Resolves when no work is left. A message can move between two shards while they are asked, so it asks twice. */
export async function awaitIdle(client: ObjectClient): Promise<void> {
  const isIdle = async (): Promise<boolean> =>
    (await client.status()).every(
      ({ alarms, messages, timers = 0, effects = 0 }) => alarms + messages + timers + effects === 0,
    );
  await eventually("all work has run", async () => (await isIdle()) && (await isIdle()));
}

/** The balance and the number of ledger rows of each account. */
async function settledBalances(client: ObjectClient): Promise<Map<string, readonly unknown[]>> {
  await awaitIdle(client);
  const records = await all(client.export(undefined, { force: true }));
  assert.equal(records.length, ACCOUNTS - ORDERS / 3);
  return new Map(
    records.map(({ key, state, collections }) => [key, [Object(state).balance, collections?.["ledger"]?.rows?.length]]),
  );
}
