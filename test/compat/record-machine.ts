/**
 * Records log entries of an object shard, with what the state machine of a release answered:
 *
 *   node dist/test/compat/record-machine.js <built checkout of the release> RELEASE
 *
 * It needs a checkout, because the package has neither the rig of shards nor the model that generates the commands.
 */
import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join, resolve } from "node:path";
import { pathToFileURL } from "node:url";
import { gzipSync } from "node:zlib";
import { LIMITS } from "../../shared/limits.js";
import { recordingFolder } from "./pack.js";

const [checkout = "", release = assert.fail("usage: record-machine.js CHECKOUT RELEASE")] = process.argv.slice(2);
const load = (path: string) => import(pathToFileURL(resolve(checkout, "dist", path)).href);
const { ObjectShards }: typeof import("../kit/object-shards.js") = await load("test/kit/object-shards.js");
const { all, boxOf, DataModel }: typeof import("../kit/data-model.js") = await load("test/kit/data-model.js");
const { findAcrossShards }: typeof import("../../shared/objects/find.js") = await load("shared/objects/find.js");
const { defineObject, Refusal }: typeof import("../../nodehost/objects.js") = await load("nodehost/objects.js");

/** The second release adds a field, and changes the index. */
function defineAccount(isSecond: boolean) {
  const Account = defineObject("account", {
    initial: () => ({ balance: 0, isFrozen: false, seen: new Map<number, number>(), ...(isSecond && { tier: 1 }) }),
    commands: {
      freeze({ state }, isFrozen: boolean) {
        state.isFrozen = isFrozen;
      },
      deposit({ state }, amount: number) {
        if (state.isFrozen) throw new Refusal("frozen");
        state.balance += amount;
        state.seen.set(amount, state.balance);
      },
      pay: ({ send }, to: string, amount: number): void => send(Account, to, "deposit", amount),
      forget: ({ state }) => void delete state.tier,
    },
    indexes: { balance: isSecond ? (state) => -state.balance : (state) => state.balance },
  });
  return Account;
}

const shards = new ObjectShards([boxOf(1), defineAccount(false)]);
const base64Of = (bytes: Uint8Array = new Uint8Array()): string => Buffer.from(bytes).toString("base64");
const entries: unknown[] = [];

function recordUpdates(): void {
  const machine = shards.machine();
  const update = machine.update.bind(machine);
  machine.update = (given) => {
    const results = update(given);
    for (const [at, { index, cmd }] of given.entries())
      entries.push({ index, cmd: base64Of(cmd), value: results[at]?.value, data: base64Of(results[at]?.data) });
    return results;
  };
}

/** Leaves a refused message, revives the earlier ones in some rounds, and stores the answer of an idempotency key. */
async function useAccounts(round: number): Promise<void> {
  const call = (key: string, name: string, args: unknown[], more = {}) =>
    shards.call(key, name, args, { type: "account", ...more });
  const id = { client: `key-${round}`, number: 1, latestMs: shards.now + 310_000, confirmed: 0 };
  await call("ann", "deposit", [round], { id });
  await call("bob", "freeze", [round % 3 !== 2]);
  await call("ann", "pay", ["bob", round]);
  await call(`other-${round}`, "forget", []);
  if (round % 3 === 2) await shards.operate(1, "amend", { action: "retryGivenUp", dryRun: false });
  await shards.world.run(round === 9 ? LIMITS.objectKeyMs + 600_000 : 400_000);
}

const model = new DataModel(1);
const subject: import("../kit/data-model.js").Subject = {
  call: (key, name, ...args) => shards.call(key, name, args),
  find: (index, options) =>
    all(findAcrossShards([(request) => shards.operate(1, "find", request)], { type: "box", index }, options)),
  keys: async () => shards.machine().keys("box", undefined, 100),
};
const rounds: unknown[] = [];
recordUpdates();
for (let round = 0; round < 12; round++) {
  if (round === 6) {
    shards.definitions = [boxOf(1), defineAccount(true)];
    await shards.restart();
    recordUpdates();
  }
  await model.runPrograms(subject, 20, false);
  await useAccounts(round);
  const snapshot = round % 4 === 3 ? { snapshot: base64Of(Buffer.concat(await shards.snapshot())) } : {};
  rounds.push({ entries: entries.splice(0), hash: await shards.machine().getHash(), ...snapshot });
}
writeFileSync(join(recordingFolder(release), "machine.json.gz"), gzipSync(JSON.stringify({ rounds })), { flag: "wx" });
