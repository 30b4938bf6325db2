/** The archiver as its systemd unit runs it, while the deployment changes around it. */
import assert from "node:assert/strict";
import { readFileSync, rmSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { freePortTriples } from "../../deploy/cli/local/ports.js";
import { exportOf, readerOf } from "../kit/archives.js";
import { limitOf, ROOT } from "../kit/end-to-end.js";
import { promtool, skipWithoutPromtool } from "../kit/promtool.js";
import { eventually } from "../kit/wait.js";
import { accounts, Bank } from "./kit-archive.js";

/** The unit's variables and command as a shell script, with the test's directory and a free port. */
function unitScript(): string {
  const unit = readFileSync(join(ROOT, "deploy/offsite/drumline-archive.service"), "utf8");
  return (unit.match(/^(Environment|ExecStart)=.*/gm) ?? [])
    .join("\n")
    .replaceAll("Environment=", "export ")
    .replace(/ExecStart=\S+ \S+/, "exec npx drumline")
    .replaceAll("/var/lib/drumline", ".")
    .replace(":7602", ":0");
}

test("the archiver waits for the log, reports its mark, replaces a damaged base, and follows cluster grow", {
  skip: skipWithoutPromtool(),
}, async (t) => {
  const bank = await Bank.create(t);
  await bank.serve();
  await (await bank.connect()).import(accounts(10));
  await bank.type("npx drumline keyspace change main --change-log off");
  const archiver = bank.start(unitScript());
  const url = await eventually("the archiver waits", () => /(http:\S+).*for the log/s.exec(archiver.output)?.[1]);
  const markAge = async (): Promise<number> => {
    const text = await (await fetch(url)).text();
    promtool(["check", "metrics"], text);
    return Number(/^drumline_archive_mark_age_seconds{.*keyspace="main".*} (\S+)$/m.exec(text)?.[1]);
  };
  assert.equal(await markAge(), Number.POSITIVE_INFINITY);
  await bank.type("npx drumline keyspace change main --change-log");
  await bank.nextMark(archiver);
  assert.ok(Number.isFinite(await markAge()));

  rmSync(join(bank.archive, readerOf(bank.archive).bases[0] ?? "", "000001.jsonl"));
  await bank.nextMark(archiver);
  assert.equal(exportOf(bank.archive, {}).objects.size, 10);

  const printer = bank.start("exec npx drumline object changes main");
  await eventually("the printer has caught up", () => printer.output.includes('"mark"'));
  await bank.nextMark(archiver);
  bank.server?.signal("SIGTERM");
  await bank.server?.exited;
  const [nats, host, ...ports] = await freePortTriples(5);
  const masters = ports.map((port, at) => `127.0.0.${at + 1}:${port}`);
  await bank.type(`npx drumline cluster grow --data ./data --masters ${masters} --nats nats://127.0.0.1:${nats}`);
  bank.start(`exec npx drumline broker --port ${nats}`);
  const grown = bank.start(`exec npx drumline serve ./bank.mjs --data ./data --host 127.0.0.1 --ports ${host}`);
  await grown.ready(limitOf(t));
  await bank.nextMark(archiver);
  await bank.type("npx drumline object call main account grown deposit");
  await bank.nextMark(archiver);
  assert.equal(exportOf(bank.archive, {}).objects.size, 11);
  await eventually("the printer has followed too", () => printer.output.includes('"key":"grown"'));
  for (const command of [archiver, grown]) {
    command.signal("SIGTERM");
    assert.equal(await command.exited, 0, command.output);
  }
});
