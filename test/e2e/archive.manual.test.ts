/** The archive of a million objects in a small heap. It prints its times, and the age of the last mark. */
import assert from "node:assert/strict";
import { mkdirSync } from "node:fs";
import { test } from "node:test";
import { setTimeout as pause } from "node:timers/promises";
import { ArchiveWriter } from "../../deploy/cli/object/archive/writer.js";
import { readerOf } from "../kit/archives.js";
import { accounts, Bank, Depositors } from "./kit-archive.js";

const COUNT = 1_000_000;

test("the first listing of a million objects, and their export at a point in time, run in a heap of 256 MiB", async (t) => {
  const bank = await Bank.create(t);
  await bank.serve("Account", "--shards 12");
  const client = await bank.connect();
  await client.import(accounts(COUNT));
  bank.env["NODE_OPTIONS"] = "--max-old-space-size=256";
  const timed = async (what: string, work: () => Promise<unknown>): Promise<void> => {
    const startMs = performance.now();
    await work();
    t.diagnostic(`${what}: ${((performance.now() - startMs) / 1000).toFixed(1)} s`);
  };
  const lastMark = () => readerOf(bank.archive).recordedMark();
  const sampleAges = async (seconds: number): Promise<string> => {
    const ages: number[] = [];
    for (const endMs = Date.now() + seconds * 1000; Date.now() < endMs; await pause(50))
      ages.push(Date.now() - Date.parse(lastMark()?.from ?? ""));
    ages.sort((a, b) => a - b);
    return `median ${ages[ages.length >> 1]} ms, at most ${ages.at(-1)} ms`;
  };

  const archiver = bank.archiver();
  await timed("first listing", async () => {
    while (archiver.running && lastMark() === undefined) await pause(100);
  });
  const before = await bank.nextMark(archiver);
  t.diagnostic(`age of the last mark without calls: ${await sampleAges(10)}`);
  const depositors = new Depositors(t, client, COUNT, 24);
  const ages = await sampleAges(60);
  t.diagnostic(`age of the last mark at ${Math.round(depositors.acknowledged / 60)} calls a second: ${ages}`);
  const mark = await bank.nextMark(archiver);
  await depositors.stop();
  for (const command of [archiver, bank.server]) command?.signal("SIGKILL");

  const exporting = "npx drumline object export main --from archive";
  await timed("export", () => bank.type(`${exporting} all.jsonl --at ${mark.to}`));
  await timed("export of the changed", () => bank.type(`${exporting} changed.jsonl --changed-after ${before.to}`));
  depositors.check(bank.read("all.jsonl"), mark);
  const changed = [...bank.read("changed.jsonl").values()];
  assert.ok(changed.length > 0 && changed.every(({ state }) => Object(state).balance > 0));
});

test("a base ends at 1 GiB, and one collection of that size is exported in a heap of 256 MiB", async (t) => {
  const bank = await Bank.create(t);
  mkdirSync(bank.archive);
  const writer = new ArchiveWriter(readerOf(bank.archive), { keyspace: "main", keepMs: 1e9, now: Date.now, note() {} });
  const object = { type: "room", key: "a", removed: false, reset: false, version: 1, state: {} } as const;
  const value = "x".repeat(1_000_000);
  for (let key = 1; key <= 1_074; key++) {
    const collections = { log: { last: key, cleared: false, set: [{ key, value, version: 1 }], deleted: [] } };
    const [changes, mark] = [[{ ...object, revision: key, collections }], { fromMs: Date.now(), toMs: Date.now() }];
    assert.equal(writer.add({ changes, cursor: "", caughtUp: true, mark }), key < 1_074);
  }
  bank.env["NODE_OPTIONS"] = "--max-old-space-size=256";
  assert.match(
    await bank.type("npx drumline object export main --from archive | tail -n 1"),
    /"separateRows":{"log":1074}/,
  );
});
